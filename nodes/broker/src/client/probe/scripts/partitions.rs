//! Changes to topics, and requests that rest on stale metadata: a wrong leader epoch (KIP-320), a
//! wrong leader, or a deleted topic.

use std::time::Duration;

use kafka_protocol::ResponseError::{
    self, FencedLeaderEpoch, InvalidPartitions, InvalidReplicaAssignment, NotLeaderOrFollower,
    TopicAlreadyExists, UnknownLeaderEpoch, UnknownTopicOrPartition,
};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, DescribeConfigsRequest, FetchRequest, IncrementalAlterConfigsRequest,
    ListOffsetsRequest,
};

use crate::client::probe::conversation::{Conversation, Expected, Outcome, SUCCESS};
use crate::client::probe::log::ScriptedBatch;
use crate::client::probe::requests::{self, BROKER_TIMEOUT_MS, to_broker_ids};
use crate::client::probe::topic::{TopicModel, sample_replicas};
use crate::client::requests::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use crate::wire::{str_bytes, topic_name};

/// The resource type of a topic in requests about configs.
const TOPIC_RESOURCE: i8 = 2;

/// Requires that Fetch, ListOffsets and OffsetForLeaderEpoch fail if they carry `epoch`.
async fn expect_reads_fail(topic: &TopicModel, epoch: i32, error: ResponseError) -> Outcome {
    let talk = &topic.broker.talk;
    let mut fetch = requests::fetch(&topic.name, &[(0, 0)], 1);
    fetch.topics[0].partitions[0].current_leader_epoch = epoch;
    // From version 11 on, Kafka's followers serve consumers too (KIP-392).
    let newest = if error == NotLeaderOrFollower { 10 } else { i16::MAX };
    topic.expect_fetch_error(talk.version::<FetchRequest>(9).min(newest), &fetch, error).await?;

    let timestamp = talk.pick(&[EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, 0]);
    let list = requests::list_offsets(&topic.name, 0, timestamp, epoch);
    let response = topic.broker.call_in(talk.version::<ListOffsetsRequest>(4), &list).await?;
    let result = talk.only(talk.only(response.topics)?.partitions)?;
    talk.expect_code(result.error_code, Some(error))?;
    talk.expect_eq("offset", result.offset, -1)?;

    let response = topic.broker.call(&requests::epoch_end(&topic.name, epoch, epoch)).await?;
    let result = talk.only(talk.only(response.topics)?.partitions)?;
    talk.expect_code(result.error_code, Some(error))?;
    talk.expect_eq("end offset", result.end_offset, -1)
}

/// Requires that the leader serves partition 0 only in its current epoch.
pub(super) async fn expect_other_epochs_fail(topic: &TopicModel) -> Outcome {
    let talk = &topic.broker.talk;
    let epoch = topic.epochs[0];
    talk.rule("a request with another leader epoch is rejected");
    expect_reads_fail(topic, epoch + 1, UnknownLeaderEpoch).await?;
    if epoch > 0 {
        expect_reads_fail(topic, talk.pick(&[0, epoch - 1]), FencedLeaderEpoch).await?;
    }
    Ok(())
}

pub(super) async fn stale_metadata(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    topic.append_samples(0, 2).await?;
    let epoch = topic.epochs[0];
    expect_other_epochs_fail(&topic).await?;

    talk.rule("a request to a broker that is not the leader changes nothing");
    if let Some(other) = talk.broker_ids().into_iter().find(|id| *id != topic.broker.broker_id) {
        let mut misdirected = topic.via(other).await?;
        // Produce comes first, because it waits until that broker knows the topic.
        misdirected
            .expect_no_append(&ScriptedBatch::sample(talk, None), Err(NotLeaderOrFollower))
            .await?;
        misdirected.delete_records(talk.pick(&[-1, 1]), Some(NotLeaderOrFollower)).await?;
        expect_reads_fail(&misdirected, epoch, NotLeaderOrFollower).await?;
    }
    topic.verify().await?;

    talk.rule("a fetch diverges only if its offset is past the end of its last epoch");
    let end = topic.logs[0].end;
    let mut request = requests::fetch(&topic.name, &[(0, talk.pick(&[0, 1, end]))], 0);
    request.topics[0].partitions[0].current_leader_epoch = epoch;
    request.topics[0].partitions[0].last_fetched_epoch = epoch;
    topic.fetch(12, &request).await?;
    request.topics[0].partitions[0].fetch_offset = end + 1;
    let response = topic.broker.call_in(12, &request.with_min_bytes(1)).await?;
    let diverging = talk.only(talk.only(response.responses)?.partitions)?.diverging_epoch;
    talk.expect_eq(
        "diverging epoch and offset",
        (diverging.epoch, diverging.end_offset),
        (epoch, end),
    )?;
    topic.delete().await
}

pub(super) async fn deleted_topic(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    let mut sequence = topic.new_producer().await?;
    let (batch, _) = topic.append_next(&mut sequence).await?;

    talk.rule("deleting a topic fails its waiting fetches");
    let request = requests::fetch(&topic.name, &[(0, topic.logs[0].end)], 1);
    let waiting = topic.broker.another().await?.start(talk.version::<FetchRequest>(0), request);
    talk.let_requests_arrive().await;
    topic.delete().await?;
    let result = talk.only(talk.only(waiting.response().await?.responses)?.partitions)?;
    talk.expect_code(result.error_code, Some(UnknownTopicOrPartition))?;

    talk.rule("a request for a deleted topic is rejected");
    match talk.below(3) {
        0 => topic.expect_no_append(&batch, Err(UnknownTopicOrPartition)).await?,
        1 => topic.delete_records(-1, Some(UnknownTopicOrPartition)).await?,
        _ => expect_reads_fail(&topic, topic.epochs[0], UnknownTopicOrPartition).await?,
    }

    let mut topic = TopicModel::create_on(talk, &topic.replicas, 1).await?;
    talk.rule("a recreated topic has neither the old records nor the old producers");
    topic.append(0, &batch).await?;
    topic.verify().await?;
    topic.delete().await
}

pub(super) async fn topic_changes(talk: &Conversation) -> Outcome {
    let mut topic = TopicModel::create(talk, 1).await?;
    let replicas = topic.replicas.clone();
    topic.append_samples(0, 1).await?;

    talk.rule("a request that is invalid, or only validated, leaves a topic unchanged");
    let again = topic.broker.call(&requests::create_topic(&topic.name, &replicas, 2)).await?;
    talk.expect_code(talk.only(again.topics)?.error_code, Some(TopicAlreadyExists))?;
    grow(&topic, growth_request(&topic, 1, None), Some(InvalidPartitions)).await?;
    let invalid = talk.pick::<&[i32]>(&[&[replicas[0]; 2], &[1000], &[]]).to_vec();
    grow(&topic, growth_request(&topic, 2, Some(&invalid)), Some(InvalidReplicaAssignment)).await?;
    grow(&topic, growth_request(&topic, 3, Some(&replicas)), Some(InvalidReplicaAssignment))
        .await?;
    grow(&topic, growth_request(&topic, 2, None).with_validate_only(true), SUCCESS).await?;
    topic.expect_partitions(1).await?;

    talk.rule("CreatePartitions adds empty partitions on the assigned replicas");
    grow(&topic, growth_request(&topic, 2, Some(&replicas)), SUCCESS).await?;
    topic.expect_partitions(2).await?;

    talk.rule("a full ISR satisfies every `min.insync.replicas` up to its size");
    set_min_isr(&topic, 1 + talk.below(replicas.len())).await?;
    topic.append_samples(1, 2).await?;
    topic.verify().await?;

    talk.rule("added partitions have the topic's replication factor");
    grow(&topic, growth_request(&topic, 3, None), SUCCESS).await?;
    let factors = topic.metadata().await?.iter().map(|it| it.replica_nodes.len()).collect();
    talk.expect_eq("replication factors", factors, vec![replicas.len(); 3])?;
    topic.delete().await
}

/// Asks for `count` partitions in all. `replicas` assigns one new partition.
fn growth_request(
    topic: &TopicModel,
    count: i32,
    replicas: Option<&[i32]>,
) -> CreatePartitionsRequest {
    let assign = |replicas| {
        vec![CreatePartitionsAssignment::default().with_broker_ids(to_broker_ids(replicas))]
    };
    let grown = CreatePartitionsTopic::default()
        .with_name(topic.name.clone())
        .with_count(count)
        .with_assignments(replicas.map(assign));
    CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(BROKER_TIMEOUT_MS)
}

async fn grow(topic: &TopicModel, request: CreatePartitionsRequest, expected: Expected) -> Outcome {
    let talk = &topic.broker.talk;
    talk.expect_code(talk.only(topic.broker.call(&request).await?.results)?.error_code, expected)
}

async fn set_min_isr(topic: &TopicModel, min_isr: usize) -> Outcome {
    let talk = &topic.broker.talk;
    let key = str_bytes("min.insync.replicas");
    let value = Some(str_bytes(&min_isr.to_string()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(topic.name.0.clone())
        .with_configs(vec![
            AlterableConfig::default().with_name(key.clone()).with_value(value.clone()),
        ]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    talk.expect_code(talk.only(topic.broker.call(&alter).await?.responses)?.error_code, SUCCESS)?;
    // Brokers apply the change asynchronously.
    talk.sleep(talk.tolerance()).await;
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(topic.name.0.clone())
        .with_configuration_keys(Some(vec![key]));
    let described = topic
        .broker
        .call(&DescribeConfigsRequest::default().with_resources(vec![resource]))
        .await?;
    talk.expect_eq("value", talk.only(talk.only(described.results)?.configs)?.value, value)
}

pub(super) async fn segments_by_time(talk: &Conversation) -> Outcome {
    let mut create = requests::create_topic(&topic_name(talk.subject()), &sample_replicas(talk), 1);
    let setting = CreatableTopicConfig::default().with_name(str_bytes("segment.ms"));
    create.topics[0].configs.push(setting.with_value(Some(str_bytes("5"))));
    let mut topic = TopicModel::create_with(talk, &create).await?;
    talk.rule("records and producer state outlive the segments that `segment.ms` closes");
    let mut sequence = topic.new_producer().await?;
    let mut batches = Vec::new();
    for _ in 0..4 {
        batches.push(topic.append_next(&mut sequence).await?);
        talk.sleep(Duration::from_millis(talk.pick(&[1, 20]))).await;
    }
    for (batch, base_offset) in batches {
        topic.expect_no_append(&batch, Ok(base_offset)).await?;
        topic.delete_records(base_offset, SUCCESS).await?;
        // A fetch may stop at the end of a segment, so only its first batch is certain.
        let mut fetch = requests::fetch(&topic.name, &[(0, base_offset)], 1);
        fetch.topics[0].partitions[0].partition_max_bytes = 1;
        topic.fetch(0, &fetch).await?;
    }
    topic.delete().await
}
