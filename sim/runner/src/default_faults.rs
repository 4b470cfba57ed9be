//! The faults that a test gets unless it chooses its own: those of `storm/default.toml`.

use std::time::Duration;

const DEFAULT_STORM_TOML: &str = include_str!("storm/default.toml");
/// The comment in `default.toml` that marks the start of all faults.
const FAULTS_START_MARKER: &str = "# Faults on any number of hosts.";
/// The comment in `default.toml` that marks the start of the faults that need several hosts.
const CLUSTER_FAULTS_MARKER: &str = "# Faults between two or more hosts.";
/// The comment after those. New faults go last, because `--set` refers to a fault by its position.
const CLUSTER_FAULTS_END_MARKER: &str = "# More faults on any number of hosts.";

fn start_of(marker: &str) -> usize {
    DEFAULT_STORM_TOML.find(marker).expect("the file has the marker")
}

/// The top-level keys that precede the faults.
pub(crate) fn preamble() -> &'static str {
    &DEFAULT_STORM_TOML[..start_of(FAULTS_START_MARKER)]
}

/// The default `[[fault]]` tables for `host_count` hosts. `duration` is the scenario's key of that
/// name. Most faults start between 1 s and `duration`, so it must be at least 1 s.
pub fn default_faults_toml(host_count: u64, duration: Duration) -> String {
    let mut text = DEFAULT_STORM_TOML.to_string();
    if host_count == 1 {
        text.replace_range(
            start_of(CLUSTER_FAULTS_MARKER)..start_of(CLUSTER_FAULTS_END_MARKER),
            "",
        );
    }
    text[start_of(FAULTS_START_MARKER)..]
        .replace("{duration}", &host::unit::show_duration(duration))
}

/// The tables of [`default_faults_toml`] whose kind is wanted.
pub fn selected_default_faults_toml(
    host_count: u64,
    duration: Duration,
    is_wanted: fn(&str) -> bool,
) -> String {
    let mut all: toml::Table =
        default_faults_toml(host_count, duration).parse().expect("the file is valid");
    let faults = all["fault"].as_array_mut().expect("the file has faults");
    faults.retain(|fault| fault["kind"].as_str().is_some_and(is_wanted));
    all.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_faults_fit_the_cluster_and_the_duration() {
        let faults = |host_count| default_faults_toml(host_count, Duration::from_secs(7));
        assert!(faults(2).contains("network_partition"));
        assert!(!faults(1).contains("network_partition"));
        assert!(faults(1).contains("when = \"1s..7s\""));
        assert!(!faults(1).contains("profile ="));
    }
}
