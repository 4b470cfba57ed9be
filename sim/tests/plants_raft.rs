//! Typical bugs in a Raft implementation written from the paper, each with the check that must
//! catch it. They cover votes and terms, logs and commits, applying entries, snapshots, and reads
//! on a new leader. `plants.rs` covers fsync, leases and sessions, and `planted.rs` defines
//! "caught". `swarm` exposes most of these bugs. Dedicated scenarios cover contested elections,
//! followers that are partitioned while they receive a snapshot, and new leaders that are behind
//! their clients.
//!
//! This file also tests five harmless changes, which must not fail any check.

use crate::planted::{DIVERGED, Plant, all_are_caught, plant};
use crate::program;

const SWARM: &str = "swarm";
const LAGGING: &str = "swarm_lagging";
const CONTESTED: &str = "sim/tests/contested.toml";
const LATE: &str = "sim/tests/late_followers.toml";

/// All tables of Raft bugs, grouped by topic.
pub const TABLES: &[&[Plant]] = &[VOTES, LOGS, APPLIED, ELECTIONS, SNAPSHOTS, DELTAS, READS];

/// The checks that also fail without a leader: replicas cannot converge, and clients cannot read
/// back their writes.
const UNREACHED: &[&str] = &["converged", "acked_durable"];

const VOTES: &[Plant] = &[
    plant("candidate_votes_again", "one_vote_per_term", SWARM, 20),
    plant("vote_for_stale_log", "leader_completeness", SWARM, 20).then(&["commit_monotonic"]),
    plant("vote_outlives_term", "leader_within", SWARM, 10).then(UNREACHED),
    plant("request_renews_promise", "leader_within", SWARM, 150).then(UNREACHED),
];

const LOGS: &[Plant] = &[
    plant("append_without_match", "log_matching", SWARM, 60).then(DIVERGED),
    plant("replaced_end_returns", "replaced_stays_gone", LAGGING, 100),
    plant("rejection_ignored", "converged", SWARM, 10).then(&["acked_durable"]),
    plant("heartbeat_commit_unchecked", "commit_monotonic", SWARM, 20).then(DIVERGED),
    plant("commit_goes_back", "commit_monotonic", SWARM, 10).stops_a_node(),
    plant("old_entries_restamped", "leader_append_only", "swarm", 20),
    plant("quorum_too_small", "leader_completeness", SWARM, 40),
];

const STATE: &str = "state_machine_safety";
const APPLIED: &[Plant] = &[
    plant("log_end_taken_for_committed", STATE, SWARM, 60).then(DIVERGED),
    plant("uncommitted_applied", STATE, SWARM, 10).then(DIVERGED).stops_a_node(),
    plant("applied_forgotten", STATE, SWARM, 10),
    plant("snapshot_mark_too_late", STATE, SWARM, 20).then(&["exactly_once"]),
    plant("session_expires_by_own_clock", STATE, SWARM, 10),
    plant("answer_by_index_alone", "read_fresh", SWARM, 60).then(&["acked_durable"]),
];

const ELECTIONS: &[Plant] = &[
    plant("refusal_counts_as_vote", "election_safety", CONTESTED, 20).then(DIVERGED),
    plant("stale_grant_counts", "election_safety", CONTESTED, 100).then(&["leader_completeness"]),
    plant("candidate_waits_for_ever", "leader_within", CONTESTED, 20).then(&["converged"]),
];

const SNAPSHOTS: &[Plant] = &[
    plant("snapshot_never_reported", "converged", LATE, 20),
    plant("snapshot_installed_before_durable", "kernel", LATE, 60),
    plant("log_compacted_to_applied", "kernel", LATE, 40),
];

const DELTAS: &[Plant] = &[
    plant("delta_skips_removed", STATE, "sim/tests/deltas.toml", 20).then(DIVERGED),
    plant("delta_base_forgotten", "kernel", "sim/tests/deltas.toml", 20),
];

const READS: &[Plant] = &[
    plant("read_before_own_term", "read_fresh", "sim/tests/new_leaders.toml", 10),
    plant("read_before_applied", "read_fresh", LAGGING, 40),
];

#[test]
fn vote_and_term_bugs_are_caught() {
    all_are_caught(VOTES);
}

#[test]
fn log_and_commit_bugs_are_caught() {
    all_are_caught(LOGS);
}

#[test]
fn apply_bugs_are_caught() {
    all_are_caught(APPLIED);
}

#[test]
fn contested_election_bugs_are_caught() {
    all_are_caught(ELECTIONS);
}

#[test]
fn snapshot_transfer_bugs_are_caught() {
    all_are_caught(SNAPSHOTS);
}

#[test]
fn delta_snapshot_bugs_are_caught() {
    all_are_caught(DELTAS);
}

#[test]
fn stale_read_bugs_are_caught() {
    all_are_caught(READS);
}

/// Runs the same seeds with each harmless change. Some digest must differ, and every seed must
/// still pass.
#[test]
fn harmless_changes_fail_no_check() {
    let sweep = |plant: &str| -> Vec<(String, String)> {
        let out = program::scratch(&format!("neutral{plant}")).display().to_string();
        let plant = if plant.is_empty() { String::new() } else { format!(" --plant {plant}") };
        let seeds = program::json(&format!("sweep swarm --seeds 0..20{plant} --out {out}"));
        let said = |o: &serde_json::Value, key: &str| o[key].as_str().map(str::to_string);
        seeds.iter().filter_map(|o| Some((said(o, "verdict")?, said(o, "digest")?))).collect()
    };
    let usual = sweep("");
    for word in [
        "neutral_heartbeat_twice",
        "neutral_commit_synced",
        "neutral_yield_between_jobs",
        "neutral_reads_in_reverse",
        "neutral_frame_per_message",
    ] {
        let changed = sweep(word);
        assert_eq!(changed.len(), 20);
        assert!(changed.iter().all(|(verdict, _)| verdict == "pass"), "{word}: {changed:?}");
        assert!(changed.iter().zip(&usual).any(|(a, b)| a.1 != b.1), "{word} changes nothing");
    }
}
