//! Injected bugs in the broker, each with the invariant that must catch it. The standard broker
//! swarm exposes most of them, because its faults constantly end leader epochs, make replicas lag
//! and cause batches to be retried. Most invariants are checked on the events that brokers emit, so
//! they catch a bug before any data is lost. Some bugs are tested again with those checks muted, to
//! show the eventual damage: acknowledged records are lost, and the high watermark moves backwards.

use crate::planted::{BugCase, assert_all_caught, bug_case};

const SWARM_SCENARIO: &str = "swarm_broker";
const POWER_LOSS_SCENARIO: &str = "sim/tests/scenarios/broker_power.toml";
const WIPED_BROKER_SCENARIO: &str = "sim/tests/scenarios/emptied_broker.toml";
const TAIL_BIT_ROT_SCENARIO: &str = "sim/tests/scenarios/rested_log.toml";
const WIPED_JOINER_SCENARIO: &str = "sim/tests/scenarios/emptied_joiner.toml";
const STALE_FETCH_SCENARIO: &str = "sim/tests/scenarios/emptied_speaker.toml";
const CONSUMER_GROUP_SCENARIO: &str = "sim/tests/scenarios/readers.toml";
const GROUP_SWARM_SCENARIO: &str = "swarm_groups";
const PROTOCOL_SWARM_SCENARIO: &str = "swarm_protocol";
const SHORT_RETENTION_SCENARIO: &str = "sim/tests/scenarios/brief_logs.toml";
const FULL_DISKS_SCENARIO: &str = "reserve_frees_full_brokers";

/// The checks that immediately detect an in-sync replica with missing records.
const INCOMPLETE_REPLICA_CHECKS: &[&str] = &["consumer_below_high_watermark", "isr_rules"];
/// The checks that may eventually fail once an incomplete replica becomes leader. A group whose
/// offset is past the end of the log resets it, and commits a lower offset. Diverged replicas may
/// also stall the partition.
pub const DATA_LOSS_CHECKS: &[&str] = &[
    "acked_never_lost",
    "commits_never_lost",
    "consumer_below_high_watermark",
    "consumers_keep_up",
    "fully_replicated",
    "groups_stable",
    "high_watermark_monotonic",
    "idempotent_once",
    "isr_rules",
    "no_ack_after_epoch_end",
    "offsets_unique_and_gapless",
    "replicas_equal_below_high_watermark",
    "requests_succeed",
];
/// The checks that detect lost records before clients read them back.
const PRE_READ_BACK_LOSS_CHECKS: &[&str] = &[
    "consumer_below_high_watermark",
    "high_watermark_monotonic",
    "isr_rules",
    "no_ack_after_epoch_end",
    "offsets_unique_and_gapless",
    "replicas_equal_below_high_watermark",
];

/// Bugs in ISR tracking, and premature acknowledgements.
const REPLICATION_BUGS: &[BugCase] = &[
    bug_case("acked_at_write", "consumer_below_high_watermark", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("all_means_min_isr", "isr_rules", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("watermark_is_furthest", "consumer_below_high_watermark", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("fetch_beyond_watermark", "consumer_below_high_watermark", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("follower_acks_before_sync", "consumer_below_high_watermark", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("unclean_elected", "isr_rules", SWARM_SCENARIO, 20)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("min_isr_ignored", "isr_rules", SWARM_SCENARIO, 20),
    bug_case("joins_isr_early", "isr_rules", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
];

/// Bugs tested for the data loss that they eventually cause.
const DATA_LOSS_BUGS: &[BugCase] = &[
    bug_case("acked_at_write", "acked_never_lost", POWER_LOSS_SCENARIO, 20)
        .allow_failed_checks(&["idempotent_once"])
        .detected_earlier_by(PRE_READ_BACK_LOSS_CHECKS),
    bug_case("isr_shrunk_locally", "high_watermark_monotonic", SWARM_SCENARIO, 40)
        .allow_failed_checks(DATA_LOSS_CHECKS)
        .detected_earlier_by(INCOMPLETE_REPLICA_CHECKS),
];

/// Bugs in handling a broker that restarts with a damaged or empty disk. Losing that disk's data is
/// not a violation, but failing to compensate for the loss is.
const DAMAGED_DISK_BUGS: &[BugCase] = &[
    bug_case("rests_unmarked", "acked_never_lost", TAIL_BIT_ROT_SCENARIO, 40)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("emptied_in_sync", "acked_never_lost", WIPED_BROKER_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("emptied_in_sync", "acked_never_lost", WIPED_JOINER_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("registration_unchecked", "acked_never_lost", STALE_FETCH_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
];

/// Bugs in leader epochs and log truncation.
const EPOCH_BUGS: &[BugCase] = &[
    bug_case("truncates_to_watermark", "replicas_equal_below_high_watermark", SWARM_SCENARIO, 20)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("epoch_unchecked", "replicas_equal_below_high_watermark", SWARM_SCENARIO, 60)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("restart_keeps_epoch", "epoch_monotonic", SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("restart_keeps_epoch", "offsets_unique_and_gapless", SWARM_SCENARIO, 20)
        .allow_failed_checks(DATA_LOSS_CHECKS)
        .detected_earlier_by(&["epoch_monotonic"]),
    bug_case("wait_outlives_epoch", "no_ack_after_epoch_end", SWARM_SCENARIO, 60)
        .allow_failed_checks(&["isr_rules"]),
];

/// Bugs in deduplicating retried batches.
const PRODUCER_BUGS: &[BugCase] = &[
    bug_case("window_of_one", "idempotent_once", SWARM_SCENARIO, 10),
    // A new leader without producer state accepts a later batch first, and then treats the earlier
    // one as a duplicate.
    bug_case("producers_not_rebuilt", "idempotent_once", SWARM_SCENARIO, 20)
        .allow_failed_checks(&["acked_never_lost"]),
    // A batch that is mistaken for another producer's duplicate is acknowledged with the offset of
    // that producer's batch.
    bug_case("producer_id_reused", "idempotent_once", SWARM_SCENARIO, 60)
        .allow_failed_checks(&["acked_never_lost", "offsets_unique_and_gapless"]),
    bug_case("producer_epoch_unchecked", "responses_conform", PROTOCOL_SWARM_SCENARIO, 10),
];

/// Bugs in consumer groups.
const GROUP_BUGS: &[BugCase] = &[
    // Unassigned partitions are never read, and two members with the same partition overwrite each
    // other's offsets.
    bug_case("part_of_leader", "one_owner_per_generation", CONSUMER_GROUP_SCENARIO, 2)
        .allow_failed_checks(&["commits_never_lost", "group_settles"]),
    bug_case("old_generation_commits", "old_generation_fenced", CONSUMER_GROUP_SCENARIO, 4)
        .allow_failed_checks(&["commits_never_lost"]),
    bug_case("commit_before_log", "commits_never_lost", CONSUMER_GROUP_SCENARIO, 10)
        .allow_failed_checks(&["old_generation_fenced"]),
    bug_case("offsets_read_anywhere", "commits_never_lost", CONSUMER_GROUP_SCENARIO, 10),
    bug_case("offset_one_ahead", "none_skipped", CONSUMER_GROUP_SCENARIO, 2),
    bug_case("silence_ignored", "group_settles", CONSUMER_GROUP_SCENARIO, 10),
    bug_case("sync_deadline_dropped", "responses_conform", PROTOCOL_SWARM_SCENARIO, 40),
];

/// The checks of the steady state. A cluster that is stuck often fails several of them.
const STEADY_STATE_CHECKS: &[&str] =
    &["consumers_keep_up", "fully_replicated", "groups_stable", "requests_succeed"];

/// Bugs that stall clients or reduce redundancy, but lose no data.
const LIVENESS_BUGS: &[BugCase] = &[
    bug_case("leave_starts_no_rebalance", "groups_stable", GROUP_SWARM_SCENARIO, 4)
        .allow_failed_checks(STEADY_STATE_CHECKS),
    bug_case("heartbeat_hides_rebalance", "consumers_keep_up", GROUP_SWARM_SCENARIO, 4)
        .allow_failed_checks(STEADY_STATE_CHECKS),
    bug_case("delete_overtakes_leave", "groups_stable", GROUP_SWARM_SCENARIO, 10),
    // With too few in-sync replicas, the read-back may be impossible too.
    bug_case("isr_never_expands", "fully_replicated", GROUP_SWARM_SCENARIO, 4)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("isr_never_expands", "requests_succeed", GROUP_SWARM_SCENARIO, 10)
        .allow_failed_checks(DATA_LOSS_CHECKS),
];

/// Bugs in retention, in the deletion of topics, and in the disk reserve that both need.
const RETENTION_BUGS: &[BugCase] = &[
    bug_case("deleted_too_early", "deleted_stays_deleted", SHORT_RETENTION_SCENARIO, 20)
        .allow_failed_checks(DATA_LOSS_CHECKS),
    // A recreated topic starts with the old records, which only some replicas have.
    bug_case("deleted_topic_stays", "deleted_topics_removed", GROUP_SWARM_SCENARIO, 4)
        .detected_earlier_by(&["deleted_stays_deleted"])
        .allow_failed_checks(DATA_LOSS_CHECKS),
    bug_case("deleted_topic_stays", "deleted_stays_deleted", GROUP_SWARM_SCENARIO, 10)
        .allow_failed_checks(&["deleted_topics_removed", "consumer_below_high_watermark"]),
    bug_case("deleted_comes_back", "deleted_stays_deleted", SHORT_RETENTION_SCENARIO, 40),
    bug_case("records_use_reserve", "requests_succeed", FULL_DISKS_SCENARIO, 4),
    bug_case("groups_use_reserve", "requests_succeed", FULL_DISKS_SCENARIO, 4),
];

/// All tables of broker bugs.
pub const ALL_BROKER_BUG_CASES: [&[BugCase]; 8] = [
    REPLICATION_BUGS,
    DATA_LOSS_BUGS,
    DAMAGED_DISK_BUGS,
    EPOCH_BUGS,
    PRODUCER_BUGS,
    GROUP_BUGS,
    LIVENESS_BUGS,
    RETENTION_BUGS,
];

#[test]
#[ignore = "slow tier"]
fn replication_bugs_are_caught() {
    assert_all_caught(REPLICATION_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn data_loss_bugs_are_caught() {
    assert_all_caught(DATA_LOSS_BUGS);
    assert_all_caught(DAMAGED_DISK_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn retention_bugs_are_caught() {
    assert_all_caught(RETENTION_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn leader_epoch_bugs_are_caught() {
    assert_all_caught(EPOCH_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn consumer_group_bugs_are_caught() {
    assert_all_caught(GROUP_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn liveness_bugs_are_caught() {
    assert_all_caught(LIVENESS_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn idempotent_producer_bugs_are_caught() {
    assert_all_caught(PRODUCER_BUGS);
}
