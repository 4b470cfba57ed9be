//! JoinGroup: a first join, a rejoin for the next generation, or a static member returning after a
//! restart. A new dynamic member is first issued an id and must join again with it, so that a lost
//! response leaves no orphaned member. `ConsumerGroup::try_complete_join` decides when the
//! generation starts.

use std::time::Duration;

use host::Mono;
use kafka_protocol::ResponseError;

use super::super::entry::{GroupLogEntry, MemberMetadata};
use super::{
    ConsumerGroup, GroupEffects, GroupMember, GroupMemberIdentity, GroupResponse, RebalancePhase,
    RequestTicket,
};
use crate::coding::PrefixedString;

/// The limits on a group's member count and on the total size of its members' protocol metadata. A
/// generation must fit in one log entry.
const MAX_GROUP_MEMBERS: usize = 5_000;
const MAX_GROUP_METADATA_BYTES: usize = 16 << 20;

impl ConsumerGroup {
    /// Handles JoinGroup. A member without an id gets `new_id`. If `member_id_required` is set, the
    /// response only carries that id, and the member must join again with it (KIP-394).
    pub(crate) fn handle_join(
        &mut self,
        now: Mono,
        ticket: RequestTicket,
        (protocol_type, metadata): (&PrefixedString, MemberMetadata),
        (new_id, member_id_required): (PrefixedString, bool),
    ) -> GroupEffects {
        match self.try_join(now, ticket, (protocol_type, metadata), (new_id, member_id_required)) {
            Ok(effects) => effects,
            Err(why) => GroupEffects::single_response(ticket, GroupResponse::Rejected(why)),
        }
    }

    fn try_join(
        &mut self,
        now: Mono,
        ticket: RequestTicket,
        (protocol_type, mut metadata): (&PrefixedString, MemberMetadata),
        (new_id, member_id_required): (PrefixedString, bool),
    ) -> Result<GroupEffects, ResponseError> {
        if metadata.id.is_empty()
            && let Some(instance_id) = &metadata.instance_id
            && let Some(old_id) = self.static_member_id(instance_id).cloned()
        {
            metadata.id = old_id.clone();
            if !self.is_protocol_compatible(protocol_type, &metadata) {
                return Err(ResponseError::InconsistentGroupProtocol);
            }
            return Ok(self.replace_static_member(
                now,
                ticket,
                &old_id,
                MemberMetadata { id: new_id, ..metadata },
            ));
        }
        if !self.is_protocol_compatible(protocol_type, &metadata) {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        let is_new = if metadata.id.is_empty() {
            if member_id_required && metadata.instance_id.is_none() {
                let expires_at =
                    now + Duration::from_millis(u64::from(metadata.session_timeout_ms));
                self.pending_member_ids.insert(new_id.clone(), expires_at);
                return Ok(GroupEffects::single_response(
                    ticket,
                    GroupResponse::MemberIdRequired(new_id),
                ));
            }
            metadata.id = new_id;
            true
        } else if self.pending_member_ids.remove(&metadata.id).is_some() {
            true
        } else {
            let identity = GroupMemberIdentity {
                member_id: metadata.id.clone(),
                instance_id: metadata.instance_id.clone(),
            };
            self.checked_member_mut(&identity)?;
            false
        };
        let others = self.members.values().filter(|member| member.metadata.id != metadata.id);
        let others_size: usize = others.map(|member| member.metadata.protocols_size_bytes()).sum();
        if (is_new && self.members.len() >= MAX_GROUP_MEMBERS)
            || others_size + metadata.protocols_size_bytes() > MAX_GROUP_METADATA_BYTES
        {
            return Err(ResponseError::GroupMaxSizeReached);
        }
        if self.members.is_empty() {
            self.protocol_type = protocol_type.clone();
        }
        Ok(self.add_or_update_member(now, ticket, metadata, is_new))
    }

    /// Adds a new member or updates an existing one.
    fn add_or_update_member(
        &mut self,
        now: Mono,
        ticket: RequestTicket,
        metadata: MemberMetadata,
        is_new: bool,
    ) -> GroupEffects {
        let mut effects = GroupEffects::default();
        let id = metadata.id.clone();
        let same_protocols =
            self.members.get(&id).is_some_and(|m| m.metadata.protocols == metadata.protocols);
        // The member may have missed the previous response. A leader that rejoins a stable group is
        // requesting a new assignment.
        let resend_response = match self.phase {
            RebalancePhase::AwaitingAssignments { .. }
            | RebalancePhase::LoggingAssignments { .. } => same_protocols,
            RebalancePhase::Stable { .. } => same_protocols && id != self.leader,
            _ => false,
        };
        let member = self
            .members
            .entry(id.clone())
            .or_insert_with(|| GroupMember::new(metadata.clone(), now));
        member.renew_session(now);
        if resend_response {
            effects.respond(Some(ticket), self.join_response(&id));
            return effects;
        }
        let assignment = std::mem::take(&mut member.metadata.assignment);
        member.metadata = MemberMetadata { assignment, ..metadata };
        let superseded = member.join_waiter.replace(ticket);
        effects.reject(superseded, ResponseError::RebalanceInProgress);
        if let RebalancePhase::Joining { deadline, initial_delay_end: Some(initial_delay_end) } =
            &mut self.phase
            && is_new
        {
            *initial_delay_end = (now + self.initial_rebalance_delay).min(*deadline);
        }
        self.prepare_rebalance(now, &mut effects);
        self.try_complete_join(now, &mut effects);
        effects
    }

    /// Replaces a static member that rejoined under a new id. If nothing else changed, it keeps its
    /// assignment and there is no rebalance.
    fn replace_static_member(
        &mut self,
        now: Mono,
        ticket: RequestTicket,
        old_id: &PrefixedString,
        metadata: MemberMetadata,
    ) -> GroupEffects {
        let mut effects = GroupEffects::default();
        let Some(previous) = self.members.remove(old_id) else { return effects };
        for waiter in [previous.join_waiter, previous.join_commit_waiter, previous.sync_waiter] {
            effects.reject(waiter, ResponseError::FencedInstanceId);
        }
        let id = metadata.id.clone();
        let was_leader = self.leader == *old_id;
        let assignment = previous.metadata.assignment;
        let mut member = GroupMember::new(MemberMetadata { assignment, ..metadata }, now);
        member.has_sent_sync = previous.has_sent_sync;
        self.members.insert(id.clone(), member);
        if was_leader {
            self.leader = id.clone();
        }
        if matches!(self.phase, RebalancePhase::Stable { .. })
            && self.select_protocol() == self.protocol
        {
            let metadata = self.members[&id].metadata.clone();
            let group = self.name.clone();
            let generation = self.generation;
            effects.entry_to_append = Some(GroupLogEntry::ReplaceMember {
                group,
                generation,
                old_member_id: old_id.clone(),
                new_member: metadata,
            });
            // The member receives its new id once the entry is in the log.
            if let Some(member) = self.members.get_mut(&id) {
                member.join_commit_waiter = Some(ticket);
            }
            return effects;
        }
        if let Some(member) = self.members.get_mut(&id) {
            member.join_waiter = Some(ticket);
        }
        self.prepare_rebalance(now, &mut effects);
        self.try_complete_join(now, &mut effects);
        effects
    }
}
