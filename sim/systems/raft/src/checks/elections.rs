//! The election metrics of nodes on `raft-driver`, whose events also tell the members and transfers.

use std::any::TypeId;
use std::collections::BTreeMap;

use events::RoleEvent;
use generic_checks::elections::{self, LeadershipTransition, Protocol};
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::check::{EventFilter, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::configs::MembershipTracker;

pub const CHECK_DEFINITION: CheckDefinition = elections::definition::<MembershipTracker>();

pub(crate) type GroupLeadership = elections::GroupLeadership<MembershipTracker>;
pub(crate) type LeadershipTracker = elections::LeadershipTracker<MembershipTracker>;

impl Protocol for MembershipTracker {
    const EVENTS: EventFilter = EventFilter::Only(&[
        TypeId::of::<KernelEvent>(),
        TypeId::of::<RaftEvent>(),
        TypeId::of::<RoleEvent>(),
    ]);

    fn ignores(event: &dyn host::Event) -> bool {
        super::is_per_entry_event(event)
    }

    fn record(
        groups: &mut BTreeMap<u32, GroupLeadership>,
        observed: &ObservedEvent<'_>,
    ) -> Option<LeadershipTransition> {
        let event: &RaftEvent = observed.get()?;
        if matches!(event, RaftEvent::ConfigChanged { .. }) {
            groups.entry(event.group()).or_default().protocol.observe(observed, event);
            return Some(LeadershipTransition::default());
        }
        let (role, term) = match event {
            RaftEvent::Recovered { term, .. } | RaftEvent::Follower { term, .. } => {
                ("follower", *term)
            }
            RaftEvent::Candidate { term, .. } => ("candidate", *term),
            RaftEvent::Leader { term, .. } => ("leader", *term),
            RaftEvent::TransferStarted { group, term, to } => {
                let to = usize::try_from(to.saturating_sub(1)).unwrap_or(usize::MAX);
                groups.entry(*group).or_default().transfer_target = Some((to, term + 1));
                return None;
            }
            _ => return None,
        };
        let group = groups.entry(event.group()).or_default();
        Some(group.set_role(observed.host, role, term))
    }

    fn has_quorum(&self, leader: usize, follows: impl Fn(usize) -> bool) -> Option<bool> {
        Some(self.for_host(leader)?.has_quorum(follows))
    }

    fn starts_transfer(observed: &ObservedEvent<'_>) -> bool {
        matches!(observed.get(), Some(RaftEvent::TransferStarted { .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::configs::RaftMembership;

    /// Whether a group of three nodes has a leader while the `isolated` nodes are partitioned off.
    fn has_leader_with_isolated(group: &GroupLeadership, isolated: &[usize]) -> bool {
        group.has_leader(3, |a, b| a == b || !isolated.contains(&a) && !isolated.contains(&b))
    }

    #[test]
    fn leader_needs_quorum_of_both_halves_and_no_learners() {
        let mut group = GroupLeadership::default();
        group.set_role(0, "leader", 3);
        let config = |log_index, voter_mask, outgoing_voter_mask| RaftMembership {
            log_index,
            voter_mask,
            outgoing_voter_mask,
            learner_mask: 0b100,
        };
        group.protocol.record(0, config(1, 0b011, 0));
        assert!(has_leader_with_isolated(&group, &[2]), "a learner is not needed");
        assert!(!has_leader_with_isolated(&group, &[1]), "a learner does not count");
        group.set_role(2, "candidate", 9);
        assert!(
            has_leader_with_isolated(&group, &[]),
            "a learner's later term does not affect the leader"
        );
        group.protocol.record(0, config(2, 0b110, 0b011));
        assert!(!has_leader_with_isolated(&group, &[]), "a voter of the new half has a later term");
        group.set_role(2, "follower", 3);
        assert!(
            has_leader_with_isolated(&group, &[]),
            "the leader counts until it leaves, although it is not in the new half"
        );
    }

    #[test]
    fn election_by_leadership_transfer_is_not_needless() {
        let transfer = RaftEvent::TransferStarted { group: 1, term: 3, to: 2 };
        let candidate = |term| RaftEvent::Candidate { group: 1, term };
        let needless = |host: usize, term| {
            let mut leadership = LeadershipTracker::default();
            leadership.groups.entry(1).or_default().set_role(0, "leader", 3);
            leadership.record(&ObservedEvent { at: 5, host: 0, boot: 1, event: &transfer });
            let event = candidate(term);
            let transition =
                leadership.record(&ObservedEvent { at: 6, host, boot: 1, event: &event });
            transition.expect("a term begins").is_unrequested_new_term()
        };
        assert!(!needless(1, 4));
        assert!(needless(2, 4), "this node is not the transfer's target");
        assert!(needless(1, 5), "the transfer was for an earlier term");
    }
}
