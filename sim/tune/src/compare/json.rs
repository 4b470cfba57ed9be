//! The result of a comparison as one JSON object.

use std::collections::BTreeMap;

use serde::Serialize;

use super::outcome::{Both, CompareResult, Row};
use super::script::FIGURES;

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
    figures: BTreeMap<&'static str, FigureJson>,
    rate: RateJson,
    cores_ms: Option<CpuJson>,
}

#[derive(Serialize)]
struct FigureJson {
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
            links: self.links.word(),
            missed: self.missed(),
            compared: self.all.iter().map(table).collect(),
            profile: self.machine.text(""),
        })
    }
}

fn table(both: &Both) -> TableJson {
    let figures = FIGURES.into_iter().zip(both.rows());
    let [real, simulated] = both.rates();
    TableJson {
        change: both.change.about(),
        figures: figures.map(|((name, unit), row)| (name, figure(unit, row))).collect(),
        rate: RateJson { real, simulated },
        cores_ms: both.cores_ms().map(|[ran, waited]| CpuJson { ran, waited }),
    }
}

fn figure(unit: &'static str, row: Row) -> FigureJson {
    let within = row.is_within();
    let Row { real, simulated, spread, off, aim } = row;
    FigureJson { unit, real, simulated, spread, off, aim, within }
}
