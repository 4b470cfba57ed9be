//! Records which variables a project uses, and in which keys. Any value may be a secret, so a caller
//! stores these names, and loads the project again for the values.

use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::model::{Healthcheck, Service, VariableNames};
use crate::node::{Node, Variables};

/// The loader sets this variable itself, to the project's name.
pub const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

/// The lookups of one load.
#[derive(Default)]
pub(crate) struct VariableLog {
    /// What an earlier load has found, if this one is to repeat it.
    earlier: VariableNames,
    found: BTreeSet<String>,
    missing: BTreeSet<String>,
    /// How many lookups have produced a value.
    pub value_count: usize,
    /// Whether the load got far enough to make all lookups.
    pub is_complete: bool,
}

impl VariableLog {
    pub fn repeating(earlier: &VariableNames) -> VariableLog {
        VariableLog { earlier: earlier.clone(), ..VariableLog::default() }
    }

    /// The value of `name` in the first of `scopes` that has it.
    pub fn look_up<'a>(&mut self, name: &str, scopes: &[&'a Variables]) -> Option<&'a String> {
        // A variable that only this machine has must not change a replay.
        if self.earlier.unset.contains(name) {
            return None;
        }
        let value = scopes.iter().find_map(|scope| scope.get(name));
        match value {
            _ if name == NAME_VARIABLE => {}
            Some(_) => self.add_found(name),
            None => _ = self.missing.insert(name.into()),
        }
        value
    }

    pub fn add_found(&mut self, name: &str) {
        self.found.insert(name.into());
        self.value_count += 1;
    }

    pub fn names(&self) -> VariableNames {
        VariableNames { set: self.found.clone(), unset: &self.missing - &self.found }
    }

    /// Fails if a variable of the earlier load is gone. That may also be why this load has failed.
    pub fn require_earlier<T>(&self, result: Result<T>) -> Result<T> {
        let lacking = self.earlier.set.difference(&self.found);
        let lacking = lacking.filter(|name| self.is_complete || self.missing.contains(*name));
        let names = Vec::from_iter(lacking.map(String::as_str)).join(", ");
        if names.is_empty() {
            return result;
        }
        let cause = result.err().map(|error| format!("\n{error}")).unwrap_or_default();
        Err(Error(format!(
            "set {names} in the environment, `.env` or `env_file`, as when the scenario was saved; \
             remove a name here if the compose file no longer uses it{cause}"
        )))
    }
}

/// The keys of `service`, which was converted from `node`, whose values may contain a variable's.
pub(crate) fn keys_with_values(service: &Service, node: &Node, root: &Node) -> BTreeSet<String> {
    let has_value = |parent: &Node, key: &str| parent.get(key).is_some_and(Node::has_variable);
    let is_included = |key: &&str| match *key {
        "env_file" => true,
        // These refer to the top-level section of the same name.
        "volumes" | "networks" => has_value(node, key) || has_value(root, key),
        "secrets" | "configs" => {
            let is_copied = |(_, it): (_, &Node)| {
                it.get("environment").is_some() || *key == "secrets" && it.get("content").is_some()
            };
            has_value(node, key) || has_value(root, key) || root.entries_of(key).any(is_copied)
        }
        "healthcheck" => {
            matches!(service.healthcheck, Healthcheck::Command(_))
                && node.get(key).is_some_and(|it| has_value(it, "test"))
        }
        _ => has_value(node, key),
    };
    let written = node.map().into_iter().flatten().map(|(key, _)| key.as_str());
    written.chain(["networks"]).filter(is_included).map(String::from).collect()
}
