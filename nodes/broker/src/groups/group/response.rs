//! The outputs of a group (responses and log entries) and the identity of a requester. These types
//! are independent of the wire format. The requests themselves are methods of `Group`.

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::super::entry::Entry;
use crate::coding::Label;

/// Identifies a pending request. The caller of `Group` maps each ticket to its waiter.
pub(crate) type Ticket = u64;

/// The response to a JoinGroup or SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GroupResponse {
    /// The member has joined a generation.
    Joined(JoinResult),
    /// The member must join again with this id.
    MemberIdRequired(Label),
    /// The member's assignment.
    Assignment(Bytes),
    /// The request failed with this error.
    Rejected(ResponseError),
}

/// The result of a successful JoinGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinResult {
    pub(crate) generation: i32,
    pub(crate) protocol: Label,
    pub(crate) leader: Label,
    /// The id of the joining member.
    pub(crate) member_id: Label,
    /// Each member's id, instance id and protocol metadata. Empty unless the recipient is the
    /// leader.
    pub(crate) members: Vec<(Label, Option<Label>, Bytes)>,
}

/// The responses and log entry produced by an operation on a group.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The responses to send, each with the ticket of its request.
    pub(crate) responses: Vec<(Ticket, GroupResponse)>,
    /// An entry to append to the log. Call `Group::on_logged` once it is committed.
    pub(crate) log: Option<Entry>,
}

impl Effects {
    pub(super) fn respond(&mut self, ticket: Option<Ticket>, response: GroupResponse) {
        self.responses.extend(ticket.map(|ticket| (ticket, response)));
    }

    pub(super) fn single_response(ticket: Ticket, response: GroupResponse) -> Effects {
        Effects { responses: vec![(ticket, response)], log: None }
    }
}

/// The sender of a request: its member id and, for a static member, its instance id.
#[derive(Clone, Debug)]
pub(crate) struct GroupMemberIdentity {
    pub(crate) id: Label,
    pub(crate) instance_id: Option<Label>,
}
