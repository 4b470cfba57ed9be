//! The `[expect]` and `[envelope]` tables of a plan file.

use std::collections::BTreeMap;

/// The expected result of a saved plan, and the settings that produced it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedOutcome {
    /// The check that was violated.
    pub check: String,
    /// The class of the failure, as JSON names it.
    pub class: String,
    /// The injected bugs (`--plant`).
    pub plants: Vec<String>,
    /// Overrides of scenario keys, as `KEY=VALUE`.
    pub sets: Vec<String>,
    /// The checks that were muted.
    pub mute: Vec<String>,
    /// The number of the task interleaving (`--interleaving`).
    pub weave: u64,
    /// The digest of the run.
    pub digest: String,
    /// Hashes of the run's inputs, by name.
    pub envelope: BTreeMap<String, String>,
}

/// A `KEY=VALUE` that a plan or a sweep has stored, under today's name of the key.
pub fn migrate_stored_setting(setting: &str) -> String {
    setting
        .strip_prefix("atlas.")
        .map_or_else(|| setting.into(), |rest| format!("tolerates.{rest}"))
}
