//! The statistics of a search.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use runner::claims::accept::quantile;
use seed::outcome::exit;

use super::range::{SeedRangeResult, TimeToCatch};
use super::target::SkippedBugs;

/// The result of a search, complete or not.
pub struct BugSearchResult {
    /// The bugs for which at least one range was finished.
    pub(super) bugs: Vec<BugCatchStats>,
    /// The number of bugs that were selected for the search.
    pub(super) selected_bug_count: usize,
    pub(super) skipped_bugs: Vec<SkippedBugs>,
    pub(super) seed_range: Range<u64>,
    pub(super) elapsed: Duration,
    /// Whether the search stopped before all ranges were finished.
    pub(super) stopped_early: bool,
}

impl BugSearchResult {
    /// Returns 0 if every bug was caught, or else [`exit::NOT_SHOWN`].
    pub fn exit_code(&self) -> i32 {
        if self.caught_bug_count() == self.selected_bug_count { exit::OK } else { exit::NOT_SHOWN }
    }

    /// How many bugs were caught at least once.
    pub(super) fn caught_bug_count(&self) -> usize {
        self.bugs.iter().filter(|bug| bug.ranges_with_catch > 0).count()
    }
}

/// The size of a failing case after shrinking.
#[derive(Clone, Copy)]
pub(super) struct ShrunkCaseSize {
    pub fault_count: usize,
    pub operation_count: usize,
}

/// The statistics of one bug over its finished ranges.
pub(super) struct BugCatchStats {
    pub bug_name: &'static str,
    pub finished_range_count: usize,
    /// The number of ranges in which the bug was caught.
    pub ranges_with_catch: usize,
    /// The check that caught the bug most often.
    pub top_catching_check: Option<String>,
    pub seeds_p50: TimeToCatch<u64>,
    pub seeds_p95: TimeToCatch<u64>,
    pub cpu_s_p50: TimeToCatch<f64>,
    /// Catches per seed. It is biased slightly upwards, because a range stops at its first catch.
    pub catch_rate: f64,
    /// The 95% Wilson interval of `catch_rate`.
    pub catch_rate_interval: (f64, f64),
    pub shrunk_size: Option<ShrunkCaseSize>,
}

impl BugCatchStats {
    /// Computes the statistics. `cpu_fraction` is CPU time divided by wall time. Returns `None` if
    /// `ranges` is empty.
    pub fn new(
        bug_name: &'static str,
        ranges: &[SeedRangeResult],
        cpu_fraction: f64,
        shrunk_size: Option<ShrunkCaseSize>,
    ) -> Option<BugCatchStats> {
        let seeds = TimeToCatch::sorted(ranges, |r| r.seeds_run);
        let cpu = TimeToCatch::sorted(ranges, |r| r.wall_time.as_secs_f64() * cpu_fraction);
        let mut checks: BTreeMap<&str, usize> = BTreeMap::new();
        for catch in ranges.iter().filter_map(|r| r.first_catch.as_ref()) {
            *checks.entry(&catch.failed_check).or_default() += 1;
        }
        let ranges_with_catch: usize = checks.values().sum();
        let seeds_run: u64 = ranges.iter().map(|r| r.seeds_run).sum();
        let most_frequent = checks.iter().max_by_key(|(_, count)| **count);
        Some(BugCatchStats {
            bug_name,
            finished_range_count: ranges.len(),
            ranges_with_catch,
            top_catching_check: most_frequent.map(|(check, _)| (*check).to_string()),
            seeds_p50: *quantile(&seeds, 50)?,
            seeds_p95: *quantile(&seeds, 95)?,
            cpu_s_p50: *quantile(&cpu, 50)?,
            catch_rate: ranges_with_catch as f64 / seeds_run.max(1) as f64,
            catch_rate_interval: statistics::proportion::wilson(
                ranges_with_catch as u64,
                seeds_run,
            ),
            shrunk_size,
        })
    }
}
