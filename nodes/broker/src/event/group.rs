//! Consumer group events. The coordinator emits one when a new generation is in the log. Members
//! emit their assignments, start offsets, processed records and commit results. Checks rely on the
//! members' events, because they reflect what a Kafka user sees.
//!
//! Members emit an event for the request as well as for the response, because a request only has to
//! reflect responses that arrived before it was sent. Heartbeats have no events.

use std::sync::Arc;

use crate::place::PartitionId;

host::events! {
    /// An event about a consumer group.
    pub enum GroupEvent: "group" {
        /// The coordinator has stored a new generation in the log.
        Generation = "generation" {
            /// The group.
            group: Arc<str>,
            /// The generation id.
            generation: i32,
            /// The number of members.
            members: u64,
        } => Story, "generation {generation} of {group}, {}", host::human::count_with_noun(*members, "members");
        /// A member sent a request to join the next generation.
        Joins = "group_join_sent" {
            /// The group.
            group: Arc<str>,
        } => Fine, "requests to join {group}";
        /// A member joined a generation.
        Joined = "group_joined" {
            /// The group.
            group: Arc<str>,
            /// The generation.
            generation: i32,
            /// The member's instance id if it has one, otherwise its member id.
            member: Arc<str>,
        } => Detail, "joined generation {generation} of {group}";
        /// A member received its assignment.
        Assigned = "group_assigned" {
            /// The group.
            group: Arc<str>,
            /// The generation.
            generation: i32,
            /// The member's instance id if it has one, otherwise its member id.
            member: Arc<str>,
            /// The assigned partitions.
            places: Vec<PartitionId>,
        } => Detail, "is assigned {} in {group}, generation {generation}", format_partitions(places);
        /// A member requested the group's committed offset for a partition.
        Asks = "group_offset_asked" {
            /// The partition.
            place: PartitionId,
            /// The group.
            group: Arc<str>,
        } => Fine, "requests the committed offset of {group} for {place}";
        /// The group's committed offset for a partition was returned.
        Found = "group_offset_found" {
            /// The partition.
            place: PartitionId,
            /// The group.
            group: Arc<str>,
            /// The next offset to read; -1 if nothing was committed.
            offset: i64,
        } => Fine, "committed offset of {group} for {place} is {offset}";
        /// The group's committed offset could not be read after the final fault.
        Unread = "group_offset_unread" {
            /// The partition.
            place: PartitionId,
            /// The group.
            group: Arc<str>,
        } => Detail, "cannot read the committed offset of {group} for {place}";
        /// A member finished processing records.
        Consumed = "group_consumed" {
            /// The partition.
            place: PartitionId,
            /// The group.
            group: Arc<str>,
            /// The generation.
            generation: i32,
            /// The first offset.
            first: i64,
            /// The offset after the last.
            end: i64,
        } => Fine, "{group} processed {first}..{end} of {place}";
        /// A member sent an offset commit.
        Commits = "group_commit_sent" {
            /// The partition.
            place: PartitionId,
            /// The group.
            group: Arc<str>,
            /// The generation.
            generation: i32,
            /// The next offset to read.
            offset: i64,
        } => Fine, "{group} commits {offset} of {place}, generation {generation}";
        /// An offset commit was acknowledged.
        Committed = "group_committed" {
            /// The partition.
            place: PartitionId,
            /// The group.
            group: Arc<str>,
            /// The generation.
            generation: i32,
            /// The next offset to read.
            offset: i64,
        } => Fine, "{group} has committed {offset} of {place}, generation {generation}";
        /// An offset commit was rejected or got no response.
        CommitRefused = "group_commit_refused" {
            /// The group.
            group: Arc<str>,
            /// The generation.
            generation: i32,
            /// Kafka's error code; 0 if there was no response.
            code: i16,
        } => Detail, "{group}: commit failed in generation {generation} (error {code})";
        /// A member left the group, or lost its membership and must rejoin.
        Left = "group_left" {
            /// The group.
            group: Arc<str>,
        } => Detail, "left {group}";
    }
}

pub(super) fn format_partitions(partitions: &[PartitionId]) -> String {
    match partitions {
        [] => "nothing".into(),
        _ => partitions.iter().map(PartitionId::to_string).collect::<Vec<_>>().join(" "),
    }
}
