//! Handlers for consumer group requests. They translate between Kafka messages and the types of
//! `groups`. Only the coordinator serves them, and other brokers return `NOT_COORDINATOR`.
//!
//! Not supported: throttling. Member metadata and assignments are opaque to the broker.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::ConnectedClient;
use crate::coding::{CountedList, PrefixedString};
use crate::groups::entry::MemberMetadata;
use crate::groups::group::{GroupMemberIdentity, GroupResponse};
use crate::server::Broker;
use crate::wire::str_bytes;

/// The value of `authorized_operations` when no authorisation information is reported.
const AUTHORIZED_OPS_OMITTED: i32 = i32::MIN;
/// The first JoinGroup version in which a member must obtain its id before joining (KIP-394).
const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
/// The maximum size of a member's protocol names and metadata, in bytes, so that a whole group fits
/// in one log entry.
const MAX_MEMBER_METADATA_BYTES: usize = 1 << 20;

pub(super) fn to_prefixed_string(text: &StrBytes) -> PrefixedString {
    PrefixedString::from(&**text)
}

fn to_str_bytes(label: &PrefixedString) -> StrBytes {
    str_bytes(label)
}

pub(super) fn member_identity(id: &StrBytes, instance: &Option<StrBytes>) -> GroupMemberIdentity {
    GroupMemberIdentity {
        member_id: to_prefixed_string(id),
        instance_id: instance.as_ref().map(to_prefixed_string),
    }
}

fn error_code(outcome: Result<(), ResponseError>) -> i16 {
    outcome.err().map_or(0, |error| error.code())
}

/// Handles JoinGroup.
pub(super) async fn join_group(
    broker: &Broker,
    caller: &ConnectedClient,
    (request, client): (JoinGroupRequest, String),
    version: i16,
) -> JoinGroupResponse {
    let own = &broker.settings;
    let ms = |ms: i32| u32::try_from(ms).unwrap_or(0);
    let session = std::time::Duration::from_millis(u64::from(ms(request.session_timeout_ms)));
    let size: usize = request.protocols.iter().map(|p| p.name.len() + p.metadata.len()).sum();
    // Before version 1, the session timeout is also the rebalance timeout.
    let rebalance =
        if version > 0 { request.rebalance_timeout_ms } else { request.session_timeout_ms };
    let protocols =
        request.protocols.iter().map(|p| (to_prefixed_string(&p.name), p.metadata.clone()));
    let member = MemberMetadata {
        id: to_prefixed_string(&request.member_id),
        instance_id: request.group_instance_id.as_ref().map(to_prefixed_string),
        client_id: PrefixedString::from(&*client),
        client_host: PrefixedString::from(&*caller.host_name),
        session_timeout_ms: ms(request.session_timeout_ms),
        rebalance_timeout_ms: ms(rebalance),
        protocols: CountedList(protocols.collect()),
        ..MemberMetadata::default()
    };
    let response = if request.group_id.is_empty() {
        GroupResponse::Rejected(ResponseError::InvalidGroupId)
    } else if !(own.group_session_min..=own.group_session_max).contains(&session) {
        GroupResponse::Rejected(ResponseError::InvalidSessionTimeout)
    } else if size > MAX_MEMBER_METADATA_BYTES {
        GroupResponse::Rejected(ResponseError::GroupMaxSizeReached)
    } else {
        let group = to_prefixed_string(&request.group_id);
        let kind = to_prefixed_string(&request.protocol_type);
        broker
            .group_coordinator
            .join_group(&group, &kind, member, version >= MEMBER_ID_REQUIRED_VERSION)
            .await
    };
    let none = JoinGroupResponse::default()
        .with_generation_id(-1)
        .with_protocol_name(Some(StrBytes::default()))
        .with_member_id(request.member_id);
    match response {
        GroupResponse::Joined(join_result) => {
            let members = join_result.members.into_iter().map(|(id, instance, metadata)| {
                // Before version 5, the response has no `group_instance_id`.
                let instance = instance.as_ref().filter(|_| version >= 5).map(to_str_bytes);
                JoinGroupResponseMember::default()
                    .with_member_id(to_str_bytes(&id))
                    .with_group_instance_id(instance)
                    .with_metadata(metadata)
            });
            none.with_generation_id(join_result.generation)
                .with_protocol_name(Some(to_str_bytes(&join_result.protocol)))
                .with_leader(to_str_bytes(&join_result.leader))
                .with_member_id(to_str_bytes(&join_result.member_id))
                .with_members(members.collect())
        }
        GroupResponse::MemberIdRequired(id) => none
            .with_error_code(ResponseError::MemberIdRequired.code())
            .with_member_id(to_str_bytes(&id)),
        GroupResponse::Rejected(why) => none.with_error_code(why.code()),
        GroupResponse::Assignment(_) => {
            none.with_error_code(ResponseError::UnknownServerError.code())
        }
    }
}

/// Handles SyncGroup.
pub(super) async fn sync_group(broker: &Broker, request: SyncGroupRequest) -> SyncGroupResponse {
    if request.group_id.is_empty() {
        return SyncGroupResponse::default().with_error_code(ResponseError::InvalidGroupId.code());
    }
    let member = member_identity(&request.member_id, &request.group_instance_id);
    let assignments = request
        .assignments
        .iter()
        .map(|one| (to_prefixed_string(&one.member_id), one.assignment.clone()));
    let sender = (&member, request.generation_id);
    let response = broker
        .group_coordinator
        .sync_group(&to_prefixed_string(&request.group_id), sender, assignments.collect())
        .await;
    let out = SyncGroupResponse::default();
    match response {
        GroupResponse::Assignment(assignment) => out.with_assignment(assignment),
        GroupResponse::Rejected(why) => out.with_error_code(why.code()),
        _ => out.with_error_code(ResponseError::UnknownServerError.code()),
    }
}

/// Handles Heartbeat.
pub(super) async fn group_heartbeat(
    broker: &Broker,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    if request.group_id.is_empty() {
        return HeartbeatResponse::default().with_error_code(ResponseError::InvalidGroupId.code());
    }
    let member = member_identity(&request.member_id, &request.group_instance_id);
    let result = broker
        .group_coordinator
        .heartbeat(&to_prefixed_string(&request.group_id), &member, request.generation_id)
        .await;
    HeartbeatResponse::default().with_error_code(error_code(result))
}

/// Handles LeaveGroup for one member or, from version 3, several.
pub(super) async fn leave_group(
    broker: &Broker,
    request: LeaveGroupRequest,
    version: i16,
) -> LeaveGroupResponse {
    if request.group_id.is_empty() {
        return LeaveGroupResponse::default().with_error_code(ResponseError::InvalidGroupId.code());
    }
    let group = to_prefixed_string(&request.group_id);
    let out = LeaveGroupResponse::default();
    if version < 3 {
        let left = broker
            .group_coordinator
            .leave_group(&group, &member_identity(&request.member_id, &None))
            .await;
        return out.with_error_code(error_code(left));
    }
    let mut members = Vec::with_capacity(request.members.len());
    for MemberIdentity { member_id, group_instance_id, .. } in request.members {
        let left = broker
            .group_coordinator
            .leave_group(&group, &member_identity(&member_id, &group_instance_id))
            .await;
        if left == Err(ResponseError::NotCoordinator) {
            return out.with_error_code(ResponseError::NotCoordinator.code());
        }
        let response = MemberResponse::default()
            .with_member_id(member_id)
            .with_group_instance_id(group_instance_id)
            .with_error_code(error_code(left));
        members.push(response);
    }
    out.with_members(members)
}

/// Handles DescribeGroups.
pub(super) async fn describe_groups(
    broker: &Broker,
    request: DescribeGroupsRequest,
    version: i16,
) -> DescribeGroupsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    for id in request.groups {
        groups.push(describe_one_group(broker, id, version).await);
    }
    DescribeGroupsResponse::default().with_groups(groups)
}

async fn describe_one_group(broker: &Broker, id: GroupId, version: i16) -> DescribedGroup {
    let out = DescribedGroup::default().with_authorized_operations(AUTHORIZED_OPS_OMITTED);
    let described = broker.group_coordinator.describe_group(&to_prefixed_string(&id)).await;
    let out = out.with_group_id(id);
    match described {
        Err(why) => out.with_error_code(why.code()),
        // Kafka reports an unknown group as `Dead`.
        Ok(None) => out.with_group_state(StrBytes::from_static_str("Dead")),
        Ok(Some(mut found)) => {
            // Kafka reports the protocol and the assignments only for a stable group.
            if found.state != "Stable" {
                found.protocol = PrefixedString::default();
                for (member, metadata) in &mut found.members {
                    member.assignment.clear();
                    metadata.clear();
                }
            }
            let members = found.members.iter().map(|(member, metadata)| {
                let instance =
                    member.instance_id.as_ref().filter(|_| version >= 4).map(to_str_bytes);
                DescribedGroupMember::default()
                    .with_member_id(to_str_bytes(&member.id))
                    .with_group_instance_id(instance)
                    .with_client_id(to_str_bytes(&member.client_id))
                    .with_client_host(to_str_bytes(&member.client_host))
                    .with_member_metadata(metadata.clone())
                    .with_member_assignment(member.assignment.clone())
            });
            out.with_group_state(StrBytes::from_static_str(found.state))
                .with_protocol_type(to_str_bytes(&found.protocol_type))
                .with_protocol_data(to_str_bytes(&found.protocol))
                .with_members(members.collect())
        }
    }
}

/// Handles ListGroups. Lists only the groups that this broker coordinates.
pub(super) async fn list_groups(
    broker: &Broker,
    request: ListGroupsRequest,
    version: i16,
) -> ListGroupsResponse {
    let out = ListGroupsResponse::default();
    let all = match broker.group_coordinator.list_groups().await {
        Ok(all) => all,
        // Not an error: clients send ListGroups to every broker.
        Err(ResponseError::NotCoordinator) => return out,
        Err(why) => return out.with_error_code(why.code()),
    };
    let wanted = |state: &str| {
        request.states_filter.is_empty()
            || request.states_filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(state))
    };
    let groups =
        all.into_iter().filter(|(_, _, state)| wanted(state)).map(|(group, kind, state)| {
            let state =
                if version >= 4 { StrBytes::from_static_str(state) } else { StrBytes::default() };
            ListedGroup::default()
                .with_group_id(GroupId(to_str_bytes(&group)))
                .with_protocol_type(to_str_bytes(&kind))
                .with_group_state(state)
        });
    out.with_groups(groups.collect())
}

/// Handles DeleteGroups.
pub(super) async fn delete_groups(
    broker: &Arc<Broker>,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(request.groups_names.len());
    for group in request.groups_names {
        let deleted = broker.group_coordinator.delete_group(&to_prefixed_string(&group)).await;
        let response = DeletableGroupResult::default().with_group_id(group);
        results.push(response.with_error_code(error_code(deleted)));
    }
    DeleteGroupsResponse::default().with_results(results)
}
