//! Tests of group administration and replica assignments against a complete broker. The expected
//! codes are those of Kafka's `GroupCoordinatorService`, `KafkaApis` and
//! `ReplicationControlManager`.

use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest,
};

use super::*;
use crate::groups::store::MAX_GROUPS;

fn group_id(name: &str) -> GroupId {
    GroupId(str_bytes(name))
}

/// A first JoinGroup with a subscription to the topic `t`. The initial rebalance delay is limited
/// to `rebalance_ms`.
fn join_request(group: &str, protocol_type: &str, rebalance_ms: i32) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(str_bytes("range"))
        .with_metadata(Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t"));
    JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_session_timeout_ms(60_000)
        .with_rebalance_timeout_ms(rebalance_ms)
        .with_protocol_type(str_bytes(protocol_type))
        .with_protocols(vec![protocol])
}

/// Commits an offset of partition 0 as a non-member.
async fn commit(channel: &BrokerChannel, group: &str, topic: &str, offset: i64) -> i16 {
    let part = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(str_bytes("note")));
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic));
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_topics(vec![topic.with_partitions(vec![part])]);
    channel.call(7, &request).await.unwrap().topics[0].partitions[0].error_code
}

/// Returns all committed offsets of a group, with their metadata.
async fn committed(channel: &BrokerChannel, group: &str) -> Vec<(i64, String)> {
    let request = OffsetFetchRequest::default().with_group_id(group_id(group)).with_topics(None);
    let response = channel.call(5, &request).await.unwrap();
    let parts = response.topics.into_iter().flat_map(|topic| topic.partitions);
    parts.map(|part| (part.committed_offset, part.metadata.unwrap().to_string())).collect()
}

/// Sends OffsetDelete. Returns the group's error code, and the partition's if there is one.
async fn delete_offset(
    channel: &BrokerChannel,
    group: &str,
    topic: &str,
    partition: i32,
) -> (i16, Option<i16>) {
    let part = OffsetDeleteRequestPartition::default().with_partition_index(partition);
    let topic = OffsetDeleteRequestTopic::default().with_name(topic_name(topic));
    let request = OffsetDeleteRequest::default()
        .with_group_id(group_id(group))
        .with_topics(vec![topic.with_partitions(vec![part])]);
    let response = channel.call(0, &request).await.unwrap();
    (response.error_code, response.topics.first().map(|topic| topic.partitions[0].error_code))
}

async fn delete_group(channel: &BrokerChannel, group: &str) -> i16 {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
    channel.call(1, &request).await.unwrap().results[0].error_code
}

/// Returns a group's state and member count.
async fn describe(channel: &BrokerChannel, group: &str) -> (String, usize) {
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
    let group = channel.call(2, &request).await.unwrap().groups.remove(0);
    (group.group_state.to_string(), group.members.len())
}

#[test]
fn group_is_empty_as_soon_as_its_last_member_has_left() {
    with_broker("left", |channel| async move {
        create_topic(&channel, "t", 1, 1).await;
        for round in 0..9 {
            let joined = channel.call(1, &join_request("g", "consumer", 300)).await.unwrap();
            let leave = LeaveGroupRequest::default().with_group_id(group_id("g"));
            let left = channel.call(1, &leave.with_member_id(joined.member_id)).await.unwrap();
            assert_eq!((joined.error_code, left.error_code), (0, 0));
            match round % 3 {
                0 => assert_eq!(delete_group(&channel, "g").await, 0),
                1 => assert_eq!(commit(&channel, "g", "t", 1).await, 0),
                _ => assert_eq!(describe(&channel, "g").await, ("Empty".into(), 0)),
            }
        }
    });
}

#[test]
fn new_group_is_visible_during_the_initial_delay() {
    with_broker_at("forming", |host, addr| async move {
        let admin = connect(&host, &addr).await;
        create_topic(&admin, "u", 1, 1).await;
        let member = connect(&host, &addr).await;
        member.send_one_way(1, &join_request("g", "consumer", 60_000)).await.unwrap();
        let mut described = describe(&admin, "g").await;
        while described.0 == "Dead" {
            described = describe(&admin, "g").await;
        }
        assert_eq!(described, ("PreparingRebalance".into(), 1));
        let listed = admin.call(4, &ListGroupsRequest::default()).await.unwrap().groups.remove(0);
        assert_eq!(
            (&**listed.group_id, &*listed.protocol_type, &*listed.group_state),
            ("g", "consumer", "PreparingRebalance")
        );
        // No protocol is selected yet, so every topic counts as subscribed.
        assert_eq!(delete_offset(&admin, "g", "u", 0).await, (0, Some(86)));
        assert_eq!(delete_group(&admin, "g").await, 68);
    });
}

#[test]
fn negative_offsets_and_the_empty_group_id_match_kafka() {
    with_broker("negative", |channel| async move {
        create_topic(&channel, "t", 1, 1).await;
        for (group, offset) in [("g", 5), ("g", -1), ("g", i64::MIN), ("", 1)] {
            assert_eq!(commit(&channel, group, "t", offset).await, 0);
            assert_eq!(committed(&channel, group).await, [(offset, "note".into())]);
        }
        assert_eq!(describe(&channel, "").await, ("Empty".into(), 0));
        let codes = [
            channel.call(1, &join_request("", "consumer", 0)).await.unwrap().error_code,
            channel.call(1, &SyncGroupRequest::default()).await.unwrap().error_code,
            channel.call(1, &HeartbeatRequest::default()).await.unwrap().error_code,
            channel.call(1, &LeaveGroupRequest::default()).await.unwrap().error_code,
            delete_offset(&channel, "", "t", 0).await.0,
        ];
        assert_eq!(codes, [24; 5], "INVALID_GROUP_ID");
        assert_eq!(delete_group(&channel, "").await, 0);
    });
}

#[test]
fn batched_requests_get_a_result_for_each_group() {
    with_broker("batched", |channel| async move {
        create_topic(&channel, "t", 2, 1).await;
        for (key_type, code, node) in [(0, 0, 1), (1, 35, -1), (2, 42, -1)] {
            let request = FindCoordinatorRequest::default()
                .with_key_type(key_type)
                .with_coordinator_keys(vec![str_bytes("a"), str_bytes("b")]);
            let found = channel.call(4, &request).await.unwrap().coordinators;
            let found: Vec<_> =
                found.iter().map(|one| (&*one.key, one.error_code, one.node_id.0)).collect();
            assert_eq!(found, [("a", code, node), ("b", code, node)]);
        }

        commit(&channel, "a", "t", 5).await;
        commit(&channel, "b", "t", 7).await;
        let topic = OffsetFetchRequestTopics::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![1, 0]);
        let groups = [("a", None), ("b", Some(vec![topic]))].map(|(name, topics)| {
            OffsetFetchRequestGroup::default().with_group_id(group_id(name)).with_topics(topics)
        });
        let request = OffsetFetchRequest::default().with_groups(groups.into());
        let groups = channel.call(8, &request).await.unwrap().groups;
        let mut offsets = Vec::new();
        for group in &groups {
            for part in &group.topics[0].partitions {
                offsets.push((&**group.group_id, part.partition_index, part.committed_offset));
            }
        }
        assert_eq!(offsets, [("a", 0, 5), ("b", 1, -1), ("b", 0, 7)]);
    });
}

#[test]
fn offset_delete_errors_match_kafka() {
    with_broker("forget", |channel| async move {
        create_topic(&channel, "t", 1, 1).await;
        create_topic(&channel, "u", 1, 1).await;
        commit(&channel, "consumer", "t", 1).await;
        commit(&channel, "consumer", "u", 2).await;
        for kind in ["consumer", "connect"] {
            channel.call(1, &join_request(kind, kind, 60_000)).await.unwrap();
        }
        let cases = [
            ("none", "t", 0, (69, None)),
            ("connect", "u", 0, (68, None)),
            ("consumer", "none", 0, (0, Some(3))),
            ("consumer", "u", 1, (0, Some(3))),
            ("consumer", "t", 0, (0, Some(86))),
            ("consumer", "u", 0, (0, Some(0))),
        ];
        for (group, topic, partition, expected) in cases {
            let codes = delete_offset(&channel, group, topic, partition).await;
            assert_eq!(codes, expected, "{group} {topic} {partition}");
        }
        assert_eq!(committed(&channel, "consumer").await, [(1, "note".into())]);
    });
}

#[test]
#[ignore = "slow tier"]
fn only_groups_with_members_or_offsets_use_up_the_limit() {
    const CONNECTIONS: usize = 100;
    with_broker_at("limit", |host, addr| async move {
        let admin = connect(&host, &addr).await;
        create_topic(&admin, "t", 1, 1).await;
        let mut tasks = Vec::new();
        for first in 0..CONNECTIONS {
            let channel = connect(&host, &addr).await;
            tasks.push(host.thread("test").spawn("commit", async move {
                for number in (first..MAX_GROUPS).step_by(CONNECTIONS) {
                    assert_eq!(commit(&channel, &format!("g{number}"), "t", 1).await, 0);
                }
            }));
        }
        for task in tasks {
            task.join().await;
        }
        assert_eq!(commit(&admin, "new", "t", 1).await, 81, "GROUP_MAX_SIZE_REACHED");
        delete_offset(&admin, "g0", "t", 0).await;
        assert_eq!(commit(&admin, "new", "t", 1).await, 0);
        let join = join_request("newer", "consumer", 0);
        assert_eq!(admin.call(1, &join).await.unwrap().error_code, 81);
        delete_offset(&admin, "g1", "t", 0).await;
        assert_eq!(admin.call(1, &join).await.unwrap().error_code, 0);
        assert_eq!(committed(&admin, "g2").await, [(1, "note".into())]);
    });
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

#[test]
fn replica_assignments_are_validated() {
    with_broker("assigned", |channel| async move {
        let cases = [
            (1, vec![(0, vec![1])], 42, "must be -1"),
            (-1, vec![(1, vec![1])], 39, "each partition from 0 to 0 once"),
            (-1, vec![(0, vec![1]), (0, vec![1])], 39, "each partition from 0 to 1 once"),
            (-1, vec![(0, vec![])], 39, "partition 0 has no replicas"),
            (-1, vec![(0, vec![1]), (1, vec![-2])], 39, "broker -2, which is not registered"),
            (-1, vec![(0, vec![1, 1])], 39, "broker 1 twice"),
            (-1, vec![(1, vec![1]), (0, vec![1])], 0, ""),
            (-1, vec![(0, vec![1])], 36, "already"),
        ];
        for (count, assignment, code, expected) in cases {
            let assignments = assignment.iter().map(|(index, ids)| {
                let one = CreatableReplicaAssignment::default().with_partition_index(*index);
                one.with_broker_ids(broker_ids(ids))
            });
            let topic = CreatableTopic::default()
                .with_name(topic_name("t"))
                .with_num_partitions(count)
                .with_replication_factor(-1)
                .with_assignments(assignments.collect());
            let request = CreateTopicsRequest::default().with_topics(vec![topic]);
            let response = channel.call(4, &request.with_timeout_ms(10_000)).await.unwrap();
            let why = response.topics[0].error_message.clone().unwrap_or_default();
            assert!(response.topics[0].error_code == code && why.contains(expected), "{why:?}");
        }
        assert_eq!(produce_one_record(&channel).await, (0, 0));
        for (count, broker, code) in [(4, 1, 39), (3, 2, 39), (3, 1, 0), (3, 1, 37)] {
            let one = CreatePartitionsAssignment::default().with_broker_ids(broker_ids(&[broker]));
            let topic = CreatePartitionsTopic::default().with_name(topic_name("t"));
            let topic = topic.with_count(count).with_assignments(Some(vec![one]));
            let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
            let response = channel.call(3, &request.with_timeout_ms(10_000)).await.unwrap();
            assert_eq!(response.results[0].error_code, code, "{count} {broker}");
        }
    });
}
