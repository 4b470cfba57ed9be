//! The result of a bug search as one JSON object. A quantile that is only a lower bound (censored)
//! is null.

use serde::Serialize;

use super::range::RANGES;
use super::result::{BugResult, SearchResult};
use super::target::Skipped;

#[derive(Serialize)]
struct SearchJson<'a> {
    plants: Vec<BugJson<'a>>,
    left_out: &'a [Skipped],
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
pub fn json(result: &SearchResult) -> String {
    kernel::json::line(&SearchJson {
        plants: result.bugs.iter().map(bug).collect(),
        left_out: &result.skipped,
        ranges: RANGES,
        seeds: [result.seeds.start, result.seeds.end],
        seconds: result.elapsed.as_secs_f64(),
        cut_short: result.cut_short,
    })
}

fn bug(result: &BugResult) -> BugJson<'_> {
    BugJson {
        plant: result.name,
        caught: result.caught as f64 / result.ranges as f64,
        check: result.check.as_deref(),
        seeds_p50: result.seeds_p50.known(),
        seeds_p95: result.seeds_p95.known(),
        cpu_s_p50: result.cpu_s_p50.known(),
        rate: result.rate,
        rate_ci: result.rate_interval,
        shrunk_faults: result.shrunk.map(|size| size.faults),
        shrunk_ops: result.shrunk.map(|size| size.operations),
    }
}
