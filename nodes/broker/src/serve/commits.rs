//! Handlers for committed offsets: OffsetCommit, OffsetFetch and OffsetDelete. A commit must name
//! existing partitions, and each partition gets its own error code.
//!
//! Not supported: the per-commit retention time that clients could set before Kafka 2.1 (all groups
//! have the same retention), and `require_stable` (there are no transactions).

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse, TopicName,
};

use super::groups::label;
use crate::coding::Label;
use crate::groups::entry::Offset;
use crate::groups::group::Who;
use crate::groups::ledger::{Kept, Reached};
use crate::server::Broker;
use crate::wire::{text, topic_name};

/// The maximum size of a commit's metadata string, in bytes (Kafka's `offset.metadata.max.bytes`).
const MAX_NOTE: usize = 4096;

/// Handles OffsetCommit.
pub(super) async fn commit(broker: &Broker, asked: OffsetCommitRequest) -> OffsetCommitResponse {
    let image = broker.control.metadata().whole();
    let mut offsets = Vec::new();
    let mut topics = Vec::with_capacity(asked.topics.len());
    for topic in &asked.topics {
        let told = topic.partitions.iter().map(|part| {
            let number = u32::try_from(part.partition_index).unwrap_or(u32::MAX);
            let note = part.committed_metadata.as_deref().unwrap_or_default();
            let error = if image.partition(&topic.name, number).is_none() {
                Some(Kafka::UnknownTopicOrPartition)
            } else if note.len() > MAX_NOTE {
                Some(Kafka::OffsetMetadataTooLarge)
            } else if part.committed_offset < 0 {
                Some(Kafka::OffsetOutOfRange)
            } else {
                offsets.push(Offset {
                    topic: label(&topic.name),
                    partition: number,
                    offset: part.committed_offset,
                    epoch: (part.committed_leader_epoch.max(-1) + 1) as u32,
                    note: Label::from(note),
                });
                None
            };
            (part.partition_index, error)
        });
        topics.push((topic.name.clone(), told.collect::<Vec<_>>()));
    }
    let instance = asked.group_instance_id.as_ref().map(label);
    let who = Who { id: label(&asked.member_id), instance };
    let by = (&who, asked.generation_id_or_member_epoch);
    let committed = match offsets.is_empty() {
        true => Ok(()),
        false => broker.groups.commit(&label(&asked.group_id), by, offsets).await,
    };
    let whole = committed.err();
    let topics = topics.into_iter().map(|(name, parts)| {
        let parts = parts.into_iter().map(|(index, error)| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(error.or(whole).map_or(0, |error| error.code()))
        });
        OffsetCommitResponseTopic::default().with_name(name).with_partitions(parts.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn partition(index: i32, reached: Option<&Reached>, error: i16) -> OffsetFetchResponsePartition {
    let (offset, epoch) = reached.map_or((-1, -1), |reached| (reached.offset, reached.epoch));
    let note = reached.map_or("", |reached| &*reached.note);
    OffsetFetchResponsePartition::default()
        .with_partition_index(index)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(Some(text(note)))
        .with_error_code(error)
}

/// Returns all of a group's committed offsets, by topic.
fn all(kept: &Kept) -> Vec<OffsetFetchResponseTopic> {
    let mut topics: Vec<OffsetFetchResponseTopic> = Vec::new();
    for ((topic, index), reached) in &kept.offsets {
        let part = partition(*index as i32, Some(reached), 0);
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
pub(super) async fn reached(
    broker: &Broker,
    asked: OffsetFetchRequest,
    version: i16,
) -> OffsetFetchResponse {
    let found = broker.groups.reached(&label(&asked.group_id)).await;
    let ahead = broker.control.plants().offset_one_ahead;
    let (kept, error) = match found {
        Ok(kept) => {
            let mut kept = kept.unwrap_or_default();
            kept.offsets.values_mut().for_each(|reached| reached.offset += i64::from(ahead));
            (kept, 0)
        }
        Err(why) => (Kept::default(), why.code()),
    };
    let one = |OffsetFetchRequestTopic { name, partition_indexes, .. }: OffsetFetchRequestTopic| {
        let topic = label(&name);
        let parts = partition_indexes.into_iter().map(|index| {
            let number = u32::try_from(index).unwrap_or(u32::MAX);
            partition(index, kept.offsets.get(&(topic.clone(), number)), error)
        });
        OffsetFetchResponseTopic::default().with_name(name).with_partitions(parts.collect())
    };
    let topics = match asked.topics {
        Some(topics) => topics.into_iter().map(one).collect(),
        None => all(&kept),
    };
    // Before version 2 only partitions have errors.
    let error = if version >= 2 { error } else { 0 };
    OffsetFetchResponse::default().with_topics(topics).with_error_code(error)
}

/// Handles OffsetDelete. Offsets of topics that the group subscribes to are not deleted.
pub(super) async fn forget(broker: &Broker, asked: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let out = OffsetDeleteResponse::default();
    let group = label(&asked.group_id);
    let subscribed = match broker.groups.subscribed(&group).await {
        Ok(subscribed) => subscribed,
        Err(why) => return out.with_error_code(why.code()),
    };
    let is_read = |topic: &TopicName| subscribed.iter().any(|name| **name == ***topic);
    let topics = asked.topics.iter();
    let free = topics.clone().filter(|topic| !is_read(&topic.name));
    let places = free.flat_map(|topic| {
        let number = |index: i32| u32::try_from(index).unwrap_or(u32::MAX);
        topic.partitions.iter().map(move |part| (label(&topic.name), number(part.partition_index)))
    });
    let forgotten = broker.groups.forget(&group, places.collect()).await;
    let topics = topics.map(|topic| {
        let read = is_read(&topic.name).then_some(Kafka::GroupSubscribedToTopic);
        let code = read.or(forgotten.err()).map_or(0, |error| error.code());
        let parts = topic.partitions.iter().map(|part| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(part.partition_index)
                .with_error_code(code)
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(parts.collect())
    });
    out.with_topics(topics.collect())
}
