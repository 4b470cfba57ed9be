//! Injected bugs in the broker, each with the invariant that must catch it. The standard broker
//! swarm exposes most of them, because its faults constantly end leader epochs, make replicas lag
//! and cause batches to be retried. Most invariants are checked on the events that brokers emit, so
//! they catch a bug before any data is lost. Some bugs are tested again with those checks muted, to
//! show the eventual damage: acknowledged records are lost, and the high watermark moves backwards.

use crate::planted::{BugCase, assert_all_caught, bug};

const SWARM: &str = "swarm_broker";
const POWER: &str = "sim/tests/broker_power.toml";
const EMPTIED: &str = "sim/tests/emptied_broker.toml";
const RESTED: &str = "sim/tests/rested_log.toml";
const JOINER: &str = "sim/tests/emptied_joiner.toml";
const SPEAKER: &str = "sim/tests/emptied_speaker.toml";
const READERS: &str = "sim/tests/readers.toml";
const BRIEF: &str = "sim/tests/brief_logs.toml";

/// The checks that immediately detect an in-sync replica with missing records.
const INCOMPLETE_REPLICA_CHECKS: &[&str] = &["consumer_below_high_watermark", "isr_rules"];
/// The checks that may eventually fail once an incomplete replica becomes leader. A group whose
/// offset is past the end of the log resets it, and commits a lower offset.
const DATA_LOSS: &[&str] = &[
    "acked_never_lost",
    "commits_never_lost",
    "consumer_below_high_watermark",
    "high_watermark_monotonic",
    "idempotent_once",
    "isr_rules",
    "no_ack_after_epoch_end",
    "offsets_unique_and_gapless",
    "replicas_equal_below_high_watermark",
];
/// The checks that detect lost records before clients read them back.
const EARLY_LOSS_CHECKS: &[&str] = &[
    "consumer_below_high_watermark",
    "high_watermark_monotonic",
    "isr_rules",
    "no_ack_after_epoch_end",
    "offsets_unique_and_gapless",
    "replicas_equal_below_high_watermark",
];

/// Bugs in ISR tracking, and premature acknowledgements.
const REPLICATION_BUGS: &[BugCase] = &[
    bug("acked_at_write", "consumer_below_high_watermark", SWARM, 10).may_also_fail(DATA_LOSS),
    bug("all_means_min_isr", "isr_rules", SWARM, 10).may_also_fail(DATA_LOSS),
    bug("watermark_is_furthest", "consumer_below_high_watermark", SWARM, 10)
        .may_also_fail(DATA_LOSS),
    bug("fetch_beyond_watermark", "consumer_below_high_watermark", SWARM, 10)
        .may_also_fail(DATA_LOSS),
    bug("follower_acks_before_sync", "consumer_below_high_watermark", SWARM, 10)
        .may_also_fail(DATA_LOSS),
    bug("unclean_elected", "isr_rules", SWARM, 20).may_also_fail(DATA_LOSS),
    bug("min_isr_ignored", "isr_rules", SWARM, 20),
    bug("joins_isr_early", "isr_rules", SWARM, 10).may_also_fail(DATA_LOSS),
];

/// Bugs tested for the data loss that they eventually cause.
const DATA_LOSS_BUGS: &[BugCase] = &[
    bug("acked_at_write", "acked_never_lost", POWER, 20)
        .may_also_fail(&["idempotent_once"])
        .detected_earlier_by(EARLY_LOSS_CHECKS),
    bug("isr_shrunk_locally", "high_watermark_monotonic", SWARM, 40)
        .may_also_fail(DATA_LOSS)
        .detected_earlier_by(INCOMPLETE_REPLICA_CHECKS),
];

/// Bugs in handling a broker that restarts with a damaged or empty disk. Losing that disk's data is
/// not a violation, but failing to compensate for the loss is.
const DAMAGED_DISK_BUGS: &[BugCase] = &[
    bug("rests_unmarked", "acked_never_lost", RESTED, 40).may_also_fail(DATA_LOSS),
    bug("emptied_in_sync", "acked_never_lost", EMPTIED, 10).may_also_fail(DATA_LOSS),
    bug("emptied_in_sync", "acked_never_lost", JOINER, 10).may_also_fail(DATA_LOSS),
    bug("registration_unchecked", "acked_never_lost", SPEAKER, 10).may_also_fail(DATA_LOSS),
];

/// Bugs in leader epochs and log truncation.
const EPOCH_BUGS: &[BugCase] = &[
    bug("truncates_to_watermark", "replicas_equal_below_high_watermark", SWARM, 20)
        .may_also_fail(DATA_LOSS),
    bug("epoch_unchecked", "replicas_equal_below_high_watermark", SWARM, 60)
        .may_also_fail(DATA_LOSS),
    bug("restart_keeps_epoch", "epoch_monotonic", SWARM, 10).may_also_fail(DATA_LOSS),
    bug("restart_keeps_epoch", "offsets_unique_and_gapless", SWARM, 20)
        .may_also_fail(DATA_LOSS)
        .detected_earlier_by(&["epoch_monotonic"]),
    bug("wait_outlives_epoch", "no_ack_after_epoch_end", SWARM, 60).may_also_fail(&["isr_rules"]),
];

/// Bugs in deduplicating retried batches.
const PRODUCER_BUGS: &[BugCase] = &[
    bug("window_of_one", "idempotent_once", SWARM, 10),
    // A new leader without producer state accepts a later batch first, and then treats the earlier
    // one as a duplicate.
    bug("producers_not_rebuilt", "idempotent_once", SWARM, 20).may_also_fail(&["acked_never_lost"]),
    // A batch that is mistaken for another producer's duplicate is acknowledged with the offset of
    // that producer's batch.
    bug("producer_id_reused", "idempotent_once", SWARM, 60)
        .may_also_fail(&["acked_never_lost", "offsets_unique_and_gapless"]),
];

/// Bugs in consumer groups.
const GROUP_BUGS: &[BugCase] = &[
    // Unassigned partitions are never read, and two members with the same partition overwrite each
    // other's offsets.
    bug("part_of_leader", "one_owner_per_generation", READERS, 2)
        .may_also_fail(&["commits_never_lost", "group_settles"]),
    bug("old_generation_commits", "old_generation_fenced", READERS, 4)
        .may_also_fail(&["commits_never_lost"]),
    bug("commit_before_log", "commits_never_lost", READERS, 10)
        .may_also_fail(&["old_generation_fenced"]),
    bug("offsets_read_anywhere", "commits_never_lost", READERS, 10),
    bug("offset_one_ahead", "none_skipped", READERS, 2),
    bug("silence_ignored", "group_settles", READERS, 10),
];

/// Bugs in retention.
const RETENTION_BUGS: &[BugCase] = &[
    bug("deleted_too_early", "deleted_stays_deleted", BRIEF, 20).may_also_fail(DATA_LOSS),
    bug("deleted_comes_back", "deleted_stays_deleted", BRIEF, 40),
];

/// All tables of broker bugs.
pub const TABLES: [&[BugCase]; 7] = [
    REPLICATION_BUGS,
    DATA_LOSS_BUGS,
    DAMAGED_DISK_BUGS,
    EPOCH_BUGS,
    PRODUCER_BUGS,
    GROUP_BUGS,
    RETENTION_BUGS,
];

#[test]
fn replication_bugs_are_caught() {
    assert_all_caught(REPLICATION_BUGS);
}

#[test]
fn data_loss_bugs_are_caught() {
    assert_all_caught(DATA_LOSS_BUGS);
    assert_all_caught(DAMAGED_DISK_BUGS);
}

#[test]
fn retention_bugs_are_caught() {
    assert_all_caught(RETENTION_BUGS);
}

#[test]
fn leader_epoch_bugs_are_caught() {
    assert_all_caught(EPOCH_BUGS);
}

#[test]
fn consumer_group_bugs_are_caught() {
    assert_all_caught(GROUP_BUGS);
}

#[test]
fn idempotent_producer_bugs_are_caught() {
    assert_all_caught(PRODUCER_BUGS);
}
