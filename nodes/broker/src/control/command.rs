//! The entries of the metadata log, and the results of applying them. An entry is either a
//! controller decision or a broker request that the image accepts or rejects. A command carries
//! every input other than the image, including settings, so that all brokers derive the same image
//! from the same log.
//!
//! Released encodings never change: a command that needs more fields gets a new variant. A broker
//! exits on an unknown command, and rejects a known command with invalid arguments.

use std::sync::Arc;

use super::settings::{self, TopicOverrides};
use crate::coding::{BinaryCodec, CountedList, coded};
use crate::groups::entry::GroupLogEntry;

/// The maximum number of hosts in a cluster, and therefore of replicas of a partition.
pub(crate) const MAX_BROKERS: usize = 64;
/// The maximum length of a topic name, in bytes.
pub(crate) const MAX_TOPIC_NAME_LEN: usize = 249;

/// The maximum partition count of `MetadataCommand::CreateTopic`. This was the per-topic limit in
/// the first version.
pub(crate) const MAX_V1_PARTITIONS: u32 = 64;
/// The maximum number of high watermarks in one command.
pub(crate) const MAX_WATERMARKS_PER_COMMAND: usize = 1024;

/// The replicas of consecutive partitions, each in order of leader preference.
pub(crate) type ReplicaAssignment = CountedList<CountedList<i32>>;

/// Which replicas the controller may elect as partition leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElectionPolicy {
    /// Only an in-sync replica.
    Clean,
    /// An out-of-sync replica too, but only if no in-sync replica is alive.
    Unclean,
    /// Any live replica, preferring one that is out of sync. Used by an injected bug.
    PreferOutOfSync,
}

impl BinaryCodec for ElectionPolicy {
    fn encode_into(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn decode_from(from: &mut &[u8]) -> Option<ElectionPolicy> {
        [ElectionPolicy::Clean, ElectionPolicy::Unclean, ElectionPolicy::PreferOutOfSync]
            .get(usize::from(u8::decode_from(from)?))
            .copied()
    }
}

coded! {
    /// An entry of the metadata log.
    MetadataCommand {
        /// Registers one boot of a broker. `incarnation` is chosen randomly at boot, so that
        /// duplicates can be detected. With `keep_leader_epochs` (an injected bug), the broker
        /// keeps leading its partitions in their old leader epochs. `disk_empty` means that it
        /// found no log on its disk.
        1 RegisterBroker { broker: i32, incarnation: u128, election_policy: ElectionPolicy, keep_leader_epochs: bool, disk_empty: bool }
        /// Fences a broker.
        2 FenceBroker { broker: i32, broker_epoch: i64, election_policy: ElectionPolicy }
        /// Unfences a broker.
        3 UnfenceBroker { broker: i32, broker_epoch: i64, election_policy: ElectionPolicy }
        /// Creates a topic, with replicas placed on hosts 1 to `placement_host_count`.
        4 CreateTopic { placement_host_count: u8, partition_count: u32, replication_factor: u8, name: Arc<str> }
        /// Changes a partition's ISR at its leader's request. The epochs are the leader's view.
        5 AlterIsr {
            topic_id: u64, partition: u32, broker: i32, broker_epoch: i64, leader_epoch: i32,
            partition_epoch: i32, isr: Vec<i32>
        }
        /// Raises high watermarks. Each item is a topic id, a partition index and a lower bound for
        /// the high watermark.
        6 RaiseWatermarks { watermarks: Vec<(u64, u32, i64)> }
        /// Allocates a block of producer ids to a broker. With `restart_from_zero` (an injected
        /// bug), allocation restarts from 0.
        7 AllocateProducerIds { broker: i32, broker_epoch: i64, count: u32, restart_from_zero: bool }
        /// A consumer group entry of the given kind (see `groups::entry`). The entry itself is in
        /// the proposal's payload.
        8 ApplyGroupEntry { kind: u8 }
        /// Deletes a topic and all its data.
        9 DeleteTopic { topic_id: u64 }
        /// Creates a topic that has setting overrides, or more partitions than `CreateTopic`
        /// allows.
        10 CreateTopicV2 { placement_host_count: u8, partition_count: u32, replication_factor: u8, settings: TopicOverrides, name: Arc<str> }
        /// Grows a topic to `total_partitions` partitions, with new replicas placed on hosts 1 to
        /// `placement_host_count`.
        11 CreatePartitions { topic_id: u64, placement_host_count: u8, total_partitions: u32 }
        /// Changes a topic's settings.
        12 ConfigureTopic { topic_id: u64, changes: Vec<settings::SettingChange> }
        /// Stops trusting a broker's log after an unclean shutdown. From this entry on, the high
        /// watermark does not advance while the ISR has fewer than `min_isr` replicas.
        13 SetStrictMinIsr { min_isr: u8 }
        /// Creates a topic whose replicas the client chose.
        14 CreateAssignedTopic { assignment: ReplicaAssignment, settings: TopicOverrides, name: Arc<str> }
        /// Grows a topic to `total_partitions` partitions. The client chose the new replicas.
        15 CreateAssignedPartitions { topic_id: u64, total_partitions: u32, assignment: ReplicaAssignment }
    }
}

coded! {
    /// The result of applying a command, returned to the proposer.
    CommandResult {
        /// The command succeeded. `changed` is false if the state was already as requested.
        1 Done { changed: bool }
        /// The broker is registered with this broker epoch.
        2 BrokerRegistered { broker_epoch: i64 }
        /// The topic was created with this id.
        3 TopicCreated { topic_id: u64 }
        /// The partition's state after the ISR change.
        4 IsrAltered { leader: i32, leader_epoch: i32, partition_epoch: i32, isr: Vec<i32> }
        /// The broker was allocated the block of producer ids that starts at `first_id`.
        5 ProducerIdsAllocated { first_id: i64 }
        /// The command was rejected with this Kafka error code.
        6 Rejected { error_code: i16 }
    }
}

/// Whether `id` is a valid host id.
pub(super) fn is_valid_broker_id(id: i32) -> bool {
    (1..=MAX_BROKERS as i32).contains(&id)
}

impl MetadataCommand {
    /// Whether this version recognises the command, including the kind of a group entry.
    pub(crate) fn is_known_kind(&self) -> bool {
        !matches!(self, MetadataCommand::ApplyGroupEntry { kind } if !GroupLogEntry::is_known_kind(*kind))
    }

    /// Whether the command's arguments are valid and within the size limits.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            MetadataCommand::RegisterBroker { broker, .. }
            | MetadataCommand::FenceBroker { broker, .. }
            | MetadataCommand::UnfenceBroker { broker, .. }
            | MetadataCommand::AllocateProducerIds { broker, .. } => is_valid_broker_id(*broker),
            MetadataCommand::CreateTopic { name, .. }
            | MetadataCommand::CreateAssignedTopic { name, .. }
            | MetadataCommand::CreateTopicV2 { name, .. } => name.len() <= MAX_TOPIC_NAME_LEN,
            MetadataCommand::AlterIsr { broker, isr, .. } => {
                is_valid_broker_id(*broker)
                    && isr.len() <= MAX_BROKERS
                    && isr.iter().all(|id| is_valid_broker_id(*id))
            }
            MetadataCommand::RaiseWatermarks { watermarks: ends } => {
                ends.len() <= MAX_WATERMARKS_PER_COMMAND
            }
            MetadataCommand::ApplyGroupEntry { .. } => true,
            MetadataCommand::ConfigureTopic { changes, .. } => {
                changes.len() <= settings::MAX_SETTING_CHANGES
            }
            MetadataCommand::DeleteTopic { .. }
            | MetadataCommand::CreatePartitions { .. }
            | MetadataCommand::CreateAssignedPartitions { .. }
            | MetadataCommand::SetStrictMinIsr { .. } => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::Index;

    fn sample_retention_overrides() -> TopicOverrides {
        let mut settings = TopicOverrides::default();
        settings.apply(&[(4, true, u64::MAX)]);
        settings
    }

    /// One command of each kind, with the encoding that released versions wrote.
    fn golden_commands() -> Vec<(MetadataCommand, Vec<u8>)> {
        let election_policy = ElectionPolicy::Unclean;
        let epoch = 1 << 40;
        let isr = vec![64, 2];
        let keep_leader_epochs = false;
        let disk_empty = true;
        let restart_from_zero = true;
        let topic_id = 9;
        let partition = 5;
        let broker_epoch = epoch;
        let leader_epoch = i32::MAX;
        let partition_epoch = 256;
        let fenced = [&[3, 0, 0, 0][..], &[0, 0, 0, 0, 0, 1, 0, 0, 1]].concat();
        let incarnation = 7 << 120 | 8;
        let watermarks = vec![(9, 5, 513), (u64::MAX, 0, 0)];
        let broker = 3;
        let assignment = CountedList(vec![CountedList(vec![2, 1])]);
        vec![
            (
                MetadataCommand::RegisterBroker { broker, incarnation, election_policy, keep_leader_epochs, disk_empty },
                [&[1, 3, 0, 0, 0, 8][..], &[0; 14], &[7, 1, 0, 1]].concat(),
            ),
            (MetadataCommand::FenceBroker { broker, broker_epoch: epoch, election_policy }, [&[2][..], &fenced].concat()),
            (MetadataCommand::UnfenceBroker { broker, broker_epoch: epoch, election_policy }, [&[3][..], &fenced].concat()),
            (
                MetadataCommand::CreateTopic { placement_host_count: 4, partition_count: 258, replication_factor: 3, name: "a.b".into() },
                b"\x04\x04\x02\x01\0\0\x03a.b".to_vec(),
            ),
            (
                MetadataCommand::AlterIsr {
                    topic_id,
                    partition,
                    broker,
                    broker_epoch,
                    leader_epoch,
                    partition_epoch,
                    isr,
                },
                b"\x05\x09\0\0\0\0\0\0\0\x05\0\0\0\x03\0\0\0\0\0\0\0\0\x01\0\0\xff\xff\xff\x7f\0\x01\0\0\
                 \x40\0\0\0\x02\0\0\0"
                    .to_vec(),
            ),
            (
                MetadataCommand::RaiseWatermarks { watermarks },
                b"\x06\x09\0\0\0\0\0\0\0\x05\0\0\0\x01\x02\0\0\0\0\0\0\
                 \xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0\0\0\0\0\0\0\0\0"
                    .to_vec(),
            ),
            (
                MetadataCommand::AllocateProducerIds { broker, broker_epoch: epoch, count: 1000, restart_from_zero },
                b"\x07\x03\0\0\0\0\0\0\0\0\x01\0\0\xe8\x03\0\0\x01".to_vec(),
            ),
            (MetadataCommand::ApplyGroupEntry { kind: 3 }, b"\x08\x03".to_vec()),
            (MetadataCommand::SetStrictMinIsr { min_isr: 2 }, b"\x0d\x02".to_vec()),
            (MetadataCommand::DeleteTopic { topic_id }, b"\x09\x09\0\0\0\0\0\0\0".to_vec()),
            (
                MetadataCommand::CreateTopicV2 {
                    placement_host_count: 4,
                    partition_count: 258,
                    replication_factor: 3,
                    settings: sample_retention_overrides(),
                    name: "a.b".into(),
                },
                b"\x0a\x04\x02\x01\0\0\x03\x01\x04\xff\xff\xff\xff\xff\xff\xff\xffa.b".to_vec(),
            ),
            (
                MetadataCommand::CreatePartitions { topic_id, placement_host_count: 4, total_partitions: 258 },
                b"\x0b\x09\0\0\0\0\0\0\0\x04\x02\x01\0\0".to_vec(),
            ),
            (
                MetadataCommand::CreateAssignedTopic { assignment: assignment.clone(), settings: TopicOverrides::default(), name: "a".into() },
                b"\x0e\x01\0\0\0\x02\0\0\0\x02\0\0\0\x01\0\0\0\0a".to_vec(),
            ),
            (
                MetadataCommand::CreateAssignedPartitions { topic_id, total_partitions: 258, assignment },
                b"\x0f\x09\0\0\0\0\0\0\0\x02\x01\0\0\x01\0\0\0\x02\0\0\0\x02\0\0\0\x01\0\0\0".to_vec(),
            ),
            (
                MetadataCommand::ConfigureTopic { topic_id, changes: vec![(4, true, 258), (1, false, 0)] },
                b"\x0c\x09\0\0\0\0\0\0\0\x04\x01\x02\x01\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0".to_vec(),
            ),
        ]
    }

    fn golden_results() -> [(CommandResult, &'static [u8]); 6] {
        let leader = 2;
        let leader_epoch = 3;
        let partition_epoch = 4;
        [
            (CommandResult::Done { changed: true }, b"\x01\x01"),
            (CommandResult::BrokerRegistered { broker_epoch: 258 }, b"\x02\x02\x01\0\0\0\0\0\0"),
            (
                CommandResult::TopicCreated { topic_id: u64::MAX },
                b"\x03\xff\xff\xff\xff\xff\xff\xff\xff",
            ),
            (
                CommandResult::IsrAltered {
                    leader,
                    leader_epoch,
                    partition_epoch,
                    isr: vec![2, 1],
                },
                b"\x04\x02\0\0\0\x03\0\0\0\x04\0\0\0\x02\0\0\0\x01\0\0\0",
            ),
            (CommandResult::ProducerIdsAllocated { first_id: 1000 }, b"\x05\xe8\x03\0\0\0\0\0\0"),
            (CommandResult::Rejected { error_code: -1 }, b"\x06\xff\xff\xff\xff"),
        ]
    }

    #[test]
    fn command_and_result_encodings_are_stable() {
        for (command, bytes) in golden_commands() {
            assert!(command.is_valid());
            assert_eq!(command.encode(), bytes, "{command:?}");
            assert_eq!(MetadataCommand::decode(&bytes), Some(command));
        }
        for (result, bytes) in golden_results() {
            assert_eq!(result.encode(), bytes, "{result:?}");
            assert_eq!(CommandResult::decode(bytes), Some(result));
        }
    }

    proptest! {
        #[test]
        fn corrupt_bytes_are_rejected_or_round_trip(
            which in any::<Index>(), changes in prop::collection::vec(any::<(Index, u8)>(), 1..9),
            more in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let change = |bytes: &mut Vec<u8>| {
                let len = bytes.len();
                changes.iter().for_each(|(at, to)| bytes[at.index(len)] = *to);
            };
            let commands = golden_commands();
            let mut bytes = [&commands[which.index(commands.len())].1[..], &more].concat();
            change(&mut bytes);
            if let Some(command) = MetadataCommand::decode(&bytes) {
                prop_assert_eq!(command.encode(), bytes);
            }
            let mut bytes = [golden_results()[which.index(6)].1, &more].concat();
            change(&mut bytes);
            if let Some(result) = CommandResult::decode(&bytes) {
                prop_assert_eq!(result.encode(), bytes);
            }
        }
    }

    #[test]
    fn invalid_commands_decode_but_fail_validation() {
        let name = "x".repeat(MAX_TOPIC_NAME_LEN + 1).into();
        let long = MetadataCommand::CreateTopic {
            placement_host_count: 3,
            partition_count: 1,
            replication_factor: 1,
            name,
        };
        let many = MetadataCommand::RaiseWatermarks {
            watermarks: vec![(1, 1, 1); MAX_WATERMARKS_PER_COMMAND + 1],
        };
        let bad_broker = MetadataCommand::FenceBroker {
            broker: 65,
            broker_epoch: 1,
            election_policy: ElectionPolicy::Clean,
        };
        let changes = vec![(1, false, 0); settings::MAX_SETTING_CHANGES + 1];
        let too_many_changes = MetadataCommand::ConfigureTopic { topic_id: 1, changes };
        for invalid in [long, many, bad_broker, too_many_changes] {
            assert!(!invalid.is_valid());
            assert_eq!(MetadataCommand::decode(&invalid.encode()), Some(invalid));
        }
    }
}
