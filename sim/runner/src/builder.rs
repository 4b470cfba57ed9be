//! Builds scenarios from typed values. Every way in that is not a scenario file uses it: `Sim`,
//! `storm`, compose files and `tune`.
//!
//! A built scenario is the [`Table`] of its top-level keys. `Session::with_built_scenario` loads it as
//! it is, with the validation of a file. [`Table::to_toml`] is for the files that users get.

use std::ops::Range;
use std::time::Duration;

use config::doc::{LocatedValue, RawValue, TomlDoc, add_table};
use host::unit::{DurationRange, Size, show_duration, show_duration_range, show_size};
use toml::de::{DeTable, DeValue};
use toml_writer::{ToTomlKey, ToTomlValue};
use util::shell::quote_in_setting;

/// The value of a key. Quantities become text here, because nodes, workloads and faults declare their
/// own settings, and parse them.
#[derive(Clone, Debug)]
pub enum Value {
    /// A string.
    Text(String),
    /// A number or a boolean, which a file has without quotes.
    Bare(String),
    /// A list of values, or of tables such as `[[fault]]`.
    List(Vec<Value>),
    /// A nested table.
    Table(Table),
}

macro_rules! convert {
    ($($value:ident: $type:ty => $converted:expr;)*) => {
        $(impl From<$type> for Value {
            fn from($value: $type) -> Value {
                $converted
            }
        })*
    };
}

convert! {
    text: &str => Value::Text(text.into());
    text: String => Value::Text(text);
    flag: bool => Value::Bare(flag.to_string());
    number: u64 => Value::Bare(number.to_string());
    size: Size => show_size(size).into();
    time: Duration => show_duration(time).into();
    times: DurationRange => show_duration_range(times).into();
    times: Range<Duration> => format!("{}..{}", show_duration(times.start), show_duration(times.end)).into();
    table: Table => Value::Table(table);
}

impl Value {
    /// A list.
    pub fn list(items: impl IntoIterator<Item: Into<Value>>) -> Value {
        Value::List(items.into_iter().map(Into::into).collect())
    }

    /// A command, or any other setting that is split into words. Placeholders in them still expand.
    pub fn words(words: impl IntoIterator<Item: AsRef<str>>) -> Value {
        join_words(words).into()
    }

    /// Parses a value that a user has written in TOML.
    pub fn parse(text: &str) -> Result<Value, toml::de::Error> {
        Ok(Value::of_toml(DeValue::parse(text.trim_end())?.get_ref()))
    }

    fn of_toml(value: &DeValue<'_>) -> Value {
        match value {
            DeValue::String(text) => text.as_ref().into(),
            DeValue::Integer(number) => Value::Bare(number.to_string()),
            DeValue::Float(number) => Value::Bare(number.to_string()),
            DeValue::Boolean(flag) => (*flag).into(),
            DeValue::Datetime(time) => time.to_string().into(),
            DeValue::Array(items) => {
                Value::list(items.iter().map(|it| Value::of_toml(it.get_ref())))
            }
            DeValue::Table(table) => Table::of_toml(table).into(),
        }
    }

    fn as_scalar(&self) -> Option<String> {
        if let Value::Text(text) | Value::Bare(text) = self { Some(text.clone()) } else { None }
    }

    /// The tables that a file has under headers of their own; none for any other value.
    fn sections(&self) -> Vec<&Table> {
        let items = if let Value::List(items) = self { items } else { std::slice::from_ref(self) };
        let tables = items.iter().map(|it| if let Value::Table(it) = it { Some(it) } else { None });
        tables.collect::<Option<_>>().unwrap_or_default()
    }

    fn to_inline_toml(&self) -> String {
        let join = |parts: Vec<String>| parts.join(", ");
        match self {
            Value::Text(text) => text.to_toml_value(),
            Value::Bare(text) => text.clone(),
            Value::List(items) => {
                format!("[{}]", join(items.iter().map(Value::to_inline_toml).collect()))
            }
            Value::Table(table) => {
                format!("{{ {} }}", join(table.entries.iter().map(Entry::to_toml).collect()))
            }
        }
    }

    /// Flattens the value as [`TomlDoc::parse`] does.
    fn add_to(&self, doc: &mut TomlDoc, path: &str, place: &str) {
        let value = match self {
            Value::Text(text) | Value::Bare(text) => RawValue::One(text.clone()),
            Value::Table(table) => return table.add_to(doc, path, place),
            Value::List(items) => {
                let Some(scalars) = items.iter().map(Value::as_scalar).collect() else {
                    for (index, item) in items.iter().enumerate() {
                        item.add_to(doc, &dotted(path, &index.to_string()), place);
                    }
                    return;
                };
                RawValue::Many(scalars)
            }
        };
        doc.set_if_absent(path, LocatedValue { value, place: place.into() });
    }
}

#[derive(Clone, Debug)]
struct Entry {
    name: String,
    value: Value,
    comment: String,
}

impl Entry {
    fn to_toml(&self) -> String {
        format!("{} = {}", self.name.to_toml_key(), self.value.to_inline_toml())
    }
}

/// A scenario or one of its tables. Keys stay in the order in which they were first set.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Table {
    entries: Vec<Entry>,
    comment: String,
}

impl Table {
    /// An empty table.
    pub fn new() -> Table {
        Table::default()
    }

    /// A `[[workload]]` or a `[[fault]]`.
    pub fn of_kind(kind: &str) -> Table {
        Table::new().set("kind", kind)
    }

    /// Parses a table that a user has written in TOML.
    pub fn parse(text: &str) -> Result<Table, toml::de::Error> {
        Ok(Table::of_toml(DeTable::parse(text)?.get_ref()))
    }

    fn of_toml(table: &DeTable<'_>) -> Table {
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(name, _)| name.span().start);
        let entries = entries.into_iter();
        Table::new()
            .set_all(entries.map(|(name, it)| (name.get_ref(), Value::of_toml(it.get_ref()))))
    }

    /// Sets `key`, which may be dotted. It replaces whatever is in its way, so a user's key needs
    /// [`Self::can_set`].
    pub fn set(mut self, key: &str, value: impl Into<Value>) -> Table {
        *self.value_at(key) = value.into();
        self
    }

    /// Whether `key` neither is a table, nor leads through anything else.
    pub fn can_set(&self, key: &str) -> bool {
        match key.split_once('.') {
            None => self.value(key).is_none_or(|it| it.sections().is_empty()),
            Some((name, rest)) => {
                self.value(name).is_none_or(|it| matches!(it, Value::Table(it) if it.can_set(rest)))
            }
        }
    }

    /// Sets `key` unless the value is `None` or empty text, which leave the default.
    pub fn set_some(self, key: &str, value: Option<impl Into<Value>>) -> Table {
        let value = value.map(Into::into).filter(|it| it.as_scalar() != Some(String::new()));
        self.set_all(value.map(|value| (key, value)))
    }

    /// Sets each key.
    pub fn set_all<K: AsRef<str>, V: Into<Value>>(
        self,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Table {
        entries.into_iter().fold(self, |table, (key, value)| table.set(key.as_ref(), value))
    }

    /// Appends `tables` to the list `key`.
    pub fn append(mut self, key: &str, tables: impl IntoIterator<Item = Table>) -> Table {
        for table in tables {
            match self.value_at(key) {
                Value::List(items) => items.push(table.into()),
                other => *other = Value::list([table]),
            }
        }
        self
    }

    /// Adds a comment to the key of this table that was added last.
    pub fn note(mut self, comment: &str) -> Table {
        self.entries.last_mut().expect("a key has been set").comment += &comment_line(comment);
        self
    }

    /// Adds a comment above the table's header.
    pub fn heading(self, comment: &str) -> Table {
        Table { comment: comment_line(comment), ..self }
    }

    /// The value of the key `name`, unless it is a list or a table.
    pub fn get(&self, name: &str) -> Option<String> {
        self.value(name)?.as_scalar()
    }

    /// The tables of the list `name`.
    pub fn tables(&self, name: &str) -> impl Iterator<Item = Table> {
        self.value(name).into_iter().flat_map(Value::sections).cloned()
    }

    fn value(&self, name: &str) -> Option<&Value> {
        Some(&self.entries.iter().find(|it| it.name == name)?.value)
    }

    fn value_at(&mut self, key: &str) -> &mut Value {
        let (name, rest) = key.split_once('.').map_or((key, None), |(name, it)| (name, Some(it)));
        let index = self.entries.iter().position(|it| it.name == name).unwrap_or_else(|| {
            self.entries.push(Entry {
                name: name.into(),
                value: "".into(),
                comment: String::new(),
            });
            self.entries.len() - 1
        });
        let value = &mut self.entries[index].value;
        if rest.is_some() && !matches!(value, Value::Table(_)) {
            *value = Table::new().into();
        }
        match (value, rest) {
            (Value::Table(table), Some(rest)) => table.value_at(rest),
            (value, _) => value,
        }
    }

    /// The keys that the loader reads. `place` stands for the location of each.
    pub fn to_doc(&self, place: &str) -> TomlDoc {
        let mut doc = TomlDoc::default();
        self.add_to(&mut doc, "", place);
        doc
    }

    fn add_to(&self, doc: &mut TomlDoc, path: &str, place: &str) {
        add_table(doc, path, place);
        self.entries.iter().for_each(|it| it.value.add_to(doc, &dotted(path, &it.name), place));
    }

    /// The text of a file that loads as this scenario.
    pub fn to_toml(&self) -> String {
        self.section_toml("", "", false)
    }

    /// The tables in an element of a list, such as a fault's `when`, are inline.
    fn section_toml(&self, path: &str, header: &str, is_element: bool) -> String {
        let mut keys = String::new();
        let mut sections = String::new();
        for entry in &self.entries {
            let tables = if is_element { Vec::new() } else { entry.value.sections() };
            if tables.is_empty() {
                keys += &format!("{}{}\n", entry.comment, entry.to_toml());
            }
            let path = dotted(path, &entry.name.to_toml_key());
            let is_list = matches!(entry.value, Value::List(_));
            let header = if is_list { format!("[[{path}]]\n") } else { format!("[{path}]\n") };
            for table in tables {
                let header = format!("\n{}{header}", table.comment);
                sections += &table.section_toml(&path, &header, is_list);
            }
        }
        // The headers of its subtables imply a table that has nothing else.
        let header = if keys.is_empty() && !sections.is_empty() { "" } else { header };
        format!("{header}{keys}{sections}")
    }
}

/// The text of [`Value::words`].
pub fn join_words(words: impl IntoIterator<Item: AsRef<str>>) -> String {
    words.into_iter().map(|word| quote_in_setting(word.as_ref())).collect::<Vec<_>>().join(" ")
}

fn dotted(path: &str, name: &str) -> String {
    if path.is_empty() { name.into() } else { format!("{path}.{name}") }
}

fn comment_line(text: &str) -> String {
    format!("# {}\n", text.replace(char::is_control, " "))
}
