//! Parses a TOML file into a flat list of dotted keys, each with its source location.
//!
//! Scenario, profile, plan and node files are all read this way. The list supports `--set`, `show`,
//! and errors that give the file, line, column, key and a spelling suggestion. The `text` module
//! decodes a file's bytes. Size and nesting depth are limited before parsing, and the format cannot
//! include other files or read the environment.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use host::settings::{SettingField, Settings, suggest_spelling};
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use util::{Invalid, invalid};

use crate::text::LineIndex;

pub use crate::problem::Problem;
pub use crate::text::FILE_MAX;

const NESTING_DEPTH_MAX: usize = 32;
/// The location of a value from the command line.
pub(crate) const SET_FLAG_PLACE: &str = "--set";

/// A raw value, before it is parsed as a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RawValue {
    /// A string, number or boolean, as text.
    One(String),
    /// A list of strings, numbers or booleans, as text.
    Many(Vec<String>),
}

/// A value and its source location.
#[derive(Clone, Debug)]
pub struct LocatedValue {
    /// The value.
    pub value: RawValue,
    /// `file:line:column` of the value, or `--set`.
    pub place: String,
}

/// A parsed TOML file, flattened to dotted keys.
#[derive(Clone, Debug, Default)]
pub struct TomlDoc {
    pub items: BTreeMap<String, LocatedValue>,
    pub(crate) table_locations: BTreeMap<String, String>,
}

impl TomlDoc {
    /// Parses `text`, the contents of `file`, and prepends `prefix` to every key.
    pub fn parse(file: &str, text: &str, prefix: &str) -> Result<TomlDoc, Vec<Problem>> {
        let problem = |location: String, text: String| {
            vec![Problem { place: location, key: String::new(), text }]
        };
        if text.len() > FILE_MAX {
            let size = format!("too large ({} bytes); the limit is {FILE_MAX} bytes", text.len());
            return Err(problem(file.to_string(), size));
        }
        // The parser recurses on brackets, so check the nesting depth first.
        let line_index = LineIndex::new(file, text);
        if let Some(at) = find_excess_nesting(text) {
            return Err(problem(
                line_index.format_location(at),
                format!("nested deeper than {NESTING_DEPTH_MAX}"),
            ));
        }
        let table = DeTable::parse(text).map_err(|e| {
            let at = e.span().map_or(0, |s| s.start);
            problem(line_index.format_location(at), e.message().to_string())
        })?;
        let mut flattener =
            TomlFlattener { line_index, doc: TomlDoc::default(), problems: Vec::new() };
        flattener.flatten_table(prefix, table.get_ref(), 0);
        if flattener.problems.is_empty() { Ok(flattener.doc) } else { Err(flattener.problems) }
    }

    /// Adds all keys of `other`, overwriting existing ones.
    pub fn merge(&mut self, other: TomlDoc) {
        self.items.extend(other.items);
        self.table_locations.extend(other.table_locations);
    }

    /// Removes a key, or a table and everything in it.
    pub fn remove(&mut self, path: &str) {
        let prefix = format!("{path}.");
        self.items.retain(|key, _| key != path && !key.starts_with(&prefix));
        self.table_locations.retain(|key, _| key != path && !key.starts_with(&prefix));
    }

    /// Moves a table and everything in it to another path.
    pub fn move_table(&mut self, from: &str, to: &str) {
        let moved = |key: String| match key.strip_prefix(from) {
            Some(rest) if rest.is_empty() || rest.starts_with('.') => format!("{to}{rest}"),
            _ => key,
        };
        let TomlDoc { items, table_locations } = std::mem::take(self);
        self.items.extend(items.into_iter().map(|(key, item)| (moved(key), item)));
        self.table_locations.extend(table_locations.into_iter().map(|(key, at)| (moved(key), at)));
    }

    /// Uses `other` as a fallback: copies each of its tables that this document lacks. A table that
    /// both have is not merged. Keys directly in the table `top` are never copied.
    pub fn add_missing_tables(&mut self, other: TomlDoc, top: &str) {
        let table = |key: &str| key.rsplit_once('.').map_or("", |(up, _)| up).to_string();
        let tables = &self.table_locations;
        let missing = |key: &str| table(key) != top && !tables.contains_key(&table(key));
        let items: Vec<_> = other.items.into_iter().filter(|(key, _)| missing(key)).collect();
        self.items.extend(items);
        for (path, location) in other.table_locations {
            self.table_locations.entry(path).or_insert(location);
        }
    }

    /// Sets a key from the command line. A list is written `a,b`.
    pub fn set(&mut self, key: &str, text: &str) {
        let many =
            matches!(self.items.get(key), Some(LocatedValue { value: RawValue::Many(_), .. }));
        let value = if many {
            RawValue::Many(text.split(',').map(|s| s.trim().to_string()).collect())
        } else {
            RawValue::One(text.to_string())
        };
        self.items
            .insert(key.to_string(), LocatedValue { value, place: SET_FLAG_PLACE.to_string() });
    }

    /// Replaces every occurrence of `word` in all values with `text`.
    pub fn replace_in_values(&mut self, word: &str, text: &str) {
        for item in self.items.values_mut() {
            match &mut item.value {
                RawValue::One(value) => *value = value.replace(word, text),
                RawValue::Many(values) => {
                    values.iter_mut().for_each(|value| *value = value.replace(word, text))
                }
            }
        }
    }

    /// Sets `key` to a derived value, unless it is already set.
    pub fn set_if_absent(&mut self, key: &str, item: LocatedValue) {
        self.items.entry(key.to_string()).or_insert(item);
    }

    /// Copies every key under `table` to the top level, so that `table.a.b` overrides `a.b`.
    pub fn overlay_table_on_root(&mut self, table: &str) {
        let prefix = format!("{table}.");
        let below = self
            .items
            .iter()
            .filter_map(|(key, item)| Some((key.strip_prefix(&prefix)?.to_string(), item.clone())));
        let overrides: Vec<_> = below.collect();
        self.items.extend(overrides);
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&LocatedValue> {
        self.items.get(key)
    }

    /// Returns whether the document contains the table `path`, explicitly or through a key under
    /// it.
    pub fn has_table(&self, path: &str) -> bool {
        self.table_locations.contains_key(path)
    }

    /// All keys.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.items.keys().map(String::as_str)
    }

    /// Returns the sorted names of the keys and tables directly under `path`.
    pub fn children(&self, path: &str) -> Vec<String> {
        let prefix = format!("{path}.");
        let below =
            keys_after(&self.items, &prefix).chain(keys_after(&self.table_locations, &prefix));
        let names: BTreeSet<&str> = below.filter_map(|rest| rest.split('.').next()).collect();
        names.into_iter().map(str::to_string).collect()
    }

    /// Returns the number of `[[path]]` tables.
    pub fn count_tables(&self, path: &str) -> usize {
        (0..).take_while(|i| self.table_locations.contains_key(&format!("{path}.{i}"))).count()
    }

    /// Returns the source location of `key`, or else of its nearest enclosing table.
    fn location_of(&self, key: &str) -> String {
        let ancestors = std::iter::successors(Some(key), |path| Some(path.rsplit_once('.')?.0));
        let location = |path| {
            self.items.get(path).map(|i| &i.place).or_else(|| self.table_locations.get(path))
        };
        ancestors.chain([""]).find_map(location).cloned().unwrap_or_default()
    }
}

/// The keys of `map` that start with `prefix`, without it.
fn keys_after<'a, T>(map: &'a BTreeMap<String, T>, prefix: &str) -> impl Iterator<Item = &'a str> {
    map.range(prefix.to_string()..).map_while(move |(key, _)| key.strip_prefix(prefix))
}

/// Returns the offset at which brackets nest deeper than `NESTING_DEPTH_MAX`, if they do. Ignores
/// strings and comments.
fn find_excess_nesting(text: &str) -> Option<usize> {
    let mut depth = 0usize;
    let mut in_string: Option<&str> = None;
    let mut i = 0;
    let bytes = text.as_bytes();
    while i < bytes.len() {
        let rest = &text.as_bytes()[i..];
        if let Some(end) = in_string {
            if end.starts_with('"') && bytes[i] == b'\\' {
                i += 2;
                continue;
            }
            if rest.starts_with(end.as_bytes()) || (end.len() == 1 && bytes[i] == b'\n') {
                i += end.len();
                in_string = None;
                continue;
            }
            i += 1;
            continue;
        }
        match bytes[i] {
            b'"' | b'\'' => {
                let quote = if bytes[i] == b'"' { ("\"\"\"", "\"") } else { ("'''", "'") };
                let delimiter =
                    if rest.starts_with(quote.0.as_bytes()) { quote.0 } else { quote.1 };
                in_string = Some(delimiter);
                i += delimiter.len();
                continue;
            }
            b'#' => {
                while i < bytes.len() && bytes[i] != b'\n' {
                    i += 1;
                }
                continue;
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > NESTING_DEPTH_MAX {
            return Some(i);
        }
        i += 1;
    }
    None
}

struct TomlFlattener<'a> {
    line_index: LineIndex<'a>,
    doc: TomlDoc,
    problems: Vec<Problem>,
}

impl TomlFlattener<'_> {
    fn flatten_table(&mut self, path: &str, table: &DeTable<'_>, at: usize) {
        let location = self.line_index.format_location(at);
        self.doc.table_locations.insert(path.to_string(), location);
        for (key, value) in table.iter() {
            let name = key.get_ref();
            let dotted = if path.is_empty() { name.to_string() } else { format!("{path}.{name}") };
            self.flatten_value(&dotted, value, key.span().start);
        }
    }

    fn flatten_value(&mut self, path: &str, value: &Spanned<DeValue<'_>>, key_at: usize) {
        let at = value.span().start;
        match value.get_ref() {
            DeValue::Table(table) => self.flatten_table(path, table, key_at),
            DeValue::Array(array) if array.iter().any(|v| is_table_or_array(v.get_ref())) => {
                for (i, element) in array.iter().enumerate() {
                    self.flatten_value(&format!("{path}.{i}"), element, element.span().start);
                }
            }
            DeValue::Array(array) => {
                let mut many = Vec::new();
                for element in array.iter() {
                    match scalar_to_string(element.get_ref()) {
                        Some(text) => many.push(text),
                        None => {
                            self.reject_value_type(path, element.span().start, element.get_ref())
                        }
                    }
                }
                self.insert_value(path, RawValue::Many(many), at);
            }
            // Anywhere else a date is a mistake, which a message about units would hide.
            DeValue::Datetime(time) if path.rsplit('.').next() == Some("date") => {
                self.insert_value(path, RawValue::One(time.to_string()), at);
            }
            other => match scalar_to_string(other) {
                Some(text) => self.insert_value(path, RawValue::One(text), at),
                None => self.reject_value_type(path, at, other),
            },
        }
    }

    fn insert_value(&mut self, path: &str, value: RawValue, at: usize) {
        let location = self.line_index.format_location(at);
        self.doc.items.insert(path.to_string(), LocatedValue { value, place: location });
    }

    fn reject_value_type(&mut self, path: &str, at: usize, value: &DeValue<'_>) {
        self.problems.push(Problem {
            place: self.line_index.format_location(at),
            key: path.to_string(),
            text: format!("a value of type {} is not supported here", value.type_str()),
        });
    }
}

/// Returns whether `value` is a table or an array. A list that contains one is flattened by index.
fn is_table_or_array(value: &DeValue<'_>) -> bool {
    value.is_table() || value.is_array()
}

fn scalar_to_string(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(s) => Some(s.to_string()),
        DeValue::Integer(n) if n.radix() == 10 => Some(n.as_str().to_string()),
        DeValue::Float(n) => Some(n.as_str().to_string()),
        DeValue::Boolean(b) => Some(b.to_string()),
        _ => None,
    }
}

/// The effective value of a setting, as printed by `show`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveSetting {
    /// The dotted key.
    pub key: String,
    /// The value as text.
    pub value: String,
    /// `file:line:column`, `--set` or `default`.
    pub origin: String,
}

/// Reads a document section by section. Keys that are never read are reported as unknown.
pub struct SettingsReader<'a> {
    /// The document.
    pub doc: &'a TomlDoc,
    valid_keys_by_section: BTreeMap<String, Vec<String>>,
    consumed_keys: BTreeSet<String>,
    /// The errors found so far.
    pub problems: Vec<Problem>,
    /// The effective values of the settings read so far.
    pub effective: Vec<EffectiveSetting>,
}

impl<'a> SettingsReader<'a> {
    /// Creates a reader for `doc`.
    pub fn new(doc: &'a TomlDoc) -> SettingsReader<'a> {
        SettingsReader {
            doc,
            valid_keys_by_section: BTreeMap::new(),
            consumed_keys: BTreeSet::new(),
            problems: Vec::new(),
            effective: Vec::new(),
        }
    }

    /// Records an error at the location of `key`.
    pub fn add_problem(&mut self, key: &str, text: impl Into<String>) {
        let location = self.doc.location_of(key);
        self.problems.push(Problem { place: location, key: key.to_string(), text: text.into() });
    }

    /// Declares `name` as a valid key in `section`, and returns its dotted key.
    pub fn declare_key(&mut self, section: &str, name: &str) -> String {
        self.valid_keys_by_section.entry(section.to_string()).or_default().push(name.to_string());
        let key = if section.is_empty() { name.to_string() } else { format!("{section}.{name}") };
        self.consumed_keys.insert(key.clone());
        key
    }

    /// Returns the number of `[[name]]` tables, and declares `name` as a valid top-level key, so
    /// that it is suggested for a misspelt table even if there is none.
    pub fn declare_and_count_tables(&mut self, name: &str) -> usize {
        self.valid_keys_by_section.entry(String::new()).or_default().push(name.to_string());
        self.doc.count_tables(name)
    }

    /// Reads a single value, if the key is set.
    pub fn read_scalar(&mut self, section: &str, name: &str) -> Option<String> {
        let key = self.declare_key(section, name);
        match self.doc.get(&key).map(|i| i.value.clone()) {
            Some(RawValue::One(text)) => Some(text),
            Some(RawValue::Many(_)) => {
                self.add_problem(&key, "expected a single value, not a list");
                None
            }
            None => None,
        }
    }

    /// Reads a list. Returns an empty list if the key is not set.
    pub fn read_list(&mut self, section: &str, name: &str) -> Vec<String> {
        let key = self.declare_key(section, name);
        let item = self.doc.get(&key).cloned();
        let list = match &item {
            Some(LocatedValue { value: RawValue::Many(list), .. }) => list.clone(),
            Some(LocatedValue { value: RawValue::One(one), .. }) => vec![one.clone()],
            None => return Vec::new(),
        };
        let origin = item.map_or_else(String::new, |i| i.place);
        self.effective.push(EffectiveSetting { key, value: list.join(", "), origin });
        list
    }

    /// Reads a settings struct from `section`. `suffix` is appended to each key (`.value` in
    /// profiles).
    pub fn read_settings<S: Settings>(&mut self, section: &str, suffix: &str) -> S {
        let mut out = S::default();
        let fields = S::fields();
        self.read_fields(section, suffix, &fields, &mut |name, text| out.set(name, text));
        out
    }

    /// Reads `fields` from `section`, and calls `set` with the name and value of each field that is
    /// present.
    pub fn read_fields(
        &mut self,
        section: &str,
        suffix: &str,
        fields: &[SettingField],
        set: &mut dyn FnMut(&str, &str) -> Result<(), Invalid>,
    ) {
        for field in fields {
            let key = self.declare_key(section, field.name);
            let key = format!("{key}{suffix}");
            self.consumed_keys.insert(key.clone());
            let Some(item) = self.doc.get(&key).cloned() else {
                if !field.default.is_empty() {
                    let value = field.default.to_string();
                    let origin = "default".to_string();
                    self.effective.push(EffectiveSetting { key, value, origin });
                }
                continue;
            };
            let text = match &item.value {
                RawValue::One(text) => text.clone(),
                RawValue::Many(_) => {
                    self.add_problem(&key, format!("expected a single {}, not a list", field.kind));
                    continue;
                }
            };
            if let Err(why) = set(field.name, &text) {
                // A `Setting` returns only text, which may already state the range.
                let range = field.allowed.replace("..", " to ");
                let is_complete = field.kind == "word" || why.contains(&range);
                let text = if is_complete { why } else { invalid!("{why} (allowed: {range})") };
                self.add_problem(&key, text);
            }
            self.effective.push(EffectiveSetting { key, value: text, origin: item.place });
        }
    }

    /// Adds the value of `key`, if it is set, to the effective values.
    pub fn record_effective(&mut self, key: &str) {
        if let Some(LocatedValue { value: RawValue::One(value), place }) =
            self.doc.get(key).cloned()
        {
            self.effective.push(EffectiveSetting { key: key.to_string(), value, origin: place });
        }
    }

    /// If the document does not set `key`, which has been read, gives it another default and returns
    /// true.
    pub fn replace_default(&mut self, key: &str, value: &str, origin: &str) -> bool {
        let is_unset = self.doc.get(key).is_none();
        if let Some(setting) = self.effective.iter_mut().rfind(|it| is_unset && it.key == key) {
            setting.value = value.to_string();
            setting.origin = origin.to_string();
        }
        is_unset
    }

    /// Accepts every key under `path`, so that none is reported as unknown.
    pub fn accept_below(&mut self, path: &str) {
        let prefix = format!("{path}.");
        let keys = keys_after(&self.doc.items, &prefix).map(|rest| format!("{prefix}{rest}"));
        self.consumed_keys.extend(keys);
        self.declare_key("", path);
    }

    /// Reports every key that was not read as unknown, and suggests the closest valid key.
    pub fn finish(&mut self) {
        let unknown: Vec<String> = self
            .doc
            .keys()
            .filter(|k| !self.consumed_keys.contains(*k))
            .map(str::to_string)
            .collect();
        let mut reported = BTreeSet::new();
        // Many unknown keys can lead to a section that has many others below it.
        let mut valid_by_section = BTreeMap::<String, Rc<[String]>>::new();
        for key in unknown {
            let mut valid_keys = |section: &str| {
                let entry = valid_by_section.entry(section.to_string());
                entry.or_insert_with(|| self.valid_keys(section).into()).clone()
            };
            let (mut section, mut name) = key.rsplit_once('.').unwrap_or(("", &key));
            let mut known = valid_keys(section);
            // If the section has no valid keys, the section name itself is misspelt. Report it only
            // once.
            while known.is_empty() && !section.is_empty() {
                (section, name) = section.rsplit_once('.').unwrap_or(("", section));
                known = valid_keys(section);
            }
            if !reported.insert((section.to_string(), name.to_string())) {
                continue;
            }
            let hint = match suggest_spelling(name, known.iter().map(String::as_str)) {
                Some(near) => format!("unknown key; did you mean `{near}`?"),
                None if known.is_empty() => "unknown key".to_string(),
                None => format!("unknown key; valid keys here: {}", known.join(", ")),
            };
            // For a misspelt table, point at its header rather than at the first key inside it.
            let path = if section.is_empty() { name.into() } else { format!("{section}.{name}") };
            let header = [format!("{path}.0"), path.clone()]
                .iter()
                .find_map(|table| self.doc.table_locations.get(table));
            match header {
                Some(header) => {
                    self.problems.push(Problem { place: header.clone(), key: path, text: hint })
                }
                None => self.add_problem(&key, hint),
            }
        }
    }

    fn valid_keys(&self, section: &str) -> Vec<String> {
        let mut known = self.valid_keys_by_section.get(section).cloned().unwrap_or_default();
        let prefix = if section.is_empty() { String::new() } else { format!("{section}.") };
        for rest in keys_after(&self.valid_keys_by_section, &prefix).filter(|it| !it.is_empty()) {
            known.extend(rest.split('.').next().map(str::to_string));
        }
        known.sort();
        known.dedup();
        known
    }
}

#[cfg(test)]
#[path = "doc_tests.rs"]
mod tests;

/// Whether the `place` of a value or a problem is the command line rather than a file.
pub fn is_set_by_flag(place: &str) -> bool {
    place == SET_FLAG_PLACE
}

/// Reads the `fields` of `S` that `section` sets. The others are not listed among the effective values.
pub fn read_if_present<S: Settings>(
    reader: &mut SettingsReader<'_>,
    section: &str,
    suffix: &str,
    mut fields: Vec<SettingField>,
) -> S {
    fields.iter_mut().for_each(|field| field.default = "");
    let mut settings = S::default();
    reader.read_fields(section, suffix, &fields, &mut |name, text| settings.set(name, text));
    settings
}

/// Adds the empty table `path` to `doc`.
pub fn add_table(doc: &mut TomlDoc, path: &str, place: &str) {
    doc.table_locations.insert(path.into(), place.into());
}

/// Copies the table `from` of `source`, with its locations, to the path `to` of `target`.
pub fn copy_table(source: &TomlDoc, from: &str, target: &mut TomlDoc, to: &str) {
    let moved = |key: &str| {
        let rest = key.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('.'));
        rest.map(|rest| format!("{to}{rest}"))
    };
    let items = source.items.iter();
    target.items.extend(items.filter_map(|(key, item)| Some((moved(key)?, item.clone()))));
    let tables = source.table_locations.iter();
    target.table_locations.extend(tables.filter_map(|(key, at)| Some((moved(key)?, at.clone()))));
}
