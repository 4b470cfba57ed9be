//! Checks that a log suffix that a leader has overwritten does not reappear after a reboot, once
//! the node has acknowledged the new entries. A log with new entries followed by old ones reports
//! too low a last term, so the node votes for candidates that lack entries it acknowledged. The
//! next leader usually repairs the log first, so no other check notices.
//!
//! An entry with a given index and term has only one history, so it can validly return only if its
//! predecessors are replaced again. Like `fsync_before_ack`, this invariant applies to nodes that
//! acknowledge only durable entries. Disks that a fault has damaged or that lost data are not
//! checked. Source: Raft, section 5.3.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckDefinition;

use crate::common::entry::{always, without_argument};
use crate::common::node::node_name;
use crate::raft::group::of_group;

pub const WORD: CheckDefinition = always(
    "entries that a leader has overwritten do not reappear after a reboot, once the node has \
     acknowledged the new ones",
    without_argument::<ReplacedStaysGone>,
);

/// The log suffix that a node discarded most recently.
struct ReplacedSuffix {
    /// The term of the leader that replaced the suffix.
    term: u64,
    first: u64,
    /// The index and term of the suffix's last entry.
    end: (u64, u64),
    acknowledged: bool,
}

/// The most recently replaced suffix of each (host, group).
#[derive(Default)]
struct ReplacedStaysGone(BTreeMap<(usize, u32), ReplacedSuffix>);

impl Check for ReplacedStaysGone {
    hears!(RaftEvent; no Appended, Applied);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let Some(event) = fact.get::<RaftEvent>() else { return Ok(()) };
        let key = (fact.host, event.group());
        match *event {
            RaftEvent::Replaced { term, first, last, last_term, .. } => {
                self.0.insert(
                    key,
                    ReplacedSuffix { term, first, end: (last, last_term), acknowledged: false },
                );
            }
            RaftEvent::AppendAcked { term, index, .. } => {
                let covers =
                    |suffix: &&mut ReplacedSuffix| term == suffix.term && index >= suffix.first;
                self.0
                    .get_mut(&key)
                    .filter(covers)
                    .into_iter()
                    .for_each(|suffix| suffix.acknowledged = true);
            }
            RaftEvent::SnapshotInstalled { .. } => drop(self.0.remove(&key)),
            RaftEvent::Recovered { group, last, last_term, .. } => {
                let is_intact = !view.damaged(fact.host) && !view.forgot(fact.host);
                let has_reappeared = |suffix: &ReplacedSuffix| {
                    is_intact && suffix.acknowledged && suffix.end == (last, last_term)
                };
                if let Some(ReplacedSuffix { first, term, .. }) =
                    self.0.remove(&key).filter(has_reappeared)
                {
                    let name = node_name(fact.host);
                    let group = of_group(group);
                    let text = format!(
                        "{name} recovered entry {last} of term {last_term}, although entries from \
                         {first} on were overwritten in term {term}{group}"
                    );
                    return Err(Finding::at(fact.host, text));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
