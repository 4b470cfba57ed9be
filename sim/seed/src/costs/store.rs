//! The costs that the runs of a loaded scenario have measured. Replays, control runs and the
//! candidates of a shrink find their seed's costs here, without their callers passing them on.
//!
//! Nothing is kept between two loads of a scenario, or two commands. The program may have changed in a
//! way that no hash shows, and its old costs would then decide the verdict.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{CostTrace, MeasuredCosts};

/// The number of seeds whose costs are kept, so that a loop over seeds does not grow without a bound.
const SEEDS_MAX: usize = 64;

#[derive(Debug)]
struct CostsOfSeed {
    all: MeasuredCosts,
    by_digest: BTreeMap<String, MeasuredCosts>,
}

#[derive(Debug, Default)]
pub(crate) struct CostStore {
    /// The most recently used seed is last.
    seeds: Mutex<VecDeque<CostsOfSeed>>,
}

impl CostStore {
    pub(crate) fn starting_with(costs: MeasuredCosts) -> CostStore {
        let seed = CostsOfSeed { all: costs, by_digest: BTreeMap::new() };
        CostStore { seeds: Mutex::new([seed].into()) }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<CostsOfSeed>> {
        self.seeds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The costs of all runs of `seed`.
    pub fn of_seed(&self, seed: u64) -> MeasuredCosts {
        let seeds = self.lock();
        let known = seeds.iter().find(|it| it.all.seed == seed);
        known.map_or_else(|| MeasuredCosts::of_seed(seed), |it| it.all.clone())
    }

    /// The costs of the run of `seed` that had this digest.
    pub fn of_run(&self, seed: u64, digest: &str) -> Option<MeasuredCosts> {
        self.lock().iter().find(|it| it.all.seed == seed)?.by_digest.get(digest).cloned()
    }

    pub(crate) fn add_run(&self, digest: &str, costs: &MeasuredCosts) {
        let mut seeds = self.lock();
        let index = seeds.iter().position(|it| it.all.seed == costs.seed);
        let mut seed = index.and_then(|index| seeds.remove(index)).unwrap_or_else(|| CostsOfSeed {
            all: MeasuredCosts::of_seed(costs.seed),
            by_digest: BTreeMap::new(),
        });
        let run = seed.by_digest.entry(digest.into());
        let run = run.or_insert_with(|| MeasuredCosts::of_seed(costs.seed));
        for trace in &costs.traces {
            run.add(trace);
            seed.all.add(trace);
        }
        seeds.push_back(seed);
        if seeds.len() > SEEDS_MAX {
            seeds.pop_front();
        }
    }
}

/// The costs of the simulations for one verdict, while they run.
#[derive(Clone)]
pub(crate) struct VerdictCosts {
    store: Arc<CostStore>,
    /// What the store had at the start, so that runs on other threads do not affect these.
    known: Arc<MeasuredCosts>,
    used: Arc<Mutex<MeasuredCosts>>,
}

impl VerdictCosts {
    pub fn new(store: Arc<CostStore>, seed: u64) -> VerdictCosts {
        let known = Arc::new(store.of_seed(seed));
        VerdictCosts { store, known, used: Arc::new(Mutex::new(MeasuredCosts::of_seed(seed))) }
    }

    fn used(&self) -> MutexGuard<'_, MeasuredCosts> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The traces that the next simulation may follow.
    pub fn traces(&self) -> Vec<CostTrace> {
        self.used().traces.iter().chain(&self.known.traces).cloned().collect()
    }

    pub fn add(&self, trace: &CostTrace) {
        self.used().add(trace);
    }

    /// Stores the costs under the digest of the verdict's own run.
    pub fn finish(self, digest: &str) {
        self.store.add_run(digest, &self.used());
    }
}
