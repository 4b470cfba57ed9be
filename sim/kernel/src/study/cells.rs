//! Loads a study and applies `--set` to it.
//!
//! Setting a parameter fixes it to one value. Any other key is set in the scenario, as with
//! `run --set`. A key that a parameter sets is rejected, because every cell would override it. All
//! cells are loaded before the first run, so an invalid value is reported immediately, together
//! with its cell.
//!
//! A cell is identified by the hash of its inputs: the scenario's effective values and the names of
//! the metrics. The `directory` module records which build ran it.

use std::sync::Arc;

use super::definition::Study;
use super::design::Param;
use crate::library::full_set_key;
use host::settings::suggest_spelling;
use seed::outcome::exit;
use seed::run::Options;
use seed::scenario::Scenario;

use super::spec::StudySpec;
use crate::error::Error;
use crate::hash::inputs_hash;
use crate::hash::short_hash;
use crate::session::Session;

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
    /// The failure that `recommend.prevents` names.
    pub(super) prevented_failure: Option<String>,
}

impl LoadedStudy {
    /// Loads a study by name or path, and applies its `--set` arguments.
    pub fn new(session: &Session, spec: &StudySpec) -> Result<LoadedStudy, Error> {
        let study = spec.load(session)?;
        let sets = &spec.overrides;
        let mut fixed = Vec::new();
        let mut others = Vec::new();
        for (key, value) in sets {
            if value.is_empty() || value.contains('=') {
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
            check_override_conflicts(&study, &scenario, &others)?;
        }
        let cell_params = study.cells(&fixed);
        Ok(LoadedStudy {
            study,
            cell_params,
            cli_overrides: sets.to_vec(),
            scenario_overrides: others,
            prevented_failure: session.library.failure_prevented_by(&spec.name_or_path),
        })
    }

    /// Returns the indices of the inputs that are the same in every cell. The inputs of a study
    /// with `recommend.prevents` are its `by` parameters, which describe the user's system rather
    /// than a setting to choose.
    pub fn fixed_inputs(&self) -> Vec<usize> {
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
        let values = &self.cell_params[cell];
        let sets = self.cell_overrides(cell);
        session.load_scenario(&self.study.scenario, &sets).map_err(|error| {
            if let Some(text) = self.suggest_param(&error.message) {
                return Error::new(error.exit_code, text);
            }
            let labels = self.param_labels(values).join(" ");
            match self.locate_error(&error.message) {
                Some((location, text)) if location.starts_with("--") => {
                    Error::usage(format!("{location}: {text}"))
                }
                Some((location, text)) if error.exit_code == exit::USAGE => {
                    Error::invalid_data(format!("{location}: {text}"))
                }
                Some((location, text)) => {
                    Error::new(error.exit_code, format!("{location}: cell {labels}: {text}"))
                }
                None => {
                    let text = format!("{}: cell {labels}: {}", self.study.name, error.message);
                    Error::new(error.exit_code, text)
                }
            }
        })
    }

    /// Attributes the error `text` to the study's definition, if that names an unknown scenario or
    /// sets the offending key or value. Returns the location and the message, or `None` if the
    /// error is not the definition's, such as one from `--set`.
    fn locate_error(&self, text: &str) -> Option<(String, String)> {
        if text.starts_with("unknown scenario `") {
            return Some((self.study.place.clone(), text.to_string()));
        }
        let text = &text.strip_prefix("--set: ")?.replace("--set: ", "");
        let mentions = |key: &str| {
            let full = text.strip_prefix(key).is_some_and(|rest| rest.starts_with(':'));
            full || text.contains(&format!("`{key}`"))
        };
        let was_given = |name: &str| self.cli_overrides.iter().any(|(key, _)| key == name);
        if self.scenario_overrides.iter().any(|(key, _)| mentions(key)) {
            return None;
        }
        let owner = self.study.params.iter().find(|p| p.keys.iter().any(|k| mentions(k)));
        // If `--set` fixed the parameter, a bad value comes from the command line, but a bad key
        // still comes from the file.
        let is_given_value = |name: &str| was_given(name) && !text.contains("unknown key `");
        match owner {
            Some(param) if is_given_value(&param.name) => None,
            Some(param) => Some((param.place.clone(), text.to_string())),
            None => {
                let set = self.study.sets.iter().any(|(key, _)| mentions(key));
                set.then(|| (self.study.sets_place.clone(), text.to_string()))
            }
        }
    }

    /// If the error `text` is about an unknown `--set` key that resembles a parameter, returns a
    /// message that suggests the parameter.
    fn suggest_param(&self, text: &str) -> Option<String> {
        let params = || self.study.params.iter().map(|p| p.name.as_str());
        let unknown = self
            .scenario_overrides
            .iter()
            .find(|(k, _)| text.contains(&format!("unknown key `{k}`")))?;
        let near = suggest_spelling(&unknown.0, params())?;
        Some(format!(
            "--set: `{}` is neither a parameter of study {} nor a key of scenario {}; did you \
             mean `{near}`?",
            unknown.0, self.study.name, self.study.scenario
        ))
    }

    /// A cell's values as `NAME=VALUE`.
    pub fn param_labels(&self, values: &[String]) -> Vec<String> {
        let params = self.study.params.iter().zip(values);
        params.map(|(p, value)| format!("{}={value}", p.name)).collect()
    }

    /// The hash of a cell's inputs.
    pub(super) fn cell_hash(&self, scenario: &Scenario) -> String {
        let words: Vec<&str> = self.study.columns.iter().map(|c| c.word.as_str()).collect();
        let contents = inputs_hash(scenario, &Options::seed(0));
        short_hash(format!("{} {contents} {words:?}", scenario.name).as_bytes())
    }

    /// The hashes of all cells' inputs, in the order of the design.
    pub(super) fn cell_hashes(&self, session: &Session) -> Result<Vec<String>, Error> {
        let key = |cell| Ok(self.cell_hash(&*self.load_cell_scenario(session, cell)?));
        (0..self.cell_params.len()).map(key).collect()
    }
}

/// Rejects a `--set` or `--vary` key that a parameter also sets, under any spelling. One of the two
/// would have no effect, and the table would not show that.
fn check_override_conflicts(
    study: &Study,
    scenario: &Scenario,
    sets: &[(String, String)],
) -> Result<(), Error> {
    let full_key = |key: &String| full_set_key(scenario, key).unwrap_or_else(|| key.clone());
    let params = || study.params.iter().enumerate();
    let varied = params().filter(|(_, param)| param.place == "--vary");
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
