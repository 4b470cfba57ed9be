//! Broker-wide replication settings and injected bugs. Both are read once at boot, because every
//! request uses them. Per-topic settings are in `control::TopicOverrides`.

use std::time::Duration;

use host::Host;

use crate::config::{
    AcksAllRule, BrokerSettings, UncleanStopPolicy, WaiterRegistrationOrder, WatermarkFrom,
    WatermarkUpdateMode,
};

host::plants! {
    /// Injected bugs that the checks must catch, each with its description.
    pub(crate) struct InjectedBugs {
        acked_at_write = "a produce request is acknowledged after the write, before fsync",
        all_means_min_isr = "acks=all is acknowledged as soon as min.insync.replicas replicas have the batch",
        watermark_is_furthest = "the high watermark is the end offset of the longest log in the ISR",
        truncates_to_watermark = "a broker truncates its log to its own high watermark when it starts following",
        isr_shrunk_locally = "a leader removes a replica from the ISR before the controller confirms it",
        epoch_unchecked = "the leader epoch of a request is not checked",
        fetch_epoch_unchecked = "a leader serves fetches of any leader epoch",
        window_of_one = "only the last batch of an idempotent producer is remembered",
        producers_not_rebuilt = "a new leader has no producer state for the batches it replicated",
        fetch_beyond_watermark = "consumers can read past the high watermark, up to the leader's log end offset",
        unclean_elected = "the controller elects any live replica, even one outside the ISR",
        min_isr_ignored = "acks=all is accepted when the ISR is smaller than min.insync.replicas",
        restart_keeps_epoch = "a restarted leader keeps its previous leader epoch",
        isr_never_expands = "a follower that has left the ISR never rejoins it",
        joins_isr_early = "a follower joins the ISR before it reaches the high watermark",
        follower_acks_before_sync = "a follower fetches the next records before it has fsynced the previous ones",
        wait_outlives_epoch = "a former leader acknowledges produce requests that were waiting for replicas",
        producer_id_reused = "the controller reuses producer ids after an election",
        rests_unmarked =
            "corruption in a log's last write is truncated like a torn write, however old the \
             write is",
        registration_unchecked = "offsets that a broker reported before it restarted are still trusted",
        joining_replica_not_counted = "the high watermark ignores a replica whose addition to the ISR is pending",
        joins_before_deleting = "a follower joins the ISR while it still has deleted records",
        single_batch_not_synced = "a commit of a single batch is reported as durable without an fsync",
        flush_counts_writes = "`log_flush_messages` counts writes instead of records",
        flush_timer_restarts = "each write restarts `log_flush_interval`",
        marker_claims_unsynced = "a durability marker covers writes whose fsync was deferred",
        log_retries_fsync = "a partition's log retries a failed fsync, and trusts the result",
        truncation_deletes_last = "a truncation shortens a segment before it deletes the later ones",
        truncation_skips_dir_sync = "a truncation shortens a segment before the deletion of later ones is durable",
        segments_deleted_first = "old segments are deleted before the new log start offset is stored",
        idle_log_never_flushed = "`log_flush_interval` is tested only at the next write",
        truncation_keeps_index = "a truncated segment keeps its old index",
        truncation_keeps_producers = "a truncation does not revert the state of idempotent producers",
        old_boot_registers = "a delayed registration replaces that of a later boot",
        partition_epoch_unchecked = "an ISR change is applied although the partition has changed since it was requested",
        rejected_commit_stored = "an offset commit is stored although it is rejected",
        deleted_topic_keeps_offsets = "the committed offsets of a deleted topic are kept",
        generation_announced_early = "a generation is announced to its members before it is in the log",
        deleted_too_early = "retention deletes records that some in-sync replicas do not have yet",
        deleted_comes_back = "deleted records reappear after a restart",
        deleted_topic_stays = "the files of a deleted topic are never removed",
        records_use_reserve = "partition logs use the disk space that is reserved for the metadata log",
        groups_use_reserve = "consumer groups use up the disk space that is reserved for the metadata log",
        emptied_in_sync = "a broker that restarts with an empty disk stays in the ISR",
        old_generation_commits = "a member of an old group generation can commit offsets",
        commit_before_log = "an offset commit is acknowledged before it is in the log",
        offset_one_ahead = "OffsetFetch returns the committed offset plus one",
        offsets_read_anywhere = "every broker serves committed offsets from its own, possibly stale, state",
        part_of_leader = "every group member receives the group leader's assignment",
        leave_starts_no_rebalance = "LeaveGroup removes the member without reassigning its partitions",
        heartbeat_hides_rebalance = "a heartbeat response does not report that the group is rebalancing",
        delete_overtakes_leave = "LeaveGroup and DeleteGroups do not wait until the last member's departure is in the log",
        silence_ignored = "a group waits indefinitely for dead members",
        producer_epoch_unchecked = "a batch of an old producer epoch is appended",
        sync_deadline_dropped = "a member that never sends SyncGroup keeps its partitions once the leader has assigned them",
    }
}

/// Replication settings shared by all partitions of a broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicationRules {
    /// This broker's id.
    pub(crate) broker_id: i32,
    /// The minimum ISR size for acks=all. Each partition caps it at its replica count.
    pub(crate) min_isr: usize,
    /// How long a follower may lag before it is removed from the ISR.
    pub(crate) follower_lag_max: Duration,
    /// Whether the high watermark stops advancing while the ISR is smaller than `min_isr`.
    pub(crate) strict_min_isr: bool,
    /// Whether a new leader takes its high watermark from the metadata.
    pub(crate) watermark_from_metadata: bool,
    /// Whether consumers see a high watermark only after the metadata log has committed it. The
    /// next leader starts from that value, so it cannot expose a lower one.
    pub(crate) exposes_logged_watermark: bool,
    /// Whether acks=all waits for two replicas besides the leader.
    pub(crate) needs_two_followers: bool,
    /// Whether a produce request is registered as waiting only after followers can fetch its
    /// records.
    pub(crate) registers_waiter_late: bool,
    pub(crate) injected_bugs: InjectedBugs,
}

impl ReplicationRules {
    pub(crate) fn new(host: &Host, broker_id: i32, own: &BrokerSettings) -> ReplicationRules {
        ReplicationRules {
            broker_id,
            min_isr: own.min_insync_replicas as usize,
            follower_lag_max: own.replica_lag_max,
            strict_min_isr: own.unclean_stop == UncleanStopPolicy::Distrusted,
            watermark_from_metadata: own.watermark_from == WatermarkFrom::Metadata,
            exposes_logged_watermark: own.watermark_from == WatermarkFrom::Metadata
                && own.watermark_update == WatermarkUpdateMode::Logged,
            needs_two_followers: own.quorum == AcksAllRule::TwoWithoutSelf,
            registers_waiter_late: own.register == WaiterRegistrationOrder::After,
            injected_bugs: InjectedBugs::of(host),
        }
    }
}
