//! Checks that a node recovers everything that its messages promised: the term in which it last
//! voted, acknowledged entries or led; its vote in that term; and the committed entries that it
//! acknowledged. Between restarts, its term must never decrease.
//!
//! Other checks notice a forgotten promise only once the node breaks it, which needs a second fault
//! or a close election. This one fails at the restart. Nothing is required of a host whose durable
//! data a fault has damaged. Source: Raft, the persistent state in figure 2.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::evidence::counted_evidence;
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use raft_driver::event::RaftEvent;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node's term never decreases, and after a restart it has the term, the vote and the committed \
     entries that its messages promised",
    make_without_argument::<PromisesSurviveRestart>,
);

/// What one member of a group has promised, and its state in memory.
#[derive(Default)]
struct MemberState {
    promised_term: u64,
    /// The term of the last vote, and the candidate.
    last_vote: (u64, u64),
    promised_index: u64,
    current_term: u64,
    commit_index: u64,
}

impl MemberState {
    /// Records `event`. Returns how it violates the invariant, if it does.
    fn record(&mut self, event: &RaftEvent) -> Option<BrokenRule> {
        match *event {
            RaftEvent::Recovered { term, vote, commit, last, .. } => {
                self.current_term = term;
                self.commit_index = commit;
                return self.describe_forgotten_promise(term, vote, last);
            }
            RaftEvent::Follower { term, .. } | RaftEvent::Candidate { term, .. } => {
                let previous = std::mem::replace(&mut self.current_term, term);
                return (term < previous).then(|| {
                    broken_rule!("term_went_back", "went back from term {previous} to term {term}")
                });
            }
            RaftEvent::Leader { term, .. } => self.promised_term = self.promised_term.max(term),
            RaftEvent::VoteGranted { term, to, .. } => {
                self.promised_term = self.promised_term.max(term);
                self.last_vote = self.last_vote.max((term, to));
            }
            RaftEvent::Committed { index, .. } => self.commit_index = index,
            RaftEvent::AppendAcked { term, index, .. } => {
                self.promised_term = self.promised_term.max(term);
                // A later leader may replace entries that were acknowledged in an earlier term.
                if term == self.current_term {
                    self.promised_index = self.promised_index.max(index.min(self.commit_index));
                }
            }
            _ => {}
        }
        None
    }

    fn describe_forgotten_promise(
        &self,
        term: u64,
        vote: u64,
        last_index: u64,
    ) -> Option<BrokenRule> {
        let MemberState { promised_term, promised_index, last_vote: (vote_term, to), .. } = *self;
        if term < promised_term {
            Some(broken_rule!(
                "forgot_term",
                "recovered term {term}, but had sent messages in term {promised_term}"
            ))
        } else if term == vote_term && vote != to {
            Some(broken_rule!("forgot_vote", "did not recover its vote for n{to} in term {term}"))
        } else if last_index < promised_index {
            Some(broken_rule!(
                "forgot_entries",
                "recovered its log up to index {last_index}, but had acknowledged the committed \
                 entry {promised_index}"
            ))
        } else {
            None
        }
    }
}

#[derive(Default)]
struct PromisesSurviveRestart {
    /// By group and host.
    members: BTreeMap<(u32, usize), MemberState>,
    checked_restart_count: u64,
    broken_rule: &'static str,
}

impl Check for PromisesSurviveRestart {
    hears!(RaftEvent);
    ignores_raft!(Appended, Applied);
    compares!(|check| check.checked_restart_count);
    violation_code!(|check| check.broken_rule);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(event) = observed.get::<RaftEvent>() else { return Ok(()) };
        let host = observed.host;
        let member = self.members.entry((event.group(), host)).or_default();
        if matches!(event, RaftEvent::Recovered { .. }) {
            if view.has_disk_damage(host) || view.has_silent_data_loss(host) {
                *member = MemberState::default();
            }
            self.checked_restart_count += u64::from(member.promised_term > 0);
        }
        let Some(violation) = member.record(event) else { return Ok(()) };
        let violation = violation.record(&mut self.broken_rule);
        let text = format!("{}{} {violation}", node_name(host), format_group_suffix(event.group()));
        Err(Finding::on_host(host, text))
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        counted_evidence(
            "promises_survive_restart",
            (self.checked_restart_count, "recovered logs"),
            "no node restarted with an intact disk; add a fault such as `power_loss`",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follower(term: u64) -> RaftEvent {
        RaftEvent::Follower { group: 1, term, leader: 2 }
    }

    fn acked(term: u64, index: u64) -> RaftEvent {
        RaftEvent::AppendAcked { group: 1, term, index, to: 2, wal_segment: 1, wal_end: 0 }
    }

    fn recovered(term: u64, vote: u64, last: u64) -> RaftEvent {
        RaftEvent::Recovered {
            group: 1,
            term,
            vote,
            commit: 0,
            first: 1,
            last,
            last_term: term,
            snapshot_index: 0,
        }
    }

    /// Returns the violation that `last` causes in a member that voted for n2 in term 3, and
    /// acknowledged 9 entries, of which 7 are committed.
    fn violation_after_promises(last: &[RaftEvent]) -> Option<String> {
        let promises = [
            follower(3),
            RaftEvent::VoteGranted { group: 1, term: 3, to: 2 },
            RaftEvent::Committed { group: 1, index: 7, term: 3, chain: 0 },
            acked(3, 9),
        ];
        let mut member = MemberState::default();
        promises.iter().chain(last).find_map(|event| member.record(event)).map(|rule| rule.text)
    }

    #[test]
    fn each_forgotten_promise_fails() {
        for (event, text) in [
            (recovered(2, 0, 9), "recovered term 2, but had sent messages in term 3"),
            (recovered(3, 0, 9), "did not recover its vote for n2 in term 3"),
            (recovered(3, 2, 6), "recovered its log up to index 6, but"),
            (follower(2), "went back from term 3 to term 2"),
        ] {
            assert!(violation_after_promises(&[event]).unwrap().starts_with(text), "{text}");
        }
    }

    #[test]
    fn state_that_was_not_promised_may_be_lost() {
        assert_eq!(violation_after_promises(&[follower(4), recovered(3, 2, 7), follower(3)]), None);
        let committed = RaftEvent::Committed { group: 1, index: 12, term: 4, chain: 0 };
        let late_ack = [follower(4), committed, acked(3, 11), recovered(4, 0, 8)];
        assert_eq!(violation_after_promises(&late_ack), None);
    }
}
