//! Finds the scenario's key for each name in a request, and decides whether that key is chosen,
//! derived or varied.

use std::collections::BTreeMap;

use runner::error::Error;
use runner::library::find_set_key;
use seed::scenario::Scenario;

use super::quantity::Quantity;
use super::request::{TuningDefaults, TuningRequest};
use super::scenario_files::ScenarioFiles;
use super::syntax::{Choice, Derivation, Variation};

/// Where a derived setting gets its value.
enum Source {
    /// The chosen setting with this index.
    Chosen(usize),
    /// A value for each row.
    ByRow(Vec<Quantity>),
}

/// A setting that follows from another.
pub struct DerivedSetting {
    pub name: String,
    derivation: Derivation,
    source: Source,
    /// Whether the setting takes a range. Otherwise it follows the lower end of its source.
    is_range: bool,
}

impl DerivedSetting {
    /// The value in `row`, if the chosen settings have the values `chosen`.
    pub fn value(&self, row: usize, chosen: &[Quantity]) -> Quantity {
        let source = match &self.source {
            Source::Chosen(index) => &chosen[*index],
            Source::ByRow(values) => &values[row],
        };
        let value = self.derivation.apply(source).expect("the units have been checked");
        if self.is_range { value } else { value.lower_end() }
    }
}

pub fn effective_value<'a>(scenario: &'a Scenario, key: &str) -> Option<&'a str> {
    scenario.effective.iter().find(|it| it.key == key).map(|it| it.value.as_str())
}

/// What is done with each setting.
pub struct Roles {
    pub choices: Vec<Choice>,
    pub derivations: Vec<Derivation>,
    pub variation: Option<Variation>,
}

/// Resolves the names of settings as `--set` does.
pub struct Names<'a> {
    scenario: &'a Scenario,
    files: &'a ScenarioFiles,
    /// The flag that has claimed each full key.
    flags: BTreeMap<String, &'static str>,
}

impl<'a> Names<'a> {
    pub fn new(scenario: &'a Scenario, files: &'a ScenarioFiles) -> Names<'a> {
        Names { scenario, files, flags: BTreeMap::new() }
    }

    /// Whether the full key `key` is chosen, derived or varied.
    pub(crate) fn has_role(&self, key: &str) -> bool {
        self.flags.contains_key(key)
    }

    fn full_key(&self, flag: &str, name: &str) -> Result<String, Error> {
        find_set_key(self.scenario, &self.files.qualify(name))
            .map_err(|why| Error::usage(format!("{flag}: {why}")))
    }

    /// The shortest name under which `--set` finds the setting.
    pub(crate) fn for_set_flag(&self, name: &str) -> String {
        let qualified = self.files.qualify(name);
        let is_unique =
            find_set_key(self.scenario, name).ok() == find_set_key(self.scenario, &qualified).ok();
        if is_unique { name.into() } else { qualified }
    }

    /// The scenario's value of a setting. Of several from which each seed picks, it is the first.
    fn value(&self, flag: &str, name: &str) -> Result<&str, Error> {
        let values =
            effective_value(self.scenario, &self.full_key(flag, name)?).unwrap_or_default();
        Ok(values.split(['|', ',']).next().unwrap_or_default().trim())
    }

    pub fn quantity(&self, flag: &str, name: &str) -> Result<Quantity, Error> {
        positive_quantity(flag, name, self.value(flag, name)?)
    }

    /// Gives the setting `name` to `flag`. Returns the flag that already has it, if any.
    fn claim(&mut self, flag: &'static str, name: &str) -> Result<Option<&'static str>, Error> {
        let key = self.full_key(flag, name)?;
        let owner = self.flags.get(&key).copied();
        self.flags.entry(key).or_insert(flag);
        Ok(owner)
    }

    /// Merges the flags with the `defaults`. A default yields to any flag that names its setting,
    /// including the `--set` of one of `set_keys`.
    pub(crate) fn assign_roles(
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
        let mut is_free = |key: &'static str, name: &str| -> Result<bool, Error> {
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

    pub(crate) fn resolve_derivation(
        &self,
        derivation: Derivation,
        choices: &[Choice],
        variation: Option<&Variation>,
    ) -> Result<DerivedSetting, Error> {
        const FLAG: &str = "--derive";
        let Derivation { name, source: source_name, .. } = &derivation;
        let source_key = self.full_key(FLAG, source_name)?;
        let is_source = |name: &str| self.full_key(FLAG, name).is_ok_and(|key| key == source_key);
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
