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

use generic_checks::common::cut_off::cut_off_metric;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use generic_checks::common::node::termination_cause;
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures one election, from the first leader failure or else from the boot of all nodes: \
     election_won (until a stable leader is elected), election_heard (until its first follower), \
     elections_split (terms in between without a winner), election_cut_off (only if the run \
     ended first)",
    make_without_argument::<ElectionTimes>,
);

/// The winner of a term, and when the first other node followed it.
#[derive(Debug)]
struct TermWinner {
    host: usize,
    elected_at: Time,
    first_followed_at: Option<Time>,
    followers: BTreeSet<usize>,
}

/// The result of the election: times since its start, and the number of terms without a winner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ElectionMeasurement {
    time_to_win: Time,
    time_to_first_follower: Option<Time>,
    terms_without_winner: u64,
}

#[derive(Default)]
struct ElectionTimes {
    /// When the election began.
    started_at: Time,
    /// Whether a leader has failed.
    has_leader_failed: bool,
    /// The most recent stable leader.
    last_stable_leader: Option<usize>,
    /// The terms since `started_at` that had a candidate, each with its winner if any.
    winner_by_term: BTreeMap<u64, Option<TermWinner>>,
    result: Option<ElectionMeasurement>,
}

impl ElectionTimes {
    fn restart_measurement(&mut self, at: Time) {
        self.started_at = at;
        self.winner_by_term.clear();
        self.result = None;
    }

    fn on_node_recovered(&mut self, at: Time) {
        if self.last_stable_leader.is_none() && !self.has_leader_failed {
            self.restart_measurement(at);
        }
    }

    fn on_exit(&mut self, host: usize, at: Time) {
        if self.last_stable_leader == Some(host) && !self.has_leader_failed {
            self.has_leader_failed = true;
            self.restart_measurement(at);
        }
    }

    fn on_elected(&mut self, host: usize, term: u64, elected_at: Time) {
        let winner =
            TermWinner { host, elected_at, first_followed_at: None, followers: BTreeSet::new() };
        self.winner_by_term.insert(term, Some(winner));
    }

    /// Records that `host` follows `leader`, which becomes stable once it has a majority of the
    /// `nodes` nodes.
    fn on_follower(&mut self, host: usize, (leader, term): (u64, u64), at: Time, nodes: usize) {
        let winner = self.winner_by_term.get_mut(&term).and_then(Option::as_mut);
        let Some(winner) =
            winner.filter(|winner| winner.host as u64 + 1 == leader && winner.host != host)
        else {
            return;
        };
        winner.first_followed_at.get_or_insert(at);
        winner.followers.insert(host);
        if (winner.followers.len() + 1) * 2 > nodes {
            self.mark_stable_leader(leader as usize - 1, term);
        }
    }

    /// Marks `host` as a stable leader if it won `term`, and records the result.
    fn mark_stable_leader(&mut self, host: usize, term: u64) {
        let Some(Some(winner)) = self.winner_by_term.get(&term) else { return };
        if winner.host != host || self.result.is_some() {
            return;
        }
        self.last_stable_leader = Some(host);
        let earlier = self.winner_by_term.range(..term);
        let terms_without_winner = earlier.filter(|(_, winner)| winner.is_none()).count() as u64;
        let since = |at: Time| at - self.started_at;
        self.result = Some(ElectionMeasurement {
            time_to_win: since(winner.elected_at),
            time_to_first_follower: winner.first_followed_at.map(since),
            terms_without_winner,
        });
    }
}

impl Check for ElectionTimes {
    hears!(KernelEvent, RaftEvent);
    ignores_raft!(Appended, AppendAcked, Applied);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let host = observed.host;
        let at = observed.at;
        match observed.get() {
            Some(RaftEvent::Recovered { .. }) => self.on_node_recovered(at),
            Some(RaftEvent::Candidate { term, .. }) => {
                self.winner_by_term.entry(*term).or_default();
            }
            Some(RaftEvent::Leader { term, .. }) => {
                self.on_elected(host, *term, at);
            }
            Some(RaftEvent::Follower { term, leader, .. }) => {
                self.on_follower(host, (*leader, *term), at, view.node_count());
            }
            Some(RaftEvent::Committed { term, .. }) => self.mark_stable_leader(host, *term),
            Some(_) => {}
            None if termination_cause(observed).is_some() => self.on_exit(host, at),
            None => {}
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        let Some(result) = self.result else {
            let has_begun = self.has_leader_failed || !self.winner_by_term.is_empty();
            return Vec::from_iter(has_begun.then(|| cut_off_metric("election_cut_off", true)));
        };
        let mut out = vec![metric::time("election_won", result.time_to_win)];
        out.extend(result.time_to_first_follower.map(|time| metric::time("election_heard", time)));
        out.push(metric::count("elections_split", result.terms_without_winner));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture_after_election() -> ElectionTimes {
        let mut times = ElectionTimes::default();
        times.on_node_recovered(10);
        times.on_node_recovered(30);
        times.winner_by_term.insert(2, None);
        times.on_elected(1, 3, 130);
        times.on_follower(2, (0, 3), 140, 5);
        times.on_follower(1, (2, 3), 145, 5);
        times.on_follower(2, (2, 3), 150, 5);
        times.on_follower(2, (2, 3), 155, 5);
        times
    }

    #[test]
    fn election_starts_at_last_boot_and_needs_majority() {
        let mut times = fixture_after_election();
        assert_eq!(times.result, None, "two of five follow");
        times.mark_stable_leader(2, 3);
        assert_eq!(times.result, None, "a follower's commit does not make it a stable leader");
        times.on_follower(3, (2, 3), 160, 5);
        let result = ElectionMeasurement {
            time_to_win: 100,
            time_to_first_follower: Some(120),
            terms_without_winner: 1,
        };
        assert_eq!(times.result, Some(result));
        times.on_node_recovered(500);
        assert_eq!(times.result, Some(result), "a later boot is ignored");
    }

    #[test]
    fn first_leader_failure_restarts_measurement() {
        let mut times = fixture_after_election();
        times.mark_stable_leader(1, 3);
        times.on_exit(4, 900);
        assert!(times.result.is_some(), "a follower died");
        times.on_exit(1, 1000);
        assert_eq!(times.result, None);
        times.on_node_recovered(1100);
        times.on_elected(2, 4, 1200);
        times.mark_stable_leader(2, 4);
        assert_eq!(
            times.result,
            Some(ElectionMeasurement {
                time_to_win: 200,
                time_to_first_follower: None,
                terms_without_winner: 0
            })
        );
        times.on_exit(2, 5000);
        assert!(times.result.is_some(), "only the first leader failure counts");
    }

    #[test]
    fn leader_deposed_before_reaching_majority_does_not_count() {
        let mut times = ElectionTimes::default();
        times.on_node_recovered(0);
        times.on_elected(1, 2, 100);
        times.on_follower(3, (2, 2), 150, 5);
        times.on_elected(2, 3, 200);
        times.on_follower(3, (3, 3), 250, 5);
        times.on_follower(4, (2, 2), 260, 4);
        assert_eq!(
            times.result.map(|r| r.time_to_win),
            Some(100),
            "three of four is a majority, even if late"
        );
        let mut times = ElectionTimes::default();
        times.on_elected(1, 2, 100);
        times.on_elected(2, 3, 200);
        times.mark_stable_leader(2, 3);
        assert_eq!(
            times.result,
            Some(ElectionMeasurement {
                time_to_win: 200,
                time_to_first_follower: None,
                terms_without_winner: 0
            })
        );
    }
}
