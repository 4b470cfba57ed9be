//! Compares sibling scenarios, which differ in only a few keys, such as a failure and its fix. Keys
//! that describe or judge a scenario (title, checks, symptoms, claims) are ignored, because they do
//! not affect the run. A different profile counts as one difference, not one per constant.
//!
//! Differences that cannot matter, such as a setting that no node of the scenario reads, are still
//! reported.

use std::collections::BTreeMap;

use super::Scenario;

/// Keys and key prefixes that describe or judge a scenario but do not affect its runs.
const DESCRIPTIVE_KEYS: [&str; 7] =
    ["title", "about", "like", "shows.", "measure.", "ci.", "check."];

/// A key in which two scenarios differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The full name of the key.
    pub key: String,
    /// Its value in the first scenario, or `None` if it is not set there.
    pub here: Option<String>,
    /// Its value in the second scenario, or `None` if it is not set there.
    pub there: Option<String>,
}

/// Returns the differences between two scenarios, sorted by key.
pub fn differences(a: &Scenario, b: &Scenario) -> Vec<Difference> {
    let values = |s: &Scenario| -> BTreeMap<String, String> {
        s.effective.iter().map(|e| (e.key.clone(), e.value.clone())).collect()
    };
    let here = values(a);
    let there = values(b);
    let profiles_differ = here.get("profile") != there.get("profile");
    let is_descriptive = |key: &str| {
        DESCRIPTIVE_KEYS.iter().any(|a| key == *a || (a.ends_with('.') && key.starts_with(a)))
    };
    let is_ignored =
        |key: &str| is_descriptive(key) || (profiles_differ && key.starts_with("profile."));
    let mut keys: Vec<&String> =
        here.keys().chain(there.keys()).filter(|key| !is_ignored(key)).collect();
    keys.sort();
    keys.dedup();
    keys.retain(|key| here.get(*key) != there.get(*key));
    let difference = |key: &String| {
        let here = here.get(key).cloned();
        let there = there.get(key).cloned();
        Difference { key: key.clone(), here, there }
    };
    keys.into_iter().map(difference).collect()
}
