//! Metrics of the duration of one election.
//!
//! The election starts at the run's first leader failure. If no leader fails, it starts when the
//! last node has recovered from disk, with all timers fresh. It is *won* when a stable leader is
//! elected: one that a majority (including itself) then follows, or that commits an entry of its
//! term. A leader that is deposed before that does not count. It is *heard* when the first other
//! node follows the winner.
//!
//! `election_won` is what AvailSim measures, and `election_heard` is what figure 16 of the Raft
//! paper measures. `elections_split` counts the terms in between that had a candidate but no
//! winner. Not measured: later leader failures, and concurrent elections in several groups.
//! Sources: the Raft paper, section 9.3; AvailSim (Ongaro's dissertation, section 9.4).

use std::collections::{BTreeMap, BTreeSet};

use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::common::node::death;
use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures one election, from the first leader failure or else from the boot of all nodes: \
     election_won (until a stable leader is elected), election_heard (until its first follower), \
     elections_split (terms in between without a winner)",
    plain::<ElectionTimes>,
);

/// The winner of a term, and when the first other node followed it.
#[derive(Debug)]
struct Won {
    host: usize,
    at: Time,
    heard: Option<Time>,
    followers: BTreeSet<usize>,
}

/// The result of the election: times since its start, and the number of terms without a winner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Election {
    won: Time,
    heard: Option<Time>,
    split: u64,
}

#[derive(Default)]
struct ElectionTimes {
    /// When the election began.
    from: Time,
    /// Whether a leader has failed.
    died: bool,
    /// The most recent stable leader.
    leader: Option<usize>,
    /// The terms since `start` that had a candidate, each with its winner if any.
    terms: BTreeMap<u64, Option<Won>>,
    result: Option<Election>,
}

impl ElectionTimes {
    fn begin(&mut self, at: Time) {
        self.from = at;
        self.terms.clear();
        self.result = None;
    }

    fn recovered(&mut self, at: Time) {
        if self.leader.is_none() && !self.died {
            self.begin(at);
        }
    }

    fn dies(&mut self, host: usize, at: Time) {
        if self.leader == Some(host) && !self.died {
            self.died = true;
            self.begin(at);
        }
    }

    fn wins(&mut self, host: usize, term: u64, at: Time) {
        let won = Won { host, at, heard: None, followers: BTreeSet::new() };
        self.terms.insert(term, Some(won));
    }

    /// Records that `host` follows `leader`, which becomes stable once it has a majority of the
    /// `nodes` nodes.
    fn follows(&mut self, host: usize, (leader, term): (u64, u64), at: Time, nodes: usize) {
        let won = self.terms.get_mut(&term).and_then(Option::as_mut);
        let Some(won) = won.filter(|won| won.host as u64 + 1 == leader && won.host != host) else {
            return;
        };
        won.heard.get_or_insert(at);
        won.followers.insert(host);
        if (won.followers.len() + 1) * 2 > nodes {
            self.lasts(leader as usize - 1, term);
        }
    }

    /// Marks `host` as a stable leader if it won `term`, and records the result.
    fn lasts(&mut self, host: usize, term: u64) {
        let Some(Some(won)) = self.terms.get(&term) else { return };
        if won.host != host || self.result.is_some() {
            return;
        }
        self.leader = Some(host);
        let earlier = self.terms.range(..term);
        let split = earlier.filter(|(_, won)| won.is_none()).count() as u64;
        let since = |at: Time| at - self.from;
        self.result = Some(Election { won: since(won.at), heard: won.heard.map(since), split });
    }
}

impl Check for ElectionTimes {
    hears!(KernelEvent, RaftEvent; no Appended, AppendAcked, Applied);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let host = fact.host;
        let at = fact.at;
        match fact.get() {
            Some(RaftEvent::Recovered { .. }) => self.recovered(at),
            Some(RaftEvent::Candidate { term, .. }) => {
                self.terms.entry(*term).or_default();
            }
            Some(RaftEvent::Leader { term, .. }) => {
                self.wins(host, *term, at);
            }
            Some(RaftEvent::Follower { term, leader, .. }) => {
                self.follows(host, (*leader, *term), at, view.nodes());
            }
            Some(RaftEvent::Committed { term, .. }) => self.lasts(host, *term),
            Some(_) => {}
            None if death(fact).is_some() => self.dies(host, at),
            None => {}
        }
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        let Some(Election { won, heard, split }) = self.result else { return Vec::new() };
        let time = |name, value| Measure { name, value, unit: Unit::Time };
        let heard = heard.map(|heard| time("election_heard", heard));
        let split = Measure { name: "elections_split", value: split, unit: Unit::Count };
        [Some(time("election_won", won)), heard, Some(split)].into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elected() -> ElectionTimes {
        let mut times = ElectionTimes::default();
        times.recovered(10);
        times.recovered(30);
        times.terms.insert(2, None);
        times.wins(1, 3, 130);
        times.follows(2, (0, 3), 140, 5);
        times.follows(1, (2, 3), 145, 5);
        times.follows(2, (2, 3), 150, 5);
        times.follows(2, (2, 3), 155, 5);
        times
    }

    #[test]
    fn election_starts_at_last_boot_and_needs_majority() {
        let mut times = elected();
        assert_eq!(times.result, None, "two of five follow");
        times.lasts(2, 3);
        assert_eq!(times.result, None, "a follower's commit does not make it a stable leader");
        times.follows(3, (2, 3), 160, 5);
        let result = Election { won: 100, heard: Some(120), split: 1 };
        assert_eq!(times.result, Some(result));
        times.recovered(500);
        assert_eq!(times.result, Some(result), "a later boot is ignored");
    }

    #[test]
    fn first_leader_failure_restarts_measurement() {
        let mut times = elected();
        times.lasts(1, 3);
        times.dies(4, 900);
        assert!(times.result.is_some(), "a follower died");
        times.dies(1, 1000);
        assert_eq!(times.result, None);
        times.recovered(1100);
        times.wins(2, 4, 1200);
        times.lasts(2, 4);
        assert_eq!(times.result, Some(Election { won: 200, heard: None, split: 0 }));
        times.dies(2, 5000);
        assert!(times.result.is_some(), "only the first leader failure counts");
    }

    #[test]
    fn leader_deposed_before_reaching_majority_does_not_count() {
        let mut times = ElectionTimes::default();
        times.recovered(0);
        times.wins(1, 2, 100);
        times.follows(3, (2, 2), 150, 5);
        times.wins(2, 3, 200);
        times.follows(3, (3, 3), 250, 5);
        times.follows(4, (2, 2), 260, 4);
        assert_eq!(
            times.result.map(|r| r.won),
            Some(100),
            "three of four is a majority, even if late"
        );
        let mut times = ElectionTimes::default();
        times.wins(1, 2, 100);
        times.wins(2, 3, 200);
        times.lasts(2, 3);
        assert_eq!(times.result, Some(Election { won: 200, heard: None, split: 0 }));
    }
}
