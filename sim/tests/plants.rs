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

use std::collections::BTreeSet;

use kernel::registry::Claim;

use crate::planted::{DIVERGED, Plant, all_are_caught, only, plant, tripped};
use crate::{
    plants_broker, plants_disk, plants_grid, plants_host, plants_judge, plants_members, plants_net,
    plants_raft,
};

const SWARM: &str = "swarm";
const MIXED: &str = "sim/tests/mixed.toml";
const VOTERS: &str = "sim/tests/forgotten_votes.toml";
const LAGS: &str = "sim/tests/leader_disk_lags.toml";

/// Bugs that send a message or act on data before it is durable.
const SYNCS: &[Plant] = &[
    plant("ack_before_fsync", "fsync_before_ack", SWARM, 20).stops_a_node(),
    plant("vote_before_fsync", "one_vote_per_term", VOTERS, 100),
    plant("vote_not_persisted", "one_vote_per_term", VOTERS, 100),
    plant("hardstate_without_sync", "one_vote_per_term", VOTERS, 100)
        .then(&["leader_completeness", "election_safety"]),
    plant("request_before_fsync", "one_vote_per_term", VOTERS, 100),
    plant("compact_before_snapshot_durable", "kernel", SWARM, 10),
];

/// If a leader counts its own entries before they are durable, the next leader may lack them.
const DISK_LAGS: &[Plant] = &[
    plant("own_log_before_fsync", "leader_completeness", LAGS, 20).then(DIVERGED),
    plant("own_log_before_fsync", "acked_durable", LAGS, 20).first_seen_by(&[
        "leader_completeness",
        "state_machine_safety",
        "log_matching",
        "commit_monotonic",
        "converged",
    ]),
];

/// Bugs that apply a command twice, or not at all.
const SESSIONS: &[Plant] = &[
    // A command that is applied twice may also make the history non-linearizable.
    plant("session_forgotten", "exactly_once", SWARM, 50).then(&["linearizable"]),
    plant("session_not_in_snapshot", "exactly_once", SWARM, 100).then(&["state_machine_safety"]),
];

/// Bugs that acknowledge a batch before it is applied.
const BATCHES: &[Plant] =
    &[plant("batch_acked_before_applied", "acked_durable", "sim/tests/stored.toml", 20)
        .then(DIVERGED)];

/// Bugs in deciding when a leader may serve reads without a quorum.
const LEASES: &[Plant] = &[
    plant("lease_from_ack", "lease_exclusive", MIXED, 100),
    plant("lease_survives_transfer", "lease_exclusive", MIXED, 40),
    plant("lease_never_ends", "lease_exclusive", MIXED, 40),
    plant("lease_on_wall_clock", "lease_exclusive", MIXED, 100),
    plant("lease_on_monotonic_clock", "lease_exclusive", "sim/tests/sleeping_leader.toml", 40),
    plant("log_never_compacted", "wal_bounded", MIXED, 10),
    plant("vote_right_after_boot", "lease_exclusive", "sim/tests/restarting_voter.toml", 100),
    plant("read_without_quorum", "read_fresh", "sim/tests/stale_leader.toml", 60),
];

#[test]
fn fsync_bugs_are_caught() {
    all_are_caught(SYNCS);
}

#[test]
fn leader_disk_bugs_are_caught() {
    all_are_caught(DISK_LAGS);
}

#[test]
fn session_bugs_are_caught() {
    all_are_caught(SESSIONS);
}

#[test]
fn batch_bugs_are_caught() {
    all_are_caught(BATCHES);
}

#[test]
fn lease_bugs_are_caught() {
    all_are_caught(LEASES);
}

/// Runs the same seeds with a `lease_drift` that covers the clock drift, and with one that does
/// not.
#[test]
fn lease_without_drift_allowance_is_caught() {
    let here = "sim/tests/drifting_leader.toml --seeds 0..20";
    let tripped = |line: &str| tripped("drifting_leader", line);
    assert!(tripped(here).is_empty(), "no check should fail if `lease_drift` covers the drift");
    let too_small = tripped(&format!("{here} --set lease_drift=0%"));
    assert_eq!(too_small, only("lease_exclusive"));
}

/// Returns the test cases of all tables.
fn tables() -> impl Iterator<Item = &'static Plant> {
    let own = [SYNCS, DISK_LAGS, SESSIONS, BATCHES, LEASES];
    let raft = plants_raft::TABLES;
    let others = [
        plants_disk::BELIEVED,
        plants_grid::TABLES,
        plants_host::SERVICE,
        plants_judge::UNORDERED,
        plants_members::CHANGES,
        plants_net::FRAMES,
    ];
    let broker = plants_broker::TABLES;
    let all = own.iter().chain(raft).chain(&others).chain(&broker);
    all.copied().flatten().collect::<Vec<_>>().into_iter()
}

#[test]
fn every_injected_bug_has_a_test_case() {
    let there = store::PLANTS.iter().chain(broker::PLANTS).chain(grid::PLANTS);
    let there = there.map(|(word, _)| *word);
    let there: BTreeSet<&str> = there.filter(|word| !word.starts_with("neutral_")).collect();
    let sought: BTreeSet<&str> = tables().map(|plant| plant.word).collect();
    assert_eq!(sought, there);
}

#[test]
fn every_check_catches_some_injected_bug() {
    let must_hold = |claim| matches!(claim, Claim::Always | Claim::Eventually);
    let checks = checks::words().into_iter().filter(|check| must_hold(check.claim));
    let checks: BTreeSet<&str> = checks.map(|check| check.word).collect();
    let mut tripped: BTreeSet<&str> = tables().map(|plant| plant.check).collect();
    // `littles_law` checks the clients' own metrics, which no bug in a node can make inconsistent.
    tripped.insert("littles_law");
    // A client's command fails this check, not a node. See
    // `programs::command_must_succeed_after_the_heal`.
    tripped.insert("command_succeeds");
    // A server's lost update fails this check. See
    // `clients::transactions_are_checked_at_the_chosen_level`.
    tripped.insert("consistent");
    tripped.remove("kernel");
    assert_eq!(tripped, checks);
}
