//! Checks that each operation of a client session takes effect exactly once, at the same log index
//! on every node and in every boot. A node that replays its log reports the operation again with
//! the same index. A different index means that a duplicate was executed instead of being answered
//! from the session.
//!
//! Each session's most recent operations are tracked individually, with their index. For older ones
//! only the highest index is kept. If one of them is applied after that index, it was repeated or
//! is out of session order.
//!
//! Not detected: an older operation that was applied twice before that index, and effects without a
//! session. Source: Ongaro's thesis, section 6.3.

use std::collections::BTreeMap;

use seed::check::{Check, Fact, Finding, View};
use seed::evidence::Evidence;
use seed::registry::CheckWord;
use store::event::StoreEvent;

use crate::common::node::node;
use crate::common::word::{always, plain};

pub const WORD: CheckWord = always(
    "each operation of a client session takes effect at exactly one log index, on all nodes and \
     across restarts",
    plain::<ExactlyOnce>,
);

/// The number of recent operations per session that are tracked individually.
const REMEMBERED: usize = 64;

/// The log index at which an operation was applied, and the host that applied it.
#[derive(Clone, Copy)]
struct Done {
    index: u64,
    host: usize,
}

/// The operations that one session has applied.
#[derive(Default)]
struct Session {
    last: BTreeMap<u64, Done>,
    /// A summary of the operations older than `recent`: the highest operation number and the
    /// highest log index.
    before: Option<(u64, u64)>,
    /// How many distinct operations took effect.
    applied: u64,
}

impl Session {
    fn does(&mut self, op: u64, done: Done) -> Result<(), String> {
        if let Some(first) = self.last.get(&op) {
            let index = first.index;
            let who = node(first.host);
            return if index == done.index {
                Ok(())
            } else {
                Err(format!("which {who} had already applied at index {index}"))
            };
        }
        if let Some((oldest, index)) = self.before
            && op <= oldest
        {
            return if done.index <= index {
                Ok(())
            } else {
                Err(format!(
                    "although the session's operations up to {oldest} were applied by index \
                     {index}"
                ))
            };
        }
        self.last.insert(op, done);
        self.applied += 1;
        if self.last.len() > REMEMBERED {
            let (op, done) = self.last.pop_first().expect("the map is not empty");
            let index = self.before.map_or(done.index, |(_, index)| index.max(done.index));
            self.before = Some((op, index));
        }
        Ok(())
    }
}

#[derive(Default)]
struct ExactlyOnce {
    sessions: BTreeMap<u64, Session>,
}

impl ExactlyOnce {
    fn does(&mut self, session: u64, op: u64, done: Done) -> Result<(), Finding> {
        let judged = self.sessions.entry(session).or_default().does(op, done);
        judged.map_err(|why| {
            let who = node(done.host);
            let index = done.index;
            let text =
                format!("{who} applied op {op} of session {session} at index {index}, {why}");
            Finding::at(done.host, text)
        })
    }
}

impl Check for ExactlyOnce {
    hears!(StoreEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(StoreEvent::Done { session, op, index }) => {
                self.does(*session, *op, Done { index: *index, host: fact.host })
            }
            _ => Ok(()),
        }
    }

    fn evidence(&self, _: &View<'_>) -> Evidence {
        let applied = self.sessions.values().map(|session| session.applied).sum();
        let evidence = Evidence::default().count(applied, "writes applied exactly once");
        match applied {
            0 => evidence.gap("`exactly_once` checked nothing: no write of a session was applied"),
            _ => evidence,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the check on events given as (host, session, op, index).
    fn judge(facts: &[(usize, u64, u64, u64)]) -> Result<(), Finding> {
        let mut check = ExactlyOnce::default();
        facts.iter().try_for_each(|(host, session, op, index)| {
            check.does(*session, *op, Done { index: *index, host: *host })
        })
    }

    #[test]
    fn same_index_on_all_nodes_and_in_replays_passes() {
        judge(&[(0, 7, 1, 20), (1, 7, 1, 20), (0, 7, 2, 22), (0, 7, 1, 20), (2, 9, 1, 21)])
            .unwrap();
    }

    #[test]
    fn different_index_fails() {
        let finding = judge(&[(0, 7, 1, 20), (1, 7, 1, 31)]).unwrap_err();
        assert_eq!(
            finding.text,
            "n2 applied op 1 of session 7 at index 31, which n1 had already applied at index 20"
        );
        assert!(judge(&[(0, 7, 1, 20), (0, 7, 2, 21), (0, 7, 1, 22)]).is_err());
    }

    #[test]
    fn old_operation_may_be_replayed_but_not_repeated() {
        let ops: Vec<(usize, u64, u64, u64)> = (1..=200).map(|op| (0, 7, op, 10 * op)).collect();
        judge(&[&ops[..], &ops[..]].concat()).expect("a replay from the beginning");
        let finding = judge(&[&ops[..], &[(3, 7, 2, 2_001)]].concat()).unwrap_err();
        assert!(finding.text.ends_with("up to 136 were applied by index 1360"), "{finding:?}");
        let mut check = ExactlyOnce::default();
        for (host, session, op, index) in ops {
            check.does(session, op, Done { index, host }).unwrap();
        }
        assert_eq!(check.sessions[&7].last.len(), REMEMBERED);
    }
}
