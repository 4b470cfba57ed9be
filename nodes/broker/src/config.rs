//! A broker's settings. They form one flat list of keys with the settings of its metadata Raft
//! group. Where several designs are in known use, a setting selects one, and the default is the
//! design that keeps every guarantee. Kafka's names are used where they exist.
//!
//! Topics can override some of them at run time; see `control::settings`.

use std::time::Duration;

use host::unit::Size;

host::settings! {
    /// A preset for the group commit's queue and batch sizes.
    pub enum WalProfile { Low = "low", Medium = "medium", High = "high", Ultra = "ultra" }
    /// When a group commit starts.
    pub enum GroupCommitTrigger { Notify = "notify", Window = "window" }
    /// What a write does when another write holds the queue's lock.
    pub enum QueueLockPolicy { Await = "await", TryLock = "try_lock" }
    /// What acks=all waits for.
    pub enum AcksAllRule { Isr = "isr", TwoWithoutSelf = "two_without_self" }
    /// When a request that waits for replication is registered.
    pub enum WaiterRegistrationOrder { Before = "before", After = "after" }
    /// How a follower fsyncs fetched batches.
    pub enum FollowerFsyncMode { Grouped = "grouped", Serial = "serial" }
    /// The source of a new leader's high watermark.
    pub enum WatermarkFrom { Replicas = "replicas", Metadata = "metadata" }
    /// How the high watermark is written to the metadata.
    pub enum WatermarkUpdateMode {
        None = "none", Logged = "logged", Spawned = "spawned", Direct = "direct", Background = "background"
    }
    /// The full-text index mode.
    pub enum FullTextIndexMode { Off = "off", On = "on", Shared = "shared" }
    /// The device that stores the index.
    pub enum IndexDevice { Own = "own", Same = "same" }
    /// Whether indexing yields to log writes.
    pub enum IndexPriority { Fixed = "fixed", Dynamic = "dynamic" }

    /// Whether a broker's replicas are trusted after an unclean shutdown.
    pub enum UncleanStopPolicy { Trusted = "trusted", Distrusted = "distrusted" }

    /// The broker-specific settings, excluding those of Raft.
    pub struct BrokerSettings {
        /// The number of partitions of an auto-created topic.
        num_partitions: u64 = "3", "1..1000";
        /// The replication factor of an auto-created topic, capped at the number of brokers.
        replication_factor: u64 = "3", "1..16";
        /// The number of in-sync replicas that acks=all requires, capped at the topic's replication
        /// factor.
        min_insync_replicas: u64 = "2", "1..16";
        /// Whether a request for a missing topic creates it.
        auto_create: bool = "on";
        /// Whether an out-of-sync replica may become leader when no in-sync replica is available.
        unclean_election: bool = "off";
        /// The controller fences a broker after this long without a heartbeat.
        session_timeout: Duration = "9s", "20ms..1h";
        /// How often a broker sends a heartbeat to the controller.
        heartbeat_interval: Duration = "2s", "1ms..1h";
        /// A follower that has not caught up for this long is removed from the in-sync replicas
        /// (ISR).
        replica_lag_max: Duration = "10s", "10ms..1h";
        /// The maximum time that a follower's fetch waits for records.
        replica_fetch_wait: Duration = "500ms", "1ms..1min";
        /// The maximum size of a fetch response.
        fetch_max: Size = "8MiB", "1KiB..64MiB";
        /// The maximum batch size after compression: Kafka's `message.max.bytes`. A larger batch is
        /// rejected, as is one whose records expand to more than 128 MiB.
        message_max: Size = "1048588B", "1KiB..32MiB";
        /// The maximum request size: Kafka's `socket.request.max.bytes`. A larger request closes
        /// its connection.
        request_max: Size = "100MiB", "1MiB..1GiB";
        /// The size of a log segment.
        segment: Size = "64MiB", "4KiB..1GiB";
        /// A log segment is deleted this long after the broker saw it closed (the active
        /// segment: after its last append), counting only the broker's uptime; 0 means never.
        /// Kafka's `log.retention.ms`.
        retention: Duration = "0ns", "0ns..36500d";
        /// A log's oldest segments are deleted as long as this many bytes remain without them; 0
        /// means never. Kafka's `log.retention.bytes`.
        retention_bytes: Size = "0B", "0B..1024TiB";
        /// How often the broker checks for segments to delete.
        retention_check: Duration = "5min", "1ms..1d";
        /// Bytes of log between two entries of a segment's index.
        index_interval: Size = "4KiB", "64B..1MiB";
        /// The memory for caching recent batches of all partitions, from which followers and
        /// consumers read. Each partition caches at most 8 MiB.
        recent_max: Size = "64MiB", "0B..1TiB";
        /// The number of idempotent producers that a partition tracks. A retry from an evicted
        /// producer is stored twice.
        max_producers: u64 = "10000", "1..1000000";
        /// How long the first members of a consumer group wait for others: Kafka's
        /// `group.initial.rebalance.delay.ms`.
        group_initial_delay: Duration = "3s", "0ns..1min";
        /// The minimum session timeout that a group member may request: Kafka's
        /// `group.min.session.timeout.ms`.
        group_session_min: Duration = "6s", "1ms..1h";
        /// The maximum session timeout that a group member may request: Kafka's
        /// `group.max.session.timeout.ms`.
        group_session_max: Duration = "30min", "1ms..1d";
        /// How long an empty group keeps its committed offsets, excluding time when no broker was
        /// up. Kafka's `offsets.retention.minutes`.
        offsets_retention: Duration = "7d", "1s..3650d";
        /// The maximum number of client connections.
        max_connections: u64 = "1000", "1..100000";
        /// The maximum number of requests per connection that are waiting for a response.
        max_in_flight: u64 = "100", "1..100000";
        /// A connection is closed after being idle for this long.
        idle_timeout: Duration = "10min", "100ms..1d";
        /// The number of threads that serve requests.
        workers: u64 = "4", "1..16";
        /// The group commit preset. It sets the queue capacity, the number of writes per fsync and,
        /// if `wal_commit` is `window`, the maximum wait of the first write.
        wal_profile: WalProfile = "high";
        /// The capacity of the group commit queue, in writes; 0 uses the value from `wal_profile`.
        wal_queue: u64 = "0", "0..10000000";
        /// The maximum wait for a group commit; 0 uses the value from `wal_profile`.
        wal_wait: Duration = "0ns", "0ns..10s";
        /// Whether a write triggers the next fsync itself (`notify`) or waits for the end of the
        /// window (`window`).
        wal_commit: GroupCommitTrigger = "notify";
        /// The number of records that a log accepts before an fsync: Kafka's
        /// `log.flush.interval.messages`. With 1, each record is fsynced before it counts as
        /// written. With 0 none is, as in most Kafka clusters: the OS writes records back later,
        /// and a power loss drops those it has not written.
        log_flush_messages: u64 = "1", "0..1000000000000";
        /// The maximum time that records wait for a deferred fsync: Kafka's
        /// `log.flush.interval.ms`; 0 means no limit.
        log_flush_interval: Duration = "0ns", "0ns..1d";
        /// Whether a broker's replicas are trusted after an unclean shutdown as long as it has
        /// files (`trusted`), or only once it has caught up with the others (`distrusted`,
        /// KIP-966). With `distrusted`, no records become visible while fewer than
        /// `min_insync_replicas` replicas are in sync. Useful when records are not fsynced
        /// immediately.
        unclean_stop: UncleanStopPolicy = "trusted";
        /// What a write does when another write holds the queue's lock: wait (`await`) or be
        /// rejected (`try_lock`).
        backpressure: QueueLockPolicy = "await";
        /// What acks=all waits for: every in-sync replica, or two replicas besides the leader.
        quorum: AcksAllRule = "isr";
        /// Whether a request that waits for replication is registered `before` or `after` followers
        /// can see its records.
        register: WaiterRegistrationOrder = "before";
        /// Whether a follower fsyncs fetched batches together (`grouped`) or one at a time
        /// (`serial`).
        follower_apply: FollowerFsyncMode = "grouped";
        /// How often a broker polls the metadata for leader changes; with 0 it is notified of them
        /// instead.
        discovery_interval: Duration = "0ns", "0ns..1h";
        /// Whether a broker learns from the metadata which partitions to follow. `off` models a
        /// metadata replicator that was configured without peers.
        metadata_replication: bool = "on";
        /// Where a leader gets its high watermark after starting: from its in-sync replicas, or
        /// from the metadata.
        watermark_from: WatermarkFrom = "replicas";
        /// How the high watermark is written to the metadata: never (`none`), before a record is
        /// acknowledged (`logged`), by a task per batch (`spawned`), only in this broker's memory
        /// (`direct`) or periodically (`background`). With `logged` and `watermark_from = metadata`,
        /// consumers also see it only after it is written.
        watermark_update: WatermarkUpdateMode = "none";
        /// The update interval if `watermark_update` is `background`.
        watermark_interval: Duration = "5s", "10ms..1h";
        /// Real-time full-text indexing of produced records: none (`off`), one index per broker
        /// (`on`), or in a directory that all brokers share (`shared`).
        indexer: FullTextIndexMode = "off";
        /// Whether the index is on its own device or on the log's device.
        indexer_device: IndexDevice = "own";
        /// Whether indexing backs off (`dynamic`) while the group commit queue is more than half
        /// full.
        indexer_priority: IndexPriority = "fixed";
        /// The number of log lines that the broker formats for each request.
        hot_log_lines: u64 = "0", "0..100";
    }
}

/// All settings of a broker.
pub type Config = raft_driver::NodeConfig<BrokerSettings>;

impl raft_driver::AppSettings for BrokerSettings {
    fn validate(&self) -> Result<(), String> {
        if self.heartbeat_interval * 2 > self.session_timeout {
            return Err("session_timeout must be at least twice heartbeat_interval".into());
        }
        if self.replica_fetch_wait >= self.replica_lag_max {
            return Err("replica_lag_max must be longer than replica_fetch_wait".into());
        }
        if self.group_session_min > self.group_session_max {
            return Err("group_session_max must not be shorter than group_session_min".into());
        }
        if self.watermark_from == WatermarkFrom::Metadata
            && self.watermark_update == WatermarkUpdateMode::None
        {
            return Err("watermark_from = metadata needs a watermark_update other than none".into());
        }
        Ok(())
    }
}

/// Returns the default settings with `changes` applied.
#[cfg(test)]
pub(crate) fn settings_with(changes: &[(&str, &str)]) -> BrokerSettings {
    use host::settings::Settings;
    let mut own = BrokerSettings::default();
    changes.iter().for_each(|(key, value)| own.set(key, value).unwrap());
    own
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::settings::Settings;

    #[test]
    fn keys_are_unique() {
        let mut names: Vec<&str> = Config::fields().iter().map(|f| f.name).collect();
        names.sort_unstable();
        let all = names.len();
        names.dedup();
        assert_eq!(names.len(), all);
    }

    #[test]
    fn contradictory_settings_are_rejected() {
        let mut config = Config::default();
        assert!(config.validate().is_ok());
        config.set("session_timeout", "3s").unwrap();
        assert!(config.validate().unwrap_err().contains("twice"));
        config.set("session_timeout", "9s").unwrap();
        config.set("replica_lag_max", "500ms").unwrap();
        assert!(config.validate().unwrap_err().contains("replica_fetch_wait"));
        config.set("replica_lag_max", "10s").unwrap();
        config.set("watermark_from", "metadata").unwrap();
        assert!(config.validate().unwrap_err().contains("watermark_update"));
        config.set("watermark_update", "logged").unwrap();
        assert!(config.validate().is_ok());
    }
}
