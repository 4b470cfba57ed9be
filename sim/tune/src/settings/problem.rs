//! Resolves a request against its scenario: which keys are chosen, derived and varied, which values
//! they can have, and what must hold. Everything that a user can misspell is rejected here, before
//! the first run.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use host::unit::DurationRange;
use kernel::error::Error;
use kernel::library::full_set_key;
use kernel::scenario::Scenario;
use kernel::session::Session;

use super::quantity::Quantity;
use super::request::{TuningDefaults, TuningRequest};
use super::requirements::Bound;
use super::scenario_files::{OwnFaults, ScenarioFiles, is_undefined};
use super::search::{Ladder, Point, has_margin};
use super::syntax::{Choice, Derivation, Goal, Variation};
use crate::timeouts::TolerableFault;

/// Without a limit, a search goes up to this factor from the starting value.
const REACH: f64 = 1_000.0;
const BOUNDS_KEY: &str = "check.bounds";

type Overrides = Vec<(String, String)>;

/// A setting to choose.
pub struct Setting {
    /// As `--set` takes it.
    pub name: String,
    /// The starting value, which gives the others their unit and shape.
    start: Quantity,
    pub ladder: Ladder,
}

impl Setting {
    fn new(name: String, choice: &Choice, start: Quantity, margin: f64) -> Result<Setting, Error> {
        let error = |why: String| Error::usage(format!("--choose `{}`: {why}", choice.name));
        let limits = || choice.at_least.iter().chain(&choice.at_most);
        if let Some(limit) = limits().find(|limit| !limit.is_comparable_with(&start)) {
            return Err(error(format!(
                "the limit {limit} does not have the unit of its value, {start}"
            )));
        }
        let low = choice.at_least.as_ref().map(|it| it.amount);
        let high = choice.at_most.as_ref().map(|it| it.amount);
        if low.zip(high).is_some_and(|(low, high)| low > high) {
            return Err(error("the lower limit is above the upper one".into()));
        }
        let centre = start.amount.clamp(low.unwrap_or(0.0), high.unwrap_or(f64::MAX));
        let mut amounts = start.round_amounts(centre / REACH, centre * REACH);
        amounts.extend(
            limits().flat_map(|it| start.round_amounts(it.amount / REACH, it.amount * REACH)),
        );
        amounts.extend(limits().map(|it| it.amount));
        amounts.sort_by(f64::total_cmp);
        amounts.dedup();
        let (wanted_end, other_end) = match choice.goal {
            Goal::Smallest => (low, high),
            Goal::Largest => {
                amounts.reverse();
                (high, low)
            }
        };
        let position = |amounts: &[f64], limit: f64| {
            amounts.iter().position(|it| *it == limit).expect("the limits have been added")
        };
        if let Some(end) = other_end {
            amounts.truncate(position(&amounts, end) + 1);
        }
        let mut ladder = Ladder { limit: wanted_end.map(|end| position(&amounts, end)), amounts };
        // Beyond the limit, only the rungs that show whether the limit has its margin are of use.
        if let Some(limit) = ladder.limit {
            let is_far_enough = |rung: &usize| has_margin(ladder.distance(*rung, limit), margin);
            let first = (0..=limit).rev().find(is_far_enough).unwrap_or(0);
            ladder.amounts.drain(..first);
            ladder.limit = Some(limit - first);
        }
        Ok(Setting { name, start, ladder })
    }

    pub fn value(&self, rung: usize) -> Quantity {
        self.start.with_amount(self.ladder.amounts[rung])
    }

    fn starting_rung(&self) -> usize {
        let distance = |rung: &usize| (self.ladder.amounts[*rung] / self.start.amount).ln().abs();
        let nearest = self.ladder.allowed().min_by(|a, b| distance(a).total_cmp(&distance(b)));
        nearest.expect("a ladder has a rung")
    }
}

/// Where a derived setting gets its value.
enum Source {
    /// The chosen setting with this index.
    Chosen(usize),
    /// A value for each row.
    ByRow(Vec<Quantity>),
}

struct DerivedSetting {
    name: String,
    derivation: Derivation,
    source: Source,
    /// Whether the setting takes a range. Otherwise it follows the lower end of its source.
    is_range: bool,
}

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
    pub variation: Option<Variation>,
    /// The bounds of the scenario, of its `[tune]` table and of the flags.
    pub bounds: Vec<Bound>,
    pub disruptions: Vec<TolerableFault>,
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
        let is_added = |name: &String| files.added_variables.contains(name);
        if let Some(Choice { name, .. }) = request
            .choices
            .iter()
            .find(|it| is_undefined(&written, &it.name) && !is_added(&it.name))
        {
            return Err(Error::usage(format!(
                "--choose `{name}`: the search needs a value to start from; add --set {name}=VALUE"
            )));
        }
        let scenario_file =
            files.write("without-added-bounds", &files.variant(OwnFaults::Certain))?;
        // A new variable may have the name of some key, such as `port`.
        let qualify =
            |name: &String| if is_added(name) { format!("vars.{name}") } else { name.clone() };
        let mut fixed: Overrides =
            request.overrides.iter().map(|(name, value)| (qualify(name), value.clone())).collect();
        fixed.extend(request.machine.scenario_overrides(session, &scenario_file, &fixed)?);
        let scenario = session.load_scenario(&scenario_file, &fixed)?;
        let mut names = Names {
            session,
            scenario: &scenario,
            file: &scenario_file,
            qualify: &qualify,
            flags: BTreeMap::new(),
        };

        let set_keys: Vec<_> =
            fixed.iter().filter_map(|(name, _)| full_set_key(&scenario, name)).collect();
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
        let variation = variation.map(|it| Variation { name: names.for_set_flag(&it.name), ..it });

        // The cells set the chosen keys, and the variants have all bounds.
        fixed.retain(|(name, _)| {
            full_set_key(&scenario, name)
                .is_none_or(|key| key != BOUNDS_KEY && !names.flags.contains_key(&key))
        });
        let own_bounds = effective_value(&scenario, BOUNDS_KEY).unwrap_or_default().split(',');
        let own_bounds = own_bounds.filter(|text| !text.trim().is_empty()).map(|text| {
            Bound::parse(text)
                .map_err(|why| Error::invalid_data(format!("{BOUNDS_KEY}: `{text}`: {why}")))
        });
        let mut bounds = own_bounds.collect::<Result<Vec<_>, _>>()?;
        for bound in defaults.bounds.iter().chain(&request.bounds) {
            bounds.retain(|earlier| !bound.replaces(earlier));
            bounds.push(bound.clone());
        }
        let disruptions = Some(request.disruptions.clone())
            .filter(|given| !given.is_empty())
            .or(defaults.disruptions)
            .unwrap_or_else(|| TolerableFault::defaults(&scenario.profile.hardware));
        let problem = Problem {
            files,
            scenario,
            scenario_file,
            fixed,
            settings,
            derived,
            variation,
            bounds,
            disruptions,
            faults_at: defaults.faults_at,
            margin,
        };
        for row in 0..problem.row_count() {
            session
                .load_scenario(&problem.scenario_file, &problem.overrides(row, &problem.start()))?;
        }
        Ok(problem)
    }

    pub fn row_count(&self) -> usize {
        self.variation.as_ref().map_or(1, |it| it.values.len())
    }

    /// The name and value of the varied setting in `row`.
    pub fn row_value(&self, row: usize) -> Option<(String, String)> {
        self.variation.as_ref().map(|it| (it.name.clone(), it.values[row].clone()))
    }

    /// The point nearest to the scenario's values.
    pub fn start(&self) -> Point {
        self.settings.iter().map(Setting::starting_rung).collect()
    }

    pub fn chosen_values(&self, point: &Point) -> Overrides {
        let value = |(setting, rung): (&Setting, &usize)| {
            (setting.name.clone(), setting.value(*rung).to_string())
        };
        self.settings.iter().zip(point).map(value).collect()
    }

    pub fn derived_values(&self, row: usize, point: &Point) -> Overrides {
        let value = |derived: &DerivedSetting| {
            let source = match &derived.source {
                Source::Chosen(index) => self.settings[*index].value(point[*index]),
                Source::ByRow(values) => values[row].clone(),
            };
            let value = derived.derivation.apply(&source).expect("the units have been checked");
            let value = if derived.is_range { value } else { value.lower_end() };
            (derived.name.clone(), value.to_string())
        };
        self.derived.iter().map(value).collect()
    }

    /// Everything that a run at `point` in `row` sets.
    pub fn overrides(&self, row: usize, point: &Point) -> Overrides {
        let row_value = Vec::from_iter(self.row_value(row));
        [self.fixed.clone(), row_value, self.chosen_values(point), self.derived_values(row, point)]
            .concat()
    }
}

fn effective_value<'a>(scenario: &'a Scenario, key: &str) -> Option<&'a str> {
    scenario.effective.iter().find(|it| it.key == key).map(|it| it.value.as_str())
}

/// What is done with each setting.
struct Roles {
    choices: Vec<Choice>,
    derivations: Vec<Derivation>,
    variation: Option<Variation>,
}

/// Resolves the names of settings as `--set` does.
struct Names<'a> {
    session: &'a Session,
    scenario: &'a Scenario,
    file: &'a str,
    qualify: &'a dyn Fn(&String) -> String,
    /// The flag that has claimed each full key.
    flags: BTreeMap<String, &'static str>,
}

impl Names<'_> {
    fn full_key(&self, flag: &str, name: &String) -> Result<String, Error> {
        let qualified = (self.qualify)(name);
        full_set_key(self.scenario, &qualified).ok_or_else(|| {
            // The loader knows whether the name is unknown or ambiguous, and suggests another.
            let loaded = self.session.load_scenario(self.file, &[(qualified, String::new())]);
            let message = loaded.err().map(|error| error.message).unwrap_or_default();
            Error::usage(match message.strip_prefix("--set: ") {
                Some(why) if !why.starts_with(name.as_str()) => format!("{flag}: {why}"),
                _ => format!(
                    "{flag} `{name}`: the scenario gives it no value; add --set {name}=VALUE"
                ),
            })
        })
    }

    /// The shortest name under which `--set` finds the setting.
    fn for_set_flag(&self, name: &String) -> String {
        let qualified = (self.qualify)(name);
        let is_unique =
            full_set_key(self.scenario, name) == full_set_key(self.scenario, &qualified);
        if is_unique { name.clone() } else { qualified }
    }

    /// The scenario's value of a setting. Of several from which each seed picks, it is the first.
    fn value(&self, flag: &str, name: &String) -> Result<&str, Error> {
        let values =
            effective_value(self.scenario, &self.full_key(flag, name)?).unwrap_or_default();
        Ok(values.split(['|', ',']).next().unwrap_or_default().trim())
    }

    fn quantity(&self, flag: &str, name: &String) -> Result<Quantity, Error> {
        positive_quantity(flag, name, self.value(flag, name)?)
    }

    /// Gives the setting `name` to `flag`. Returns the flag that already has it, if any.
    fn claim(&mut self, flag: &'static str, name: &String) -> Result<Option<&'static str>, Error> {
        let key = self.full_key(flag, name)?;
        let owner = self.flags.get(&key).copied();
        self.flags.entry(key).or_insert(flag);
        Ok(owner)
    }

    /// Merges the flags with the `defaults`. A default yields to any flag that names its setting,
    /// including the `--set` of one of `set_keys`.
    fn assign_roles(
        &mut self,
        request: &TuningRequest,
        defaults: &TuningDefaults,
        set_keys: &[String],
    ) -> Result<Roles, Error> {
        let chosen = request.choices.iter().map(|it| ("--choose", &it.name));
        let derived = request.derivations.iter().map(|it| ("--derive", &it.name));
        let varied = request.variation.iter().map(|it| ("--vary", &it.name));
        for (flag, name) in chosen.chain(derived).chain(varied) {
            let is_set = flag != "--choose" && set_keys.contains(&self.full_key(flag, name)?);
            if let Some(other) = self.claim(flag, name)?.or(is_set.then_some("--set")) {
                return Err(Error::usage(format!(
                    "{flag} `{name}`: it is already given to {other}"
                )));
            }
        }
        let mut is_free = |key: &'static str, name: &String| -> Result<bool, Error> {
            Ok(!set_keys.contains(&self.full_key(key, name)?) && self.claim(key, name)?.is_none())
        };
        let mut roles = Roles {
            choices: request.choices.clone(),
            derivations: request.derivations.clone(),
            variation: request.variation.clone(),
        };
        for choice in defaults.choices.iter().filter(|_| request.choices.is_empty()) {
            roles.choices.extend(is_free("tune.choose", &choice.name)?.then(|| choice.clone()));
        }
        for derivation in &defaults.derivations {
            roles
                .derivations
                .extend(is_free("tune.derive", &derivation.name)?.then(|| derivation.clone()));
        }
        if let Some(variation) = defaults.variation.as_ref().filter(|_| request.variation.is_none())
        {
            roles.variation = is_free("tune.vary", &variation.name)?.then(|| variation.clone());
        }
        if roles.choices.is_empty() {
            let scenario = &request.scenario;
            return Err(Error::usage(match defaults.choices.first() {
                Some(Choice { name, .. }) => format!(
                    "the flags leave no setting of {scenario} to choose; with `--choose {name}`, its \
                     --set is only where the search starts"
                ),
                None => format!(
                    "name a setting with --choose, as in `--choose election_timeout`; `show {scenario}` \
                     lists the keys and variables"
                ),
            }));
        }
        Ok(roles)
    }

    fn resolve_derivation(
        &self,
        derivation: Derivation,
        choices: &[Choice],
        variation: Option<&Variation>,
    ) -> Result<DerivedSetting, Error> {
        const FLAG: &str = "--derive";
        let Derivation { name, source: source_name, .. } = &derivation;
        let source_key = self.full_key(FLAG, source_name)?;
        let is_source =
            |name: &String| self.full_key(FLAG, name).is_ok_and(|key| key == source_key);
        let row_count = variation.map_or(1, |it| it.values.len());
        let values = match variation.filter(|it| is_source(&it.name)) {
            Some(varied) => {
                let parse = |text: &String| positive_quantity(FLAG, source_name, text);
                varied.values.iter().map(parse).collect::<Result<_, _>>()?
            }
            None => vec![self.quantity(FLAG, source_name)?; row_count],
        };
        let error = |why: String| Err(Error::usage(format!("{FLAG} `{name}`: {why}")));
        if self.flags.get(&source_key).is_some_and(|flag| [FLAG, "tune.derive"].contains(flag)) {
            return error(format!("`{source_name}` is derived itself; use its source"));
        }
        if let Some(value) = values.iter().find(|value| derivation.apply(value).is_none()) {
            return error(format!("the units of the formula do not fit {source_name} = {value}"));
        }
        let chosen = choices.iter().position(|choice| is_source(&choice.name));
        Ok(DerivedSetting {
            name: self.for_set_flag(name),
            source: chosen.map_or(Source::ByRow(values), Source::Chosen),
            is_range: Quantity::parse(self.value(FLAG, name)?).is_some_and(|it| it.is_range()),
            derivation,
        })
    }
}

fn positive_quantity(flag: &str, name: &str, text: &str) -> Result<Quantity, Error> {
    match Quantity::parse(text) {
        Some(quantity) if quantity.amount > 0.0 => Ok(quantity),
        Some(_) => Err(Error::usage(format!(
            "{flag} `{name}`: its value is {text}, which cannot be scaled; add --set {name}=VALUE"
        ))),
        None => Err(Error::usage(format!(
            "{flag} `{name}`: its value `{text}` is not a number, a duration, a size or a range of \
             those; `study --vary` compares other values"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first, the starting and the last value of a ladder, and its limit.
    fn outline(choice: &str, start: &str) -> String {
        let choice = Choice::parse(choice).unwrap();
        let setting =
            Setting::new("x".into(), &choice, Quantity::parse(start).unwrap(), 0.2).unwrap();
        let rungs = [0, setting.starting_rung(), setting.ladder.amounts.len() - 1];
        let values =
            rungs.into_iter().chain(setting.ladder.limit).map(|it| setting.value(it).to_string());
        values.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ladder_leads_from_the_wanted_end_and_respects_the_limits() {
        assert_eq!(outline("x", "700"), "1 800 600000");
        assert_eq!(
            outline("x >= 150ms <= 7s", "1s..2s"),
            "120ms..240ms 1s..2s 7s..14s 150ms..300ms"
        );
        assert_eq!(outline("max x <= 1000", "10000"), "1200 1000 1 1000");
        assert_eq!(outline("max x >= 5 <= 5", "1"), "6 5 5 5");
    }
}
