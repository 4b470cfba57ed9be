//! Resolves a request against its scenario: which keys are chosen, derived and varied, which values
//! they can have, and what must hold. Everything that a user can misspell is rejected here, before
//! the first run.

use std::path::Path;
use std::sync::Arc;

use config::doc::TomlDoc;
use host::unit::DurationRange;
use runner::error::Error;
use runner::library::find_set_key;
use runner::session::Session;
use seed::scenario::Scenario;

use super::bound::Bound;
use super::names::{DerivedSetting, Names, Roles, effective_value};
use super::quantity::Quantity;
use super::request::{TuningDefaults, TuningRequest};
use super::scenario_files::{
    OwnFaults, ScenarioFiles, is_undefined, placeholder_arguments, scalar,
};
use super::search::Point;
use super::setting::Setting;
use super::syntax::{Choice, Variation};
use crate::timeouts::TolerableFault;

const BOUNDS_KEY: &str = "check.bounds";

type Overrides = Vec<(String, String)>;

/// A request whose names and values are valid.
pub struct Problem {
    pub files: ScenarioFiles,
    /// The variant that has no more than the scenario's own bounds, and its path.
    pub scenario: Arc<Scenario>,
    pub scenario_file: String,
    /// What is set in every run.
    fixed: Overrides,
    pub settings: Vec<Setting>,
    derived: Vec<DerivedSetting>,
    /// The derived settings that only size the load, and so are not part of the recommendation.
    pub load_settings: Vec<String>,
    pub variation: Option<Variation>,
    /// The bounds of the scenario, of its `[tune]` table and of the flags.
    pub bounds: Vec<Bound>,
    pub disruptions: Vec<TolerableFault>,
    /// Whether they come from the profile, because neither a flag nor the scenario names any.
    pub has_default_disruptions: bool,
    pub faults_at: Option<DurationRange>,
    pub margin: f64,
}

impl Problem {
    /// Resolves `request`, and creates the directory for its files in `parent_dir`.
    pub fn new(
        session: &Session,
        request: &TuningRequest,
        parent_dir: &Path,
    ) -> Result<Problem, Error> {
        let written = session.library.written_keys(&request.scenario)?;
        let defaults = TuningDefaults::read(&written)?;
        let files = ScenarioFiles::create(parent_dir, request, &defaults, &written)?;
        let scenario_file =
            files.write("without-added-bounds", &files.variant(OwnFaults::Certain))?;
        check_placeholders(session, request, &written, &files, &scenario_file)?;
        let mut fixed: Overrides = request
            .overrides
            .iter()
            .map(|(name, value)| (files.qualify(name), value.clone()))
            .collect();
        fixed.extend(request.machine.scenario_overrides(session, &scenario_file, &fixed)?);
        let scenario = session.load_scenario(&scenario_file, &fixed)?;
        let mut names = Names::new(&scenario, &files);

        let set_keys: Vec<_> =
            fixed.iter().filter_map(|(name, _)| find_set_key(&scenario, name).ok()).collect();
        let Roles { choices, derivations, variation } =
            names.assign_roles(request, &defaults, &set_keys)?;
        let margin = f64::from(request.margin.0) / 1e6;
        let setting = |choice: &Choice| {
            let start = names.quantity("--choose", &choice.name)?;
            Setting::new(names.for_set_flag(&choice.name), choice, start, margin)
        };
        let settings = choices.iter().map(setting).collect::<Result<Vec<_>, _>>()?;
        let derive =
            |derivation| names.resolve_derivation(derivation, &choices, variation.as_ref());
        let derived = derivations.into_iter().map(derive).collect::<Result<Vec<_>, _>>()?;
        let duration = scalar(&written, "duration").unwrap_or_default();
        let sizes_load = |name: &String| {
            let key = find_set_key(&scenario, name).ok().unwrap_or_default();
            let is_in_duration = |variable| duration.contains(&format!("{{{variable}}}"));
            key == "duration"
                || key.starts_with("workload.")
                || key.strip_prefix("vars.").is_some_and(is_in_duration)
        };
        let load_settings = derived.iter().map(|it| it.name.clone()).filter(sizes_load).collect();
        let variation = variation.map(|it| Variation { name: names.for_set_flag(&it.name), ..it });

        if variation.as_ref().is_some_and(|it| it.name == "profile") {
            return Err(Error::usage(
                "--vary `profile`: the CPU costs and the default disruptions depend on the profile, \
                 so run `tune` once for each --profile",
            ));
        }

        // The cells set the chosen keys, and the variants have all bounds.
        fixed.retain(|(name, _)| {
            find_set_key(&scenario, name)
                .ok()
                .is_none_or(|key| key != BOUNDS_KEY && !names.has_role(&key))
        });
        let bounds = merge_bounds(&scenario, defaults.bounds.iter().chain(&request.bounds))?;
        let disruptions = Some(request.disruptions.clone())
            .filter(|given| !given.is_empty())
            .or(defaults.disruptions);
        let has_default_disruptions = disruptions.is_none();
        let disruptions =
            disruptions.unwrap_or_else(|| TolerableFault::defaults(&scenario.profile.hardware));
        Ok(Problem {
            files,
            scenario,
            scenario_file,
            fixed,
            settings,
            derived,
            load_settings,
            variation,
            bounds,
            disruptions,
            has_default_disruptions,
            faults_at: defaults.faults_at,
            margin,
        })
    }

    /// The scenario of each row, with the starting values.
    pub(crate) fn load_rows(&self, session: &Session) -> Result<Vec<Arc<Scenario>>, Error> {
        let load =
            |row| session.load_scenario(&self.scenario_file, &self.overrides(row, &self.start()));
        (0..self.row_count()).map(load).collect()
    }

    pub fn row_count(&self) -> usize {
        self.variation.as_ref().map_or(1, |it| it.values.len())
    }

    /// The name and value of the varied setting in `row`.
    pub(crate) fn row_value(&self, row: usize) -> Option<(String, String)> {
        self.variation.as_ref().map(|it| (it.name.clone(), it.values[row].clone()))
    }

    /// The point nearest to the scenario's values.
    pub fn start(&self) -> Point {
        self.settings.iter().map(Setting::starting_rung).collect()
    }

    fn quantities(&self, point: &Point) -> Vec<Quantity> {
        self.settings.iter().zip(point).map(|(setting, rung)| setting.value(*rung)).collect()
    }

    pub(crate) fn chosen_values(&self, point: &Point) -> Overrides {
        let names = self.settings.iter().map(|setting| setting.name.clone());
        names.zip(self.quantities(point).iter().map(Quantity::to_string)).collect()
    }

    pub(crate) fn derived_values(&self, row: usize, point: &Point) -> Overrides {
        let chosen = self.quantities(point);
        self.derived
            .iter()
            .map(|it| (it.name.clone(), it.value(row, &chosen).to_string()))
            .collect()
    }

    /// Everything that a run at `point` in `row` sets.
    pub fn overrides(&self, row: usize, point: &Point) -> Overrides {
        let row_value = Vec::from_iter(self.row_value(row));
        [self.fixed.clone(), row_value, self.chosen_values(point), self.derived_values(row, point)]
            .concat()
    }
}

/// Requires a value for each placeholder, and a placeholder for each chosen variable. A program may
/// well take the text `{size}` for a zero, and then hold with any timeout.
fn check_placeholders(
    session: &Session,
    request: &TuningRequest,
    written: &TomlDoc,
    files: &ScenarioFiles,
    scenario_file: &str,
) -> Result<(), Error> {
    let has_no_value = |name: &&str| {
        is_undefined(written, name) && !files.added_variables.iter().any(|added| added == name)
    };
    let chosen = || request.choices.iter().map(|it| it.name.as_str());
    if let Some(name) = chosen().find(has_no_value) {
        return Err(Error::usage(format!(
            "--choose `{name}`: the search needs a value to start from; add --set {name}=VALUE"
        )));
    }
    // A name that is misspelt in one of the two places is easier to see from this side.
    if files.runs_programs
        && let Ok(scenario) = session.load_scenario(scenario_file, &[])
    {
        for name in chosen().filter(|name| !name.contains('.')) {
            find_set_key(&scenario, &files.qualify(name)).map_err(|why| {
                Error::usage(format!(
                    "--choose: no command has the placeholder `{{{name}}}`, and {why}"
                ))
            })?;
        }
    }
    match placeholder_arguments(written).find(has_no_value) {
        Some(name) => Err(Error::usage(format!(
            "the placeholder `{{{name}}}` has no value; add --set {name}=VALUE"
        ))),
        None => Ok(()),
    }
}

/// The scenario's bounds, followed by `added`. A later bound replaces an earlier one on its metric.
fn merge_bounds<'a>(
    scenario: &Scenario,
    added: impl Iterator<Item = &'a Bound>,
) -> Result<Vec<Bound>, Error> {
    let texts = effective_value(scenario, BOUNDS_KEY).unwrap_or_default().split(',');
    let parse = |text| {
        Bound::parse(text)
            .map_err(|why| Error::invalid_data(format!("{BOUNDS_KEY}: `{text}`: {why}")))
    };
    let own = texts.filter(|text| !text.trim().is_empty()).map(parse);
    let mut bounds = own.collect::<Result<Vec<_>, _>>()?;
    for bound in added {
        bounds.retain(|earlier| !bound.replaces(earlier));
        bounds.push(bound.clone());
    }
    Ok(bounds)
}
