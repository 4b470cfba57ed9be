//! Builds a group member's Kafka requests and extracts the needed fields from the responses.
//! Subscriptions and assignments use Kafka's consumer protocol, so this client can share a group
//! with Kafka's own consumers.
//!
//! Not supported: unused response fields, and other request versions for other brokers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use host::Addr;
use kafka_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use kafka_protocol::messages::consumer_protocol_subscription::{
    ConsumerProtocolSubscription, TopicPartition as Owned,
};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::Cluster;
use super::assign::{Assignments, Subscription};
use super::membership::GroupMemberConfig;
use super::requests::{PartitionOffsetResults, group_by_topic, to_millis_i32, with_partition_ids};
use crate::PartitionId;
use crate::channel::BrokerChannel;
use crate::wire::{str_bytes, topic_name};

/// The backoff between attempts to fetch a group's committed offsets.
const OFFSET_FETCH_BACKOFF: Duration = Duration::from_millis(50);
/// The timeout for connecting to the coordinator.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The version of the consumer protocol's subscription that this client uses.
const SUBSCRIPTION_VERSION: i16 = 1;
/// The version of the consumer protocol's assignment that this client uses.
const ASSIGNMENT_VERSION: i16 = 0;

/// The member id and generation that identify a member to its coordinator.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberIdAndGeneration {
    pub(super) member_id: Arc<str>,
    pub(super) generation: i32,
}

/// The result of a successful JoinGroup.
pub(super) struct JoinGroupResult {
    pub(super) identity: MemberIdAndGeneration,
    /// All members' subscriptions, if this member is the group leader.
    pub(super) subscriptions: Option<Vec<Subscription>>,
}

fn group_id(config: &GroupMemberConfig) -> GroupId {
    GroupId(str_bytes(&config.group))
}

fn instance_id(config: &GroupMemberConfig) -> Option<StrBytes> {
    config.instance.as_deref().map(str_bytes)
}

fn invalid_data(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

/// Encodes `message` after a two-byte version.
pub(super) fn encode_with_version_prefix<T: Encodable>(version: i16, message: &T) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    message
        .encode(&mut out, version)
        .unwrap_or_else(|why| unreachable!("the message is valid in this version: {why}"));
    out.freeze()
}

fn decode_with_version_prefix<T: Decodable>(newest: i16, mut bytes: Bytes) -> io::Result<T> {
    let version = bytes
        .try_get_i16()
        .map_err(|_| invalid_data("a group member's subscription or assignment has no version"))?;
    // Later versions only append fields.
    T::decode(&mut bytes, version.clamp(0, newest))
        .map_err(|_| invalid_data("a group member's subscription or assignment is malformed"))
}

/// Sends FindCoordinator. The inner error is Kafka's error code.
pub(super) async fn find_coordinator(
    channel: BrokerChannel,
    name: &str,
) -> io::Result<Result<Addr, i16>> {
    let request = FindCoordinatorRequest::default().with_key(str_bytes(name));
    let response = channel.call(3, &request).await?;
    Ok(match response.error_code {
        0 => Ok(Addr(format!("{}:{}", response.host, response.port))),
        code => Err(code),
    })
}

/// Sends JoinGroup. The inner error is Kafka's error code and the member id to rejoin with.
pub(super) async fn join_group(
    channel: BrokerChannel,
    config: &GroupMemberConfig,
    id: &str,
    owned: &[PartitionId],
) -> io::Result<Result<JoinGroupResult, (i16, Arc<str>)>> {
    let owned = group_by_topic(owned.iter().map(|partition_id| (partition_id.clone(), ())));
    let owned = owned.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, ())| index);
        Owned::default().with_topic(topic_name(&topic)).with_partitions(partitions.collect())
    });
    let subscription = ConsumerProtocolSubscription::default()
        .with_topics(config.topics.iter().map(|topic| str_bytes(topic)).collect())
        .with_owned_partitions(owned.collect());
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str(config.assignor_name()))
        .with_metadata(encode_with_version_prefix(SUBSCRIPTION_VERSION, &subscription));
    let request = JoinGroupRequest::default()
        .with_group_id(group_id(config))
        .with_session_timeout_ms(to_millis_i32(config.session))
        .with_rebalance_timeout_ms(to_millis_i32(config.rebalance))
        .with_member_id(str_bytes(id))
        .with_group_instance_id(instance_id(config))
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol]);
    let response = channel.call(5, &request).await?;
    let member_id: Arc<str> = response.member_id.as_str().into();
    if response.error_code != 0 {
        return Ok(Err((response.error_code, member_id)));
    }
    let is_leader = response.leader == response.member_id;
    let decode_subscription =
        |member: kafka_protocol::messages::join_group_response::JoinGroupResponseMember| {
            let decoded: ConsumerProtocolSubscription =
                decode_with_version_prefix(SUBSCRIPTION_VERSION, member.metadata)?;
            let owned = decoded.owned_partitions.iter().flat_map(|topic| {
                topic.partitions.iter().map(|at| PartitionId::new(&topic.topic, *at as u32))
            });
            let topics = decoded.topics.iter().map(|topic| topic.as_str().into()).collect();
            Ok(Subscription {
                member_id: member.member_id.as_str().into(),
                topics,
                owned_partitions: owned.collect(),
            })
        };
    let subscriptions = response
        .members
        .into_iter()
        .map(decode_subscription)
        .collect::<io::Result<Vec<Subscription>>>()?;
    let identity = MemberIdAndGeneration { member_id, generation: response.generation_id };
    Ok(Ok(JoinGroupResult { identity, subscriptions: is_leader.then_some(subscriptions) }))
}

/// Sends SyncGroup and returns this member's assignment. The group leader passes the assignments of
/// all members. The inner error is Kafka's error code.
pub(super) async fn sync_group(
    channel: BrokerChannel,
    config: &GroupMemberConfig,
    identity: &MemberIdAndGeneration,
    assignments: Assignments,
) -> io::Result<Result<Vec<PartitionId>, i16>> {
    let assignment = |(id, partition_ids): (Arc<str>, Vec<PartitionId>)| {
        let topics =
            group_by_topic(partition_ids.into_iter().map(|partition_id| (partition_id, ())));
        let topics = topics.into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(|(index, ())| index);
            TopicPartition::default()
                .with_topic(topic_name(&topic))
                .with_partitions(partitions.collect())
        });
        let assignment =
            ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect());
        SyncGroupRequestAssignment::default()
            .with_member_id(str_bytes(&id))
            .with_assignment(encode_with_version_prefix(ASSIGNMENT_VERSION, &assignment))
    };
    let request = SyncGroupRequest::default()
        .with_group_id(group_id(config))
        .with_generation_id(identity.generation)
        .with_member_id(str_bytes(&identity.member_id))
        .with_group_instance_id(instance_id(config))
        .with_assignments(assignments.into_iter().map(assignment).collect());
    let response = channel.call(3, &request).await?;
    if response.error_code != 0 {
        return Ok(Err(response.error_code));
    }
    decode_assignment(response.assignment).map(Ok)
}

/// Decodes a member's assignment in Kafka's consumer protocol.
pub(super) fn decode_assignment(bytes: Bytes) -> io::Result<Vec<PartitionId>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let assignment: ConsumerProtocolAssignment =
        decode_with_version_prefix(ASSIGNMENT_VERSION, bytes)?;
    let partition_ids = assignment.assigned_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(|at| PartitionId::new(&topic.topic, *at as u32))
    });
    Ok(partition_ids.collect())
}

/// Sends a heartbeat and returns Kafka's error code.
pub(super) async fn send_heartbeat(
    channel: BrokerChannel,
    config: &GroupMemberConfig,
    identity: &MemberIdAndGeneration,
) -> io::Result<i16> {
    let request = HeartbeatRequest::default()
        .with_group_id(group_id(config))
        .with_generation_id(identity.generation)
        .with_member_id(str_bytes(&identity.member_id))
        .with_group_instance_id(instance_id(config));
    Ok(channel.call(3, &request).await?.error_code)
}

/// Leaves the group and returns Kafka's error code.
pub(super) async fn leave_group(
    channel: BrokerChannel,
    config: &GroupMemberConfig,
    identity: &MemberIdAndGeneration,
) -> io::Result<i16> {
    let member = MemberIdentity::default().with_member_id(str_bytes(&identity.member_id));
    let request = LeaveGroupRequest::default()
        .with_group_id(group_id(config))
        .with_members(vec![member.with_group_instance_id(instance_id(config))]);
    let response = channel.call(3, &request).await?;
    let member_code = response.members.first().map_or(0, |member| member.error_code);
    Ok(if response.error_code == 0 { member_code } else { response.error_code })
}

/// Commits offsets. Returns the partition, error code and offset for each.
pub(super) async fn commit_offsets(
    channel: BrokerChannel,
    config: &GroupMemberConfig,
    identity: &MemberIdAndGeneration,
    offsets: Vec<(PartitionId, i64)>,
) -> io::Result<PartitionOffsetResults> {
    let sent = offsets.clone();
    let topics = group_by_topic(offsets).into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(-1)
                .with_committed_metadata(Some(StrBytes::default()))
        });
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(&topic))
            .with_partitions(partitions.collect())
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(config))
        .with_generation_id_or_member_epoch(identity.generation)
        .with_member_id(str_bytes(&identity.member_id))
        .with_group_instance_id(instance_id(config))
        .with_topics(topics.collect());
    let response = channel.call(7, &request).await?;
    let results = response.topics.into_iter();
    let results =
        results.flat_map(|t| with_partition_ids(&t.name, t.partitions, |p| p.partition_index));
    let offset = |partition_id: &PartitionId| {
        sent.iter().find(|(p, _)| p == partition_id).map_or(-1, |(_, offset)| *offset)
    };
    Ok(results
        .map(|(partition_id, p)| (partition_id.clone(), p.error_code, offset(&partition_id)))
        .collect())
}

/// Fetches the group's committed offsets. Returns the partition, error code and offset for each,
/// with -1 if nothing was committed.
pub(super) async fn fetch_committed_offsets(
    channel: BrokerChannel,
    name: &str,
    partition_ids: &[PartitionId],
) -> io::Result<PartitionOffsetResults> {
    let topics =
        group_by_topic(partition_ids.iter().map(|partition_id| (partition_id.clone(), ())));
    let topics = topics.into_iter().map(|(topic, partitions)| {
        OffsetFetchRequestTopic::default()
            .with_name(topic_name(&topic))
            .with_partition_indexes(partitions.into_iter().map(|(index, ())| index).collect())
    });
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(str_bytes(name)))
        .with_topics(Some(topics.collect()));
    let response = channel.call(5, &request).await?;
    let top_level_code = response.error_code;
    let results = response.topics.into_iter();
    let results =
        results.flat_map(|t| with_partition_ids(&t.name, t.partitions, |p| p.partition_index));
    let code = |code: i16| if top_level_code == 0 { code } else { top_level_code };
    Ok(results
        .map(|(partition_id, p)| (partition_id, code(p.error_code), p.committed_offset))
        .collect())
}

impl Cluster {
    /// Returns a group's committed offsets in these partitions without joining the group. An offset
    /// is -1 if nothing was committed. Returns `None` if the lookup does not succeed in time.
    pub async fn committed(
        &self,
        group: &str,
        partitions: &[PartitionId],
        within: Duration,
    ) -> Option<Vec<(PartitionId, i64)>> {
        let clock = self.client_host().clock();
        let deadline = clock.now() + within;
        while clock.now() < deadline {
            let left = deadline.since(clock.now());
            let found =
                clock.timeout(left, self.try_fetch_committed(group, partitions)).await.flatten();
            if found.is_some() {
                return found;
            }
            clock.sleep(OFFSET_FETCH_BACKOFF).await;
        }
        None
    }

    /// Looks up a group's coordinator and opens a new connection to it.
    pub(super) async fn connect_to_coordinator(&self, group: &str) -> Option<BrokerChannel> {
        let addr = self.find_coordinator(group).await?;
        let host = self.client_host();
        BrokerChannel::connect(host, self.thread(), &addr, host.name(), CONNECT_TIMEOUT).await.ok()
    }

    async fn try_fetch_committed(
        &self,
        group: &str,
        partitions: &[PartitionId],
    ) -> Option<Vec<(PartitionId, i64)>> {
        let channel = self.connect_to_coordinator(group).await?;
        let results = fetch_committed_offsets(channel, group, partitions).await.ok()?;
        let each = results
            .into_iter()
            .map(|(partition_id, code, offset)| (code == 0).then_some((partition_id, offset)));
        each.collect()
    }
}
