//! What a broker says beside what the consensus of its metadata says: the life of its partitions, and what
//! became durable, visible and acknowledged. Checks rest on these facts; each is recorded at the moment at
//! which it begins to hold for others. Offsets of a range are inclusive; an end is the offset after the last.
//!
//! Left out: what the metadata say, as far as every broker comes to it by the same log: a leader is told by
//! `LeaderBegins`, by the broker that leads.

mod group;
mod producer;

use std::sync::Arc;

use crate::place::Place;
pub use group::GroupEvent;
pub use producer::ProducerEvent;

/// Adds what many facts have in common, before their own fields: the partition, the leader's epoch, whose
/// records. Facts in brackets are taken as they are.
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
                        $place: Place,
                        $(
                            /// The leader's epoch.
                            $epoch: i32,
                        )?
                        $(
                            /// The number of the client that wrote them.
                            $client: u64,
                            /// The first record.
                            $first: u64,
                            /// How many.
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

fn list(brokers: &[i32]) -> String {
    brokers.iter().map(|b| format!("n{b}")).collect::<Vec<_>>().join(" ")
}

/// A number behind `before`, or what stands for a negative one.
fn named(number: i32, before: &str, negative: &str) -> String {
    if number < 0 { negative.into() } else { format!("{before}{number}") }
}

events! {
    /// A fact about a broker.
    pub enum BrokerEvent: "broker" [
        /// Clients can connect.
        Serving = "serving" => Detail, "serves clients";
    ] {
        /// The controller knows this boot of the broker; `epoch` is larger at each registration.
        Registered = "registered" {
            /// The broker's epoch.
            epoch: i64,
        } => Detail, "is registered, broker epoch {epoch}";
        /// This broker, which leads the metadata's group, holds a broker for gone.
        Fenced = "fenced" {
            /// Which.
            broker: i32,
        } => Story, "fences n{broker}";
        /// It holds it for there again.
        Unfenced = "unfenced" {
            /// Which.
            broker: i32,
        } => Story, "counts on n{broker} again";
        /// A log was opened: it ends at `end`; `torn` bytes after that were no whole batch.
        LogOpened(place) = "log_opened" {
            /// Its first offset.
            start: i64,
            /// The offset after its last.
            end: i64,
            /// Bytes that were dropped.
            torn: u64,
            /// Batches that were read to find that out.
            read: u64,
        } => Detail, "{place} is {start}..{end}, {read} batches read, {torn} bytes dropped";
        /// This broker leads the partition from here on.
        LeaderBegins(place epoch) = "leader_begins" {
            /// The end of its log.
            end: i64,
            /// Whether it was elected though it was not in sync.
            unclean: bool,
            /// Brokers in sync.
            isr: Vec<i32>,
        } => Story, "{}leads {place} in epoch {epoch} from {end}, in sync {}",
            if *unclean { "uncleanly " } else { "" }, list(isr);
        /// This broker no longer leads the partition, as far as it knows.
        LeaderEnds(place epoch) = "leader_ends" {} => Story, "led {place} in epoch {epoch}, no longer";
        /// This broker follows a leader from here on.
        FollowerBegins(place epoch) = "follower_begins" {
            /// The leader.
            leader: i32,
        } => Detail, "follows n{leader} in {place}, epoch {epoch}";
        /// A batch is in this broker's log, durable or not; one that leads assigned its offsets.
        Appended(place epoch) = "batch_appended" {
            /// Its first offset.
            first: i64,
            /// Its last offset.
            last: i64,
            /// The batch's checksum: what the producer sent, whatever its place.
            crc: u32,
            /// The idempotent producer; -1 if there is none.
            producer: i64,
            /// Its epoch.
            producer_epoch: i16 = untold,
            /// The number of the first record.
            sequence: i32,
            /// Whether this broker leads.
            leads: bool,
        } => Fine, "{place} gets {first}..={last}, epoch {epoch}";
        /// The log is durable up to that offset, which is the first that is not.
        Synced(place) = "batches_synced" {
            /// The first offset that is not durable.
            end: i64,
            /// Batches of this sync.
            batches: u64,
        } => Fine, "{place} durable before {end}, {batches} batches";
        /// The log is written up to that offset, and the settings leave it to the system to sync that.
        Unsynced(place) = "batches_left_unsynced" {
            /// The first offset that is not written.
            end: i64,
        } => Fine, "{place} written before {end}, not synced";
        /// What lies before an offset was deleted, and will not come back; the log may be empty then.
        LogStarts(place) = "log_starts" {
            /// The first offset that counts.
            start: i64,
        } => Detail, "{place} begins at {start}";
        /// The log was cut: it ends at `end`.
        Truncated(place) = "log_truncated" {
            /// The first offset that is gone.
            end: i64,
            /// The leader's epoch at which that was found.
            epoch: i32,
        } => Story, "{place} cut to {end}, epoch {epoch}";
        /// The topic was deleted, and this broker has nothing of it that was written before that epoch.
        Deleted(place epoch) = "partition_deleted" {} => Story, "{place} has nothing before epoch {epoch}";
        /// What consumers of this broker can read has a new end.
        Watermark(place epoch) = "watermark" {
            /// The first offset that they cannot read.
            end: i64,
            /// Whether this broker leads.
            leads: bool,
        } => Fine, "{place} visible before {end}, epoch {epoch}";
        /// This leader asked the controller for other in-sync replicas.
        IsrAsked(place epoch) = "isr_asked" {
            /// The brokers that are to be in sync.
            isr: Vec<i32>,
        } => Detail, "asks for {} in sync, {place}", list(isr);
        /// This leader counts with other in-sync replicas.
        IsrChanged(place epoch) = "isr_changed" {
            /// The brokers in sync.
            isr: Vec<i32>,
            /// The ends of its followers' logs, as it knows them, by broker.
            ends: Vec<(i32, i64)> = untold,
            /// The high watermark.
            watermark: i64 = untold,
        } => Story, "in sync: {}, {place}", list(isr);
        /// A produce request is answered with success.
        Acked(place epoch) = "produce_acked" {
            /// The first offset.
            first: i64,
            /// The last offset.
            last: i64,
            /// 0, 1, or -1 for all.
            acks: i16,
            /// How many replicas are in sync, as the leader knows.
            isr: u32 = untold,
            /// How many have to be.
            min_isr: u32 = untold,
            /// Whether it is the answer to a repetition of what was in the log already.
            repeated: bool,
        } => Fine, "{place} {first}..={last} acknowledged, acks={}", named((*acks).into(), "", "all");
        /// A batch was refused.
        Refused(place) = "produce_refused" {
            /// Kafka's error code.
            code: i16,
            /// Why, in a word.
            why: &'static str,
        } => Detail, "{place} refused: {why} ({code})";
        /// A fetch is answered with records.
        Served(place epoch) = "records_served" {
            /// The first offset.
            first: i64,
            /// The last offset.
            last: i64,
            /// The broker that follows, or -1 for a consumer.
            to: i32,
            /// The high watermark that the answer names.
            watermark: i64,
        } => Fine, "{place} {first}..={last} to {}", named(*to, "n", "a consumer");
        /// Who waited for replicas gave up.
        WaitExpired(place) = "wait_expired" {
            /// The offset that would have had to be replicated.
            end: i64,
        } => Story, "{place}: {end} not replicated in time";
        /// A replica's answer came for an offset for which nobody was noted.
        AckUntracked(place) = "ack_untracked" {
            /// The end of that replica's log.
            end: i64,
        } => Detail, "{place}: nobody waits for {end}";
        /// The full-text index of a topic was extended.
        Indexed = "indexed" {
            /// How many records.
            records: u64,
            /// How many bytes were written.
            bytes: u64,
        } => Fine, "indexed {records} records, {bytes} bytes";
        /// It was not: another had its lock.
        IndexLockBusy = "index_lock_busy" {
            /// Whose topic.
            topic: Arc<str>,
        } => Detail, "index of {topic}: lock busy";
        /// The metadata learnt a high watermark.
        WatermarkNoted(place) = "watermark_noted" {
            /// The first offset that consumers cannot read.
            end: i64,
            /// How long that held up the request; or, where a task does it, the thread of that task.
            ns: u64,
        } => Fine, "metadata know {place} before {end}";
        /// The disk has no room for a log, which waits for some.
        LogFull(place) = "log_full_waits" {} => Story, "no room for {place}";
        /// There is room again, and the log is written.
        LogRoom(place) = "log_has_room" {} => Story, "room again for {place}";
        /// A producer was given an id.
        ProducerBegins = "producer_begins" {
            /// The id.
            producer: i64,
        } => Detail, "producer {producer} begins";
    }
    impl {
        fn warns(&self) -> bool {
            matches!(self, BrokerEvent::LogFull { .. })
        }
    }
}

events! {
    /// What a client of brokers records: batches that it sent and what it was told, and what it read. Records
    /// are named by their producer's number in the run and counted by it.
    pub enum RecordEvent: "records" {
        /// Records were sent for the first time.
        Sent(place; client first count) = "records_sent" {
            /// 0, 1, or -1 for all.
            acks: i16,
            /// Whether the producer is idempotent.
            idempotent: bool = untold,
            /// When the first of them was handed to the producer, on this host's monotonic clock.
            since_ns: u64 = untold,
        } => Fine, "c{client} sends {count} records from {first} to {place}";
        /// They were acknowledged; with acks = 0 they were handed to the connection.
        Told(place; client first count) = "records_told" {
            /// The first offset; -1 if the broker does not say.
            offset: i64,
            /// 0, 1, or -1 for all.
            acks: i16 = untold,
            /// How many times they were sent.
            attempts: u64,
        } => Fine, "c{client}: {count} from {first} acknowledged at {offset} of {place}";
        /// They were not.
        Failed(place; client first count) = "records_failed" {
            /// Kafka's error code; 0 if there was no answer.
            code: i16,
            /// Whether they may be in the log all the same.
            unknown: bool,
            /// How many times they were sent; 0 if they expired in the producer's queue.
            attempts: u64,
        } => Detail, "c{client}: {count} from {first} to {place} {} ({code})",
            if *unknown { "unknown" } else { "failed" };
        /// Consecutive records of one client were read.
        Read(place; client first count) = "records_read" {
            /// The first offset.
            offset: i64,
            /// The high watermark that came with them.
            watermark: i64,
            /// Whether it is the reading back after the run.
            back: bool,
        } => Fine, "{count} of c{client} from {first} at {offset} of {place}";
        /// The reading back of a partition reached its end.
        ReadAll(place) = "partition_read" {
            /// Its first offset.
            start: i64,
            /// The offset after its last.
            end: i64,
        } => Fine, "{place} reads back as {start}..{end}";
        /// A partition could not be read back.
        ReadAllFailed(place) = "partition_unread" {} => Detail, "{place} cannot be read back";
    }
}
