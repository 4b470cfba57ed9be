//! The entries of the tables and keys of a scenario file.

use seed::scenario::keys::table_schemas;

use super::entry::{Entry, Parameter, Part, Topic};

pub(super) fn entries() -> Vec<Entry> {
    let mut all = Vec::new();
    for (table, fields) in table_schemas() {
        let table = if table == "when" { "fault.when" } else { table };
        let section = match table {
            "" => "Top-level keys".to_string(),
            "workload" | "fault" | "claim" => format!("`[[{table}]]` table"),
            _ => format!("`[{table}]` table"),
        };
        let keys: Vec<Parameter> = fields.iter().map(Parameter::of_setting).collect();
        for key in &keys {
            let path = format!("{table}.{}", key.name);
            let path = path.trim_start_matches('.');
            let entry = Entry::new(Topic::ScenarioKey, "scenario key", path, &key.description);
            all.push(entry.in_section(&section).with([Part::Fact("Value", key.summary())]));
        }
        if !table.is_empty() {
            let about = format!("The {section} of a scenario.");
            let entry = Entry::new(Topic::Other, "scenario table", table, &about);
            all.push(entry.with([Part::Parameters("Keys".into(), keys)]));
        }
    }
    all
}
