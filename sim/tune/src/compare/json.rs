//! The result of a comparison as one JSON object.

use std::collections::BTreeMap;

use serde::Serialize;

use super::outcome::{CompareResult, MetricComparison, RealAndSimulatedRuns};
use super::script::METRIC_NAMES_AND_UNITS;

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
    rate: WriteRateJson,
    cores_ms: Option<CpuPerWriteJson>,
}

#[derive(Serialize)]
struct MetricJson {
    unit: &'static str,
    #[serde(flatten)]
    comparison: MetricComparison,
    within: bool,
}

/// Writes per second.
#[derive(Serialize)]
struct WriteRateJson {
    real: f64,
    simulated: f64,
}

/// The milliseconds per real write that threads ran, and that they waited for a core.
#[derive(Serialize)]
struct CpuPerWriteJson {
    ran: f64,
    waited: f64,
}

impl CompareResult {
    /// Formats the result as one line of JSON.
    pub fn to_json(&self) -> String {
        runner::json::to_json_line(&CompareJson {
            links: self.network_mode.name(),
            missed: self.out_of_tolerance_count(),
            compared: self.runs_by_configuration.iter().map(table_json).collect(),
            profile: self.profile.to_toml(""),
        })
    }
}

fn table_json(runs: &RealAndSimulatedRuns) -> TableJson {
    let figures = METRIC_NAMES_AND_UNITS.into_iter().zip(runs.compare_metrics());
    let [real, simulated] = runs.median_write_rates();
    TableJson {
        change: runs.added_delays.describe(),
        figures: figures.map(|((name, unit), row)| (name, metric_json(unit, row))).collect(),
        rate: WriteRateJson { real, simulated },
        cores_ms: runs
            .run_and_wait_ms_per_write()
            .map(|[ran, waited]| CpuPerWriteJson { ran, waited }),
    }
}

fn metric_json(unit: &'static str, row: MetricComparison) -> MetricJson {
    MetricJson { unit, within: row.is_within_tolerance(), comparison: row }
}
