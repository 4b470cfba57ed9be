//! The result of `reproduce` as one JSON object.

use std::ops::Range;

use serde::Serialize;

use super::run::ClaimReproductionResult;
use super::score::{ScoredRow, SimulatedValue};
use super::sensitivity::Sensitivity;

#[derive(Serialize)]
struct ReproductionJson<'a> {
    rows: Vec<ScoredRowJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sensitivity: Option<ElasticitiesJson<'a>>,
}

#[derive(Serialize)]
struct ScoredRowJson<'a> {
    report: &'a str,
    document: &'a str,
    row: &'a str,
    claim: &'a str,
    document_value: &'a str,
    /// Null if the metric is missing from any seed.
    simulated: Option<SimulatedValueJson<'a>>,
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
enum SimulatedValueJson<'a> {
    Median(f64),
    Order(&'a [f64]),
    Setting(&'a str),
}

#[derive(Serialize)]
struct ElasticitiesJson<'a> {
    seeds: String,
    cells: Vec<ElasticityCellJson<'a>>,
}

#[derive(Serialize)]
struct ElasticityCellJson<'a> {
    report: &'a str,
    document: &'a str,
    row: &'a str,
    profile: &'a str,
    constant: &'a str,
    elasticity: Option<f64>,
}

/// Renders the output of `reproduce --format json`.
pub fn render_json(result: &ClaimReproductionResult<'_>) -> String {
    let rows = &result.claim_scores.rows;
    runner::json::to_json_line(&ReproductionJson {
        rows: rows.iter().map(scored_row_json).collect(),
        sensitivity: result.sensitivity.as_ref().map(|found| elasticities_json(found, rows)),
    })
}

fn scored_row_json(scored: &ScoredRow) -> ScoredRowJson<'_> {
    let (simulated, spread, unit) = match &scored.simulated {
        SimulatedValue::Spread(spread, unit) => {
            (Some(SimulatedValueJson::Median(spread.p50)), Some(spread), unit.as_str())
        }
        SimulatedValue::Medians(medians, unit) => {
            (Some(SimulatedValueJson::Order(medians)), None, unit.as_str())
        }
        SimulatedValue::SettingValue(value) => (Some(SimulatedValueJson::Setting(value)), None, ""),
        SimulatedValue::MissingInSomeSeeds(..) => (None, None, ""),
    };
    let row = &scored.row;
    ScoredRowJson {
        report: &row.report,
        document: &row.document,
        row: &row.row,
        claim: &row.claim,
        document_value: &row.value,
        simulated,
        p5: spread.map(|spread| spread.p5),
        p95: spread.map(|spread| spread.p95),
        unit,
        provenance: row.provenance.keyword(),
        role: row.role.keyword(),
        constants: &scored.profile_constants,
        verdict: scored.verdict.keyword(),
        note: &row.note,
    }
}

fn elasticities_json<'a>(
    sensitivity: &'a Sensitivity,
    rows: &'a [ScoredRow],
) -> ElasticitiesJson<'a> {
    let mut cells = Vec::new();
    for scored in rows {
        for constant in &sensitivity.constants {
            cells.push(ElasticityCellJson {
                report: &scored.row.report,
                document: &scored.row.document,
                row: &scored.row.row,
                profile: &constant.profile,
                constant: &constant.name,
                elasticity: sensitivity.elasticity(constant, scored),
            });
        }
    }
    let Range { start, end } = sensitivity.seed_range;
    ElasticitiesJson { seeds: format!("{start}..{end}"), cells }
}
