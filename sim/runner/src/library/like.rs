//! Scenario inheritance: with `like = "OTHER"`, a scenario inherits every key of a base scenario
//! that it does not set itself. A fix is therefore only a few lines, and cannot drift apart from
//! its failure scenario. The base's title, description, symptoms and claims are not inherited.
//!
//! A `[[workload]]` or `[[fault]]` entry without `kind` modifies the base's entry at the same
//! index, and one with `kind` replaces it. `fault = []` removes all faults, and
//! `[[extra_fault]]` appends one. A value in `cluster.config` overrides the base's random choice in
//! `cluster.draw`, and vice versa. `without` lists further keys and tables that are not inherited.
//!
//! Not supported: arbitrary paths as the base. A scenario that is loaded by path may be `like` a
//! file next to it, or a built-in scenario.

use std::cell::RefCell;
use std::path::Path;

use config::doc::{LocatedValue, RawValue, TomlDoc};
use config::text::is_toml;

use super::copy::expand_copied_faults;
use super::{
    HERE_PLACEHOLDER, Library, LoadError, TUNE_TABLE, error_at_key, read_text_file,
    unknown_name_hint,
};

/// The keys that describe one particular scenario, and are not inherited.
const NON_INHERITED_KEYS: [&str; 9] = [
    "title",
    "about",
    "varies",
    "sibling_of",
    "shows",
    "claim",
    "incident",
    "without",
    "ci.weight",
];
/// The arrays of tables that are inherited entry by entry.
const INHERITED_ARRAYS: [&str; 2] = ["workload", "fault"];
/// The maximum length of a `like` chain. It keeps scenarios readable, and detects cycles.
const LIKE_DEPTH_MAX: usize = 8;

impl Library {
    /// Merges into `doc` everything that it inherits through `like`, or copies with `copy_from`.
    /// Also returns the directories of the other scenarios.
    pub(super) fn resolve_inheritance(
        &self,
        doc: TomlDoc,
        name_or_path: &str,
    ) -> Result<(TomlDoc, Vec<String>), LoadError> {
        let directories = RefCell::default();
        let with_copies = |doc, current: &str| {
            expand_copied_faults(doc, |doc, key, other| {
                Ok(self.parse_other(doc, key, other, current, &directories)?.1)
            })
        };
        let mut current = name_or_path.to_string();
        let mut layers = vec![with_copies(doc, &current)?];
        while let Some(derived) = layers.last()
            && let Some(RawValue::One(other)) = derived.get("like").map(|item| &item.value)
        {
            if layers.len() > LIKE_DEPTH_MAX {
                let text =
                    format!("more than {LIKE_DEPTH_MAX} levels of `like`; check for a cycle");
                return Err(error_at_key(derived, "like", text));
            }
            let (base_name, base) =
                self.parse_other(derived, "like", other, &current, &directories)?;
            current = base_name;
            layers.push(with_copies(base, &current)?);
        }
        let mut first = layers.pop().expect("there is at least one layer");
        append_extra_faults(&mut first);
        let merged = layers.into_iter().rev().try_fold(first, |base, derived| {
            let is_missing =
                |key: &&String| base.get(key).is_none() && base.children(key).is_empty();
            let Some(key) = without_keys(&derived).iter().find(is_missing) else {
                return Ok(merge_over_base(base, derived));
            };
            let text = format!("the base scenario has no key or table `{key}`");
            Err(error_at_key(&derived, "without", text))
        })?;
        Ok((merged, directories.into_inner()))
    }

    /// Parses the scenario `other`, which `key` of `doc` names. `current` is the name or path of
    /// `doc`. Returns the name or path of the other scenario, and its keys as they are written.
    /// Adds its directory to `directories`.
    fn parse_other(
        &self,
        doc: &TomlDoc,
        key: &str,
        other: &str,
        current: &str,
        directories: &RefCell<Vec<String>>,
    ) -> Result<(String, TomlDoc), LoadError> {
        let file = if is_toml(other) { other.to_string() } else { format!("{other}.toml") };
        let adjacent = Path::new(current).with_file_name(file);
        let is_adjacent = is_toml(current) && adjacent.is_file() && adjacent != Path::new(current);
        let name_or_path =
            if is_adjacent { adjacent.display().to_string() } else { other.to_string() };
        let (file, text) = if is_adjacent {
            (name_or_path.clone(), read_text_file(&adjacent)?)
        } else {
            self.read_named("scenarios", &self.registry.scenarios, other).map_err(|_| {
                let hint = unknown_name_hint(other, &self.scenario_names());
                error_at_key(doc, key, format!("unknown scenario `{other}`{hint}"))
            })?
        };
        let directory = self.directory_of(&name_or_path, &file)?;
        let mut parsed = TomlDoc::parse(&file, &text, "").map_err(LoadError::Data)?;
        parsed.replace_in_values(HERE_PLACEHOLDER, &directory);
        directories.borrow_mut().push(directory);
        Ok((name_or_path, parsed))
    }
}

/// The keys and tables of the base that `derived` does not inherit.
fn without_keys(derived: &TomlDoc) -> &[String] {
    match derived.get("without").map(|item| &item.value) {
        Some(RawValue::Many(keys)) => keys,
        Some(RawValue::One(key)) => std::slice::from_ref(key),
        None => &[],
    }
}

/// Merges the `derived` document over the `base` that it is `like`.
fn merge_over_base(mut base: TomlDoc, mut derived: TomlDoc) -> TomlDoc {
    NON_INHERITED_KEYS.iter().for_each(|key| base.remove(key));
    without_keys(&derived).iter().for_each(|key| base.remove(key));
    for list in INHERITED_ARRAYS {
        if matches!(derived.get(list), Some(LocatedValue { value: RawValue::Many(none), .. }) if none.is_empty())
        {
            derived.remove(list);
            base.remove(list);
        }
        for i in 0..derived.count_tables(list) {
            if derived.get(&format!("{list}.{i}.kind")).is_some() {
                base.remove(&format!("{list}.{i}"));
            }
        }
    }
    for (table, opposite) in
        [("cluster.config", "cluster.draw"), ("cluster.draw", "cluster.config")]
    {
        derived.children(table).iter().for_each(|key| base.remove(&format!("{opposite}.{key}")));
    }
    // What a variant sets also applies while it is tuned.
    derived.keys().for_each(|key| base.remove(&format!("{TUNE_TABLE}.set.{key}")));
    base.merge(derived);
    append_extra_faults(&mut base);
    base
}

/// Turns each `[[extra_fault]]` into a further `[[fault]]`.
fn append_extra_faults(doc: &mut TomlDoc) {
    let fault_count = doc.count_tables("fault");
    for i in 0..doc.count_tables("extra_fault") {
        doc.move_table(&format!("extra_fault.{i}"), &format!("fault.{}", fault_count + i));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE_SCENARIO_TOML: &str = "title = 'a'\n[cluster]\nhosts = 5\n[cluster.draw]\nreads = ['index', 'lease']\n\
        [[workload]]\nkind = 'kv_write'\ncount = 9\n[[fault]]\nkind = 'crash'\nlasts = '1s'\n\
        [[fault]]\nkind = 'pause'\nlasts = '2s'\n[shows]\nsymptoms = ['acks >= 1']\n";

    /// Returns the keys and values of `text` merged over `BASE_SCENARIO_TOML`.
    fn values_merged_over_base(text: &str) -> Vec<(String, RawValue)> {
        let doc = |text: &str| TomlDoc::parse("x.toml", text, "").unwrap();
        let doc = merge_over_base(doc(BASE_SCENARIO_TOML), doc(text));
        doc.keys().map(|key| (key.to_string(), doc.get(key).unwrap().value.clone())).collect()
    }

    fn find_value(all: &[(String, RawValue)], key: &str) -> Option<String> {
        match &all.iter().find(|(k, _)| k == key)?.1 {
            RawValue::One(text) => Some(text.clone()),
            RawValue::Many(texts) => Some(texts.join(",")),
        }
    }

    #[test]
    fn given_keys_override_and_others_are_inherited() {
        let all =
            values_merged_over_base("title = 'b'\n[cluster]\nhosts = 3\n[[workload]]\ncount = 1\n");
        let of = |key| find_value(&all, key);
        assert_eq!(of("cluster.hosts").as_deref(), Some("3"));
        assert_eq!(of("cluster.draw.reads").as_deref(), Some("index,lease"));
        assert_eq!(of("workload.0.kind").as_deref(), Some("kv_write"));
        assert_eq!(of("workload.0.count").as_deref(), Some("1"));
        assert_eq!(of("fault.1.lasts").as_deref(), Some("2s"));
        assert_eq!((of("title").as_deref(), of("shows.symptoms")), (Some("b"), None));
    }

    #[test]
    fn extra_faults_follow_the_inherited_ones() {
        let all = values_merged_over_base(
            "extra_fault = [{ kind = 'stop' }, { kind = 'power_loss', when = { event = 'synced' } }]",
        );
        let kinds: Vec<_> =
            (0..5).filter_map(|i| find_value(&all, &format!("fault.{i}.kind"))).collect();
        assert_eq!(kinds, ["crash", "pause", "stop", "power_loss"]);
        assert_eq!(find_value(&all, "fault.3.when.event").as_deref(), Some("synced"));
        assert!(all.iter().all(|(key, _)| !key.starts_with("extra_fault")), "{all:?}");
    }

    #[test]
    fn entry_with_kind_replaces_and_empty_list_removes() {
        let all = values_merged_over_base(
            "[cluster.config]\nreads = 'lease'\n[[fault]]\nkind = 'stop'\n",
        );
        let of = |key| find_value(&all, key);
        assert_eq!((of("fault.0.kind").as_deref(), of("fault.0.lasts")), (Some("stop"), None));
        assert_eq!(of("fault.1.kind").as_deref(), Some("pause"));
        assert_eq!(of("cluster.draw.reads"), None);
        let none = values_merged_over_base("fault = []\n");
        assert!(none.iter().all(|(key, _)| !key.starts_with("fault")), "{none:?}");
        assert!(find_value(&none, "workload.0.kind").is_some());
    }
}
