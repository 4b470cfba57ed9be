//! Each rule of `sim/docs/invariants.md`, with an injected bug that breaks it in a default swarm.
//! `kernel` stands for an assertion in the node.

use std::collections::BTreeSet;

use super::broker::DATA_LOSS_CHECKS;
use crate::planted::{
    BugCase, DIVERGENCE_CHECKS, assert_all_caught, bug_case, failed_checks_in_sweep,
};
use crate::program;

const fn raft(bug: &'static str, check: &'static str, swarm: &'static str, seeds: u64) -> BugCase {
    bug_case(bug, check, swarm, seeds).allow_failed_checks(DIVERGENCE_CHECKS)
}

const fn broker(
    bug: &'static str,
    check: &'static str,
    swarm: &'static str,
    seeds: u64,
) -> BugCase {
    bug_case(bug, check, swarm, seeds).allow_failed_checks(DATA_LOSS_CHECKS)
}

pub const RAFT_RULE_BUGS: &[BugCase] = &[
    raft("lease_ignores_drift", "lease_backed", "swarm_elections", 4),
    raft("promise_counts_first_tick", "lease_backed", "swarm_elections", 4),
    raft("lease_from_ack", "lease_backed", "swarm_elections", 4),
    raft("lease_ignores_new_voters", "lease_backed", "swarm_small", 10),
    raft("short_promise_echoed", "lease_backed", "swarm_lagging", 40),
    raft("vote_right_after_boot", "lease_backed", "swarm_elections", 20),
    raft("lease_survives_transfer", "lease_backed", "swarm_busy", 40),
    raft("stale_grant_counts", "quorum_backed", "swarm_elections", 40),
    raft("quorum_too_small", "quorum_backed", "swarm", 4),
    raft("own_log_before_fsync", "quorum_backed", "swarm_disks", 4),
    raft("read_confirmed_by_old_reply", "quorum_backed", "swarm_settings", 10),
    raft("read_before_own_term", "quorum_backed", "swarm_busy", 10),
    raft("empty_disk_votes", "quorum_backed", "swarm_wiped", 10),
    raft("abstention_ends_early", "quorum_backed", "swarm_wiped", 40),
    raft("vote_for_stale_log", "quorum_backed", "swarm_elections", 10),
    raft("read_before_applied", "quorum_backed", "swarm_lagging", 10),
    raft("log_compacted_to_applied", "kernel", "swarm_busy", 4),
    raft("snapshot_installed_before_durable", "kernel", "swarm_busy", 10),
    raft("answer_by_index_alone", "kernel", "swarm", 60),
    raft("delta_base_forgotten", "fsync_before_use", "swarm_settings", 20),
    raft("boot_deletes_bases", "fsync_before_use", "swarm_disks", 20),
    raft("snapshot_record_not_awaited", "fsync_before_use", "swarm_busy", 20),
    raft("fsync_covers_queued_batches", "fsync_before_use", "swarm_busy", 20),
    raft("vote_before_fsync", "fsync_before_use", "swarm", 4),
    raft("term_confirmed_before_fsync", "fsync_before_use", "swarm_settings", 20),
    raft("compact_before_snapshot_durable", "fsync_before_use", "swarm_busy", 4),
    raft("recovery_trusts_fsync", "fsync_before_use", "swarm_disks", 10),
    raft("stale_leader_renews_promise", "kernel", "swarm_elections", 10),
    raft("stale_sequence_applied", "table_matches_log", "swarm_settings", 20),
    raft("retry_keeps_session_old", "table_matches_log", "swarm_settings", 20),
    raft("session_not_in_snapshot", "table_matches_log", "swarm_busy", 4),
];

pub const BROKER_RULE_BUGS: &[BugCase] = &[
    broker("restart_keeps_epoch", "metadata_rules", "swarm_replicas", 4),
    broker("unclean_elected", "metadata_rules", "swarm_replicas", 10),
    broker("producer_id_reused", "metadata_rules", "swarm_protocol", 4),
    broker("joining_replica_not_counted", "electable_replicas_complete", "swarm_broker", 4),
    broker("emptied_in_sync", "electable_replicas_complete", "swarm_replicas", 4),
    broker("joins_before_deleting", "electable_replicas_complete", "swarm_groups", 40),
    broker("partition_epoch_unchecked", "stale_requests_fenced", "swarm_groups", 40),
    broker("old_boot_registers", "stale_requests_fenced", "swarm_weak", 40),
    broker("registration_unchecked", "stale_requests_fenced", "swarm_replicas", 10),
    broker("fetch_epoch_unchecked", "stale_requests_fenced", "swarm_groups", 20),
    broker("truncation_keeps_producers", "log_state_matches", "swarm_groups", 10),
    broker("producer_epoch_unchecked", "log_state_matches", "swarm_protocol", 4),
    broker("single_batch_not_synced", "log_durable_as_reported", "swarm_replicas", 4),
    broker("flush_counts_writes", "log_durable_as_reported", "swarm_weak", 40),
    broker("flush_timer_restarts", "log_durable_as_reported", "swarm_weak", 40),
    broker("marker_claims_unsynced", "log_durable_as_reported", "swarm_weak", 40),
    broker("log_retries_fsync", "log_durable_as_reported", "swarm_broker", 60),
    broker("truncation_deletes_last", "log_durable_as_reported", "swarm_groups", 40),
    broker("truncation_skips_dir_sync", "log_durable_as_reported", "swarm_groups", 10),
    broker("segments_deleted_first", "kernel", "swarm_protocol", 10),
    broker("idle_log_never_flushed", "kernel", "swarm_weak", 20),
    broker("truncation_keeps_index", "log_durable_as_reported", "swarm_groups", 10),
    broker("commit_before_log", "groups_match_log", "swarm_groups", 4),
    broker("truncates_to_watermark", "electable_replicas_complete", "swarm_replicas", 10),
    broker("deleted_topic_keeps_offsets", "groups_match_log", "swarm_groups", 10),
    broker("old_generation_commits", "groups_match_log", "swarm_groups", 4),
    broker("generation_announced_early", "groups_match_log", "swarm_groups", 4),
    broker("rejected_commit_stored", "kernel", "swarm_groups", 4),
];

#[test]
#[ignore = "slow tier"]
fn broken_rules_of_raft_and_the_store_are_caught() {
    assert_all_caught(RAFT_RULE_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn broken_rules_of_the_broker_are_caught() {
    assert_all_caught(BROKER_RULE_BUGS);
}

/// A node that refuses to start also fails `kernel`, so only the text shows that an assertion did.
#[test]
fn assertions_name_their_rules() {
    let cases = RAFT_RULE_BUGS.iter().chain(BROKER_RULE_BUGS);
    for BugCase { bug_name, scenario, .. } in cases.filter(|it| it.catching_check == "kernel") {
        let rule = match *bug_name {
            "log_compacted_to_applied" | "snapshot_installed_before_durable" => "is compacted only",
            "answer_by_index_alone" => "result of its own entry",
            "stale_leader_renews_promise" | "rejected_commit_stored" => "had an effect",
            "segments_deleted_first" => "start file excludes it",
            "idle_log_never_flushed" => "with a deferred fsync",
            _ => panic!("add the assertion that {bug_name} trips"),
        };
        let trips = |seed| {
            let run =
                program::run_scenario(&format!("{scenario} --seed {seed} --plant {bug_name}"));
            run["violations"].to_string().contains(rule)
        };
        assert!((0..60).any(trips), "{bug_name}");
    }
}

#[test]
fn wiped_disk_is_checked_like_any_other() {
    for (node, bug, check) in [
        ("broker", "marker_claims_unsynced", "log_durable_as_reported"),
        ("store", "compact_before_snapshot_durable", "fsync_before_use"),
    ] {
        let scenario = format!("sim/tests/scenarios/wiped_{node}.toml");
        assert_eq!(program::run_scenario(&scenario)["verdict"], "pass");
        let run = program::run_scenario(&format!("{scenario} --plant {bug}"));
        assert_eq!(run["violations"][0]["check"], check, "{run}");
    }
}

#[test]
fn producers_are_checked_on_a_wiped_disk() {
    let run =
        program::run_scenario("sim/tests/scenarios/wiped_broker.toml --set idempotent=on acks=all");
    assert_eq!(run["verdict"], "pass");
    assert!(run["compared"]["log_state_matches"].as_u64() > Some(10), "{run}");
}

#[test]
fn reset_log_owes_no_fsync() {
    let line = "sim/tests/scenarios/follower_resets.toml --seeds 0..10";
    assert_eq!(failed_checks_in_sweep("resets", line), BTreeSet::new());
    // Retention keeps the last segment, so only a reset empties a log that has had records.
    let run = program::run_wavetank(&[
        "run",
        "sim/tests/scenarios/follower_resets.toml",
        "--trace",
        "full",
    ]);
    let trace = String::from_utf8(run.stdout).unwrap();
    assert!(trace.split_once("now starts at offset").unwrap().1.contains("has the epochs []"));
}

#[test]
fn drivers_in_subdirectories_fail_no_check_of_durability() {
    let path = program::scratch_dir("rules_grid").join("grid.toml");
    let scenario = "title = 'Grid'\nlike = 'retries_outlast_stall'\n[check]\n\
        always = ['quorum_backed', 'fsync_before_use', 'fsync_before_ack']\n";
    std::fs::write(&path, scenario).unwrap();
    let run = program::run_scenario(&path.display().to_string());
    assert_eq!(run["verdict"], "pass", "{run}");
    assert!(run["not_exercised"].to_string().contains("fsync_before_ack"), "{run}");
}

#[test]
fn candidate_of_several_terms_waits_for_its_last_vote() {
    let scenario = "sim/tests/scenarios/repeated_campaigns.toml";
    let mut has_repeated = false;
    for seed in 0..30 {
        let output = program::run_wavetank(&[
            "run",
            scenario,
            "--seed",
            &seed.to_string(),
            "--trace",
            "full",
        ]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}");
        // The pause ends at 2 s.
        let at_resume =
            text.lines().filter(|it| it.contains("2.000 000") && it.contains("n2 candidate"));
        let terms: BTreeSet<_> = at_resume.map(|it| it.split_whitespace().last()).collect();
        has_repeated |= terms.len() > 1;
    }
    assert!(has_repeated, "no seed campaigned in several terms at once");
}
