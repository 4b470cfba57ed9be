//! Looks for a plan's failure on a build whose runs differ from the recorded one.
//!
//! The runs go in rounds of a fixed size, each planned from the sites of the earlier rounds, and the
//! limit is on work. So the result depends neither on the number of threads nor on the machine.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use runner::parallel::{ShouldStopFn, parallel_map};
use seed::outcome::{FailureClass, Outcome, Verdict, exit};
use seed::plan::anchors::Anchors;
use seed::plan::{ExpectedOutcome, Plan};
use seed::registry::Registry;
use seed::run::{Options, RunError};
use seed::scenario::Scenario;
use serde::Serialize;

use super::variation::{RequiredSite, SeenSites, Subject, Variation};
use crate::replayer::{Replayer, WORK_PER_SECOND};
use crate::shrink::FailureIdentity;

pub(super) const ROUND_SIZE: u64 = 4;
const RUNS_MIN: u64 = 16;
/// An edit may lower the rate of faults that depend on no site by much more than half.
const TIMED_RUNS_MIN: u64 = 64;
const RUNS_MAX: u64 = 600;
/// No round starts after this much work, once `RUNS_MIN` runs are done.
const WORK_MAX: u64 = 30 * WORK_PER_SECOND;
/// The probability of missing a bug that is still there, if edits have halved its rate.
const MISS_RATE: f64 = 0.002;

/// What a search has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SearchReport {
    /// The number of varied runs.
    pub runs: u64,
    /// The number that the rarity of the failure calls for. The limit on work may allow fewer.
    pub planned_runs: u64,
    /// Whether a run has failed.
    #[serde(rename = "failed")]
    pub has_failed: bool,
    /// Those in which every fault fired where it is anchored, and that passed.
    pub reached: u64,
    /// Those that met only a known failure.
    pub excused: u64,
    /// The site that the failure depends on, if no run has reached it.
    pub missing_site: Option<String>,
    /// The files of the failing run that no run has changed, if that leaves its situation in doubt.
    pub missing_files: Vec<String>,
    /// The new sites at which its fault fired instead.
    pub replaced_by: BTreeSet<String>,
}

/// The rest of a sentence about a plan whose search has found no failure.
impl fmt::Display for SearchReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SearchReport { runs, reached, excused, missing_site, replaced_by, .. } = self;
        if *excused > 0 {
            write!(formatter, "met a known failure in {excused} of {runs} runs, and otherwise ")?;
        }
        let times = host::human::count_with_noun(*reached, "times");
        match missing_site {
            _ if !self.missing_files.is_empty() => write!(
                formatter,
                "no longer reaches its situation: none of {runs} runs changed `{}`. If that file is gone \
                 for good, remove it from `files` in the plan; otherwise change the test so that it is written",
                self.missing_files.join("` or `")
            ),
            None if *reached > 0 => write!(formatter, "reached the situation {times} and held"),
            Some(site) if *reached > 0 => write!(
                formatter,
                "reached the situation {times} and held; `{site}` is gone, so the fault followed \
                 what is new: `{}`",
                Vec::from_iter(replaced_by.iter().map(String::as_str)).join("`, `")
            ),
            Some(site) => write!(
                formatter,
                "no longer reaches its situation: none of {runs} runs did `{site}`. If your fix \
                 has removed that step, set `required = false` in the plan; otherwise change the test \
                 so that it occurs"
            ),
            None => write!(
                formatter,
                "no longer reaches its situation: none of {runs} runs fired all its faults and \
                 passed. Shrink a failing seed again, or delete the plan"
            ),
        }?;
        if *reached > 0 && *runs < self.planned_runs {
            let planned = self.planned_runs;
            write!(
                formatter,
                "; but so rare a failure needs {planned} runs, and there was time for {runs}"
            )?;
        }
        Ok(())
    }
}

/// The result of a search.
pub(crate) enum SearchOutcome {
    /// These options replay the plan's failure.
    Fails(Box<Options>),
    /// These replay another one.
    FailsOtherwise(Box<Options>),
    /// The situation was reached, and nothing failed. These options replay a run that held, unless the plan
    /// passes as it is. It may now hit other roles, or be too short to test anything.
    Holds(Option<Box<Options>>),
    /// No run reached the situation, so the plan has tested nothing.
    Unreached,
}

/// Decides whether a failing run is a known failure other than the plan's.
pub(crate) type IsExcusedFn<'a> =
    &'a dyn Fn(&Replayer<'_>, &Options, &Outcome) -> Result<bool, RunError>;

/// The search for the failure of the plan in `options`.
pub(crate) struct AnchoredSearch<'a> {
    /// The scenario, with the plan's settings.
    pub scenario: &'a Arc<Scenario>,
    /// The simulator's nodes, faults and checks.
    pub registry: &'static Registry,
    /// The options that replay the plan exactly.
    pub options: &'a Options,
    /// The plan's anchors.
    pub anchors: &'a Anchors,
    /// The number of concurrent runs.
    pub jobs: usize,
    /// The wall time after which a run cancels the search.
    pub run_timeout: Duration,
}

impl AnchoredSearch<'_> {
    /// Returns `None` without a search if the plan fails as it is.
    pub fn run(
        &self,
        stop: ShouldStopFn<'_>,
    ) -> Result<Option<(SearchOutcome, SearchReport)>, RunError> {
        self.run_excusing(stop, &|_, _, _| Ok(false))
    }

    pub(crate) fn run_excusing(
        &self,
        stop: ShouldStopFn<'_>,
        is_excused: IsExcusedFn<'_>,
    ) -> Result<Option<(SearchOutcome, SearchReport)>, RunError> {
        let Some(plan) = &self.options.plan else { return Ok(None) };
        let Some(expect) = &plan.expect else { return Ok(None) };
        let replayer = Replayer::new(self.registry, stop, self.run_timeout);
        let exact = replayer.run(&Arc::new(self.scenario.with_sites(None)), self.options)?;
        let subject =
            Subject { scenario: self.scenario, options: self.options, plan, anchors: self.anchors };
        let has_failed = FailureIdentity::of(&exact, self.scenario).is_some();
        let is_allowed = exact.digest == expect.digest || subject.keeps_roles(&exact);
        if has_failed && is_allowed && !is_excused(&replayer, self.options, &exact)? {
            return Ok(None);
        }
        let mut held = None;
        let mut seen = SeenSites::default();
        seen.add(exact.sites.as_deref().unwrap_or_default());
        let mut report = SearchReport::default();
        let mut replaced_count = 0;
        let mut other_failure = None;
        let required =
            self.anchors.by_fault.values().flat_map(|it| &it.site).find(|it| it.is_required);
        let is_timed = required.is_none() && !self.anchors.by_fault.is_empty();
        let runs_max = run_count(self.anchors).max(if is_timed { TIMED_RUNS_MIN } else { 0 });
        report.planned_runs = runs_max;
        while report.runs < runs_max && (report.runs < RUNS_MIN || replayer.work() < WORK_MAX) {
            let round = run_round(&replayer, subject, report.runs, &mut seen, self.jobs)?;
            for (variation, run) in round {
                report.runs += 1;
                if !subject.keeps_roles(&run) {
                    continue;
                }
                let is_expected = is_expected(expect, &run, self.scenario);
                // Liveness and bounds were set for the scenario's own timing, safety for any.
                let is_other = other_failure.is_none()
                    && matches!(run.class, Some(FailureClass::Safety | FailureClass::Panic));
                if is_expected || is_other {
                    let options = exact_options(&variation, &run);
                    if is_excused(&replayer, &options, &run)? {
                        report.excused += 1;
                        continue;
                    } else if is_expected {
                        report.has_failed = true;
                        return Ok(Some((SearchOutcome::Fails(Box::new(options)), report)));
                    }
                    other_failure = Some(Box::new(options));
                } else if has_held(&variation, &run) {
                    held.get_or_insert_with(|| Box::new(exact_options(&variation, &run)));
                    match variation.required_site {
                        RequiredSite::Awaited => report.reached += 1,
                        RequiredSite::Replaced(site) => {
                            replaced_count += 1;
                            report.replaced_by.insert(site);
                        }
                        RequiredSite::Ignored => {}
                    }
                }
            }
        }
        report.missing_site =
            required.filter(|it| seen.alike(&it.name).is_empty()).map(|it| it.name.clone());
        if report.missing_site.is_some() {
            report.reached = replaced_count;
        } else {
            report.replaced_by.clear();
        }
        // Without a site that the failure is known to depend on, any of its files may be the one.
        if report.reached > 0 && (required.is_none() || report.missing_site.is_some()) {
            report.missing_files = seen.missing_files(self.anchors);
            report.reached = if report.missing_files.is_empty() { report.reached } else { 0 };
        }
        report.has_failed = other_failure.is_some();
        let outcome = match other_failure {
            Some(options) => SearchOutcome::FailsOtherwise(options),
            None if report.reached > 0 => {
                SearchOutcome::Holds(held.filter(|_| exact.exit_code() != exit::OK))
            }
            None => SearchOutcome::Unreached,
        };
        Ok(Some((outcome, report)))
    }
}

/// How many runs a search needs, given how often variations failed on the recording build.
fn run_count(anchors: &Anchors) -> u64 {
    // One hit less, because a few lucky ones would promise too much.
    let rate = anchors.hit_count.saturating_sub(1) as f64 / anchors.trial_count.max(1) as f64;
    let needed = MISS_RATE.ln() / (-rate / 2.0).ln_1p();
    if needed.is_finite() { (needed as u64).clamp(RUNS_MIN, RUNS_MAX) } else { RUNS_MAX }
}

/// Runs the variations from `first` on, and adds their sites to `seen`.
pub(super) fn run_round(
    replayer: &Replayer<'_>,
    subject: Subject<'_>,
    first: u64,
    seen: &mut SeenSites,
    jobs: usize,
) -> Result<Vec<(Variation, Outcome)>, RunError> {
    let variations: Vec<_> = (first..first + ROUND_SIZE).map(|it| subject.vary(it, seen)).collect();
    let runs = parallel_map(variations.len(), jobs, |index| {
        let Variation { options, placements, .. } = &variations[index];
        replayer.run(&Arc::new(subject.scenario.with_placements(placements.clone())), options)
    });
    let runs = runs.into_iter().collect::<Result<Vec<_>, _>>()?;
    runs.iter().for_each(|run| seen.add(run.sites.as_deref().unwrap_or_default()));
    Ok(variations.into_iter().zip(runs).collect())
}

pub(super) fn is_expected(expect: &ExpectedOutcome, run: &Outcome, scenario: &Scenario) -> bool {
    FailureIdentity::of(run, scenario)
        .is_some_and(|it| it.check == expect.check && it.class.word() == expect.class)
}

/// Whether all faults of a variation have fired, and its checks have then passed.
pub(super) fn has_held(variation: &Variation, run: &Outcome) -> bool {
    matches!(run.verdict, Verdict::Pass | Verdict::Shown | Verdict::NotShown)
        && run.fired.len() == variation.placements.len()
}

/// The options that replay a variation's run by the times of its faults.
fn exact_options(variation: &Variation, run: &Outcome) -> Options {
    let varied = variation.options.plan.clone().unwrap_or_default();
    let plan = Plan { exact: run.fired.clone(), final_loss: run.final_loss.clone(), ..varied };
    Options { plan: Some(plan), ..variation.options.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_that_ran_out_of_time_does_not_just_say_that_it_held() {
        let text = |planned_runs| {
            SearchReport { runs: 16, reached: 9, planned_runs, ..SearchReport::default() }
                .to_string()
        };
        assert!(text(16).ends_with("9 times and held"), "{}", text(16));
        assert!(text(600).ends_with("needs 600 runs, and there was time for 16"), "{}", text(600));
    }

    #[test]
    fn a_rarer_failure_gets_more_runs() {
        let count =
            |hit_count| run_count(&Anchors { trial_count: 40, hit_count, ..Anchors::default() });
        assert_eq!([0, 1, 5, 40].map(count), [RUNS_MAX, RUNS_MAX, 121, RUNS_MIN]);
    }
}
