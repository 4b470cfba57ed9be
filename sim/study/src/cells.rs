//! Loads a study and applies `--set` to it.
//!
//! Setting a parameter fixes it to one value. Any other key is set in the scenario, as with
//! `run --set`. A key that a parameter sets is rejected, because every cell would override it. All
//! cells are loaded before the first run, so an invalid value is reported immediately, together
//! with its cell.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::doc::{Problem, is_set_by_flag};
use host::settings::suggest_spelling;
use runner::error::Error;
use runner::library::{LoadError, ScenarioError, find_set_key};
use runner::session::Session;
use seed::scenario::Scenario;

use super::cell::{Cell, CellInputs};
use super::definition::Study;
use super::design::Param;
use super::spec::StudySpec;

/// A study and its cells.
#[derive(Clone, Debug)]
pub struct LoadedStudy {
    /// The study's definition.
    pub study: Study,
    /// The parameter values of each cell.
    pub cell_params: Vec<Vec<String>>,
    /// All `--set` arguments, as given on the command line.
    pub cli_overrides: Vec<(String, String)>,
    /// The `--set` arguments that are scenario keys rather than parameters.
    scenario_overrides: Vec<(String, String)>,
    /// The indices of the parameters whose values come from `--vary`.
    varied_params: BTreeSet<usize>,
    /// Whether `--scenario` has replaced the study's own scenario.
    pub(crate) has_other_scenario: bool,
    /// The failure that `recommend.prevents` names.
    pub(super) prevented_failure: Option<String>,
}

impl LoadedStudy {
    /// Loads a study by name or path, and applies its `--set` arguments.
    pub fn new(session: &Session, spec: &StudySpec) -> Result<LoadedStudy, Error> {
        let (study, varied_params) = spec.load_with_varied_params(session)?;
        let sets = &spec.overrides;
        let mut fixed = Vec::new();
        let mut others = Vec::new();
        for (key, value) in sets {
            // Such a value is a slip, unless the key takes text, such as a command line.
            let is_text = || {
                study.param_index(key).is_none()
                    && session
                        .load_scenario(&study.scenario, &[(key.clone(), value.clone())])
                        .is_ok()
            };
            if (value.is_empty() || value.contains('=')) && !is_text() {
                return Err(Error::usage(format!(
                    "--set: expected NAME=VALUE, found `{key}={value}`"
                )));
            }
            match study.param_index(key) {
                Some(param) if fixed.iter().any(|(known, _)| *known == param) => {
                    return Err(Error::usage(format!("--set: `{key}` is given twice")));
                }
                Some(param) => fixed.push((param, value.clone())),
                None => others.push((key.clone(), value.clone())),
            }
        }
        // An error in the scenario is reported later, for the first cell.
        if let Ok(scenario) = session.load_scenario(&study.scenario, &[]) {
            check_override_conflicts(&study, &varied_params, &scenario, &others)?;
        }
        let cell_params = study.cells(&fixed);
        Ok(LoadedStudy {
            study,
            cell_params,
            cli_overrides: sets.to_vec(),
            scenario_overrides: others,
            varied_params,
            has_other_scenario: spec.scenario_override.is_some(),
            prevented_failure: session.library.failure_prevented_by(&spec.name_or_path),
        })
    }

    /// Returns the indices of the inputs that are the same in every cell. The inputs of a study
    /// with `recommend.prevents` are its `by` parameters, which describe the user's system rather
    /// than a setting to choose.
    pub(crate) fn fixed_inputs(&self) -> Vec<usize> {
        let rule = self.study.recommend.iter().filter(|_| self.prevented_failure.is_some());
        let is_fixed = |param: &usize| {
            self.cell_params.iter().all(|cell| cell[*param] == self.cell_params[0][*param])
        };
        rule.flat_map(|rule| rule.by.iter().copied()).filter(is_fixed).collect()
    }

    /// Returns the scenario keys that a cell sets. The command line takes precedence over the study
    /// file.
    pub fn cell_overrides(&self, cell: usize) -> Vec<(String, String)> {
        [self.study.cell_overrides(&self.cell_params[cell]), self.scenario_overrides.clone()]
            .concat()
    }

    /// Loads the scenario of a cell.
    pub fn load_cell_scenario(
        &self,
        session: &Session,
        cell: usize,
    ) -> Result<Arc<Scenario>, Error> {
        let scenario = session.library.try_load(&self.study.scenario, &self.cell_overrides(cell));
        scenario.map(Arc::new).map_err(|error| self.describe_error(cell, error))
    }

    /// Returns the factor by which the scenario is scaled down, or 1 if a parameter sets it: the
    /// table then shows it for each cell.
    pub(super) fn scale(&self, session: &Session) -> Result<u64, Error> {
        if self.study.params.iter().flat_map(|param| &param.keys).any(|key| key == "scale") {
            return Ok(1);
        }
        Ok(self.load_cell_scenario(session, 0)?.head.scale)
    }

    /// Attributes an error in a cell's scenario to the line of the study's file or to the flag that
    /// caused it, or else to the cell.
    fn describe_error(&self, cell: usize, error: ScenarioError) -> Error {
        let labels = self.param_labels(&self.cell_params[cell]).join(" ");
        let located = match &error {
            ScenarioError::UnknownName(text) if self.has_other_scenario => {
                Some(Error::usage(format!("--scenario: {text}")))
            }
            ScenarioError::UnknownName(text) => {
                Some(Error::invalid_data(format!("{}: {text}", self.study.place)))
            }
            // A parameter's keys come from the file even if `--set` has fixed its value.
            ScenarioError::UnknownKey { key, text } => {
                self.suggest_param(key).or_else(|| self.error_at_key(key, "", text))
            }
            ScenarioError::AmbiguousKey { key, text } => self.error_at_key(key, "", text),
            ScenarioError::Other(LoadError::Data(problems)) => {
                self.error_at_value(problems, &labels)
            }
            ScenarioError::Other(_) => None,
        };
        located.unwrap_or_else(|| {
            let Error { exit_code, message, .. } = error.into_load_error().into();
            Error::new(exit_code, format!("{}: cell {labels}: {message}", self.study.name))
        })
    }

    /// Locates `problems`, if the first is about a value that the study's file or `--vary` sets.
    fn error_at_value(&self, problems: &[Problem], labels: &str) -> Option<Error> {
        let key = &problems.first().filter(|first| is_set_by_flag(&first.place))?.key;
        let is_fixed =
            |param: &Param| self.cli_overrides.iter().any(|(name, _)| *name == param.name);
        if self.study.params.iter().any(|param| param.keys.contains(key) && is_fixed(param)) {
            return None;
        }
        let describe = |problem: &Problem| {
            if is_set_by_flag(&problem.place) {
                format!("{}: {}", problem.key, problem.text)
            } else {
                problem.to_string()
            }
        };
        let text = problems.iter().map(describe).collect::<Vec<_>>().join("\nerror: ");
        self.error_at_key(key, &format!("cell {labels}: "), &text)
    }

    /// Returns the error `text` at the place that sets `key`, unless that is `--set`. An error in
    /// the file has `context` before its text.
    fn error_at_key(&self, key: &String, context: &str, text: &str) -> Option<Error> {
        let sets_key = |sets: &[(String, String)]| sets.iter().any(|(set, _)| set == key);
        if sets_key(&self.scenario_overrides) {
            return None;
        }
        let place = match self.study.params.iter().position(|param| param.keys.contains(key)) {
            Some(param) if self.varied_params.contains(&param) => {
                return Some(Error::usage(format!("--vary: {text}")));
            }
            Some(param) => &self.study.params[param].place,
            None if sets_key(&self.study.sets) => &self.study.sets_place,
            None => return None,
        };
        Some(Error::invalid_data(format!("{place}: {context}{text}")))
    }

    /// If the unknown `key` comes from `--set` and resembles a parameter, suggests the parameter.
    fn suggest_param(&self, key: &str) -> Option<Error> {
        self.scenario_overrides.iter().find(|(given, _)| given == key)?;
        let near = suggest_spelling(key, self.study.params.iter().map(|p| p.name.as_str()))?;
        Some(Error::usage(format!(
            "--set: `{key}` is neither a parameter of study {} nor a key of scenario {}; did you \
             mean `{near}`?",
            self.study.name, self.study.scenario
        )))
    }

    /// A cell's values as `NAME=VALUE`.
    pub(crate) fn param_labels(&self, values: &[String]) -> Vec<String> {
        let params = self.study.params.iter().zip(values);
        params.map(|(p, value)| format!("{}={value}", p.name)).collect()
    }

    /// All cells, in the order of the design.
    pub(super) fn load_cells(&self, session: &Session) -> Result<Vec<Arc<Cell>>, Error> {
        let load = |cell| {
            let inputs = CellInputs {
                scenario: self.study.scenario.clone(),
                overrides: self.cell_overrides(cell),
                metrics: self.study.columns.iter().map(|column| column.word.clone()).collect(),
            };
            let scenario = self.load_cell_scenario(session, cell)?;
            Ok(Arc::new(Cell::new(format!("cell {cell}"), inputs, &scenario)))
        };
        (0..self.cell_params.len()).map(load).collect()
    }
}

/// Rejects a `--set` or `--vary` key that a parameter also sets, under any spelling. One of the two
/// would have no effect, and the table would not show that.
fn check_override_conflicts(
    study: &Study,
    varied_params: &BTreeSet<usize>,
    scenario: &Scenario,
    sets: &[(String, String)],
) -> Result<(), Error> {
    let full_key = |key: &String| find_set_key(scenario, key).ok().unwrap_or_else(|| key.clone());
    let params = || study.params.iter().enumerate();
    let varied = params().filter(|(at, _)| varied_params.contains(at));
    let varied = varied.flat_map(|(at, param)| param.keys.iter().map(move |key| (Some(at), key)));
    for (own, key) in sets.iter().map(|(key, _)| (None, key)).chain(varied) {
        let sets_it = |param: &Param| param.keys.iter().any(|k| full_key(k) == full_key(key));
        if let Some((_, param)) = params().find(|(at, param)| Some(*at) != own && sets_it(param)) {
            return Err(Error::usage(format!(
                "{}: `{key}` is set by every cell of study {}; use its parameter `{}` instead",
                if own.is_some() { "--vary" } else { "--set" },
                study.name,
                param.name
            )));
        }
    }
    Ok(())
}

/// The scenario with which `--scenario` has replaced the study's own.
pub fn scenario_override(loaded: &LoadedStudy) -> Option<&str> {
    loaded.has_other_scenario.then_some(&loaded.study.scenario)
}
