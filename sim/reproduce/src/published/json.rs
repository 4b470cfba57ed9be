//! The result of `reproduce` as one JSON object.

use std::ops::Range;

use serde::Serialize;

use super::run::Reproduction;
use super::score::{ScoredRow, SimulatedValue};
use super::sensitivity::Sensitivity;

#[derive(Serialize)]
struct ReproductionJson<'a> {
    rows: Vec<RowJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sensitivity: Option<Elasticities<'a>>,
}

#[derive(Serialize)]
struct RowJson<'a> {
    report: &'a str,
    document: &'a str,
    row: &'a str,
    claim: &'a str,
    document_value: &'a str,
    /// Null if the metric is missing from any seed.
    simulated: Option<Simulated<'a>>,
    p5: Option<f64>,
    p95: Option<f64>,
    /// ms, bytes, 1/s, ratio or count; empty if `simulated` is a setting or null.
    unit: &'a str,
    provenance: &'a str,
    role: &'a str,
    /// The profile constants on which the row depends.
    constants: &'a [String],
    verdict: &'a str,
    note: &'a str,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Simulated<'a> {
    Median(f64),
    Order(&'a [f64]),
    Setting(&'a str),
}

#[derive(Serialize)]
struct Elasticities<'a> {
    seeds: String,
    cells: Vec<Cell<'a>>,
}

#[derive(Serialize)]
struct Cell<'a> {
    report: &'a str,
    document: &'a str,
    row: &'a str,
    profile: &'a str,
    constant: &'a str,
    elasticity: Option<f64>,
}

/// Renders the output of `reproduce --format json`.
pub fn json(result: &Reproduction<'_>) -> String {
    let rows = &result.scores.rows;
    kernel::json::line(&ReproductionJson {
        rows: rows.iter().map(row).collect(),
        sensitivity: result.sensitivity.as_ref().map(|found| elasticities(found, rows)),
    })
}

fn row(scored: &ScoredRow) -> RowJson<'_> {
    let (simulated, spread, unit) = match &scored.simulated {
        SimulatedValue::Spread(spread, unit) => {
            (Some(Simulated::Median(spread.p50)), Some(spread), unit.as_str())
        }
        SimulatedValue::Medians(medians, unit) => {
            (Some(Simulated::Order(medians)), None, unit.as_str())
        }
        SimulatedValue::Setting(value) => (Some(Simulated::Setting(value)), None, ""),
        SimulatedValue::Missing(..) => (None, None, ""),
    };
    let row = &scored.row;
    RowJson {
        report: &row.report,
        document: &row.document,
        row: &row.row,
        claim: &row.claim,
        document_value: &row.value,
        simulated,
        p5: spread.map(|spread| spread.p5),
        p95: spread.map(|spread| spread.p95),
        unit,
        provenance: row.provenance.word(),
        role: row.role.word(),
        constants: &scored.constants,
        verdict: scored.verdict.word(),
        note: &row.note,
    }
}

fn elasticities<'a>(sensitivity: &'a Sensitivity, rows: &'a [ScoredRow]) -> Elasticities<'a> {
    let mut cells = Vec::new();
    for scored in rows {
        for constant in &sensitivity.constants {
            cells.push(Cell {
                report: &scored.row.report,
                document: &scored.row.document,
                row: &scored.row.row,
                profile: &constant.profile,
                constant: &constant.name,
                elasticity: sensitivity.elasticity(constant, scored),
            });
        }
    }
    let Range { start, end } = sensitivity.seeds;
    Elasticities { seeds: format!("{start}..{end}"), cells }
}
