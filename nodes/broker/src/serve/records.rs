//! The DeleteRecords handler. It advances a partition's log start offset, at most to the high
//! watermark (requested as -1). The response is sent once no replica that could become leader has
//! the deleted records, or when the request times out. After a timeout the local deletion stays in
//! effect, and the response has the minimum log start offset of the replicas (Kafka's low
//! watermark). An offset below the current log start offset counts as already deleted.

use std::sync::Arc;
use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use super::{PARTITION_OPEN_TIMEOUT, wait_for_leader_replica};
use crate::replica::Replica;
use crate::server::Broker;

/// The special offset that means the high watermark.
const HIGH_WATERMARK_SENTINEL: i64 = -1;

/// A replica and its new log start offset, which its followers may not have applied yet.
type LocalDeleteRecordsResult = Result<(Arc<Replica>, i64), ResponseError>;

/// Handles DeleteRecords.
pub(super) async fn delete_records(
    broker: &Broker,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let now = broker.host.now();
    let deadline = now + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    // Delete from all partitions before waiting, so that followers learn of all deletions together.
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for query in topic.partitions {
            let index = query.partition_index;
            let open_deadline = now + PARTITION_OPEN_TIMEOUT;
            let deletion =
                match wait_for_leader_replica(broker, &topic.name, index, open_deadline).await {
                    Ok(replica) => delete_local_records(replica, query.offset).await,
                    Err(code) => Err(code),
                };
            partitions.push((index, deletion));
        }
        topics.push((topic.name, partitions));
    }
    let mut responses = Vec::with_capacity(topics.len());
    for (name, partitions) in topics {
        let mut results = Vec::with_capacity(partitions.len());
        for (index, deletion) in partitions {
            results.push(
                wait_for_follower_deletion(deletion, deadline).await.with_partition_index(index),
            );
        }
        responses
            .push(DeleteRecordsTopicResult::default().with_name(name).with_partitions(results));
    }
    DeleteRecordsResponse::default().with_topics(responses)
}

/// Deletes the local records before `offset`.
async fn delete_local_records(replica: Arc<Replica>, offset: i64) -> LocalDeleteRecordsResult {
    let visible = replica.with_partition(|partition| partition.consumer_fetch_limit())?;
    let start = if offset == HIGH_WATERMARK_SENTINEL { visible } else { offset };
    if !(0..=visible).contains(&start) {
        return Err(ResponseError::OffsetOutOfRange);
    }
    match replica.log.advance_start_offset(start).await {
        Ok(()) => Ok((replica, start)),
        Err(_) => Err(ResponseError::KafkaStorageError),
    }
}

/// Waits for the followers to apply the deletion, and returns the partition's result.
async fn wait_for_follower_deletion(
    deletion: LocalDeleteRecordsResult,
    deadline: Mono,
) -> DeleteRecordsPartitionResult {
    let low = match deletion {
        Ok((replica, start)) => {
            replica.wait_for_low_watermark(start, deadline).await.map(|low| (low, start))
        }
        Err(code) => Err(code),
    };
    let out = DeleteRecordsPartitionResult::default();
    match low {
        Ok((low, start)) if low >= start => out.with_low_watermark(low),
        Ok((low, _)) => {
            out.with_low_watermark(low).with_error_code(ResponseError::RequestTimedOut.code())
        }
        Err(code) => out.with_low_watermark(-1).with_error_code(code.code()),
    }
}
