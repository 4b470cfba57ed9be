//! The events that a broker emits in addition to those of its metadata Raft group: partition
//! lifecycle, and which records became durable, visible and acknowledged. Checks rely on these
//! events, so each is emitted at the moment its effect becomes observable. `first` and `last`
//! offsets are inclusive, and `end` is exclusive.
//!
//! There are no events for metadata that every broker derives from the same log. For example, only
//! the new leader reports a leader change, with `LeaderBegins`.

mod consumer;
mod group;
mod producer;
mod recovery;

use std::sync::Arc;

use host::human::count_with_noun;

use crate::audit::WriterId;
use crate::place::PartitionId;
pub use consumer::ConsumerEvent;
pub(crate) use consumer::format_error;
pub use group::GroupEvent;
pub use producer::ProducerBacklogEvent;
pub use recovery::RecoveryEvent;

/// Wraps `host::events!` and prepends common fields to each event: the partition, the leader epoch,
/// and the client and its record range. Events in square brackets are passed through unchanged.
macro_rules! events {
    (
        $(#[doc = $about:literal])*
        pub enum $event:ident: $source:literal $([$($plain:tt)*])? {
            $(
                $(#[doc = $doc:literal])*
                $name:ident
                    $(($place:ident $($epoch:ident)? $(; $client:ident $first:ident $count:ident)?))?
                    = $word:literal { $($fields:tt)* } => $weight:expr, $text:literal $(, $said:expr)* ;
            )*
        }
        $(impl $more:tt)?
    ) => {
        host::events! {
            $(#[doc = $about])*
            pub enum $event: $source {
                $($($plain)*)?
                $( $(#[doc = $doc])* $name = $word {
                    $(
                        /// The partition.
                        $place: PartitionId,
                        $(
                            /// The leader epoch.
                            $epoch: i32,
                        )?
                        $(
                            /// The number of the client that produced the records; 0 is host `c1`.
                            $client: u64,
                            /// The index of the first record.
                            $first: u64,
                            /// The number of records.
                            $count: u64,
                        )?
                    )?
                    $($fields)*
                } => $weight, $text $(, $said)*; )*
            }
            $(impl $more)?
        }
    };
}

fn format_brokers(brokers: &[i32]) -> String {
    brokers.iter().map(|b| format!("n{b}")).collect::<Vec<_>>().join(" ")
}

/// Formats `number` after `prefix`, or returns `negative` if the number is negative.
fn format_nonnegative_or(number: i32, prefix: &str, negative: &str) -> String {
    if number < 0 { negative.into() } else { format!("{prefix}{number}") }
}

events! {
    /// An event emitted by a broker.
    pub enum BrokerEvent: "broker" [
        /// Clients can connect.
        Serving = "serving" => Detail, "serves clients";
    ] {
        /// The controller has registered this boot of the broker. `epoch` increases with each
        /// registration.
        Registered = "registered" {
            /// The broker's epoch.
            epoch: i64,
        } => Detail, "is registered, broker epoch {epoch}";
        /// This broker, as the controller, fenced a broker that it considers down.
        Fenced = "fenced" {
            /// The fenced broker.
            broker: i32,
        } => Story, "fences n{broker}";
        /// This broker, as the controller, unfenced a broker.
        Unfenced = "unfenced" {
            /// The unfenced broker.
            broker: i32,
        } => Story, "unfences n{broker}";
        /// A log was opened. It ends at `end`, and `torn` trailing bytes did not form a complete
        /// batch.
        LogOpened(place) = "log_opened" {
            /// The log start offset.
            start: i64,
            /// The log end offset.
            end: i64,
            /// The number of bytes dropped.
            torn: u64,
            /// The number of batches read during recovery.
            read: u64,
        } => Detail, "opens {place} with offsets {start}..{end}, {} read, {torn} bytes dropped",
            count_with_noun(read, "batches");
        /// This broker became the partition's leader.
        LeaderBegins(place epoch) = "leader_begins" {
            /// The log end offset.
            end: i64,
            /// Whether the broker was elected while out of sync.
            unclean: bool,
            /// The in-sync replicas.
            isr: Vec<i32>,
        } => Story, "{}leads {place} in epoch {epoch} from offset {end}, ISR {}",
            if *unclean { "uncleanly " } else { "" }, format_brokers(isr);
        /// This broker learnt that it no longer leads the partition.
        LeaderEnds(place epoch) = "leader_ends" {} => Story, "stops leading {place} (epoch {epoch})";
        /// This broker started following a leader.
        FollowerBegins(place epoch) = "follower_begins" {
            /// The leader.
            leader: i32,
        } => Detail, "follows n{leader} for {place}, epoch {epoch}";
        /// A batch was appended to this broker's log, but is not necessarily durable. The leader
        /// assigned its offsets.
        Appended(place epoch) = "batch_appended" {
            /// Its first offset.
            first: i64,
            /// Its last offset.
            last: i64,
            /// The batch's checksum, which identifies the producer's data regardless of its offset.
            crc: u32,
            /// The idempotent producer's id; -1 if there is none.
            producer: i64,
            /// The producer epoch.
            producer_epoch: i16 = untold,
            /// The sequence number of the first record.
            sequence: i32,
            /// Whether this broker leads.
            leads: bool,
        } => Fine, "appends {first}..={last} to {place}, epoch {epoch}";
        /// The log is durable up to, but excluding, `end`.
        Synced(place) = "batches_synced" {
            /// The first offset that is not durable.
            end: i64,
            /// The number of batches in this fsync.
            batches: u64,
        } => Fine, "{place} durable before {end}, {}", count_with_noun(batches, "batches");
        /// The log is written up to `end` without an fsync, because the settings leave writeback to
        /// the OS.
        Unsynced(place) = "batches_left_unsynced" {
            /// The first offset that is not written.
            end: i64,
        } => Fine, "{place} written before {end}, not fsynced";
        /// The records before `start` were permanently deleted. The log may now be empty.
        LogStarts(place) = "log_starts" {
            /// The new log start offset.
            start: i64,
        } => Detail, "{place} now starts at offset {start}";
        /// The log was truncated to `end`.
        Truncated(place) = "log_truncated" {
            /// The first offset that was removed.
            end: i64,
            /// The leader epoch in which the divergence was found.
            epoch: i32,
        } => Story, "{place} truncated to offset {end}, epoch {epoch}";
        /// The topic was deleted, and this broker holds none of its data from before `epoch`.
        Deleted(place epoch) = "partition_deleted" {} => Story, "{place} deleted: no data remains from before epoch {epoch}";
        /// This broker's high watermark changed.
        Watermark(place epoch) = "watermark" {
            /// The first offset that consumers cannot read.
            end: i64,
            /// Whether this broker leads.
            leads: bool,
        } => Fine, "{place} high watermark {end}, epoch {epoch}";
        /// This leader asked the controller to change the in-sync replicas (ISR).
        IsrAsked(place epoch) = "isr_asked" {
            /// The proposed ISR.
            isr: Vec<i32>,
        } => Detail, "requests ISR {} for {place}", format_brokers(isr);
        /// This leader started using a new set of in-sync replicas (ISR).
        IsrChanged(place epoch) = "isr_changed" {
            /// The new ISR.
            isr: Vec<i32>,
            /// Each follower's log end offset as known to the leader, by broker.
            ends: Vec<(i32, i64)> = untold,
            /// The high watermark.
            watermark: i64 = untold,
        } => Story, "ISR is now {} for {place}", format_brokers(isr);
        /// A produce request was acknowledged.
        Acked(place epoch) = "produce_acked" {
            /// The first offset.
            first: i64,
            /// The last offset.
            last: i64,
            /// 0, 1, or -1 for all.
            acks: i16,
            /// The number of in-sync replicas known to the leader.
            isr: u32 = untold,
            /// The required number of in-sync replicas.
            min_isr: u32 = untold,
            /// Whether the request was a duplicate of a batch already in the log.
            repeated: bool,
        } => Fine, "{place} {first}..={last} acknowledged, acks={}", format_nonnegative_or((*acks).into(), "", "all");
        /// A batch was rejected.
        Refused(place) = "produce_refused" {
            /// Kafka's error code.
            code: i16,
            /// A short name for the reason.
            why: &'static str,
        } => Detail, "rejects a batch for {place}: {why} (error {code})";
        /// A fetch returned records.
        Served(place epoch) = "records_served" {
            /// The first offset.
            first: i64,
            /// The last offset.
            last: i64,
            /// The follower's broker id, or -1 for a consumer.
            to: i32,
            /// The high watermark in the response.
            watermark: i64,
        } => Fine, "serves {place} {first}..={last} to {}", format_nonnegative_or(*to, "n", "a consumer");
        /// A request timed out waiting for replication.
        WaitExpired(place) = "wait_expired" {
            /// The end offset that had to be replicated.
            end: i64,
        } => Story, "{place}: timed out waiting for replication up to offset {end}";
        /// A replica acknowledged an offset for which no waiter was registered.
        AckUntracked(place) = "ack_untracked" {
            /// The replica's log end offset.
            end: i64,
        } => Detail, "{place}: no waiter is registered for offset {end}";
        /// Records were added to a topic's full-text index.
        Indexed = "indexed" {
            /// The number of records.
            records: u64,
            /// The number of bytes written.
            bytes: u64,
        } => Fine, "indexed {}, {bytes} bytes", count_with_noun(records, "records");
        /// Indexing could not proceed because another writer held the index lock.
        IndexLockBusy = "index_lock_busy" {
            /// The topic being indexed.
            topic: Arc<str>,
        } => Detail, "index of {topic}: lock busy";
        /// A high watermark was recorded in the metadata.
        WatermarkNoted(place) = "watermark_noted" {
            /// The first offset that consumers cannot read.
            end: i64,
            /// How long the update delayed the request or, if a separate task performs it, that
            /// task's thread.
            ns: u64,
        } => Fine, "high watermark {end} of {place} recorded in the metadata";
        /// The disk is full, and a log is waiting for free space.
        LogFull(place) = "log_full_waits" {} => Story, "disk full: cannot write {place}";
        /// Disk space is available again, and the log resumes writing.
        LogRoom(place) = "log_has_room" {} => Story, "disk space available again for {place}";
        /// A producer id was allocated.
        ProducerBegins = "producer_begins" {
            /// The id.
            producer: i64,
        } => Detail, "allocates producer id {producer}";
    }
    impl {
        fn warns(&self) -> bool {
            matches!(self, BrokerEvent::LogFull { .. })
        }

        fn meaning(&self) -> Option<host::Meaning<'_>> {
            let (BrokerEvent::LeaderBegins { place, epoch, isr, .. }
            | BrokerEvent::IsrChanged { place, epoch, isr, .. }) = self
            else {
                return None;
            };
            let PartitionId { topic, partition } = place;
            Some(host::Meaning::InSyncSet { topic, partition: *partition, epoch: *epoch, size: isr.len() })
        }
    }
}

events! {
    /// An event emitted by a broker client: a batch sent, its outcome, or records read. A record is
    /// identified by its producer's client number and an index that the producer assigns.
    pub enum RecordEvent: "records" {
        /// Records were sent for the first time.
        Sent(place; client first count) = "records_sent" {
            /// 0, 1, or -1 for all.
            acks: i16,
            /// Whether the producer is idempotent.
            idempotent: bool = untold,
            /// When the first record was submitted to the producer, on this host's monotonic clock.
            since_ns: u64 = untold,
        } => Fine, "{} sends {} from #{first} to {place}", WriterId(*client),
            count_with_noun(count, "records");
        /// Records were acknowledged or, with acks = 0, handed to the connection.
        Told(place; client first count) = "records_told" {
            /// The base offset; -1 if the broker did not report one.
            offset: i64,
            /// 0, 1, or -1 for all.
            acks: i16 = untold,
            /// How many times they were sent.
            attempts: u64,
        } => Fine, "{}: {} from #{first} acknowledged at offset {offset} of {place}",
            WriterId(*client), count_with_noun(count, "records");
        /// Records were not acknowledged.
        Failed(place; client first count) = "records_failed" {
            /// Kafka's error code; 0 if there was no response.
            code: i16,
            /// Whether the records may nevertheless be in the log.
            unknown: bool,
            /// How many times they were sent; 0 if they expired in the producer's queue.
            attempts: u64,
        } => Detail, "{}: {} from #{first} to {place}: {} (error {code})", WriterId(*client),
            count_with_noun(count, "records"), if *unknown { "unknown" } else { "failed" };
        /// Consecutive records of one client were read.
        Read(place; client first count) = "records_read" {
            /// The first offset.
            offset: i64,
            /// The high watermark in the fetch response.
            watermark: i64,
            /// Whether this read is part of the read-back after the run.
            back: bool,
        } => Fine, "reads {} of {} from #{first} at offset {offset} of {place}",
            count_with_noun(count, "records"), WriterId(*client);
        /// The read-back of a partition reached its end.
        ReadAll(place) = "partition_read" {
            /// The log start offset.
            start: i64,
            /// The offset after the last record.
            end: i64,
        } => Fine, "{place} reads back as {start}..{end}";
        /// A partition could not be read back.
        ReadAllFailed(place) = "partition_unread" {} => Detail, "{place} cannot be read back";
    }
}
