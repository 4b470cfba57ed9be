//! The offsets that a group must have, and the requests that change and read them.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError::{GroupSubscribedToTopic, UnknownTopicOrPartition};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use super::conversation::{Expected, Outcome, SUCCESS};
use super::member::{ScriptedMember, subscribed_topic};
use crate::client::OffsetAndMetadata;
use crate::wire::{str_bytes, topic_name};

/// One partition of an OffsetCommit request.
pub(super) struct PartitionCommit {
    pub(super) partition: i32,
    pub(super) metadata_bytes: usize,
    pub(super) expected: Expected,
}

/// A group's committed offsets, by topic and partition.
#[derive(Default)]
pub(super) struct OffsetModel(BTreeMap<(String, i32), OffsetAndMetadata>);

impl OffsetModel {
    /// Commits a random offset in the subscribed topic, and reads the offsets back.
    pub(super) async fn commit(&mut self, sender: &ScriptedMember, expected: Expected) -> Outcome {
        let talk = &sender.coordinator.talk;
        let commit = PartitionCommit {
            partition: talk.pick(&[0, 1]),
            metadata_bytes: talk.below(4),
            expected,
        };
        self.commit_each(sender, &subscribed_topic(talk), &[commit]).await?;
        self.verify(sender).await
    }

    /// Commits random offsets in one request.
    pub(super) async fn commit_each(
        &mut self,
        sender: &ScriptedMember,
        topic: &str,
        commits: &[PartitionCommit],
    ) -> Outcome {
        let talk = &sender.coordinator.talk;
        let version = talk.version::<OffsetCommitRequest>(sender.min_version(7));
        let mut request_topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic));
        for commit in commits {
            let offset = talk.below(1000) as i64 * talk.pick(&[1, 1, 1 << 40, 0, -2]);
            let leader_epoch = if version >= 6 { talk.pick(&[-1, 0, 7, i32::MAX - 1]) } else { -1 };
            let metadata = "m".repeat(commit.metadata_bytes);
            request_topic.partitions.push(
                OffsetCommitRequestPartition::default()
                    .with_partition_index(commit.partition)
                    .with_committed_offset(offset)
                    .with_committed_leader_epoch(leader_epoch)
                    .with_committed_metadata(Some(str_bytes(&metadata))),
            );
            if commit.expected == SUCCESS {
                let committed = OffsetAndMetadata::new(offset, leader_epoch, metadata);
                self.0.insert((topic.into(), commit.partition), committed);
            }
        }
        let request = OffsetCommitRequest::default()
            .with_group_id(sender.group_id.clone())
            .with_member_id(sender.id.clone())
            .with_group_instance_id(sender.instance_id.clone())
            .with_generation_id_or_member_epoch(sender.generation)
            .with_topics(vec![request_topic]);
        let results =
            talk.only(sender.coordinator.call_in(version, &request).await?.topics)?.partitions;
        talk.expect_eq("result count", results.len(), commits.len())?;
        results.iter().zip(commits).try_for_each(|(result, commit)| {
            talk.expect_eq("partition", result.partition_index, commit.partition)?;
            talk.expect_code(result.error_code, commit.expected)
        })
    }

    pub(super) async fn delete(
        &mut self,
        sender: &ScriptedMember,
        topic: &str,
        partition: i32,
        expected: Expected,
    ) -> Outcome {
        let talk = &sender.coordinator.talk;
        let request_topic =
            OffsetDeleteRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![
                OffsetDeleteRequestPartition::default().with_partition_index(partition),
            ]);
        let request = OffsetDeleteRequest::default()
            .with_group_id(sender.group_id.clone())
            .with_topics(vec![request_topic]);
        let response = sender.coordinator.call(&request).await?;
        match expected {
            SUCCESS => drop(self.0.remove(&(topic.into(), partition))),
            Some(GroupSubscribedToTopic | UnknownTopicOrPartition) => {}
            _ => return talk.expect_code(response.error_code, expected),
        }
        talk.expect_code(response.error_code, SUCCESS)?;
        talk.expect_code(talk.only(talk.only(response.topics)?.partitions)?.error_code, expected)
    }

    pub(super) fn forget_topic(&mut self, deleted: &str) {
        self.0.retain(|(topic, _), _| topic != deleted);
    }

    /// Compares OffsetFetch, for all topics or for the subscribed one, with the model.
    pub(super) async fn verify(&self, sender: &ScriptedMember) -> Outcome {
        let talk = &sender.coordinator.talk;
        let version = talk.single_group_fetch_version();
        let mut request = offset_fetch_request(sender);
        let mut expected = self.0.clone();
        if version >= 2 && talk.below(3) > 0 {
            request.topics = None;
        } else {
            let topic = subscribed_topic(talk);
            expected.retain(|key, _| key.0 == topic);
            for partition in 0..2 {
                let absent = OffsetAndMetadata::new(-1, -1, String::new());
                expected.entry((topic.clone(), partition)).or_insert(absent);
            }
        }
        if version < 5 {
            expected.values_mut().for_each(|committed| committed.leader_epoch = -1);
        }
        let response = sender.coordinator.call_in(version, &request).await?;
        talk.expect_code(response.error_code, SUCCESS)?;
        let mut found = BTreeMap::new();
        for topic in response.topics {
            for result in topic.partitions {
                talk.expect_code(result.error_code, SUCCESS)?;
                let metadata = result.metadata.unwrap_or_default().to_string();
                let committed = OffsetAndMetadata::new(
                    result.committed_offset,
                    result.committed_leader_epoch,
                    metadata,
                );
                found.insert((topic.name.to_string(), result.partition_index), committed);
            }
        }
        talk.expect_eq("offsets", found, expected)
    }
}

/// Builds a request for the offsets of the subscribed topic.
pub(super) fn offset_fetch_request(sender: &ScriptedMember) -> OffsetFetchRequest {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(&subscribed_topic(&sender.coordinator.talk)))
        .with_partition_indexes(vec![0, 1]);
    OffsetFetchRequest::default()
        .with_group_id(sender.group_id.clone())
        .with_topics(Some(vec![topic]))
}
