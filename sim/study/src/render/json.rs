//! A study as one JSON object. Times are in ms, sizes in bytes.

use std::collections::BTreeMap;

use serde::Serialize;
use statistics::summary::SummaryStatistics;

use super::conclusions::{StudyReport, seed_count};
use crate::advice::{Advice, StudyCell};

type SettingsJson<'a> = BTreeMap<&'a str, &'a str>;

#[derive(Serialize)]
struct StudyJson<'a> {
    study: &'a str,
    scenario: &'a str,
    seeds: String,
    /// The factor by which hardware and load are scaled down.
    scale: u64,
    /// The `--set` options from the command line.
    sets: SettingsJson<'a>,
    /// The unit of each column.
    units: BTreeMap<&'a str, String>,
    cells: Vec<CellJson<'a>>,
    /// The number of failed runs, by cell.
    failed: &'a [u64],
    /// The violated constraints, by cell.
    broken: &'a [Vec<&'a str>],
    /// Why each cell is excluded from the recommendation, or null.
    excluded: &'a [Option<String>],
    /// The columns that are only lower bounds, by cell.
    lower_bounds: Vec<Vec<&'a str>>,
    warnings: &'a [String],
    /// Whether each cell is on the Pareto front.
    front: &'a [bool],
    recommended: Vec<AdviceJson<'a>>,
    turns: Option<String>,
}

#[derive(Serialize)]
struct CellJson<'a> {
    params: SettingsJson<'a>,
    seeds: usize,
    /// A column that no seed measured is absent.
    measures: BTreeMap<&'a str, StatisticsJson>,
}

#[derive(Serialize)]
struct StatisticsJson {
    mean: f64,
    p10: f64,
    p50: f64,
    p90: f64,
    p99: f64,
    p999: f64,
    max: f64,
    ci: Option<[f64; 2]>,
}

#[derive(Serialize)]
struct AdviceJson<'a> {
    group: SettingsJson<'a>,
    cell: Option<usize>,
    as_good: &'a [usize],
    text: &'a str,
}

impl<'a> StudyReport<'a> {
    /// The report as a line of JSON.
    pub fn render_json(&self) -> String {
        let StudyReport { result, study, table, .. } = *self;
        let columns = study.columns.iter().enumerate();
        let column_names = |indices: &Vec<usize>| {
            indices.iter().map(|i| study.columns[*i].name.as_str()).collect()
        };
        runner::json::to_json_line(&StudyJson {
            study: &study.name,
            scenario: &study.scenario,
            seeds: format!("{:?}", result.seed_range),
            scale: result.scale,
            sets: settings_json(&result.loaded_study.cli_overrides),
            units: columns.map(|(i, c)| (c.name.as_str(), table.unit(study, i))).collect(),
            cells: table.cells.iter().map(|cell| self.cell_json(cell)).collect(),
            failed: &result.failed_runs_per_cell,
            broken: &self.violated_constraints,
            excluded: &result.exclusions,
            lower_bounds: result.lower_bounds.iter().map(column_names).collect(),
            warnings: &result.warnings,
            front: &self.on_pareto_front,
            recommended: self.recommendations.iter().map(advice_json).collect(),
            turns: study.turns.as_ref().map(|bound| result.describe_where_bound_holds(bound)),
        })
    }

    fn cell_json(&self, cell: &'a StudyCell) -> CellJson<'a> {
        let params = self.study.params.iter().zip(&cell.params);
        let columns = self.study.columns.iter().zip(&cell.summaries);
        CellJson {
            params: params.map(|(param, value)| (param.name.as_str(), value.as_str())).collect(),
            seeds: seed_count(cell),
            measures: columns
                .filter_map(|(c, s)| Some((c.name.as_str(), statistics_json(s.as_ref()?))))
                .collect(),
        }
    }
}

fn settings_json(pairs: &[(String, String)]) -> SettingsJson<'_> {
    pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

fn statistics_json(summary: &SummaryStatistics) -> StatisticsJson {
    let SummaryStatistics { mean, p10, p50, p90, p99, p999, max, .. } = *summary;
    StatisticsJson { mean, p10, p50, p90, p99, p999, max, ci: summary.interval() }
}

fn advice_json(advice: &Advice) -> AdviceJson<'_> {
    AdviceJson {
        group: settings_json(&advice.group),
        cell: advice.cell,
        as_good: &advice.as_good,
        text: &advice.text,
    }
}
