//! Injected bugs in the store that are visible in the client history: a compare-and-swap that does
//! not compare, a delete that is not applied, and a read from a lagging node. Only `linearizable`
//! detects the first. `read_fresh` also detects the other two, as soon as the response arrives, and
//! the final read-back reveals the missed delete.

use crate::planted::{Plant, all_are_caught, plant};

const HERE: &str = "sim/tests/judged.toml";

/// Bugs that make the history non-linearizable.
pub const UNORDERED: &[Plant] = &[
    plant("cas_blind", "linearizable", HERE, 10),
    plant("delete_forgotten", "linearizable", HERE, 10)
        .first_seen_by(&["read_fresh", "acked_durable"]),
    plant("stale_get", "linearizable", HERE, 20).first_seen_by(&["read_fresh"]),
];

#[test]
fn linearizability_bugs_are_caught() {
    all_are_caught(UNORDERED);
}
