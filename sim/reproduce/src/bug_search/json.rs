//! The result of a bug search as one JSON object. A quantile that is only a lower bound (censored)
//! is null.

use serde::Serialize;

use super::range::SEED_RANGE_COUNT;
use super::result::{BugCatchStats, BugSearchResult};
use super::target::SkippedBugs;

#[derive(Serialize)]
struct BugSearchJson<'a> {
    plants: Vec<BugJson<'a>>,
    left_out: &'a [SkippedBugs],
    ranges: u64,
    seeds: [u64; 2],
    seconds: f64,
    cut_short: bool,
}

#[derive(Serialize)]
struct BugJson<'a> {
    plant: &'a str,
    /// The fraction of ranges in which the bug was caught.
    caught: f64,
    check: Option<&'a str>,
    seeds_p50: Option<u64>,
    seeds_p95: Option<u64>,
    cpu_s_p50: Option<f64>,
    rate: f64,
    rate_ci: (f64, f64),
    shrunk_faults: Option<usize>,
    shrunk_ops: Option<usize>,
}

/// Renders the output of `plants --format json`.
pub fn render_json(result: &BugSearchResult) -> String {
    runner::json::to_json_line(&BugSearchJson {
        plants: result.bugs.iter().map(bug_json).collect(),
        left_out: &result.skipped_bugs,
        ranges: SEED_RANGE_COUNT,
        seeds: [result.seed_range.start, result.seed_range.end],
        seconds: result.elapsed.as_secs_f64(),
        cut_short: result.stopped_early,
    })
}

fn bug_json(result: &BugCatchStats) -> BugJson<'_> {
    BugJson {
        plant: result.bug_name,
        caught: result.ranges_with_catch as f64 / result.finished_range_count as f64,
        check: result.top_catching_check.as_deref(),
        seeds_p50: result.seeds_p50.uncensored(),
        seeds_p95: result.seeds_p95.uncensored(),
        cpu_s_p50: result.cpu_s_p50.uncensored(),
        rate: result.catch_rate,
        rate_ci: result.catch_rate_interval,
        shrunk_faults: result.shrunk_size.map(|size| size.fault_count),
        shrunk_ops: result.shrunk_size.map(|size| size.operation_count),
    }
}
