//! Runs of several scenarios, each under a few seeds, whose results stay in memory. Seeds run in the worker
//! processes that sweeps use, so what one of them does to its process costs that seed; one of twenty runs twice
//! and must be the same. What this program has found already, in a scenario's sweep for CI, is not run again.
//!
//! Left out: resuming. A batch takes minutes at most, and what was half done is worth nothing.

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

/// Wall time after which a seed without a result is taken to hang. The heaviest take a minute, and what
/// becomes of them goes into pages that must not depend on the machine's speed.
const PATIENCE: Duration = Duration::from_secs(600);

/// What to run.
pub struct Order {
    /// As it is typed: a name or a path.
    pub asked: String,
    /// With the settings below.
    pub scenario: Arc<Scenario>,
    /// Values in place of the scenario's own.
    pub sets: Vec<(String, String)>,
    /// Half-open.
    pub seeds: Range<u64>,
}

impl Order {
    /// A scenario under some seeds.
    pub fn new(
        session: &Session,
        asked: &str,
        sets: Vec<(String, String)>,
        seeds: Range<u64>,
    ) -> Result<Order, Error> {
        let scenario = session.scenario(asked, &sets)?;
        Ok(Order { asked: asked.to_string(), scenario, sets, seeds })
    }

    /// The order's `runs` as the result of a sweep, without anything that depends on this build or machine.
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

/// What a scenario's seeds came to.
#[derive(Default)]
pub struct Runs {
    /// Their lines by seed.
    pub lines: BTreeMap<u64, SeedResult>,
    /// Their sum.
    pub tally: Tally,
    /// What they cost.
    pub spent: Spent,
}

/// A measure over seeds.
pub enum Measured {
    /// All of them have it: in this unit.
    All(Spread, String),
    /// Only so many of so many have it.
    Some(usize, usize),
}

impl Runs {
    /// The runs of `seeds` alone, or `None` if one of them is missing.
    pub fn subset(&self, seeds: Range<u64>) -> Option<Runs> {
        let mut subset = Runs::default();
        for seed in seeds {
            let result = self.lines.get(&seed)?;
            subset.tally.add(result);
            subset.lines.insert(seed, result.clone());
        }
        Some(subset)
    }

    /// A measure over the seeds of a range.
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

    /// The kinds of work that some seed charged, in order.
    pub fn charged(&self) -> Vec<String> {
        let details = self.lines.values().filter_map(|line| line.details.as_ref());
        let mut kinds: Vec<String> = details.flat_map(|details| details.charged.clone()).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    }
}

/// How far a batch is. Another thread may read it while the batch runs.
#[derive(Debug, Default)]
pub struct Counters {
    /// Seeds that have a result.
    pub finished: AtomicU64,
    /// Seeds that failed, in the orders that are complete.
    pub failed: AtomicU64,
}

/// Runs all orders on `jobs` worker processes: one after the other, or side by side if they have fewer
/// seeds than there are workers. Returns `None` if `stop` ended the batch.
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

/// The results of an order that this build has stored in the scenario's default sweep.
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
