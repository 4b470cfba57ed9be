//! Takes a new consumer group through its whole life with one member: join, sync, leave and delete.
//! On the way it sends requests that the coordinator must reject. Nothing else uses the group, so
//! without faults every response is known in advance.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::admin::{AdminClient, AdminError, OffsetAndMetadata, check_code};
use super::groups::encode_with_version_prefix;
use super::requests::to_millis_i32;
use crate::PartitionId;
use crate::event::{ConsumerEvent, format_error};
use crate::wire::str_bytes;

/// From this version of JoinGroup on, a new member must join twice (KIP-394).
pub(super) const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
const NEEDS_MEMBER_ID: (&str, Option<ResponseError>) =
    ("JoinGroup without a member id", Some(ResponseError::MemberIdRequired));
/// The member's timeouts are this multiple of `min_session`.
const SESSION_FACTOR: u32 = 20;

/// One run through a group's life.
#[derive(Clone, Debug)]
pub struct GroupProbe {
    partition_id: PartitionId,
    min_session: Duration,
    join_version: i16,
}

/// A response that differs from the expected one, as a [`ConsumerEvent::UnexpectedResponse`].
type ProbeResult<T = ()> = Result<T, ConsumerEvent>;

/// Builds the JoinGroup protocol of a consumer that subscribes to `topic`.
pub(super) fn consumer_protocol(
    assignor: &str,
    topic: &str,
    user_data: Option<Bytes>,
) -> JoinGroupRequestProtocol {
    let subscription = ConsumerProtocolSubscription::default()
        .with_topics(vec![str_bytes(topic)])
        .with_user_data(user_data);
    JoinGroupRequestProtocol::default()
        .with_name(str_bytes(assignor))
        .with_metadata(encode_with_version_prefix(0, &subscription))
}

pub(super) fn describe_wrong_code(code: i16, expected: i16) -> String {
    format!("returned {} instead of {}", format_error(code), format_error(expected))
}

/// Describes the response to `request`, and names the setting if one is the likely cause.
fn describe_mismatch(request: &str, expected: i16, code: Option<i16>) -> String {
    let hint = match code {
        None if request == "JoinGroup" => {
            "; `request_timeout` must exceed the brokers' `group_initial_delay`"
        }
        Some(code) if code == ResponseError::InvalidSessionTimeout.code() => {
            "; the brokers must accept sessions from `min_session` to 20 times that"
        }
        _ => "",
    };
    match code {
        Some(code) => describe_wrong_code(code, expected) + hint,
        None => format!("got no response{hint}"),
    }
}

/// Compares the result of `request` with `expected`, where `None` stands for success.
fn expect(
    request: &'static str,
    expected: Option<ResponseError>,
    result: Result<(), AdminError>,
) -> ProbeResult {
    let expected = expected.map_or(0, |error| error.code());
    let code = match result {
        Ok(()) => Some(0),
        Err(AdminError::Code(code)) => Some(code),
        Err(_) => None,
    };
    if code == Some(expected) {
        return Ok(());
    }
    let problem = describe_mismatch(request, expected, code).into();
    Err(ConsumerEvent::UnexpectedResponse { request, problem })
}

/// Sends `request` to the coordinator, and compares the error code of its response with `expected`.
async fn call<R: Request>(
    admin: &AdminClient,
    (name, expected): (&'static str, Option<ResponseError>),
    (version, request): (i16, &R),
    error_code: fn(&R::Response) -> i16,
) -> ProbeResult<R::Response> {
    let response = admin.call_coordinator(version, request).await;
    let result = response.as_ref().map_err(|error| *error).map(error_code).and_then(check_code);
    expect(name, expected, result)?;
    Ok(response.expect("a missing response is never the expected one"))
}

impl GroupProbe {
    /// The newest version of JoinGroup that the probe can send.
    pub const MAX_JOIN_VERSION: i16 = 5;

    /// Creates a probe whose member subscribes to the topic of `partition_id`, which must exist.
    /// The brokers must accept sessions from `min_session` to 20 times that.
    pub fn new(partition_id: PartitionId, min_session: Duration, join_version: i16) -> GroupProbe {
        GroupProbe { partition_id, min_session, join_version }
    }

    /// Runs the probe on the group of `admin`, which must not exist yet. Stops at the first
    /// unexpected response, and returns an event that describes it.
    pub async fn run(&self, admin: &AdminClient) -> Result<(), ConsumerEvent> {
        let joined = self.join_and_sync(admin).await?;
        self.send_invalid_requests(admin, &joined).await?;
        let abandons_id = self.join_version >= MEMBER_ID_REQUIRED_VERSION;
        if abandons_id {
            let request = self.join_request(admin, "range", self.min_session);
            self.send_join(admin, NEEDS_MEMBER_ID, &request).await?;
        }
        let leave = LeaveGroupRequest::default()
            .with_group_id(admin.group_id())
            .with_member_id(joined.member_id);
        call(admin, ("LeaveGroup", None), (1, &leave), |response| response.error_code).await?;
        if abandons_id {
            // The group is empty once the unused member id has expired.
            admin.client_host().clock().sleep(self.min_session * 2).await;
        }
        expect("DeleteGroups after the last member left", None, admin.delete_group().await)?;
        let again = admin.delete_group().await;
        expect("DeleteGroups of a deleted group", Some(ResponseError::GroupIdNotFound), again)
    }

    fn join_request(
        &self,
        admin: &AdminClient,
        assignor: &str,
        session: Duration,
    ) -> JoinGroupRequest {
        let protocol = consumer_protocol(assignor, &self.partition_id.topic, None);
        JoinGroupRequest::default()
            .with_group_id(admin.group_id())
            .with_session_timeout_ms(to_millis_i32(session))
            .with_rebalance_timeout_ms(to_millis_i32(session))
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![protocol])
    }

    async fn send_join(
        &self,
        admin: &AdminClient,
        expectation: (&'static str, Option<ResponseError>),
        request: &JoinGroupRequest,
    ) -> ProbeResult<JoinGroupResponse> {
        call(admin, expectation, (self.join_version, request), |response| response.error_code).await
    }

    async fn join_and_sync(&self, admin: &AdminClient) -> ProbeResult<JoinGroupResponse> {
        let mut join = self.join_request(admin, "range", self.min_session * SESSION_FACTOR);
        if self.join_version >= MEMBER_ID_REQUIRED_VERSION {
            join.member_id = self.send_join(admin, NEEDS_MEMBER_ID, &join).await?.member_id;
        }
        let joined = self.send_join(admin, ("JoinGroup", None), &join).await?;
        let assignment = SyncGroupRequestAssignment::default()
            .with_member_id(joined.leader.clone())
            .with_assignment(Bytes::new());
        let sync = SyncGroupRequest::default()
            .with_group_id(admin.group_id())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id.clone())
            .with_assignments(vec![assignment]);
        call(admin, ("SyncGroup", None), (1, &sync), |response| response.error_code).await?;
        Ok(joined)
    }

    /// Sends requests that must be rejected, and that must not start a rebalance.
    async fn send_invalid_requests(
        &self,
        admin: &AdminClient,
        joined: &JoinGroupResponse,
    ) -> ProbeResult {
        use ResponseError::{
            GroupSubscribedToTopic, IllegalGeneration, InconsistentGroupProtocol,
            InvalidSessionTimeout, NonEmptyGroup, UnknownMemberId,
        };
        for (name, error, assignor, session) in [
            (
                "JoinGroup with another assignor",
                InconsistentGroupProtocol,
                "other",
                self.min_session,
            ),
            ("JoinGroup with a session of 0", InvalidSessionTimeout, "range", Duration::ZERO),
        ] {
            let request = self.join_request(admin, assignor, session);
            self.send_join(admin, (name, Some(error)), &request).await?;
        }
        let offset = OffsetAndMetadata::new(0, -1, String::new());
        let committed = admin.commit_offset(&self.partition_id, &offset).await;
        expect("OffsetCommit of a non-member", Some(UnknownMemberId), committed)?;
        let deleted = admin.delete_offset(&self.partition_id).await;
        expect("OffsetDelete of a subscribed topic", Some(GroupSubscribedToTopic), deleted)?;
        expect("DeleteGroups with a member", Some(NonEmptyGroup), admin.delete_group().await)?;

        let generation = joined.generation_id;
        for (expectation, member_id, generation) in [
            (("Heartbeat of a non-member", Some(UnknownMemberId)), "unknown", generation),
            (
                ("Heartbeat of an old generation", Some(IllegalGeneration)),
                &joined.member_id,
                generation - 1,
            ),
            (("Heartbeat", None), &joined.member_id, generation),
        ] {
            let heartbeat = HeartbeatRequest::default()
                .with_group_id(admin.group_id())
                .with_generation_id(generation)
                .with_member_id(str_bytes(member_id));
            call(admin, expectation, (1, &heartbeat), |response| response.error_code).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mismatch_names_the_codes_and_the_likely_setting() {
        assert_eq!(
            describe_mismatch("DeleteGroups", 0, Some(68)),
            "returned NonEmptyGroup (68) instead of success"
        );
        assert!(describe_mismatch("JoinGroup", 0, None).ends_with("`group_initial_delay`"));
        assert!(describe_mismatch("JoinGroup", 79, Some(26)).contains("`min_session`"));
    }
}
