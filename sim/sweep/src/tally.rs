//! Aggregates the results of many seeds. New and stored results are treated the same, so a resumed
//! sweep has the same summary as an uninterrupted one.
//!
//! An `unknown` or `vacuous` seed is neither a pass nor a failure, but too many of either fail the
//! sweep (exit code 6). The upper bound on the failure rate counts only passes. A seed with a
//! mistake in the test is a failure. So is a seed that could not be run at all, which is `unknown`
//! and has no digest.
//!
//! For a scenario with `[shows]`, the required fraction of seeds must show the symptoms; a single
//! seed that does not is not a failure. A sweep of at least `ci.seeds` seeds also fails if no seed
//! reached a `sometimes` check, or if no fault had an effect in any seed. Any sweep fails if its
//! checks compared nothing in any seed.

mod causes;
mod failures;
mod metrics;
mod notes;

use std::collections::{BTreeMap, BTreeSet};

pub use causes::FailuresOfCause;
use causes::{Candidate, ExaminedFailure};
use explain::replayer::work_of;
use explain::result::{CheckedItemCount, SeedResult};
use host::unit::Ratio;
use metrics::MetricSamples;
use record::death::Death;
use record::evidence::{FirstFailure, NoteKind, ViolationKind};
use runner::error::worst_exit_code;
use seed::outcome::{FailureClass, Verdict, exit};
use seed::scenario::Scenario;
use seed::trigger::printed_pattern_in;

use super::coverage::StateFaultCoverage;
use super::known::{FailureKindKey, KnownFailures};
use crate::search::SearchTally;
pub use metrics::MetricSummary;
pub use notes::RecurringNote;

/// The maximum number of seeds listed as not showing the symptoms, or as inconclusive.
const LISTED_SEEDS_MAX: usize = 5;

/// The maximum number of listed reasons why seeds may not replay.
const REPLAY_RISKS_MAX: usize = 5;

/// The seeds that did not fail although a process crashed, such as a worker that its server replaced.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct SurvivedCrashes {
    /// The number of such seeds.
    pub seeds: u64,
    /// The lowest of them.
    pub first_seed: u64,
    /// The first crash of that seed.
    pub text: String,
}

/// The fractions of seeds that may be inconclusive without failing the sweep.
#[derive(Clone, Copy, Debug)]
pub struct InconclusiveTolerance {
    /// The fraction of seeds that may be `unknown`. The default is 1%.
    pub unknown_ratio_max: Ratio,
    /// The fraction of seeds that may be `vacuous`, rounded up to a whole seed. The default is 10%.
    pub vacuous_ratio_max: Ratio,
}

impl Default for InconclusiveTolerance {
    fn default() -> InconclusiveTolerance {
        InconclusiveTolerance {
            unknown_ratio_max: Ratio(10_000),
            vacuous_ratio_max: Ratio(100_000),
        }
    }
}

/// A seed that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedSeed {
    /// The seed.
    pub seed: u64,
    /// The name of the failure class, or of the verdict if there is no class or the seed is flaky.
    pub class: String,
    /// The first violated check.
    pub check: String,
    /// The reason for the failure, if rerunning the seed would not show it: the seed is flaky,
    /// could not run, or killed its worker.
    pub unreplayable_reason: Option<String>,
    /// The branch of the seed that failed; `None` if the seed itself did.
    pub branch: Option<String>,
}

impl FailedSeed {
    /// Returns whether rerunning the seed shows a violation, as opposed to a mistake in the test or
    /// a dead worker.
    pub fn rerun_shows_violation(&self) -> bool {
        self.unreplayable_reason.is_none()
            && FailureClass::ALL.iter().any(|class| class.word() == self.class)
    }
}

/// The seeds that failed with the same class and check.
#[derive(Clone, Debug, Default)]
pub struct CheckFailures {
    /// The number of seeds.
    pub seed_count: u64,
    /// The first few failures.
    pub examples: Vec<FailureExample>,
}

/// A failed seed, with the time and text of its violation.
#[derive(Clone, Debug)]
pub struct FailureExample {
    /// The seed.
    pub failed_seed: FailedSeed,
    /// The virtual time of the violation.
    pub at_ns: u64,
    /// The reason for the failure, truncated if it is long.
    pub reason: String,
    /// How a process died, if that is the failure.
    pub death: Option<Death>,
    /// What went wrong before the violation.
    pub first_failure: Option<FirstFailure>,
}

/// The seeds whose failures have the same [`FailureKindKey`].
#[derive(Clone, Debug)]
pub struct FailuresOfKind {
    /// All seeds that failed in this way.
    pub seeds: Vec<u64>,
    /// The first such failure.
    pub first_example: FailureExample,
    /// The code and place of their violations.
    pub kind: ViolationKind,
    /// The other checks that these seeds violated.
    also_violated: BTreeSet<String>,
    exit_code: i32,
    /// The failures that can be examined for their cause, and those that were.
    candidates: Vec<Candidate>,
    examined: Vec<ExaminedFailure>,
    /// The files that the examined runs have changed.
    files: BTreeSet<String>,
}

/// How often a `sometimes` check was reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SometimesCounts {
    /// The total number of times, over all seeds.
    pub times_reached: u64,
    /// The number of seeds that reached the check.
    pub seed_count: u64,
}

/// The totals for one kind of fault: faults planned, faults fired, and their effects.
pub type FaultKindTotals = [u64; 3];

/// Seeds that neither passed nor failed.
#[derive(Clone, Debug, Default)]
pub struct InconclusiveSeeds {
    /// The number of seeds.
    pub count: u64,
    /// The first few seeds.
    pub first_seeds: Vec<u64>,
    /// Why the first seed was inconclusive.
    pub first_reason: Option<String>,
}

impl InconclusiveSeeds {
    fn add(&mut self, run: &SeedResult) {
        if self.count == 0 {
            self.first_reason =
                run.details.as_ref().and_then(|details| details.undecided.first().cloned());
        }
        self.count += 1;
        if self.first_seeds.len() < LISTED_SEEDS_MAX {
            self.first_seeds.push(run.seed);
        }
    }
}

/// The totals over the seeds of a sweep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SweepTally {
    /// The number of finished seeds.
    pub seed_count: u64,
    /// The number of failed seeds.
    pub failed_count: u64,
    /// The number of seeds that showed the scenario's symptoms.
    pub symptomatic_seed_count: u64,
    /// The first few seeds that did not show the scenario's symptoms.
    pub first_seeds_without_symptoms: Vec<u64>,
    /// The number of seeds that tested nothing.
    pub vacuous_count: u64,
    /// The first few seeds that failed.
    pub listed_failures: Vec<FailedSeed>,
    /// All failures, grouped by class and check.
    pub failures_by_check: BTreeMap<(String, String), CheckFailures>,
    /// All failures, grouped by kind.
    pub failures_by_kind: BTreeMap<FailureKindKey, FailuresOfKind>,
    /// The known kinds of failure.
    pub known_failure_kinds: BTreeSet<FailureKindKey>,
    /// Whether only failures that are not in `known_failure_kinds` fail the sweep.
    pub fail_on_new_only: bool,
    /// Whether the seeds are not a representative sample. If so, the failure rate and unreached
    /// checks are not evaluated.
    pub is_biased_sample: bool,
    /// The states in which faults hit nodes, if the runs report them.
    pub coverage: StateFaultCoverage,
    /// The seeds for which a check could not reach a verdict.
    pub unknown_verdict_seeds: InconclusiveSeeds,
    /// The seeds that were vacuous because too little happened, rather than because of a mistake in
    /// the test.
    pub low_activity_seeds: InconclusiveSeeds,
    /// The first mistake in the test that a seed found.
    pub first_test_mistake: Option<String>,
    /// The reasons why seeds may not replay, one sentence each.
    pub replay_risks: BTreeSet<String>,
    /// The seeds in which a process crashed without failing the run, if any.
    pub survived_crashes: Option<SurvivedCrashes>,
    /// The amount of checking done by the passing seeds, as descriptions with their total counts.
    pub checked_item_totals: Vec<CheckedItemCount>,
    /// Whether the scenario is the fix of another one, and so may avoid its faults altogether.
    pub is_fix_scenario: bool,
    /// The number of seeds that were run twice.
    pub rerun_count: u64,
    /// The number of seeds whose two runs differed.
    pub flaky_count: u64,
    /// The number of branches that were run, and the number of seeds that were branched.
    pub branches_and_branched_seeds: (u64, u64),
    /// Whether time ran out before all seeds had started.
    pub ran_out_of_time: bool,
    /// Whether the sweep has a time budget, so that running out of time is its normal end.
    pub has_time_budget: bool,
    /// How often each `sometimes` check was reached, by name.
    pub sometimes_counts: BTreeMap<String, SometimesCounts>,
    /// The totals for each kind of fault, by name.
    pub fault_counts: BTreeMap<String, FaultKindTotals>,
    /// The number of planned faults that did nothing, by kind of fault and reason.
    pub no_effect_faults: BTreeMap<String, BTreeMap<String, u64>>,
    /// The fractions of seeds that may be `unknown` or `vacuous`.
    pub tolerance: InconclusiveTolerance,
    /// The checks that compared nothing in any seed. `None` until a seed has run.
    pub unexercised_checks: Option<BTreeSet<String>>,
    /// The seeds that a known failure ended early, so that it may have hidden others.
    pub hidden_by_known_count: u64,
    /// The seeds that any failure ended early.
    pub ended_early_count: u64,
    /// The sites and the aimed runs of a search.
    pub search: SearchTally,
    /// The total length of the load phases, from the first operation on, in nanoseconds.
    load_ns: u128,
    /// The part of that time in which no operation was acknowledged.
    idle_ns: u128,
    /// The known failures that apply to this scenario.
    pub(super) known_failures: KnownFailures,
    /// Whether causes are compared with known ones, or remembered.
    pub(super) tracks_causes: bool,
    /// The node, if the scenario is one of its swarms.
    pub(super) swarm_of: Option<String>,
    /// Whether the scenario has several servers.
    pub(super) is_cluster: bool,
    /// What the first runs of all seeds have cost.
    pub(super) work: u64,
    /// The vacuous seeds whose only shortcoming is that no check compared anything.
    uncompared_vacuous_count: u64,
    /// The seeds that passed although no check compared anything.
    uncompared_passed_count: u64,
    /// By their kind and the start of their text.
    recurring_notes: BTreeMap<(NoteKind, String), RecurringNote>,
    /// The number of shards of the sweep; 1 if it is not sharded.
    shard_count: u64,
    metric_samples: BTreeMap<String, MetricSamples>,
}

impl SweepTally {
    /// Returns an empty tally for one of `shards` shards.
    pub(super) fn new(shards: u64, tolerance: InconclusiveTolerance) -> SweepTally {
        SweepTally { tolerance, shard_count: shards, ..SweepTally::default() }
    }

    pub(super) fn is_shard(&self) -> bool {
        self.shard_count > 1
    }

    /// Adds the result of a seed.
    pub(super) fn add(&mut self, run: &SeedResult) {
        self.seed_count += 1;
        self.work += work_of(run.polls, run.details.as_ref().map_or(0, |it| it.syscalls));
        self.symptomatic_seed_count += u64::from(run.verdict == Verdict::Shown);
        if run.verdict != Verdict::Shown
            && self.first_seeds_without_symptoms.len() < LISTED_SEEDS_MAX
        {
            self.first_seeds_without_symptoms.push(run.seed);
        }
        self.vacuous_count += u64::from(run.verdict == Verdict::Vacuous);
        self.rerun_count += u64::from(run.again.is_some());
        self.flaky_count += u64::from(run.verdict == Verdict::Flaky);
        let branches = run.branches.as_ref().map_or(0, Vec::len) as u64;
        self.branches_and_branched_seeds.0 += branches;
        self.branches_and_branched_seeds.1 += u64::from(branches > 0);
        let passed_before = self.passed_count() - 1;
        let vacuous_before = self.low_activity_seeds.count - self.uncompared_vacuous_count;
        self.add_verdict(run);
        self.search.add(run);
        if run.aimed.is_some() {
            let vacuous = self.low_activity_seeds.count - self.uncompared_vacuous_count;
            self.search.aimed_vacuous_count += vacuous - vacuous_before;
            self.search.aimed_passed_count += self.passed_count() - passed_before;
        }
        if let Some(activity) = run.details.as_ref().and_then(|details| details.activity) {
            self.load_ns += u128::from(activity.load_ns);
            self.idle_ns += u128::from(activity.idle_ns);
        }
        self.coverage.add(run);
        self.replay_risks.extend(run.notes(NoteKind::ReplayRisk).map(str::to_string));
        while self.replay_risks.len() > REPLAY_RISKS_MAX {
            self.replay_risks.pop_last();
        }
        self.add_notes(run);
        if let Some(details) = &run.details {
            let unexercised = &details.not_exercised;
            let all = self
                .unexercised_checks
                .get_or_insert_with(|| unexercised.iter().cloned().collect());
            all.retain(|check| unexercised.contains(check));
        }
        for ineffective in run.details.iter().flat_map(|details| &details.idle) {
            let reasons = self.no_effect_faults.entry(ineffective.kind.clone()).or_default();
            *reasons.entry(ineffective.why.word().to_string()).or_default() += 1;
        }
        let branched = run.branched.iter();
        for fault in run.faults.iter().chain(branched.clone().flat_map(|totals| &totals.faults)) {
            let [planned, fired, effects] =
                self.fault_counts.entry(fault.kind.clone()).or_default();
            *planned += fault.drawn;
            *fired += fault.fired;
            *effects += fault.effects;
        }
        let mut reached: BTreeMap<&str, u64> = BTreeMap::new();
        for check in run.sometimes.iter().chain(branched.flat_map(|totals| &totals.sometimes)) {
            *reached.entry(&check.name).or_default() += check.count;
        }
        for (name, count) in reached {
            let sum = self.sometimes_counts.entry(name.to_string()).or_default();
            sum.times_reached += count;
            sum.seed_count += u64::from(count > 0);
        }
        for (name, value) in &run.measures {
            let first = || MetricSamples::new(run.units.get(name).cloned().unwrap_or_default());
            match self.metric_samples.get_mut(name) {
                Some(samples) => samples.add(*value, run.seed),
                None => {
                    self.metric_samples.entry(name.clone()).or_insert(first()).add(*value, run.seed)
                }
            }
        }
    }

    fn add_verdict(&mut self, run: &SeedResult) {
        let code = run.exit_code();
        let mistake = run.test_mistake().filter(|_| code == exit::VACUOUS);
        let is_inconclusive = mistake.is_none() && run.has_run();
        if is_inconclusive && run.verdict == Verdict::Unknown {
            self.unknown_verdict_seeds.add(run);
        } else if is_inconclusive && run.verdict == Verdict::Vacuous {
            self.low_activity_seeds.add(run);
            let has_one_reason = run.details.as_ref().is_some_and(|it| it.undecided.len() == 1);
            self.uncompared_vacuous_count +=
                u64::from(has_one_reason && run.has_compared_nothing());
        } else if code != exit::OK && run.verdict != Verdict::NotShown {
            self.failed_count += 1;
            self.first_test_mistake =
                self.first_test_mistake.take().or(mistake.map(|mistake| mistake.text.clone()));
            self.record_failure(run, code);
        } else {
            self.uncompared_passed_count += u64::from(run.has_compared_nothing());
            for checked in run.details.iter().flat_map(|details| &details.checked) {
                match self.checked_item_totals.iter_mut().find(|sum| sum.what == checked.what) {
                    Some(sum) => sum.count += checked.count,
                    None => self.checked_item_totals.push(checked.clone()),
                }
            }
        }
    }

    /// The number of finished seeds without aimed faults.
    fn fresh_count(&self) -> u64 {
        self.seed_count - self.search.aimed_count()
    }

    /// The share of the load in gaps of over 250 ms without an acknowledged operation. `None` if no
    /// client invoked one.
    pub fn idle_share(&self) -> Option<f64> {
        (self.load_ns > 0).then(|| self.idle_ns as f64 / self.load_ns as f64)
    }

    /// The share of the planned faults that had no effect. `None` if there were none.
    pub fn ineffective_fault_share(&self) -> Option<f64> {
        let planned: u64 = self.fault_counts.values().map(|counts| counts[0]).sum();
        let ineffective: u64 = self.no_effect_faults.values().flat_map(BTreeMap::values).sum();
        (planned > 0).then(|| ineffective as f64 / planned as f64)
    }

    /// The number of seeds that tested something and did not fail.
    pub fn passed_count(&self) -> u64 {
        self.seed_count
            - self.failed_count
            - self.unknown_verdict_seeds.count
            - self.low_activity_seeds.count
    }

    /// Returns whether enough seeds showed the scenario's symptoms, or `None` if it has no
    /// `[shows]`.
    pub fn enough_seeds_show_symptoms(&self, scenario: &Scenario) -> Option<bool> {
        let shows = scenario.shows.as_ref()?;
        let shown = u128::from(self.symptomatic_seed_count);
        let required_ppm = u128::from(shows.share.0);
        Some(
            shown * 1_000_000
                >= required_ppm * u128::from(self.seed_count - self.low_activity_seeds.count),
        )
    }

    /// Returns the `sometimes` checks that no seed reached. Empty unless the sweep is a
    /// representative sample of at least `ci.seeds` seeds.
    pub fn unreached_checks(&self, scenario: &Scenario) -> Vec<&str> {
        if self.is_biased_sample || self.seed_count < scenario.ci.seeds {
            return Vec::new();
        }
        self.sometimes_counts
            .iter()
            .filter(|(_, r)| r.times_reached == 0)
            .map(|(name, _)| name.as_str())
            .filter(|name| printed_pattern_in(name).is_none())
            .collect()
    }

    /// Returns the `printed` triggers on which no fault fired. They do not fail a sweep, because a
    /// rare line may need thousands of seeds.
    pub fn unmatched_patterns(&self) -> impl Iterator<Item = &str> {
        let unreached = self.sometimes_counts.iter().filter(|(_, r)| r.times_reached == 0);
        unreached.filter_map(|(name, _)| printed_pattern_in(name))
    }

    /// Returns whether faults were planned but none had an effect in any seed. False for a fix, and
    /// unless the sweep is a representative sample of at least `ci.seeds` seeds.
    pub fn faults_had_no_effect(&self, scenario: &Scenario) -> bool {
        let is_large = !self.is_biased_sample && self.seed_count >= scenario.ci.seeds;
        is_large && self.lacks_fault_effects()
    }

    fn lacks_fault_effects(&self) -> bool {
        let sum = |i: usize| self.fault_counts.values().map(|counts| counts[i]).sum::<u64>();
        !self.is_fix_scenario && sum(0) > 0 && sum(2) == 0
    }

    /// Returns whether the verdict may be due to a small sample: no seed fails the sweep, but a rule
    /// about all seeds does, or no fault has had an effect yet.
    pub(super) fn needs_more_seeds(&self, scenario: &Scenario) -> bool {
        self.failure_exit_codes().next().is_none()
            && (self.exit_code_ignoring_seeds(scenario) != exit::OK || self.lacks_fault_effects())
    }

    /// Returns whether time ran out before `ci.seeds` seeds had finished, or before this shard had
    /// finished its part of them.
    pub fn timed_out_before_min_seeds(&self, scenario: &Scenario) -> bool {
        self.ran_out_of_time
            && !self.has_time_budget
            && self.seed_count < scenario.ci.seeds.div_ceil(self.shard_count.max(1))
    }

    /// Returns whether seeds passed, although the scenario's checks compared nothing in any of them.
    /// Such seeds are vacuous unless `min_acks` is 0.
    pub fn has_compared_nothing(&self, scenario: &Scenario) -> bool {
        self.uncompared_passed_count > 0
            && self.uncompared_passed_count == self.passed_count()
            && !scenario.has_only_optional_checks()
    }

    /// The sweep's exit code.
    pub fn exit_code(&self, scenario: &Scenario) -> i32 {
        worst_exit_code(self.failure_exit_codes().chain([self.exit_code_ignoring_seeds(scenario)]))
    }

    /// The exit code that the sweep would have if no seed had failed.
    pub fn exit_code_ignoring_seeds(&self, scenario: &Scenario) -> i32 {
        let mut codes = Vec::new();
        codes.extend((self.too_many_unknown() || self.too_many_vacuous()).then_some(exit::VACUOUS));
        let is_untested =
            self.has_compared_nothing(scenario) || self.too_many_hidden() || self.lacks_causes();
        codes.extend(is_untested.then_some(exit::VACUOUS));
        // A mistake in the test fails the sweep even with `--new-only`.
        codes.extend(self.first_test_mistake.is_some().then_some(exit::VACUOUS));
        if self.timed_out_before_min_seeds(scenario) {
            codes.push(exit::LIMIT);
        }
        if self.seed_count == 0 {
            codes.extend((!self.ran_out_of_time).then_some(exit::VACUOUS));
        } else if self.enough_seeds_show_symptoms(scenario) == Some(false)
            || !self.unreached_checks(scenario).is_empty()
            || self.faults_had_no_effect(scenario)
        {
            codes.push(exit::NOT_SHOWN);
        }
        worst_exit_code(codes)
    }

    /// The upper bound on the failure rate, with 95% confidence. `None` unless the seeds are a
    /// representative sample with passes and no failures. Aimed runs are no sample, and do not count.
    pub fn failure_rate_bound(&self) -> Option<f64> {
        let decided = self.passed_count() - self.search.aimed_passed_count;
        let clean = self.failed_count == 0 && decided > 0 && !self.is_biased_sample;
        clean.then(|| 1.0 - 0.05f64.powf(1.0 / decided as f64))
    }

    /// Returns whether the `unknown` seeds exceed the tolerance.
    pub fn too_many_unknown(&self) -> bool {
        let limit = u128::from(self.tolerance.unknown_ratio_max.0);
        u128::from(self.unknown_verdict_seeds.count) * 1_000_000
            > limit * u128::from(self.seed_count)
    }

    /// Returns whether the `low_activity_seeds` seeds exceed the tolerance. The limit is rounded
    /// up, so that one seed does not fail a small sweep, but at least one seed must test something.
    /// A check may be about a rare situation, so seeds that only lacked it do not count. Nor do
    /// aimed runs, which may have more faults than the scenario intends.
    pub fn too_many_vacuous(&self) -> bool {
        let vacuous = self.low_activity_seeds.count;
        let limit = u128::from(self.tolerance.vacuous_ratio_max.0) * u128::from(self.fresh_count());
        u128::from(vacuous - self.uncompared_vacuous_count - self.search.aimed_vacuous_count)
            > limit.div_ceil(1_000_000)
            || (vacuous > 0 && self.passed_count() + self.failed_count == 0)
    }

    /// The names of the metrics that any seed has, in alphabetical order.
    pub fn metric_names(&self) -> impl Iterator<Item = &str> {
        self.metric_samples.keys().map(String::as_str)
    }

    /// Each seed that has the metric `name`, with its value.
    pub(super) fn metric_values(&self, name: &str) -> impl Iterator<Item = (u64, f64)> {
        self.metric_samples.get(name).into_iter().flat_map(MetricSamples::by_seed)
    }

    /// Summarises the metric `name` over all seeds.
    pub fn metric_summary(&self, name: &str) -> Option<MetricSummary<'_>> {
        self.metric_samples.get(name)?.summarise(name)
    }
}

#[cfg(test)]
mod tests;
