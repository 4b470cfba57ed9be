//! Handlers for consumer group requests. They translate between Kafka messages and the types of
//! `groups`. Any broker serves FindCoordinator. Only the coordinator serves the other requests, and
//! other brokers return `NOT_COORDINATOR`.
//!
//! Not supported: throttling. Member metadata and assignments are opaque to the broker.

use std::sync::Arc;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
    ListGroupsResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::Caller;
use crate::coding::{Label, List};
use crate::groups::entry::Seat;
use crate::groups::group::{Told, Who};
use crate::server::Broker;
use crate::wire::text;

/// The FindCoordinator key type for consumer groups. Transactions use a different one.
const GROUP: i8 = 0;
/// The value of `authorized_operations` when no authorisation information is reported.
const UNKNOWN_OPERATIONS: i32 = i32::MIN;
/// The first JoinGroup version in which a member must obtain its id before joining (KIP-394).
const ASKS_FIRST_SINCE: i16 = 4;
/// The maximum size of a member's protocol names and metadata, in bytes, so that a whole group fits
/// in one log entry.
const MAX_SAID: usize = 1 << 20;

pub(super) fn label(text: &StrBytes) -> Label {
    Label::from(&**text)
}

fn said(label: &Label) -> StrBytes {
    text(label)
}

fn who(id: &StrBytes, instance: &Option<StrBytes>) -> Who {
    Who { id: label(id), instance: instance.as_ref().map(label) }
}

fn code(outcome: Result<(), Kafka>) -> i16 {
    outcome.err().map_or(0, |error| error.code())
}

/// Handles FindCoordinator. Requests for a transaction coordinator get a fatal error.
pub(super) fn coordinator(
    broker: &Broker,
    asked: &FindCoordinatorRequest,
    version: i16,
) -> FindCoordinatorResponse {
    let out = FindCoordinatorResponse::default().with_node_id((-1).into()).with_port(-1);
    let why = |text| (version > 0).then(|| StrBytes::from_static_str(text));
    if asked.key_type != GROUP {
        // librdkafka would retry after any of the more descriptive error codes.
        return out
            .with_error_code(Kafka::TransactionalIdAuthorizationFailed.code())
            .with_error_message(why("this broker has no transactions"));
    }
    let controller = match broker.control.plants().offsets_read_anywhere {
        true => broker.replicas.common.rules.me,
        false => broker.control.controller(),
    };
    match broker.control.address_of(controller) {
        Some((host, port)) => out.with_node_id(controller.into()).with_host(host).with_port(port),
        None => out
            .with_error_code(Kafka::CoordinatorNotAvailable.code())
            .with_error_message(why("no controller is known at the moment")),
    }
}

/// Handles JoinGroup.
pub(super) async fn join(
    broker: &Broker,
    caller: &Caller,
    (asked, client): (JoinGroupRequest, String),
    version: i16,
) -> JoinGroupResponse {
    let own = &broker.own;
    let ms = |ms: i32| u32::try_from(ms).unwrap_or(0);
    let session = std::time::Duration::from_millis(u64::from(ms(asked.session_timeout_ms)));
    let size: usize = asked.protocols.iter().map(|p| p.name.len() + p.metadata.len()).sum();
    // Before version 1, the session timeout is also the rebalance timeout.
    let rebalance = if version > 0 { asked.rebalance_timeout_ms } else { asked.session_timeout_ms };
    let protocols = asked.protocols.iter().map(|p| (label(&p.name), p.metadata.clone()));
    let seat = Seat {
        id: label(&asked.member_id),
        instance: asked.group_instance_id.as_ref().map(label),
        client: Label::from(&*client),
        host: Label::from(&*caller.peer),
        session_ms: ms(asked.session_timeout_ms),
        rebalance_ms: ms(rebalance),
        protocols: List(protocols.collect()),
        ..Seat::default()
    };
    let told = if asked.group_id.is_empty() {
        Told::Refused(Kafka::InvalidGroupId)
    } else if !(own.group_session_min..=own.group_session_max).contains(&session) {
        Told::Refused(Kafka::InvalidSessionTimeout)
    } else if size > MAX_SAID {
        Told::Refused(Kafka::GroupMaxSizeReached)
    } else {
        let group = label(&asked.group_id);
        let kind = label(&asked.protocol_type);
        broker.groups.join(&group, &kind, seat, version >= ASKS_FIRST_SINCE).await
    };
    let none = JoinGroupResponse::default()
        .with_generation_id(-1)
        .with_protocol_name(Some(StrBytes::default()))
        .with_member_id(asked.member_id);
    match told {
        Told::Joined(joined) => {
            let members = joined.members.into_iter().map(|(id, instance, metadata)| {
                // Before version 5, the response has no `group_instance_id`.
                let instance = instance.as_ref().filter(|_| version >= 5).map(said);
                JoinGroupResponseMember::default()
                    .with_member_id(said(&id))
                    .with_group_instance_id(instance)
                    .with_metadata(metadata)
            });
            none.with_generation_id(joined.generation)
                .with_protocol_name(Some(said(&joined.protocol)))
                .with_leader(said(&joined.leader))
                .with_member_id(said(&joined.member))
                .with_members(members.collect())
        }
        Told::Named(id) => {
            none.with_error_code(Kafka::MemberIdRequired.code()).with_member_id(said(&id))
        }
        Told::Refused(why) => none.with_error_code(why.code()),
        Told::Given(_) => none.with_error_code(Kafka::UnknownServerError.code()),
    }
}

/// Handles SyncGroup.
pub(super) async fn sync(broker: &Broker, asked: SyncGroupRequest) -> SyncGroupResponse {
    let who = who(&asked.member_id, &asked.group_instance_id);
    let parts = asked.assignments.iter().map(|one| (label(&one.member_id), one.assignment.clone()));
    let by = (&who, asked.generation_id);
    let told = broker.groups.sync(&label(&asked.group_id), by, parts.collect()).await;
    let out = SyncGroupResponse::default();
    match told {
        Told::Given(part) => out.with_assignment(part),
        Told::Refused(why) => out.with_error_code(why.code()),
        _ => out.with_error_code(Kafka::UnknownServerError.code()),
    }
}

/// Handles Heartbeat.
pub(super) async fn heartbeat(broker: &Broker, asked: HeartbeatRequest) -> HeartbeatResponse {
    let who = who(&asked.member_id, &asked.group_instance_id);
    let heard = broker.groups.heartbeat(&label(&asked.group_id), &who, asked.generation_id).await;
    HeartbeatResponse::default().with_error_code(code(heard))
}

/// Handles LeaveGroup for one member or, from version 3, several.
pub(super) async fn leave(
    broker: &Broker,
    asked: LeaveGroupRequest,
    version: i16,
) -> LeaveGroupResponse {
    let group = label(&asked.group_id);
    let out = LeaveGroupResponse::default();
    if version < 3 {
        let left = broker.groups.leave(&group, &who(&asked.member_id, &None)).await;
        return out.with_error_code(code(left));
    }
    let mut members = Vec::with_capacity(asked.members.len());
    for MemberIdentity { member_id, group_instance_id, .. } in asked.members {
        let left = broker.groups.leave(&group, &who(&member_id, &group_instance_id)).await;
        if left == Err(Kafka::NotCoordinator) {
            return out.with_error_code(Kafka::NotCoordinator.code());
        }
        let told = MemberResponse::default()
            .with_member_id(member_id)
            .with_group_instance_id(group_instance_id)
            .with_error_code(code(left));
        members.push(told);
    }
    out.with_members(members)
}

/// Handles DescribeGroups.
pub(super) async fn describe(
    broker: &Broker,
    asked: DescribeGroupsRequest,
    version: i16,
) -> DescribeGroupsResponse {
    let mut groups = Vec::with_capacity(asked.groups.len());
    for id in asked.groups {
        groups.push(describe_one(broker, id, version).await);
    }
    DescribeGroupsResponse::default().with_groups(groups)
}

async fn describe_one(broker: &Broker, id: GroupId, version: i16) -> DescribedGroup {
    let out = DescribedGroup::default().with_authorized_operations(UNKNOWN_OPERATIONS);
    let described = broker.groups.describe(&label(&id)).await;
    let out = out.with_group_id(id);
    match described {
        Err(why) => out.with_error_code(why.code()),
        // Kafka reports an unknown group as `Dead`.
        Ok(None) => out.with_group_state(StrBytes::from_static_str("Dead")),
        Ok(Some(found)) => {
            let members = found.members.iter().map(|(seat, metadata)| {
                let instance = seat.instance.as_ref().filter(|_| version >= 4).map(said);
                DescribedGroupMember::default()
                    .with_member_id(said(&seat.id))
                    .with_group_instance_id(instance)
                    .with_client_id(said(&seat.client))
                    .with_client_host(said(&seat.host))
                    .with_member_metadata(metadata.clone())
                    .with_member_assignment(seat.assignment.clone())
            });
            out.with_group_state(StrBytes::from_static_str(found.state))
                .with_protocol_type(said(&found.kind))
                .with_protocol_data(said(&found.protocol))
                .with_members(members.collect())
        }
    }
}

/// Handles ListGroups. Lists only the groups that this broker coordinates.
pub(super) async fn list(
    broker: &Broker,
    asked: ListGroupsRequest,
    version: i16,
) -> ListGroupsResponse {
    let out = ListGroupsResponse::default();
    let all = match broker.groups.list().await {
        Ok(all) => all,
        // Not an error: clients send ListGroups to every broker.
        Err(Kafka::NotCoordinator) => return out,
        Err(why) => return out.with_error_code(why.code()),
    };
    let wanted = |state: &str| {
        asked.states_filter.is_empty()
            || asked.states_filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(state))
    };
    let groups =
        all.into_iter().filter(|(_, _, state)| wanted(state)).map(|(group, kind, state)| {
            let state =
                if version >= 4 { StrBytes::from_static_str(state) } else { StrBytes::default() };
            ListedGroup::default()
                .with_group_id(GroupId(said(&group)))
                .with_protocol_type(said(&kind))
                .with_group_state(state)
        });
    out.with_groups(groups.collect())
}

/// Handles DeleteGroups.
pub(super) async fn delete(
    broker: &Arc<Broker>,
    asked: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(asked.groups_names.len());
    for group in asked.groups_names {
        let deleted = broker.groups.delete(&label(&group)).await;
        let told = DeletableGroupResult::default().with_group_id(group);
        results.push(told.with_error_code(code(deleted)));
    }
    DeleteGroupsResponse::default().with_results(results)
}
