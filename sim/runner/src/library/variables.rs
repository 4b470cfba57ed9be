//! Rejects a variable that nothing uses. It is usually a misspelt one of the base scenario, which
//! would then run with its default.

use config::doc::{Problem, RawValue, TomlDoc};
use seed::registry::did_you_mean;
use seed::scenario::Scenario;

use super::LoadError;
use crate::external_programs::support;

/// Checks the variables `defined_here`. `doc` includes what the scenario inherits.
pub(super) fn reject_unused(
    defined_here: &[String],
    doc: &TomlDoc,
    scenario: &Scenario,
) -> Result<(), LoadError> {
    let is_used = |name: &String| {
        let placeholder = format!("{{{name}}}");
        let in_value = |key| match doc.get(key).map(|item| &item.value) {
            Some(RawValue::One(value)) => value.contains(&placeholder),
            Some(RawValue::Many(values)) => values.iter().any(|it| it.contains(&placeholder)),
            None => false,
        };
        doc.keys().any(in_value) || support().initial_files_contain(scenario, &placeholder)
    };
    let Some(name) = defined_here.iter().find(|name| !is_used(name)) else { return Ok(()) };
    let all = doc.children("vars");
    let hint = did_you_mean(name, all.iter().filter(|it| is_used(it)).map(String::as_str));
    let key = format!("vars.{name}");
    let place = doc.get(&key).map(|item| item.place.clone()).unwrap_or_default();
    let text = format!("nothing uses `{{{name}}}`{hint}");
    Err(LoadError::Data(vec![Problem { place, key, text }]))
}
