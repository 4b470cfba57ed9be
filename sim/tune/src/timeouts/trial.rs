//! Evaluates settings for a case. Each of the case's scenarios becomes a study with one cell per
//! setting, and the metrics of its seeds are combined into a [`TimingEvaluation`]. A run in which
//! no leader is ever elected counts as unstable, like one with an election.
//!
//! Runs without faults are long and vary little, so they use an eighth of the seeds.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runner::error::Error;
use runner::files::write_atomically;
use runner::parallel::ShouldStopFn;
use runner::session::Session;
use seed::outcome::exit;
use seed::run::{Hooks, Options, run_seed};
use statistics::summary::SummaryStatistics;
use study::advice::StudyCell;
use study::{StudyConfig, StudyResult, ValidatedStudy};

use super::case::{ClusterToTune, STUDY_CELL_KEYS, TestCondition};
use super::disruption::{DAYS_PER_MONTH, TolerableFault};
use crate::systems::RaftTiming;

/// The study's columns, in the order of `STUDY_METRICS_TOML`.
#[derive(Clone, Copy)]
enum TimingStudyColumn {
    Reelections,
    LongestLeaderGap,
    LongestAckGap,
    AckCount,
    WriteLatencyMean,
    WriteLatencyP99,
}

const STUDY_METRICS_TOML: &str = r#"
[measures]
reelections = "reelections"
no_leader = "no_leader_max"
no_ack = "no_ack_max"
acks = "acks"
write_mean = "write_mean"
write_p99 = "write_p99"
"#;

/// A disruption that changes nothing in this many seeds gets a warning.
const EFFECT_SEED_COUNT: u64 = 4;

/// The reason why a round has no result.
pub enum TuningAbortReason {
    /// The time is up, or a signal arrived.
    Stopped,
    /// An error occurred.
    Failed(Error),
}

impl From<Error> for TuningAbortReason {
    fn from(failure: Error) -> TuningAbortReason {
        TuningAbortReason::Failed(failure)
    }
}

/// The result of one test with one setting.
#[derive(Clone, Debug)]
pub struct TestConditionResult {
    /// The seeds that had a needless election, or never had a leader.
    pub unstable_seeds: Vec<u64>,
    /// The number of seeds that were run.
    pub seed_count: usize,
    /// The longest time without an acknowledged write, in milliseconds.
    pub longest_ack_gap_ms: Option<Measurement>,
}

/// The statistics of a metric over the seeds of a test.
#[derive(Clone, Debug)]
pub struct Measurement {
    pub summary: SummaryStatistics,
    /// Whether the end of some run cut the metric off.
    pub is_lower_bound: bool,
}

impl Measurement {
    /// Returns the confidence interval of the mean, if there is one.
    pub fn interval(&self) -> Option<[f64; 2]> {
        self.summary.interval().filter(|_| !self.is_lower_bound)
    }
}

/// The elections in the runs without faults. These runs last seconds, so they can reveal a high
/// monthly rate, but cannot confirm a low one.
#[derive(Clone, Copy, Debug)]
pub struct FaultFreeElections {
    pub count: u64,
    /// The total virtual time under load.
    pub observed_for: Duration,
}

impl FaultFreeElections {
    /// Extrapolates the count to a month.
    pub fn per_month(self) -> f64 {
        self.count as f64 * self.observations_per_month()
    }

    /// Returns the monthly rate of incidents, each with one or more elections, at which there would
    /// be a 5% chance of observing none.
    pub(crate) fn undetectable_per_month(self) -> f64 {
        -(0.05_f64.ln()) * self.observations_per_month()
    }

    fn observations_per_month(self) -> f64 {
        DAYS_PER_MONTH * 86_400.0 / self.observed_for.as_secs_f64().max(1e-3)
    }
}

/// The results of all tests for one setting.
#[derive(Clone, Debug)]
pub struct TimingEvaluation {
    /// The setting that was evaluated.
    pub timing: RaftTiming,
    /// The time without a leader after a crash, in milliseconds.
    pub no_leader_ms: Option<Measurement>,
    /// The needless elections per month that disruptions cause.
    pub monthly_disruption_elections: SummaryStatistics,
    /// The elections without faults.
    pub fault_free_elections: FaultFreeElections,
    /// The p99 write latency without faults, in milliseconds.
    pub write_p99_ms: Option<Measurement>,
    /// Whether the cluster sustained the requested write rate.
    pub sustains_write_rate: bool,
    /// The result of each test, in the order of [`ClusterToTune::conditions_to_test`]. The election
    /// after a crash does not count as needless.
    pub condition_results: Vec<TestConditionResult>,
}

impl TimingEvaluation {
    /// Extrapolates all needless elections that were observed to a month. This orders settings, but
    /// has no confidence interval; see [`FaultFreeElections`].
    pub(crate) fn monthly_needless_elections(&self) -> f64 {
        self.monthly_disruption_elections.mean + self.fault_free_elections.per_month()
    }

    /// The number of seeds of the crash and of each disruption.
    pub fn seed_count(&self) -> usize {
        self.monthly_disruption_elections.seeds
    }

    /// Whether some run ended before the cluster had recovered from the crash.
    pub(crate) fn is_recovery_cut_off(&self) -> bool {
        self.no_leader_ms.as_ref().is_some_and(|outage| outage.is_lower_bound)
    }

    /// Whether no seed of any test had a needless election.
    pub fn is_stable(&self) -> bool {
        self.condition_results.iter().all(|result| result.unstable_seeds.is_empty())
    }
}

/// Runs the studies of one case with a range of seeds.
#[derive(Clone)]
pub struct TimingEvaluator<'a> {
    /// The session, which has the registry and the scenario library.
    pub session: &'a Session,
    /// The directory for the case's files.
    pub dir: PathBuf,
    /// The seeds that each test runs.
    pub seed_range: Range<u64>,
    /// The number of worker processes.
    pub jobs: usize,
    /// Returns true once no more runs should be started.
    pub should_stop: ShouldStopFn<'a>,
}

impl TimingEvaluator<'_> {
    /// Writes the case's profile and scenarios.
    pub(crate) fn write_input_files(&self, cluster: &ClusterToTune) -> Result<(), Error> {
        std::fs::create_dir_all(&self.dir).map_err(|why| Error::io(&self.dir, &why))?;
        let file = |name: &str| self.dir.join(format!("{name}.toml"));
        for (name, text) in cluster.generate_files() {
            write_atomically(&file(&name), &text)?;
        }
        Ok(())
    }

    /// Rejects a `--survive` disruption that is not a valid fault, or that never fires, since any
    /// setting would survive it. Warns of one that fires without an effect.
    pub(crate) fn validate_disruptions(&self, cluster: &ClusterToTune) -> Result<(), Error> {
        let longest_timing = (cluster.system.timings_to_try)().pop().expect("there are candidates");
        for (index, disruption) in cluster.user_disruptions.iter().enumerate() {
            let usage_error = |why: &str| Error::usage(format!("--survive '{disruption}': {why}"));
            let test = TestCondition::Disruption(index, disruption.clone());
            let sets: Vec<_> = STUDY_CELL_KEYS
                .map(String::from)
                .into_iter()
                .zip(cluster.study_cell_values(&test, longest_timing))
                .collect();
            let file = self.dir.join(format!("{}.toml", test.scenario_name()));
            let scenario = self.session.library.load(&file.to_string_lossy(), &sets);
            let scenario = Arc::new(
                scenario.map_err(|error| usage_error(&TolerableFault::describe_error(error)))?,
            );
            let has_setting = |key: &str, value: &str| {
                scenario.effective.iter().any(|one| one.key == key && one.value == value)
            };
            if has_setting("fault.0.on", "each") && has_setting("fault.0.others", "nodes") {
                return Err(usage_error(
                    "this fault affects the links between its targets and the other members, but \
                     `on=each` leaves no others; omit `on` to affect all of the leader's links",
                ));
            }
            let (mut has_fired, mut has_effect) = (false, false);
            for seed in 0..EFFECT_SEED_COUNT {
                let run = run_seed(
                    &scenario,
                    self.session.registry,
                    &Options::seed(seed),
                    Hooks::default(),
                );
                let faults = run.map_err(|why| usage_error(&why.to_string()))?.faults;
                has_fired |= faults.iter().any(|fault| fault.fired > 0);
                has_effect = faults.iter().any(|fault| fault.effects > 0);
                if has_effect {
                    break;
                }
            }
            if !has_fired {
                return Err(usage_error("the fault never fired, so it would test nothing"));
            }
            if !has_effect {
                self.session.emit_diagnostic(&format!(
                    "warning: --survive '{disruption}' had no effect in {EFFECT_SEED_COUNT} seeds, so \
                     surviving it says little\n"
                ));
            }
        }
        Ok(())
    }

    /// Returns a runner with `1 / divisor` of the seeds, but at least four if there are that many.
    pub(crate) fn with_fewer_seeds(&self, divisor: u64) -> TimingEvaluator<'_> {
        TimingEvaluator {
            seed_range: self.first_seeds_range(
                (self.seed_range.end - self.seed_range.start).div_ceil(divisor).max(4),
            ),
            ..self.clone()
        }
    }

    /// Returns a runner with an eighth of the seeds, enough for a rough estimate.
    pub(crate) fn for_rough_estimate(&self) -> TimingEvaluator<'_> {
        self.with_fewer_seeds(8)
    }

    /// Returns the first `count` seeds.
    fn first_seeds_range(&self, count: u64) -> Range<u64> {
        self.seed_range.start..self.seed_range.end.min(self.seed_range.start.saturating_add(count))
    }

    /// Returns the seeds to run for `test`.
    fn seeds_for_condition(&self, test: &TestCondition) -> Range<u64> {
        match test {
            TestCondition::NoFaults => {
                self.first_seeds_range((self.seed_range.end - self.seed_range.start).div_ceil(8))
            }
            _ => self.seed_range.clone(),
        }
    }

    fn run_study(
        &self,
        cluster: &ClusterToTune,
        test: &TestCondition,
        timings: &[RaftTiming],
        seeds: Range<u64>,
    ) -> Result<StudyResult, TuningAbortReason> {
        let name = test.scenario_name();
        let mut text = format!(
            "title = \"Timeouts in {name}\"\nscenario = \"{name}.toml\"\nseeds = \
             \"{seeds:?}\"\n{STUDY_METRICS_TOML}"
        );
        text.extend(
            STUDY_CELL_KEYS
                .map(|key| format!("\n[[param]]\nname = \"{key}\"\nkeys = [\"{key}\"]\n")),
        );
        for timing in timings {
            text += "\n[[cell]]\n";
            text.extend(
                STUDY_CELL_KEYS
                    .iter()
                    .zip(cluster.study_cell_values(test, *timing))
                    .map(|(key, value)| format!("{key} = \"{value}\"\n")),
            );
        }
        let file = self.dir.join(format!("{name}_study.toml"));
        write_atomically(&file, &text)?;
        let mut config = StudyConfig::new(&file.display().to_string());
        config.jobs = self.jobs;
        config.results_dir = Some(file.with_extension(""));
        config.discard_other_build = true;
        config.quiet = true;
        let runner = ValidatedStudy::new(self.session, config)?;
        let result =
            runner.run(self.should_stop, &mut |_| {})?.ok_or(TuningAbortReason::Stopped)?;
        if result.exit_code != exit::OK {
            let program = self.session.registry.launch_command();
            let file = util::shell::shell_quote(&file.to_string_lossy());
            let text = format!("some runs failed; to see which, run: {program} study {file}");
            return Err(Error::new(result.exit_code, text).into());
        }
        Ok(result)
    }

    /// Returns whether `timing` is stable in the first `seeds` seeds. Tries the longest disruption
    /// first, and stops at the first test that has an election.
    pub(crate) fn keeps_leader_stable(
        &self,
        cluster: &ClusterToTune,
        timing: RaftTiming,
        seeds: u64,
    ) -> Result<bool, TuningAbortReason> {
        let mut tests = cluster.conditions_to_test();
        let runner = TimingEvaluator { seed_range: self.first_seeds_range(seeds), ..self.clone() };
        tests.retain(|test| !matches!(test, TestCondition::LeaderCrash));
        tests.sort_by_key(|test| {
            if let TestCondition::Disruption(_, one) = test { Some(one.duration) } else { None }
        });
        for test in tests.iter().rev() {
            let seeds = if matches!(test, TestCondition::NoFaults) {
                runner.for_rough_estimate().seeds_for_condition(test)
            } else {
                runner.seed_range.clone()
            };
            if !self
                .unstable_leader_seeds(
                    &self.run_study(cluster, test, &[timing], seeds)?.table.cells[0],
                )
                .is_empty()
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the seeds of `cell` that had an election after the first leader, even one that the
    /// leader won, or that never had a leader.
    fn unstable_leader_seeds(&self, cell: &StudyCell) -> Vec<u64> {
        let is_positive = |column: TimingStudyColumn, index: usize| {
            cell.values[column as usize][index].is_some_and(|n| n > 0.0)
        };
        let is_unstable = |index: &usize| {
            is_positive(TimingStudyColumn::Reelections, *index)
                || !is_positive(TimingStudyColumn::AckCount, *index)
        };
        (0..cell.values[0].len())
            .filter(is_unstable)
            .map(|index| self.seed_range.start + index as u64)
            .collect()
    }

    /// Runs all tests for each of `timings`, and returns their evaluations.
    pub fn evaluate(
        &self,
        cluster: &ClusterToTune,
        timings: &[RaftTiming],
    ) -> Result<Vec<TimingEvaluation>, TuningAbortReason> {
        let tests = cluster.conditions_to_test();
        let run = |test| self.run_study(cluster, test, timings, self.seeds_for_condition(test));
        let studies = tests.iter().map(run).collect::<Result<Vec<_>, TuningAbortReason>>()?;
        let evaluation = |(index, timing): (usize, &RaftTiming)| {
            let measurement = |study: &StudyResult, column: TimingStudyColumn| {
                Some(Measurement {
                    summary: study.table.cells[index].summaries[column as usize].clone()?,
                    is_lower_bound: study.is_lower_bound(index, column as usize),
                })
            };
            let result = |(test, study): (&TestCondition, &StudyResult)| TestConditionResult {
                unstable_seeds: if matches!(test, TestCondition::LeaderCrash) {
                    Vec::new()
                } else {
                    self.unstable_leader_seeds(&study.table.cells[index])
                },
                seed_count: study.table.cells[index].values[0].len(),
                longest_ack_gap_ms: measurement(study, TimingStudyColumn::LongestAckGap),
            };
            let results: Vec<TestConditionResult> =
                tests.iter().zip(&studies).map(result).collect();
            let no_faults = &studies[0].table.cells[index];
            let elections = no_faults.values[TimingStudyColumn::Reelections as usize].iter();
            let interval_ms = cluster.client_pacing().write_interval.as_secs_f64() * 1e3;
            TimingEvaluation {
                timing: *timing,
                no_leader_ms: time_without_leader(&studies[1], index)
                    .filter(|_| cluster.system.no_leader_caveat.is_none()),
                fault_free_elections: FaultFreeElections {
                    count: elections.flatten().sum::<f64>() as u64,
                    observed_for: studies[0].load_time_per_cell[index],
                },
                monthly_disruption_elections: monthly_needless_elections(
                    &self.seed_range,
                    &cluster.all_disruptions(),
                    &results[2..],
                ),
                write_p99_ms: measurement(&studies[0], TimingStudyColumn::WriteLatencyP99)
                    .filter(|_| cluster.system.write_latency_caveat.is_none()),
                sustains_write_rate: no_faults
                    .mean(TimingStudyColumn::WriteLatencyMean as usize)
                    .is_some_and(|ms| ms < 0.9 * interval_ms),
                condition_results: results,
            }
        };
        Ok(timings.iter().enumerate().map(evaluation).collect())
    }
}

/// Summarises the outages in one cell of the crash study.
fn time_without_leader(crash: &StudyResult, cell: usize) -> Option<Measurement> {
    let column = TimingStudyColumn::LongestLeaderGap as usize;
    // Skip the runs that had no leader to kill, which measured nothing.
    let values = crash.table.cells[cell].values[column].iter().flatten();
    let outages: Vec<f64> = values.copied().filter(|ms| *ms > 0.0).collect();
    Some(Measurement {
        summary: SummaryStatistics::of(&outages)?,
        is_lower_bound: crash.is_lower_bound(cell, column),
    })
}

/// Estimates the needless elections per month. Each seed contributes the monthly frequencies of the
/// disruptions that caused an election in it.
fn monthly_needless_elections(
    seeds: &Range<u64>,
    disruptions: &[TolerableFault],
    results: &[TestConditionResult],
) -> SummaryStatistics {
    let of_seed = |seed: u64| {
        let with_election = disruptions
            .iter()
            .zip(results)
            .filter(|(_, results)| results.unstable_seeds.binary_search(&seed).is_ok());
        with_election.fold(0.0, |sum, (disruption, _)| sum + disruption.per_month)
    };
    let values: Vec<f64> = seeds.clone().map(of_seed).collect();
    let limit = disruptions.iter().fold(0.0, |sum, disruption| sum + disruption.per_month);
    SummaryStatistics::of_bounded(&values, limit).expect("there is a seed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monthly_elections_are_frequency_times_fraction_of_unstable_seeds() {
        let disruptions =
            ["pause 1s 8/month", "disk_stall 1s"].map(|text| TolerableFault::parse(text).unwrap());
        let result = [vec![5], vec![5, 6]].map(|lost| TestConditionResult {
            unstable_seeds: lost,
            seed_count: 4,
            longest_ack_gap_ms: None,
        });
        assert_eq!(
            monthly_needless_elections(&(4..8), &disruptions, &result).mean,
            8.0 / 4.0 + 30.0 / 2.0
        );
    }
}
