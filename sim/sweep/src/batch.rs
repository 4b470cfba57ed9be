//! Runs several scenarios with a few seeds each, and keeps the results in memory. Seeds run in
//! worker processes as in a sweep, so a crash affects only one seed. One seed in twenty is run
//! twice and must give the same result. Results that this build has already stored in a scenario's
//! default sweep are reused.
//!
//! Not supported: resuming. A batch takes minutes at most, and partial results are of no use.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use explain::result::SeedResult;
use runner::changes::RunOverrides;
use runner::claims::accept::Spread;
use runner::error::Error;
use runner::parallel::{ShouldStopFn, parallel_for_each};
use runner::program_files::ProgramFiles;
use runner::session::Session;
use seed::scenario::Scenario;

use super::config::SweepConfig;
use super::directory::{parse_seed_result, read_sweep_without_lock};
use super::envelope::SweepManifest;
use super::outcome::SweepResult;
use super::run::Sweep;
use super::spec::{LoadedRunSpec, ScenarioRunSpec};
use super::tally::SweepTally;
use super::tasks::TaskQueue;
use crate::workers::{PeakUsage, SeedIsolation, SeedRunner, WorkerConfig};

/// The wall time after which a seed is considered hung. It is generous, because the slowest seeds
/// take a minute and the reports must not depend on the machine's speed.
const SEED_TIMEOUT: Duration = Duration::from_secs(600);

/// One entry of a batch: a scenario, its overrides and its seeds.
pub struct ScenarioSeeds {
    /// The scenario's name or path, as given by the user.
    pub scenario_name_or_path: String,
    /// The loaded scenario, with `overrides` applied.
    pub scenario: Arc<Scenario>,
    /// Scenario keys to override, and their values.
    pub overrides: Vec<(String, String)>,
    /// The seeds to run.
    pub seeds: Range<u64>,
}

impl ScenarioSeeds {
    /// Loads the scenario and applies `sets`.
    pub fn new(
        session: &Session,
        name_or_path: &str,
        sets: Vec<(String, String)>,
        seeds: Range<u64>,
    ) -> Result<ScenarioSeeds, Error> {
        let scenario = session.load_scenario(name_or_path, &sets)?;
        Ok(ScenarioSeeds {
            scenario_name_or_path: name_or_path.to_string(),
            scenario,
            overrides: sets,
            seeds,
        })
    }

    /// Converts this entry's `runs` to a sweep result that does not depend on the build or the
    /// machine.
    pub fn to_sweep_result(
        &self,
        session: &Session,
        runs: ScenarioRuns,
    ) -> Result<SweepResult, Error> {
        Ok(SweepResult::new(
            session,
            &self.load_run_spec(session)?,
            self.seeds.clone().into(),
            runs.tally,
        ))
    }

    fn load_run_spec(&self, session: &Session) -> Result<LoadedRunSpec, Error> {
        LoadedRunSpec::new(
            session,
            ScenarioRunSpec {
                overrides: RunOverrides::from_settings(self.overrides.clone()),
                ..ScenarioRunSpec::new(&self.scenario_name_or_path)
            },
        )
    }
}

/// The results of the seeds of one scenario.
#[derive(Default)]
pub struct ScenarioRuns {
    /// The result of each seed.
    pub results: BTreeMap<u64, SeedResult>,
    /// The totals over all seeds.
    pub tally: SweepTally,
    /// The peak wall time and memory of the runs.
    pub peak_usage: PeakUsage,
}

/// The values of a metric over a range of seeds.
pub enum MetricValues {
    /// Every seed has the metric. Holds the distribution and the unit.
    Complete(Spread, String),
    /// The metric is incomplete. Holds the number of seeds that have it, and the total.
    Partial(usize, usize),
}

impl ScenarioRuns {
    /// Returns only the runs of `seeds`, or `None` if one of them is missing.
    pub fn subset(&self, seeds: Range<u64>) -> Option<ScenarioRuns> {
        let mut subset = ScenarioRuns::default();
        for seed in seeds {
            let result = self.results.get(&seed)?;
            subset.tally.add(result);
            subset.results.insert(seed, result.clone());
        }
        Some(subset)
    }

    /// Returns the values of the metric `name` over `seeds`.
    pub fn metric_values(&self, name: &str, seeds: &Range<u64>) -> MetricValues {
        let results: Vec<&SeedResult> =
            self.results.range(seeds.clone()).map(|(_, result)| result).collect();
        let values: Vec<f64> =
            results.iter().filter_map(|result| result.measures.get(name).copied()).collect();
        let unit =
            results.iter().find_map(|result| result.units.get(name)).map_or("", String::as_str);
        let present = values.len();
        let total = results.len();
        match Spread::of(values) {
            Some(spread) if present == total => MetricValues::Complete(spread, unit.to_string()),
            _ => MetricValues::Partial(present, total),
        }
    }

    /// Returns the sorted kinds of work for which any seed charged CPU time.
    pub fn charged_work_kinds(&self) -> Vec<String> {
        let details = self.results.values().filter_map(|line| line.details.as_ref());
        let mut kinds: Vec<String> = details.flat_map(|details| details.charged.clone()).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    }
}

/// The progress of a batch. Another thread may read it while the batch runs.
#[derive(Debug, Default)]
pub struct BatchProgress {
    /// The number of seeds that have a result.
    pub finished_seeds: AtomicU64,
    /// The number of failed seeds in the completed entries.
    pub failed_seeds: AtomicU64,
}

/// Runs all entries on `jobs` worker processes. Entries run sequentially, or concurrently if they
/// have fewer seeds than there are workers. Returns `None` if `stop` ended the batch.
pub fn run_sweep_batch(
    session: &Session,
    entries: &[ScenarioSeeds],
    jobs: usize,
    stop: ShouldStopFn<'_>,
    counters: &BatchProgress,
) -> Result<Option<Vec<ScenarioRuns>>, Error> {
    let max_seeds = entries.iter().map(|entry| entry.seeds.end - entry.seeds.start).max();
    let jobs_per_entry =
        usize::try_from(max_seeds.unwrap_or_default()).unwrap_or(jobs).clamp(1, jobs.max(1));
    let workers = WorkerConfig {
        jobs: jobs_per_entry,
        isolation: SeedIsolation::Processes,
        seed_timeout: Some(SEED_TIMEOUT),
        ..WorkerConfig::default()
    };
    let failed = AtomicBool::new(false);
    let stop_all = &|| stop() || failed.load(Ordering::SeqCst);
    let run_one = |index: usize| {
        let runs = run_batch_entry(session, &entries[index], &workers, stop_all, counters);
        failed.fetch_or(runs.is_err(), Ordering::SeqCst);
        runs
    };
    let mut all = BTreeMap::new();
    parallel_for_each(
        entries.len(),
        (jobs / jobs_per_entry).max(1),
        stop_all,
        run_one,
        |index, runs| {
            all.insert(index, runs);
        },
    );
    let all = all.into_values().collect::<Result<_, _>>()?;
    Ok((!stop()).then_some(all))
}

fn run_batch_entry(
    session: &Session,
    entry: &ScenarioSeeds,
    workers: &WorkerConfig,
    stop: ShouldStopFn<'_>,
    counters: &BatchProgress,
) -> Result<ScenarioRuns, Error> {
    let loaded = entry.load_run_spec(session)?;
    let mut results = stored_sweep_results(session, entry)?;
    counters.finished_seeds.fetch_add(results.len() as u64, Ordering::Relaxed);
    let done = results.keys().copied().collect();
    let tasks = TaskQueue::of_seeds(entry.seeds.clone().into(), done, BTreeMap::new());
    let runner = SeedRunner::new(session, &loaded, tasks);
    let peak_usage = runner.run(workers, stop, &mut |result| {
        results.insert(result.seed, result);
        counters.finished_seeds.fetch_add(1, Ordering::Relaxed);
        Ok(())
    })?;
    let mut tally = SweepTally::default();
    results.values().for_each(|result| tally.add(result));
    counters.failed_seeds.fetch_add(tally.failed_count, Ordering::Relaxed);
    Ok(ScenarioRuns { results, tally, peak_usage })
}

/// Returns the results for an entry that this build has stored in the scenario's default sweep.
fn stored_sweep_results(
    session: &Session,
    entry: &ScenarioSeeds,
) -> Result<BTreeMap<u64, SeedResult>, Error> {
    if !entry.overrides.is_empty() {
        return Ok(BTreeMap::new());
    }
    let sweep = Sweep::new(session, SweepConfig::new(&entry.scenario_name_or_path))?;
    let directory = sweep.directory();
    if !directory.is_dir() {
        return Ok(BTreeMap::new());
    }
    let (manifest, lines, _) = read_sweep_without_lock(&directory)?;
    let program_files = ProgramFiles::read(&directory)?;
    if !manifest.same_inputs(&SweepManifest::new(sweep.loaded_spec(), sweep.seeds())?)
        || program_files.needs_replay()
        || program_files.first_changed().is_some()
    {
        return Ok(BTreeMap::new());
    }
    let wanted = lines.range(entry.seeds.clone());
    wanted.map(|(seed, line)| Ok((*seed, parse_seed_result(*seed, line)?))).collect()
}
