//! A scripted group member. It sends only what the script tells it to, on its own connection.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError::{
    InvalidGroupId, MemberIdRequired, NotCoordinator, RebalanceInProgress,
};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::conversation::{Connection, Conversation, Expected, Outcome, PendingCall, SUCCESS};
use crate::client::group_probe::{MEMBER_ID_REQUIRED_VERSION, consumer_protocol};
use crate::client::requests::to_millis_i32;
use crate::wire::str_bytes;

pub(super) type PendingJoin = PendingCall<JoinGroupRequest>;

/// The topic that all of a client's members subscribe to. It has two empty partitions.
pub(super) fn subscribed_topic(talk: &Conversation) -> String {
    format!("probe-{}", talk.host().name())
}

#[derive(Clone)]
pub(super) struct ScriptedMember {
    pub(super) coordinator: Connection,
    pub(super) group_id: GroupId,
    /// Empty until the coordinator has issued one.
    pub(super) id: StrBytes,
    pub(super) instance_id: Option<StrBytes>,
    pub(super) generation: i32,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    pub(super) protocol_type: &'static str,
    /// The supported protocols, in order of preference.
    pub(super) assignors: &'static [&'static str],
    /// Part of the protocol metadata, which it makes differ between members.
    pub(super) user_data: usize,
    /// What the group leader last assigned to this member.
    pub(super) assignment: Bytes,
}

impl ScriptedMember {
    /// Creates a dynamic member that has not joined, and whose timeouts outlast the script.
    pub(super) fn new(coordinator: Connection, group_id: GroupId) -> ScriptedMember {
        ScriptedMember {
            group_id,
            id: StrBytes::default(),
            instance_id: None,
            generation: -1,
            session_timeout: coordinator.talk.long_timeout(),
            rebalance_timeout: coordinator.talk.long_timeout(),
            protocol_type: "consumer",
            assignors: &["range"],
            user_data: coordinator.talk.below(1 << 30),
            assignment: Bytes::new(),
            coordinator,
        }
    }

    fn talk(&self) -> &Conversation {
        &self.coordinator.talk
    }

    /// Returns this member on a new connection, where no pending request blocks it.
    pub(super) async fn reconnected(&self) -> Outcome<ScriptedMember> {
        Ok(ScriptedMember { coordinator: self.coordinator.another().await?, ..self.clone() })
    }

    /// Returns this member after a restart, which loses its member id.
    pub(super) async fn restarted(&self) -> Outcome<ScriptedMember> {
        Ok(ScriptedMember { id: StrBytes::default(), ..self.reconnected().await? })
    }

    /// The oldest usable version of an API that has instance ids from `static_version` on.
    pub(super) fn min_version(&self, static_version: i16) -> i16 {
        if self.instance_id.is_some() { static_version } else { 0 }
    }

    pub(super) fn protocol(&self, assignor: &str) -> JoinGroupRequestProtocol {
        let user_data = format!("{assignor} {}", self.user_data);
        consumer_protocol(assignor, &subscribed_topic(self.talk()), Some(user_data.into()))
    }

    pub(super) fn join_request(&self) -> JoinGroupRequest {
        JoinGroupRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_session_timeout_ms(to_millis_i32(self.session_timeout))
            .with_rebalance_timeout_ms(to_millis_i32(self.rebalance_timeout))
            .with_protocol_type(str_bytes(self.protocol_type))
            .with_protocols(self.assignors.iter().map(|name| self.protocol(name)).collect())
    }

    fn join_version(&self) -> i16 {
        // In version 0, the session timeout is also the rebalance timeout.
        let for_timeouts = i16::from(self.session_timeout != self.rebalance_timeout);
        self.talk().version::<JoinGroupRequest>(self.min_version(5).max(for_timeouts))
    }

    /// Obtains a member id without joining (KIP-394).
    pub(super) async fn request_id(&mut self) -> Outcome {
        let version = self.talk().version::<JoinGroupRequest>(MEMBER_ID_REQUIRED_VERSION);
        let response = self.coordinator.call_in(version, &self.join_request()).await?;
        self.id = response.member_id;
        self.talk().expect_code(response.error_code, Some(MemberIdRequired))
    }

    pub(super) async fn start_join(&mut self) -> Outcome<PendingJoin> {
        let version = self.join_version();
        if version >= MEMBER_ID_REQUIRED_VERSION && self.id.is_empty() && self.instance_id.is_none()
        {
            self.request_id().await?;
        }
        Ok(self.coordinator.start(version, self.join_request()))
    }

    pub(super) async fn expect_join_rejected(&self, expected: Expected) -> Outcome {
        let response = self.coordinator.call_in(self.join_version(), &self.join_request()).await?;
        self.talk().expect_code(response.error_code, expected)?;
        self.talk().expect_eq("generation", response.generation_id, -1)
    }

    /// Sends SyncGroup with the nonempty assignments of `assigned`.
    pub(super) fn start_sync(&self, assigned: &[ScriptedMember]) -> PendingCall<SyncGroupRequest> {
        let assignments = assigned.iter().filter(|it| !it.assignment.is_empty()).map(|member| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.id.clone())
                .with_assignment(member.assignment.clone())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assignments.collect());
        self.coordinator
            .start(self.talk().version::<SyncGroupRequest>(self.min_version(3)), request)
    }

    pub(super) async fn finish_sync(
        &self,
        sync: PendingCall<SyncGroupRequest>,
        expected: Expected,
    ) -> Outcome {
        let response = sync.response().await?;
        self.talk().expect_code(response.error_code, expected)?;
        let assignment = if expected == SUCCESS { self.assignment.clone() } else { Bytes::new() };
        self.talk().expect_eq("assignment", response.assignment, assignment)
    }

    /// Sends a SyncGroup whose assignments the coordinator must ignore.
    pub(super) async fn sync(&self, expected: Expected) -> Outcome {
        let ignored = ScriptedMember { assignment: Bytes::from_static(b"ignored"), ..self.clone() };
        self.finish_sync(self.start_sync(&[ignored]), expected).await
    }

    async fn heartbeat_code(&self) -> Outcome<i16> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id.clone())
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance_id.clone())
            .with_generation_id(self.generation);
        let version = self.talk().version::<HeartbeatRequest>(self.min_version(3));
        Ok(self.coordinator.call_in(version, &request).await?.error_code)
    }

    pub(super) async fn heartbeat(&self, expected: Expected) -> Outcome {
        self.talk().expect_code(self.heartbeat_code().await?, expected)
    }

    /// Sends heartbeats until one reports a rebalance, for at most twice the short timeout.
    pub(super) async fn heartbeat_until_rebalance(&self) -> Outcome {
        let talk = self.talk();
        let deadline = talk.now() + talk.short_timeout() * 2;
        loop {
            let code = self.heartbeat_code().await?;
            if code != 0 || talk.now() > deadline {
                return talk.expect_code(code, Some(RebalanceInProgress));
            }
            talk.sleep(talk.tolerance() / 3).await;
        }
    }

    pub(super) async fn leave(&self, expected: Expected) -> Outcome {
        let talk = self.talk();
        let version = talk.version::<LeaveGroupRequest>(self.min_version(3));
        let mut request = LeaveGroupRequest::default().with_group_id(self.group_id.clone());
        if version < 3 {
            request.member_id = self.id.clone();
        } else {
            let identity = MemberIdentity::default().with_member_id(self.id.clone());
            request.members.push(identity.with_group_instance_id(self.instance_id.clone()));
        }
        let response = self.coordinator.call_in(version, &request).await?;
        let is_about_group = matches!(expected, Some(InvalidGroupId | NotCoordinator));
        if version < 3 || is_about_group {
            return talk.expect_code(response.error_code, expected);
        }
        talk.expect_code(response.error_code, SUCCESS)?;
        let result = talk.only(response.members)?;
        talk.expect_code(result.error_code, expected)?;
        talk.expect_eq(
            "member",
            (&result.member_id, &result.group_instance_id),
            (&self.id, &self.instance_id),
        )
    }
}
