//! Replica assignments that a client specifies in CreateTopics or CreatePartitions. They are
//! validated by the rules of Kafka's `ReplicationControlManager`, once for the error message and
//! again when the command is applied. A fenced broker may be a replica, but starts outside the ISR.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::command::{CommandResult, MAX_BROKERS, ReplicaAssignment};
use super::image::{MetadataImage, PartitionState, TopicImage, rejected_result};
use super::settings::TopicOverrides;
use crate::coding::CountedList;

/// The error code and message for an invalid assignment.
pub(super) type AssignmentError = (ResponseError, String);

fn invalid(why: String) -> AssignmentError {
    (ResponseError::InvalidReplicaAssignment, why)
}

/// Converts one partition's broker ids in a request.
pub(super) fn to_replica_list(brokers: &[BrokerId]) -> CountedList<i32> {
    CountedList(brokers.iter().map(|broker| broker.0).collect())
}

/// Returns the assignment in a CreateTopics request, ordered by partition.
pub(super) fn parse_topic_assignment(
    requested: &CreatableTopic,
) -> Result<ReplicaAssignment, AssignmentError> {
    if requested.num_partitions != -1 || requested.replication_factor != -1 {
        let why =
            "with a replica assignment, the partition count and replication factor must be -1";
        return Err((ResponseError::InvalidRequest, why.into()));
    }
    let mut partitions: Vec<_> = requested.assignments.iter().collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    if (0..).zip(&partitions).any(|(index, partition)| partition.partition_index != index) {
        let last = partitions.len() - 1;
        return Err(invalid(format!(
            "the assignment must list each partition from 0 to {last} once"
        )));
    }
    Ok(CountedList(partitions.iter().map(|one| to_replica_list(&one.broker_ids)).collect()))
}

impl MetadataImage {
    /// Returns the partitions that `assignment` describes. The first has index `first_index`, and
    /// each must have `replication` replicas.
    fn assigned_partitions(
        &self,
        assignment: &ReplicaAssignment,
        first_index: usize,
        replication: usize,
    ) -> Result<Vec<Arc<PartitionState>>, AssignmentError> {
        let mut partitions = Vec::with_capacity(assignment.0.len());
        for (index, CountedList(replicas)) in (first_index..).zip(&assignment.0) {
            let reject = |why: String| Err(invalid(format!("partition {index} {why}")));
            if replicas.is_empty() {
                return reject("has no replicas".into());
            }
            for (position, broker) in replicas.iter().enumerate() {
                if !self.brokers.contains_key(broker) {
                    return reject(format!("lists broker {broker}, which is not registered"));
                }
                if replicas[..position].contains(broker) {
                    return reject(format!("lists broker {broker} twice"));
                }
            }
            if replicas.len() != replication {
                let count = replicas.len();
                return reject(format!("has {count} replicas, but partition 0 has {replication}"));
            }
            let isr: Vec<i32> = replicas.iter().copied().filter(|id| self.is_alive(*id)).collect();
            let Some(&leader) = isr.first() else {
                return reject("lists only fenced brokers".into());
            };
            partitions.push(Arc::new(PartitionState {
                replicas: replicas.clone(),
                isr,
                leader,
                leader_epoch: self.initial_leader_epoch,
                ..PartitionState::default()
            }));
        }
        Ok(partitions)
    }

    /// Returns the partitions of a new topic with this assignment.
    pub(super) fn partitions_of_assigned_topic(
        &self,
        assignment: &ReplicaAssignment,
    ) -> Result<Vec<Arc<PartitionState>>, AssignmentError> {
        let replication = assignment.0.first().map_or(0, |replicas| replicas.0.len());
        self.assigned_partitions(assignment, 0, replication)
    }

    /// Returns the partitions that grow `topic` to `total` partitions with this assignment.
    pub(super) fn added_assigned_partitions(
        &self,
        topic: &TopicImage,
        total: u32,
        assignment: &ReplicaAssignment,
    ) -> Result<Vec<Arc<PartitionState>>, AssignmentError> {
        let current = topic.partitions.len();
        let added = (total as usize).saturating_sub(current);
        let listed = assignment.0.len();
        if listed != added {
            let why = format!("the request adds {added} partitions, but assigns {listed}");
            return Err(invalid(why));
        }
        self.assigned_partitions(assignment, current, topic.partitions[0].replicas.len())
    }

    pub(super) fn create_assigned_topic(
        &mut self,
        index: u64,
        name: &Arc<str>,
        assignment: &ReplicaAssignment,
        settings: TopicOverrides,
    ) -> Result<CommandResult, CommandResult> {
        let count = assignment.0.len() as u32;
        self.check_create_topic(name, MAX_BROKERS as u8, (count, 1)).map_err(rejected_result)?;
        let partitions = self.partitions_of_assigned_topic(assignment);
        let partitions = partitions.map_err(|(error, _)| rejected_result(error))?;
        let initial_leader_epoch = self.initial_leader_epoch;
        let topic = TopicImage { id: index, initial_leader_epoch, settings, partitions };
        self.add_topic(name.clone(), topic);
        Ok(CommandResult::TopicCreated { topic_id: index })
    }

    pub(super) fn grow_assigned_topic(
        &mut self,
        topic_id: u64,
        total: u32,
        assignment: &ReplicaAssignment,
    ) -> Result<CommandResult, CommandResult> {
        let topic = self.topic_name(topic_id).and_then(|name| self.topics.get(name));
        let topic = topic.ok_or_else(|| rejected_result(ResponseError::UnknownTopicOrPartition))?;
        self.check_grow_topic(topic, MAX_BROKERS as u8, total).map_err(rejected_result)?;
        let added = self.added_assigned_partitions(topic, total, assignment);
        let added = added.map_err(|(error, _)| rejected_result(error))?;
        self.update_topic(topic_id, |topic| topic.partitions.extend(added))?;
        Ok(CommandResult::Done { changed: true })
    }
}
