//! A study and the overrides of its file: a different scenario, different parameter values, extra
//! parameters, extra columns and other bounds. Varying keys of a scenario gives a study without a
//! file.
//!
//! Not supported: constraints and recommendations without a study file.

use std::collections::BTreeSet;

use config::doc::TomlDoc;
use runner::error::Error;
use runner::session::{Session, require_known_name};
use seed::scenario::Compare;
use util::{Invalid, invalid};

use super::column::Column;
use super::definition::Study;
use super::design::{CELLS_MAX, Param, StudyDesign};
use super::read::parse_bound;

/// A study, and the overrides of its file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StudySpec {
    /// The name or path of a study. With `varied_values`, it may be that of a scenario instead.
    pub name_or_path: String,
    /// Fixed values for parameters of the study, or for other keys of its scenario.
    pub overrides: Vec<(String, String)>,
    /// Values for a parameter or any key, separated by commas, or by `|` if they contain commas.
    pub varied_values: Vec<(String, String)>,
    /// Extra columns: `METRIC`, `METRIC/hour` or `METRIC/second`.
    pub extra_metrics: Vec<String>,
    /// A scenario that replaces the study's own.
    pub scenario_override: Option<String>,
    /// New bounds for the study's constraints, each with the name of its column.
    pub limits: Vec<(String, String)>,
}

impl StudySpec {
    /// Returns a spec without overrides.
    pub fn new(study: &str) -> StudySpec {
        StudySpec { name_or_path: study.to_string(), ..StudySpec::default() }
    }

    /// Loads the study and applies every override except those in `overrides`.
    pub fn load(&self, session: &Session) -> Result<Study, Error> {
        Ok(self.load_with_varied_params(session)?.0)
    }

    /// Also returns the indices of the parameters whose values come from `varied_values`.
    pub(super) fn load_with_varied_params(
        &self,
        session: &Session,
    ) -> Result<(Study, BTreeSet<usize>), Error> {
        let mut varied_params = BTreeSet::new();
        let mut study = if self.target_is_scenario(session) {
            self.study_from_scenario(session)?
        } else {
            Study::load(&session.library, &self.name_or_path)?
        };
        if let Some(scenario) = &self.scenario_override {
            study.scenario = scenario.clone();
            study.place = "--scenario".to_string();
        }
        for (index, (name, values)) in self.varied_values.iter().enumerate() {
            if self.varied_values[..index]
                .iter()
                .chain(&self.overrides)
                .any(|(other, _)| other == name)
            {
                return Err(Error::usage(format!("--vary: `{name}` is given twice")));
            }
            let param = vary_param(&mut study, name, values)
                .map_err(|why| Error::usage(format!("--vary: {why}")))?;
            varied_params.insert(param);
        }
        for text in &self.extra_metrics {
            let column =
                Column::parse("", text).map_err(|why| Error::usage(format!("--measure: {why}")))?;
            require_known_name(
                &column.word,
                session.registry.measures.iter().map(|m| m.0),
                "--measure: unknown metric",
            )?;
            if study.columns.iter().any(|other| other.name == column.word) {
                return Err(Error::usage(format!(
                    "--measure: the study already has a column `{}`",
                    column.word
                )));
            }
            study.columns.push(Column { name: column.word.clone(), ..column });
        }
        for (column, bound) in &self.limits {
            set_limit(&mut study, column, bound)
                .map_err(|why| Error::usage(format!("--limit: {why}")))?;
        }
        self.check_param_maxima(session, &study)?;
        Ok((study, varied_params))
    }

    /// Fails if `--set` or `--vary` gives a parameter a value above its `max`.
    fn check_param_maxima(&self, session: &Session, study: &Study) -> Result<(), Error> {
        for (index, param) in study.params.iter().enumerate() {
            let Some(max) = session.library.param_max(&self.name_or_path, index) else { continue };
            let number = |text: &str| parse_bound(text.trim()).map(|(number, _)| number);
            let given = self.overrides.iter().chain(&self.varied_values);
            let given = given.filter(|(name, _)| *name == param.name);
            let mut values = given.flat_map(|(_, values)| values.split(','));
            if let Some(value) = values.find(|value| number(value) > number(&max)) {
                let name = &param.name;
                return Err(Error::usage(format!(
                    "`{name}={value}`: this study allows at most {max}"
                )));
            }
        }
        Ok(())
    }

    fn target_is_scenario(&self, session: &Session) -> bool {
        let Ok(text) = session.library.study_text(&self.name_or_path) else {
            return session.library.scenario_names().contains(&self.name_or_path);
        };
        let doc = TomlDoc::parse(&self.name_or_path, &text, "");
        doc.is_ok_and(|doc| {
            doc.get("scenario").is_none() && (doc.has_table("cluster") || doc.get("like").is_some())
        })
    }

    /// Builds a study from a scenario. It uses the scenario's columns unless `extra_metrics` is
    /// set.
    fn study_from_scenario(&self, session: &Session) -> Result<Study, Error> {
        let scenario = session.load_scenario(&self.name_or_path, &[])?;
        let usage_error = |hint| {
            Err(Error::usage(format!("`{}` is a scenario, not a study; {hint}", self.name_or_path)))
        };
        if self.varied_values.is_empty() {
            return usage_error("to study it, choose a key to vary with --vary KEY=A,B");
        }
        if self.extra_metrics.is_empty() && scenario.columns.is_empty() {
            return usage_error(
                "to study it, choose a metric, for example with --measure write_p99",
            );
        }
        let column =
            |metric: &String| Column { name: metric.clone(), word: metric.clone(), per: None };
        Ok(Study {
            name: scenario.name.clone(),
            title: scenario.head.title.0.clone(),
            about: String::new(),
            scenario: self.name_or_path.clone(),
            place: String::new(),
            seeds: 0..20,
            blessed: false,
            sets: Vec::new(),
            sets_place: String::new(),
            params: Vec::new(),
            design: StudyDesign::Grid,
            columns: scenario
                .columns
                .iter()
                .filter(|_| self.extra_metrics.is_empty())
                .map(column)
                .collect(),
            constraints: Vec::new(),
            minimise: Vec::new(),
            recommend: None,
            turns: None,
            map: None,
        })
    }
}

/// Replaces the bound of the constraint on the column `name`.
fn set_limit(study: &mut Study, name: &str, text: &str) -> Result<(), Invalid> {
    let Study { constraints, columns, .. } = study;
    let all: Vec<String> = constraints.iter().map(|c| format!("`{}`", c.text)).collect();
    let mut matching = constraints.iter_mut().filter(|c| columns[c.column].name == name);
    let (Some(constraint), None) = (matching.next(), matching.next()) else {
        let all = if all.is_empty() { "none".to_string() } else { all.join(", ") };
        return Err(invalid!("`{name}` must have exactly one constraint; the study has {all}"));
    };
    (constraint.bound, constraint.unit) = parse_bound(text)
        .ok_or_else(|| invalid!("`{text}` is not a number, a duration or a size"))?;
    // An upper limit on a count that had to be 0 is meant as "at most".
    if constraint.compare == Compare::Equal {
        constraint.compare = Compare::AtMost;
    }
    let operator = if constraint.compare == Compare::AtLeast { ">=" } else { "<=" };
    constraint.text = format!("{name} {operator} {text}");
    Ok(())
}

/// Combines every cell with each of `values` for the parameter `name`. Adds the parameter if none
/// has that name or sets that key. Returns its index.
fn vary_param(study: &mut Study, name: &str, values: &str) -> Result<usize, Invalid> {
    let separator = if values.contains('|') { '|' } else { ',' };
    let values: Vec<String> =
        values.split(separator).map(|value| value.trim().to_string()).collect();
    if values.iter().filter(|v| !v.is_empty()).collect::<BTreeSet<_>>().len() < values.len() {
        return Err(invalid!("a value of `{name}` is empty or is listed twice"));
    }
    let sets_key = |p: &Param| p.keys.iter().any(|k| k == name || k.ends_with(&format!(".{name}")));
    let index =
        study.param_index(name).or(study.params.iter().position(sets_key)).unwrap_or_else(|| {
            let keys = vec![name.to_string()];
            let name = name.to_string();
            study.params.push(Param { name, keys, values: Vec::new(), place: String::new() });
            study
                .recommend
                .iter_mut()
                .flat_map(|r| &mut r.against)
                .for_each(|cell| cell.push(None));
            study.params.len() - 1
        });
    study.params[index].place = "--vary".to_string();
    match &mut study.design {
        StudyDesign::Grid => study.params[index].values = values,
        StudyDesign::List(cells) => {
            let with_value = |cell: &[String], value: &String| {
                [
                    &cell[..index],
                    std::slice::from_ref(value),
                    cell.get(index + 1..).unwrap_or_default(),
                ]
                .concat()
            };
            let all =
                cells.iter().flat_map(|cell| values.iter().map(|value| with_value(cell, value)));
            let mut seen = BTreeSet::new();
            *cells = all.filter(|cell| seen.insert(cell.clone())).collect();
        }
    }
    match study.design.count(&study.params) {
        count if count > CELLS_MAX => {
            Err(invalid!("the study would have {count} cells; the limit is {CELLS_MAX}"))
        }
        _ => Ok(index),
    }
}
