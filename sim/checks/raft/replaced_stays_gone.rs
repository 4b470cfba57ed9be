//! The end of a log that a leader has replaced does not come back at a boot, once the node has acknowledged
//! what took its place. A log that is new at its beginning and old at its end claims an earlier term than it
//! has, so its node votes for candidates that lack what it promised. Mostly the next leader mends it first,
//! and no other check sees anything.
//!
//! An entry of one index and term has one history, so it can only come back if its predecessors are replaced
//! once more. Like `fsync_before_ack` it is a claim for nodes that acknowledge only what is durable. Left
//! out: disks that a fault has damaged or made forget. Source: Raft, section 5.3.

use std::collections::BTreeMap;

use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::registry::CheckWord;

use crate::common::node::node;
use crate::common::word::{always, plain};
use crate::raft::group::of_group;

pub const WORD: CheckWord = always(
    "entries that a leader has replaced are not there after a boot, once their node has \
     acknowledged the new ones",
    plain::<ReplacedStaysGone>,
);

/// What a node gave up last.
struct Gone {
    /// For the leader of this term, from this index on.
    term: u64,
    first: u64,
    /// Index and term of the last entry.
    end: (u64, u64),
    acknowledged: bool,
}

/// By host and group.
#[derive(Default)]
struct ReplacedStaysGone(BTreeMap<(usize, u32), Gone>);

impl Check for ReplacedStaysGone {
    hears!(RaftEvent; no Appended, Applied);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        let Some(event) = fact.get::<RaftEvent>() else { return Ok(()) };
        let key = (fact.host, event.group());
        match *event {
            RaftEvent::Replaced { term, first, last, last_term, .. } => {
                self.0
                    .insert(key, Gone { term, first, end: (last, last_term), acknowledged: false });
            }
            RaftEvent::AppendAcked { term, index, .. } => {
                let covers = |gone: &&mut Gone| term == gone.term && index >= gone.first;
                self.0
                    .get_mut(&key)
                    .filter(covers)
                    .into_iter()
                    .for_each(|gone| gone.acknowledged = true);
            }
            RaftEvent::SnapshotInstalled { .. } => drop(self.0.remove(&key)),
            RaftEvent::Recovered { group, last, last_term, .. } => {
                let sound = !view.damaged(fact.host) && !view.forgot(fact.host);
                let back =
                    |gone: &Gone| sound && gone.acknowledged && gone.end == (last, last_term);
                if let Some(Gone { first, term, .. }) = self.0.remove(&key).filter(back) {
                    let who = node(fact.host);
                    let group = of_group(group);
                    let text = format!(
                        "{who} boots with a log to {last} of term {last_term}, which it had given up \
                         from {first} on in term {term}{group}"
                    );
                    return Err(Finding::at(fact.host, text));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
