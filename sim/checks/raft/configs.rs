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

fn holds(set: u64, host: usize) -> bool {
    host < 64 && set >> host & 1 == 1
}

fn majority(set: u64, counts: &impl Fn(usize) -> bool) -> bool {
    let all = (0..64).filter(|host| holds(set, *host));
    let mut size = 0;
    let mut counted = 0;
    for host in all {
        size += 1;
        counted += usize::from(counts(host));
    }
    counted > size / 2
}

impl Config {
    /// Returns the configuration that a `ConfigChanged` event reports.
    pub(crate) fn stated(event: &RaftEvent) -> Option<Config> {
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
    pub(crate) fn votes(&self, host: usize) -> bool {
        holds(self.voters | self.outgoing, host)
    }

    /// Whether the host is a voter or a learner.
    pub(crate) fn belongs(&self, host: usize) -> bool {
        self.votes(host) || holds(self.learners, host)
    }

    /// Whether the hosts selected by `is_included` are a majority. A joint configuration needs a
    /// majority of both halves.
    pub(crate) fn has_quorum(&self, counts: impl Fn(usize) -> bool) -> bool {
        majority(self.voters, &counts) && (!self.is_joint() || majority(self.outgoing, &counts))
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
    pub(crate) fn note(&mut self, host: usize, config: Config) {
        self.by_host.insert(host, config);
        if self.newest.is_none_or(|newest| newest.index <= config.index) {
            self.newest = Some(config);
        }
    }

    /// Records the configuration that `event` reports, if any. Returns whether there was one.
    pub(crate) fn observe(&mut self, fact: &Fact<'_>, event: &RaftEvent) -> bool {
        let stated = Config::stated(event);
        stated.into_iter().for_each(|config| self.note(fact.host, config));
        stated.is_some()
    }

    /// The configuration that `host` uses.
    pub(crate) fn of(&self, host: usize) -> Option<&Config> {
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
        assert!(joint.votes(0) && joint.votes(4) && !joint.votes(5) && joint.belongs(5));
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
        configs.note(0, config(0, 0b111, 0));
        configs.note(0, config(9, 0b110, 0));
        configs.note(1, config(0, 0b111, 0));
        assert_eq!(configs.newest().map(|c| c.index), Some(9));
        assert_eq!(configs.of(1).map(|c| c.index), Some(0));
    }
}
