//! What consumers record about their own behaviour: when they start, stop and stall, and which requests
//! fail. Liveness checks use these events to tell a delay that a consumer caused from one that the
//! brokers caused.

use std::sync::Arc;

use host::human::count_with_noun;
use host::unit::show_millis;

use super::group::format_partitions;
use crate::place::PartitionId;

/// Formats a Kafka error code with its name.
pub(crate) fn format_error(code: i16) -> String {
    match kafka_protocol::ResponseError::try_from_code(code) {
        Some(error) => format!("{error:?} ({code})"),
        None => "success".to_string(),
    }
}

host::events! {
    /// A change in a consumer's behaviour, or a description of its group.
    pub enum ConsumerEvent: "consumer" {
        /// A consumer starts to read, or to join its group.
        Starts = "consumer_starts" {
            /// The group; empty for a consumer without one.
            group: Arc<str>,
            /// The partitions that the consumer, or its group, is to read.
            partitions: Vec<PartitionId>,
            /// Whether it may skip records that were written before its first fetch.
            skips_backlog: bool,
            /// Whether it takes over the static membership that this host had before.
            is_static: bool,
        } => Detail, "starts to consume {}", format_partitions(partitions);
        /// A consumer stops reading.
        Stops = "consumer_stops" {
            /// Its session timeout; 0 if it has no group.
            session_ns: u64,
            /// Whether it is a member that does not send LeaveGroup.
            is_silent: bool,
        } => Detail, "stops consuming{}", if *is_silent { " without LeaveGroup" } else { "" };
        /// A group member stalls, and sends no heartbeats meanwhile.
        Stalls = "consumer_stalls" {
            /// The length of the stall.
            stall_ns: u64,
            /// The member's session timeout.
            session_ns: u64,
        } => Detail, "stalls for {} ms", show_millis(*stall_ns);
        /// A member's request to its coordinator failed for a reason other than a rebalance or the
        /// loss of its membership.
        RequestFailed = "group_request_failed" {
            /// Kafka's error code; 0 if there was no response.
            code: i16,
        } => Detail, "a request to the group coordinator {}",
            if *code == 0 { "got no response".into() } else { format!("failed with {}", format_error(*code)) };
        /// The coordinator's response to a [`GroupProbe`](crate::client::GroupProbe) had another error
        /// code than expected.
        UnexpectedResponse = "group_response_unexpected" {
            /// A description of the request.
            request: &'static str,
            /// What happened to the request.
            problem: Arc<str>,
        } => Detail, "{request} {problem}";
        /// All responses to a [`GroupProbe`](crate::client::GroupProbe) were the expected ones.
        ProbePassed = "group_probe_passed" {
            /// The group that the probe created and deleted.
            group: Arc<str>,
        } => Fine, "joined, left and deleted {group}";
        /// An admin client received the results of ListGroups and DescribeGroups for a group.
        GroupDescribed = "group_described" {
            /// The group.
            group: Arc<str>,
            /// Whether both results have the state `Stable`.
            is_stable: bool,
            /// The number of members.
            members: u64,
            /// The partitions that are assigned to the members, sorted.
            assigned: Vec<PartitionId>,
        } => Fine, "{group} is {} with {}, which own {}",
            if *is_stable { "stable" } else { "not stable" }, count_with_noun(*members, "members"),
            format_partitions(assigned);
    }
}
