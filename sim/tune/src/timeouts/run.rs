//! Drives a search: validates the inputs, locks their directory, and runs the rounds.

use std::fs::File;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kernel::error::Error;
use kernel::hash::short_hash;
use kernel::parallel::Stop;
use kernel::result_store::lock;
use kernel::session::Session;
use report::progress::{Progress, with_periodic_updates};

use super::case::Case;
use super::disruption::Disruption;
use super::outcome::TuneResult;
use super::search::{self, RoundResult};
use super::trial::{Halt, TrialRunner};
use crate::machine::load::require_store_node;
use crate::machine::{Load, MachineSpec};
use crate::systems::{System, Timing};

/// The number of seeds in each round.
const ROUNDS: [u64; 4] = [8, 32, 64, 100];

/// The inputs and options of a search for timeouts.
#[derive(Clone, Debug)]
pub struct TuneConfig {
    /// The hardware of the hosts.
    pub machine: MachineSpec,
    /// The cluster size and write load.
    pub load: Load,
    /// The system whose settings are recommended.
    pub system: &'static System,
    /// The current settings (`--now`), where they differ from the system's defaults.
    pub now: Vec<(String, String)>,
    /// The disruptions that must not cause an election.
    pub survive: Vec<Disruption>,
    /// How long to refine the result. The first round always finishes.
    pub time: Duration,
    /// If set, runs a single round with these seeds, and ignores `time`.
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes.
    pub jobs: usize,
    /// The parent directory, in which each distinct set of inputs gets a subdirectory. The default
    /// is under [`Session::state`].
    pub directory: Option<PathBuf>,
}

/// A search whose inputs have been validated. It holds the lock on its directory.
pub struct Tuner<'a> {
    session: &'a Session,
    config: TuneConfig,
    case: Case,
    current: Timing,
    dir: PathBuf,
    _lock: File,
}

impl<'a> Tuner<'a> {
    /// Validates `config`, and locks the directory for its inputs.
    pub fn new(session: &'a Session, config: TuneConfig) -> Result<Tuner<'a>, Error> {
        require_store_node(session)?;
        let current = config.system.current_timing(&config.now)?;
        let machine = config.machine.constants(session)?;
        let case = Case {
            system: config.system,
            machine,
            load: config.load,
            survive: config.survive.clone(),
        };
        case.validate().map_err(Error::usage)?;
        if config.seeds.as_ref().is_some_and(|seeds| seeds.end - seeds.start > 100_000) {
            return Err(Error::usage("--seeds: at most 100,000 seeds are allowed"));
        }
        // The hash omits the current settings. They are only one more cell, so cached runs stay
        // valid when they change.
        let files = short_hash(format!("{:?}", case.files()).as_bytes());
        let name = format!("{}-{}", config.system.name, &files[..8]);
        let dir = config.directory.clone().unwrap_or_else(|| session.state_dir("tune")).join(name);
        std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
        let _lock = lock(&dir)?;
        Ok(Tuner { session, config, case, current, dir, _lock })
    }

    /// Runs the rounds. Returns `None` if `stop` interrupted the search before the first round was
    /// complete.
    pub fn run(&self, stop: Stop<'_>) -> Result<Option<TuneResult>, Error> {
        let Tuner { session, config, case, dir, .. } = self;
        session.note(&format!("{}\n", config.machine.describe(&case.machine.hardware)));
        Ok(self.refine(stop)?.map(|result| TuneResult {
            machine: config.machine.clone(),
            current_is_default: config.now.is_empty(),
            case: case.clone(),
            round: result,
            dir: dir.clone(),
            program: session.registry.program(),
        }))
    }

    /// Runs rounds until the time is up, and returns the result of the last complete one.
    fn refine(&self, stop: Stop<'_>) -> Result<Option<RoundResult>, Error> {
        let Tuner { session, config, case, .. } = self;
        let rounds =
            config.seeds.clone().map_or_else(|| ROUNDS.map(|n| 0..n).to_vec(), |seeds| vec![seeds]);
        let start = Instant::now();
        let stop_flag = AtomicBool::new(false);
        let mut latest = None;
        let mut progress =
            Progress::new("tune", if config.seeds.is_some() { 0 } else { config.time.as_secs() });
        for seeds in rounds {
            let has_result = latest.is_some();
            let should_stop = || stop() || (has_result && start.elapsed() > config.time);
            if should_stop() {
                break;
            }
            let runner = TrialRunner {
                session,
                dir: self.dir.clone(),
                seeds,
                jobs: config.jobs,
                stop: &|| stop_flag.load(Ordering::SeqCst),
            };
            let watch = || {
                progress.tick_elapsed();
                stop_flag.fetch_or(should_stop(), Ordering::SeqCst);
            };
            let round =
                with_periodic_updates(watch, || search::run_round(&runner, case, self.current));
            progress.clear();
            match round {
                Ok(result) => {
                    session.note(&format!(
                        "{:>3} s  {}\n",
                        start.elapsed().as_secs(),
                        summary_line(case, &result)
                    ));
                    latest = Some(result);
                }
                Err(Halt::Stopped) => break,
                Err(Halt::Failed(error)) => return Err(error),
            }
        }
        Ok(latest)
    }
}

/// Summarises a round in one line.
fn summary_line(case: &Case, result: &RoundResult) -> String {
    let summary = result.best().map_or("no stable setting".to_string(), |best| {
        (case.system.format_settings)(best.timing).replace('\n', "  ")
    });
    format!("seeds {:?}: {summary}", result.seeds)
}
