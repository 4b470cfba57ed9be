//! Injected bugs in the broker, each with the invariant that must catch it. The standard broker
//! swarm exposes most of them, because its faults constantly end leader epochs, make replicas lag
//! and cause batches to be retried. Most invariants are checked on the events that brokers emit, so
//! they catch a bug before any data is lost. Some bugs are tested again with those checks muted, to
//! show the eventual damage: acknowledged records are lost, and the high watermark moves backwards.

use crate::planted::{Plant, all_are_caught, plant};

const SWARM: &str = "swarm_broker";
const POWER: &str = "sim/tests/broker_power.toml";
const EMPTIED: &str = "sim/tests/emptied_broker.toml";
const RESTED: &str = "sim/tests/rested_log.toml";
const JOINER: &str = "sim/tests/emptied_joiner.toml";
const SPEAKER: &str = "sim/tests/emptied_speaker.toml";
const READERS: &str = "sim/tests/readers.toml";
const BRIEF: &str = "sim/tests/brief_logs.toml";

/// The checks that immediately detect an in-sync replica with missing records.
const LACKS: &[&str] = &["consumer_below_high_watermark", "isr_rules"];
/// The checks that may eventually fail once an incomplete replica becomes leader. A group whose
/// offset is past the end of the log resets it, and commits a lower offset.
const LOST: &[&str] = &[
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
const SOONER: &[&str] = &[
    "consumer_below_high_watermark",
    "high_watermark_monotonic",
    "isr_rules",
    "no_ack_after_epoch_end",
    "offsets_unique_and_gapless",
    "replicas_equal_below_high_watermark",
];

/// Bugs in ISR tracking, and premature acknowledgements.
const REPLICAS: &[Plant] = &[
    plant("acked_at_write", "consumer_below_high_watermark", SWARM, 10).then(LOST),
    plant("all_means_min_isr", "isr_rules", SWARM, 10).then(LOST),
    plant("watermark_is_furthest", "consumer_below_high_watermark", SWARM, 10).then(LOST),
    plant("fetch_beyond_watermark", "consumer_below_high_watermark", SWARM, 10).then(LOST),
    plant("follower_acks_before_sync", "consumer_below_high_watermark", SWARM, 10).then(LOST),
    plant("unclean_elected", "isr_rules", SWARM, 20).then(LOST),
    plant("min_isr_ignored", "isr_rules", SWARM, 20),
    plant("joins_isr_early", "isr_rules", SWARM, 10).then(LOST),
];

/// Bugs tested for the data loss that they eventually cause.
const LOSSES: &[Plant] = &[
    plant("acked_at_write", "acked_never_lost", POWER, 20)
        .then(&["idempotent_once"])
        .first_seen_by(SOONER),
    plant("isr_shrunk_locally", "high_watermark_monotonic", SWARM, 40)
        .then(LOST)
        .first_seen_by(LACKS),
];

/// Bugs in handling a broker that restarts with a damaged or empty disk. Losing that disk's data is
/// not a violation, but failing to compensate for the loss is.
const HARMED: &[Plant] = &[
    plant("rests_unmarked", "acked_never_lost", RESTED, 40).then(LOST),
    plant("emptied_in_sync", "acked_never_lost", EMPTIED, 10).then(LOST),
    plant("emptied_in_sync", "acked_never_lost", JOINER, 10).then(LOST),
    plant("registration_unchecked", "acked_never_lost", SPEAKER, 10).then(LOST),
];

/// Bugs in leader epochs and log truncation.
const EPOCHS: &[Plant] = &[
    plant("truncates_to_watermark", "replicas_equal_below_high_watermark", SWARM, 20).then(LOST),
    plant("epoch_unchecked", "replicas_equal_below_high_watermark", SWARM, 60).then(LOST),
    plant("restart_keeps_epoch", "epoch_monotonic", SWARM, 10).then(LOST),
    plant("restart_keeps_epoch", "offsets_unique_and_gapless", SWARM, 20)
        .then(LOST)
        .first_seen_by(&["epoch_monotonic"]),
    plant("wait_outlives_epoch", "no_ack_after_epoch_end", SWARM, 60).then(&["isr_rules"]),
];

/// Bugs in deduplicating retried batches.
const PRODUCERS: &[Plant] = &[
    plant("window_of_one", "idempotent_once", SWARM, 10),
    // A new leader without producer state accepts a later batch first, and then treats the earlier
    // one as a duplicate.
    plant("producers_not_rebuilt", "idempotent_once", SWARM, 20).then(&["acked_never_lost"]),
    // A batch that is mistaken for another producer's duplicate is acknowledged with the offset of
    // that producer's batch.
    plant("producer_id_reused", "idempotent_once", SWARM, 60)
        .then(&["acked_never_lost", "offsets_unique_and_gapless"]),
];

/// Bugs in consumer groups.
const GROUPS: &[Plant] = &[
    // Unassigned partitions are never read, and two members with the same partition overwrite each
    // other's offsets.
    plant("part_of_leader", "one_owner_per_generation", READERS, 2)
        .then(&["commits_never_lost", "group_settles"]),
    plant("old_generation_commits", "old_generation_fenced", READERS, 4)
        .then(&["commits_never_lost"]),
    plant("commit_before_log", "commits_never_lost", READERS, 10).then(&["old_generation_fenced"]),
    plant("offsets_read_anywhere", "commits_never_lost", READERS, 10),
    plant("offset_one_ahead", "none_skipped", READERS, 2),
    plant("silence_ignored", "group_settles", READERS, 10),
];

/// Bugs in retention.
const DELETED: &[Plant] = &[
    plant("deleted_too_early", "deleted_stays_deleted", BRIEF, 20).then(LOST),
    plant("deleted_comes_back", "deleted_stays_deleted", BRIEF, 40),
];

/// All tables of broker bugs.
pub const TABLES: [&[Plant]; 7] = [REPLICAS, LOSSES, HARMED, EPOCHS, PRODUCERS, GROUPS, DELETED];

#[test]
fn replication_bugs_are_caught() {
    all_are_caught(REPLICAS);
}

#[test]
fn data_loss_bugs_are_caught() {
    all_are_caught(LOSSES);
    all_are_caught(HARMED);
}

#[test]
fn retention_bugs_are_caught() {
    all_are_caught(DELETED);
}

#[test]
fn leader_epoch_bugs_are_caught() {
    all_are_caught(EPOCHS);
}

#[test]
fn consumer_group_bugs_are_caught() {
    all_are_caught(GROUPS);
}

#[test]
fn idempotent_producer_bugs_are_caught() {
    all_are_caught(PRODUCERS);
}
