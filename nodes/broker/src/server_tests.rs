//! Tests of a complete broker on the real backend that check the error codes and messages in its
//! responses: new topics, oversized batches, unknown leader epochs, zstd with old protocol
//! versions, and unavailable coordinators.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::future::Future;

use bytes::Bytes;
use host::real::Machine;
use host::settings::Settings;
use host::{Member, Members};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest,
    FindCoordinatorRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest,
};

use super::*;
use crate::batch::{Codec, Record, encode_batch};
use crate::wire::{
    ProduceTopicBatches, ZeroCopyFetchRequest, ZeroCopyProduceRequest, str_bytes, topic_name,
};

#[path = "server_admin_tests.rs"]
mod admin;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a broker, runs `work` with a connection to it, and returns the result.
fn with_broker<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    name: &str,
    work: impl FnOnce(BrokerChannel) -> F + Send + 'static,
) -> T {
    with_broker_at(name, |host, addr| async move { work(connect(&host, &addr).await).await })
}

/// Connects to the broker as soon as it listens.
async fn connect(host: &Host, addr: &Addr) -> BrokerChannel {
    loop {
        match BrokerChannel::connect(host, &host.thread("test"), addr, "test", TEST_TIMEOUT).await {
            Ok(channel) => return channel,
            Err(_) => host.clock().sleep(Duration::from_millis(10)).await,
        }
    }
}

/// Like `with_broker`, for tests that open their own connections.
fn with_broker_at<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    name: &str,
    work: impl FnOnce(Host, Addr) -> F + Send + 'static,
) -> T {
    let dir = std::env::temp_dir().join(format!("wavetank-{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let free = [0; 2].map(|_| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [peer_addr, client_addr] = free.map(|at| Addr(at.local_addr().unwrap().to_string()));
    let all =
        vec![Member { id: 1, name: "n1".into(), peer_addr, client_addr: client_addr.clone() }];
    let members = Members { me: 1, all };
    let machine = Machine::builder("n1", dir.clone()).max_frame(100 << 20).start().unwrap();
    let mut config = Config::default();
    config.set("num_partitions", "1").unwrap();
    let host = machine.host();
    let running = members.clone();
    machine.host().thread("main").spawn("broker", async move {
        let _ = run(host, config, running).await;
    });
    let (tx, rx) = std::sync::mpsc::channel();
    let host = machine.host();
    machine.host().thread("test").spawn("test", async move {
        let _ = tx.send(work(host, client_addr).await);
    });
    let out = rx.recv_timeout(TEST_TIMEOUT).expect("the test should finish before the timeout");
    machine.shutdown();
    let _ = std::fs::remove_dir_all(dir);
    out
}

async fn create_topic(
    channel: &BrokerChannel,
    name: &str,
    partitions: i32,
    replication_factor: i16,
) -> (i16, String) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replication_factor);
    let request = CreateTopicsRequest::default().with_timeout_ms(10_000).with_topics(vec![topic]);
    let response = channel.call(4, &request).await.unwrap().topics.remove(0);
    (response.error_code, response.error_message.map(|why| why.to_string()).unwrap_or_default())
}

async fn send_produce(
    channel: &BrokerChannel,
    name: &str,
    batch: Bytes,
) -> PartitionProduceResponse {
    send_produce_with_version(9, channel, name, batch).await
}

async fn send_produce_with_version(
    version: i16,
    channel: &BrokerChannel,
    name: &str,
    batch: Bytes,
) -> PartitionProduceResponse {
    let topics = vec![ProduceTopicBatches { name: str_bytes(name), partitions: vec![(0, batch)] }];
    let produced = ZeroCopyProduceRequest { acks: -1, timeout_ms: 10_000, topics };
    let response = channel.call(version, &produced).await.unwrap();
    response.responses[0].partition_responses[0].clone()
}

fn single_record_batch(codec: Codec) -> Bytes {
    encode_batch(
        &[Record { value: Some(vec![b'v'; 100].into()), ..Record::default() }],
        codec,
        None,
    )
}

#[test]
fn new_topic_accepts_records_and_oversized_batch_keeps_connection_open() {
    with_broker("first", |channel| async move {
        for number in 0..10 {
            let name = format!("new-{number}");
            assert_eq!(create_topic(&channel, &name, 3, 1).await, (0, String::new()));
            assert_eq!(
                send_produce(&channel, &name, single_record_batch(Codec::None)).await.error_code,
                0,
                "{name}"
            );
        }
        // A 64 MiB batch with a matching length field.
        let mut long = vec![0; 64 << 20];
        long[8..12].copy_from_slice(&((64 << 20) - 12i32).to_be_bytes());
        long[16] = 2;
        let response = send_produce(&channel, "new-0", long.into()).await;
        assert_eq!((response.error_code, response.base_offset), (10, -1));
        let why = response.error_message.unwrap();
        assert!(why.contains("67108864") && why.contains("1048588"), "{why}");
        let response = send_produce(&channel, "new-0", single_record_batch(Codec::None)).await;
        assert_eq!(
            (response.error_code, response.base_offset),
            (0, 1),
            "the connection is still usable"
        );
    });
}

/// Produces one record and returns the error code and base offset.
async fn produce_one_record(channel: &BrokerChannel) -> (i16, i64) {
    let response = send_produce(channel, "t", single_record_batch(Codec::None)).await;
    (response.error_code, response.base_offset)
}

#[test]
fn recreated_topic_starts_empty() {
    with_broker("deleted", |channel| async move {
        for _ in 0..3 {
            assert_eq!(create_topic(&channel, "t", 2, 1).await, (0, String::new()));
            assert_eq!(
                [produce_one_record(&channel).await, produce_one_record(&channel).await],
                [(0, 0), (0, 1)]
            );
            let names = vec![topic_name("t")];
            let request = DeleteTopicsRequest::default().with_topic_names(names);
            let response = channel.call(5, &request.with_timeout_ms(10_000)).await.unwrap();
            assert_eq!(response.responses[0].error_code, 0);
            assert_eq!(produce_one_record(&channel).await, (3, -1), "UNKNOWN_TOPIC_OR_PARTITION");
        }
    });
}

#[test]
fn log_failure_includes_recovery_advice() {
    use std::io::ErrorKind::{InvalidData, StorageFull, Unsupported};
    let cases = [
        (
            InvalidData,
            3,
            "its end; if other brokers have replicas, start this broker with an empty directory",
        ),
        (InvalidData, 1, "its end; restore the file from a backup"),
        (StorageFull, 1, "its end; fix the disk"),
    ];
    for (kind, brokers, expected) in cases {
        let message = with_recovery_advice(&io::Error::new(kind, "its end"), brokers).to_string();
        assert!(message.starts_with(expected), "{message}");
    }
    let message = with_recovery_advice(&io::Error::new(Unsupported, "run that version"), 3);
    assert_eq!(message.to_string(), "run that version", "a version error gets no disk advice");
}

#[test]
fn create_topics_errors_explain_the_cause() {
    with_broker("texts", |channel| async move {
        create_topic(&channel, "t", 1, 1).await;
        let cases = [
            ("t", 1, 1, 36, "there is a topic `t` already"),
            ("a/b", 1, 1, 17, "invalid topic name `a/b`"),
            ("u", 1001, 1, 37, "1 to 1000 partitions"),
            ("u", 1, 2, 38, "replication factor 2 exceeds the number of brokers (1)"),
            ("u", 1, 0, 38, "the replication factor must be at least 1"),
        ];
        for (name, partitions, replication_factor, code, expected) in cases {
            let response = create_topic(&channel, name, partitions, replication_factor).await;
            assert!(response.0 == code && response.1.contains(expected), "{response:?}");
        }
    });
}

#[test]
fn unsupported_and_unknown_cases_match_kafka() {
    with_broker("codes", |channel| async move {
        create_topic(&channel, "t", 1, 1).await;
        send_produce(&channel, "t", single_record_batch(Codec::None)).await;
        // Produce versions before 7 must not send zstd batches.
        for (version, code) in [(6, 76), (7, 0)] {
            let response =
                send_produce_with_version(version, &channel, "t", single_record_batch(Codec::Zstd))
                    .await;
            assert_eq!(response.error_code, code, "version {version}");
        }

        // Query the end offset of the current epoch and of epochs that never existed.
        let mut ends = Vec::new();
        for epoch in [0, 1, 7, -1] {
            let part = OffsetForLeaderPartition::default().with_leader_epoch(epoch);
            let part = part.with_partition(0).with_current_leader_epoch(-1);
            let topic = OffsetForLeaderTopic::default().with_topic(topic_name("t"));
            let topics = vec![topic.with_partitions(vec![part])];
            let request = OffsetForLeaderEpochRequest::default().with_topics(topics);
            let response = channel.call(3, &request.with_replica_id((-1).into())).await.unwrap();
            let part = &response.topics[0].partitions[0];
            ends.push((part.error_code, part.leader_epoch, part.end_offset));
        }
        assert_eq!(ends, [(0, 0, 2), (0, -1, -1), (0, -1, -1), (0, -1, -1)]);

        // Fetch versions before 10 do not support zstd. They get only the batches before the first
        // zstd batch.
        let mut found = Vec::new();
        for (version, offset) in [(9, 0), (9, 1), (10, 1)] {
            let part = FetchPartition::default().with_fetch_offset(offset);
            let part = part.with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default().with_topic(topic_name("t"));
            let request = FetchRequest::default()
                .with_replica_id((-1).into())
                .with_max_bytes(1 << 20)
                .with_topics(vec![topic.with_partitions(vec![part])]);
            let response = channel.call(version, &ZeroCopyFetchRequest(request)).await.unwrap();
            let part = &response.topics[0].partitions[0];
            found.push((part.error_code, part.high_watermark, !part.records.is_empty()));
        }
        assert_eq!(found, [(0, 2, true), (76, -1, false), (0, 2, true)]);

        // This broker coordinates groups. A request for a transaction coordinator fails
        // immediately.
        let request = |kind: i8| {
            FindCoordinatorRequest::default().with_key(str_bytes("x")).with_key_type(kind)
        };
        let response = channel.call(2, &request(0)).await.unwrap();
        assert_eq!((response.error_code, response.node_id.0, &*response.host), (0, 1, "127.0.0.1"));
        for (version, code) in [(2, 53), (3, 35)] {
            let response = channel.call(version, &request(1)).await.unwrap();
            assert_eq!(response.error_code, code);
            assert!(response.error_message.unwrap().starts_with("transactions are not supported"));
        }
    });
}

#[test]
fn delete_records_is_limited_by_high_watermark() {
    with_broker("deletes", |channel| async move {
        create_topic(&channel, "t", 1, 1).await;
        for _ in 0..3 {
            send_produce(&channel, "t", single_record_batch(Codec::None)).await;
        }
        let mut results = Vec::new();
        // -1 means the high watermark.
        for offset in [2, 1, 4, -2, -1] {
            let part = DeleteRecordsPartition::default().with_offset(offset);
            let topic = DeleteRecordsTopic::default().with_name(topic_name("t"));
            let request = DeleteRecordsRequest::default().with_timeout_ms(10_000);
            let request = request.with_topics(vec![topic.with_partitions(vec![part])]);
            let response = channel.call(1, &request).await.unwrap();
            let part = &response.topics[0].partitions[0];
            results.push((part.error_code, part.low_watermark));
        }
        assert_eq!(results, [(0, 2), (0, 2), (1, -1), (1, -1), (0, 3)]);

        let part = ListOffsetsPartition::default().with_timestamp(-2);
        let topic = ListOffsetsTopic::default().with_name(topic_name("t"));
        let request = ListOffsetsRequest::default().with_replica_id((-1).into());
        let request = request.with_topics(vec![topic.with_partitions(vec![part])]);
        let response = channel.call(1, &request).await.unwrap();
        assert_eq!(response.topics[0].partitions[0].offset, 3);

        let next = send_produce(&channel, "t", single_record_batch(Codec::None)).await;
        assert_eq!((next.base_offset, next.log_start_offset), (3, 3));
        for (offset, code) in [(2, 1), (3, 0)] {
            let part = FetchPartition::default().with_fetch_offset(offset);
            let topic = FetchTopic::default().with_topic(topic_name("t"));
            let topic = topic.with_partitions(vec![part.with_partition_max_bytes(1 << 20)]);
            let request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
            let request = ZeroCopyFetchRequest(request.with_replica_id((-1).into()));
            let response = channel.call(9, &request).await.unwrap();
            assert_eq!(response.topics[0].partitions[0].error_code, code, "{offset}");
        }
    });
}
