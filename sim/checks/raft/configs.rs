//! Tracks each group's membership as the nodes report it, for checks that count majorities. This
//! module is not a check itself.
//!
//! Each node uses its own configuration until it learns of a later one. The newest configuration is
//! the one with the highest log index that any node has reported. Until one is reported, all nodes
//! vote. Sets of hosts are bitmasks with the first host in the lowest bit, so only the first 64
//! hosts count.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::Fact;

/// A Raft membership configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Config {
    /// The log index of the entry or snapshot that introduced it.
    pub(crate) index: u64,
    pub(crate) voters: u64,
    /// The old voters of a joint configuration.
    pub(crate) outgoing: u64,
    pub(crate) learners: u64,
}

fn contains(set: u64, host: usize) -> bool {
    host < 64 && set >> host & 1 == 1
}

fn is_majority(set: u64, is_included: &impl Fn(usize) -> bool) -> bool {
    let all = (0..64).filter(|host| contains(set, *host));
    let mut size = 0;
    let mut counted = 0;
    for host in all {
        size += 1;
        counted += usize::from(is_included(host));
    }
    counted > size / 2
}

impl Config {
    /// Returns the configuration that a `ConfigChanged` event reports.
    pub(crate) fn from_event(event: &RaftEvent) -> Option<Config> {
        match event {
            RaftEvent::ConfigChanged { index, voters, outgoing, learners, .. } => Some(Config {
                index: *index,
                voters: *voters,
                outgoing: *outgoing,
                learners: *learners,
            }),
            _ => None,
        }
    }

    pub(crate) fn is_joint(&self) -> bool {
        self.outgoing != 0
    }

    /// Whether the host is a voter, in either half of a joint configuration.
    pub(crate) fn is_voter(&self, host: usize) -> bool {
        contains(self.voters | self.outgoing, host)
    }

    /// Whether the host is a voter or a learner.
    pub(crate) fn is_member(&self, host: usize) -> bool {
        self.is_voter(host) || contains(self.learners, host)
    }

    /// Whether the hosts selected by `is_included` are a majority. A joint configuration needs a
    /// majority of both halves.
    pub(crate) fn has_quorum(&self, is_included: impl Fn(usize) -> bool) -> bool {
        is_majority(self.voters, &is_included)
            && (!self.is_joint() || is_majority(self.outgoing, &is_included))
    }
}

/// The configurations of one group.
#[derive(Debug, Default)]
pub(crate) struct Configs {
    by_host: BTreeMap<usize, Config>,
    newest: Option<Config>,
}

impl Configs {
    /// Records the configuration that `host` now uses.
    pub(crate) fn record(&mut self, host: usize, config: Config) {
        self.by_host.insert(host, config);
        if self.newest.is_none_or(|newest| newest.index <= config.index) {
            self.newest = Some(config);
        }
    }

    /// Records the configuration that `event` reports, if any. Returns whether there was one.
    pub(crate) fn observe(&mut self, fact: &Fact<'_>, event: &RaftEvent) -> bool {
        let reported = Config::from_event(event);
        reported.into_iter().for_each(|config| self.record(fact.host, config));
        reported.is_some()
    }

    /// The configuration that `host` uses.
    pub(crate) fn for_host(&self, host: usize) -> Option<&Config> {
        self.by_host.get(&host)
    }

    /// The configuration with the highest log index.
    pub(crate) fn newest(&self) -> Option<&Config> {
        self.newest.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(index: u64, voters: u64, outgoing: u64) -> Config {
        Config { index, voters, outgoing, learners: 0b10_0000 }
    }

    #[test]
    fn joint_configuration_needs_both_majorities() {
        let joint = config(5, 0b11100, 0b00111);
        assert!(joint.has_quorum(|host| host == 0 || host == 2 || host == 3));
        assert!(!joint.has_quorum(|host| host >= 2), "only one of the three old voters");
        assert!(!joint.has_quorum(|host| host <= 2), "only one of the three new voters");
        assert!(joint.is_voter(0) && joint.is_voter(4) && !joint.is_voter(5) && joint.is_member(5));
    }

    #[test]
    fn majority_is_more_than_half_and_excludes_learners() {
        let four = config(5, 0b1111, 0);
        assert!(!four.has_quorum(|host| host < 2 || host == 5));
        assert!(four.has_quorum(|host| host < 3));
    }

    #[test]
    fn older_configuration_does_not_replace_newest() {
        let mut configs = Configs::default();
        configs.record(0, config(0, 0b111, 0));
        configs.record(0, config(9, 0b110, 0));
        configs.record(1, config(0, 0b111, 0));
        assert_eq!(configs.newest().map(|c| c.index), Some(9));
        assert_eq!(configs.for_host(1).map(|c| c.index), Some(0));
    }
}
