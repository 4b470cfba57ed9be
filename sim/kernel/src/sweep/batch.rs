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

use seed::scenario::Scenario;

use super::config::SweepConfig;
use super::directory::{look, parse_result};
use super::envelope::Envelope;
use super::outcome::SweepResult;
use super::run::Sweep;
use super::runner::{Isolation, Runner, Spent, Workers};
use super::spec::{LoadedSpec, RunSpec};
use super::tally::Tally;
use crate::changes::Changes;
use crate::claims::accept::Spread;
use crate::error::Error;
use crate::parallel::{Stop, each};
use crate::result::SeedResult;
use crate::session::Session;

/// The wall time after which a seed is considered hung. It is generous, because the slowest seeds
/// take a minute and the reports must not depend on the machine's speed.
const PATIENCE: Duration = Duration::from_secs(600);

/// One entry of a batch: a scenario, its overrides and its seeds.
pub struct Order {
    /// The scenario's name or path, as given by the user.
    pub asked: String,
    /// The loaded scenario, with `sets` applied.
    pub scenario: Arc<Scenario>,
    /// Scenario keys to override, and their values.
    pub sets: Vec<(String, String)>,
    /// The seeds to run.
    pub seeds: Range<u64>,
}

impl Order {
    /// Loads the scenario and applies `sets`.
    pub fn new(
        session: &Session,
        asked: &str,
        sets: Vec<(String, String)>,
        seeds: Range<u64>,
    ) -> Result<Order, Error> {
        let scenario = session.scenario(asked, &sets)?;
        Ok(Order { asked: asked.to_string(), scenario, sets, seeds })
    }

    /// Converts this entry's `runs` to a sweep result that does not depend on the build or the
    /// machine.
    pub fn summary(&self, session: &Session, runs: Runs) -> Result<SweepResult, Error> {
        Ok(SweepResult::new(session, &self.load(session)?, self.seeds.clone().into(), runs.tally))
    }

    fn load(&self, session: &Session) -> Result<LoadedSpec, Error> {
        LoadedSpec::new(
            session,
            RunSpec { changes: Changes::of_sets(self.sets.clone()), ..RunSpec::new(&self.asked) },
        )
    }
}

/// The results of the seeds of one scenario.
#[derive(Default)]
pub struct Runs {
    /// The result of each seed.
    pub lines: BTreeMap<u64, SeedResult>,
    /// The totals over all seeds.
    pub tally: Tally,
    /// The peak wall time and memory of the runs.
    pub spent: Spent,
}

/// The values of a metric over a range of seeds.
pub enum Measured {
    /// Every seed has the metric. Holds the distribution and the unit.
    All(Spread, String),
    /// The metric is incomplete. Holds the number of seeds that have it, and the total.
    Some(usize, usize),
}

impl Runs {
    /// Returns only the runs of `seeds`, or `None` if one of them is missing.
    pub fn subset(&self, seeds: Range<u64>) -> Option<Runs> {
        let mut subset = Runs::default();
        for seed in seeds {
            let result = self.lines.get(&seed)?;
            subset.tally.add(result);
            subset.lines.insert(seed, result.clone());
        }
        Some(subset)
    }

    /// Returns the values of the metric `name` over `seeds`.
    pub fn measure(&self, name: &str, seeds: &Range<u64>) -> Measured {
        let lines: Vec<&SeedResult> =
            self.lines.range(seeds.clone()).map(|(_, line)| line).collect();
        let values: Vec<f64> =
            lines.iter().filter_map(|line| line.measures.get(name).copied()).collect();
        let unit = lines.iter().find_map(|line| line.units.get(name)).map_or("", String::as_str);
        let some = values.len();
        let all = lines.len();
        match Spread::of(values) {
            Some(spread) if some == all => Measured::All(spread, unit.to_string()),
            _ => Measured::Some(some, all),
        }
    }

    /// Returns the sorted kinds of work for which any seed charged CPU time.
    pub fn charged(&self) -> Vec<String> {
        let details = self.lines.values().filter_map(|line| line.details.as_ref());
        let mut kinds: Vec<String> = details.flat_map(|details| details.charged.clone()).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    }
}

/// The progress of a batch. Another thread may read it while the batch runs.
#[derive(Debug, Default)]
pub struct Counters {
    /// The number of seeds that have a result.
    pub finished: AtomicU64,
    /// The number of failed seeds in the completed entries.
    pub failed: AtomicU64,
}

/// Runs all entries on `jobs` worker processes. Entries run sequentially, or concurrently if they
/// have fewer seeds than there are workers. Returns `None` if `stop` ended the batch.
pub fn run(
    session: &Session,
    orders: &[Order],
    jobs: usize,
    stop: Stop<'_>,
    counters: &Counters,
) -> Result<Option<Vec<Runs>>, Error> {
    let most = orders.iter().map(|order| order.seeds.end - order.seeds.start).max();
    let per_order = usize::try_from(most.unwrap_or_default()).unwrap_or(jobs).clamp(1, jobs.max(1));
    let workers = Workers {
        jobs: per_order,
        isolation: Isolation::Processes,
        seed_timeout: Some(PATIENCE),
        ..Workers::default()
    };
    let failed = AtomicBool::new(false);
    let stop_all = &|| stop() || failed.load(Ordering::SeqCst);
    let run_one = |index: usize| {
        let runs = run_order(session, &orders[index], &workers, stop_all, counters);
        failed.fetch_or(runs.is_err(), Ordering::SeqCst);
        runs
    };
    let mut all = BTreeMap::new();
    each(orders.len(), (jobs / per_order).max(1), stop_all, run_one, |index, runs| {
        all.insert(index, runs);
    });
    let all = all.into_values().collect::<Result<_, _>>()?;
    Ok((!stop()).then_some(all))
}

fn run_order(
    session: &Session,
    order: &Order,
    workers: &Workers,
    stop: Stop<'_>,
    counters: &Counters,
) -> Result<Runs, Error> {
    let loaded = order.load(session)?;
    let mut lines = stored(session, order)?;
    counters.finished.fetch_add(lines.len() as u64, Ordering::Relaxed);
    let done = lines.keys().copied().collect();
    let runner = Runner::new(session, &loaded, order.seeds.clone().into(), done, None);
    let spent = runner.run(workers, stop, &mut |result| {
        lines.insert(result.seed, result);
        counters.finished.fetch_add(1, Ordering::Relaxed);
        Ok(())
    })?;
    let mut tally = Tally::default();
    lines.values().for_each(|result| tally.add(result));
    counters.failed.fetch_add(tally.failed, Ordering::Relaxed);
    Ok(Runs { lines, tally, spent })
}

/// Returns the results for an entry that this build has stored in the scenario's default sweep.
fn stored(session: &Session, order: &Order) -> Result<BTreeMap<u64, SeedResult>, Error> {
    if !order.sets.is_empty() {
        return Ok(BTreeMap::new());
    }
    let sweep = Sweep::new(session, SweepConfig::new(&order.asked))?;
    let directory = sweep.directory();
    if !directory.is_dir() {
        return Ok(BTreeMap::new());
    }
    let (envelope, lines, _) = look(&directory)?;
    if !envelope.same_inputs(&Envelope::new(sweep.loaded(), sweep.seeds())?) {
        return Ok(BTreeMap::new());
    }
    let wanted = lines.range(order.seeds.clone());
    wanted.map(|(seed, line)| Ok((*seed, parse_result(*seed, line)?))).collect()
}
