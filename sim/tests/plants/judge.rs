//! Injected bugs in the store that are visible in the client history: a compare-and-swap that does
//! not compare, a delete that is not applied, and a read from a lagging node. Only `linearizable`
//! detects the first. `read_fresh` also detects the other two, as soon as the response arrives, and
//! the final read-back reveals the missed delete.

use crate::planted::{BugCase, assert_all_caught, bug_case};

const SCENARIO_PATH: &str = "sim/tests/scenarios/judged.toml";

/// Bugs that make the history non-linearizable.
pub const LINEARIZABILITY_BUGS: &[BugCase] = &[
    bug_case("cas_blind", "linearizable", SCENARIO_PATH, 10),
    bug_case("delete_forgotten", "linearizable", SCENARIO_PATH, 10)
        .detected_earlier_by(&["read_fresh", "acked_durable"]),
    bug_case("stale_get", "linearizable", SCENARIO_PATH, 20).detected_earlier_by(&["read_fresh"]),
];

#[test]
fn linearizability_bugs_are_caught() {
    assert_all_caught(LINEARIZABILITY_BUGS);
}
