//! Drives a search: validates the inputs, locks their directory, and runs the rounds.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use host::real::FileLock;
use report::progress::{ProgressLine, run_with_progress_updates};
use runner::error::Error;
use runner::hash::short_hash;
use runner::parallel::ShouldStopFn;
use runner::result_store::lock_directory;
use runner::session::Session;

use super::case::ClusterToTune;
use super::disruption::TolerableFault;
use super::outcome::TimeoutTuningResult;
use super::search::{self, SearchRoundResult};
use super::trial::{TimingEvaluator, TuningAbortReason};
use crate::machine::load::require_store_node;
use crate::machine::{ClusterAndWriteLoad, MachineProfileSpec};
use crate::systems::{RaftTiming, TunableSystem};

/// The number of seeds in each round.
const SEEDS_PER_ROUND: [u64; 4] = [8, 32, 64, 100];

/// The inputs and options of a search for timeouts.
#[derive(Clone, Debug)]
pub struct TuneConfig {
    /// The hardware of the hosts.
    pub machine_spec: MachineProfileSpec,
    /// The cluster size and write load.
    pub load: ClusterAndWriteLoad,
    /// The system whose settings are recommended.
    pub system: &'static TunableSystem,
    /// The current settings (`--now`), where they differ from the system's defaults.
    pub current_settings: Vec<(String, String)>,
    /// The disruptions that must not cause an election.
    pub tolerated_disruptions: Vec<TolerableFault>,
    /// How long to refine the result. The first round always finishes.
    pub time_budget: Duration,
    /// If set, runs a single round with these seeds, and ignores `time_budget`.
    pub seed_range: Option<Range<u64>>,
    /// The number of worker processes.
    pub jobs: usize,
    /// The parent directory, in which each distinct set of inputs gets a subdirectory. The default
    /// is under [`Session::state_dir`].
    pub results_parent_dir: Option<PathBuf>,
}

/// A search whose inputs have been validated. It holds the lock on its directory.
pub struct TimeoutTuner<'a> {
    session: &'a Session,
    config: TuneConfig,
    target: ClusterToTune,
    current_timing: RaftTiming,
    dir: PathBuf,
    _lock: FileLock,
}

impl<'a> TimeoutTuner<'a> {
    /// Validates `config`, and locks the directory for its inputs.
    pub fn new(session: &'a Session, config: TuneConfig) -> Result<TimeoutTuner<'a>, Error> {
        require_store_node(session)?;
        let current_timing = config.system.parse_current_timing(&config.current_settings)?;
        let host_profile = config.machine_spec.load_constants(session)?;
        let target = ClusterToTune {
            system: config.system,
            host_profile,
            load: config.load,
            user_disruptions: config.tolerated_disruptions.clone(),
        };
        target.validate().map_err(Error::usage)?;
        if config.seed_range.as_ref().is_some_and(|seeds| seeds.end - seeds.start > 100_000) {
            return Err(Error::usage("--seeds: at most 100,000 seeds are allowed"));
        }
        // The hash omits the current settings. They are only one more cell, so cached runs stay
        // valid when they change.
        let files = short_hash(format!("{:?}", target.generate_files()).as_bytes());
        let name = format!("{}-{}", config.system.name, &files[..8]);
        let dir = config
            .results_parent_dir
            .clone()
            .unwrap_or_else(|| session.state_dir("tune"))
            .join(name);
        std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
        let _lock = lock_directory(&dir)?;
        Ok(TimeoutTuner { session, config, target, current_timing, dir, _lock })
    }

    /// Runs the rounds. Returns `None` if `stop` interrupted the search before the first round was
    /// complete.
    pub fn run(&self, stop: ShouldStopFn<'_>) -> Result<Option<TimeoutTuningResult>, Error> {
        let TimeoutTuner { session, config, target: cluster, dir, .. } = self;
        session.emit_diagnostic(&format!(
            "{}\n",
            config.machine_spec.describe(&cluster.host_profile.hardware)
        ));
        Ok(self.run_rounds(stop)?.map(|result| TimeoutTuningResult {
            machine_spec: config.machine_spec.clone(),
            current_is_default: config.current_settings.is_empty(),
            target: cluster.clone(),
            last_round: result,
            scenario_dir: dir.clone(),
            simulator_command: session.registry.launch_command(),
        }))
    }

    /// Runs rounds until the time is up, and returns the result of the last complete one.
    fn run_rounds(&self, stop: ShouldStopFn<'_>) -> Result<Option<SearchRoundResult>, Error> {
        let TimeoutTuner { session, config, target, .. } = self;
        let rounds = config
            .seed_range
            .clone()
            .map_or_else(|| SEEDS_PER_ROUND.map(|n| 0..n).to_vec(), |seeds| vec![seeds]);
        let start = Instant::now();
        let stop_flag = AtomicBool::new(false);
        let mut latest = None;
        let mut progress = ProgressLine::new(
            "tune",
            if config.seed_range.is_some() { 0 } else { config.time_budget.as_secs() },
        );
        for seed_range in rounds {
            let has_result = latest.is_some();
            let should_stop = || stop() || (has_result && start.elapsed() > config.time_budget);
            if should_stop() {
                break;
            }
            let runner = TimingEvaluator {
                session,
                dir: self.dir.clone(),
                seed_range,
                jobs: config.jobs,
                should_stop: &|| stop_flag.load(Ordering::SeqCst),
            };
            let watch = || {
                progress.tick_elapsed();
                stop_flag.fetch_or(should_stop(), Ordering::SeqCst);
            };
            let round = run_with_progress_updates(watch, || {
                if !has_result {
                    runner.write_input_files(target)?;
                    runner.validate_disruptions(target)?;
                }
                search::run_search_round(&runner, target, self.current_timing)
            });
            progress.clear();
            match round {
                Ok(result) => {
                    session.emit_diagnostic(&format!(
                        "{:>3} s  {}\n",
                        start.elapsed().as_secs(),
                        format_round_summary(target, &result)
                    ));
                    latest = Some(result);
                }
                Err(TuningAbortReason::Stopped) => break,
                Err(TuningAbortReason::Failed(error)) => return Err(error),
            }
        }
        Ok(latest)
    }
}

/// Summarises a round in one line.
fn format_round_summary(cluster: &ClusterToTune, result: &SearchRoundResult) -> String {
    let summary = result.best().map_or("no stable setting".to_string(), |best| {
        (cluster.system.format_settings)(best.timing).replace('\n', "  ")
    });
    format!("seeds {:?}: {summary}", result.seed_range)
}
