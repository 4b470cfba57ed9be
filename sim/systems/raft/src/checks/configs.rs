//! Tracks each group's membership as the nodes report it, for checks that count majorities. This
//! module is not a check itself.
//!
//! Each node uses its own configuration until it learns of a later one. The newest configuration is
//! the one with the highest log index that any node has reported. Until one is reported, all nodes
//! vote. Sets of hosts are bitmasks with the first host in the lowest bit, so only the first 64
//! hosts count.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::ObservedEvent;

/// A Raft membership configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RaftMembership {
    /// The log index of the entry or snapshot that introduced it.
    pub(crate) log_index: u64,
    pub(crate) voter_mask: u64,
    /// The old voters of a joint configuration.
    pub(crate) outgoing_voter_mask: u64,
    pub(crate) learner_mask: u64,
}

fn mask_contains(set: u64, host: usize) -> bool {
    host < 64 && set >> host & 1 == 1
}

fn is_majority(set: u64, is_included: &impl Fn(usize) -> bool) -> bool {
    let hosts = 0..(u64::BITS - set.leading_zeros()) as usize;
    let included = hosts.filter(|host| mask_contains(set, *host) && is_included(*host));
    included.count() > set.count_ones() as usize / 2
}

impl RaftMembership {
    /// Returns the configuration that a `ConfigChanged` event reports.
    pub(crate) fn from_event(event: &RaftEvent) -> Option<RaftMembership> {
        match event {
            RaftEvent::ConfigChanged { index, voters, outgoing, learners, .. } => {
                Some(RaftMembership {
                    log_index: *index,
                    voter_mask: *voters,
                    outgoing_voter_mask: *outgoing,
                    learner_mask: *learners,
                })
            }
            _ => None,
        }
    }

    pub(crate) fn is_joint(&self) -> bool {
        self.outgoing_voter_mask != 0
    }

    /// Whether the host is a voter, in either half of a joint configuration.
    pub(crate) fn is_voter(&self, host: usize) -> bool {
        mask_contains(self.voter_mask | self.outgoing_voter_mask, host)
    }

    /// Whether the host is a voter or a learner.
    pub(crate) fn is_member(&self, host: usize) -> bool {
        self.is_voter(host) || mask_contains(self.learner_mask, host)
    }

    /// Whether the hosts selected by `is_included` are a majority. A joint configuration needs a
    /// majority of both halves.
    pub(crate) fn has_quorum(&self, is_included: impl Fn(usize) -> bool) -> bool {
        is_majority(self.voter_mask, &is_included)
            && (!self.is_joint() || is_majority(self.outgoing_voter_mask, &is_included))
    }
}

/// The configurations of one group.
#[derive(Debug, Default)]
pub(crate) struct MembershipTracker {
    by_host: BTreeMap<usize, RaftMembership>,
    newest: Option<RaftMembership>,
}

impl MembershipTracker {
    /// Records the configuration that `host` now uses.
    pub fn record(&mut self, host: usize, config: RaftMembership) {
        self.by_host.insert(host, config);
        if self.newest.is_none_or(|newest| newest.log_index <= config.log_index) {
            self.newest = Some(config);
        }
    }

    /// Records the configuration that `event` reports, if any. Returns whether there was one.
    pub(crate) fn observe(&mut self, observed: &ObservedEvent<'_>, event: &RaftEvent) -> bool {
        let reported = RaftMembership::from_event(event);
        reported.into_iter().for_each(|config| self.record(observed.host, config));
        reported.is_some()
    }

    /// The configuration that `host` uses.
    pub(crate) fn for_host(&self, host: usize) -> Option<&RaftMembership> {
        self.by_host.get(&host)
    }

    /// The configuration with the highest log index.
    pub(crate) fn newest(&self) -> Option<&RaftMembership> {
        self.newest.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_from_voter_masks(
        log_index: u64,
        voter_mask: u64,
        outgoing_voter_mask: u64,
    ) -> RaftMembership {
        RaftMembership { log_index, voter_mask, outgoing_voter_mask, learner_mask: 0b10_0000 }
    }

    #[test]
    fn joint_configuration_needs_both_majorities() {
        let joint = config_from_voter_masks(5, 0b11100, 0b00111);
        assert!(joint.has_quorum(|host| host == 0 || host == 2 || host == 3));
        assert!(!joint.has_quorum(|host| host >= 2), "only one of the three old voters");
        assert!(!joint.has_quorum(|host| host <= 2), "only one of the three new voters");
        assert!(joint.is_voter(0) && joint.is_voter(4) && !joint.is_voter(5) && joint.is_member(5));
    }

    #[test]
    fn majority_is_more_than_half_and_excludes_learners() {
        let four = config_from_voter_masks(5, 0b1111, 0);
        assert!(!four.has_quorum(|host| host < 2 || host == 5));
        assert!(four.has_quorum(|host| host < 3));
    }

    #[test]
    fn older_configuration_does_not_replace_newest() {
        let mut configs = MembershipTracker::default();
        configs.record(0, config_from_voter_masks(0, 0b111, 0));
        configs.record(0, config_from_voter_masks(9, 0b110, 0));
        configs.record(1, config_from_voter_masks(0, 0b111, 0));
        assert_eq!(configs.newest().map(|c| c.log_index), Some(9));
        assert_eq!(configs.for_host(1).map(|c| c.log_index), Some(0));
    }
}
