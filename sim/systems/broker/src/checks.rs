//! Checks of the Kafka-compatible broker: partition logs, in-sync replicas, producers and consumer
//! groups.

// Shared by the checks below.
mod candidates;
mod consumers;
mod flow;
mod in_sync;
mod metadata_log;
mod partition;
mod runs;

cfg_if! {
    if #[cfg(all())] {
        mod acked_never_lost;
        mod brokers;
        mod commits_never_lost;
        mod consumer_below_high_watermark;
        mod consumers_keep_up;
        mod deleted_stays_deleted;
        mod deleted_topics_removed;
        mod electable_replicas_complete;
        mod epoch_monotonic;
        mod fully_replicated;
        mod group_settles;
        mod groups_match_log;
        mod groups_stable;
        mod high_watermark_monotonic;
        mod idempotent_once;
        mod isr_expanded;
        mod isr_rules;
        mod isr_shrunk;
        mod leader_moved;
        mod leaders_overlapped;
        mod littles_law;
        mod log_durable_as_reported;
        mod log_state_matches;
        mod log_truncated;
        mod metadata_rules;
        mod no_ack_after_epoch_end;
        mod none_skipped;
        mod offsets_unique_and_gapless;
        mod old_generation_fenced;
        mod one_owner_per_generation;
        mod readers;
        mod records;
        mod repeated_batch;
        mod replicas_equal_below_high_watermark;
        mod stale_requests_fenced;
        mod responses_conform;
        mod unclean_leader;
    }
}
