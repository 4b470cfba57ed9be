//! Checks that a new leader's log contains every entry committed in earlier terms. This is violated
//! by a vote that ignores how up-to-date the candidate is, or by an acknowledgement of an entry
//! that was not durable.
//!
//! A commit is dated by the term of the node that learned of it, which is never lower than the term
//! in which it happened. The late winner of an old term is therefore not blamed for later commits.
//! The check compares the index and term of the leader's last entry and, if both are known, the
//! chain hashes. Source: Raft, section 5.4.

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::node_name;
use raft_driver::event::RaftEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;
use crate::checks::log_matching::LogIndexWindow;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a new leader's log contains every entry that was committed in earlier terms",
    make_without_argument::<LeaderCompleteness>,
);

/// A log entry's index, term and chain hash.
#[derive(Clone, Copy, Debug)]
struct HashedLogPosition {
    index: u64,
    term: u64,
    chain_hash: u64,
}

#[derive(Default)]
struct GroupCommitHistory {
    /// Each node's current term.
    term_by_host: BTreeMap<usize, u64>,
    /// The highest commit that was learned in each term.
    highest_commit_by_term: BTreeMap<u64, HashedLogPosition>,
    /// For each committed index, the earliest term in which it was known to be committed, and its
    /// chain hash.
    term_and_hash_by_index: LogIndexWindow<(u64, u64)>,
    /// For each term, its leader and the end of the leader's log when it was elected.
    leader_by_term: BTreeMap<u64, (usize, HashedLogPosition)>,
    /// How often a leader's log was compared with an earlier term's commit.
    compared_count: u64,
}

/// The commits and leaders of each group.
#[derive(Default)]
struct LeaderCompleteness {
    groups: BTreeMap<u32, GroupCommitHistory>,
}

fn missing_entry_finding(
    group: u32,
    (host, term): (usize, u64),
    problem: &str,
    index: u64,
) -> Finding {
    let leader = node_name(host);
    let group = format_group_suffix(group);
    let text = format!(
        "{leader}, the leader of term {term}{group}, {problem} the committed entry {index}"
    );
    Finding::on_host(host, text)
}

/// Checks that a leader whose log ends at `log` can contain `commit`, an entry committed in an
/// earlier term.
fn check_leader_has_commit(
    group: u32,
    leader: (usize, u64),
    log: HashedLogPosition,
    commit: HashedLogPosition,
) -> Result<(), Finding> {
    if log.index < commit.index {
        let what = format!("has last index {} and lacks", log.index);
        return Err(missing_entry_finding(group, leader, &what, commit.index));
    }
    if log.term < commit.term || (log.index == commit.index && log.chain_hash != commit.chain_hash)
    {
        return Err(missing_entry_finding(
            group,
            leader,
            "has an entry that differs from",
            commit.index,
        ));
    }
    Ok(())
}

impl LeaderCompleteness {
    fn group_mut(&mut self, group: u32) -> &mut GroupCommitHistory {
        self.groups.entry(group).or_default()
    }

    fn on_commit(
        &mut self,
        group: u32,
        host: usize,
        commit: HashedLogPosition,
    ) -> Result<(), Finding> {
        let state = self.group_mut(group);
        let learned = state.term_by_host.get(&host).copied().unwrap_or(u64::MAX);
        if let Some(slot) = state.term_and_hash_by_index.slide_and_get_slot(commit.index) {
            let (at, _) = slot.get_or_insert((learned, commit.chain_hash));
            *at = learned.min(*at);
        }
        let newest = state.highest_commit_by_term.entry(learned).or_insert(commit);
        if newest.index < commit.index {
            *newest = commit;
        }
        let after = learned.saturating_add(1);
        state.leader_by_term.range(after..).try_for_each(|(term, (leader, log))| {
            state.compared_count += 1;
            check_leader_has_commit(group, (*leader, *term), *log, commit)
        })
    }

    fn on_elected(
        &mut self,
        group: u32,
        leader: (usize, u64),
        log: HashedLogPosition,
    ) -> Result<(), Finding> {
        let (host, term) = leader;
        let state = self.group_mut(group);
        state.term_by_host.insert(host, term);
        state.leader_by_term.insert(term, (host, log));
        if let Some((learned, chain)) = state.term_and_hash_by_index.get(log.index)
            && *learned < term
            && *chain != log.chain_hash
        {
            return Err(missing_entry_finding(
                group,
                leader,
                "has an entry that differs from",
                log.index,
            ));
        }
        let commits = state.highest_commit_by_term.range(..term).map(|(_, mark)| *mark);
        match commits.max_by_key(|mark| mark.index) {
            Some(newest) => {
                state.compared_count += 1;
                check_leader_has_commit(group, leader, log, newest)
            }
            None => Ok(()),
        }
    }
}

impl Check for LeaderCompleteness {
    hears!(RaftEvent);
    ignores_raft!(Appended, AppendAcked, Applied);
    compares!(|check| check.groups.values().map(|group| group.compared_count).sum());
    violation_code!("lacks_committed_entry");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(RaftEvent::Recovered { group, term, .. })
            | Some(RaftEvent::Candidate { group, term })
            | Some(RaftEvent::Follower { group, term, .. }) => {
                self.group_mut(*group).term_by_host.insert(observed.host, *term);
                Ok(())
            }
            Some(RaftEvent::Leader { group, term, last_index, last_term, chain }) => {
                let log =
                    HashedLogPosition { index: *last_index, term: *last_term, chain_hash: *chain };
                self.on_elected(*group, (observed.host, *term), log)
            }
            Some(RaftEvent::Committed { group, index, term, chain }) => {
                let commit = HashedLogPosition { index: *index, term: *term, chain_hash: *chain };
                self.on_commit(*group, observed.host, commit)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_position(index: u64, term: u64, chain_hash: u64) -> HashedLogPosition {
        HashedLogPosition { index, term, chain_hash }
    }

    /// Returns a check in which n1 was leader of term 2 and committed index 10.
    fn fixture_after_term_two() -> LeaderCompleteness {
        let mut check = LeaderCompleteness::default();
        check.on_elected(0, (0, 2), log_position(4, 1, 40)).unwrap();
        check.on_commit(0, 0, log_position(10, 2, 100)).unwrap();
        check
    }

    #[test]
    fn leader_with_all_commits_passes() {
        let mut check = fixture_after_term_two();
        check.on_elected(0, (1, 3), log_position(10, 2, 100)).unwrap();
        check.on_elected(0, (2, 4), log_position(12, 3, 120)).unwrap();
        check.on_elected(1, (2, 4), log_position(0, 0, 0)).unwrap();
    }

    #[test]
    fn shorter_older_or_different_log_fails() {
        let finding =
            fixture_after_term_two().on_elected(0, (1, 3), log_position(9, 2, 90)).unwrap_err();
        let text = "n2, the leader of term 3, has last index 9 and lacks the committed entry 10";
        assert_eq!(finding.text, text);
        assert!(fixture_after_term_two().on_elected(0, (1, 3), log_position(15, 1, 150)).is_err());
        assert!(fixture_after_term_two().on_elected(0, (1, 3), log_position(10, 2, 101)).is_err());
    }

    #[test]
    fn winner_of_old_term_is_not_blamed_for_later_commits() {
        let mut check = LeaderCompleteness::default();
        check.on_elected(0, (0, 5), log_position(4, 1, 40)).unwrap();
        check.on_commit(0, 0, log_position(10, 5, 100)).unwrap();
        check.on_elected(0, (1, 4), log_position(4, 1, 40)).unwrap();
    }

    #[test]
    fn commit_learned_late_is_checked_against_later_leaders() {
        let mut check = LeaderCompleteness::default();
        check.on_elected(0, (0, 2), log_position(4, 1, 40)).unwrap();
        check.on_elected(0, (1, 3), log_position(4, 1, 40)).unwrap();
        let finding = check.on_commit(0, 0, log_position(10, 2, 100)).unwrap_err();
        assert_eq!(finding.hosts, [1]);
    }
}
