//! Checks that each term has at most one leader, which all of Raft's other guarantees depend on.
//! Leaders of different terms may overlap in time, because an old leader may not have noticed that
//! it was deposed.
//!
//! The check examines election results, not votes. `one_vote_per_term` detects a double vote that
//! did not change the result. Source: Raft, section 5.2, "Election Safety"; Kafka's KRaft
//! simulation checks the same after each event (`SingleLeader`).

use std::collections::BTreeMap;

use events::RoleEvent;
use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition =
    define_invariant("a term has at most one leader", make_without_argument::<ElectionSafety>);

/// The winner of each (group, term).
#[derive(Default)]
struct ElectionSafety {
    winners: BTreeMap<(u32, u64), usize>,
    /// Whether a program has reported a leader without a term.
    has_leader_without_term: bool,
}

impl ElectionSafety {
    fn on_elected(&mut self, group: u32, term: u64, host: usize) -> Result<(), Finding> {
        let first = *self.winners.entry((group, term)).or_insert(host);
        if first == host {
            return Ok(());
        }
        let a = node_name(first);
        let b = node_name(host);
        let group = format_group_suffix(group);
        let text = format!("{a} and {b} both won term {term}{group}");
        Err(Finding { hosts: vec![first, host], text })
    }
}

impl Check for ElectionSafety {
    hears!(RaftEvent, RoleEvent);
    ignores_raft!(entries);
    compares!(|check| check.winners.len() as u64);
    violation_code!("two_leaders");

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let evidence = CheckEvidence::default();
        if !self.has_leader_without_term {
            return evidence;
        }
        evidence.with_vacuity_reason(
            "`election_safety` needs a group `term` in `leader_when` that captures a number",
        )
    }

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(RoleEvent::Leader { term, .. }) = observed.get() {
            self.has_leader_without_term |= term.is_none();
            return term.map_or(Ok(()), |term| self.on_elected(0, term, observed.host));
        }
        match observed.get() {
            Some(RaftEvent::Leader { group, term, .. }) => {
                self.on_elected(*group, *term, observed.host)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_terms_and_groups_may_have_different_leaders() {
        let mut check = ElectionSafety::default();
        for (group, term, host) in [(0, 1, 0), (0, 2, 1), (1, 2, 2), (0, 2, 1)] {
            assert_eq!(check.on_elected(group, term, host), Ok(()));
        }
    }

    #[test]
    fn second_leader_in_a_term_fails() {
        let mut check = ElectionSafety::default();
        check.on_elected(0, 4, 0).unwrap();
        let finding = check.on_elected(0, 4, 2).unwrap_err();
        assert_eq!(finding.hosts, [0, 2]);
        assert_eq!(finding.text, "n1 and n3 both won term 4");
    }
}
