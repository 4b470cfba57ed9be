//! Handlers for ListOffsets and OffsetForLeaderEpoch. They return the log start offset, the high
//! watermark, the offset for a timestamp, or the end offset of a leader epoch. A new leader that
//! cannot expose its high watermark yet returns an error. A partition that is repeated in a request
//! is rejected, because timestamp lookups read the log.
//!
//! Not supported: the max-timestamp query, and isolation levels (there are no transactions).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{ListOffsetsResponse, OffsetForLeaderEpochResponse};

use super::{PARTITION_OPEN_TIMEOUT, find_replica, wait_for_leader_replica};
use crate::replica::Replica;
use crate::server::Broker;

/// The special timestamp that requests the high watermark.
const LATEST_TIMESTAMP: i64 = -1;
/// The special timestamp that requests the log start offset.
const EARLIEST_TIMESTAMP: i64 = -2;

/// Handles ListOffsets.
pub(super) async fn list_offsets(
    broker: &Broker,
    request: ListOffsetsRequest,
    version: i16,
) -> ListOffsetsResponse {
    let follower = request.replica_id.0 >= 0;
    let open_deadline = broker.host.now() + PARTITION_OPEN_TIMEOUT;
    let mut seen = BTreeSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for query in topic.partitions {
            let out = ListOffsetsPartitionResponse::default()
                .with_partition_index(query.partition_index)
                .with_timestamp(-1)
                .with_offset(-1)
                .with_leader_epoch(-1);
            let index = query.partition_index;
            let found = match seen.insert((topic.name.clone(), index)) {
                false => Err(ResponseError::InvalidRequest),
                true => {
                    match wait_for_leader_replica(broker, &topic.name, index, open_deadline).await {
                        Ok(replica) => lookup_offset(&replica, &query, follower).await,
                        Err(code) => Err(code),
                    }
                }
            };
            partitions.push(match found {
                Ok((time, offset, epoch)) => {
                    // Before version 4, the response has no leader epoch.
                    let epoch = if version >= 4 { epoch } else { -1 };
                    out.with_timestamp(time).with_offset(offset).with_leader_epoch(epoch)
                }
                // `OFFSET_NOT_AVAILABLE` does not exist before version 5.
                Err(ResponseError::OffsetNotAvailable) if version < 5 => {
                    out.with_error_code(ResponseError::LeaderNotAvailable.code())
                }
                Err(code) => out.with_error_code(code.code()),
            });
        }
        let response = ListOffsetsTopicResponse::default().with_name(topic.name);
        topics.push(response.with_partitions(partitions));
    }
    ListOffsetsResponse::default().with_topics(topics)
}

/// Returns the timestamp, offset and leader epoch for one partition's query.
async fn lookup_offset(
    replica: &Replica,
    query: &ListOffsetsPartition,
    follower: bool,
) -> Result<(i64, i64, i32), ResponseError> {
    let (visible, epoch) = replica.with_partition(|partition| {
        partition.check_leader_epoch(query.current_leader_epoch)?;
        let visible = match follower {
            true => Ok(replica.log.end_offset()),
            false => partition.consumer_fetch_limit(),
        };
        Ok((visible, partition.leader_epoch()))
    })?;
    match query.timestamp {
        EARLIEST_TIMESTAMP => {
            let start = replica.log.start_offset();
            Ok((-1, start, replica.log.epoch_at(start)))
        }
        LATEST_TIMESTAMP => Ok((-1, visible?, epoch)),
        time if time < 0 => Err(ResponseError::UnsupportedVersion),
        time => {
            let visible = visible?;
            let found = replica.log.offset_for_time(time).await;
            match found.map_err(|_| ResponseError::KafkaStorageError)? {
                Some((time, offset)) if offset < visible => {
                    Ok((time, offset, replica.log.epoch_at(offset)))
                }
                _ => Ok((-1, -1, -1)),
            }
        }
    }
}

/// Handles OffsetForLeaderEpoch.
pub(super) fn offsets_for_leader_epoch(
    broker: &Broker,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let ends = topic.partitions.iter().map(|query| {
            let out = EpochEndOffset::default()
                .with_partition(query.partition)
                .with_leader_epoch(-1)
                .with_end_offset(-1);
            let found = find_replica(broker, &topic.topic, query.partition).and_then(|replica| {
                let current = replica.with_partition(|partition| {
                    partition.check_leader_epoch(query.current_leader_epoch)?;
                    Ok(partition.leader_epoch())
                })?;
                Ok(match query.leader_epoch {
                    epoch if epoch == current => (current, replica.log.end_offset()),
                    // The epoch is undefined or has not started yet.
                    epoch if epoch < 0 || epoch > current => (-1, -1),
                    epoch => replica.log.end_of_epoch(epoch),
                })
            });
            match found {
                Ok((epoch, end)) => out.with_leader_epoch(epoch).with_end_offset(end),
                Err(code) => out.with_error_code(code.code()),
            }
        });
        let partitions = ends.collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}
