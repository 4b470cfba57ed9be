//! Tests that each injected bug is caught by its check, as defined in `planted.rs`. This file
//! covers votes, fsync, sessions and leases. The `plants_*.rs` files cover the other components.
//!
//! `swarm` catches most bugs. The others have dedicated scenarios, such as frequent leader changes
//! under leases, or clients that do not know the leader. Some also time their faults: a voter loses
//! power just after voting, a voter restarts while two nodes are partitioned in turn, or the
//! leader's disk lags. A setting can be a bug too: a lease must allow for clock drift.
//!
//! Every injected bug must appear in a table. So must every check that a correct node never fails,
//! except for those listed in the last test with a reason.

mod broker;
mod disk;
mod grid;
mod host;
mod judge;
mod members;
mod net;
mod raft;
mod rules;

use std::collections::BTreeSet;

use seed::registry::PropertyKind;

use crate::planted::{
    BugCase, DIVERGENCE_CHECKS, assert_all_caught, bug_case, failed_checks_in_sweep,
    singleton_check_set,
};

const SWARM_SCENARIO: &str = "swarm";
const MIXED_SCENARIO: &str = "sim/tests/scenarios/mixed.toml";
const FORGOTTEN_VOTES_SCENARIO: &str = "sim/tests/scenarios/forgotten_votes.toml";
const LEADER_DISK_LAG_SCENARIO: &str = "sim/tests/scenarios/leader_disk_lags.toml";

/// Bugs that send a message or act on data before it is durable.
const FSYNC_BUGS: &[BugCase] = &[
    bug_case("ack_before_fsync", "fsync_before_ack", SWARM_SCENARIO, 20).allow_node_failure(),
    bug_case("vote_before_fsync", "one_vote_per_term", FORGOTTEN_VOTES_SCENARIO, 100),
    bug_case("vote_not_persisted", "one_vote_per_term", FORGOTTEN_VOTES_SCENARIO, 100),
    bug_case("hardstate_without_sync", "one_vote_per_term", FORGOTTEN_VOTES_SCENARIO, 100)
        .allow_failed_checks(&["leader_completeness", "election_safety"]),
    bug_case("vote_not_persisted", "promises_survive_restart", "swarm_elections", 10)
        .allow_failed_checks(&["one_vote_per_term"]),
    bug_case("request_before_fsync", "one_vote_per_term", FORGOTTEN_VOTES_SCENARIO, 100),
    bug_case("compact_before_snapshot_durable", "kernel", SWARM_SCENARIO, 10),
];

/// If a leader counts its own entries before they are durable, the next leader may lack them.
const LEADER_DISK_BUGS: &[BugCase] = &[
    bug_case("own_log_before_fsync", "leader_completeness", LEADER_DISK_LAG_SCENARIO, 20)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("own_log_before_fsync", "acked_durable", LEADER_DISK_LAG_SCENARIO, 20)
        .detected_earlier_by(&[
            "leader_completeness",
            "state_machine_safety",
            "log_matching",
            "commit_monotonic",
            "converged",
        ]),
];

/// Bugs that apply a command twice, or not at all.
const SESSION_BUGS: &[BugCase] = &[
    // A command that is applied twice may also make the history non-linearizable.
    bug_case("session_forgotten", "exactly_once", SWARM_SCENARIO, 50)
        .allow_failed_checks(&["linearizable"]),
    bug_case("session_not_in_snapshot", "exactly_once", SWARM_SCENARIO, 100)
        .allow_failed_checks(&["state_machine_safety"]),
];

/// Bugs that acknowledge a batch before it is applied.
const BATCH_BUGS: &[BugCase] = &[bug_case(
    "batch_acked_before_applied",
    "acked_durable",
    "sim/tests/scenarios/stored.toml",
    20,
)
.allow_failed_checks(DIVERGENCE_CHECKS)];

/// Bugs in deciding when a leader may serve reads without a quorum.
const LEASE_BUGS: &[BugCase] = &[
    bug_case("lease_from_ack", "lease_exclusive", MIXED_SCENARIO, 100),
    bug_case("lease_survives_transfer", "lease_exclusive", MIXED_SCENARIO, 40),
    bug_case("lease_never_ends", "lease_exclusive", MIXED_SCENARIO, 40),
    bug_case("lease_on_wall_clock", "lease_exclusive", MIXED_SCENARIO, 100),
    bug_case(
        "lease_on_monotonic_clock",
        "lease_exclusive",
        "sim/tests/scenarios/sleeping_leader.toml",
        40,
    ),
    bug_case("log_never_compacted", "wal_bounded", MIXED_SCENARIO, 10),
    bug_case("snapshots_never_removed", "snapshots_bounded", "swarm_settings", 10),
    bug_case(
        "vote_right_after_boot",
        "lease_exclusive",
        "sim/tests/scenarios/restarting_voter.toml",
        100,
    ),
    bug_case("read_without_quorum", "read_fresh", "sim/tests/scenarios/stale_leader.toml", 60),
    bug_case("read_confirmed_by_old_reply", "read_fresh", "swarm_settings", 100),
];

#[test]
fn fsync_bugs_are_caught() {
    assert_all_caught(FSYNC_BUGS);
}

#[test]
fn leader_disk_bugs_are_caught() {
    assert_all_caught(LEADER_DISK_BUGS);
}

#[test]
fn session_bugs_are_caught() {
    assert_all_caught(SESSION_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn batch_bugs_are_caught() {
    assert_all_caught(BATCH_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn lease_bugs_are_caught() {
    assert_all_caught(LEASE_BUGS);
}

/// Runs the same seeds with a `lease_drift` that covers the clock drift, and with one that does
/// not.
#[test]
#[ignore = "slow tier"]
fn lease_without_drift_allowance_is_caught() {
    let args = "sim/tests/scenarios/drifting_leader.toml --seeds 0..20";
    let failed_in = |line: &str| failed_checks_in_sweep("drifting_leader", line);
    assert!(failed_in(args).is_empty(), "no check should fail if `lease_drift` covers the drift");
    let too_small = failed_in(&format!("{args} --set lease_drift=0%"));
    assert_eq!(too_small, singleton_check_set("lease_exclusive"));
}

/// Returns the test cases of all tables.
fn all_bug_cases() -> impl Iterator<Item = &'static BugCase> {
    let own = [FSYNC_BUGS, LEADER_DISK_BUGS, SESSION_BUGS, BATCH_BUGS, LEASE_BUGS];
    let raft = raft::RAFT_BUG_TABLES;
    let others = [
        disk::DISK_BUGS,
        grid::GRID_BUGS,
        host::AVAILABILITY_BUGS,
        judge::LINEARIZABILITY_BUGS,
        members::MEMBERSHIP_BUGS,
        net::CORRUPTION_BUGS,
        rules::RAFT_RULE_BUGS,
        rules::BROKER_RULE_BUGS,
    ];
    let broker = broker::ALL_BROKER_BUG_CASES;
    let all = own.iter().chain(raft).chain(&others).chain(&broker);
    all.copied().flatten().collect::<Vec<_>>().into_iter()
}

#[test]
fn every_injected_bug_has_a_test_case() {
    let defined = store::INJECTED_BUGS.iter().chain(::broker::PLANTS).chain(::grid::INJECTED_BUGS);
    let defined = defined.map(|(name, _)| *name);
    let defined: BTreeSet<&str> = defined.filter(|name| !name.starts_with("neutral_")).collect();
    let tested: BTreeSet<&str> = all_bug_cases().map(|case| case.bug_name).collect();
    assert_eq!(tested, defined);
}

#[test]
fn every_check_catches_some_injected_bug() {
    let must_hold = |kind| matches!(kind, PropertyKind::Always | PropertyKind::Eventually);
    let checks = checks::definitions().into_iter().filter(|check| must_hold(check.claim));
    let checks: BTreeSet<&str> = checks.map(|check| check.word).collect();
    let mut covered: BTreeSet<&str> = all_bug_cases().map(|case| case.catching_check).collect();
    // `littles_law` checks the clients' own metrics, which no bug in a node can make inconsistent.
    covered.insert("littles_law");
    // A client's command fails this check, not a node. See
    // `programs::command_must_succeed_after_the_heal`.
    covered.insert("command_succeeds");
    // A server's lost update fails this check. See
    // `clients::transactions_are_checked_at_the_chosen_level`.
    covered.insert("consistent");
    // Only a program has processes. See `programs::clusters::the_crash_of_a_worker_fails_if_asked`.
    covered.insert("no_process_crash");
    // These are for programs too. `recovery` and `clients` have the servers that fail them.
    covered.extend(["service_recovers", "final_command_succeeds", "never_printed", "reads_valid"]);
    // See `verdicts::degraded`.
    covered.insert("service_healthy");
    // See `programs::search::reply_that_reports_corruption_fails_a_storm`.
    covered.insert("no_corruption_reported");
    covered.remove("kernel");
    assert_eq!(covered, checks);
}
