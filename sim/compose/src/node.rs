//! A YAML tree whose nodes know where they were written.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use indexmap::IndexMap;

use crate::error::{Error, Result};

pub(crate) type Variables = BTreeMap<String, String>;

/// A compose file and the context in which it is read.
#[derive(Clone)]
pub(crate) struct SourceFile {
    pub path: PathBuf,
    /// The base of relative paths. For an override file it is the directory of the first file.
    pub directory: PathBuf,
    pub variables: Rc<Variables>,
}

#[derive(Clone)]
pub(crate) struct Node {
    pub value: Value,
    pub tag: Option<MergeTag>,
    /// Whether it is an unquoted number, whose text is decimal by now.
    pub is_number: bool,
    /// Whether the value of a variable has gone into it.
    pub is_interpolated: bool,
    pub file: Rc<SourceFile>,
    pub line: usize,
    /// The keys that lead to the node, such as `services.api.image`.
    pub key_path: Rc<str>,
}

pub(crate) type Mapping = IndexMap<String, Node>;

#[derive(Clone)]
pub(crate) enum Value {
    Null,
    /// Also a number or a boolean: after interpolation, any of them may be written as a string.
    Scalar(String),
    List(Vec<Node>),
    Map(Mapping),
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum MergeTag {
    Reset,
    Override,
}

impl Node {
    pub fn new(value: Value, file: &Rc<SourceFile>, line: usize) -> Self {
        let file = file.clone();
        let key_path = Rc::default();
        Self { value, tag: None, is_number: false, is_interpolated: false, file, line, key_path }
    }

    /// Another value at the same location, which may be derived from this one.
    pub fn with(&self, value: Value) -> Self {
        Self {
            key_path: self.key_path.clone(),
            is_interpolated: self.is_interpolated,
            ..Self::new(value, &self.file, self.line)
        }
    }

    /// A mapping of scalars at the same location.
    pub fn with_fields(&self, fields: &[(&str, &str)]) -> Self {
        let fields =
            fields.iter().map(|&(key, text)| (key.into(), self.with(Value::Scalar(text.into()))));
        self.with(Value::Map(fields.collect()))
    }

    pub fn error(&self, message: impl Display) -> Error {
        let separator = if self.key_path.is_empty() { "" } else { ": " };
        let file = self.file.path.display();
        Error(format!("{file}:{}: {}{separator}{message}", self.line, self.key_path))
    }

    /// The value of a key, unless it is missing or null.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let Value::Map(map) = &self.value else { return None };
        map.get(key).filter(|node| !matches!(node.value, Value::Null))
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.get_mut(key)
    }

    pub fn remove(&mut self, key: &str) -> Option<Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.shift_remove(key)
    }

    pub fn require(&self, key: &str) -> Result<&Self> {
        self.get(key).ok_or_else(|| self.error(format!("`{key}` is missing; add it")))
    }

    /// Parses the value of an optional key.
    pub fn field<'a, T>(
        &'a self,
        key: &str,
        parse: impl FnOnce(&'a Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.get(key).map(parse).transpose()
    }

    /// The entries of the mapping under `key`. There are none if it is not a mapping.
    pub fn entries_of(&self, key: &str) -> impl Iterator<Item = (&String, &Self)> {
        self.get(key).and_then(|node| node.map().ok()).into_iter().flatten()
    }

    /// The items of the list under `key`. A single value counts as one item.
    pub fn items_of(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    pub fn items(&self) -> &[Self] {
        match &self.value {
            Value::Null => &[],
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub fn map(&self) -> Result<&Mapping> {
        match &self.value {
            Value::Map(map) => Ok(map),
            _ => Err(self.error("expected a mapping of `key: value`")),
        }
    }

    pub fn as_str(&self) -> Option<&str> {
        let Value::Scalar(text) = &self.value else { return None };
        Some(text)
    }

    pub fn text(&self) -> Result<&str> {
        self.as_str().ok_or_else(|| self.error("expected a string; put the value in quotes"))
    }

    pub fn strings(&self) -> Result<Vec<String>> {
        self.items().iter().map(|item| item.text().map(str::to_owned)).collect()
    }

    /// The value as an absolute real path.
    pub fn path(&self) -> Result<PathBuf> {
        let path = Path::new(self.text()?);
        let Ok(in_home) = path.strip_prefix("~") else {
            return Ok(clean(&self.file.directory.join(path)));
        };
        let home =
            self.file.variables.get("HOME").ok_or_else(|| self.error("set HOME to use `~`"))?;
        Ok(clean(&self.file.directory.join(home).join(in_home)))
    }

    pub fn is_empty(&self) -> bool {
        match &self.value {
            Value::Null => true,
            Value::Scalar(text) => text.is_empty(),
            Value::List(items) => items.is_empty(),
            Value::Map(map) => map.is_empty(),
        }
    }

    /// Whether the value of a variable has gone into this node or one below it.
    pub fn has_variable(&self) -> bool {
        self.is_interpolated
            || match &self.value {
                Value::Null | Value::Scalar(_) => false,
                Value::List(items) => items.iter().any(Self::has_variable),
                Value::Map(map) => map.values().any(Self::has_variable),
            }
    }

    /// Estimates the memory of a copy.
    pub fn size_bytes(&self) -> usize {
        let contents = match &self.value {
            Value::Null => 0,
            Value::Scalar(text) => text.len(),
            Value::List(items) => items.iter().map(Self::size_bytes).sum(),
            Value::Map(map) => map.iter().map(|(key, node)| key.len() + node.size_bytes()).sum(),
        };
        size_of::<Self>() + contents
    }

    pub fn height(&self) -> usize {
        match &self.value {
            Value::Null | Value::Scalar(_) => 0,
            Value::List(items) => 1 + items.iter().map(Self::height).max().unwrap_or(0),
            Value::Map(map) => 1 + map.values().map(Self::height).max().unwrap_or(0),
        }
    }
}

/// Removes `.` and `..` lexically, as compose does. A relative path starts at the root.
pub(crate) fn clean(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::from("/");
    for component in path.components() {
        match component {
            Component::Normal(name) => cleaned.push(name),
            Component::ParentDir => _ = cleaned.pop(),
            _ => {}
        }
    }
    cleaned
}
