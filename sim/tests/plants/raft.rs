//! Typical bugs in a Raft implementation written from the paper, each with the check that must
//! catch it. They cover votes and terms, logs and commits, applying entries, snapshots, and reads
//! on a new leader. `plants.rs` covers fsync, leases and sessions, and `planted.rs` defines
//! "caught". `swarm` exposes most of these bugs. Dedicated scenarios cover contested elections,
//! followers that are partitioned while they receive a snapshot, and new leaders that are behind
//! their clients.
//!
//! This file also tests five harmless changes, which must not fail any check.

use crate::planted::{BugCase, DIVERGENCE_CHECKS, assert_all_caught, bug_case};
use crate::program;

const SWARM_SCENARIO: &str = "swarm";
const LAGGING_SCENARIO: &str = "swarm_lagging";
const CONTESTED_VOTE_SCENARIO: &str = "sim/tests/scenarios/contested.toml";
const LATE_FOLLOWERS_SCENARIO: &str = "sim/tests/scenarios/late_followers.toml";

/// All tables of Raft bugs, grouped by topic.
pub const RAFT_BUG_TABLES: &[&[BugCase]] = &[
    VOTE_BUGS,
    LOG_BUGS,
    APPLY_BUGS,
    ELECTION_BUGS,
    SNAPSHOT_BUGS,
    DELTA_SNAPSHOT_BUGS,
    READ_BUGS,
];

/// The checks that also fail without a leader: replicas cannot converge, and clients cannot read
/// back their writes.
const CHECKS_NEEDING_LEADER: &[&str] = &["converged", "acked_durable"];

const VOTE_BUGS: &[BugCase] = &[
    bug_case("candidate_votes_again", "one_vote_per_term", SWARM_SCENARIO, 20),
    bug_case("vote_for_stale_log", "leader_completeness", SWARM_SCENARIO, 20)
        .allow_failed_checks(&["commit_monotonic"]),
    bug_case("vote_outlives_term", "leader_within", SWARM_SCENARIO, 10)
        .allow_failed_checks(CHECKS_NEEDING_LEADER),
    bug_case("request_renews_promise", "leader_within", SWARM_SCENARIO, 150)
        .allow_failed_checks(CHECKS_NEEDING_LEADER),
];

const LOG_BUGS: &[BugCase] = &[
    bug_case("append_without_match", "log_matching", SWARM_SCENARIO, 60)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("replaced_end_returns", "replaced_stays_gone", LAGGING_SCENARIO, 100),
    bug_case("rejection_ignored", "converged", SWARM_SCENARIO, 10)
        .allow_failed_checks(&["acked_durable"]),
    bug_case("heartbeat_commit_unchecked", "commit_monotonic", SWARM_SCENARIO, 20)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("commit_goes_back", "commit_monotonic", SWARM_SCENARIO, 10).allow_node_failure(),
    bug_case("old_entries_restamped", "leader_append_only", "swarm", 20),
    bug_case("quorum_too_small", "leader_completeness", SWARM_SCENARIO, 40),
];

const STATE_MACHINE_CHECK: &str = "state_machine_safety";
const APPLY_BUGS: &[BugCase] = &[
    bug_case("log_end_taken_for_committed", STATE_MACHINE_CHECK, SWARM_SCENARIO, 60)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("uncommitted_applied", STATE_MACHINE_CHECK, SWARM_SCENARIO, 10)
        .allow_failed_checks(DIVERGENCE_CHECKS)
        .allow_node_failure(),
    bug_case("applied_forgotten", STATE_MACHINE_CHECK, SWARM_SCENARIO, 10),
    bug_case("snapshot_mark_too_late", STATE_MACHINE_CHECK, SWARM_SCENARIO, 20)
        .allow_failed_checks(&["exactly_once"]),
    bug_case("session_expires_by_own_clock", STATE_MACHINE_CHECK, SWARM_SCENARIO, 10),
];

const ELECTION_BUGS: &[BugCase] = &[
    bug_case("refusal_counts_as_vote", "election_safety", CONTESTED_VOTE_SCENARIO, 20)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("stale_grant_counts", "election_safety", CONTESTED_VOTE_SCENARIO, 100)
        .allow_failed_checks(&["leader_completeness"]),
    bug_case("candidate_waits_for_ever", "leader_within", CONTESTED_VOTE_SCENARIO, 20)
        .allow_failed_checks(&["converged"]),
];

const SNAPSHOT_BUGS: &[BugCase] =
    &[bug_case("snapshot_never_reported", "converged", LATE_FOLLOWERS_SCENARIO, 20)];

const DELTA_SNAPSHOT_BUGS: &[BugCase] = &[
    bug_case("delta_skips_removed", STATE_MACHINE_CHECK, "sim/tests/scenarios/deltas.toml", 20)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("delta_base_forgotten", "kernel", "sim/tests/scenarios/deltas.toml", 20),
];

const READ_BUGS: &[BugCase] = &[
    bug_case("read_before_own_term", "read_fresh", "sim/tests/scenarios/new_leaders.toml", 10),
    bug_case("read_before_applied", "read_fresh", LAGGING_SCENARIO, 40),
];

#[test]
#[ignore = "slow tier"]
fn vote_and_term_bugs_are_caught() {
    assert_all_caught(VOTE_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn log_and_commit_bugs_are_caught() {
    assert_all_caught(LOG_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn apply_bugs_are_caught() {
    assert_all_caught(APPLY_BUGS);
}

#[test]
fn contested_election_bugs_are_caught() {
    assert_all_caught(ELECTION_BUGS);
}

#[test]
fn snapshot_transfer_bugs_are_caught() {
    assert_all_caught(SNAPSHOT_BUGS);
}

#[test]
fn delta_snapshot_bugs_are_caught() {
    assert_all_caught(DELTA_SNAPSHOT_BUGS);
}

#[test]
fn stale_read_bugs_are_caught() {
    assert_all_caught(READ_BUGS);
}

/// Runs the same seeds with each harmless change. Some digest must differ, and every seed must
/// still pass.
#[test]
#[ignore = "slow tier"]
fn harmless_changes_fail_no_check() {
    let sweep = |change: &str| -> Vec<(String, String)> {
        let out = program::scratch_dir(&format!("neutral{change}")).display().to_string();
        let change = if change.is_empty() { String::new() } else { format!(" --plant {change}") };
        let seeds = program::run_json(&format!("sweep swarm --seeds 0..20{change} --out {out}"));
        let field = |o: &serde_json::Value, key: &str| o[key].as_str().map(str::to_string);
        seeds.iter().filter_map(|o| Some((field(o, "verdict")?, field(o, "digest")?))).collect()
    };
    let baseline = sweep("");
    for name in [
        "neutral_heartbeat_twice",
        "neutral_commit_synced",
        "neutral_yield_between_jobs",
        "neutral_reads_in_reverse",
        "neutral_frame_per_message",
    ] {
        let changed = sweep(name);
        assert_eq!(changed.len(), 20);
        assert!(changed.iter().all(|(verdict, _)| verdict == "pass"), "{name}: {changed:?}");
        assert!(changed.iter().zip(&baseline).any(|(a, b)| a.1 != b.1), "{name} changes nothing");
    }
}
