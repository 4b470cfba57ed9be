//! Checks that committed entries stay committed. A node's commit index never decreases while the
//! node runs. All nodes that have committed an index have the same entry there, and the same log
//! before it.
//!
//! The commit index may decrease across a restart, because Raft does not persist it, but the
//! committed entries must not change. Indexes far behind the newest are forgotten. Source: Raft,
//! section 5.3; Kafka's KRaft simulation (`MonotonicHighWatermark`, `ConsistentCommittedData`).

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;
use crate::checks::log_matching::LogIndexWindow;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node's commit index never decreases, and all nodes agree on the committed entries",
    make_without_argument::<CommitMonotonic>,
);

#[derive(Clone, Copy)]
struct ReportedCommit {
    term: u64,
    chain_hash: u64,
    host: usize,
}

/// The committed entries of each group, and the commit index of each (group, host).
#[derive(Default)]
struct CommitMonotonic {
    committed_entries: BTreeMap<u32, LogIndexWindow<ReportedCommit>>,
    commit_indexes: BTreeMap<(u32, usize), u64>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl CommitMonotonic {
    fn on_recovery(&mut self, group: u32, host: usize, index: u64) {
        self.commit_indexes.insert((group, host), index);
    }

    fn on_commit(&mut self, group: u32, index: u64, commit: ReportedCommit) -> Result<(), Finding> {
        let commit_index = self.commit_indexes.entry((group, commit.host)).or_insert(0);
        let before = std::mem::replace(commit_index, index);
        self.compared_count += 1;
        if index < before {
            self.broken_rule = "went_back";
            let name = node_name(commit.host);
            let group = format_group_suffix(group);
            let text =
                format!("the commit index of {name}{group} went back from {before} to {index}");
            return Err(Finding::on_host(commit.host, text));
        }
        self.check_same_entry(group, index, commit)
    }

    fn check_same_entry(
        &mut self,
        group: u32,
        index: u64,
        commit: ReportedCommit,
    ) -> Result<(), Finding> {
        let Some(slot) = self.committed_entries.entry(group).or_default().slide_and_get_slot(index)
        else {
            return Ok(());
        };
        let first = *slot.get_or_insert(commit);
        if (first.term, first.chain_hash) == (commit.term, commit.chain_hash) {
            return Ok(());
        }
        let text = format!(
            "{} and {} committed different entries at index {index}{}, with terms {} and {}",
            node_name(first.host),
            node_name(commit.host),
            format_group_suffix(group),
            first.term,
            commit.term
        );
        self.broken_rule = "different_entries";
        Err(Finding { hosts: vec![first.host, commit.host], text })
    }
}

impl Check for CommitMonotonic {
    hears!(RaftEvent);
    ignores_raft!(Appended, AppendAcked, Applied);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        let commit = |term: &u64, chain: &u64| ReportedCommit {
            term: *term,
            chain_hash: *chain,
            host: observed.host,
        };
        match observed.get() {
            Some(RaftEvent::Recovered { group, commit, .. }) => {
                self.on_recovery(*group, observed.host, *commit);
                Ok(())
            }
            Some(RaftEvent::Committed { group, index, term, chain }) => {
                self.on_commit(*group, *index, commit(term, chain))
            }
            Some(RaftEvent::SnapshotInstalled { group, index, term, chain, .. }) => {
                self.check_same_entry(*group, *index, commit(term, chain))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported_commit(term: u64, chain_hash: u64, host: usize) -> ReportedCommit {
        ReportedCommit { term, chain_hash, host }
    }

    #[test]
    fn advancing_and_restarting_pass() {
        let mut check = CommitMonotonic::default();
        check.on_commit(0, 3, reported_commit(1, 30, 0)).unwrap();
        check.on_commit(0, 5, reported_commit(1, 50, 0)).unwrap();
        check.on_recovery(0, 0, 2);
        check.on_commit(0, 3, reported_commit(1, 30, 0)).unwrap();
        check.on_commit(0, 5, reported_commit(1, 50, 1)).unwrap();
    }

    #[test]
    fn decreasing_commit_index_fails() {
        let mut check = CommitMonotonic::default();
        check.on_commit(0, 5, reported_commit(1, 50, 0)).unwrap();
        let finding = check.on_commit(0, 3, reported_commit(1, 30, 0)).unwrap_err();
        assert_eq!(finding.text, "the commit index of n1 went back from 5 to 3");
    }

    #[test]
    fn disagreement_across_restarts_fails() {
        let mut check = CommitMonotonic::default();
        check.on_commit(0, 5, reported_commit(1, 50, 0)).unwrap();
        check.on_recovery(0, 0, 0);
        let finding = check.on_commit(0, 5, reported_commit(2, 51, 1)).unwrap_err();
        assert_eq!(finding.hosts, [0, 1]);
        assert!(finding.text.ends_with("at index 5, with terms 1 and 2"), "{}", finding.text);
    }
}
