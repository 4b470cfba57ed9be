//! Defects of brokers, each with the claim about partitions that is there for it. The ordinary swarm of
//! brokers brings most of them out, for under faults epochs end, replicas lag and batches come again all the
//! time; nearly every claim is about what brokers recorded when it began to hold, so a defect shows before
//! anything is lost by it. What it comes to in the end is shown once more, with the claims that see it
//! sooner muted: records that were acknowledged are gone, and consumers see less than they saw.

use crate::planted::{Plant, all_are_caught, plant};

const SWARM: &str = "swarm_broker";
const POWER: &str = "sim/tests/broker_power.toml";
const EMPTIED: &str = "sim/tests/emptied_broker.toml";
const RESTED: &str = "sim/tests/rested_log.toml";
const JOINER: &str = "sim/tests/emptied_joiner.toml";
const SPEAKER: &str = "sim/tests/emptied_speaker.toml";
const READERS: &str = "sim/tests/readers.toml";
const BRIEF: &str = "sim/tests/brief_logs.toml";

/// What sees at once that a replica in sync lacks something.
const LACKS: &[&str] = &["consumer_below_high_watermark", "isr_rules"];
/// What follows once such a replica leads, for whoever goes on for long enough. A group whose offset the log
/// does not reach any more begins anew, and commits less.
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
/// What sees a loss sooner than who reads back.
const SOONER: &[&str] = &[
    "consumer_below_high_watermark",
    "high_watermark_monotonic",
    "isr_rules",
    "no_ack_after_epoch_end",
    "offsets_unique_and_gapless",
    "replicas_equal_below_high_watermark",
];

/// Who has what, and who says so too early.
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

/// What a loss comes to in the end.
const LOSSES: &[Plant] = &[
    plant("acked_at_write", "acked_never_lost", POWER, 20)
        .then(&["idempotent_once"])
        .first_seen_by(SOONER),
    plant("isr_shrunk_locally", "high_watermark_monotonic", SWARM, 40)
        .then(LOST)
        .first_seen_by(LACKS),
];

/// Who comes back with less than it had, or with nothing. What a harmed disk lost is held against nobody,
/// but that it is made up for.
const HARMED: &[Plant] = &[
    plant("rests_unmarked", "acked_never_lost", RESTED, 40).then(LOST),
    plant("emptied_in_sync", "acked_never_lost", EMPTIED, 10).then(LOST),
    plant("emptied_in_sync", "acked_never_lost", JOINER, 10).then(LOST),
    plant("registration_unchecked", "acked_never_lost", SPEAKER, 10).then(LOST),
];

/// Who leads, and what logs hold of whom.
const EPOCHS: &[Plant] = &[
    plant("truncates_to_watermark", "replicas_equal_below_high_watermark", SWARM, 20).then(LOST),
    plant("epoch_unchecked", "replicas_equal_below_high_watermark", SWARM, 60).then(LOST),
    plant("restart_keeps_epoch", "epoch_monotonic", SWARM, 10).then(LOST),
    plant("restart_keeps_epoch", "offsets_unique_and_gapless", SWARM, 20)
        .then(LOST)
        .first_seen_by(&["epoch_monotonic"]),
    plant("wait_outlives_epoch", "no_ack_after_epoch_end", SWARM, 60).then(&["isr_rules"]),
];

/// What came again.
const PRODUCERS: &[Plant] = &[
    plant("window_of_one", "idempotent_once", SWARM, 10),
    // A new leader that knows nothing takes a later batch first, and holds the earlier one for known then.
    plant("producers_not_rebuilt", "idempotent_once", SWARM, 20).then(&["acked_never_lost"]),
    // A batch that is taken for another producer's duplicate is acknowledged at that one's offset.
    plant("producer_id_reused", "idempotent_once", SWARM, 60)
        .then(&["acked_never_lost", "offsets_unique_and_gapless"]),
];

/// What consumers that read together see of each other.
const GROUPS: &[Plant] = &[
    // What is nobody's part is never read, and two who read the same commit each other's offsets away.
    plant("part_of_leader", "one_owner_per_generation", READERS, 2)
        .then(&["commits_never_lost", "group_settles"]),
    plant("old_generation_commits", "old_generation_fenced", READERS, 4)
        .then(&["commits_never_lost"]),
    plant("commit_before_log", "commits_never_lost", READERS, 10).then(&["old_generation_fenced"]),
    plant("offsets_read_anywhere", "commits_never_lost", READERS, 10),
    plant("offset_one_ahead", "none_skipped", READERS, 2),
    plant("silence_ignored", "group_settles", READERS, 10),
];

/// What is deleted on purpose.
const DELETED: &[Plant] = &[
    plant("deleted_too_early", "deleted_stays_deleted", BRIEF, 20).then(LOST),
    plant("deleted_comes_back", "deleted_stays_deleted", BRIEF, 40),
];

/// Every table.
pub const TABLES: [&[Plant]; 7] = [REPLICAS, LOSSES, HARMED, EPOCHS, PRODUCERS, GROUPS, DELETED];

#[test]
fn replicas_in_sync() {
    all_are_caught(REPLICAS);
}

#[test]
fn losses() {
    all_are_caught(LOSSES);
    all_are_caught(HARMED);
}

#[test]
fn beginnings_of_logs() {
    all_are_caught(DELETED);
}

#[test]
fn leaders_and_their_epochs() {
    all_are_caught(EPOCHS);
}

#[test]
fn consumer_groups() {
    all_are_caught(GROUPS);
}

#[test]
fn idempotent_producers() {
    all_are_caught(PRODUCERS);
}
