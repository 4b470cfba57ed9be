//! The outputs of a group (responses and log entries) and the identity of a requester. These types
//! are independent of the wire format. The requests themselves are methods of `ConsumerGroup`.

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::super::entry::GroupLogEntry;
use crate::coding::PrefixedString;

/// Identifies a pending request. The caller of `ConsumerGroup` maps each ticket to its waiter.
pub(crate) type RequestTicket = u64;

/// The response to a JoinGroup or SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GroupResponse {
    /// The member has joined a generation.
    Joined(JoinGroupResult),
    /// The member must join again with this id.
    MemberIdRequired(PrefixedString),
    /// The member's assignment.
    Assignment(Bytes),
    /// The request failed with this error.
    Rejected(ResponseError),
}

/// The result of a successful JoinGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinGroupResult {
    pub(crate) generation: i32,
    pub(crate) protocol: PrefixedString,
    pub(crate) leader: PrefixedString,
    /// The id of the joining member.
    pub(crate) member_id: PrefixedString,
    /// Each member's id, instance id and protocol metadata. Empty unless the recipient is the
    /// leader.
    pub(crate) members: Vec<(PrefixedString, Option<PrefixedString>, Bytes)>,
}

/// The responses and log entry produced by an operation on a group.
#[derive(Debug, Default)]
pub(crate) struct GroupEffects {
    /// The responses to send, each with the ticket of its request.
    pub(crate) responses: Vec<(RequestTicket, GroupResponse)>,
    /// An entry to append to the log. Call `ConsumerGroup::on_entry_committed` once it is
    /// committed.
    pub(crate) entry_to_append: Option<GroupLogEntry>,
}

impl GroupEffects {
    pub(super) fn respond(&mut self, ticket: Option<RequestTicket>, response: GroupResponse) {
        self.responses.extend(ticket.map(|ticket| (ticket, response)));
    }

    pub(super) fn reject(&mut self, ticket: Option<RequestTicket>, why: ResponseError) {
        self.respond(ticket, GroupResponse::Rejected(why));
    }

    pub(super) fn single_response(ticket: RequestTicket, response: GroupResponse) -> GroupEffects {
        GroupEffects { responses: vec![(ticket, response)], entry_to_append: None }
    }
}

/// The sender of a request: its member id and, for a static member, its instance id.
#[derive(Clone, Debug)]
pub(crate) struct GroupMemberIdentity {
    pub(crate) member_id: PrefixedString,
    pub(crate) instance_id: Option<PrefixedString>,
}
