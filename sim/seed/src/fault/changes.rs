//! Other settings for one host's node: an operator edits its file, or puts another version there. They are in
//! force from the next boot on and stay, also after the heal; nothing takes them back.
//! Left out: settings that a running process reads again.

use std::collections::BTreeMap;

use host::settings::Setting;
use host::text::quoted;

use super::control::Control;

/// `KEY=VALUE KEY=VALUE`, quoted as a shell has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes(pub BTreeMap<String, String>);

impl Setting for Changes {
    const KIND: &'static str = "settings of the node";

    fn parse(text: &str, _: &'static str) -> Result<Changes, String> {
        let words = shlex::split(text).ok_or("a quote is not closed")?;
        let pair = |word: &String| match word.split_once('=') {
            Some((key, value)) => Ok((key.to_string(), value.to_string())),
            None => Err(format!("`{word}` is not KEY=VALUE; a value with spaces stands in quotes")),
        };
        words.iter().map(pair).collect::<Result<_, _>>().map(Changes)
    }

    fn show(&self) -> String {
        let pairs = self.0.iter().map(|(key, value)| format!("{key}={}", quoted(value)));
        pairs.collect::<Vec<_>>().join(" ")
    }
}

impl Changes {
    /// For a story: `, then with KEY=VALUE`, or nothing.
    pub fn told(&self) -> String {
        if self.0.is_empty() { String::new() } else { format!(", then with {}", self.show()) }
    }
}

impl Control<'_> {
    /// The host's node has these settings from its next boot on.
    pub fn change(&mut self, host: usize, changes: &Changes) {
        self.world.env.hosts[host].change_settings(changes.0.clone());
    }
}
