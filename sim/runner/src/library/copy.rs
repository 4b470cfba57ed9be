//! Shared faults: a `[[fault]]` or `[[extra_fault]]` with `copy_from = "OTHER"` stands for the
//! faults of another scenario at `positions`. The copies are made as soon as a file is parsed, so
//! `like`, `--set`, `show` and the random streams see them as if the file listed them.
//!
//! Not supported: copying from a scenario that inherits or copies faults itself. A position can
//! therefore be counted in the one file that is named, and there are no cycles.

use std::collections::BTreeMap;

use config::doc::{RawValue, SettingsReader, TomlDoc, copy_table};

use super::{LoadError, error_at_key};

const SOURCE_KEY: &str = "copy_from";
const POSITIONS_KEY: &str = "positions";

/// Replaces each entry that has `copy_from` with the faults that it names. `load` parses the
/// scenario that a key of the document names.
pub(super) fn expand_copied_faults(
    mut doc: TomlDoc,
    load: impl Fn(&TomlDoc, &str, &str) -> Result<TomlDoc, LoadError>,
) -> Result<TomlDoc, LoadError> {
    let mut sources = BTreeMap::new();
    for array in ["fault", "extra_fault"] {
        if !has_copies(&doc, array) {
            continue;
        }
        let written = doc.clone();
        doc.remove(array);
        let mut count = 0;
        let mut append = |from: &TomlDoc, table: &str| {
            copy_table(from, table, &mut doc, &format!("{array}.{count}"));
            count += 1;
        };
        for entry in entries(&written, array) {
            if !is_copy(&written, &entry) {
                append(&written, &entry);
                continue;
            }
            let key = format!("{entry}.{SOURCE_KEY}");
            let Some(RawValue::One(name)) = written.get(&key).map(|item| &item.value) else {
                return Err(error_at_key(&written, &key, "expected one scenario, not a list"));
            };
            if !sources.contains_key(name) {
                sources.insert(name.clone(), load(&written, &key, name)?);
            }
            let source = &sources[name];
            for position in read_positions(&written, &entry, name, source)? {
                append(source, &format!("fault.{position}"));
            }
        }
    }
    Ok(doc)
}

fn entries(doc: &TomlDoc, array: &str) -> impl Iterator<Item = String> {
    (0..doc.count_tables(array)).map(move |index| format!("{array}.{index}"))
}

/// An entry with a `kind` is an ordinary fault, whose parameters may have any name.
fn is_copy(doc: &TomlDoc, entry: &str) -> bool {
    let has = |name| doc.get(&format!("{entry}.{name}")).is_some();
    has(SOURCE_KEY) && !has("kind")
}

fn has_copies(doc: &TomlDoc, array: &str) -> bool {
    entries(doc, array).any(|entry| is_copy(doc, &entry))
}

/// Validates `entry`, and returns the positions that it copies from `source`, the scenario `name`.
fn read_positions(
    doc: &TomlDoc,
    entry: &str,
    name: &str,
    source: &TomlDoc,
) -> Result<Vec<usize>, LoadError> {
    let error = |key: &str, text: String| error_at_key(doc, &format!("{entry}.{key}"), text);
    if let Some(key) = doc.children(entry).iter().find(|k| *k != SOURCE_KEY && *k != POSITIONS_KEY)
    {
        let text = format!("the only key allowed beside `{SOURCE_KEY}` is `{POSITIONS_KEY}`");
        return Err(error(key, text));
    }
    if source.get("like").is_some()
        || source.has_table("extra_fault.0")
        || has_copies(source, "fault")
    {
        let text = format!(
            "`{name}` inherits or copies faults; name a scenario that lists all its faults itself"
        );
        return Err(error(SOURCE_KEY, text));
    }
    let Some(last) = source.count_tables("fault").checked_sub(1) else {
        return Err(error(SOURCE_KEY, format!("`{name}` has no faults")));
    };
    let mut positions = Vec::new();
    for text in SettingsReader::new(doc).read_list(entry, POSITIONS_KEY) {
        let (low, high) = text.split_once("..").unwrap_or((&text, &text));
        match (low.trim().parse::<usize>(), high.trim().parse()) {
            (Ok(low), Ok(high)) if low <= high && high <= last => positions.extend(low..=high),
            _ => {
                let text = format!(
                    "`{text}` is not a position or range within 0..{last}, the faults of `{name}`"
                );
                return Err(error(POSITIONS_KEY, text));
            }
        }
    }
    if positions.is_empty() {
        let text =
            format!("`{SOURCE_KEY}` needs the faults to copy, such as \"0..{last}\" for all");
        return Err(error(POSITIONS_KEY, text));
    }
    Ok(positions)
}
