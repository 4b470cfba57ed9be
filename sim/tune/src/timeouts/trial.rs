//! Evaluates settings for a case. Each of the case's scenarios becomes a study with one cell per
//! setting, and the metrics of its seeds are combined into a [`Evaluation`]. A run in which no leader is
//! ever elected counts as unstable, like one with an election.
//!
//! Runs without faults are long and vary little, so they use an eighth of the seeds.

use std::ops::Range;
use std::path::PathBuf;

use kernel::outcome::exit;
use kernel::run::Options;
use kernel::study::advice::Cell;
use kernel::study::statistics::Summary;

use super::case::{CELL_KEYS, Case, Test};
use super::disruption::{DAYS_PER_MONTH, Disruption};
use crate::systems::Timing;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::parallel::Stop;
use kernel::session::Session;
use kernel::study::{StudyConfig, StudyRunner};

/// The study's columns, in the order of `METRICS_TABLE`.
#[derive(Clone, Copy)]
enum Column {
    Reelections,
    NoLeader,
    NoAck,
    Acks,
    WriteMean,
    WriteP99,
}

const METRICS_TABLE: &str = r#"
[measures]
reelections = "reelections / hour"
no_leader = "no_leader_max"
no_ack = "no_ack_max"
acks = "acks"
write_mean = "write_mean"
write_p99 = "write_p99"
"#;

/// The reason why a round has no result.
pub enum Halt {
    /// The time is up, or a signal arrived.
    Stopped,
    /// An error occurred.
    Failed(Error),
}

impl From<Error> for Halt {
    fn from(failure: Error) -> Halt {
        Halt::Failed(failure)
    }
}

/// The result of one test with one setting.
#[derive(Clone, Debug)]
pub struct TestResult {
    /// The seeds that had a needless election, or never had a leader.
    pub unstable_seeds: Vec<u64>,
    /// The number of seeds that were run.
    pub seeds: usize,
    /// The longest time without an acknowledged write, in milliseconds.
    pub no_ack: Option<Summary>,
}

/// The results of all tests for one setting.
#[derive(Clone, Debug)]
pub struct Evaluation {
    /// The setting that was evaluated.
    pub timing: Timing,
    /// The time without a leader after a crash, in milliseconds.
    pub no_leader: Option<Summary>,
    /// The needless elections per month that disruptions cause.
    pub needless: Summary,
    /// The needless elections per month without faults. It is extrapolated from runs of a few
    /// seconds, so it is only an order of magnitude.
    pub needless_without_faults: f64,
    /// The p99 write latency without faults, in milliseconds.
    pub write_p99: Option<Summary>,
    /// Whether the cluster sustained the requested write rate.
    pub keeps_up: bool,
    /// The result of each test, in the order of [`Case::tests`]. The election after a crash does
    /// not count as needless.
    pub results: Vec<TestResult>,
}

impl Evaluation {
    /// Returns the total needless elections per month as `[mean, lower bound, upper bound]`. The
    /// interval reflects only the disruptions.
    pub fn needless_per_month(&self) -> [f64; 3] {
        [self.needless.mean, self.needless.ci[0], self.needless.ci[1]]
            .map(|n| n + self.needless_without_faults)
    }

    /// Whether no seed of any test had a needless election.
    pub fn is_stable(&self) -> bool {
        self.results.iter().all(|result| result.unstable_seeds.is_empty())
    }
}

/// Runs the studies of one case with a range of seeds.
#[derive(Clone)]
pub struct TrialRunner<'a> {
    /// The session, which has the registry and the scenario library.
    pub session: &'a Session,
    /// The directory for the case's files.
    pub dir: PathBuf,
    /// The seeds that each test runs.
    pub seeds: Range<u64>,
    /// The number of worker processes.
    pub jobs: usize,
    /// Returns true once no more runs should be started.
    pub stop: Stop<'a>,
}

impl TrialRunner<'_> {
    /// Writes the case's profile and scenarios.
    pub fn prepare(&self, case: &Case) -> Result<(), Error> {
        std::fs::create_dir_all(&self.dir).map_err(|why| Error::io(&self.dir, &why))?;
        let file = |name: &str| self.dir.join(format!("{name}.toml"));
        for (name, text) in case.files() {
            write_atomically(&file(&name), &text)?;
        }
        Ok(())
    }

    /// Rejects a `--survive` disruption that is not a valid fault, or that never fires, since any
    /// setting would survive it.
    pub fn validate_disruptions(&self, case: &Case) -> Result<(), Error> {
        let longest_timing = (case.system.candidates)().pop().expect("there are candidates");
        for (index, disruption) in case.survive.iter().enumerate() {
            let usage_error = |why: &str| {
                let why = why.split_once("fault.0.").map_or(why, |(_, why)| why);
                Error::usage(format!("--survive '{disruption}': {why}"))
            };
            let test = Test::Disruption(index, disruption.clone());
            let sets: Vec<_> = CELL_KEYS
                .map(String::from)
                .into_iter()
                .zip(case.cell(&test, longest_timing))
                .collect();
            let file = self.dir.join(format!("{}.toml", test.name()));
            let scenario = self
                .session
                .scenario(&file.to_string_lossy(), &sets)
                .map_err(|why| usage_error(&why.text))?;
            let has_setting = |key: &str, value: &str| {
                scenario.effective.iter().any(|one| one.key == key && one.value == value)
            };
            if has_setting("fault.0.on", "each") && has_setting("fault.0.others", "nodes") {
                return Err(usage_error(
                    "this fault affects the links between its targets and the other members, but \
                     `on=each` leaves no others; omit `on` to affect all of the leader's links",
                ));
            }
            let outcome = kernel::run::run(&scenario, self.session.registry, &Options::seed(0));
            if outcome.map_err(|why| usage_error(&why))?.faults.iter().all(|fault| fault.fired == 0)
            {
                return Err(usage_error("the fault never fired, so it would test nothing"));
            }
        }
        Ok(())
    }

    /// Returns a runner with `1 / divisor` of the seeds, but at least four if there are that many.
    pub fn with_fewer_seeds(&self, divisor: u64) -> TrialRunner<'_> {
        TrialRunner {
            seeds: self.first_seeds((self.seeds.end - self.seeds.start).div_ceil(divisor).max(4)),
            ..self.clone()
        }
    }

    /// Returns a runner with an eighth of the seeds, enough for a rough estimate.
    pub fn rough(&self) -> TrialRunner<'_> {
        self.with_fewer_seeds(8)
    }

    /// Returns the first `count` seeds.
    fn first_seeds(&self, count: u64) -> Range<u64> {
        self.seeds.start..self.seeds.end.min(self.seeds.start.saturating_add(count))
    }

    /// Returns the seeds to run for `test`.
    fn seeds_of(&self, test: &Test) -> Range<u64> {
        match test {
            Test::NoFaults => self.first_seeds((self.seeds.end - self.seeds.start).div_ceil(8)),
            _ => self.seeds.clone(),
        }
    }

    fn run(
        &self,
        case: &Case,
        test: &Test,
        timings: &[Timing],
        seeds: Range<u64>,
    ) -> Result<Vec<Cell>, Halt> {
        let name = test.name();
        let mut text = format!(
            "title = \"Timeouts in {name}\"\nscenario = \"{name}.toml\"\nseeds = \
             \"{seeds:?}\"\n{METRICS_TABLE}"
        );
        text.extend(
            CELL_KEYS.map(|key| format!("\n[[param]]\nname = \"{key}\"\nkeys = [\"{key}\"]\n")),
        );
        for timing in timings {
            text += "\n[[cell]]\n";
            text.extend(
                CELL_KEYS
                    .iter()
                    .zip(case.cell(test, *timing))
                    .map(|(key, value)| format!("{key} = \"{value}\"\n")),
            );
        }
        let file = self.dir.join(format!("{name}_study.toml"));
        write_atomically(&file, &text)?;
        let mut config = StudyConfig::new(&file.display().to_string());
        config.jobs = self.jobs;
        config.directory = Some(file.with_extension(""));
        config.replace_foreign = true;
        config.quiet = true;
        let runner = StudyRunner::new(self.session, config)?;
        let result = runner.run(self.stop, &mut |_| {})?.ok_or(Halt::Stopped)?;
        if result.exit_code != exit::OK {
            let program = self.session.registry.program();
            let file = host::text::quoted(&file.to_string_lossy());
            let text = format!("some runs failed; to see which, run: {program} study {file}");
            return Err(Error::new(result.exit_code, text).into());
        }
        Ok(result.table.cells)
    }

    /// Returns whether `timing` is stable in the first `seeds` seeds. Tries the longest disruption
    /// first, and stops at the first test that has an election.
    pub fn is_stable(&self, case: &Case, timing: Timing, seeds: u64) -> Result<bool, Halt> {
        let mut tests = case.tests();
        let runner = TrialRunner { seeds: self.first_seeds(seeds), ..self.clone() };
        tests.retain(|test| !matches!(test, Test::Crash));
        tests.sort_by_key(
            |test| if let Test::Disruption(_, one) = test { Some(one.lasts) } else { None },
        );
        for test in tests.iter().rev() {
            let seeds = if matches!(test, Test::NoFaults) {
                runner.rough().seeds_of(test)
            } else {
                runner.seeds.clone()
            };
            if !self.unstable_seeds(&self.run(case, test, &[timing], seeds)?[0]).is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the seeds of `cell` that had an election after the first leader, even one that the
    /// leader won, or that never had a leader.
    fn unstable_seeds(&self, cell: &Cell) -> Vec<u64> {
        let is_positive = |column: Column, index: usize| {
            cell.values[column as usize][index].is_some_and(|n| n > 0.0)
        };
        let is_unstable = |index: &usize| {
            is_positive(Column::Reelections, *index) || !is_positive(Column::Acks, *index)
        };
        (0..cell.values[0].len())
            .filter(is_unstable)
            .map(|index| self.seeds.start + index as u64)
            .collect()
    }

    /// Runs all tests for each of `timings`, and returns their evaluations.
    pub fn evaluate(&self, case: &Case, timings: &[Timing]) -> Result<Vec<Evaluation>, Halt> {
        let tests = case.tests();
        let run = |test| self.run(case, test, timings, self.seeds_of(test));
        let tables = tests.iter().map(run).collect::<Result<Vec<_>, Halt>>()?;
        let summary = |cell: &Cell, column: Column| cell.summaries[column as usize].clone();
        let evaluation = |(index, timing): (usize, &Timing)| {
            let no_faults = &tables[0][index];
            let crash = &tables[1][index];
            let result = |(test, cells): (&Test, &Vec<Cell>)| TestResult {
                unstable_seeds: if matches!(test, Test::Crash) {
                    Vec::new()
                } else {
                    self.unstable_seeds(&cells[index])
                },
                seeds: cells[index].values[0].len(),
                no_ack: summary(&cells[index], Column::NoAck),
            };
            let result: Vec<TestResult> = tests.iter().zip(&tables).map(result).collect();
            let hourly = no_faults.mean(Column::Reelections as usize).unwrap_or(0.0);
            // Skip the runs that had no leader to kill, which measured nothing.
            let outages =
                crash.values[Column::NoLeader as usize].iter().flatten().filter(|ms| **ms > 0.0);
            let interval_ms = case.clients().interval.as_secs_f64() * 1e3;
            Evaluation {
                timing: *timing,
                no_leader: Summary::of(&outages.copied().collect::<Vec<_>>())
                    .filter(|_| case.system.no_leader_caveat.is_none()),
                needless_without_faults: hourly * 24.0 * DAYS_PER_MONTH,
                needless: monthly_elections(&self.seeds, &case.disruptions(), &result[2..]),
                write_p99: summary(no_faults, Column::WriteP99)
                    .filter(|_| case.system.write_latency_caveat.is_none()),
                keeps_up: no_faults
                    .mean(Column::WriteMean as usize)
                    .is_some_and(|ms| ms < 0.9 * interval_ms),
                results: result,
            }
        };
        Ok(timings.iter().enumerate().map(evaluation).collect())
    }
}

/// Estimates the needless elections per month. Each seed contributes the monthly frequencies of the
/// disruptions that caused an election in it.
fn monthly_elections(
    seeds: &Range<u64>,
    disruptions: &[Disruption],
    results: &[TestResult],
) -> Summary {
    let of_seed = |seed: u64| {
        let with_election = disruptions
            .iter()
            .zip(results)
            .filter(|(_, results)| results.unstable_seeds.binary_search(&seed).is_ok());
        with_election.fold(0.0, |sum, (disruption, _)| sum + disruption.per_month)
    };
    Summary::of(&seeds.clone().map(of_seed).collect::<Vec<_>>()).expect("there is a seed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monthly_elections_are_frequency_times_fraction_of_unstable_seeds() {
        let disruptions =
            ["pause 1s 8/month", "disk_stall 1s"].map(|text| Disruption::parse(text).unwrap());
        let result = [vec![5], vec![5, 6]].map(|lost| TestResult {
            unstable_seeds: lost,
            seeds: 4,
            no_ack: None,
        });
        assert_eq!(monthly_elections(&(4..8), &disruptions, &result).mean, 8.0 / 4.0 + 30.0 / 2.0);
    }
}
