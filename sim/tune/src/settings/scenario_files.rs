//! Writes the variants of the user's scenario that a search runs. Each is a short file that is
//! `like` that scenario, so a printed command replays a run with nothing but `run`.

use std::path::{Path, PathBuf};

use config::doc::{RawValue, TomlDoc};
use config::text::is_toml;
use runner::builder::{Table, Value};
use runner::error::Error;
use runner::files::{relative_to_cwd, write_atomically};
use runner::hash::short_hash;
use runner::library::TUNE_TABLE;

use super::request::{TuningDefaults, TuningRequest};

/// The placeholders of programs, which cannot be variables.
const BUILT_IN_PLACEHOLDERS: [&str; 5] = ["id", "host", "hosts", "peers", "here"];

/// Which of the scenario's faults a variant keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnFaults {
    /// Those that every seed has. The others are a search for bugs, and no timeout survives them all.
    Certain,
    None,
}

/// The directory of the variants, and what they have in common.
pub struct ScenarioFiles {
    pub dir: PathBuf,
    /// The name of the user's scenario.
    pub name: String,
    common: Table,
    /// For each fault of the scenario, whether every seed has it.
    is_certain: Vec<bool>,
    /// The placeholders that only the command line defines.
    pub added_variables: Vec<String>,
    pub runs_programs: bool,
}

impl ScenarioFiles {
    /// Creates a directory for `request` in `parent`. `written` has the keys of its scenario.
    pub fn create(
        parent: &Path,
        request: &TuningRequest,
        defaults: &TuningDefaults,
        written: &TomlDoc,
    ) -> Result<ScenarioFiles, Error> {
        let (name, like) = name_and_location(&request.scenario)?;
        let title = scalar(written, "title").unwrap_or(&name);
        let mut common = Table::new().set("title", title).set("like", like);
        if runs_programs(written) && written.get("computation").is_none() {
            // A timeout that ignores how long its program computes would be too short.
            common = common.set("computation", "charged");
        }
        if written.get("swarm.kinds_off").is_some() {
            common = common.set("swarm.kinds_off", "0%");
        }
        for (key, value) in &defaults.keys {
            common = match value {
                RawValue::One(text) => common.set(key, text.as_str()),
                RawValue::Many(texts) => common.set(key, Value::list(texts.clone())),
            };
        }
        let mut added_variables = Vec::new();
        for (name, value) in given_values(request).filter(|(name, _)| is_undefined(written, name)) {
            common = common.set(&format!("vars.{name}"), value);
            added_variables.push(name.to_string());
        }
        let is_certain = |index| {
            scalar(written, &format!("fault.{index}.chance")).is_none_or(|chance| chance == "100%")
        };

        // A later search must not rewrite a file that a printed command refers to.
        let TuningRequest { overrides, machine, bounds, disruptions, .. } = request;
        let own_keys = written.keys().map(|key| (key, written.get(key).map(|it| &it.value)));
        let own_keys: Vec<_> = own_keys.collect();
        let inputs =
            format!("{:?}", (common.to_toml(), own_keys, overrides, machine, bounds, disruptions));
        let dir = parent.join(format!("{name}-{}", &short_hash(inputs.as_bytes())[..8]));
        std::fs::create_dir_all(&dir).map_err(|why| Error::io(&dir, &why))?;
        Ok(ScenarioFiles {
            dir,
            name,
            common,
            is_certain: (0..written.count_tables("fault")).map(is_certain).collect(),
            added_variables,
            runs_programs: runs_programs(written),
        })
    }

    /// The name under which `--set` finds `name`. A new variable may have that of a key, such as `port`.
    pub(crate) fn qualify(&self, name: &str) -> String {
        let is_added = self.added_variables.iter().any(|added| added == name);
        if is_added { format!("vars.{name}") } else { name.into() }
    }

    /// The number of faults that every seed has.
    pub(crate) fn certain_fault_count(&self) -> usize {
        self.is_certain.iter().filter(|is_certain| **is_certain).count()
    }

    /// The number of faults that no variant has.
    pub(crate) fn random_fault_count(&self) -> usize {
        self.is_certain.len() - self.certain_fault_count()
    }

    /// A variant with some of the scenario's faults.
    pub fn variant(&self, kept: OwnFaults) -> Table {
        // The others keep their positions, to which `--set fault.N.KEY` refers.
        let entry = |is_certain: &bool| {
            let is_kept = *is_certain && kept == OwnFaults::Certain;
            Table::new().set("chance", if is_kept { "100%" } else { "0%" })
        };
        self.common.clone().append("fault", self.is_certain.iter().map(entry))
    }

    /// Writes a variant, and returns its path. `stem` must not be the name of a built-in scenario,
    /// because `like` prefers a file in the same directory.
    pub fn write(&self, stem: &str, variant: &Table) -> Result<String, Error> {
        let path = self.dir.join(format!("{stem}.toml"));
        write_atomically(&path, &variant.to_toml())?;
        Ok(relative_to_cwd(&path))
    }
}

/// The name of a scenario, and how a file in another directory refers to it.
fn name_and_location(scenario: &str) -> Result<(String, String), Error> {
    if !is_toml(scenario) {
        return Ok((scenario.into(), scenario.into()));
    }
    let path = Path::new(scenario);
    let absolute = std::path::absolute(path).map_err(|why| Error::io(path, &why))?;
    let stem = path.file_stem().unwrap_or_default();
    Ok((stem.display().to_string(), absolute.display().to_string()))
}

pub fn scalar<'a>(doc: &'a TomlDoc, key: &str) -> Option<&'a str> {
    match &doc.get(key)?.value {
        RawValue::One(text) => Some(text),
        RawValue::Many(_) => None,
    }
}

fn runs_programs(written: &TomlDoc) -> bool {
    written.get("cluster.program").is_some() || scalar(written, "cluster.node") == Some("program")
}

/// Each name that the command line gives a value. Cells override that of a derived or varied one.
fn given_values(request: &TuningRequest) -> impl Iterator<Item = (&str, &str)> {
    let derived = request.derivations.iter().map(|it| (it.name.as_str(), "1"));
    let varied = request.variation.iter().map(|it| (it.name.as_str(), it.values[0].as_str()));
    let set = request.overrides.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    derived.chain(varied).chain(set)
}

/// The names of the arguments `{name}` and `--flag={name}` in the scenario's commands. Elsewhere in an
/// argument, braces are more likely to be the program's own.
pub(crate) fn placeholder_arguments(written: &TomlDoc) -> impl Iterator<Item = &str> {
    let commands = written.keys().filter(|key| key.ends_with(".run"));
    let words = commands.filter_map(|key| scalar(written, key)).flat_map(str::split_whitespace);
    let values = words.filter_map(|word| word.trim_matches(['\'', '"']).rsplit('=').next());
    let is_name = |name: &&str| {
        name.starts_with(char::is_alphabetic)
            && name.chars().all(|it| it.is_alphanumeric() || it == '_')
    };
    values.filter_map(|value| value.strip_prefix('{')?.strip_suffix('}')).filter(is_name)
}

/// Whether the scenario has the placeholder `{name}`, but no value for it.
pub fn is_undefined(written: &TomlDoc, name: &str) -> bool {
    let placeholder = format!("{{{name}}}");
    let has_placeholder = |key: &str| match written.get(key).map(|item| &item.value) {
        Some(RawValue::One(text)) => text.contains(&placeholder),
        Some(RawValue::Many(texts)) => texts.iter().any(|text| text.contains(&placeholder)),
        None => false,
    };
    !BUILT_IN_PLACEHOLDERS.contains(&name)
        && ["vars".to_string(), format!("{TUNE_TABLE}.set.vars"), "cluster.group".into()]
            .iter()
            .all(|table| written.children(table).iter().all(|defined| defined != name))
        && written.keys().any(has_placeholder)
}
