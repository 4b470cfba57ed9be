//! Checks that a leader never overwrites or deletes entries of its own log. Each append must start
//! directly after the previous last entry, and no snapshot may replace the log. The state machine
//! reports the installation of a snapshot and may lag, so a snapshot that the log already covered
//! before the election is allowed.
//!
//! A node is leader from its `Leader` event until it reports another role or its process ends.
//! Compaction is not deletion, because it only removes entries that a snapshot covers. Source:
//! Raft, section 5.3, "Leader Append-Only".

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};
use crate::common::node::{node_name, termination_cause};
use crate::raft::group::of_group;

pub const WORD: CheckDefinition = always(
    "a leader never overwrites or deletes entries of its own log",
    without_argument::<LeaderAppendOnly>,
);

/// A current leader's term and last log index.
struct LeaderLog {
    term: u64,
    last: u64,
}

#[derive(Default)]
struct LeaderAppendOnly {
    leaders: BTreeMap<(usize, u32), LeaderLog>,
}

impl LeaderAppendOnly {
    fn record(&mut self, host: usize, event: &RaftEvent) -> Result<(), Finding> {
        let key = (host, event.group());
        match *event {
            RaftEvent::Leader { term, last_index: last, .. } => {
                self.leaders.insert(key, LeaderLog { term, last });
            }
            RaftEvent::Follower { .. }
            | RaftEvent::Candidate { .. }
            | RaftEvent::Recovered { .. } => {
                self.leaders.remove(&key);
            }
            RaftEvent::Appended { group, first, last, .. } => {
                let Some(log) = self.leaders.get_mut(&key) else { return Ok(()) };
                let LeaderLog { term, last: previous_last } = *log;
                if first != previous_last + 1 {
                    let n = node_name(host);
                    let group = of_group(group);
                    let text = format!(
                        "{n}, leader of term {term}{group} with last index {previous_last}, wrote entries \
                         {first} to {last}"
                    );
                    return Err(Finding::at(host, text));
                }
                log.last = last;
            }
            RaftEvent::SnapshotInstalled { group, index, .. } => {
                let beyond = self.leaders.get(&key).filter(|log| index > log.last);
                let Some(LeaderLog { term, .. }) = beyond else { return Ok(()) };
                let n = node_name(host);
                let group = of_group(group);
                let text = format!(
                    "{n}, leader of term {term}{group}, installed a snapshot at index {index}"
                );
                return Err(Finding::at(host, text));
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for LeaderAppendOnly {
    hears!(KernelEvent, RaftEvent; no AppendAcked, Committed, Applied);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        if let Some(event) = fact.get() {
            return self.record(fact.host, event);
        }
        if termination_cause(fact).is_some() {
            self.leaders.retain(|(host, _), _| *host != fact.host);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elected(last_index: u64) -> RaftEvent {
        RaftEvent::Leader { group: 1, term: 3, last_index, last_term: 2, chain: 0 }
    }

    fn appended(first: u64, last: u64) -> RaftEvent {
        RaftEvent::Appended { group: 1, first, last, term_last: 3, chain_last: 0 }
    }

    #[test]
    fn leader_must_append_at_end_of_log() {
        let mut check = LeaderAppendOnly::default();
        check.record(0, &elected(7)).unwrap();
        check.record(0, &appended(8, 9)).unwrap();
        check.record(0, &appended(10, 10)).unwrap();
        check.record(1, &appended(3, 4)).unwrap();
        let finding = check.record(0, &appended(10, 11)).unwrap_err();
        assert_eq!(finding.text, "n1, leader of term 3 with last index 10, wrote entries 10 to 11");
    }

    #[test]
    fn append_with_gap_fails() {
        let mut check = LeaderAppendOnly::default();
        check.record(0, &elected(7)).unwrap();
        assert!(check.record(0, &appended(9, 9)).is_err());
    }

    #[test]
    fn only_followers_may_replace_entries() {
        let mut check = LeaderAppendOnly::default();
        check.record(0, &elected(7)).unwrap();
        check.record(0, &RaftEvent::Follower { group: 1, term: 4, leader: 2 }).unwrap();
        check.record(0, &appended(5, 5)).unwrap();
        let snapshot =
            RaftEvent::SnapshotInstalled { group: 1, index: 9, term: 4, chain: 0, state_hash: 0 };
        check.record(0, &snapshot).unwrap();
        check.record(0, &elected(9)).unwrap();
        check.record(0, &snapshot).expect("a lagging state machine may install the snapshot now");
        check.record(0, &elected(8)).unwrap();
        assert!(
            check
                .record(0, &snapshot)
                .unwrap_err()
                .text
                .contains("installed a snapshot at index 9")
        );
    }
}
