//! What the user asks for: the flags, completed by the scenario's `[tune]` table.

use config::doc::{RawValue, SettingsReader, TomlDoc};
use host::unit::{DurationRange, Ratio, parse_duration_range};
use runner::error::Error;
use runner::library::{LoadError, TUNE_TABLE};

use super::bound::Bound;
use super::syntax::{Choice, Derivation, Variation};
use crate::machine::MachineProfileSpec;
use crate::timeouts::TolerableFault;

/// The flags that say what to tune. Each that is empty is taken from the scenario.
#[derive(Clone, Debug)]
pub struct TuningRequest {
    /// The name or path of the scenario.
    pub scenario: String,
    /// Keys and their values, as for `run --set`. That of a chosen setting is where its search starts.
    pub overrides: Vec<(String, String)>,
    /// The hardware, where it differs from the scenario's.
    pub machine: MachineProfileSpec,
    /// The settings to choose, the most important first.
    pub choices: Vec<Choice>,
    /// The settings that follow from them.
    pub derivations: Vec<Derivation>,
    /// The rows.
    pub variation: Option<Variation>,
    /// Bounds that are added to the scenario's, or replace the one on the same metric.
    pub bounds: Vec<Bound>,
    /// The disruptions that must not cause an election.
    pub disruptions: Vec<TolerableFault>,
    /// How far a recommendation stays from the last value that holds.
    pub margin: Ratio,
}

/// A scenario's `[tune]` table.
#[derive(Debug)]
pub struct TuningDefaults {
    pub choices: Vec<Choice>,
    pub derivations: Vec<Derivation>,
    pub variation: Option<Variation>,
    pub bounds: Vec<Bound>,
    /// `None` leaves the disruptions to the profile.
    pub disruptions: Option<Vec<TolerableFault>>,
    /// When the disruptions and the crash begin, after the start of the load.
    pub faults_at: Option<DurationRange>,
    /// The full keys in `[tune.set]`, which apply only while the scenario is tuned.
    pub keys: Vec<(String, RawValue)>,
}

impl TuningDefaults {
    /// Reads the table from the keys of a scenario.
    pub fn read(scenario: &TomlDoc) -> Result<TuningDefaults, Error> {
        // The other keys are validated when the scenario is loaded.
        let mut table = scenario.clone();
        let others = scenario.keys().filter(|key| key.split('.').next() != Some(TUNE_TABLE));
        others.for_each(|key| table.remove(key));
        let mut reader = SettingsReader::new(&table);
        let r = &mut reader;
        let set_table = r.declare_key(TUNE_TABLE, "set");
        r.accept_below(&set_table);
        if scenario.get(&set_table).is_some() {
            r.add_problem(&set_table, "expected a table: write [tune.set], then KEY = VALUE");
        }
        let set_key = |key: &str| {
            let name = key.strip_prefix(&set_table)?.strip_prefix('.')?;
            Some((name.to_string(), scenario.get(key)?.value.clone()))
        };
        let has_disruptions = scenario.get(&format!("{TUNE_TABLE}.survive")).is_some();
        let defaults = TuningDefaults {
            choices: read_list(r, "choose", Choice::parse),
            derivations: read_list(r, "derive", Derivation::parse),
            variation: read_value(r, "vary", Variation::parse),
            bounds: read_list(r, "bounds", Bound::parse),
            disruptions: has_disruptions.then_some(read_list(r, "survive", TolerableFault::parse)),
            faults_at: read_value(r, "faults_at", parse_duration_range),
            keys: scenario.keys().filter_map(set_key).collect(),
        };
        r.finish();
        if !reader.problems.is_empty() {
            return Err(LoadError::Data(reader.problems).into());
        }
        Ok(defaults)
    }
}

type Parser<T> = fn(&str) -> Result<T, util::Invalid>;

fn read_list<T>(r: &mut SettingsReader<'_>, name: &str, parse: Parser<T>) -> Vec<T> {
    let texts = r.read_list(TUNE_TABLE, name);
    texts.iter().filter_map(|text| parse_or_report(r, name, text, parse)).collect()
}

fn read_value<T>(r: &mut SettingsReader<'_>, name: &str, parse: Parser<T>) -> Option<T> {
    let text = r.read_scalar(TUNE_TABLE, name)?;
    parse_or_report(r, name, &text, parse)
}

fn parse_or_report<T>(
    r: &mut SettingsReader<'_>,
    name: &str,
    text: &str,
    parse: Parser<T>,
) -> Option<T> {
    let report = |why| r.add_problem(&format!("{TUNE_TABLE}.{name}"), format!("`{text}`: {why}"));
    parse(text).map_err(report).ok()
}
