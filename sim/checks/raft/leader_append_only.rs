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
use seed::registry::CheckWord;

use crate::common::node::{death, node};
use crate::common::word::{always, plain};
use crate::raft::group::of_group;

pub const WORD: CheckWord = always(
    "a leader never overwrites or deletes entries of its own log",
    plain::<LeaderAppendOnly>,
);

/// A current leader's term and last log index.
struct Reign {
    term: u64,
    last: u64,
}

#[derive(Default)]
struct LeaderAppendOnly {
    reigns: BTreeMap<(usize, u32), Reign>,
}

impl LeaderAppendOnly {
    fn note(&mut self, host: usize, event: &RaftEvent) -> Result<(), Finding> {
        let key = (host, event.group());
        match *event {
            RaftEvent::Leader { term, last_index: last, .. } => {
                self.reigns.insert(key, Reign { term, last });
            }
            RaftEvent::Follower { .. }
            | RaftEvent::Candidate { .. }
            | RaftEvent::Recovered { .. } => {
                self.reigns.remove(&key);
            }
            RaftEvent::Appended { group, first, last, .. } => {
                let Some(reign) = self.reigns.get_mut(&key) else { return Ok(()) };
                let Reign { term, last: had } = *reign;
                if first != had + 1 {
                    let n = node(host);
                    let group = of_group(group);
                    let text = format!(
                        "{n}, leader of term {term}{group} with last index {had}, wrote entries \
                         {first} to {last}"
                    );
                    return Err(Finding::at(host, text));
                }
                reign.last = last;
            }
            RaftEvent::SnapshotInstalled { group, index, .. } => {
                let beyond = self.reigns.get(&key).filter(|reign| index > reign.last);
                let Some(Reign { term, .. }) = beyond else { return Ok(()) };
                let n = node(host);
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
            return self.note(fact.host, event);
        }
        if death(fact).is_some() {
            self.reigns.retain(|(host, _), _| *host != fact.host);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leads(last_index: u64) -> RaftEvent {
        RaftEvent::Leader { group: 1, term: 3, last_index, last_term: 2, chain: 0 }
    }

    fn appends(first: u64, last: u64) -> RaftEvent {
        RaftEvent::Appended { group: 1, first, last, term_last: 3, chain_last: 0 }
    }

    #[test]
    fn leader_must_append_at_end_of_log() {
        let mut check = LeaderAppendOnly::default();
        check.note(0, &leads(7)).unwrap();
        check.note(0, &appends(8, 9)).unwrap();
        check.note(0, &appends(10, 10)).unwrap();
        check.note(1, &appends(3, 4)).unwrap();
        let finding = check.note(0, &appends(10, 11)).unwrap_err();
        assert_eq!(finding.text, "n1, leader of term 3 with last index 10, wrote entries 10 to 11");
    }

    #[test]
    fn append_with_gap_fails() {
        let mut check = LeaderAppendOnly::default();
        check.note(0, &leads(7)).unwrap();
        assert!(check.note(0, &appends(9, 9)).is_err());
    }

    #[test]
    fn only_followers_may_replace_entries() {
        let mut check = LeaderAppendOnly::default();
        check.note(0, &leads(7)).unwrap();
        check.note(0, &RaftEvent::Follower { group: 1, term: 4, leader: 2 }).unwrap();
        check.note(0, &appends(5, 5)).unwrap();
        let snapshot =
            RaftEvent::SnapshotInstalled { group: 1, index: 9, term: 4, chain: 0, state_hash: 0 };
        check.note(0, &snapshot).unwrap();
        check.note(0, &leads(9)).unwrap();
        check.note(0, &snapshot).expect("a lagging state machine may install the snapshot now");
        check.note(0, &leads(8)).unwrap();
        assert!(
            check.note(0, &snapshot).unwrap_err().text.contains("installed a snapshot at index 9")
        );
    }
}
