//! Injected bugs in membership changes. Two checks detect the root cause. The effects on elections,
//! logs and leases follow only in some seeds, so they are tested separately with those two checks
//! muted.

use crate::planted::{Plant, all_are_caught, plant};

const HERE: &str = "sim/tests/members.toml";
/// The checks that detect the root cause.
const CAUSES: &[&str] = &["config_agreed", "one_change_at_a_time"];
/// The checks that may fail once a node uses an invalid quorum.
const WRONG: &[&str] = &[
    "config_agreed",
    "election_safety",
    "leader_within",
    "leader_completeness",
    "commit_monotonic",
    "converged",
    "exactly_once",
    "lease_exclusive",
    "log_matching",
    "read_fresh",
    "state_machine_safety",
];

/// Bugs that apply a membership change incorrectly.
pub const CHANGES: &[Plant] = &[
    plant("config_applied_when_appended", "config_agreed", HERE, 10).then(WRONG),
    plant("second_change_while_pending", "one_change_at_a_time", HERE, 20).then(WRONG),
    plant("joint_skipped", "config_agreed", HERE, 10).then(WRONG),
    plant("removed_still_votes", "config_agreed", HERE, 10).then(WRONG),
    plant("learner_counts", "leader_completeness", HERE, 200).then(WRONG),
];

/// Membership bugs tested for their effects, with the root cause checks muted.
const CONSEQUENCES: &[Plant] = &[
    plant("config_applied_when_appended", "leader_completeness", HERE, 200)
        .first_seen_by(CAUSES)
        .then(WRONG),
    plant("removed_still_votes", "leader_completeness", HERE, 60).first_seen_by(CAUSES).then(WRONG),
];

#[test]
fn membership_change_bugs_are_caught() {
    all_are_caught(CHANGES);
}

#[test]
fn effects_of_invalid_quorums_are_caught() {
    all_are_caught(CONSEQUENCES);
}
