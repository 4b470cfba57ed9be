//! What the node reports about its state, for checks to audit.
//!
//! These events give the inputs and the resulting state of the broker's state machines as plain
//! data, so that checks can judge them without the broker's code. Those that copy state are emitted
//! only in simulation.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::place::PartitionId;

/// The producer of a record, as the field `client` of a `RecordEvent` has it. It is displayed as
/// the client's host: `c2`, or `c2/3` for the third producer there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterId(pub u64);

impl WriterId {
    /// Stands for the producer of a record whose value is corrupt.
    pub const CORRUPT: WriterId = WriterId(u64::MAX);

    /// Both numbers start at 0.
    pub fn new(client: u64, producer: u64) -> WriterId {
        WriterId(client | producer << u32::BITS)
    }
}

impl fmt::Display for WriterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = u64::from(self.0 as u32) + 1;
        match self.0 >> u32::BITS {
            _ if *self == WriterId::CORRUPT => f.write_str("an unknown client"),
            0 => write!(f, "c{host}"),
            producer => write!(f, "c{host}/{}", producer + 1),
        }
    }
}

/// A set of brokers, with broker 1 in the lowest bit.
pub type BrokerSet = u64;

/// A broker's registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerView {
    pub epoch: i64,
    pub is_fenced: bool,
    pub incarnation: u128,
}

/// A partition in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionView {
    pub topic_id: u64,
    pub replicas: BrokerSet,
    pub isr: BrokerSet,
    pub eligible: BrokerSet,
    /// -1 if there is none.
    pub leader: i32,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub is_unclean: bool,
    /// The size of the ISR below which the high watermark stops, or 0.
    pub strict_min_isr: u32,
}

/// The metadata image, without high watermarks and topic settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataView {
    pub brokers: BTreeMap<i32, BrokerView>,
    pub partitions: BTreeMap<PartitionId, PartitionView>,
    pub next_producer_id: i64,
}

/// A committed command that can change a [`MetadataView`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataChange {
    Register {
        broker: i32,
        incarnation: u128,
        has_lost_logs: bool,
        allows_unclean: bool,
    },
    SetFenced {
        broker: i32,
        broker_epoch: i64,
        is_fenced: bool,
        allows_unclean: bool,
    },
    AlterIsr {
        broker: i32,
        broker_epoch: i64,
        topic_id: u64,
        partition: u32,
        leader_epoch: i32,
        partition_epoch: i32,
        isr: BrokerSet,
    },
    AllocateProducerIds {
        broker: i32,
        broker_epoch: i64,
        count: u32,
    },
    /// Creates, grows, configures or deletes topics.
    ChangeTopics,
}

/// The durable state of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    pub generation: i32,
    pub leader: Arc<str>,
    /// Each member's id, with the CRC-32C of its assignment.
    pub members: BTreeMap<Arc<str>, u32>,
    pub has_assignments: bool,
    pub offsets: BTreeMap<PartitionId, i64>,
    pub idle_ms: u64,
}

/// A committed entry of the group store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupChange {
    StartGeneration { generation: i32, leader: Arc<str>, members: Vec<Arc<str>> },
    StoreAssignments { generation: i32, assignments: BTreeMap<Arc<str>, u32> },
    CommitOffsets { committer: Option<(Arc<str>, i32)>, offsets: Vec<(PartitionId, i64)> },
    ReplaceMember { generation: i32, old_id: Arc<str>, new_id: Arc<str> },
    DeleteGroup,
    DeleteOffsets { partitions: Vec<PartitionId> },
    AgeEmptyGroups { elapsed_ms: u64, max_idle_ms: u64 },
    DeleteUnusedGroups { min_idle_ms: u64 },
}

/// A batch of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducedBatch {
    pub producer_epoch: i16,
    pub sequence: i32,
    pub first_offset: i64,
    pub last_offset: i64,
}

/// The state that a partition's log derives from its batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogView {
    pub first_segment_base: i64,
    pub end: i64,
    /// Each leader epoch, with its first offset.
    pub epochs: Vec<(i32, i64)>,
    /// Each producer's last batches, oldest first.
    pub producers: BTreeMap<i64, Vec<ProducedBatch>>,
    pub max_producers: usize,
    pub may_lack_producers: bool,
}

host::events! {
    /// An event of the control plane.
    pub enum MetadataAudit: "broker" {
        /// This boot has opened its logs, and is about to register.
        Registering = "registering" { incarnation: u128 = untold }
            => Fine, "registers with the controller";
        /// The controller proposes a registration.
        RegistrationProposed = "registration_proposed" { broker: i32, incarnation: u128 = untold }
            => Fine, "proposes the registration of n{broker}";
        /// A command was applied, and has led to `image`.
        Applied = "metadata_applied" {
            index: u64,
            change: MetadataChange = untold,
            is_accepted: bool,
            image: Arc<MetadataView> = untold,
        } => Fine, "{} entry {index}: {change:?}", if *is_accepted { "applies" } else { "rejects" };
        /// The image was restored from a snapshot whose last command is at `index`.
        Restored = "metadata_restored" { index: u64, image: Arc<MetadataView> = untold }
            => Fine, "restores the metadata of entry {index}";
        /// An entry was applied to `group`, or to all groups, which are now as in `groups`.
        GroupEntryApplied = "group_entry_applied" {
            index: u64,
            group: Option<Arc<str>> = untold,
            change: GroupChange = untold,
            is_accepted: bool,
            groups: Vec<(Arc<str>, GroupView)> = untold,
        } => Fine, "{} group entry {index}", if *is_accepted { "applies" } else { "rejects" };
    }
}

host::events! {
    /// An event of a partition's replica.
    pub enum ReplicaAudit: "broker" {
        /// The log was opened, truncated or reset, or the replica changed its role.
        LogState = "log_state" { place: PartitionId, log: LogView = untold }
            => Fine, "{place} has the epochs {:?} and {} producers", log.epochs, log.producers.len();
        /// The log counts on the whole segment that starts at offset `base` being durable.
        SegmentSynced = "segment_synced" { place: PartitionId, base: i64 }
            => Fine, "segment {base} of {place} is durable";
        /// A marker was written, by which recovery will take that much of a segment for durable.
        MarkerWritten = "marker_written" { place: PartitionId, base: i64, durable_bytes: u64 }
            => Fine, "marks {durable_bytes} bytes of segment {base} of {place} as durable";
        /// The log counts `records` more as durable without an fsync. The limits are its settings,
        /// or 0 for none.
        FsyncDeferred = "fsync_deferred" {
            place: PartitionId,
            records: u64,
            max_records: u64,
            max_delay_ns: u64,
        } => Fine, "defers the fsync of {records} records of {place}";
        /// A truncation is about to shorten or unlink the segment that starts at offset `base`.
        SegmentTruncating = "segment_truncating" { place: PartitionId, base: i64, unlinks: bool }
            => Fine, "truncates segment {base} of {place}";
        /// A leader took a fetch with these epochs as a follower's acknowledgement.
        FetchCounted = "fetch_counted" {
            place: PartitionId,
            follower: i32,
            broker_epoch: i64,
            leader_epoch: i32,
        } => Fine, "counts the fetch of n{follower} for {place}";
        /// A follower acts on the response to a fetch that it sent in `leader_epoch`.
        ResponseApplied = "fetch_response_applied" { place: PartitionId, leader_epoch: i32 }
            => Fine, "applies a response of epoch {leader_epoch} to {place}";
        /// A leader reports that no electable replica has records before `start`.
        DeletionConfirmed = "deletion_confirmed" { place: PartitionId, leader_epoch: i32, start: i64 }
            => Fine, "confirms that {place} starts at offset {start}";
    }
}
