//! The result of a comparison as one JSON object.

use std::collections::BTreeMap;

use serde::Serialize;

use super::outcome::{CompareResult, MetricComparison, PairedRuns};
use super::script::METRICS;

#[derive(Serialize)]
struct CompareJson {
    links: &'static str,
    missed: usize,
    compared: Vec<TableJson>,
    profile: String,
}

#[derive(Serialize)]
struct TableJson {
    change: String,
    figures: BTreeMap<&'static str, MetricJson>,
    rate: RateJson,
    cores_ms: Option<CpuJson>,
}

#[derive(Serialize)]
struct MetricJson {
    unit: &'static str,
    real: Vec<f64>,
    simulated: Vec<f64>,
    spread: f64,
    off: f64,
    aim: f64,
    within: bool,
}

/// Writes per second.
#[derive(Serialize)]
struct RateJson {
    real: f64,
    simulated: f64,
}

/// The milliseconds per real write that threads ran, and that they waited for a core.
#[derive(Serialize)]
struct CpuJson {
    ran: f64,
    waited: f64,
}

impl CompareResult {
    /// Formats the result as one line of JSON.
    pub fn json(&self) -> String {
        kernel::json::line(&CompareJson {
            links: self.links.name(),
            missed: self.missed(),
            compared: self.tables.iter().map(table).collect(),
            profile: self.profile.to_toml(""),
        })
    }
}

fn table(runs: &PairedRuns) -> TableJson {
    let figures = METRICS.into_iter().zip(runs.rows());
    let [real, simulated] = runs.rates();
    TableJson {
        change: runs.change.describe(),
        figures: figures.map(|((name, unit), row)| (name, metric_json(unit, row))).collect(),
        rate: RateJson { real, simulated },
        cores_ms: runs.cores_ms().map(|[ran, waited]| CpuJson { ran, waited }),
    }
}

fn metric_json(unit: &'static str, row: MetricComparison) -> MetricJson {
    let within = row.is_within_tolerance();
    let MetricComparison { real, simulated, spread, error: off, tolerance: aim } = row;
    MetricJson { unit, real, simulated, spread, off, aim, within }
}
