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
use super::assign::{Parts, Wish};
use super::membership::Membership;
use super::talk::{Offsets, by_topic, ms, placed};
use crate::Place;
use crate::channel::Channel;
use crate::wire::{text, topic_name};

/// The backoff between attempts to fetch a group's committed offsets, and the connect timeout.
const PAUSE: Duration = Duration::from_millis(50);
const DIAL: Duration = Duration::from_secs(1);
/// The consumer protocol versions that this client uses.
const SUBSCRIPTION: i16 = 1;
const ASSIGNMENT: i16 = 0;

/// The member id and generation that identify a member to its coordinator.
#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    pub(super) id: Arc<str>,
    pub(super) generation: i32,
}

/// The result of a successful JoinGroup.
pub(super) struct Joined {
    pub(super) identity: Identity,
    /// All members' subscriptions, if this member is the group leader.
    pub(super) wishes: Option<Vec<Wish>>,
}

fn group(how: &Membership) -> GroupId {
    GroupId(text(&how.group))
}

fn instance(how: &Membership) -> Option<StrBytes> {
    how.instance.as_deref().map(text)
}

fn unsound(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

/// Encodes `message` after a two-byte version.
fn said<T: Encodable>(version: i16, what: &T) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    what.encode(&mut out, version)
        .unwrap_or_else(|why| unreachable!("the message is valid in this version: {why}"));
    out.freeze()
}

fn heard<T: Decodable>(newest: i16, mut bytes: Bytes) -> io::Result<T> {
    let version = bytes
        .try_get_i16()
        .map_err(|_| unsound("a group member's subscription or assignment has no version"))?;
    // Later versions only append fields.
    T::decode(&mut bytes, version.clamp(0, newest))
        .map_err(|_| unsound("a group member's subscription or assignment is malformed"))
}

/// Sends FindCoordinator. The inner error is Kafka's error code.
pub(super) async fn coordinator(channel: Channel, name: &str) -> io::Result<Result<Addr, i16>> {
    let asked = FindCoordinatorRequest::default().with_key(text(name));
    let answer = channel.call(3, &asked).await?;
    Ok(match answer.error_code {
        0 => Ok(Addr(format!("{}:{}", answer.host, answer.port))),
        code => Err(code),
    })
}

/// Sends JoinGroup. The inner error is Kafka's error code and the member id to rejoin with.
pub(super) async fn join(
    channel: Channel,
    how: &Membership,
    id: &str,
    owned: &[Place],
) -> io::Result<Result<Joined, (i16, Arc<str>)>> {
    let owned = by_topic(owned.iter().map(|place| (place.clone(), ())));
    let owned = owned.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(index, ())| index);
        Owned::default().with_topic(topic_name(&topic)).with_partitions(partitions.collect())
    });
    let subscription = ConsumerProtocolSubscription::default()
        .with_topics(how.topics.iter().map(|topic| text(topic)).collect())
        .with_owned_partitions(owned.collect());
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str(how.protocol()))
        .with_metadata(said(SUBSCRIPTION, &subscription));
    let asked = JoinGroupRequest::default()
        .with_group_id(group(how))
        .with_session_timeout_ms(ms(how.session))
        .with_rebalance_timeout_ms(ms(how.rebalance))
        .with_member_id(text(id))
        .with_group_instance_id(instance(how))
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol]);
    let answer = channel.call(5, &asked).await?;
    let id: Arc<str> = answer.member_id.as_str().into();
    if answer.error_code != 0 {
        return Ok(Err((answer.error_code, id)));
    }
    let leads = answer.leader == answer.member_id;
    let wish = |member: kafka_protocol::messages::join_group_response::JoinGroupResponseMember| {
        let said: ConsumerProtocolSubscription = heard(SUBSCRIPTION, member.metadata)?;
        let owned = said.owned_partitions.iter().flat_map(|topic| {
            topic.partitions.iter().map(|at| Place::new(&topic.topic, *at as u32))
        });
        let topics = said.topics.iter().map(|topic| topic.as_str().into()).collect();
        Ok(Wish { id: member.member_id.as_str().into(), topics, owned: owned.collect() })
    };
    let wishes = answer.members.into_iter().map(wish).collect::<io::Result<Vec<Wish>>>()?;
    let identity = Identity { id, generation: answer.generation_id };
    Ok(Ok(Joined { identity, wishes: leads.then_some(wishes) }))
}

/// Sends SyncGroup and returns this member's assignment. The group leader passes the assignments of
/// all members. The inner error is Kafka's error code.
pub(super) async fn sync(
    channel: Channel,
    how: &Membership,
    who: &Identity,
    parts: Parts,
) -> io::Result<Result<Vec<Place>, i16>> {
    let part = |(id, places): (Arc<str>, Vec<Place>)| {
        let topics = by_topic(places.into_iter().map(|place| (place, ())));
        let topics = topics.into_iter().map(|(topic, partitions)| {
            let partitions = partitions.into_iter().map(|(index, ())| index);
            TopicPartition::default()
                .with_topic(topic_name(&topic))
                .with_partitions(partitions.collect())
        });
        let part = ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect());
        SyncGroupRequestAssignment::default()
            .with_member_id(text(&id))
            .with_assignment(said(ASSIGNMENT, &part))
    };
    let asked = SyncGroupRequest::default()
        .with_group_id(group(how))
        .with_generation_id(who.generation)
        .with_member_id(text(&who.id))
        .with_group_instance_id(instance(how))
        .with_assignments(parts.into_iter().map(part).collect());
    let answer = channel.call(3, &asked).await?;
    if answer.error_code != 0 {
        return Ok(Err(answer.error_code));
    }
    if answer.assignment.is_empty() {
        return Ok(Ok(Vec::new()));
    }
    let part: ConsumerProtocolAssignment = heard(ASSIGNMENT, answer.assignment)?;
    let places = part
        .assigned_partitions
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|at| Place::new(&topic.topic, *at as u32)));
    Ok(Ok(places.collect()))
}

/// Sends a heartbeat and returns Kafka's error code.
pub(super) async fn heartbeat(
    channel: Channel,
    how: &Membership,
    who: &Identity,
) -> io::Result<i16> {
    let asked = HeartbeatRequest::default()
        .with_group_id(group(how))
        .with_generation_id(who.generation)
        .with_member_id(text(&who.id))
        .with_group_instance_id(instance(how));
    Ok(channel.call(3, &asked).await?.error_code)
}

/// Leaves the group.
pub(super) async fn leave(channel: Channel, how: &Membership, who: &Identity) -> io::Result<()> {
    let member = MemberIdentity::default().with_member_id(text(&who.id));
    let asked = LeaveGroupRequest::default()
        .with_group_id(group(how))
        .with_members(vec![member.with_group_instance_id(instance(how))]);
    channel.call(3, &asked).await.map(drop)
}

/// Commits offsets. Returns the partition, error code and offset for each.
pub(super) async fn commit(
    channel: Channel,
    how: &Membership,
    who: &Identity,
    offsets: Vec<(Place, i64)>,
) -> io::Result<Offsets> {
    let said = offsets.clone();
    let topics = by_topic(offsets).into_iter().map(|(topic, partitions)| {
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
    let asked = OffsetCommitRequest::default()
        .with_group_id(group(how))
        .with_generation_id_or_member_epoch(who.generation)
        .with_member_id(text(&who.id))
        .with_group_instance_id(instance(how))
        .with_topics(topics.collect());
    let answer = channel.call(7, &asked).await?;
    let told = answer.topics.into_iter();
    let told = told.flat_map(|t| placed(&t.name, t.partitions, |p| p.partition_index));
    let offset =
        |place: &Place| said.iter().find(|(p, _)| p == place).map_or(-1, |(_, offset)| *offset);
    Ok(told.map(|(place, p)| (place.clone(), p.error_code, offset(&place))).collect())
}

/// Fetches the group's committed offsets. Returns the partition, error code and offset for each,
/// with -1 if nothing was committed.
pub(super) async fn reached(channel: Channel, name: &str, places: &[Place]) -> io::Result<Offsets> {
    let topics = by_topic(places.iter().map(|place| (place.clone(), ())));
    let topics = topics.into_iter().map(|(topic, partitions)| {
        OffsetFetchRequestTopic::default()
            .with_name(topic_name(&topic))
            .with_partition_indexes(partitions.into_iter().map(|(index, ())| index).collect())
    });
    let asked = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(name)))
        .with_topics(Some(topics.collect()));
    let answer = channel.call(5, &asked).await?;
    let whole = answer.error_code;
    let told = answer.topics.into_iter();
    let told = told.flat_map(|t| placed(&t.name, t.partitions, |p| p.partition_index));
    let code = |code: i16| if whole == 0 { code } else { whole };
    Ok(told.map(|(place, p)| (place, code(p.error_code), p.committed_offset)).collect())
}

impl Cluster {
    /// Returns a group's committed offsets in these partitions without joining the group. An offset
    /// is -1 if nothing was committed. Returns `None` if the lookup does not succeed in time.
    pub async fn committed(
        &self,
        group: &str,
        places: &[Place],
        within: Duration,
    ) -> Option<Vec<(Place, i64)>> {
        let clock = self.host().clock();
        let until = clock.now() + within;
        while clock.now() < until {
            let left = until.since(clock.now());
            let found = clock.within(left, self.reached(group, places)).await.flatten();
            if found.is_some() {
                return found;
            }
            clock.sleep(PAUSE).await;
        }
        None
    }

    async fn reached(&self, group: &str, places: &[Place]) -> Option<Vec<(Place, i64)>> {
        let addr = self.coordinator(group).await?;
        let host = self.host();
        let channel = Channel::dial(host, self.thread(), &addr, host.name(), DIAL).await.ok()?;
        let told = reached(channel, group, places).await.ok()?;
        let each =
            told.into_iter().map(|(place, code, offset)| (code == 0).then_some((place, offset)));
        each.collect()
    }
}
