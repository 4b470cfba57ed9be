//! The list of the built-in checks and metrics. Each is one file, in the crate of its subject:
//!
//! | directory in `sim/` | applies to | Cargo feature |
//! | --- | --- | --- |
//! | `checks/generic/` | any node | always built |
//! | `systems/programs/checks/` | unmodified programs | always built |
//! | `systems/raft/` | nodes built on `raft-driver` | `raft` |
//! | `systems/store/` | the key-value store | `store` |
//! | `systems/broker/` | the Kafka-compatible broker | `broker` |
//! | `systems/grid/` | the data grid | `grid` |
//!
//! All features are on by default. Keep the feature of every node crate that your program runs.
//!
//! A check observes events and never changes the run. Its core is a small state machine over plain
//! numbers, so it can be tested without a cluster. Nodes are indices in the code and `n1`, `n2` ...
//! in violation texts.
//!
//! # Supported API
//!
//! The lists of definitions for a registry, and the checks' names, arguments and violation codes.
//! The checks' types are private.
//!
//! # Example
//!
//! A scenario names its checks in the `[check]` table:
//!
//! ```toml
//! [check]
//! always = ["election_safety", "acked_durable"]    # must hold at all times
//! eventually = ["leader_within(2s)", "converged"]  # must hold within `settle`
//! sometimes = ["leader_changed"]                   # at least one seed of a sweep must reach it
//! min_acks = 500                                   # a run with fewer acks is vacuous
//! ```

mod glossary;

use seed::registry::CheckDefinition;

/// Returns every check of the enabled features, in alphabetical order.
pub fn definitions() -> Vec<CheckDefinition> {
    let subjects = [
        generic_checks::client::definitions(),
        generic_checks::resources::definitions(),
        program_checks::definitions(),
        #[cfg(all(feature = "elections", not(feature = "raft")))]
        vec![CheckDefinition {
            word: "elections",
            ..generic_checks::elections::definition::<generic_checks::elections::RolesOnly>()
        }],
        #[cfg(feature = "raft")]
        raft_system::checks::definitions(),
        #[cfg(feature = "store")]
        store_system::checks::definitions(),
        #[cfg(feature = "broker")]
        broker_system::checks::definitions(),
        #[cfg(feature = "grid")]
        grid_system::checks::definitions(),
    ];
    let mut checks: Vec<CheckDefinition> = subjects.into_iter().flatten().collect();
    checks.sort_by_key(|check| check.word);
    checks
}

/// Returns the name and description of every metric, including those of disabled features.
pub fn metric_descriptions() -> Vec<(&'static str, &'static str)> {
    glossary::METRIC_DESCRIPTIONS.to_vec()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use seed::registry::PropertyKind;

    #[test]
    fn every_check_has_a_unique_name_and_a_description() {
        let checks = super::definitions();
        let names: BTreeSet<&str> = checks.iter().map(|w| w.word).collect();
        assert_eq!(names.len(), checks.len());
        for word in checks {
            assert!(!word.about.is_empty(), "{}", word.word);
            let works_without_argument = (word.make)(None).is_ok();
            let mentions_argument = word.about.contains("in parentheses");
            assert!(
                works_without_argument || mentions_argument,
                "{}: the description does not mention the required argument",
                word.word
            );
            assert!(
                works_without_argument || word.claim != PropertyKind::Measures,
                "{}: a group of metrics cannot require an argument",
                word.word
            );
            assert!((word.make)(Some("nonsense")).is_err(), "{}", word.word);
        }
    }
}
