//! Configuration changes for one host's node, as when an operator edits its config file or installs
//! another version. They take effect at the next boot and are never reverted, not even by the heal.
//!
//! Not modelled: reloading settings in a running process.

use std::collections::BTreeMap;

use host::settings::Setting;
use util::shell::quote_in_setting;
use util::{Invalid, invalid};

use super::control::FaultControl;

/// Overrides for a node's settings, written as `KEY=VALUE KEY=VALUE` with shell quoting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSettingOverrides(pub BTreeMap<String, String>);

impl Setting for NodeSettingOverrides {
    const KIND: &'static str = "settings of the node";

    fn parse(text: &str, _: &'static str) -> Result<NodeSettingOverrides, Invalid> {
        let words = shlex::split(text).ok_or("unclosed quote")?;
        let pair = |word: &String| match word.split_once('=') {
            Some((key, value)) => Ok((key.to_string(), value.to_string())),
            None => Err(invalid!("`{word}` is not KEY=VALUE; put a value with spaces in quotes")),
        };
        words.iter().map(pair).collect::<Result<_, _>>().map(NodeSettingOverrides)
    }

    fn show(&self) -> String {
        let pairs = self.0.iter().map(|(key, value)| format!("{key}={}", quote_in_setting(value)));
        pairs.collect::<Vec<_>>().join(" ")
    }
}

impl NodeSettingOverrides {
    /// Returns `, then with KEY=VALUE` for the timeline, or an empty string if there are no
    /// changes.
    pub fn timeline_suffix(&self) -> String {
        if self.0.is_empty() { String::new() } else { format!(", then with {}", self.show()) }
    }
}

impl FaultControl<'_> {
    /// Applies the changed settings to the host's node from its next boot on.
    pub fn override_settings(&mut self, host: usize, changes: &NodeSettingOverrides) {
        self.world.env.hosts[host].override_settings(changes.0.clone());
    }
}
