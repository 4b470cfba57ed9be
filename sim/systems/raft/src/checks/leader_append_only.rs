//! Checks that a leader never overwrites or deletes entries of its own log. Each append must start
//! directly after the previous last entry, and no snapshot may replace the log. The state machine
//! reports the installation of a snapshot and may lag, so a snapshot that the log already covered
//! before the election is allowed.
//!
//! A node is leader from its `Leader` event until it reports another role or its process ends.
//! Compaction is not deletion, because it only removes entries that a snapshot covers. Source:
//! Raft, section 5.3, "Leader Append-Only".

use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::node::{node_name, termination_cause};
use raft_driver::event::RaftEvent;
use record::event::KernelEvent;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::format_group_suffix;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a leader never overwrites or deletes entries of its own log",
    make_without_argument::<LeaderAppendOnly>,
);

/// A current leader's term and last log index.
struct LeaderLogEnd {
    term: u64,
    last_index: u64,
}

#[derive(Default)]
struct LeaderAppendOnly {
    leaders: BTreeMap<(usize, u32), LeaderLogEnd>,
    compared_count: u64,
    broken_rule: &'static str,
}

impl LeaderAppendOnly {
    fn check_event(&mut self, host: usize, event: &RaftEvent) -> Result<(), Finding> {
        let key = (host, event.group());
        match *event {
            RaftEvent::Leader { term, last_index: last, .. } => {
                self.leaders.insert(key, LeaderLogEnd { term, last_index: last });
            }
            RaftEvent::Follower { .. }
            | RaftEvent::Candidate { .. }
            | RaftEvent::Recovered { .. } => {
                self.leaders.remove(&key);
            }
            RaftEvent::Appended { group, first, last, .. } => {
                let Some(log) = self.leaders.get_mut(&key) else { return Ok(()) };
                let LeaderLogEnd { term, last_index: previous_last } = *log;
                self.compared_count += 1;
                if first != previous_last + 1 {
                    self.broken_rule = "overwrote_entries";
                    let n = node_name(host);
                    let group = format_group_suffix(group);
                    let text = format!(
                        "{n}, leader of term {term}{group} with last index {previous_last}, wrote entries \
                         {first} to {last}"
                    );
                    return Err(Finding::on_host(host, text));
                }
                log.last_index = last;
            }
            RaftEvent::SnapshotInstalled { group, index, .. } => {
                let beyond = self.leaders.get(&key).filter(|log| index > log.last_index);
                let Some(LeaderLogEnd { term, .. }) = beyond else { return Ok(()) };
                self.broken_rule = "installed_snapshot";
                let n = node_name(host);
                let group = format_group_suffix(group);
                let text = format!(
                    "{n}, leader of term {term}{group}, installed a snapshot at index {index}"
                );
                return Err(Finding::on_host(host, text));
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for LeaderAppendOnly {
    hears!(KernelEvent, RaftEvent);
    ignores_raft!(AppendAcked, Committed, Applied);
    compares!(|check| check.compared_count);
    violation_code!(|check| check.broken_rule);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            return self.check_event(observed.host, event);
        }
        if termination_cause(observed).is_some() {
            self.leaders.retain(|(host, _), _| *host != observed.host);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elected_event(last_index: u64) -> RaftEvent {
        RaftEvent::Leader { group: 1, term: 3, last_index, last_term: 2, chain: 0 }
    }

    fn appended_event(first: u64, last: u64) -> RaftEvent {
        RaftEvent::Appended { group: 1, first, last, term_last: 3, chain_last: 0 }
    }

    #[test]
    fn leader_must_append_at_end_of_log() {
        let mut check = LeaderAppendOnly::default();
        check.check_event(0, &elected_event(7)).unwrap();
        check.check_event(0, &appended_event(8, 9)).unwrap();
        check.check_event(0, &appended_event(10, 10)).unwrap();
        check.check_event(1, &appended_event(3, 4)).unwrap();
        let finding = check.check_event(0, &appended_event(10, 11)).unwrap_err();
        assert_eq!(finding.text, "n1, leader of term 3 with last index 10, wrote entries 10 to 11");
    }

    #[test]
    fn append_with_gap_fails() {
        let mut check = LeaderAppendOnly::default();
        check.check_event(0, &elected_event(7)).unwrap();
        assert!(check.check_event(0, &appended_event(9, 9)).is_err());
    }

    #[test]
    fn only_followers_may_replace_entries() {
        let mut check = LeaderAppendOnly::default();
        check.check_event(0, &elected_event(7)).unwrap();
        check.check_event(0, &RaftEvent::Follower { group: 1, term: 4, leader: 2 }).unwrap();
        check.check_event(0, &appended_event(5, 5)).unwrap();
        let snapshot =
            RaftEvent::SnapshotInstalled { group: 1, index: 9, term: 4, chain: 0, state_hash: 0 };
        check.check_event(0, &snapshot).unwrap();
        check.check_event(0, &elected_event(9)).unwrap();
        check
            .check_event(0, &snapshot)
            .expect("a lagging state machine may install the snapshot now");
        check.check_event(0, &elected_event(8)).unwrap();
        assert!(
            check
                .check_event(0, &snapshot)
                .unwrap_err()
                .text
                .contains("installed a snapshot at index 9")
        );
    }
}
