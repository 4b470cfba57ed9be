//! What some settings come to in a case: each of its scenarios becomes a study whose cells are those
//! settings, and what their seeds measured becomes a price. A run that has no clean end, for nobody was ever
//! elected, counts as one that cost the leader.
//!
//! Calm runs are long and alike, so they get an eighth of the seeds.

use std::ops::Range;
use std::path::PathBuf;

use kernel::outcome::exit;
use kernel::run::Options;
use kernel::study::advice::Cell;
use kernel::study::statistics::Summary;

use super::case::{Case, KEYS, Test};
use super::trouble::{DAYS, Trouble};
use crate::systems::Timing;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::parallel::Stop;
use kernel::session::Session;
use kernel::study::{StudyConfig, StudyRunner};

/// What is measured, in the order of `MEASURES`.
#[derive(Clone, Copy)]
enum Column {
    Reelections,
    NoLeader,
    NoAck,
    Acks,
    WriteMean,
    WriteP99,
}

const MEASURES: &str = r#"
[measures]
reelections = "reelections / hour"
no_leader = "no_leader_max"
no_ack = "no_ack_max"
acks = "acks"
write_mean = "write_mean"
write_p99 = "write_p99"
"#;

/// Why there is no answer.
pub enum Halt {
    /// Time is over, or a signal came.
    Stopped,
    /// Something is wrong.
    Failed(Error),
}

impl From<Error> for Halt {
    fn from(failure: Error) -> Halt {
        Halt::Failed(failure)
    }
}

/// What a trouble did.
#[derive(Clone, Debug)]
pub struct Met {
    /// Seeds in which it cost the leader.
    pub lost: Vec<u64>,
    /// Of how many.
    pub seeds: usize,
    /// How long no write was acknowledged, ms.
    pub no_ack: Option<Summary>,
}

/// What settings cost.
#[derive(Clone, Debug)]
pub struct Price {
    /// Which.
    pub timing: Timing,
    /// Time without a leader after a crash, ms.
    pub no_leader: Option<Summary>,
    /// Needless elections in a month, by troubles.
    pub needless: Summary,
    /// And at the rate of calm runs, which are seconds long: an order of magnitude.
    pub needless_calm: f64,
    /// Of calm runs, ms.
    pub write_p99: Option<Summary>,
    /// Whether writes were answered as fast as they were to come.
    pub keeps_up: bool,
    /// Test by test; a crash costs the leader and is not counted.
    pub met: Vec<Met>,
}

impl Price {
    /// All needless elections of a month, and the ends of the troubles' interval.
    pub fn monthly(&self) -> [f64; 3] {
        [self.needless.mean, self.needless.ci[0], self.needless.ci[1]]
            .map(|n| n + self.needless_calm)
    }

    /// Whether nothing cost the leader in any seed.
    pub fn holds(&self) -> bool {
        self.met.iter().all(|met| met.lost.is_empty())
    }
}

/// Where and how trials are run.
#[derive(Clone)]
pub struct Bench<'a> {
    /// All words.
    pub session: &'a Session,
    /// The folder of one case.
    pub dir: PathBuf,
    /// The seeds.
    pub seeds: Range<u64>,
    /// Worker processes.
    pub jobs: usize,
    /// Whether to start no more runs.
    pub stop: Stop<'a>,
}

impl Bench<'_> {
    /// Writes the files of a case.
    pub fn prepare(&self, case: &Case) -> Result<(), Error> {
        std::fs::create_dir_all(&self.dir).map_err(|why| Error::io(&self.dir, &why))?;
        let file = |name: &str| self.dir.join(format!("{name}.toml"));
        for (name, text) in case.files() {
            write_atomically(&file(&name), &text)?;
        }
        Ok(())
    }

    /// Refuses a named trouble that is no fault, or that does not strike: anything would live through it.
    pub fn vet(&self, case: &Case) -> Result<(), Error> {
        let patient = (case.system.candidates)().pop().expect("there are candidates");
        for (at, trouble) in case.survive.iter().enumerate() {
            let wrong = |why: &str| {
                let why = why.split_once("fault.0.").map_or(why, |(_, why)| why);
                Error::usage(format!("--survive '{trouble}': {why}"))
            };
            let test = Test::Trouble(at, trouble.clone());
            let sets: Vec<_> =
                KEYS.map(String::from).into_iter().zip(case.cell(&test, patient)).collect();
            let file = self.dir.join(format!("{}.toml", test.name()));
            let scenario = self
                .session
                .scenario(&file.to_string_lossy(), &sets)
                .map_err(|why| wrong(&why.text))?;
            let is = |key: &str, value: &str| {
                scenario.effective.iter().any(|one| one.key == key && one.value == value)
            };
            if is("fault.0.on", "each") && is("fault.0.others", "nodes") {
                return Err(wrong(
                    "it hits links between some members and the others, and `each` leaves no \
                     others; without `on` it hits all links of the leader",
                ));
            }
            let outcome = kernel::run::run(&scenario, self.session.registry, &Options::seed(0));
            if outcome.map_err(|why| wrong(&why))?.faults.iter().all(|fault| fault.fired == 0) {
                return Err(wrong("it strikes nobody"));
            }
        }
        Ok(())
    }

    /// The same with one in so many of the seeds, and four at least.
    pub fn part(&self, of: u64) -> Bench<'_> {
        Bench {
            seeds: self.first((self.seeds.end - self.seeds.start).div_ceil(of).max(4)),
            ..self.clone()
        }
    }

    /// The same with seeds enough for a picture.
    pub fn rough(&self) -> Bench<'_> {
        self.part(8)
    }

    /// The first so many seeds.
    fn first(&self, count: u64) -> Range<u64> {
        self.seeds.start..self.seeds.end.min(self.seeds.start.saturating_add(count))
    }

    /// The seeds under which something is tried.
    fn seeds_of(&self, test: &Test) -> Range<u64> {
        match test {
            Test::Calm => self.first((self.seeds.end - self.seeds.start).div_ceil(8)),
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
            "title = \"Time-outs in {name}\"\nscenario = \"{name}.toml\"\nseeds = \"{seeds:?}\"\n{MEASURES}"
        );
        text.extend(KEYS.map(|key| format!("\n[[param]]\nname = \"{key}\"\nkeys = [\"{key}\"]\n")));
        for timing in timings {
            text += "\n[[cell]]\n";
            text.extend(
                KEYS.iter()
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
            let text = format!("runs failed; to see which: {program} study {file}");
            return Err(Error::new(result.exit_code, text).into());
        }
        Ok(result.table.cells)
    }

    /// Whether settings hold in the first so many seeds. It ends with the first test that says no, and tries
    /// the longest trouble first.
    pub fn holds(&self, case: &Case, timing: Timing, seeds: u64) -> Result<bool, Halt> {
        let mut tests = case.tests();
        let few = Bench { seeds: self.first(seeds), ..self.clone() };
        tests.retain(|test| !matches!(test, Test::Crash));
        tests.sort_by_key(
            |test| if let Test::Trouble(_, one) = test { Some(one.lasts) } else { None },
        );
        for test in tests.iter().rev() {
            let seeds = if matches!(test, Test::Calm) {
                few.rough().seeds_of(test)
            } else {
                few.seeds.clone()
            };
            if !self.lost(&self.run(case, test, &[timing], seeds)?[0]).is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The seeds of a cell with an election after the first leader, even if that one won it, or without any
    /// leader.
    fn lost(&self, cell: &Cell) -> Vec<u64> {
        let any =
            |column: Column, at: usize| cell.values[column as usize][at].is_some_and(|n| n > 0.0);
        let lost = |at: &usize| any(Column::Reelections, *at) || !any(Column::Acks, *at);
        (0..cell.values[0].len()).filter(lost).map(|at| self.seeds.start + at as u64).collect()
    }

    /// The price of each of these settings.
    pub fn prices(&self, case: &Case, timings: &[Timing]) -> Result<Vec<Price>, Halt> {
        let tests = case.tests();
        let run = |test| self.run(case, test, timings, self.seeds_of(test));
        let tables = tests.iter().map(run).collect::<Result<Vec<_>, Halt>>()?;
        let summary = |cell: &Cell, column: Column| cell.summaries[column as usize].clone();
        let price = |(at, timing): (usize, &Timing)| {
            let calm = &tables[0][at];
            let crash = &tables[1][at];
            let met = |(test, cells): (&Test, &Vec<Cell>)| Met {
                lost: if matches!(test, Test::Crash) { Vec::new() } else { self.lost(&cells[at]) },
                seeds: cells[at].values[0].len(),
                no_ack: summary(&cells[at], Column::NoAck),
            };
            let met: Vec<Met> = tests.iter().zip(&tables).map(met).collect();
            let hourly = calm.mean(Column::Reelections as usize).unwrap_or(0.0);
            // Where there was no leader to kill, nothing was measured.
            let outages =
                crash.values[Column::NoLeader as usize].iter().flatten().filter(|ms| **ms > 0.0);
            let pace_ms = case.clients().pace.as_secs_f64() * 1e3;
            Price {
                timing: *timing,
                no_leader: Summary::of(&outages.copied().collect::<Vec<_>>())
                    .filter(|_| case.system.no_leader.is_none()),
                needless_calm: hourly * 24.0 * DAYS,
                needless: monthly(&self.seeds, &case.troubles(), &met[2..]),
                write_p99: summary(calm, Column::WriteP99).filter(|_| case.system.writes.is_none()),
                keeps_up: calm
                    .mean(Column::WriteMean as usize)
                    .is_some_and(|ms| ms < 0.9 * pace_ms),
                met,
            }
        };
        Ok(timings.iter().enumerate().map(price).collect())
    }
}

/// Needless elections in a month, seed by seed: one each time a trouble comes that
/// cost the leader in that seed.
fn monthly(seeds: &Range<u64>, troubles: &[Trouble], met: &[Met]) -> Summary {
    let of_seed = |seed: u64| {
        let lost =
            troubles.iter().zip(met).filter(|(_, met)| met.lost.binary_search(&seed).is_ok());
        lost.fold(0.0, |sum, (trouble, _)| sum + trouble.monthly)
    };
    Summary::of(&seeds.clone().map(of_seed).collect::<Vec<_>>()).expect("there is a seed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_has_each_trouble_as_often_as_it_comes_and_wins() {
        let troubles =
            ["pause 1s 8/month", "disk_stall 1s"].map(|text| Trouble::parse(text).unwrap());
        let met = [vec![5], vec![5, 6]].map(|lost| Met { lost, seeds: 4, no_ack: None });
        assert_eq!(monthly(&(4..8), &troubles, &met).mean, 8.0 / 4.0 + 30.0 / 2.0);
    }
}
