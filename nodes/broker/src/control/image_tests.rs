//! Checks that the image keeps its invariants under any sequence of commands, and that the same log
//! produces the same image whether it is applied from the start or from a snapshot.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::command::{CommandResult, ElectionPolicy, MetadataCommand, ReplicaAssignment};
use super::encoding;
use super::image::{MetadataImage, PartitionState, rejected_result};
use super::settings::TopicOverrides;
use crate::coding::CountedList;

const HOST_COUNT: i32 = 4;

const TOPIC_NAMES: [&str; 3] = ["a", "b", "c.d-e_F"];

/// Random bytes that select a command and its arguments.
type CommandChoices = [u8; 10];

/// Declares how often each command is generated. A new command does not compile until it has a
/// weight here, and then an arm in `command_of_kind`.
macro_rules! command_weights {
    ($($kind:ident $weight:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq)]
        enum CommandKind { $($kind),+ }

        const WEIGHTED_KINDS: &[&[CommandKind]] = &[$(&[CommandKind::$kind; $weight]),+];

        fn kind_of(command: &MetadataCommand) -> CommandKind {
            match command { $(MetadataCommand::$kind { .. } => CommandKind::$kind),+ }
        }
    };
}

command_weights! {
    RegisterBroker 4;
    FenceBroker 4;
    UnfenceBroker 4;
    CreateTopic 2;
    AlterIsr 6;
    RaiseWatermarks 2;
    DeleteTopic 1;
    CreatePartitions 2;
    CreateTopicV2 1;
    ConfigureTopic 2;
    AllocateProducerIds 2;
    ApplyGroupEntry 1;
    SetStrictMinIsr 1;
    CreateAssignedTopic 1;
    CreateAssignedPartitions 1;
}

fn command_from_choices(image: &MetadataImage, step: &CommandChoices) -> MetadataCommand {
    let kinds = WEIGHTED_KINDS.concat();
    let kind = kinds[usize::from(step[0]) % kinds.len()];
    let command = command_of_kind(kind, image, step);
    assert_eq!(kind_of(&command), kind);
    command
}

/// Builds `count` partitions of `replicas` consecutive hosts. Too many replicas repeat a host.
fn assignment_from(first_host: i32, count: u32, replicas: usize) -> ReplicaAssignment {
    let hosts = |first: i32| (first..).take(replicas).map(|id| (id - 1) % HOST_COUNT + 1).collect();
    CountedList((first_host..).take(count as usize).map(hosts).map(CountedList).collect())
}

/// Builds a command whose ids and epochs are likely to be valid for `image`.
fn command_of_kind(
    kind: CommandKind,
    image: &MetadataImage,
    step: &CommandChoices,
) -> MetadataCommand {
    let [_, broker, name, partition, election, number, extra @ ..] = *step;
    let broker = i32::from(broker) % HOST_COUNT + 1;
    let name = TOPIC_NAMES[usize::from(name) % 3];
    let partition = u32::from(partition) % 4;
    let topic_id = image.topics.get(name).map_or(0, |topic| topic.id);
    let election_policy =
        if election % 5 > 0 { ElectionPolicy::Clean } else { ElectionPolicy::Unclean };
    let one_in = |chance: u8, number: u8| number.is_multiple_of(chance);
    let epoch_of =
        |broker: i32| image.brokers.get(&broker).map_or(1, |registered| registered.epoch);
    let broker_epoch = epoch_of(broker) - i64::from(one_in(10, extra[0]));
    let mut settings = TopicOverrides::default();
    settings.apply(&[(extra[1] % 3, true, u64::from(extra[2] % 4 + 1))]);
    match kind {
        CommandKind::RegisterBroker => {
            let incarnation = u128::from(number % 6);
            let disk_empty = one_in(5, extra[0]);
            MetadataCommand::RegisterBroker {
                broker,
                incarnation,
                election_policy,
                keep_leader_epochs: false,
                disk_empty,
            }
        }
        CommandKind::FenceBroker => {
            MetadataCommand::FenceBroker { broker, broker_epoch, election_policy }
        }
        CommandKind::UnfenceBroker => {
            MetadataCommand::UnfenceBroker { broker, broker_epoch, election_policy }
        }
        CommandKind::CreateTopic => {
            let placement_host_count = HOST_COUNT as u8;
            let replication_factor = number % 6;
            let name = name.into();
            MetadataCommand::CreateTopic {
                placement_host_count,
                partition_count: u32::from(extra[0] % 5),
                replication_factor,
                name,
            }
        }
        CommandKind::AlterIsr => {
            let state = image.partition(name, partition);
            // The request often comes from the leader. The new ISR always includes the requester.
            let leader = state.map(|state| state.leader).filter(|id| *id > 0 && number % 2 > 0);
            let broker = leader.unwrap_or(broker);
            let others =
                extra.iter().map(|id| i32::from(*id) % (HOST_COUNT + 1)).filter(|id| *id > 0);
            MetadataCommand::AlterIsr {
                topic_id,
                partition,
                broker,
                broker_epoch: epoch_of(broker) - i64::from(one_in(10, extra[1])),
                leader_epoch: state.map_or(0, |s| s.leader_epoch) + i32::from(one_in(10, extra[2])),
                partition_epoch: state.map_or(0, |s| s.partition_epoch)
                    + i32::from(one_in(10, extra[3])),
                isr: others.chain([broker]).collect(),
            }
        }
        CommandKind::RaiseWatermarks => MetadataCommand::RaiseWatermarks {
            watermarks: vec![(topic_id, partition, i64::from(number % 50))],
        },
        CommandKind::DeleteTopic => MetadataCommand::DeleteTopic { topic_id },
        CommandKind::CreatePartitions => MetadataCommand::CreatePartitions {
            topic_id,
            placement_host_count: HOST_COUNT as u8,
            total_partitions: u32::from(number % 8),
        },
        CommandKind::CreateTopicV2 => {
            let placement_host_count = HOST_COUNT as u8;
            let replication_factor = number % 6;
            let name = name.into();
            let partition_count = u32::from(extra[0] % 5);
            MetadataCommand::CreateTopicV2 {
                placement_host_count,
                partition_count,
                replication_factor,
                settings,
                name,
            }
        }
        CommandKind::ConfigureTopic => {
            let changes = vec![(number % 3, extra[0] % 3 > 0, u64::from(extra[1] % 4 + 1))];
            MetadataCommand::ConfigureTopic { topic_id, changes }
        }
        CommandKind::AllocateProducerIds => MetadataCommand::AllocateProducerIds {
            broker,
            broker_epoch: epoch_of(broker),
            count: 1 + 8 * u32::from(number),
            restart_from_zero: false,
        },
        CommandKind::ApplyGroupEntry => MetadataCommand::ApplyGroupEntry { kind: number },
        CommandKind::SetStrictMinIsr => MetadataCommand::SetStrictMinIsr { min_isr: number % 4 },
        CommandKind::CreateAssignedTopic => MetadataCommand::CreateAssignedTopic {
            assignment: assignment_from(broker, partition, usize::from(number % 6)),
            settings,
            name: name.into(),
        },
        CommandKind::CreateAssignedPartitions => {
            let existing = image.topics.get(name).map_or(0, |topic| topic.partitions.len() as u32);
            let replicas = image.partition(name, 0).map_or(1, |state| state.replicas.len());
            MetadataCommand::CreateAssignedPartitions {
                topic_id,
                total_partitions: existing + partition + u32::from(one_in(10, extra[0])),
                assignment: assignment_from(
                    broker,
                    partition,
                    replicas + usize::from(one_in(10, number)),
                ),
            }
        }
    }
}

/// Whether `command` replaces the last member of an ISR with several eligible replicas. Only that
/// puts a fenced broker into an ISR that has other members.
fn promotes_eligible_replicas(image: &MetadataImage, command: &MetadataCommand) -> bool {
    let MetadataCommand::RegisterBroker { broker, disk_empty: true, .. } = command else {
        return false;
    };
    let mut partitions = image.topics.values().flat_map(|topic| &topic.partitions);
    partitions.any(|state| state.isr == [*broker] && state.eligible_replicas.len() > 1)
}

/// Asserts the invariants that hold in every image.
fn assert_invariants(image: &MetadataImage, has_promoted: bool) {
    for topic in image.topics.values() {
        for state in &topic.partitions {
            assert!(!state.isr.is_empty(), "{state:?}");
            assert!(state.isr.iter().all(|b| state.replicas.contains(b)), "{state:?}");
            assert!(state.leader == -1 || state.isr.contains(&state.leader), "{state:?}");
            assert!(state.leader == -1 || image.is_alive(state.leader), "{state:?}");
            let dead = state.isr.iter().filter(|b| !image.is_alive(**b)).count();
            assert!(dead == 0 || state.isr.len() == 1 || has_promoted, "{state:?}");
            for eligible in &state.eligible_replicas {
                assert!(
                    state.replicas.contains(eligible) && !state.isr.contains(eligible),
                    "{state:?}"
                );
                // A larger ISR would commit records that the eligible replica lacks.
                assert!(state.isr.len() < image.strict_min_isr_of(topic), "{state:?}");
            }
        }
    }
}

/// Asserts the invariants that hold between consecutive states of a partition.
fn assert_valid_transition(old: &PartitionState, new: &PartitionState, command: &MetadataCommand) {
    assert_eq!(old.replicas, new.replicas);
    assert!(new.high_watermark >= old.high_watermark);
    if old.leader != new.leader {
        assert_eq!(new.leader_epoch, old.leader_epoch + 1, "{old:?} {new:?}");
    }
    assert!(new.leader_epoch >= old.leader_epoch && new.partition_epoch >= old.partition_epoch);
    if (old.isr != new.isr) || (old.leader_epoch != new.leader_epoch) {
        assert!(new.partition_epoch > old.partition_epoch, "{old:?} {new:?}");
    }
    let elected = old.leader_epoch != new.leader_epoch && new.leader > 0;
    if elected {
        let is_wiped = matches!(
            command,
            MetadataCommand::RegisterBroker { broker, disk_empty: true, .. } if *broker == new.leader
        );
        let was_complete =
            old.isr.contains(&new.leader) || old.eligible_replicas.contains(&new.leader);
        // A wiped broker is trusted only if no other replica has all committed records.
        let is_distrusted = is_wiped && old.isr.len() + old.eligible_replicas.len() > 1;
        assert_eq!(
            new.elected_unclean,
            !was_complete || is_distrusted,
            "{old:?} {new:?} {command:?}"
        );
        let clean = matches!(
            command,
            MetadataCommand::RegisterBroker { election_policy: ElectionPolicy::Clean, .. }
                | MetadataCommand::FenceBroker { election_policy: ElectionPolicy::Clean, .. }
                | MetadataCommand::UnfenceBroker { election_policy: ElectionPolicy::Clean, .. }
        );
        assert!(!clean || !new.elected_unclean, "{old:?} {new:?} {command:?}");
    }
}

proptest! {
    #[test]
    fn image_keeps_invariants_and_replays_deterministically(
        steps in prop::collection::vec(any::<CommandChoices>(), 0..120), snapshot_at in 0usize..120,
    ) {
        let mut image = MetadataImage::default();
        let mut allocated = Vec::new();
        let mut log = Vec::new();
        let mut snapshot = None;
        let mut has_promoted = false;
        for (number, step) in steps.iter().enumerate() {
            if number == snapshot_at {
                snapshot = Some(encoding::encode_snapshot(&image, None));
            }
            let index = number as u64 + 1;
            let command = command_from_choices(&image, step);
            let before = image.clone();
            let (outcome, _) = image.apply(index, &command);
            has_promoted |= promotes_eligible_replicas(&before, &command);
            assert_invariants(&image, has_promoted);
            for (name, topic) in &before.topics {
                let Some(after) = image.topics.get(name) else {
                    prop_assert_eq!(&command, &MetadataCommand::DeleteTopic { topic_id: topic.id });
                    let leader_epochs = topic.partitions.iter().map(|state| state.leader_epoch);
                    prop_assert!(leader_epochs.max().unwrap() < image.initial_leader_epoch, "new topics start at a higher leader epoch");
                    continue;
                };
                prop_assert!(after.id == topic.id && after.partitions.len() >= topic.partitions.len());
                for (old, new) in topic.partitions.iter().zip(&after.partitions) {
                    assert_valid_transition(old, new, &command);
                }
            }
            let count = image.topics.values().map(|topic| topic.partitions.len() as u32).sum();
            prop_assert_eq!(image.total_partition_count(), count);
            let ineligible = ResponseError::IneligibleReplica.code();
            if matches!(outcome, CommandResult::Rejected { error_code } if error_code != ineligible) {
                let mut same = before;
                same.applied_index = index;
                prop_assert_eq!(&image, &same, "a rejected command changes nothing");
            }
            if let (CommandResult::ProducerIdsAllocated { first_id }, MetadataCommand::AllocateProducerIds { count, .. }) = (&outcome, &command) {
                allocated.push(*first_id..*first_id + i64::from(*count));
            }
            log.push((index, command, outcome));
        }
        allocated.windows(2).for_each(|pair| assert!(pair[0].end <= pair[1].start, "{pair:?}"));

        let bytes = encoding::encode_snapshot(&image, None);
        let (decoded, _) = encoding::decode_snapshot(&bytes).expect("an encoded image should decode");
        prop_assert_eq!(&decoded, &image);
        prop_assert_eq!(decoded.hash(), image.hash());
        let mut replayed = snapshot.map_or_else(MetadataImage::default, |s| encoding::decode_snapshot(&s).unwrap().0);
        let from = replayed.applied_index;
        for (index, command, outcome) in log.iter().filter(|(index, ..)| *index > from) {
            prop_assert_eq!(&replayed.apply(*index, command).0, outcome);
        }
        prop_assert_eq!(&replayed, &image);
        prop_assert_eq!(replayed.hash(), image.hash());
    }

    #[test]
    fn corrupt_snapshot_is_rejected_or_round_trips(
        steps in prop::collection::vec(any::<CommandChoices>(), 0..60),
        at in any::<prop::sample::Index>(), flip in 1u8..=255,
    ) {
        let mut image = MetadataImage::default();
        for (number, step) in steps.iter().enumerate() {
            let command = command_from_choices(&image, step);
            image.apply(number as u64 + 1, &command);
        }
        let mut bytes = encoding::encode_snapshot(&image, None).to_vec();
        prop_assert!(encoding::decode_snapshot(&bytes[..bytes.len() - 1]).is_none());
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        if let Some(other) = encoding::decode_snapshot(&bytes) {
            let (other, groups) = other;
            prop_assert_eq!(encoding::encode_snapshot(&other, encoding::encode_groups(&groups)), bytes);
        }
    }
}

/// Returns an image with three brokers, registered at log indexes 1 to 3, and a single-partition
/// topic created at index 4.
pub(super) fn three_broker_image() -> MetadataImage {
    let mut image = MetadataImage::default();
    for broker in 1..=3 {
        image
            .apply(broker as u64, &register_command(broker, broker as u128, ElectionPolicy::Clean));
    }
    let name: Arc<str> = "t".into();
    let create = MetadataCommand::CreateTopic {
        placement_host_count: 3,
        partition_count: 1,
        replication_factor: 3,
        name,
    };
    assert_eq!(image.apply(4, &create).0, CommandResult::TopicCreated { topic_id: 4 });
    image
}

pub(super) fn register_command(
    broker: i32,
    incarnation: u128,
    election_policy: ElectionPolicy,
) -> MetadataCommand {
    MetadataCommand::RegisterBroker {
        broker,
        incarnation,
        election_policy,
        keep_leader_epochs: false,
        disk_empty: false,
    }
}

/// Like `register_command`, but for a broker whose disk was wiped.
fn register_wiped_command(broker: i32, incarnation: u128) -> MetadataCommand {
    let election_policy = ElectionPolicy::Clean;
    MetadataCommand::RegisterBroker {
        broker,
        incarnation,
        election_policy,
        keep_leader_epochs: false,
        disk_empty: true,
    }
}

fn fence_command(broker: i32, election_policy: ElectionPolicy) -> MetadataCommand {
    MetadataCommand::FenceBroker { broker, broker_epoch: i64::from(broker), election_policy }
}

fn partition_summary(image: &MetadataImage) -> (i32, i32, Vec<i32>, bool) {
    let state = image.partition("t", 0).unwrap();
    (state.leader, state.leader_epoch, state.isr.clone(), state.elected_unclean)
}

fn alter_isr_command(
    by: (i32, i64),
    leader_epoch: i32,
    partition_epoch: i32,
    isr: &[i32],
) -> MetadataCommand {
    let (broker, broker_epoch) = by;
    let isr = isr.to_vec();
    let topic_id = 4;
    let partition = 0;
    MetadataCommand::AlterIsr {
        topic_id,
        partition,
        broker,
        broker_epoch,
        leader_epoch,
        partition_epoch,
        isr,
    }
}

#[test]
fn snapshot_encoding_is_stable() {
    assert_eq!(
        crc32c::crc32c(&encoding::encode_snapshot(&three_broker_image(), None)),
        0xee64_2ef6
    );
}

#[test]
fn recreated_topic_gets_new_id_and_leader_epoch() {
    let mut image = three_broker_image();
    image.apply(5, &fence_command(1, ElectionPolicy::Clean));
    assert_eq!(partition_summary(&image).1, 1);
    let before_delete = image.clone();
    let unknown_topic = rejected_result(ResponseError::UnknownTopicOrPartition);
    assert_eq!(
        image.apply(6, &MetadataCommand::DeleteTopic { topic_id: 4 }).0,
        CommandResult::Done { changed: true }
    );
    assert_eq!(image.apply(7, &MetadataCommand::DeleteTopic { topic_id: 4 }).0, unknown_topic);
    assert!(image.topics.is_empty() && image.total_partition_count() == 0);
    let create = MetadataCommand::CreateTopic {
        placement_host_count: 3,
        partition_count: 1,
        replication_factor: 3,
        name: "t".into(),
    };
    assert_eq!(image.apply(8, &create).0, CommandResult::TopicCreated { topic_id: 8 });
    assert_eq!(
        partition_summary(&image),
        (2, 2, vec![2, 3], false),
        "the new topic starts at an unused leader epoch"
    );
    assert_eq!((before_delete.topics["t"].incarnation(), image.topics["t"].incarnation()), (0, 8));
    assert_eq!(
        image.apply(9, &alter_isr_command((2, 2), 1, 1, &[2])).0,
        rejected_result(ResponseError::UnknownTopicId)
    );
    let before_delete = encoding::encode_snapshot(&before_delete, None);
    let recreated = encoding::encode_snapshot(&image, None);
    assert_eq!(
        (before_delete[0], recreated[0]),
        (1, 2),
        "an image without deletions keeps the format that older versions read"
    );
}

#[test]
fn topic_grows_but_never_shrinks() {
    let mut image = three_broker_image();
    let mut extend = |index, total_partitions| {
        image
            .apply(
                index,
                &MetadataCommand::CreatePartitions {
                    topic_id: 4,
                    placement_host_count: 3,
                    total_partitions,
                },
            )
            .0
    };
    let invalid = rejected_result(ResponseError::InvalidPartitions);
    assert_eq!([extend(5, 0), extend(6, 1), extend(7, 1001)], [(); 3].map(|()| invalid.clone()));
    assert_eq!(extend(8, 4), CommandResult::Done { changed: true });
    let leaders: Vec<i32> = image.topics["t"].partitions.iter().map(|s| s.leader).collect();
    assert_eq!(leaders, [1, 2, 3, 1], "round-robin placement continues");
    assert!(image.topics["t"].partitions.iter().all(|state| state.replicas.len() == 3));
    assert_eq!(encoding::encode_snapshot(&image, None)[0], 1);
}

#[test]
fn fenced_leader_is_replaced_from_isr_until_none_is_left() {
    let mut image = three_broker_image();
    assert_eq!(partition_summary(&image), (1, 0, vec![1, 2, 3], false));
    image.apply(5, &fence_command(1, ElectionPolicy::Clean));
    assert_eq!(partition_summary(&image), (2, 1, vec![2, 3], false));
    image.apply(6, &fence_command(3, ElectionPolicy::Clean));
    assert_eq!(
        partition_summary(&image),
        (2, 1, vec![2], false),
        "fencing a follower causes no election"
    );
    image.apply(7, &fence_command(2, ElectionPolicy::Clean));
    assert_eq!(
        partition_summary(&image),
        (-1, 2, vec![2], false),
        "the last ISR member stays in the ISR"
    );
    let unfence = |broker: i32, election_policy| MetadataCommand::UnfenceBroker {
        broker,
        broker_epoch: i64::from(broker),
        election_policy,
    };
    let mut unclean = image.clone();
    image.apply(8, &unfence(1, ElectionPolicy::Clean));
    assert_eq!(partition_summary(&image), (-1, 2, vec![2], false));
    image.apply(9, &unfence(2, ElectionPolicy::Clean));
    assert_eq!(partition_summary(&image), (2, 3, vec![2], false));
    unclean.apply(8, &unfence(1, ElectionPolicy::Unclean));
    assert_eq!(
        partition_summary(&unclean),
        (1, 3, vec![1], true),
        "only n2 had all records, so the election is unclean"
    );
}

#[test]
fn restarted_leader_gets_new_epoch_or_is_replaced() {
    let mut image = three_broker_image();
    let (result, _) = image.apply(5, &register_command(1, 9, ElectionPolicy::Clean));
    assert_eq!(result, CommandResult::BrokerRegistered { broker_epoch: 5 });
    assert_eq!(partition_summary(&image), (2, 1, vec![1, 2, 3], false));
    let mut same = image.clone();
    same.applied_index = 6;
    assert_eq!(
        image.apply(6, &register_command(1, 9, ElectionPolicy::Clean)).0,
        result,
        "a duplicate registration gets the same epoch"
    );
    assert_eq!(image, same);
    image.apply(7, &fence_command(3, ElectionPolicy::Clean));
    image.apply(
        8,
        &MetadataCommand::FenceBroker {
            broker: 1,
            broker_epoch: 5,
            election_policy: ElectionPolicy::Clean,
        },
    );
    image.apply(9, &register_command(2, 10, ElectionPolicy::Clean));
    assert_eq!(partition_summary(&image), (2, 2, vec![2], false), "no other replica can lead");
    let incarnation = 11;
    let election_policy = ElectionPolicy::Clean;
    let keep_epoch = MetadataCommand::RegisterBroker {
        broker: 2,
        incarnation,
        election_policy,
        keep_leader_epochs: true,
        disk_empty: false,
    };
    image.apply(10, &keep_epoch);
    assert_eq!(
        partition_summary(&image),
        (2, 2, vec![2], false),
        "the injected bug keeps the old leader epoch"
    );
}

#[test]
fn broker_with_empty_disk_leaves_isr() {
    let mut image = three_broker_image();
    image.apply(5, &register_wiped_command(2, 9));
    assert_eq!(partition_summary(&image), (1, 0, vec![1, 3], false));
    image.apply(6, &register_wiped_command(1, 10));
    assert_eq!(partition_summary(&image), (3, 1, vec![3], false), "the old leader is replaced");
    image.apply(7, &register_wiped_command(3, 11));
    assert_eq!(partition_summary(&image), (3, 2, vec![3], false), "the last ISR member stays");
}

#[test]
fn pending_isr_expansion_is_rejected_after_disk_loss() {
    let mut image = three_broker_image();
    image.apply(5, &alter_isr_command((1, 1), 0, 0, &[1, 3]));
    let expand_isr = alter_isr_command((1, 1), 0, 1, &[1, 2, 3]);
    let mut intact = image.clone();
    intact.apply(6, &register_command(2, 9, ElectionPolicy::Clean));
    intact.apply(7, &expand_isr);
    assert_eq!(partition_summary(&intact).2, [1, 2, 3], "n2 kept its log");
    image.apply(6, &register_wiped_command(2, 9));
    assert_eq!(image.apply(7, &expand_isr).0, rejected_result(ResponseError::InvalidUpdateVersion));
    assert_eq!(partition_summary(&image).2, [1, 3]);
}

#[test]
fn injected_election_bug_picks_out_of_sync_replica() {
    let mut image = three_broker_image();
    image.apply(5, &alter_isr_command((1, 1), 0, 0, &[1, 3]));
    assert_eq!(partition_summary(&image).2, [1, 3]);
    let mut clean = image.clone();
    image.apply(6, &fence_command(1, ElectionPolicy::PreferOutOfSync));
    assert_eq!(partition_summary(&image), (2, 1, vec![2], true));
    clean.apply(6, &fence_command(1, ElectionPolicy::Unclean));
    assert_eq!(partition_summary(&clean), (3, 1, vec![3], false), "an in-sync replica is alive");
}

#[test]
fn isr_change_requires_current_epochs() {
    let mut image = three_broker_image();
    let accepted = |isr: &[i32], partition_epoch| CommandResult::IsrAltered {
        leader: 1,
        leader_epoch: 0,
        partition_epoch,
        isr: isr.to_vec(),
    };
    let mut index = 4;
    let mut apply = |command: &MetadataCommand| {
        index += 1;
        image.apply(index, command).0
    };
    assert_eq!(apply(&alter_isr_command((1, 1), 0, 0, &[2, 1])), accepted(&[1, 2], 1));
    assert_eq!(
        apply(&alter_isr_command((1, 1), 0, 0, &[1, 2])),
        accepted(&[1, 2], 1),
        "a duplicate request is accepted"
    );
    let version = rejected_result(ResponseError::InvalidUpdateVersion);
    assert_eq!(apply(&alter_isr_command((1, 1), 0, 0, &[1, 2, 3])), version);
    let fenced = rejected_result(ResponseError::FencedLeaderEpoch);
    assert_eq!(apply(&alter_isr_command((2, 2), 0, 1, &[2])), fenced, "n2 is not the leader");
    assert_eq!(apply(&alter_isr_command((1, 1), 1, 1, &[1])), fenced);
    assert_eq!(
        apply(&alter_isr_command((1, 9), 0, 1, &[1])),
        rejected_result(ResponseError::StaleBrokerEpoch)
    );
    let invalid = rejected_result(ResponseError::InvalidRequest);
    assert_eq!(
        apply(&alter_isr_command((1, 1), 0, 1, &[2, 3])),
        invalid,
        "the ISR must include the leader"
    );
    assert_eq!(apply(&alter_isr_command((1, 1), 0, 1, &[1, 4])), invalid, "n4 is not a replica");
    apply(&fence_command(3, ElectionPolicy::Clean));
    let ineligible = rejected_result(ResponseError::IneligibleReplica);
    assert_eq!(apply(&alter_isr_command((1, 1), 0, 1, &[1, 2, 3])), ineligible);
    assert_eq!(
        apply(&alter_isr_command((1, 1), 0, 1, &[1, 2, 3])),
        version,
        "a duplicate of a rejected request is stale"
    );
    let mut unknown = alter_isr_command((1, 1), 0, 1, &[1]);
    if let MetadataCommand::AlterIsr { partition, .. } = &mut unknown {
        *partition = 1;
    }
    assert_eq!(apply(&unknown), rejected_result(ResponseError::UnknownTopicOrPartition));
    if let MetadataCommand::AlterIsr { topic_id: topic, .. } = &mut unknown {
        *topic = 5;
    }
    assert_eq!(apply(&unknown), rejected_result(ResponseError::UnknownTopicId));
}

#[test]
fn topics_are_validated_and_placed_round_robin() {
    let mut image = three_broker_image();
    let mut create = |index: u64, name: &str, partition_count, replication_factor| {
        let name: Arc<str> = name.into();
        let (result, _) = image.apply(
            index,
            &MetadataCommand::CreateTopic {
                placement_host_count: 3,
                partition_count,
                replication_factor,
                name,
            },
        );
        (result, image.clone())
    };
    assert_eq!(create(5, "t", 1, 1).0, rejected_result(ResponseError::TopicAlreadyExists));
    let long = "x".repeat(250);
    for name in ["", ".", "..", "a b", "a/b", "ä", &long] {
        assert_eq!(create(6, name, 1, 1).0, rejected_result(ResponseError::InvalidTopicException));
    }
    for partitions in [0, 65, u32::MAX] {
        assert_eq!(
            create(7, "u", partitions, 1).0,
            rejected_result(ResponseError::InvalidPartitions)
        );
    }
    for replication in [0, 4, 255] {
        let result = create(8, "u", 1, replication).0;
        assert_eq!(result, rejected_result(ResponseError::InvalidReplicationFactor));
    }
    let (_, image) = create(9, "u", 4, 2);
    let leaders: Vec<i32> = image.topics["u"].partitions.iter().map(|s| s.leader).collect();
    assert_eq!(leaders, [2, 3, 1, 2], "placement continues where the previous topic ended");
    assert_eq!(image.partition("u", 0).unwrap().replicas, [2, 3]);
    for number in 0..155u64 {
        create(10 + number, &format!("n{number}"), 64, 1);
    }
    let (_, full) = create(200, "rest", 75, 1);
    assert_eq!(full.total_partition_count(), 5 + 155 * 64);
    assert_eq!(create(201, "x", 64, 1).1.total_partition_count(), 5 + 155 * 64 + 64);
    assert_eq!(
        create(202, "y", 64, 1).0,
        rejected_result(ResponseError::InvalidPartitions),
        "the cluster limit is 10,000 partitions"
    );
}

#[test]
fn offline_broker_gets_a_replica_but_is_not_in_isr() {
    let mut image = MetadataImage::default();
    let name: Arc<str> = "t".into();
    let create = MetadataCommand::CreateTopic {
        placement_host_count: 3,
        partition_count: 3,
        replication_factor: 3,
        name,
    };
    let no_leader = rejected_result(ResponseError::LeaderNotAvailable);
    assert_eq!(image.apply(1, &create).0, no_leader, "no broker is alive");
    image.apply(2, &register_command(2, 1, ElectionPolicy::Clean));
    image.apply(3, &create);
    for state in &image.topics["t"].partitions {
        assert_eq!((state.leader, &state.isr[..], state.replicas.len()), (2, &[2][..], 3));
    }
}

#[test]
fn producer_ids_are_reused_only_with_injected_bug() {
    let mut image = three_broker_image();
    let mut ids = |index, restart_from_zero| {
        image
            .apply(
                index,
                &MetadataCommand::AllocateProducerIds {
                    broker: 1,
                    broker_epoch: 1,
                    count: 1000,
                    restart_from_zero,
                },
            )
            .0
    };
    assert_eq!(ids(5, false), CommandResult::ProducerIdsAllocated { first_id: 0 });
    assert_eq!(ids(6, false), CommandResult::ProducerIdsAllocated { first_id: 1000 });
    assert_eq!(ids(7, true), CommandResult::ProducerIdsAllocated { first_id: 0 });
}

#[test]
fn assigned_replicas_keep_their_order_and_fenced_ones_start_out_of_sync() {
    let mut image = three_broker_image();
    let election_policy = ElectionPolicy::Clean;
    image.apply(9, &MetadataCommand::FenceBroker { broker: 2, broker_epoch: 2, election_policy });
    let create = |partitions: &[&[i32]]| MetadataCommand::CreateAssignedTopic {
        assignment: CountedList(partitions.iter().map(|ids| CountedList(ids.to_vec())).collect()),
        settings: Default::default(),
        name: "assigned".into(),
    };
    for invalid in [create(&[&[2]]), create(&[&[1, 3], &[1]])] {
        assert_eq!(image.apply(10, &invalid).0, CommandResult::Rejected { error_code: 39 });
    }
    image.apply(11, &create(&[&[2, 3, 1]]));
    let state = image.partition("assigned", 0).unwrap();
    assert_eq!(
        (&state.replicas[..], &state.isr[..], state.leader),
        (&[2, 3, 1][..], &[3, 1][..], 3)
    );
}
