//! Checks that a node with a damaged disk either stops or recovers everything that it promised. It
//! must never silently start with less. After recovering from such a disk:
//!
//! - its log must reach the last index that it acknowledged, except for entries that a leader has
//!   since replaced
//! - its term must not be lower than any term in which it voted or acknowledged entries
//! - if it voted in its current term, it must remember that vote
//!
//! The simulator decides whether a disk is damaged: durable bytes were changed or made unreadable
//! in a way that checksums can detect. From then on, every recovery of that host is checked.
//!
//! Not checked:
//! - undetectable data loss (a lost write, a wiped disk), which no node can be expected to notice
//! - nodes with intact disks (see `one_vote_per_term` and `fsync_before_ack`)
//! - anything that a node counts without sending a message, such as a leader's own log
//! - repair from peers before serving, which this node does not do
//! - serving wrong data, which the checks of logs, states and reads detect
//!
//! Source: Alagappan et al., FAST 2018 (protocol-aware recovery): a crash is not a corruption.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use generic_checks::common::rule::BrokenRule;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node with a damaged disk either stops or recovers every entry, term and vote that it \
     promised",
    make_without_argument::<RecoverableOrRefuseCheck>,
);

/// The state that a node has promised to keep in one group.
#[derive(Clone, Copy, Debug, Default)]
struct PromisedState {
    /// The highest log index that the node acknowledged.
    acked_index: u64,
    /// The highest term in which the node voted or acknowledged entries.
    term: u64,
    /// The node's vote in `term`, if any.
    voted_for: Option<u64>,
}

/// The last log index, term and vote that a node recovered from its disk.
#[derive(Clone, Copy, Debug)]
struct RecoveredState {
    last_index: u64,
    term: u64,
    voted_for: u64,
}

impl PromisedState {
    fn on_vote(&mut self, term: u64, to: u64) {
        if term >= self.term {
            (self.term, self.voted_for) = (term, Some(to));
        }
    }

    fn on_ack(&mut self, term: u64, index: u64) {
        self.acked_index = self.acked_index.max(index);
        if term > self.term {
            (self.term, self.voted_for) = (term, None);
        }
    }

    /// Records that the entries from index `first` on were replaced.
    fn on_entries_replaced(&mut self, first: u64) {
        self.acked_index = self.acked_index.min(first.saturating_sub(1));
    }

    /// Describes the first promise that the recovered state breaks, if any.
    fn describe_broken_promise(&self, recovered: RecoveredState) -> Option<BrokenRule> {
        let RecoveredState { last_index: last, term, voted_for } = recovered;
        if last < self.acked_index {
            return Some(broken_rule!(
                "forgot_entries",
                "its log ends at {last}, but it acknowledged {}",
                self.acked_index
            ));
        }
        if term < self.term {
            return Some(broken_rule!(
                "forgot_term",
                "its term is {term}, but it voted or acknowledged entries in term {}",
                self.term
            ));
        }
        match self.voted_for {
            Some(to) if term == self.term && voted_for != to => Some(broken_rule!(
                "forgot_vote",
                "it has forgotten its vote for n{to} in term {term}"
            )),
            _ => None,
        }
    }
}

/// The promises of each (group, host).
#[derive(Default)]
struct RecoverableOrRefuseCheck {
    promised: BTreeMap<(u32, usize), PromisedState>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl RecoverableOrRefuseCheck {
    fn check_recovery(
        &mut self,
        group: u32,
        host: usize,
        recovered: RecoveredState,
    ) -> Result<(), Finding> {
        self.compared_count += 1;
        let promised = self.promised.get(&(group, host)).copied().unwrap_or_default();
        let Some(missing) = promised.describe_broken_promise(recovered) else { return Ok(()) };
        let missing = missing.record(&mut self.broken_rule);
        let name = node_name(host);
        let group = format_group_suffix(group);
        let text =
            format!("{name}{group} started from a damaged disk as if it were intact: {missing}");
        Err(Finding::on_host(host, text))
    }
}

impl Check for RecoverableOrRefuseCheck {
    hears!(RaftEvent);
    ignores_raft!(Committed, Applied);
    violation_code!(|check| check.broken_rule);

    fn compared(&self, view: &CheckView<'_>) -> Option<u64> {
        let refusals = (0..view.node_count()).filter(|host| view.has_refused_to_serve(*host));
        Some(self.compared_count + refusals.count() as u64)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let Some(event) = observed.get::<RaftEvent>() else { return Ok(()) };
        let key = (event.group(), observed.host);
        match event {
            RaftEvent::VoteGranted { term, to, .. } => {
                self.promised.entry(key).or_default().on_vote(*term, *to);
            }
            RaftEvent::AppendAcked { term, index, .. } => {
                self.promised.entry(key).or_default().on_ack(*term, *index);
            }
            RaftEvent::Appended { first, .. } => {
                self.promised.entry(key).or_default().on_entries_replaced(*first);
            }
            RaftEvent::Recovered { term, vote, last, .. }
                if view.has_disk_damage(observed.host)
                    && !view.has_silent_data_loss(observed.host) =>
            {
                let recovered = RecoveredState { last_index: *last, term: *term, voted_for: *vote };
                return self.check_recovery(key.0, key.1, recovered);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture_with_promises() -> RecoverableOrRefuseCheck {
        let mut check = RecoverableOrRefuseCheck::default();
        let promised = check.promised.entry((1, 2)).or_default();
        promised.on_vote(4, 5);
        promised.on_ack(4, 90);
        promised.on_ack(3, 95);
        promised.on_entries_replaced(93);
        check
    }

    const FULLY_RECOVERED_STATE: RecoveredState =
        RecoveredState { last_index: 92, term: 4, voted_for: 5 };

    #[test]
    fn recovering_everything_passes() {
        fixture_with_promises().check_recovery(1, 2, FULLY_RECOVERED_STATE).unwrap();
        fixture_with_promises()
            .check_recovery(1, 2, RecoveredState { last_index: 99, term: 6, voted_for: 0 })
            .unwrap();
        fixture_with_promises()
            .check_recovery(1, 1, RecoveredState { last_index: 0, term: 0, voted_for: 0 })
            .unwrap();
    }

    #[test]
    fn recovering_less_than_promised_fails() {
        let text =
            |recovered| fixture_with_promises().check_recovery(1, 2, recovered).unwrap_err().text;
        assert_eq!(
            text(RecoveredState { last_index: 91, ..FULLY_RECOVERED_STATE }),
            "n3 started from a damaged disk as if it were intact: its log ends at 91, but it \
             acknowledged 92"
        );
        assert!(
            text(RecoveredState { term: 3, ..FULLY_RECOVERED_STATE })
                .contains("acknowledged entries in term 4")
        );
        assert!(
            text(RecoveredState { voted_for: 0, ..FULLY_RECOVERED_STATE })
                .contains("forgotten its vote for n5 in term 4")
        );
    }

    #[test]
    fn vote_of_earlier_term_may_be_forgotten() {
        let mut promised = PromisedState::default();
        promised.on_vote(4, 5);
        promised.on_ack(6, 10);
        assert!(
            promised
                .describe_broken_promise(RecoveredState { last_index: 10, term: 6, voted_for: 0 })
                .is_none()
        );
    }
}
