//! The settings whose values are not in the scenario, because they may be secrets: `pass_env`, and
//! those that `[compose]` supplies. A run gets the values. What is shown or stored gets only their
//! hashes, so that results are stale once a value changes.

use config::doc::TomlDoc;
use seed::registry::Registry;
use seed::scenario::Scenario;

use super::LoadError;
use crate::external_programs::support;
use crate::hash::short_hash;

/// Like [`Scenario::read`], with the references resolved.
pub(super) fn read(name: &str, doc: TomlDoc, registry: &Registry) -> Result<Scenario, LoadError> {
    let (doc, references) = support().resolve_compose(doc)?;
    let mut scenario = Scenario::read(name, &doc, registry).map_err(LoadError::Data)?;
    // Reports and hashes see `effective`. Runs keep the values that were read.
    for setting in &mut scenario.effective {
        let is_passed = setting.key.starts_with("cluster.") && setting.key.ends_with(".pass_env");
        let (reference, values) = match references.get(&setting.key) {
            Some(reference) => (reference, setting.value.clone()),
            None if is_passed && !setting.value.is_empty() => {
                let values = setting.value.split_whitespace().map(std::env::var_os);
                (&setting.value, format!("{:?}", Vec::from_iter(values)))
            }
            None => continue,
        };
        let hash = short_hash(values.as_bytes());
        setting.value = format!("{reference} (hash {hash})");
    }
    Ok(scenario)
}
