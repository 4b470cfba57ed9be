//! The statistics of a search.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kernel::claims::accept::quantile;
use kernel::outcome::exit;

use super::range::{RangeResult, WaitingTime};
use super::target::Skipped;

/// The result of a search, complete or not.
pub struct SearchResult {
    /// The bugs for which at least one range was finished.
    pub(super) bugs: Vec<BugResult>,
    /// The number of bugs that were selected for the search.
    pub(super) targets: usize,
    pub(super) skipped: Vec<Skipped>,
    pub(super) seeds: Range<u64>,
    pub(super) elapsed: Duration,
    /// Whether the search stopped before all ranges were finished.
    pub(super) cut_short: bool,
}

impl SearchResult {
    /// Returns 0 if every bug was caught, or else [`exit::NOT_SHOWN`].
    pub fn exit_code(&self) -> i32 {
        if self.caught() == self.targets { exit::OK } else { exit::NOT_SHOWN }
    }

    /// How many bugs were caught at least once.
    pub(super) fn caught(&self) -> usize {
        self.bugs.iter().filter(|bug| bug.caught > 0).count()
    }
}

/// The size of a failing case after shrinking.
#[derive(Clone, Copy)]
pub(super) struct ShrunkSize {
    pub faults: usize,
    pub operations: usize,
}

/// The statistics of one bug over its finished ranges.
pub(super) struct BugResult {
    pub name: &'static str,
    pub ranges: usize,
    /// The number of ranges in which the bug was caught.
    pub caught: usize,
    /// The check that caught the bug most often.
    pub check: Option<String>,
    pub seeds_p50: WaitingTime<u64>,
    pub seeds_p95: WaitingTime<u64>,
    pub cpu_s_p50: WaitingTime<f64>,
    /// Catches per seed. It is biased slightly upwards, because a range stops at its first catch.
    pub rate: f64,
    /// The 95% Wilson interval of `rate`.
    pub rate_interval: (f64, f64),
    pub shrunk: Option<ShrunkSize>,
}

impl BugResult {
    /// Computes the statistics. `cpu_fraction` is CPU time divided by wall time. Returns `None` if
    /// `ranges` is empty.
    pub fn new(
        name: &'static str,
        ranges: &[RangeResult],
        cpu_fraction: f64,
        shrunk: Option<ShrunkSize>,
    ) -> Option<BugResult> {
        let seeds = ranges.iter().map(|r| WaitingTime::new(r, r.seeds)).collect();
        let cpu = ranges
            .iter()
            .map(|r| WaitingTime::new(r, r.wall.as_secs_f64() * cpu_fraction))
            .collect();
        let seeds = WaitingTime::sorted(seeds, u64::cmp);
        let cpu = WaitingTime::sorted(cpu, f64::total_cmp);
        let mut checks: BTreeMap<&str, usize> = BTreeMap::new();
        for catch in ranges.iter().filter_map(|r| r.caught.as_ref()) {
            *checks.entry(&catch.check).or_default() += 1;
        }
        let caught: usize = checks.values().sum();
        let seeds_run: u64 = ranges.iter().map(|r| r.seeds).sum();
        let most_frequent = checks.iter().max_by_key(|(_, count)| **count);
        Some(BugResult {
            name,
            ranges: ranges.len(),
            caught,
            check: most_frequent.map(|(check, _)| (*check).to_string()),
            seeds_p50: *quantile(&seeds, 50)?,
            seeds_p95: *quantile(&seeds, 95)?,
            cpu_s_p50: *quantile(&cpu, 50)?,
            rate: caught as f64 / seeds_run.max(1) as f64,
            rate_interval: kernel::cause::wilson(caught as u64, seeds_run),
            shrunk,
        })
    }
}
