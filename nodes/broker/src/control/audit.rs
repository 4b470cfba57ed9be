//! Describes the metadata image and its commands to the simulator's checks.

use std::sync::Arc;

use super::command::{ElectionPolicy, MetadataCommand};
use super::image::MetadataImage;
use crate::audit::{BrokerSet, BrokerView, MetadataChange, MetadataView, PartitionView};
use crate::place::PartitionId;

fn broker_set(brokers: &[i32]) -> BrokerSet {
    brokers.iter().fold(0, |set, broker| set | 1 << (broker - 1))
}

pub(super) fn describe_image(image: &MetadataImage) -> Arc<MetadataView> {
    let mut view =
        MetadataView { next_producer_id: image.next_producer_id, ..MetadataView::default() };
    for (id, broker) in &image.brokers {
        view.brokers.insert(
            *id,
            BrokerView {
                epoch: broker.epoch,
                is_fenced: broker.fenced,
                incarnation: broker.incarnation,
            },
        );
    }
    for (name, topic) in &image.topics {
        let strict_min_isr = image.strict_min_isr_of(topic) as u32;
        for (partition, state) in (0..).zip(&topic.partitions) {
            let state = PartitionView {
                topic_id: topic.id,
                replicas: broker_set(&state.replicas),
                isr: broker_set(&state.isr),
                eligible: broker_set(&state.eligible_replicas),
                leader: state.leader,
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                is_unclean: state.elected_unclean,
                strict_min_isr,
            };
            view.partitions.insert(PartitionId { topic: name.clone(), partition }, state);
        }
    }
    Arc::new(view)
}

/// Returns `None` for a command that cannot change a [`MetadataView`].
pub(super) fn describe_command(command: &MetadataCommand) -> Option<MetadataChange> {
    Some(match *command {
        _ if !command.is_valid() => return None,
        MetadataCommand::RaiseWatermarks { .. } | MetadataCommand::ApplyGroupEntry { .. } => {
            return None;
        }
        MetadataCommand::RegisterBroker {
            broker,
            incarnation,
            election_policy,
            disk_empty,
            ..
        } => MetadataChange::Register {
            broker,
            incarnation,
            has_lost_logs: disk_empty,
            allows_unclean: election_policy == ElectionPolicy::Unclean,
        },
        MetadataCommand::FenceBroker { broker, broker_epoch, election_policy }
        | MetadataCommand::UnfenceBroker { broker, broker_epoch, election_policy } => {
            MetadataChange::SetFenced {
                broker,
                broker_epoch,
                is_fenced: matches!(command, MetadataCommand::FenceBroker { .. }),
                allows_unclean: election_policy == ElectionPolicy::Unclean,
            }
        }
        MetadataCommand::AlterIsr {
            topic_id,
            partition,
            broker,
            broker_epoch,
            leader_epoch,
            partition_epoch,
            ref isr,
        } => MetadataChange::AlterIsr {
            broker,
            broker_epoch,
            topic_id,
            partition,
            leader_epoch,
            partition_epoch,
            isr: broker_set(isr),
        },
        MetadataCommand::AllocateProducerIds { broker, broker_epoch, count, .. } => {
            MetadataChange::AllocateProducerIds { broker, broker_epoch, count }
        }
        _ => MetadataChange::ChangeTopics,
    })
}
