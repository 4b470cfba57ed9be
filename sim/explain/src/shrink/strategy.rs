//! The search for the smallest plan that fails in the same way.
//!
//! The strategy runs nothing itself: a [`ShrinkJudge`] runs the candidates and reports which still
//! fail. The steps are:
//!
//! 1. Turn off latency jitter, and end the load phase early.
//! 2. Drop faults, then client operations.
//! 3. Replace fault times with triggering events, where that makes the failure more robust.
//! 4. Reduce and round numbers.
//!
//! If runs are slow, `slow_runs` orders these steps differently.
//!
//! Dropping uses delta debugging. The result may be a local minimum of one interleaving, so a last round
//! also tries other interleavings.
//!
//! Candidates have a fixed order, and the first that fails wins, however many run concurrently. The
//! result therefore depends only on the judge's results and the budget.
//!
//! Not supported: finding the global minimum; changing the cluster, its configuration or the seed.

mod narrow;
mod slow_runs;

use std::collections::BTreeSet;

use events::ProgramEvent;
use seed::Time;
use seed::outcome::{FailureClass, Outcome, RunTraceLine};
use seed::plan::{ClientOpId, FiredFault, LatencyJitterMode, Plan, SkippedOps, Timing};
use seed::scenario::{Scenario, Symptom};
use seed::trigger::TriggerSource;
use util::minimise::{Oracle, minimise};

/// While a plan has more (faults, operations) than this, dropping is retried under other
/// interleavings before triggers and numbers are simplified.
const FIRST_PASS_TARGET_SIZE: (usize, usize) = (10, 50);
/// A plan with at most this many (faults, operations) needs no second pass of dropping.
const SKIP_SECOND_PASS_SIZE: (usize, usize) = (3, 12);
/// The number of interleavings to try per candidate in each round of dropping, for the first and
/// the second pass.
const INTERLEAVINGS_PER_ROUND: [&[usize]; 2] = [&[1, 4, 16], &[4, 16]];
/// The number of other interleavings used to compare an event trigger with a fixed time.
const ROBUSTNESS_INTERLEAVINGS: usize = 4;
/// The load phase is not shortened to this length or less.
const LOAD_MIN_NS: Time = 1_000_000;

/// The identity of a failure: the check that failed, and the class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureIdentity {
    /// The name of the check, or `kernel`.
    pub check: String,
    /// The class of the failure, such as safety or liveness.
    pub class: FailureClass,
}

impl FailureIdentity {
    /// Returns how a run failed, or `None` if it did not. The first violation that the scenario
    /// does not list as a symptom determines the check. If the run has only expected violations,
    /// the first of those counts as a safety failure.
    pub fn of(outcome: &Outcome, scenario: &Scenario) -> Option<FailureIdentity> {
        let expected = |check: &str| {
            let symptoms = scenario.shows.iter().flat_map(|s| &s.symptoms);
            symptoms.into_iter().any(|(_, s)| *s == Symptom::Violates(check.to_string()))
        };
        let Some(class) = outcome.class else {
            let shown = outcome.violations.iter().find(|v| expected(&v.check))?;
            return Some(FailureIdentity {
                check: shown.check.clone(),
                class: FailureClass::Safety,
            });
        };
        let unexpected = outcome.violations.iter().find(|v| !expected(&v.check));
        Some(FailureIdentity {
            check: unexpected.map_or("kernel".into(), |v| v.check.clone()),
            class,
        })
    }
}

/// Returns a trigger for the last occurrence of `source` on one of the hosts of `fault` before it
/// fired. `outcome` must have a full trace, and `from` is the start of the load phase.
pub fn last_occurrence(
    outcome: &Outcome,
    source: &TriggerSource,
    fault: &FiredFault,
    from: Time,
) -> Option<Timing> {
    let word = source.to_string();
    let is_awaited = |line: &RunTraceLine| match source {
        TriggerSource::Event(name) => line.word == name,
        TriggerSource::Printed(pattern) => {
            ProgramEvent::printed_line_in(&line.text).is_some_and(|it| pattern.matches(it))
        }
        // The fault then keeps its fixed time, unless `moments` has its disk event.
        _ => false,
    };
    let last_event = |host: &String| {
        let events = outcome.trace.iter().filter(|l| l.host == *host && is_awaited(l));
        let moments = outcome.moments.iter().filter(|m| m.2 == word && m.1 == *host);
        let all = events.map(|l| l.at).chain(moments.map(|m| m.0));
        let all: Vec<Time> = all.filter(|at| (from..=fault.at).contains(at)).collect();
        all.last().map(|at| (*at, all.len() as u64, host.clone()))
    };
    let (at, nth, on) = fault.hosts.iter().filter_map(last_event).max()?;
    Some(Timing::Triggered { source: source.clone(), on: Some(on), nth, after: fault.at - at })
}

/// A plan and the interleaving under which it runs.
#[derive(Clone, Debug, Default)]
pub struct ShrinkCase {
    /// The plan, which has only exact faults and no random choices.
    pub plan: Plan,
    /// The interleaving.
    pub weave: u64,
}

/// A case that reproduced the failure, with data from its run.
#[derive(Clone, Debug, Default)]
pub struct FailingCase {
    /// The plan and interleaving that failed.
    pub case: ShrinkCase,
    /// The client operations that were issued before the run ended.
    pub asked: BTreeSet<ClientOpId>,
    /// An upper bound on the length of the load phase, in nanoseconds.
    pub load: Time,
    /// The run's virtual time, in nanoseconds.
    pub virtual_ns: Time,
    /// The run's digest.
    pub digest: String,
}

impl FailingCase {
    /// Returns the numbers of remaining faults and operations.
    pub fn size(&self) -> (usize, usize) {
        (self.case.plan.exact.len(), self.asked.len())
    }
}

/// Runs candidates for the shrinking strategy.
pub trait ShrinkJudge {
    /// The preferred number of cases to run concurrently.
    fn width(&self) -> usize;
    /// Runs the cases, and returns `Some` for each that reproduces the failure. Returns `None` once
    /// the budget is exhausted.
    fn judge(&mut self, cases: &[ShrinkCase]) -> Option<Vec<Option<FailingCase>>>;
    /// Returns event triggers that could replace the fixed times of planned faults, with the index
    /// of each fault.
    fn events(&mut self, case: &ShrinkCase) -> Vec<(usize, Timing)>;
    /// Called when a step of the strategy has made the plan smaller.
    fn improved(&mut self, step: &'static str, best: &FailingCase);
    /// Whether runs are so slow that the search should reduce faults and duration first.
    fn has_slow_runs(&self) -> bool {
        false
    }
    /// Whether even the shortest run takes seconds, so that only faults and duration are reduced.
    fn has_slow_starts(&self) -> bool {
        false
    }
    /// Whether a plan can skip this operation of a failing case. The search does not try to drop
    /// the others.
    fn is_skippable(&self, _op: ClientOpId) -> bool {
        true
    }
}

/// Shrinks a failing case until no step improves it or the budget is exhausted.
pub fn shrink(start: FailingCase, judge: &mut dyn ShrinkJudge) -> FailingCase {
    let mut work = ShrinkState {
        smallest_case: start,
        issued_ops: BTreeSet::new(),
        judge,
        out_of_budget: false,
        interleavings_per_case: 1,
    };
    if work.judge.has_slow_starts() {
        work.shrink_faults_and_load();
        return work.smallest_case;
    }
    if work.judge.has_slow_runs() {
        work.shrink_slow_runs();
        return work.smallest_case;
    }
    work.run_step("calm weather", ShrinkState::remove_jitter);
    work.run_step("shorter load", ShrinkState::shorten_load);
    for (rounds, goal) in
        INTERLEAVINGS_PER_ROUND.into_iter().zip([FIRST_PASS_TARGET_SIZE, SKIP_SECOND_PASS_SIZE])
    {
        let mut improved = false;
        for interleavings in rounds {
            let (faults, ops) = work.smallest_case.size();
            if *interleavings == 1 || faults > goal.0 || ops > goal.1 {
                work.interleavings_per_case = *interleavings;
                improved |= work.drop_faults_and_ops();
            }
        }
        work.interleavings_per_case = 1;
        if improved || goal == FIRST_PASS_TARGET_SIZE {
            work.run_step("calm weather", ShrinkState::remove_jitter);
            // Look for triggers before rounding, which moves a fault away from its event.
            work.run_step("events for times", ShrinkState::use_event_triggers);
            work.run_step("rounder numbers", ShrinkState::simplify_values);
        }
    }
    work.smallest_case
}

struct ShrinkState<'a> {
    smallest_case: FailingCase,
    /// Every operation that any best run so far has issued. An operation mask is built over this
    /// set.
    issued_ops: BTreeSet<ClientOpId>,
    judge: &'a mut dyn ShrinkJudge,
    out_of_budget: bool,
    /// The number of interleavings under which each candidate is tried.
    interleavings_per_case: usize,
}

/// Tests plans that are built from some of the parts of the best plan, and adopts those that fail.
struct PlanOracle<'a, 'judge, T> {
    state: &'a mut ShrinkState<'judge>,
    build: &'a dyn Fn(&Plan, &[T]) -> Plan,
    is_relevant: &'a dyn Fn(&T, &FailingCase) -> bool,
}

impl<T> Oracle<T> for PlanOracle<'_, '_, T> {
    fn first_failing(&mut self, candidates: &[Vec<T>]) -> Option<Option<usize>> {
        let plan = self.state.best_plan();
        let plans = candidates.iter().map(|parts| (self.build)(&plan, parts)).collect();
        let adopted =
            if self.state.out_of_budget { None } else { self.state.adopt_first_failing(plans) };
        (!self.state.out_of_budget).then_some(adopted)
    }

    fn width(&self) -> usize {
        self.state.judge.width()
    }

    fn has_used(&self, part: &T) -> bool {
        (self.is_relevant)(part, &self.state.smallest_case)
    }
}

impl ShrinkState<'_> {
    /// Runs a step, and notifies the judge if it improved the plan. Returns whether it did.
    fn run_step(&mut self, name: &'static str, act: impl FnOnce(&mut Self) -> bool) -> bool {
        let improved = !self.out_of_budget && act(self);
        if improved {
            self.judge.improved(name, &self.smallest_case);
        }
        improved
    }

    /// Repeats a step while it improves the plan, at most `limit` times.
    fn repeat_while_improving(&mut self, limit: usize, step: impl Fn(&mut Self) -> bool) -> bool {
        (0..limit).take_while(|_| step(self)).count() > 0
    }

    /// Drops faults and operations until no more can be removed.
    fn drop_faults_and_ops(&mut self) -> bool {
        let mut improved = false;
        loop {
            improved |= self.run_step("fewer faults", ShrinkState::drop_faults);
            if !self.run_step("fewer operations", ShrinkState::drop_ops) {
                return improved;
            }
            improved = true;
        }
    }

    /// Adopts the first of `plans` that reproduces the failure as the new best, and returns its
    /// index.
    fn adopt_first_failing(&mut self, plans: Vec<Plan>) -> Option<usize> {
        let current = self.smallest_case.case.weave;
        let others = (0..).filter(|w| *w != current).take(self.interleavings_per_case - 1);
        let all: Vec<u64> = std::iter::once(current).chain(others).collect();
        let cases_for = |(i, plan): (usize, Plan)| {
            let one = |w: &u64| (i, ShrinkCase { plan: plan.clone(), weave: *w });
            all.iter().map(one).collect::<Vec<_>>()
        };
        let cases: Vec<(usize, ShrinkCase)> =
            plans.into_iter().enumerate().flat_map(cases_for).collect();
        for batch in cases.chunks(self.judge.width().max(1)) {
            let candidates: Vec<ShrinkCase> = batch.iter().map(|(_, case)| case.clone()).collect();
            let Some(results) = self.judge.judge(&candidates) else {
                self.out_of_budget = true;
                return None;
            };
            let winner =
                results.into_iter().zip(batch).find_map(|(results, (i, _))| Some((results?, *i)));
            if let Some((results, i)) = winner {
                self.smallest_case = results;
                return Some(i);
            }
        }
        None
    }

    /// Adopts `plan` as the new best if it reproduces the failure, and returns whether it did.
    fn try_adopt(&mut self, plan: Plan) -> bool {
        self.adopt_first_failing(vec![plan]).is_some()
    }

    fn best_plan(&self) -> Plan {
        self.smallest_case.case.plan.clone()
    }

    fn remove_jitter(&mut self) -> bool {
        let plan = self.best_plan();
        plan.sky != LatencyJitterMode::Calm
            && self.try_adopt(Plan { sky: LatencyJitterMode::Calm, ..plan })
    }

    /// Tries to end the load phase after an eighth, a quarter, a half or three quarters of its
    /// length.
    fn shorten_load(&mut self) -> bool {
        self.repeat_while_improving(usize::MAX, |work| {
            let plan = work.best_plan();
            let load = work.smallest_case.load;
            let shorter = [1, 2, 4, 6].map(|n| Some(load / 8 * n).filter(|ns| *ns > LOAD_MIN_NS));
            let plans = shorter.into_iter().flatten();
            let plans = plans.map(|ns| Plan { load: Some(ns), ..plan.clone() }).collect();
            !work.out_of_budget && work.adopt_first_failing(plans).is_some()
        })
    }

    fn drop_faults(&mut self) -> bool {
        let faults = self.best_plan().exact;
        let build =
            |plan: &Plan, faults: &[FiredFault]| Plan { exact: faults.to_vec(), ..plan.clone() };
        self.drop_parts(&faults, &build, &|_, _| true)
    }

    /// The operations of the best case that a plan can skip.
    fn skippable_ops(&self) -> BTreeSet<ClientOpId> {
        let issued = self.smallest_case.asked.iter().copied();
        issued.filter(|op| self.judge.is_skippable(*op)).collect()
    }

    /// Drops whole clients first, then single operations. Returns whether any operation is gone.
    fn drop_ops(&mut self) -> bool {
        let before = self.skippable_ops();
        // An operation that a `SkippedOps::Keeps` omits is never issued, and all others are in this
        // set.
        self.issued_ops.extend(&before);
        let known = self.issued_ops.clone();
        let build = |plan: &Plan, groups: &[BTreeSet<ClientOpId>]| {
            let kept = groups.iter().flatten().copied().collect();
            Plan { mask: SkippedOps::keeping(&kept, &known), ..plan.clone() }
        };
        // Operations that the run no longer issues can be dropped without testing.
        let was_issued =
            |op: &BTreeSet<ClientOpId>, seen: &FailingCase| !op.is_disjoint(&seen.asked);
        let clients: BTreeSet<u64> = before.iter().map(|op| op.0).collect();
        let ops_of = |client: u64| before.iter().filter(|op| op.0 == client).copied().collect();
        let groups: Vec<BTreeSet<ClientOpId>> = clients.into_iter().map(ops_of).collect();
        if groups.is_empty() {
            return false;
        }
        self.drop_parts(&groups, &build, &was_issued);
        let singles: Vec<BTreeSet<ClientOpId>> =
            self.skippable_ops().into_iter().map(|op| BTreeSet::from([op])).collect();
        self.drop_parts(&singles, &build, &was_issued);
        // A candidate is also adopted if its workload ignores the mask. That is no progress, and
        // repeating the step for it would never end.
        !before.is_subset(&self.smallest_case.asked)
    }

    /// Removes parts of the plan until none can be removed, and returns whether any was. After each
    /// removal, the parts for which `is_relevant` is false are dropped too.
    fn drop_parts<T: Clone>(
        &mut self,
        parts: &[T],
        build: &dyn Fn(&Plan, &[T]) -> Plan,
        is_relevant: &dyn Fn(&T, &FailingCase) -> bool,
    ) -> bool {
        minimise(parts, &mut PlanOracle { state: self, build, is_relevant }).items.len()
            < parts.len()
    }

    /// Counts the other interleavings under which a case also fails.
    fn count_failing_interleavings(&mut self, case: &ShrinkCase) -> usize {
        let others = (0..).filter(|w| *w != case.weave).take(ROBUSTNESS_INTERLEAVINGS);
        let cases: Vec<ShrinkCase> = others
            .map(|interleaving| ShrinkCase { weave: interleaving, plan: case.plan.clone() })
            .collect();
        let mut count = 0;
        for batch in cases.chunks(self.judge.width().max(1)) {
            match self.judge.judge(batch) {
                Some(seen) => count += seen.iter().flatten().count(),
                None => self.out_of_budget = true,
            }
        }
        count
    }

    /// Replaces a fault's fixed time with an event trigger if the plan then fails under more
    /// interleavings.
    fn use_event_triggers(&mut self) -> bool {
        let case = self.smallest_case.case.clone();
        let mut best_score = self.count_failing_interleavings(&case);
        let mut improved = false;
        for (i, when) in self.judge.events(&case) {
            if self.out_of_budget || best_score == ROBUSTNESS_INTERLEAVINGS {
                break;
            }
            let before = self.smallest_case.clone();
            let mut plan = self.best_plan();
            plan.exact[i].when = Some(when);
            if !self.try_adopt(plan) {
                continue;
            }
            let case = self.smallest_case.case.clone();
            let score = self.count_failing_interleavings(&case);
            if score > best_score && !self.out_of_budget {
                (best_score, improved) = (score, true);
            } else {
                self.smallest_case = before;
            }
        }
        improved
    }
}

#[cfg(test)]
mod tests;
