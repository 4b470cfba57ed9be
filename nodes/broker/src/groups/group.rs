//! The coordinator's in-memory state of one group: its members, pending requests and deadlines.
//! This is a pure state machine. Its inputs are member requests and the current time, and its
//! outputs are responses and log entries. It follows Kafka's rules for client-side assignment
//! (KIP-62, KIP-345, KIP-394).
//!
//! A rebalance is a cycle. Members **join**, the new **generation** is logged, the group leader
//! **assigns** partitions, and the assignments are logged. The group is then stable until a member
//! joins, leaves or times out. A request with an older generation is rejected, so that the member
//! rejoins. Each step has a deadline, and members that miss it are removed. A generation is
//! announced only after it is in the log, so no generation id is used twice.
//!
//! Assignments are opaque to the coordinator. Committed offsets are in `store`.

mod join;
mod member;
mod response;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use host::Mono;
use kafka_protocol::ResponseError;

use super::GroupDescription;
use super::entry::{GenerationMetadata, GroupLogEntry, MemberMetadata};
use super::store::StoredGroup;
use crate::coding::{CountedList, PrefixedString};
use crate::rules::InjectedBugs;
use member::GroupMember;
pub(crate) use response::{
    GroupEffects, GroupMemberIdentity, GroupResponse, JoinGroupResult, RequestTicket,
};

/// The maximum total size of a generation's assignments, which must fit in one log entry.
const MAX_ASSIGNMENT_BYTES: usize = 16 << 20;

/// A group's phase in the rebalance cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RebalancePhase {
    /// The group has no members.
    Empty,
    /// Members can join until `deadline`. In a previously empty group, the first members wait for
    /// others until `initial_delay_end`.
    Joining { deadline: Mono, initial_delay_end: Option<Mono> },
    /// The new generation is being appended to the log.
    LoggingGeneration,
    /// The leader must send the assignments before `deadline`.
    AwaitingAssignments { deadline: Mono },
    /// The assignments are being appended to the log.
    LoggingAssignments { deadline: Mono },
    /// The rebalance is complete. Members that have not sent SyncGroup must do so before
    /// `sync_deadline`.
    Stable { sync_deadline: Option<Mono> },
}

/// The coordinator's in-memory state of one consumer group.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    name: PrefixedString,
    protocol_type: PrefixedString,
    generation: i32,
    protocol: PrefixedString,
    leader: PrefixedString,
    members: BTreeMap<PrefixedString, GroupMember>,
    /// Member ids that were issued but not yet used to join, with their expiry times.
    pending_member_ids: BTreeMap<PrefixedString, Mono>,
    phase: RebalancePhase,
    /// Whether the membership changed while a generation was being logged, so that another
    /// rebalance is needed.
    needs_rebalance: bool,
    /// How long the first members of an empty group wait for others to join.
    initial_rebalance_delay: Duration,
    bugs: InjectedBugs,
}

impl ConsumerGroup {
    /// Creates a group from its stored state, giving each member a full session. `initial_delay` is
    /// how long the first members of an empty group wait for others to join.
    pub(crate) fn new(
        name: &PrefixedString,
        stored: Option<&StoredGroup>,
        now: Mono,
        (initial_delay, bugs): (Duration, InjectedBugs),
    ) -> ConsumerGroup {
        let GenerationMetadata {
            generation,
            protocol_type,
            protocol,
            leader,
            members: stored_members,
        } = stored.map(|stored| stored.metadata.clone()).unwrap_or_default();
        let assigned = stored.is_some_and(|stored| stored.has_assignments);
        let stored_members = stored_members.0.into_iter();
        let members = stored_members
            .map(|metadata| (metadata.id.clone(), GroupMember::new(metadata, now)))
            .collect();
        let mut group = ConsumerGroup {
            name: name.clone(),
            protocol_type,
            generation,
            protocol,
            leader,
            members,
            pending_member_ids: BTreeMap::new(),
            phase: RebalancePhase::Empty,
            needs_rebalance: false,
            initial_rebalance_delay: initial_delay,
            bugs,
        };
        if !group.members.is_empty() {
            let deadline = now + group.rebalance_timeout();
            group.phase = match assigned {
                true => RebalancePhase::Stable { sync_deadline: None },
                false => RebalancePhase::AwaitingAssignments { deadline },
            };
        }
        group
    }

    /// Whether the group has no members and no pending member ids.
    pub(crate) fn is_empty(&self) -> bool {
        self.phase == RebalancePhase::Empty && self.pending_member_ids.is_empty()
    }

    /// Whether the group is in Kafka's state `Empty`. It may have pending member ids.
    pub(crate) fn is_in_empty_state(&self) -> bool {
        self.phase == RebalancePhase::Empty
    }

    /// Whether the last member is gone, but the log does not record that yet.
    pub(crate) fn is_becoming_empty(&self) -> bool {
        self.phase == RebalancePhase::LoggingGeneration && self.members.is_empty()
    }

    /// Kafka's name for the group's current state.
    pub(crate) fn state_name(&self) -> &'static str {
        match self.phase {
            RebalancePhase::Empty => "Empty",
            RebalancePhase::Joining { .. } | RebalancePhase::LoggingGeneration => {
                "PreparingRebalance"
            }
            RebalancePhase::AwaitingAssignments { .. }
            | RebalancePhase::LoggingAssignments { .. } => "CompletingRebalance",
            RebalancePhase::Stable { .. } => "Stable",
        }
    }

    pub(crate) fn protocol_type(&self) -> &PrefixedString {
        &self.protocol_type
    }

    /// Returns the state, the protocol type, the selected protocol, and each member with its
    /// metadata for that protocol.
    pub(crate) fn describe(&self) -> GroupDescription {
        let members = self.members.values().map(|member| &member.metadata);
        GroupDescription {
            state: self.state_name(),
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: members.map(|m| (m.clone(), m.protocol_metadata(&self.protocol))).collect(),
        }
    }

    /// The longest rebalance timeout of any member.
    fn rebalance_timeout(&self) -> Duration {
        let longest =
            self.members.values().map(|member| member.metadata.rebalance_timeout_ms).max();
        Duration::from_millis(u64::from(longest.unwrap_or(0)))
    }

    /// Looks up the member that sent a request, after checking its instance id.
    fn checked_member_mut(
        &mut self,
        identity: &GroupMemberIdentity,
    ) -> Result<&mut GroupMember, ResponseError> {
        self.check_instance_id(identity)?;
        self.members.get_mut(&identity.member_id).ok_or(ResponseError::UnknownMemberId)
    }

    /// Checks that a static member's id is the one most recently issued for its instance id.
    fn check_instance_id(
        &self,
        GroupMemberIdentity { member_id, instance_id }: &GroupMemberIdentity,
    ) -> Result<(), ResponseError> {
        let Some(instance_id) = instance_id else { return Ok(()) };
        match self.static_member_id(instance_id) {
            Some(current_id) if current_id == member_id => Ok(()),
            Some(_) => Err(ResponseError::FencedInstanceId),
            None => Err(ResponseError::UnknownMemberId),
        }
    }

    /// Returns the member id of the static member with the given instance id.
    fn static_member_id(&self, instance_id: &PrefixedString) -> Option<&PrefixedString> {
        let found =
            self.members.values().find(|m| m.metadata.instance_id.as_ref() == Some(instance_id));
        found.map(|member| &member.metadata.id)
    }

    /// Whether a joining member has the group's protocol type and supports a protocol that all
    /// other members support.
    fn is_protocol_compatible(
        &self,
        protocol_type: &PrefixedString,
        metadata: &MemberMetadata,
    ) -> bool {
        let others = || self.members.values().filter(|member| member.metadata.id != metadata.id);
        let shared = |name: &PrefixedString| others().all(|member| member.metadata.supports(name));
        !protocol_type.is_empty()
            && (others().next().is_none() || self.protocol_type == *protocol_type)
            && metadata.protocols.0.iter().any(|(name, _)| shared(name))
    }

    /// Builds the JoinGroup response for a member of the current generation.
    fn join_response(&self, id: &PrefixedString) -> GroupResponse {
        self.join_response_listing(id, self.members.values().map(|member| &member.metadata))
    }

    /// Like `join_response`, but the leader's response lists `members`.
    fn join_response_listing<'a>(
        &self,
        id: &PrefixedString,
        members: impl Iterator<Item = &'a MemberMetadata>,
    ) -> GroupResponse {
        let entries = members
            .map(|m| (m.id.clone(), m.instance_id.clone(), m.protocol_metadata(&self.protocol)));
        GroupResponse::Joined(JoinGroupResult {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            member_id: id.clone(),
            members: if *id == self.leader { entries.collect() } else { Vec::new() },
        })
    }

    /// Returns the protocol that most members prefer, among those that all members support.
    fn select_protocol(&self) -> PrefixedString {
        let mut votes: BTreeMap<&PrefixedString, usize> = BTreeMap::new();
        let supported =
            |name: &PrefixedString| self.members.values().all(|m| m.metadata.supports(name));
        for member in self.members.values() {
            let preferred = member.metadata.protocols.0.iter().find(|(name, _)| supported(name));
            if let Some((name, _)) = preferred {
                *votes.entry(name).or_default() += 1;
            }
        }
        let best = votes.into_iter().max_by_key(|(_, votes)| *votes);
        best.map(|(name, _)| name.clone()).unwrap_or_default()
    }

    /// Starts a rebalance, which requires all members to rejoin.
    fn prepare_rebalance(&mut self, now: Mono, effects: &mut GroupEffects) {
        let deadline = now + self.rebalance_timeout();
        self.phase = match self.phase {
            RebalancePhase::Joining { .. } => return,
            RebalancePhase::LoggingGeneration => {
                self.needs_rebalance = true;
                return;
            }
            RebalancePhase::Empty => {
                let initial_delay_end = Some((now + self.initial_rebalance_delay).min(deadline));
                RebalancePhase::Joining { deadline, initial_delay_end }
            }
            _ => RebalancePhase::Joining { deadline, initial_delay_end: None },
        };
        for member in self.members.values_mut() {
            for ticket in
                [member.sync_waiter.take(), member.join_commit_waiter.take()].into_iter().flatten()
            {
                member.renew_session(now);
                effects.reject(Some(ticket), ResponseError::RebalanceInProgress);
            }
        }
    }

    /// Starts the next generation if all members have joined or the deadline has passed.
    fn try_complete_join(&mut self, now: Mono, effects: &mut GroupEffects) {
        let RebalancePhase::Joining { deadline, initial_delay_end } = self.phase else { return };
        let all_joined = self.members.values().all(|m| m.join_waiter.is_some());
        // As in Kafka, the first rebalance of an empty group does not wait for pending member ids.
        let expects_more = match initial_delay_end {
            Some(initial_delay_end) => now < initial_delay_end,
            None => !self.pending_member_ids.is_empty(),
        };
        let may_wait = now < deadline || self.bugs.silence_ignored;
        if may_wait && (!all_joined || expects_more) {
            return;
        }
        // A static member that has not rejoined stays until its session expires.
        self.members.retain(|_, m| m.join_waiter.is_some() || m.metadata.instance_id.is_some());
        let has_joined = |m: &GroupMember| m.join_waiter.is_some();
        if !self.members.get(&self.leader).is_some_and(has_joined) {
            match self.members.values().find(|m| has_joined(m)) {
                Some(first) => self.leader = first.metadata.id.clone(),
                None if self.members.is_empty() => self.leader = PrefixedString::default(),
                // No member has rejoined, so none can compute the assignments.
                None => {
                    self.phase = RebalancePhase::Joining {
                        deadline: now + self.rebalance_timeout(),
                        initial_delay_end: None,
                    };
                    return;
                }
            }
        }
        self.protocol = self.select_protocol();
        self.generation += 1;
        for member in self.members.values_mut() {
            (member.join_commit_waiter, member.has_sent_sync) = (member.join_waiter.take(), false);
            member.metadata.assignment = Bytes::new();
        }
        self.phase = RebalancePhase::LoggingGeneration;
        let metadata = GenerationMetadata {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: CountedList(self.members.values().map(|m| m.metadata.clone()).collect()),
        };
        effects.entry_to_append =
            Some(GroupLogEntry::StartGeneration { group: self.name.clone(), metadata });
    }

    /// Advances the group after `entry` has been committed to the log.
    pub(crate) fn on_entry_committed(&mut self, now: Mono, entry: &GroupLogEntry) -> GroupEffects {
        let mut effects = GroupEffects::default();
        match entry {
            GroupLogEntry::StartGeneration { metadata, .. }
                if self.phase == RebalancePhase::LoggingGeneration =>
            {
                self.send_join_responses(now, metadata, &mut effects)
            }
            GroupLogEntry::StoreAssignments { generation, assignments, .. }
                if *generation == self.generation =>
            {
                let RebalancePhase::LoggingAssignments { deadline } = self.phase else {
                    return effects;
                };
                let assignments: BTreeMap<_, _> = assignments.0.iter().cloned().collect();
                for (id, member) in &mut self.members {
                    let owner = if self.bugs.part_of_leader { &self.leader } else { id };
                    member.metadata.assignment =
                        assignments.get(owner).cloned().unwrap_or_default();
                    let assignment = member.metadata.assignment.clone();
                    if member.sync_waiter.is_some() {
                        member.renew_session(now);
                    }
                    effects
                        .respond(member.sync_waiter.take(), GroupResponse::Assignment(assignment));
                }
                let all_synced = self.bugs.sync_deadline_dropped
                    || self.members.values().all(|member| member.has_sent_sync);
                self.phase =
                    RebalancePhase::Stable { sync_deadline: (!all_synced).then_some(deadline) };
            }
            GroupLogEntry::ReplaceMember { old_member_id, new_member: metadata, .. } => {
                let member = self.members.get_mut(&metadata.id);
                let ticket = member.and_then(|member| member.join_commit_waiter.take());
                if let GroupResponse::Joined(join_result) = self.join_response(&metadata.id) {
                    // The rejoined member must not act as leader, because a stable group accepts no
                    // new assignments.
                    let is_leader = join_result.leader == metadata.id;
                    let leader = if is_leader { old_member_id.clone() } else { join_result.leader };
                    let join_result =
                        JoinGroupResult { leader, members: Vec::new(), ..join_result };
                    effects.respond(ticket, GroupResponse::Joined(join_result));
                }
            }
            _ => {}
        }
        effects
    }

    /// Responds to the pending JoinGroup requests once the generation is in the log.
    fn send_join_responses(
        &mut self,
        now: Mono,
        logged: &GenerationMetadata,
        effects: &mut GroupEffects,
    ) {
        let ids: Vec<PrefixedString> = self.members.keys().cloned().collect();
        for id in ids {
            // A member that joined in the meantime belongs to the next generation.
            let joined = self.join_response_listing(&id, logged.members.0.iter());
            let Some(member) = self.members.get_mut(&id) else { continue };
            if let Some(ticket) = member.join_commit_waiter.take() {
                member.renew_session(now);
                effects.respond(Some(ticket), joined);
            }
        }
        let deadline = now + self.rebalance_timeout();
        // A member that disconnected in the meantime stays until its session expires.
        // If the last member left in the meantime, the logged generation still lists it, so an
        // empty generation must follow.
        self.phase = match self.members.is_empty() && !self.needs_rebalance {
            true => RebalancePhase::Empty,
            false => RebalancePhase::AwaitingAssignments { deadline },
        };
        if std::mem::take(&mut self.needs_rebalance) {
            self.prepare_rebalance(now, effects);
            self.try_complete_join(now, effects);
        }
    }

    /// Handles SyncGroup. A member requests its assignment, and the leader also supplies the
    /// assignments of all members.
    pub(crate) fn handle_sync(
        &mut self,
        now: Mono,
        ticket: RequestTicket,
        (identity, generation): (&GroupMemberIdentity, i32),
        assignments: Vec<(PrefixedString, Bytes)>,
    ) -> GroupEffects {
        let current_generation = self.generation;
        let phase = self.phase;
        let is_leader = self.leader == identity.member_id;
        let member = match self.checked_member_mut(identity) {
            Ok(_) if generation != current_generation => Err(ResponseError::IllegalGeneration),
            found => found,
        };
        let member = match member {
            Ok(member) => member,
            Err(why) => return GroupEffects::single_response(ticket, GroupResponse::Rejected(why)),
        };
        member.renew_session(now);
        let mut effects = GroupEffects::default();
        match phase {
            RebalancePhase::Empty => effects.reject(Some(ticket), ResponseError::UnknownMemberId),
            RebalancePhase::Joining { .. } | RebalancePhase::LoggingGeneration => {
                effects.reject(Some(ticket), ResponseError::RebalanceInProgress);
            }
            RebalancePhase::Stable { .. } => {
                member.has_sent_sync = true;
                let assignment = member.metadata.assignment.clone();
                effects.respond(Some(ticket), GroupResponse::Assignment(assignment));
            }
            RebalancePhase::AwaitingAssignments { deadline }
            | RebalancePhase::LoggingAssignments { deadline } => {
                member.has_sent_sync = true;
                let superseded = member.sync_waiter.replace(ticket);
                effects.reject(superseded, ResponseError::RebalanceInProgress);
                let size: usize =
                    assignments.iter().map(|(id, assignment)| id.len() + assignment.len()).sum();
                if is_leader && size > MAX_ASSIGNMENT_BYTES {
                    effects.reject(member.sync_waiter.take(), ResponseError::UnknownServerError);
                } else if is_leader && phase == (RebalancePhase::AwaitingAssignments { deadline }) {
                    self.phase = RebalancePhase::LoggingAssignments { deadline };
                    let group = self.name.clone();
                    let assignments = CountedList(assignments);
                    effects.entry_to_append =
                        Some(GroupLogEntry::StoreAssignments { group, generation, assignments });
                }
            }
        }
        effects
    }

    /// Handles Heartbeat.
    pub(crate) fn handle_heartbeat(
        &mut self,
        now: Mono,
        identity: &GroupMemberIdentity,
        generation: i32,
    ) -> Result<(), ResponseError> {
        let current_generation = self.generation;
        let phase = self.phase;
        let member = self.checked_member_mut(identity)?;
        if generation != current_generation {
            return Err(ResponseError::IllegalGeneration);
        }
        member.renew_session(now);
        match phase {
            RebalancePhase::Joining { .. } if self.bugs.heartbeat_hides_rebalance => Ok(()),
            RebalancePhase::Joining { .. } | RebalancePhase::LoggingGeneration => {
                Err(ResponseError::RebalanceInProgress)
            }
            _ => Ok(()),
        }
    }

    /// Checks against the in-memory state that a member may commit offsets. A non-member may commit
    /// only while the group is empty.
    pub(crate) fn check_offset_commit(
        &mut self,
        now: Mono,
        identity: &GroupMemberIdentity,
        generation: i32,
    ) -> Result<(), ResponseError> {
        if generation < 0 && identity.member_id.is_empty() {
            return if self.members.is_empty() {
                Ok(())
            } else {
                Err(ResponseError::UnknownMemberId)
            };
        }
        let completing_rebalance =
            !matches!(self.phase, RebalancePhase::Stable { .. } | RebalancePhase::Joining { .. });
        match self.handle_heartbeat(now, identity, generation) {
            // Let a member commit its progress before it rejoins.
            Err(ResponseError::RebalanceInProgress) if !completing_rebalance => Ok(()),
            Ok(()) if completing_rebalance => Err(ResponseError::RebalanceInProgress),
            result => result,
        }
    }

    /// Handles LeaveGroup.
    pub(crate) fn handle_leave(
        &mut self,
        now: Mono,
        identity: &GroupMemberIdentity,
    ) -> Result<GroupEffects, ResponseError> {
        let mut effects = GroupEffects::default();
        let id = match &identity.instance_id {
            Some(instance_id) if identity.member_id.is_empty() => {
                self.static_member_id(instance_id).cloned().ok_or(ResponseError::UnknownMemberId)?
            }
            _ => identity.member_id.clone(),
        };
        if self.pending_member_ids.remove(&id).is_none() {
            self.checked_member_mut(&GroupMemberIdentity {
                member_id: id.clone(),
                instance_id: identity.instance_id.clone(),
            })?;
            self.drop_member(&id, &mut effects);
            if !self.bugs.leave_starts_no_rebalance || self.members.is_empty() {
                self.prepare_rebalance(now, &mut effects);
            }
        }
        self.try_complete_join(now, &mut effects);
        Ok(effects)
    }

    fn drop_member(&mut self, id: &PrefixedString, effects: &mut GroupEffects) {
        let Some(member) = self.members.remove(id) else { return };
        for ticket in [member.join_waiter, member.join_commit_waiter, member.sync_waiter] {
            effects.reject(ticket, ResponseError::UnknownMemberId);
        }
    }

    /// Cancels the pending request `ticket` after its connection broke. The member gets one session
    /// timeout to come back.
    pub(crate) fn cancel_waiter(&mut self, now: Mono, ticket: RequestTicket) {
        for member in self.members.values_mut() {
            for waiter in
                [&mut member.join_waiter, &mut member.join_commit_waiter, &mut member.sync_waiter]
            {
                if *waiter == Some(ticket) {
                    *waiter = None;
                    member.session_expires_at =
                        now + Duration::from_millis(u64::from(member.metadata.session_timeout_ms));
                }
            }
        }
    }

    /// Handles expired deadlines. Call it when the time returned by `next_deadline` is reached.
    pub(crate) fn handle_deadlines(&mut self, now: Mono) -> GroupEffects {
        let mut effects = GroupEffects::default();
        self.pending_member_ids.retain(|_, expires_at| *expires_at > now);
        let missed_sync = |member: &GroupMember| match self.phase {
            RebalancePhase::AwaitingAssignments { deadline }
            | RebalancePhase::LoggingAssignments { deadline }
            | RebalancePhase::Stable { sync_deadline: Some(deadline) } => {
                now >= deadline && !member.has_sent_sync
            }
            _ => false,
        };
        let never_expire = self.bugs.silence_ignored;
        let expired = |m: &GroupMember| {
            (!m.has_pending_request() && m.session_expires_at <= now && !never_expire)
                || missed_sync(m)
        };
        let expired = self.members.values().filter(|m| expired(m)).map(|m| m.metadata.id.clone());
        let expired: Vec<PrefixedString> = expired.collect();
        for id in &expired {
            self.drop_member(id, &mut effects);
        }
        if !expired.is_empty() {
            self.prepare_rebalance(now, &mut effects);
        }
        match &mut self.phase {
            RebalancePhase::Stable { sync_deadline: deadline }
                if deadline.is_some_and(|deadline| now >= deadline) =>
            {
                *deadline = None
            }
            // The assignments were not logged before the deadline, so waiting members must rejoin.
            RebalancePhase::AwaitingAssignments { deadline }
            | RebalancePhase::LoggingAssignments { deadline }
                if now >= *deadline =>
            {
                self.prepare_rebalance(now, &mut effects);
            }
            _ => {}
        }
        self.try_complete_join(now, &mut effects);
        effects
    }

    /// Returns the group's earliest deadline, or `Mono::NEVER` if it has none.
    pub(crate) fn next_deadline(&self) -> Mono {
        let never_expire = self.bugs.silence_ignored;
        let members =
            self.members.values().filter(|member| !member.has_pending_request() && !never_expire);
        let members = members.map(|member| member.session_expires_at);
        let phase = match self.phase {
            RebalancePhase::Joining { deadline, initial_delay_end } => {
                let all_joined = self.members.values().all(|member| member.join_waiter.is_some());
                let deadline = if self.bugs.silence_ignored { Mono::NEVER } else { deadline };
                initial_delay_end.filter(|_| all_joined).unwrap_or(deadline)
            }
            RebalancePhase::AwaitingAssignments { deadline }
            | RebalancePhase::LoggingAssignments { deadline } => deadline,
            RebalancePhase::Stable { sync_deadline: deadline } => deadline.unwrap_or(Mono::NEVER),
            RebalancePhase::Empty | RebalancePhase::LoggingGeneration => Mono::NEVER,
        };
        members
            .chain(self.pending_member_ids.values().copied())
            .chain([phase])
            .min()
            .unwrap_or(Mono::NEVER)
    }

    /// Returns the tickets of all pending requests.
    pub(crate) fn pending_tickets(&self) -> impl Iterator<Item = RequestTicket> {
        self.members.values().flat_map(|m| {
            m.join_waiter.into_iter().chain(m.join_commit_waiter).chain(m.sync_waiter)
        })
    }

    /// Extends every session by `span`, a period in which the coordinator could not receive
    /// heartbeats.
    pub(crate) fn extend_sessions(&mut self, span: Duration) {
        for member in self.members.values_mut() {
            member.session_expires_at = member.session_expires_at + span;
        }
    }
}

#[cfg(test)]
#[path = "group_tests.rs"]
mod tests;
