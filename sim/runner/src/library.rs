//! Finds scenarios, profiles, studies and reports by name.
//!
//! Files are read from the nearest ancestor directory that contains `sim/scenarios` (or `scenarios`
//! in the registry's own home directory). If there is none, or it lacks a subdirectory such as
//! `studies`, the copies compiled into the program are used. Studies are in `studies`, next to
//! `scenarios`. The built-in profiles, such as `ssd_lan`, are available to every program.
//!
//! The `.toml` extension is case-insensitive; if two files differ only in its case, the lowercase
//! one wins. An argument with that extension is a path. A scenario's profile, the scenario that it
//! is `like`, and a study's scenario may be files next to the file that names them.

mod copy;
mod here;
mod incidents;
mod like;
pub mod machine;
mod omitted_keys;
mod references;
mod studies;
mod suites;
mod swarms;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use config::doc::{LocatedValue, Problem, RawValue, SettingsReader, TomlDoc};
use config::text::{self, ReadError, is_toml};
use host::settings::suggest_spelling;
pub use incidents::IncidentEntry;
use seed::registry::{EmbeddedFile, Registry, unknown_name_error};
use seed::scenario::{FULL_SCALE_TABLE, Scenario};
use suites::SUITES_DIR;
use util::Invalid;

use crate::builder::{Table, join_words};

/// Why a scenario could not be loaded.
#[derive(Debug)]
pub enum LoadError {
    /// The command line names something that does not exist.
    Usage(String),
    /// A file is invalid.
    Data(Vec<Problem>),
    /// A file cannot be read.
    Io(String),
}

/// A [`LoadError`] of a scenario, with the cases that a study attributes to a line of its file.
pub enum ScenarioError {
    UnknownName(String),
    /// A `--set` key, as it was given, matches no key of the scenario.
    UnknownKey {
        key: String,
        text: String,
    },
    /// A `--set` key, as it was given, matches a table or several keys.
    AmbiguousKey {
        key: String,
        text: String,
    },
    Other(LoadError),
}

impl From<LoadError> for ScenarioError {
    fn from(error: LoadError) -> ScenarioError {
        ScenarioError::Other(error)
    }
}

impl ScenarioError {
    pub fn into_load_error(self) -> LoadError {
        match self {
            ScenarioError::UnknownName(text) => LoadError::Usage(text),
            ScenarioError::UnknownKey { text, .. } | ScenarioError::AmbiguousKey { text, .. } => {
                LoadError::Usage(format!("--set: {text}"))
            }
            ScenarioError::Other(error) => error,
        }
    }
}

/// Loads scenarios, profiles, studies and reports by name.
pub struct Library {
    pub registry: &'static Registry,
    root: Option<PathBuf>,
    /// A scenario that has no text, with the name or path under which it is loaded.
    built: Option<(String, Table)>,
}

impl Library {
    /// Creates a library for the project that contains the current directory, searching upwards.
    pub fn discover(registry: &'static Registry) -> Library {
        let here = std::env::current_dir().ok();
        let root = here.as_deref().into_iter().flat_map(Path::ancestors);
        let scenarios = Path::new(registry.home()).join("scenarios");
        let root = root.map(Path::to_path_buf).find(|dir| dir.join(&scenarios).is_dir());
        Library { registry, root, built: None }
    }

    /// Creates a library that has only the files compiled into the program.
    pub fn builtin(registry: &'static Registry) -> Library {
        Library { registry, root: None, built: None }
    }

    /// A copy in which `name_or_path` is `scenario`.
    pub(crate) fn with_built(&self, name_or_path: &str, scenario: Table) -> Library {
        Library { root: self.root.clone(), built: Some((name_or_path.into(), scenario)), ..*self }
    }

    /// The project root, if one was found.
    pub fn root(&self) -> Option<&Path> {
        self.root.as_deref()
    }

    /// The `results` directory: in the project root, or in the registry's home directory if it sets
    /// one.
    pub fn results_dir(&self) -> Option<PathBuf> {
        self.root.as_ref().map(|root| root.join(self.registry.home).join("results"))
    }

    /// Returns a subdirectory of the registry's home directory, if it exists.
    fn subdirectory(&self, dir: &str) -> Option<PathBuf> {
        let dir = self.root.as_ref()?.join(self.registry.home()).join(dir);
        dir.is_dir().then_some(dir)
    }

    /// Maps each name in a subdirectory to its path, or to `None` if the file is compiled in.
    fn paths_by_name(
        &self,
        dir: &str,
        builtin: &[EmbeddedFile],
    ) -> BTreeMap<String, Option<PathBuf>> {
        let Some(dir) = self.subdirectory(dir) else {
            return builtin_files(builtin, dir).map(|(name, _)| (name.to_string(), None)).collect();
        };
        let paths = fs::read_dir(dir).into_iter().flatten().filter_map(|e| Some(e.ok()?.path()));
        let stem = |path: &Path| {
            text::strip_toml_extension(path.file_name()?.to_str()?).map(str::to_string)
        };
        let mut paths: Vec<PathBuf> = paths.collect();
        // Sort lowercase `.toml` last, because the last path for a name wins.
        paths.sort_by_key(|path| (path.extension().is_some_and(|e| e == "toml"), path.clone()));
        paths.into_iter().filter_map(|path| Some((stem(&path)?, Some(path)))).collect()
    }

    fn names_in(&self, dir: &str, builtin: &[EmbeddedFile]) -> Vec<String> {
        self.paths_by_name(dir, builtin).into_keys().collect()
    }

    /// Returns the names of all scenarios.
    pub fn scenario_names(&self) -> Vec<String> {
        self.names_in("scenarios", &self.registry.scenarios)
    }

    /// Returns the names of all published reports that have a layout.
    pub fn published_report_names(&self) -> Vec<String> {
        self.names_in("reports", &self.registry.documents)
    }

    /// Returns the file name and text of a report's layout.
    pub fn report_layout_text(&self, name: &str) -> Result<(String, String), LoadError> {
        self.read_named(
            "reports",
            &self.registry.documents,
            self.registry.lookup_published_report(name).0,
        )
    }

    /// The title of a report; `None` if its file cannot be read.
    pub fn report_title(&self, name: &str) -> Option<String> {
        read_title(self.report_layout_text(name))
    }

    /// The title of a scenario; `None` if its file cannot be read.
    pub fn scenario_title(&self, name: &str) -> Option<String> {
        read_title(self.read_named("scenarios", &self.registry.scenarios, name))
    }

    /// The node that a scenario runs. Unlike [`Self::load`], this does not validate the scenario, so
    /// its program need not be installed.
    pub fn node_of_scenario(&self, name_or_path: &str) -> Option<String> {
        let (_, doc) = self.scenario_doc(name_or_path).ok()?;
        let (mut doc, _) = self.resolve_inheritance(doc, name_or_path).ok()?;
        expand_program_shorthand(&mut doc);
        machine::scalar_value(&doc, "cluster.node")
    }

    /// The keys of a scenario as they are written, including inherited ones and [`TUNE_TABLE`].
    pub fn written_keys(&self, name_or_path: &str) -> Result<TomlDoc, LoadError> {
        let (file, mut doc) =
            self.scenario_doc(name_or_path).map_err(ScenarioError::into_load_error)?;
        doc.replace_in_values(HERE_PLACEHOLDER, &self.directory_of(name_or_path, &file)?);
        Ok(self.resolve_inheritance(doc, name_or_path)?.0)
    }

    /// Returns the names of all studies.
    pub fn study_names(&self) -> Vec<String> {
        self.names_in("studies", &self.registry.studies)
    }

    /// Returns whether this is the name of a study, or the path of a study file. A study file has
    /// the key `scenario`, which scenario files lack.
    pub fn is_study(&self, name_or_path: &str) -> bool {
        if !is_toml(name_or_path) {
            return self.study_names().iter().any(|name| name == name_or_path);
        }
        let doc = self
            .study_text(name_or_path)
            .ok()
            .and_then(|text| TomlDoc::parse(name_or_path, &text, "").ok());
        doc.is_some_and(|doc| doc.get("scenario").is_some())
    }

    /// The title of a study; `None` if its file cannot be read.
    pub fn study_title(&self, name: &str) -> Option<String> {
        read_title(self.read_named("studies", &self.registry.studies, name))
    }

    /// The text of a study's file.
    pub fn study_text(&self, name_or_path: &str) -> Result<String, LoadError> {
        Ok(self.read_study_file(name_or_path)?.2)
    }

    /// Returns the name, file name and text of a study.
    pub fn read_study_file(
        &self,
        name_or_path: &str,
    ) -> Result<(String, String, String), LoadError> {
        if is_toml(name_or_path) {
            let path = Path::new(name_or_path);
            let name = path.file_stem().and_then(|s| s.to_str()).unwrap_or("study");
            return Ok((name.to_string(), name_or_path.to_string(), read_text_file(path)?));
        }
        let (file, text) = self.read_named("studies", &self.registry.studies, name_or_path)?;
        Ok((name_or_path.to_string(), file, text))
    }

    /// Returns the file name and text of the entry `name` in a subdirectory.
    fn read_named(
        &self,
        dir: &str,
        builtin: &[EmbeddedFile],
        name: &str,
    ) -> Result<(String, String), LoadError> {
        let files = self.paths_by_name(dir, builtin);
        let Some(path) = files.get(name) else {
            let mut names: Vec<String> = files.into_keys().collect();
            if dir == "scenarios" {
                let incidents = self.names_in(INCIDENTS_DIR, builtin);
                for (nested, others) in
                    [(INCIDENTS_DIR, incidents), (SUITES_DIR, self.suite_file_names())]
                {
                    if others.iter().any(|other| other == name) {
                        return self.read_named(nested, builtin, name);
                    }
                    names.extend(others);
                }
            }
            let kind = if dir == "studies" { "study" } else { dir.trim_end_matches('s') };
            let local_file = Path::new(name).with_extension("toml");
            let hint = if local_file.is_file() {
                format!("; did you mean the file `{}`?", local_file.display())
            } else {
                unknown_name_hint(name, &names)
            };
            return Err(LoadError::Usage(format!("unknown {kind} `{name}`{hint}")));
        };
        let file = format!("{}/{dir}/{name}.toml", self.registry.home());
        let text = match path {
            Some(path) => read_text_file(path)?,
            None => builtin_files(builtin, dir)
                .find(|(n, _)| *n == name)
                .expect("the name is among the built-in files")
                .1
                .to_string(),
        };
        Ok((file, text))
    }

    /// Loads a scenario by name or path, and applies the `--set` values to it.
    pub fn load(
        &self,
        name_or_path: &str,
        sets: &[(String, String)],
    ) -> Result<Scenario, LoadError> {
        self.try_load(name_or_path, sets).map_err(ScenarioError::into_load_error)
    }

    /// The file name of a scenario, and its keys as they are written.
    fn scenario_doc(&self, name_or_path: &str) -> Result<(String, TomlDoc), ScenarioError> {
        let is_path = is_toml(name_or_path);
        if let Some((_, built)) = self.built.as_ref().filter(|(name, _)| name == name_or_path) {
            // Relative paths and `{here}` mean what they would in its file.
            let named = format!("{}/scenarios/{name_or_path}.toml", self.registry.home());
            let file = if is_path { name_or_path } else { &named };
            return Ok((file.into(), built.to_doc(file)));
        }
        let (file, text) = if is_path {
            (name_or_path.to_string(), read_text_file(Path::new(name_or_path))?)
        } else {
            let found = self.read_named("scenarios", &self.registry.scenarios, name_or_path);
            found.map_err(|error| match error {
                LoadError::Usage(text) => ScenarioError::UnknownName(text),
                other => other.into(),
            })?
        };
        let doc = TomlDoc::parse(&file, &text, "").map_err(LoadError::Data)?;
        Ok((file, doc))
    }

    /// Like [`Self::load`], with a more precise error.
    pub fn try_load(
        &self,
        name_or_path: &str,
        sets: &[(String, String)],
    ) -> Result<Scenario, ScenarioError> {
        let (file, mut doc) = self.scenario_doc(name_or_path)?;
        let stem = Path::new(name_or_path).file_stem().and_then(|s| s.to_str());
        let name = if is_toml(name_or_path) { stem.unwrap_or("scenario") } else { name_or_path };
        let here = self.directory_of(name_or_path, &file)?;
        doc.replace_in_values(HERE_PLACEHOLDER, &here);
        let variables = doc.children("vars");
        let (mut doc, mut directories) = self.resolve_inheritance(doc, name_or_path)?;
        directories.push(here.clone());
        // `--set` may replace a value that uses a variable.
        let as_written = doc.clone();
        doc.remove(TUNE_TABLE);
        expand_program_shorthand(&mut doc);
        for (key, value) in sets {
            match key.as_str() {
                "profile" => doc.set(key, value),
                name if machine::MEASURED_COSTS_SET_KEYS.contains(&name) => {
                    doc.set("profile.measured", value)
                }
                _ => {}
            }
        }
        self.add_profile_to_doc(&mut doc)?;
        let mut full = doc.clone();
        full.overlay_table_on_root(FULL_SCALE_TABLE);
        full.set("scale", "1");
        if doc.has_table(FULL_SCALE_TABLE) {
            // Report errors in `[full]` even if full scale was not requested.
            references::read(name, full.clone(), self.registry)?;
            let model_scale = machine::scalar_value(&doc, "scale").unwrap_or_default();
            for (_, scale) in sets.iter().filter(|(key, _)| key == "scale") {
                if *scale != "1" && *scale != model_scale {
                    let text = format!(
                        "--set: scale must be {model_scale} (this scaled model) or 1 (the full-scale \
                         system)"
                    );
                    return Err(LoadError::Usage(text).into());
                }
            }
            if sets.iter().any(|(key, scale)| key == "scale" && scale == "1") {
                doc = full;
            }
        }
        let read = |doc: &TomlDoc| {
            let mut scenario =
                references::read(name, here::quote_directories(doc, &directories), self.registry)?;
            variables::reject_unused(&variables, &as_written, &scenario)?;
            if let Some(fix) = scenario.shows.as_mut().and_then(|shows| shows.cure.as_mut()) {
                prefer_sibling_file(name_or_path, fix);
            }
            Ok(scenario)
        };
        if sets.is_empty() {
            return read(&doc);
        }
        let original = doc.clone();
        let known: Vec<String> = match read(&doc) {
            Ok(base) => base.effective.into_iter().map(|setting| setting.key).collect(),
            // The new values may be what the scenario lacks, such as the path of its program.
            Err(_) => doc.keys().map(String::from).collect(),
        };
        let known: Vec<&str> = known.iter().map(String::as_str).collect();
        for (key, value) in sets {
            let key = resolve_set_key(key, &known)
                .or_else(|unknown| self.resolve_cost_key(key).ok_or(unknown))
                .or_else(|unknown| self.resolve_unset_node_key(&doc, key, &known).ok_or(unknown))
                .or_else(|error| match error {
                    ScenarioError::UnknownKey { .. } => {
                        let omitted = omitted_keys::of(&doc, self.registry);
                        let all = known.iter().copied().chain(omitted.iter().map(String::as_str));
                        resolve_set_key(key, &Vec::from_iter(BTreeSet::from_iter(all)))
                    }
                    other => Err(other),
                });
            // An error in the file may be the reason why the key is unknown.
            let key = key.map_err(|unknown| read(&original).err().unwrap_or(unknown))?;
            let value = &value.replace(HERE_PLACEHOLDER, &here);
            omitted_keys::add_if_list(&mut doc, &key);
            doc.set(&key, value);
            // The shorthand has already been expanded.
            if key == "cluster.program" {
                doc.set("cluster.config.run", value);
            }
        }
        read(&doc)
    }

    /// Resolves a `--set` key to a setting of the node that has no value, and so is not in `known`.
    fn resolve_unset_node_key(&self, doc: &TomlDoc, key: &str, known: &[&str]) -> Option<String> {
        let node = self.registry.node(&machine::scalar_value(doc, "cluster.node")?)?;
        let name = key.rsplit('.').next()?;
        node.fields.iter().find(|field| field.name == name)?;
        let in_config = format!("cluster.config.{name}");
        let is_in_group = key.strip_prefix("cluster.group.").is_some_and(|rest| {
            rest.split_once('.')
                .is_some_and(|(group, _)| doc.has_table(&format!("cluster.group.{group}")))
        });
        let is_ambiguous =
            key == name && known.iter().any(|other| other.ends_with(&format!(".{name}")));
        if is_in_group {
            return Some(key.to_string());
        }
        (!is_ambiguous && in_config.ends_with(key)).then_some(in_config)
    }

    /// The absolute path of the directory of a scenario's `file`.
    fn directory_of(&self, name_or_path: &str, file: &str) -> Result<String, LoadError> {
        let directory = Path::new(file).parent().filter(|dir| !dir.as_os_str().is_empty());
        let directory = directory.unwrap_or(Path::new("."));
        let directory = match self.root() {
            _ if is_toml(name_or_path) => directory.to_path_buf(),
            _ if directory.ends_with(SUITES_DIR) => self.suites_directory()?,
            root => root.unwrap_or(Path::new("")).join(directory),
        };
        // Programs may not see the directory that `..` leaves.
        let goes_up = directory.iter().any(|name| name == "..");
        let directory =
            if goes_up { directory.canonicalize() } else { std::path::absolute(directory) };
        Ok(directory.unwrap_or_default().display().to_string())
    }
}

/// The directory in `WAVETANK_STATE`, unless that is unset or empty.
pub(crate) fn configured_state_dir() -> Option<PathBuf> {
    std::path::absolute(std::env::var_os("WAVETANK_STATE")?).ok()
}

/// The directory of scenarios that recreate published incidents. They are loaded by name like any
/// other, but `sweep all` skips them.
const INCIDENTS_DIR: &str = "scenarios/incidents";

/// Returns the built-in files of a directory. The names of built-in files in a nested directory
/// have that directory as a prefix.
fn builtin_files<'a>(
    builtin: &'a [EmbeddedFile],
    dir: &'a str,
) -> impl Iterator<Item = EmbeddedFile> + 'a {
    let inner = dir.split_once('/').map_or("", |(_, inner)| inner);
    builtin.iter().filter_map(move |(path, text)| {
        let (prefix, name) = path.split_once('/').unwrap_or(("", path));
        (prefix == inner).then_some((name, *text))
    })
}

/// The table with a scenario's defaults for `tune`. It does not affect a run.
pub const TUNE_TABLE: &str = "tune";

/// The placeholder in a scenario's values that expands to the directory of its file.
const HERE_PLACEHOLDER: &str = "{here}";

/// Expands `cluster.program`, a shorthand for the node that runs a command. Its value is a command
/// line or a list of arguments.
fn expand_program_shorthand(doc: &mut TomlDoc) {
    let Some(LocatedValue { value, place }) = doc.get("cluster.program").cloned() else { return };
    let line = match value {
        RawValue::One(line) => line,
        RawValue::Many(words) => join_words(words),
    };
    for (key, text) in [("cluster.node", "program"), ("cluster.config.run", &line)] {
        doc.set_if_absent(
            key,
            LocatedValue { value: RawValue::One(text.to_string()), place: place.clone() },
        );
    }
}

/// Returns the `title` of a file that was loaded as its name and text.
fn read_title(loaded: Result<(String, String), LoadError>) -> Option<String> {
    let (file, text) = loaded.ok()?;
    machine::scalar_value(&TomlDoc::parse(&file, &text, "").ok()?, "title")
}

/// If `path` is a TOML file and a file for `name` exists next to it, replaces `name` with that
/// file's path.
pub fn prefer_sibling_file(path: &str, name: &mut String) {
    let other = if is_toml(name) { name.clone() } else { format!("{name}.toml") };
    let file = Path::new(path).with_file_name(other);
    if is_toml(path) && file.is_file() {
        *name = file.display().to_string();
    }
}

/// Returns the suggestion to append to an unknown name: the names that it is a prefix of, or else
/// the closest name, or else all names.
fn unknown_name_hint(name: &str, names: &[String]) -> String {
    let has_prefix = |n: &&str| !name.is_empty() && n.starts_with(name);
    let completions: Vec<&str> = names.iter().map(String::as_str).filter(has_prefix).collect();
    let near = match completions[..] {
        [] => suggest_spelling(name, names.iter().map(String::as_str)),
        [one] => Some(one),
        _ => return format!("; names with that prefix: {}", completions.join(", ")),
    };
    match near {
        Some(near) => format!("; did you mean `{near}`?"),
        None if name.contains('/') && !is_toml(name) => {
            "; a file path must end in .toml".to_string()
        }
        None if names.is_empty() => "; none are defined".to_string(),
        None if names.len() > LISTED_NAMES_MAX => "; `list` shows all names".to_string(),
        None => format!("; expected one of: {}", names.join(", ")),
    }
}

/// Returns an error at the location of `key`, or else of its table.
pub fn error_at_key(doc: &TomlDoc, key: &str, text: impl Into<String>) -> LoadError {
    let mut reader = SettingsReader::new(doc);
    reader.add_problem(key, text);
    LoadError::Data(reader.problems)
}

fn read_text_file(path: &Path) -> Result<String, LoadError> {
    text::read_text_file(path).map_err(|error| match error {
        ReadError::Io(text) => LoadError::Io(text),
        ReadError::Data(problem) => LoadError::Data(vec![problem]),
    })
}

/// The largest number of scenarios, studies or profiles that an error lists.
const LISTED_NAMES_MAX: usize = 40;

/// The largest number of keys that an error about `--set` lists.
const LISTED_KEYS_MAX: usize = 8;

/// Resolves a `--set` key to a full key: an exact match, the `value` of a profile constant, or the
/// only key with that suffix.
fn resolve_set_key(key: &str, known: &[&str]) -> Result<String, ScenarioError> {
    let constant = format!("{key}.value");
    if let Some(exact) = known.iter().find(|k| **k == key || **k == constant) {
        return Ok((*exact).to_string());
    }
    let suffixes = [format!(".{key}"), format!(".{constant}")];
    let mut matching: Vec<&&str> =
        known.iter().filter(|k| suffixes.iter().any(|t| k.ends_with(t))).collect();
    // Every profile constant has a `value` key, so a bare `value` refers only to a workload's.
    matching.retain(|k| key != "value" || !k.starts_with("profile."));
    // A fixed value overrides a random choice of the same setting.
    let in_config = format!("cluster.config.{key}");
    if matching.iter().any(|k| **k == in_config) {
        matching.retain(|k| k.strip_prefix("cluster.draw.") != Some(key));
    }
    let table = format!("{key}.");
    let children: Vec<&str> = known.iter().filter(|k| k.starts_with(&table)).copied().collect();
    // A bare `weight` may be an unset key of the user's node.
    let optional = seed::scenario::optional_key_names().find(|k| {
        let has_suffix = suffixes.iter().any(|suffix| k.ends_with(suffix));
        let is_constant = key == "value" && k.starts_with("profile.");
        k == key || *k == constant || (has_suffix && !is_constant && !k.starts_with("ci."))
    });
    match matching.as_slice() {
        [] if let Some(optional) = optional => Ok(optional),
        [one] => Ok((**one).to_string()),
        [] if (1..=LISTED_KEYS_MAX).contains(&children.len()) => {
            let keys = children.join(", ");
            let text = format!("`{key}` is a table, not a value; set one of its keys: {keys}");
            Err(ScenarioError::AmbiguousKey { key: key.to_string(), text })
        }
        [] => {
            let last =
                |k: &str| k.trim_end_matches(".value").rsplit('.').next().map(str::to_string);
            let lasts: Vec<String> = known.iter().filter_map(|k| last(k)).collect();
            let all = known.iter().copied().chain(lasts.iter().map(String::as_str));
            let unknown = unknown_name_error("key", key, all);
            let text = format!("{unknown} (`show` lists all keys)");
            Err(ScenarioError::UnknownKey { key: key.to_string(), text })
        }
        many => {
            let listed: Vec<&str> = many.iter().take(LISTED_KEYS_MAX).map(|k| **k).collect();
            let mut text = format!("`{key}` is ambiguous; use {}", listed.join(" or "));
            if many.len() > listed.len() {
                text += &format!(" ({} keys match; `show` lists all keys)", many.len());
            }
            Err(ScenarioError::AmbiguousKey { key: key.to_string(), text })
        }
    }
}

/// Returns the full key that `--set` resolves `key` to.
pub fn find_set_key(scenario: &Scenario, key: &str) -> Result<String, Invalid> {
    let known: Vec<&str> = scenario.effective.iter().map(|e| e.key.as_str()).collect();
    Ok(resolve_set_key(key, &known).map_err(|error| match error {
        ScenarioError::UnknownKey { text, .. } | ScenarioError::AmbiguousKey { text, .. } => text,
        _ => unreachable!("resolving a key reads no file"),
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files are created in varying order, because the order of directory listings is
    /// unspecified.
    #[test]
    fn lowercase_extension_takes_precedence() {
        let root = std::env::temp_dir().join(format!("wavetank-words-{}", std::process::id()));
        let registry = seed::run::leak(Registry::default());
        let dir = root.join(registry.home()).join("scenarios");
        fs::create_dir_all(&dir).unwrap();
        let extensions = ["toml", "TOML", "Toml", "tomL"];
        for n in 0..32 {
            for i in 0..extensions.len() {
                let extension = extensions[(i + n) % extensions.len()];
                fs::write(dir.join(format!("mine{n}.{extension}")), extension).unwrap();
            }
        }
        fs::write(dir.join("loud.TOML"), "TOML").unwrap();
        let library = Library { registry, root: Some(root.clone()), built: None };
        let text = |name: &str| library.read_named("scenarios", &[], name).unwrap().1;
        assert!((0..32).all(|n| text(&format!("mine{n}")) == "toml"));
        assert_eq!((text("loud").as_str(), library.scenario_names().len()), ("TOML", 33));
        fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn hint_suggests_completions_and_close_matches() {
        let names = ["fast_path_loses", "leader_crash", "leader_crash_elects"].map(str::to_string);
        assert_eq!(unknown_name_hint("fast", &names), "; did you mean `fast_path_loses`?");
        let both = "; names with that prefix: leader_crash, leader_crash_elects";
        assert_eq!(unknown_name_hint("leader", &names), both);
        assert_eq!(unknown_name_hint("laeder_crash", &names), "; did you mean `leader_crash`?");
        assert!(unknown_name_hint("", &names).starts_with("; expected one of: "));
        assert_eq!(unknown_name_hint("dir/mine.txt", &names), "; a file path must end in .toml");
    }
}
