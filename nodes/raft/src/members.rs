//! Group membership: voters, which form majorities, and learners, which replicate the log but do
//! not count towards a majority. Every member is a known host. A host that is not a member runs,
//! but does not replicate the log or campaign.
//!
//! Every change uses a joint configuration, even if a single step would do, because one code path
//! is easier to trust than two. One entry enters the joint configuration and a second leaves it. In
//! between, a decision needs a majority of both the old and the new voters. A change takes effect
//! when it is *committed*, not when it is appended. Sources: Ongaro's thesis, 4.3; etcd's joint
//! consensus (`ConfChangeV2`).
//!
//! Not supported: witnesses, priorities, and hosts that were unknown when the cluster was created.

use std::fmt;

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry,
    EntryType,
};

use crate::chain::prefix_with_crc;

/// The requested membership of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetMembership {
    /// The voters; at least one.
    pub voters: Vec<u64>,
    /// The learners; disjoint from the voters.
    pub learners: Vec<u64>,
    /// Whether a new voter first joins as a learner until it has most of the log.
    pub catch_up: bool,
    /// The [`Membership::index`] that the change is based on. The change is rejected if the
    /// membership has changed since that index. `None` makes the change unconditional.
    pub since: Option<u64>,
}

/// The reason why a membership change was rejected or abandoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipRefusal {
    /// Another membership change is in progress.
    Pending,
    /// The target has no voters.
    NoVoter,
    /// The target lists a member twice.
    Twice,
    /// The target lists an unknown host.
    Stranger,
    /// A new voter did not catch up in time; it stays a learner.
    Behind,
    /// The membership has changed since [`TargetMembership::since`].
    Moved,
}

impl MembershipRefusal {
    /// All variants.
    pub const ALL: [MembershipRefusal; 6] = [
        MembershipRefusal::Pending,
        MembershipRefusal::NoVoter,
        MembershipRefusal::Twice,
        MembershipRefusal::Stranger,
        MembershipRefusal::Behind,
        MembershipRefusal::Moved,
    ];

    /// Returns the message for users. These strings affect the digest of a run.
    pub fn text(self) -> &'static str {
        match self {
            MembershipRefusal::Pending => "another change of members is under way",
            MembershipRefusal::NoVoter => "a group needs at least one voter",
            MembershipRefusal::Twice => "a member is named twice",
            MembershipRefusal::Stranger => "there is no such host",
            MembershipRefusal::Moved => "the members have changed meanwhile",
            MembershipRefusal::Behind => {
                "a new voter did not catch up in time, and stays a learner"
            }
        }
    }
}

impl fmt::Display for MembershipRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// The outcome of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipOutcome {
    /// The group has the requested membership.
    Done {
        /// The index of the entry that established the membership; 0 if it is the initial
        /// membership.
        index: u64,
    },
    /// The request failed and will not take effect later.
    Refused(MembershipRefusal),
}

/// One node's view of a group's membership. All lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The index of the entry or snapshot that established this membership; 0 for the initial one.
    pub index: u64,
    /// The voters. In a joint configuration, these are the new voters.
    pub voters: Vec<u64>,
    /// The old voters in a joint configuration; otherwise empty.
    pub outgoing: Vec<u64>,
    /// The learners, and voters that will be learners once the joint configuration is left.
    pub learners: Vec<u64>,
}

fn sorted_ids(ids: impl IntoIterator<Item = u64>) -> Vec<u64> {
    let mut ids: Vec<u64> = ids.into_iter().collect();
    ids.sort_unstable();
    ids
}

/// Returns `ids` as a bitmask for events, with id 1 in the lowest bit. Ids above 64 are omitted.
pub(crate) fn ids_to_bitmask(ids: &[u64]) -> u64 {
    ids.iter().filter(|id| (1..=64).contains(*id)).fold(0, |set, id| set | 1 << (id - 1))
}

impl Membership {
    pub(crate) fn new(index: u64, conf: &ConfState) -> Membership {
        let learners = conf.learners.iter().chain(&conf.learners_next);
        Membership {
            index,
            voters: sorted_ids(conf.voters.iter().copied()),
            outgoing: sorted_ids(conf.voters_outgoing.iter().copied()),
            learners: sorted_ids(learners.copied()),
        }
    }

    /// Whether this is a joint configuration, in which decisions need two majorities.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether node `id` takes part in elections and commits.
    pub fn is_voter(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// Whether node `id` is a voter or a learner, and so replicates the log.
    pub fn is_member(&self, id: u64) -> bool {
        self.is_voter(id) || self.learners.contains(&id)
    }

    /// Whether this membership equals `target` and is not joint.
    pub(crate) fn matches_target(&self, target: &TargetMembership) -> bool {
        let same = self.voters == target.voters && self.learners == target.learners;
        same && !self.is_joint()
    }

    /// Returns the intermediate target in which new voters are learners. Returns `None` if there
    /// are no new voters or `catch_up` is off.
    pub(crate) fn target_via_learners(
        &self,
        target: &TargetMembership,
    ) -> Option<TargetMembership> {
        let new: Vec<u64> =
            target.voters.iter().copied().filter(|v| !self.voters.contains(v)).collect();
        if new.is_empty() || !target.catch_up {
            return None;
        }
        let mut learners: Vec<u64> = self.learners.iter().copied().chain(new).collect();
        learners.sort_unstable();
        learners.dedup();
        let voters = self.voters.clone();
        Some(TargetMembership { voters, learners, catch_up: false, since: None })
    }
}

impl TargetMembership {
    /// Validates the target against the known hosts and sorts its lists.
    pub(crate) fn validated(
        self,
        is_known: impl Fn(u64) -> bool,
    ) -> Result<TargetMembership, MembershipRefusal> {
        let voters = sorted_ids(self.voters);
        let learners = sorted_ids(self.learners);
        if voters.is_empty() {
            return Err(MembershipRefusal::NoVoter);
        }
        let all = sorted_ids(voters.iter().chain(&learners).copied());
        if all.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(MembershipRefusal::Twice);
        }
        if !all.into_iter().all(is_known) {
            return Err(MembershipRefusal::Stranger);
        }
        Ok(TargetMembership { voters, learners, ..self })
    }
}

/// Returns the single changes that turn a non-joint configuration into `target`.
fn conf_change_steps(current: &Membership, target: &TargetMembership) -> Vec<ConfChangeSingle> {
    let single_change = |kind, id: u64| {
        let mut step = ConfChangeSingle::default();
        step.set_change_type(kind);
        step.node_id = id;
        step
    };
    let voters = &target.voters;
    let learners = &target.learners;
    let adds = voters.iter().filter(|id| !current.voters.contains(id));
    let learner_adds = learners.iter().filter(|id| !current.learners.contains(id));
    let is_removed = |id: &&u64| !voters.contains(id) && !learners.contains(id);
    let removes = current.voters.iter().chain(&current.learners).filter(is_removed);
    let adds = adds.map(|id| single_change(ConfChangeType::AddNode, *id));
    let learner_adds = learner_adds.map(|id| single_change(ConfChangeType::AddLearnerNode, *id));
    let removes = removes.map(|id| single_change(ConfChangeType::RemoveNode, *id));
    adds.chain(learner_adds).chain(removes).collect()
}

/// Returns the entry that enters the joint configuration leading to `target`.
pub(crate) fn enter_joint_entry(current: &Membership, target: &TargetMembership) -> Entry {
    let mut change = ConfChangeV2::default();
    change.set_transition(ConfChangeTransition::Explicit);
    change.set_changes(conf_change_steps(current, target).into());
    let data: Bytes = change.write_to_bytes().expect("encoding a small message cannot fail").into();
    let mut entry = leave_joint_entry();
    entry.context = prefix_with_crc(&[], crc32fast::hash(&data));
    entry.data = data;
    entry
}

/// The entry that leaves a joint configuration.
pub(crate) fn leave_joint_entry() -> Entry {
    let mut entry = Entry::default();
    entry.set_entry_type(EntryType::EntryConfChangeV2);
    entry
}

/// Whether the entry is a membership change.
pub(crate) fn is_conf_change(entry: &Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal
}

/// Decodes the membership change in `entry`; `None` if it holds no valid change.
pub(crate) fn decode_conf_change(entry: &Entry) -> Option<ConfChangeV2> {
    if entry.get_entry_type() != EntryType::EntryConfChangeV2 {
        return None;
    }
    let mut change = ConfChangeV2::default();
    change.merge_from_bytes(&entry.data).ok()?;
    let explicit = change.get_transition() == ConfChangeTransition::Explicit;
    // Only explicit "enter" and empty "leave" changes are ever proposed, so reject all others.
    (explicit != change.changes.is_empty()).then_some(change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use raft::Config;
    use raft::raw_node::RawNode;
    use raft::storage::MemStorage;

    fn test_raw_node(voters: &[u64], learners: &[u64]) -> RawNode<MemStorage> {
        let conf = (voters.to_vec(), learners.to_vec());
        let config = Config { id: 1, election_tick: 10, heartbeat_tick: 1, ..Config::default() };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        RawNode::new(&config, MemStorage::new_with_conf_state(conf), &logger).unwrap()
    }

    fn current_membership(node: &RawNode<MemStorage>) -> Membership {
        Membership::new(0, &node.raft.prs().conf().to_conf_state())
    }

    fn target_from_bitmasks(bits: u8, kind: u8) -> TargetMembership {
        let ids = |mask: u8| (1..=7).filter(move |id| mask >> (id - 1) & 1 == 1).collect();
        let voters = ids(bits & kind);
        let learners = ids(bits & !kind);
        TargetMembership { voters, learners, ..TargetMembership::default() }
    }

    proptest! {
        /// Entering and then leaving the joint configuration reaches any target from any
        /// membership.
        #[test]
        fn every_target_is_reached(from in any::<(u8, u8)>(), to in any::<(u8, u8)>()) {
            let known = |id| id <= 7;
            let from = target_from_bitmasks(from.0, from.1);
            let to = target_from_bitmasks(to.0, to.1);
            prop_assume!(!from.voters.is_empty() && !to.voters.is_empty() && from != to);
            let to = to.validated(known).unwrap();
            let mut node = test_raw_node(&from.voters, &from.learners);
            let change = decode_conf_change(&enter_joint_entry(&current_membership(&node), &to)).expect("a change");
            node.apply_conf_change(&change).unwrap();
            let joint = current_membership(&node);
            prop_assert!(joint.is_joint() && joint.outgoing == from.voters);
            prop_assert_eq!(&joint.voters, &to.voters);
            prop_assert!(!joint.matches_target(&to));
            node.apply_conf_change(&decode_conf_change(&leave_joint_entry()).expect("a change")).unwrap();
            prop_assert!(current_membership(&node).matches_target(&to));
        }

        #[test]
        fn decoding_garbage_does_not_panic(data in prop::collection::vec(any::<u8>(), 0..60)) {
            let mut entry = leave_joint_entry();
            entry.data = data.into();
            let _ = decode_conf_change(&entry);
        }
    }

    #[test]
    fn invalid_targets_are_rejected() {
        let target = |voters: &[u64], learners: &[u64]| {
            let voters = voters.to_vec();
            let learners = learners.to_vec();
            TargetMembership { voters, learners, catch_up: true, since: None }
                .validated(|id| id <= 5)
        };
        assert_eq!(target(&[], &[1]).unwrap_err(), MembershipRefusal::NoVoter);
        assert_eq!(target(&[1, 2, 1], &[]).unwrap_err(), MembershipRefusal::Twice);
        assert_eq!(target(&[1, 2], &[2]).unwrap_err(), MembershipRefusal::Twice);
        assert_eq!(target(&[1, 6], &[]).unwrap_err(), MembershipRefusal::Stranger);
        assert_eq!(target(&[3, 1], &[2]).unwrap().voters, [1, 3]);
    }

    #[test]
    fn new_voter_starts_as_learner_with_catch_up() {
        let now = Membership { voters: vec![1, 2], learners: vec![5], ..Membership::default() };
        let wanted = |voters: &[u64], catch_up| {
            let voters = voters.to_vec();
            now.target_via_learners(&TargetMembership {
                voters,
                catch_up,
                ..TargetMembership::default()
            })
        };
        let first = wanted(&[2, 4, 5], true).unwrap();
        assert_eq!((first.voters, first.learners), (vec![1, 2], vec![4, 5]));
        assert_eq!(wanted(&[2, 4], false), None);
        assert_eq!(wanted(&[2], true), None);
    }

    #[test]
    fn ids_convert_to_bitmask() {
        assert_eq!(ids_to_bitmask(&[1, 3, 64, 65, 0]), 1 | 4 | 1 << 63);
    }
}
