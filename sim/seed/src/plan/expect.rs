//! The `[expect]` and `[envelope]` tables of a plan file.

use std::collections::BTreeMap;

/// What a kept plan came to, and of what it is a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expect {
    /// The check that was violated.
    pub check: String,
    /// The class of the failure, as JSON names it.
    pub class: String,
    /// Planted defects.
    pub plants: Vec<String>,
    /// Other values of the scenario, as KEY=VALUE.
    pub sets: Vec<String>,
    /// Checks that were left out.
    pub mute: Vec<String>,
    /// The interleaving.
    pub weave: u64,
    /// The digest of the run.
    pub digest: String,
    /// Hashes of what the run depends on, by name.
    pub envelope: BTreeMap<String, String>,
}
