//! Handlers for committed offsets: OffsetCommit, OffsetFetch and OffsetDelete. A commit must name
//! existing partitions, and each partition gets its own error code. As in Kafka, any offset can be
//! committed, and the empty group id is valid except in OffsetDelete.
//!
//! Not supported: the per-commit retention time that clients could set before Kafka 2.1 (all groups
//! have the same retention), and `require_stable` (there are no transactions).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};

use super::groups::{member_identity, to_prefixed_string};
use crate::coding::PrefixedString;
use crate::groups::entry::OffsetCommitRecord;
use crate::groups::store::{CommittedOffset, StoredGroup};
use crate::server::Broker;
use crate::wire::{str_bytes, topic_name};

/// The maximum size of a commit's metadata string, in bytes (Kafka's `offset.metadata.max.bytes`).
const MAX_OFFSET_METADATA_BYTES: usize = 4096;
/// The first OffsetFetch version that takes several groups (KIP-709).
const BATCHED_FETCH_VERSION: i16 = 8;

/// Handles OffsetCommit.
pub(super) async fn commit_offsets(
    broker: &Broker,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let image = broker.control_plane.metadata().image_for_clients();
    let mut offsets = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let results = topic.partitions.iter().map(|part| {
            let number = u32::try_from(part.partition_index).unwrap_or(u32::MAX);
            let metadata = part.committed_metadata.as_deref().unwrap_or_default();
            let error = if image.partition(&topic.name, number).is_none() {
                Some(ResponseError::UnknownTopicOrPartition)
            } else if metadata.len() > MAX_OFFSET_METADATA_BYTES {
                Some(ResponseError::OffsetMetadataTooLarge)
            } else {
                offsets.push(OffsetCommitRecord {
                    topic: to_prefixed_string(&topic.name),
                    partition: number,
                    offset: part.committed_offset,
                    // The stored format ends one below the largest epoch.
                    leader_epoch_plus_one: (part.committed_leader_epoch.clamp(-1, i32::MAX - 1) + 1)
                        as u32,
                    metadata: PrefixedString::from(metadata),
                });
                None
            };
            (part.partition_index, error)
        });
        topics.push((topic.name.clone(), results.collect::<Vec<_>>()));
    }
    let member = member_identity(&request.member_id, &request.group_instance_id);
    let committer = (&member, request.generation_id_or_member_epoch);
    let committed = match offsets.is_empty() {
        true => Ok(()),
        false => {
            broker
                .group_coordinator
                .commit_offsets(&to_prefixed_string(&request.group_id), committer, offsets)
                .await
        }
    };
    let group_error = committed.err();
    let topics = topics.into_iter().map(|(name, parts)| {
        let parts = parts.into_iter().map(|(index, error)| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(error.or(group_error).map_or(0, |error| error.code()))
        });
        OffsetCommitResponseTopic::default().with_name(name).with_partitions(parts.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn offset_fetch_partition(
    index: i32,
    committed: Option<&CommittedOffset>,
    error: i16,
) -> OffsetFetchResponsePartition {
    let (offset, epoch) =
        committed.map_or((-1, -1), |committed| (committed.offset, committed.leader_epoch));
    let metadata = committed.map_or("", |committed| &*committed.metadata);
    OffsetFetchResponsePartition::default()
        .with_partition_index(index)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(Some(str_bytes(metadata)))
        .with_error_code(error)
}

/// Returns all of a group's committed offsets, by topic.
fn all_committed_offsets(stored: &StoredGroup) -> Vec<OffsetFetchResponseTopic> {
    let mut topics: Vec<OffsetFetchResponseTopic> = Vec::new();
    for ((topic, index), committed) in &stored.offsets {
        let part = offset_fetch_partition(*index as i32, Some(committed), 0);
        match topics.last_mut().filter(|last| **last.name == **topic) {
            Some(last) => last.partitions.push(part),
            None => {
                let new = OffsetFetchResponseTopic::default().with_name(topic_name(topic));
                topics.push(new.with_partitions(vec![part]));
            }
        }
    }
    topics
}

/// Handles OffsetFetch.
pub(super) async fn fetch_committed_offsets(
    broker: &Broker,
    request: OffsetFetchRequest,
    version: i16,
) -> OffsetFetchResponse {
    if version < BATCHED_FETCH_VERSION {
        return fetch_single_group(broker, request, version).await;
    }
    let mut groups = Vec::with_capacity(request.groups.len());
    // Each repetition of a group would copy all its offsets again.
    let mut seen = BTreeSet::new();
    for group in request.groups.into_iter().filter(|group| seen.insert(group.group_id.clone())) {
        groups.push(fetch_batched_group(broker, group).await);
    }
    OffsetFetchResponse::default().with_groups(groups)
}

/// Serves one group of a batch. It has the fields of a single-group request, in different types.
async fn fetch_batched_group(
    broker: &Broker,
    group: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let requested_topic = |topic: OffsetFetchRequestTopics| {
        OffsetFetchRequestTopic::default()
            .with_name(topic.name)
            .with_partition_indexes(topic.partition_indexes)
    };
    let request = OffsetFetchRequest::default()
        .with_group_id(group.group_id.clone())
        .with_topics(group.topics.map(|topics| topics.into_iter().map(requested_topic).collect()));
    let response = fetch_single_group(broker, request, BATCHED_FETCH_VERSION).await;
    let topics = response.topics.into_iter().map(|topic| {
        let parts = topic.partitions.into_iter().map(|part| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(part.partition_index)
                .with_committed_offset(part.committed_offset)
                .with_committed_leader_epoch(part.committed_leader_epoch)
                .with_metadata(part.metadata)
                .with_error_code(part.error_code)
        });
        OffsetFetchResponseTopics::default().with_name(topic.name).with_partitions(parts.collect())
    });
    OffsetFetchResponseGroup::default()
        .with_group_id(group.group_id)
        .with_topics(topics.collect())
        .with_error_code(response.error_code)
}

async fn fetch_single_group(
    broker: &Broker,
    request: OffsetFetchRequest,
    version: i16,
) -> OffsetFetchResponse {
    let found =
        broker.group_coordinator.read_stored_group(&to_prefixed_string(&request.group_id)).await;
    let ahead = broker.control_plane.bugs().offset_one_ahead;
    let (stored, error) = match found {
        Ok(stored) => {
            let mut stored = stored.unwrap_or_default();
            stored.offsets.values_mut().for_each(|committed| committed.offset += i64::from(ahead));
            (stored, 0)
        }
        Err(why) => (StoredGroup::default(), why.code()),
    };
    let topic_response =
        |OffsetFetchRequestTopic { name, partition_indexes, .. }: OffsetFetchRequestTopic| {
            let topic = to_prefixed_string(&name);
            let parts = partition_indexes.into_iter().map(|index| {
                let number = u32::try_from(index).unwrap_or(u32::MAX);
                offset_fetch_partition(index, stored.offsets.get(&(topic.clone(), number)), error)
            });
            OffsetFetchResponseTopic::default().with_name(name).with_partitions(parts.collect())
        };
    let topics = match request.topics {
        Some(topics) => topics.into_iter().map(topic_response).collect(),
        None => all_committed_offsets(&stored),
    };
    // Before version 2 only partitions have errors.
    let error = if version >= 2 { error } else { 0 };
    OffsetFetchResponse::default().with_topics(topics).with_error_code(error)
}

/// Handles OffsetDelete. Offsets of topics that the group subscribes to are not deleted.
pub(super) async fn delete_committed_offsets(
    broker: &Broker,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let out = OffsetDeleteResponse::default();
    if request.group_id.is_empty() {
        return out.with_error_code(ResponseError::InvalidGroupId.code());
    }
    let group = to_prefixed_string(&request.group_id);
    let subscribed = match broker.group_coordinator.subscribed_topics(&group).await {
        Ok(subscribed) => subscribed,
        Err(why) => return out.with_error_code(why.code()),
    };
    let image = broker.control_plane.metadata().image_for_clients();
    let mut to_delete = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let parts = topic.partitions.iter().map(|part| {
            let number = u32::try_from(part.partition_index).unwrap_or(u32::MAX);
            let code = if image.partition(&topic.name, number).is_none() {
                ResponseError::UnknownTopicOrPartition.code()
            } else if subscribed.as_ref().is_none_or(|names| names.contains(&**topic.name)) {
                ResponseError::GroupSubscribedToTopic.code()
            } else {
                to_delete.push((to_prefixed_string(&topic.name), number));
                0
            };
            OffsetDeleteResponsePartition::default()
                .with_partition_index(part.partition_index)
                .with_error_code(code)
        });
        let response = OffsetDeleteResponseTopic::default().with_name(topic.name.clone());
        topics.push(response.with_partitions(parts.collect()));
    }
    match broker.group_coordinator.delete_offsets(&group, to_delete).await {
        Ok(()) => out.with_topics(topics),
        Err(why) => out.with_error_code(why.code()),
    }
}
