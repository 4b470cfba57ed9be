//! The keys that a scenario accepts but does not set. Those without a default are not among its
//! effective values, where `--set` looks first.

use config::doc::{LocatedValue, RawValue, TomlDoc};
use host::settings::SettingField;
use seed::registry::Registry;
use seed::scenario::keys::table_schemas;

use super::machine::scalar_value;

/// These are resolved before `--set` is applied, so setting them would do nothing.
const INHERITANCE_KEYS: [&str; 5] = ["like", "without", "extra_fault", "copy_from", "positions"];

/// Returns the full names of the omitted keys of `doc`, apart from the node's settings.
pub(super) fn of(doc: &TomlDoc, registry: &Registry) -> Vec<String> {
    let mut keys = Vec::new();
    for (table, common_fields) in table_schemas() {
        for section in sections(doc, table) {
            let kind = scalar_value(doc, &format!("{section}.kind")).unwrap_or_default();
            let own_fields = match table {
                "workload" => registry.workload(&kind).map(|it| &it.fields),
                "fault" => registry.fault(&kind).map(|it| &it.fields),
                _ => None,
            };
            let fields = common_fields.iter().chain(own_fields.into_iter().flatten());
            let fields =
                fields.filter(|it| it.kind != "table" && !INHERITANCE_KEYS.contains(&it.name));
            keys.extend(fields.map(|field| full_name(&section, field)));
        }
    }
    keys.retain(|key| doc.get(key).is_none() && doc.children(key).is_empty());
    keys
}

/// If `key` is an omitted list, adds it as an empty one, so that its new value is split at commas.
pub(super) fn add_if_list(doc: &mut TomlDoc, key: &str) {
    let is_list = table_schemas().iter().any(|(table, fields)| {
        fields.iter().any(|field| field.kind.starts_with("list") && full_name(table, field) == key)
    });
    if is_list {
        doc.set_if_absent(
            key,
            LocatedValue { value: RawValue::Many(Vec::new()), place: String::new() },
        );
    }
}

/// The paths at which `doc` can have the keys of `table`.
fn sections(doc: &TomlDoc, table: &str) -> Vec<String> {
    match table {
        "workload" | "fault" => {
            (0..doc.count_tables(table)).map(|i| format!("{table}.{i}")).collect()
        }
        "when" => {
            let triggers = sections(doc, "fault").into_iter().map(|fault| format!("{fault}.when"));
            triggers.filter(|trigger| !doc.children(trigger).is_empty()).collect()
        }
        // These do not affect a run.
        "ci" | "claim" | "incident" | "tune" => Vec::new(),
        // `storm` writes this one, which the loader consumes.
        "compose" => Vec::new(),
        _ => vec![table.to_string()],
    }
}

fn full_name(section: &str, field: &SettingField) -> String {
    if section.is_empty() { field.name.to_string() } else { format!("{section}.{}", field.name) }
}
