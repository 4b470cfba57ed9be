//! The table for programs: as one JSON object, and as CSV.

use std::collections::BTreeMap;

use runner::json::to_json_line;
use serde::Serialize;

use super::outcome::{ChosenSetting, Limit, Miss, Row, RowResult, SettingsTable};
use super::search::Requirement;

#[derive(Serialize)]
struct TableJson<'a> {
    scenario: &'a str,
    varied: Option<&'a str>,
    complete: bool,
    search_seeds: String,
    margin: f64,
    conditions: Vec<ConditionJson>,
    rows: Vec<RowJson<'a>>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct ConditionJson {
    name: String,
    bounds: Vec<String>,
}

#[derive(Serialize)]
struct RowJson<'a> {
    value: Option<&'a str>,
    status: &'static str,
    settings: BTreeMap<&'a str, SettingJson<'a>>,
    derived: BTreeMap<&'a str, &'a str>,
    margin: Option<f64>,
    outage_ms: Option<OutageJson>,
    confirmation_seeds: Option<String>,
    load_ms: Option<u64>,
    misses: Vec<MissJson<'a>>,
}

#[derive(Serialize)]
struct SettingJson<'a> {
    value: Option<String>,
    holds_to: String,
    margin: Option<f64>,
    limit: &'static str,
    fails: Option<MissJson<'a>>,
}

#[derive(Serialize)]
struct OutageJson {
    mean: f64,
    ci: Option<[f64; 2]>,
    max: f64,
}

#[derive(Serialize)]
struct MissJson<'a> {
    settings: BTreeMap<&'a str, &'a str>,
    kind: &'static str,
    requirement: Option<&'a str>,
    text: &'a str,
    condition: String,
    cause: Option<&'a str>,
    seed: u64,
    command: &'a str,
}

impl SettingsTable {
    /// The table as one line of JSON.
    pub fn to_json(&self) -> String {
        let conditions = self.conditions.iter().map(|(kind, bounds)| ConditionJson {
            name: kind.to_string(),
            bounds: bounds.iter().map(ToString::to_string).collect(),
        });
        to_json_line(&TableJson {
            scenario: &self.scenario,
            varied: self.varied.as_deref(),
            complete: self.is_complete,
            search_seeds: format!("{:?}", self.search_seeds),
            margin: self.margin,
            conditions: conditions.collect(),
            rows: self.rows.iter().map(|row| self.row_json(row)).collect(),
            warnings: self.warning_texts(),
        })
    }

    /// The warnings, which CSV has no place for.
    pub fn warning_texts(&self) -> Vec<String> {
        self.warnings().into_iter().map(|(text, _)| text).collect()
    }

    fn row_json<'a>(&'a self, row: &'a Row) -> RowJson<'a> {
        let confirmed = row.confirmed();
        let chosen = confirmed.into_iter().flat_map(|it| &it.settings).map(setting_json);
        let outage = confirmed.and_then(|it| it.outage_ms.as_ref());
        RowJson {
            value: row.value.as_deref(),
            status: status(row),
            settings: self.settings.iter().map(String::as_str).zip(chosen).collect(),
            derived: confirmed.map(|it| borrowed_map(&it.derived)).unwrap_or_default(),
            margin: confirmed.and_then(|it| it.margin()).map(round_margin),
            outage_ms: outage.map(|it| OutageJson {
                mean: it.mean,
                ci: it.interval(),
                max: it.max,
            }),
            confirmation_seeds: confirmed.map(|it| format!("{:?}", it.seeds)),
            load_ms: confirmed.map(|it| it.load_ns / 1_000_000),
            misses: row.misses().iter().map(miss_json).collect(),
        }
    }

    /// One line for each row and setting. A row without values has one for each requirement that
    /// fails.
    pub fn to_csv(&self) -> String {
        let header = "status,setting,value,holds_to,fails_at,margin,outage_mean_ms,outage_max_ms,because,command";
        let varied = self.varied.iter().map(String::as_str);
        let mut lines: Vec<Vec<String>> =
            vec![varied.chain(header.split(',')).map(String::from).collect()];
        for row in &self.rows {
            let mut add = |fields: [String; 9]| {
                lines.push(
                    row.value.iter().cloned().chain([status(row).into()]).chain(fields).collect(),
                );
            };
            for miss in row.misses() {
                let mut fields = [const { String::new() }; 9];
                fields[3] = super::trials::format_values(&miss.values);
                fields[7] = miss.describe();
                fields[8] = miss.command.clone();
                add(fields);
            }
            let Some(confirmed) = row.confirmed() else { continue };
            let outage = confirmed.outage_ms.as_ref();
            for (name, chosen) in self.settings.iter().zip(&confirmed.settings) {
                let json = setting_json(chosen);
                add([
                    name.clone(),
                    json.value.unwrap_or_default(),
                    json.holds_to,
                    or_empty(chosen.failing_value()),
                    or_empty(json.margin),
                    or_empty(outage.map(|it| format!("{:.3}", it.mean))),
                    or_empty(outage.map(|it| format!("{:.3}", it.max))),
                    chosen.describe_limit(),
                    or_empty(json.fails.map(|it| it.command)),
                ]);
            }
        }
        study::spreadsheet::to_csv(&lines)
    }
}

fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|it| it.to_string()).unwrap_or_default()
}

fn status(row: &Row) -> &'static str {
    match &row.result {
        RowResult::Holds(_) if row.is_recommended() => "confirmed",
        RowResult::Holds(_) => "unlimited",
        _ if row.is_inconclusive() => "inconclusive",
        RowResult::Infeasible(_) => "infeasible",
        RowResult::Unconfirmed(_) => "unconfirmed",
    }
}

/// Hides the noise of dividing two round values.
fn round_margin(margin: f64) -> f64 {
    (margin * 1e4).round() / 1e4
}

fn borrowed_map(values: &[(String, String)]) -> BTreeMap<&str, &str> {
    values.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

fn setting_json(chosen: &ChosenSetting) -> SettingJson<'_> {
    SettingJson {
        value: chosen.recommendation().map(ToString::to_string),
        holds_to: chosen.edge.to_string(),
        margin: chosen.recommendation().map(|_| round_margin(chosen.margin)),
        limit: match chosen.limit {
            Limit::Requirement(..) => "requirement",
            Limit::Given => "given",
            Limit::Nothing => "none",
        },
        fails: chosen.failing_run().map(miss_json),
    }
}

fn miss_json(miss: &Miss) -> MissJson<'_> {
    let (kind, requirement) = match &miss.requirement {
        Requirement::Valid => ("invalid", None),
        Requirement::Conclusive => ("inconclusive", None),
        Requirement::Check(name) => ("check", Some(name.as_str())),
        Requirement::Bound(bound) => ("bound", Some(bound.as_str())),
    };
    MissJson {
        settings: borrowed_map(&miss.values),
        kind,
        requirement,
        text: &miss.text,
        condition: miss.condition.to_string(),
        cause: miss.cause.as_deref(),
        seed: miss.seed,
        command: &miss.command,
    }
}
