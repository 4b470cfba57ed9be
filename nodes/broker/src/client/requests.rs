//! Builds a client's Kafka requests and extracts the needed fields from the responses: Produce,
//! Fetch, ListOffsets, Metadata, CreateTopics and InitProducerId. Each uses one version that this
//! broker serves.
//!
//! Not supported: unused response fields, and other request versions for other brokers.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::Addr;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use kafka_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::MetadataResponse;
use kafka_protocol::messages::{BrokerId, ProducerId};

use super::FetchOptions;
use crate::PartitionId;
use crate::channel::BrokerChannel;
use crate::wire::{
    FetchedPartition, ProduceTopicBatches, ZeroCopyFetchRequest, ZeroCopyProduceRequest, str_bytes,
    topic_name,
};

/// Per-partition results: partition, error code and offset.
pub(crate) type PartitionOffsetResults = Vec<(PartitionId, i16, i64)>;

pub(super) fn to_millis_i32(d: Duration) -> i32 {
    i32::try_from(d.as_millis()).unwrap_or(i32::MAX)
}

/// A topic's name and its items, each with a partition index.
type TopicItems<T> = (Arc<str>, Vec<(i32, T)>);

/// Groups per-partition items by topic. Items of the same topic need not be adjacent.
pub(super) fn group_by_topic<T>(
    all: impl IntoIterator<Item = (PartitionId, T)>,
) -> Vec<TopicItems<T>> {
    let mut topics: Vec<TopicItems<T>> = Vec::with_capacity(1);
    for (partition_id, item) in all {
        let entry = (partition_id.partition as i32, item);
        match topics.iter_mut().find(|(name, _)| *name == partition_id.topic) {
            Some((_, items)) => items.push(entry),
            None => topics.push((partition_id.topic, vec![entry])),
        }
    }
    topics
}

/// Pairs each per-partition item of a topic's response with its partition.
pub(super) fn with_partition_ids<T, I: Fn(&T) -> i32>(
    topic: &str,
    all: Vec<T>,
    index: I,
) -> impl Iterator<Item = (PartitionId, T)> + use<T, I> {
    let topic: Arc<str> = topic.into();
    let partition_id =
        move |item: &T| PartitionId { topic: topic.clone(), partition: index(item) as u32 };
    all.into_iter().map(move |item| (partition_id(&item), item))
}

fn build_produce_request(
    acks: i16,
    timeout: Duration,
    batches: Vec<(PartitionId, Bytes)>,
) -> ZeroCopyProduceRequest {
    let topics = group_by_topic(batches).into_iter();
    let topics =
        topics.map(|(name, partitions)| ProduceTopicBatches { name: str_bytes(&name), partitions });
    ZeroCopyProduceRequest { acks, timeout_ms: to_millis_i32(timeout), topics: topics.collect() }
}

/// Sends one batch per partition and returns the result for each partition in the response.
pub(crate) fn produce(
    channel: &BrokerChannel,
    acks: i16,
    timeout: Duration,
    batches: Vec<(PartitionId, Bytes)>,
) -> impl Future<Output = io::Result<PartitionOffsetResults>> + Send + use<> {
    let channel = channel.clone();
    let request = build_produce_request(acks, timeout, batches);
    async move {
        let response = channel.call(9, &request).await?;
        drop(channel);
        let topics = response.responses.into_iter();
        let stored =
            topics.flat_map(|t| with_partition_ids(&t.name, t.partition_responses, |p| p.index));
        Ok(stored.map(|(partition_id, p)| (partition_id, p.error_code, p.base_offset)).collect())
    }
}

/// Sends batches with acks = 0, which gets no response.
pub(crate) async fn produce_without_acks(
    channel: &BrokerChannel,
    batches: Vec<(PartitionId, Bytes)>,
) -> io::Result<()> {
    channel.send_one_way(9, &build_produce_request(0, Duration::ZERO, batches)).await
}

/// The cluster metadata from one response.
pub(crate) struct ClusterMetadata {
    pub(crate) brokers: BTreeMap<i32, Addr>,
    pub(crate) leaders: BTreeMap<Arc<str>, Vec<Option<i32>>>,
    /// Whether a requested topic or one of its leaders is missing.
    pub(crate) is_incomplete: bool,
}

/// Requests the brokers and the partition leaders of `topics`.
pub(crate) async fn request_metadata(
    channel: BrokerChannel,
    topics: Vec<Arc<str>>,
) -> io::Result<ClusterMetadata> {
    let named =
        |topic: &Arc<str>| MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.iter().map(named).collect()))
        .with_allow_auto_topic_creation(false);
    Ok(parse_metadata(channel.call(9, &request).await?, &topics))
}

fn parse_metadata(response: MetadataResponse, topics: &[Arc<str>]) -> ClusterMetadata {
    let brokers = response.brokers.iter();
    let brokers = brokers.map(|b| (b.node_id.0, Addr(format!("{}:{}", b.host, b.port)))).collect();
    let mut leaders = BTreeMap::new();
    let mut is_incomplete = false;
    for topic in response.topics {
        let Some(name) = topic.name.filter(|_| topic.error_code == 0) else { continue };
        let mut partition_leaders = vec![None; topic.partitions.len()];
        for partition in &topic.partitions {
            let leader = (partition.leader_id.0 >= 0).then_some(partition.leader_id.0);
            is_incomplete |= leader.is_none();
            if let Some(slot) = partition_leaders.get_mut(partition.partition_index as usize) {
                *slot = leader;
            }
        }
        leaders.insert(Arc::from(name.as_str()), partition_leaders);
    }
    is_incomplete |= topics.iter().any(|topic| !leaders.contains_key(topic));
    ClusterMetadata { brokers, leaders, is_incomplete }
}

/// Creates a topic and returns Kafka's error code.
pub(crate) async fn create_topic(
    channel: BrokerChannel,
    topic: &str,
    partitions: u32,
    replicas: i16,
    within: Duration,
) -> io::Result<i16> {
    let new_topic = CreatableTopic::default()
        .with_name(topic_name(topic))
        .with_num_partitions(partitions as i32)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![new_topic])
        .with_timeout_ms(to_millis_i32(within));
    let response = channel.call(4, &request).await?;
    let code = response.topics.first().map(|t| t.error_code);
    code.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Requests a producer id and epoch. The inner error is Kafka's error code.
pub(crate) async fn init_producer_id(
    channel: BrokerChannel,
) -> io::Result<Result<(i64, i16), i16>> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(0)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let response = channel.call(4, &request).await?;
    Ok(match response.error_code {
        0 => Ok((response.producer_id.0, response.producer_epoch)),
        code => Err(code),
    })
}

/// The special ListOffsets timestamp for the log start offset.
pub(crate) const EARLIEST_TIMESTAMP: i64 = -2;
/// The special ListOffsets timestamp for the end offset.
pub(crate) const LATEST_TIMESTAMP: i64 = -1;

/// Looks up offsets by timestamp, `EARLIEST_TIMESTAMP` or `LATEST_TIMESTAMP`. Returns the
/// partition, error code and offset for each.
pub(crate) async fn list_offsets(
    channel: BrokerChannel,
    wanted: Vec<(PartitionId, i64)>,
) -> io::Result<PartitionOffsetResults> {
    let topics = group_by_topic(wanted).into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, time)| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_current_leader_epoch(-1)
                .with_timestamp(time)
        });
        ListOffsetsTopic::default()
            .with_name(topic_name(&name))
            .with_partitions(partitions.collect())
    });
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
    let response = channel.call(6, &request).await?;
    let topics = response.topics.into_iter();
    let found =
        topics.flat_map(|t| with_partition_ids(&t.name, t.partitions, |p| p.partition_index));
    Ok(found.map(|(partition_id, p)| (partition_id, p.error_code, p.offset)).collect())
}

/// Fetches each partition from the given offset.
pub(crate) async fn fetch(
    channel: BrokerChannel,
    from: Vec<(PartitionId, i64)>,
    options: FetchOptions,
) -> io::Result<Vec<(PartitionId, FetchedPartition)>> {
    let bytes = |n: u64| i32::try_from(n).unwrap_or(i32::MAX);
    let topics = group_by_topic(from).into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, offset)| {
            FetchPartition::default()
                .with_partition(index)
                .with_current_leader_epoch(-1)
                .with_fetch_offset(offset)
                .with_last_fetched_epoch(-1)
                .with_log_start_offset(-1)
                .with_partition_max_bytes(bytes(options.max_bytes))
        });
        FetchTopic::default().with_topic(topic_name(&name)).with_partitions(partitions.collect())
    });
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(to_millis_i32(options.wait))
        .with_min_bytes(bytes(options.min_bytes))
        .with_max_bytes(bytes(options.max_bytes))
        .with_session_id(0)
        .with_session_epoch(-1)
        .with_topics(topics.collect());
    let response = channel.call(12, &ZeroCopyFetchRequest(request)).await?;
    if response.error_code != 0 {
        return Err(io::Error::other(format!(
            "the broker rejected the fetch with error code {}",
            response.error_code
        )));
    }
    let mut fetched =
        Vec::with_capacity(response.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in response.topics {
        fetched.extend(with_partition_ids(&topic.name, topic.partitions, |part| part.partition));
    }
    Ok(fetched)
}
