//! The swarms of a node: its scenarios with a `ci.weight`, which `sweep NODE` runs.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use config::text::is_toml;
use host::settings::suggest_spelling;

use super::{Library, LoadError};

impl Library {
    /// The names of each node's swarms, by descending weight. An invalid file is an error, because
    /// a sweep must not pass without one of its swarms.
    pub fn swarms_by_node(&self) -> Result<BTreeMap<String, Vec<String>>, LoadError> {
        let mut swarms = Vec::new();
        for name in self.scenario_names() {
            // A misspelt key shows only when the file is loaded.
            swarms.push(self.load(&name, &[])?);
        }
        swarms.retain(|swarm| swarm.ci.weight > 0);
        swarms.sort_by_cached_key(|swarm| Reverse(swarm.ci.weight));
        let mut by_node: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for swarm in swarms {
            by_node.entry(swarm.cluster.node.0).or_default().push(swarm.name);
        }
        Ok(by_node)
    }

    /// The swarms of the node `name`, or `None` if `name` is to be loaded as a scenario. A scenario
    /// takes precedence over a node of the same name.
    pub fn swarms_of(&self, name: &str) -> Result<Option<Vec<String>>, LoadError> {
        let scenario = self.read_named("scenarios", &self.registry.scenarios, name);
        if is_toml(name) || !matches!(scenario, Err(LoadError::Usage(_))) {
            return Ok(None);
        }
        if self.registry.node(name).is_some() {
            return self.swarms_by_node()?.remove(name).map(Some).ok_or_else(|| {
                LoadError::Usage(format!(
                    "node `{name}` has no swarms; name a scenario, or set `ci.weight = 1` in the \
                     files in {}/scenarios that `sweep {name}` should run",
                    self.registry.home()
                ))
            });
        }
        let nodes = self.swarms_by_node().unwrap_or_default();
        let scenarios = self.scenario_names();
        match suggest_spelling(name, scenarios.iter().chain(nodes.keys()).map(String::as_str)) {
            Some(node) if nodes.contains_key(node) => Err(LoadError::Usage(format!(
                "unknown scenario or node `{name}`; did you mean `{node}`?"
            ))),
            _ => Ok(None),
        }
    }
}
