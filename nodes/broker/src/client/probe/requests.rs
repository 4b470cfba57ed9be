//! Builds the scripts' requests about topics. The brokers' timeouts outlast the client's, so a
//! request that the broker forgets to complete gets no response.

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, DeleteRecordsRequest, FetchRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest, TopicName,
};

use super::log::ScriptedBatch;

pub(super) const BROKER_TIMEOUT_MS: i32 = 600_000;
pub(super) const ACKS_ALL: i16 = -1;
/// The leader epoch of a request that is not to be fenced.
pub(super) const ANY_EPOCH: i32 = -1;

pub(super) fn to_broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Assigns every partition to `replicas`.
pub(super) fn create_topic(
    name: &TopicName,
    replicas: &[i32],
    partition_count: i32,
) -> CreateTopicsRequest {
    let assignments = (0..partition_count).map(|partition| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition)
            .with_broker_ids(to_broker_ids(replicas))
    });
    let topic = CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(BROKER_TIMEOUT_MS)
}

/// `batches` pairs each batch with its partition.
pub(super) fn produce(
    name: &TopicName,
    acks: i16,
    batches: &[(i32, &ScriptedBatch)],
) -> ProduceRequest {
    let partitions = batches.iter().map(|(partition, batch)| {
        PartitionProduceData::default()
            .with_index(*partition)
            .with_records(Some(batch.bytes.clone()))
    });
    let topic = TopicProduceData::default()
        .with_name(name.clone())
        .with_partition_data(partitions.collect());
    // The timeout applies only to replication.
    let timeout_ms = if acks == ACKS_ALL { BROKER_TIMEOUT_MS } else { 0 };
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(timeout_ms)
        .with_topic_data(vec![topic])
}

/// Fetches from each partition and offset in `positions`, and waits for `min_bytes`.
pub(super) fn fetch(name: &TopicName, positions: &[(i32, i64)], min_bytes: usize) -> FetchRequest {
    let partitions = positions.iter().map(|&(partition, offset)| {
        FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20)
    });
    let topic =
        FetchTopic::default().with_topic(name.clone()).with_partitions(partitions.collect());
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_min_bytes(min_bytes as i32)
        .with_max_wait_ms(BROKER_TIMEOUT_MS)
        .with_topics(vec![topic])
}

pub(super) fn list_offsets(
    name: &TopicName,
    partition: i32,
    timestamp: i64,
    current_epoch: i32,
) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_timestamp(timestamp)
        .with_current_leader_epoch(current_epoch);
    let topic =
        ListOffsetsTopic::default().with_name(name.clone()).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic])
}

/// Asks for the end offset of `epoch` in partition 0.
pub(super) fn epoch_end(
    name: &TopicName,
    epoch: i32,
    current_epoch: i32,
) -> OffsetForLeaderEpochRequest {
    let partition = OffsetForLeaderPartition::default()
        .with_leader_epoch(epoch)
        .with_current_leader_epoch(current_epoch);
    let topic =
        OffsetForLeaderTopic::default().with_topic(name.clone()).with_partitions(vec![partition]);
    OffsetForLeaderEpochRequest::default().with_topics(vec![topic])
}

/// Deletes the records before `offset` in partition 0.
pub(super) fn delete_records(name: &TopicName, offset: i64) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic =
        DeleteRecordsTopic::default().with_name(name.clone()).with_partitions(vec![partition]);
    DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(BROKER_TIMEOUT_MS)
}
