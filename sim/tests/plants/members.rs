//! Injected bugs in membership changes. Two checks detect the root cause. The effects on elections,
//! logs and leases follow only in some seeds, so they are tested separately with those two checks
//! muted.

use crate::planted::{BugCase, assert_all_caught, bug_case};

const SCENARIO_PATH: &str = "sim/tests/scenarios/members.toml";
/// The checks that detect the root cause.
const ROOT_CAUSE_CHECKS: &[&str] = &["config_agreed", "one_change_at_a_time"];
/// The checks that may fail once a node uses an invalid quorum.
const INVALID_QUORUM_CHECKS: &[&str] = &[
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
pub const MEMBERSHIP_BUGS: &[BugCase] = &[
    bug_case("config_applied_when_appended", "config_agreed", SCENARIO_PATH, 10)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
    bug_case("second_change_while_pending", "one_change_at_a_time", SCENARIO_PATH, 20)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
    bug_case("joint_skipped", "config_agreed", SCENARIO_PATH, 10)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
    bug_case("removed_still_votes", "config_agreed", SCENARIO_PATH, 10)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
    bug_case("change_acked_while_joint", "changes_take_effect", "swarm_small", 4),
    bug_case("learner_counts", "leader_completeness", SCENARIO_PATH, 200)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
];

/// Membership bugs tested for their effects, with the root cause checks muted.
const MEMBERSHIP_EFFECT_BUGS: &[BugCase] = &[
    bug_case("config_applied_when_appended", "leader_completeness", SCENARIO_PATH, 200)
        .detected_earlier_by(ROOT_CAUSE_CHECKS)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
    bug_case("removed_still_votes", "leader_completeness", SCENARIO_PATH, 60)
        .detected_earlier_by(ROOT_CAUSE_CHECKS)
        .allow_failed_checks(INVALID_QUORUM_CHECKS),
];

#[test]
#[ignore = "slow tier"]
fn membership_change_bugs_are_caught() {
    assert_all_caught(MEMBERSHIP_BUGS);
}

#[test]
fn effects_of_invalid_quorums_are_caught() {
    assert_all_caught(MEMBERSHIP_EFFECT_BUGS);
}
