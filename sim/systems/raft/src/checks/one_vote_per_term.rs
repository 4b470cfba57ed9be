//! Checks that a node grants at most one vote per term, even across restarts. A vote counts from
//! the moment its message is sent. Nodes that forget a vote (because it was not yet durable, or
//! because the term was persisted without it) can elect two leaders in one term.
//!
//! The check examines every vote sent, whether or not it arrived or changed the result, so it finds
//! the bug long before two leaders appear. Source: Raft, section 5.2, and the persistent state in
//! figure 2.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::{node_name, termination_cause};
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node grants at most one vote per term, even across restarts",
    make_without_argument::<OneVotePerTerm>,
);

struct GrantedVote {
    candidate: u64,
    voter_boot: u32,
}

/// All votes by (group, term, voter), and how each node's process last ended.
#[derive(Default)]
struct OneVotePerTerm {
    votes: BTreeMap<(u32, u64, usize), GrantedVote>,
    termination_causes: BTreeMap<usize, &'static str>,
    broken_rule: &'static str,
}

impl OneVotePerTerm {
    fn on_vote(
        &mut self,
        (group, term): (u32, u64),
        (host, voter_boot): (usize, u32),
        to: u64,
    ) -> Result<(), Finding> {
        let first = self
            .votes
            .entry((group, term, host))
            .or_insert(GrantedVote { candidate: to, voter_boot });
        if first.candidate == to {
            return Ok(());
        }
        let between = if first.voter_boot == voter_boot {
            self.broken_rule = "second_vote";
            "then,".into()
        } else {
            self.broken_rule = "second_vote_after_restart";
            let how = self.termination_causes.get(&host).copied().unwrap_or("restart");
            format!("after its {how},")
        };
        let text = format!(
            "{} voted for n{} and, {between} for n{to} (term {term}{})",
            node_name(host),
            first.candidate,
            format_group_suffix(group)
        );
        Err(Finding::on_host(host, text))
    }
}

impl Check for OneVotePerTerm {
    hears!(KernelEvent, RaftEvent);
    ignores_raft!(entries);
    compares!(|check| check.votes.len() as u64);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(RaftEvent::VoteGranted { group, term, to }) = observed.get() {
            return self.on_vote((*group, *term), (observed.host, observed.boot), *to);
        }
        if let Some(how) = termination_cause(observed) {
            self.termination_causes.insert(observed.host, how);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_vote_may_be_repeated() {
        let mut check = OneVotePerTerm::default();
        for boot in 1..4 {
            assert_eq!(check.on_vote((0, 4), (2, boot), 1), Ok(()));
        }
        assert_eq!(check.on_vote((0, 5), (2, 3), 5), Ok(()));
        assert_eq!(check.on_vote((0, 4), (3, 1), 5), Ok(()));
    }

    #[test]
    fn second_vote_names_the_failure_in_between() {
        let mut check = OneVotePerTerm::default();
        check.on_vote((0, 4), (2, 1), 1).unwrap();
        check.termination_causes.insert(2, "power loss");
        let finding = check.on_vote((0, 4), (2, 2), 5).unwrap_err();
        assert_eq!(finding.text, "n3 voted for n1 and, after its power loss, for n5 (term 4)");
        let mut check = OneVotePerTerm::default();
        check.on_vote((0, 4), (2, 1), 1).unwrap();
        let finding = check.on_vote((0, 4), (2, 1), 5).unwrap_err();
        assert_eq!(finding.text, "n3 voted for n1 and, then, for n5 (term 4)");
    }
}
