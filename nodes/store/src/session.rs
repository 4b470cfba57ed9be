//! Client sessions, which ensure that a retried command is applied only once. A client opens a
//! session with a log entry, and gives its commands sequence numbers. The table stores each
//! session's last sequence number and result. A retry of the last command gets the stored result.
//! An older command is rejected, because its result is gone and it must not be applied again.
//!
//! Sessions are replicated state: they change only through log entries, and are included in
//! snapshots and in the state hash. They do not expire by time. When there are too many, the least
//! recently used one, by log index, is evicted. Source: Ongaro's thesis, section 6.3. Clients send
//! one command at a time, which replaces the thesis's tracking of acknowledged sequence numbers.

use std::collections::BTreeMap;

use bytes::{BufMut, BytesMut};
use raft_driver::rope::Numbers;
use raft_driver::{GENESIS, chain};

use crate::command::{ApplyResult, Origin};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Session {
    /// The sequence number of the last command; 0 before the first.
    sequence: u64,
    /// The result of the last command.
    result: ApplyResult,
    /// The log index of the last entry that used this session.
    last_used: u64,
}

impl Session {
    fn hash(&self, id: u64) -> u64 {
        let result = self.result.encode();
        let version = Numbers(&result[1..]).u64().expect("eight bytes");
        chain(chain(GENESIS, id, self.sequence, result[0].into(), 1), self.last_used, version, 0, 0)
    }
}

/// How a command's sequence number compares with its session's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceCheck {
    /// The command is new.
    Next,
    /// The command repeats the last one, which had this result.
    Duplicate(ApplyResult),
    /// The session has already seen a later command.
    Stale,
    /// There is no such session.
    NoSession,
}

/// The session table.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Sessions {
    all: BTreeMap<u64, Session>,
    /// Session ids by the log index of their last use. An entry uses one session, so the keys are
    /// unique.
    by_use: BTreeMap<u64, u64>,
    hash: u64,
}

/// The encoded size of a session in a snapshot, in bytes.
pub(crate) const LEN: usize = 24 + ApplyResult::LEN;

impl Sessions {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    fn insert(&mut self, id: u64, session: Session) {
        self.remove(id);
        self.hash = self.hash.wrapping_add(session.hash(id));
        self.by_use.insert(session.last_used, id);
        self.all.insert(id, session);
    }

    fn remove(&mut self, id: u64) {
        if let Some(old) = self.all.remove(&id) {
            self.hash = self.hash.wrapping_sub(old.hash(id));
            self.by_use.remove(&old.last_used);
        }
    }

    /// Opens a session with the id `index`, evicting the least recently used ones to stay within
    /// `limit`.
    pub(crate) fn open(&mut self, index: u64, limit: u64) {
        while self.all.len() as u64 >= limit.max(1) {
            let (_, oldest) = self.by_use.pop_first().expect("every session is in `by_use`");
            self.remove(oldest);
        }
        self.insert(index, Session { sequence: 0, result: ApplyResult::Opened, last_used: index });
    }

    /// Injected bug: removes the sessions that have not been used after `index`.
    pub(crate) fn expire(&mut self, index: u64) {
        let idle: Vec<u64> = self.by_use.range(..=index).map(|(_, id)| *id).collect();
        idle.into_iter().for_each(|id| self.remove(id));
    }

    /// Classifies a command as new, duplicate, stale or without a session.
    pub(crate) fn check_sequence(&self, origin: &Origin) -> SequenceCheck {
        match self.all.get(&origin.session) {
            None => SequenceCheck::NoSession,
            Some(s) if origin.sequence > s.sequence => SequenceCheck::Next,
            Some(s) if origin.sequence == s.sequence && s.sequence > 0 => {
                SequenceCheck::Duplicate(s.result)
            }
            Some(_) => SequenceCheck::Stale,
        }
    }

    /// Marks the session as used by the entry at `index`.
    pub(crate) fn touch(&mut self, id: u64, index: u64) {
        if let Some(session) = self.all.get(&id).copied() {
            self.insert(id, Session { last_used: index, ..session });
        }
    }

    /// Stores the result of a command that was applied at `index`.
    pub(crate) fn record_result(&mut self, origin: &Origin, result: ApplyResult, index: u64) {
        self.insert(
            origin.session,
            Session { sequence: origin.sequence, result, last_used: index },
        );
    }

    /// Appends all sessions to `out`, in order of id.
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        for (id, session) in &self.all {
            out.put_u64_le(*id);
            out.put_u64_le(session.sequence);
            out.put_u64_le(session.last_used);
            out.put_slice(&session.result.encode());
        }
    }

    /// Decodes the sessions of a snapshot at log index `index`. Returns `None` if `encode` could
    /// not have produced these bytes.
    pub(crate) fn decode(bytes: &[u8], index: u64) -> Option<Sessions> {
        let mut sessions = Sessions::default();
        let mut n = Numbers(bytes);
        let mut last = 0;
        while !n.0.is_empty() {
            let id = n.u64()?;
            let sequence = n.u64()?;
            let last_used = n.u64()?;
            let result = ApplyResult::decode(&mut n)?;
            let in_order = last < id && id <= last_used && last_used <= index;
            if !in_order || sessions.by_use.contains_key(&last_used) {
                return None;
            }
            sessions.insert(id, Session { sequence, result, last_used });
            last = id;
        }
        Some(sessions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn origin(session: u64, sequence: u64) -> Origin {
        Origin { session, sequence, client: 0, op: 0 }
    }

    #[test]
    fn new_duplicate_and_stale_commands_are_distinguished() {
        let mut sessions = Sessions::default();
        sessions.open(5, 10);
        assert_eq!(
            sessions.check_sequence(&origin(5, 0)),
            SequenceCheck::Stale,
            "sequence numbers start at 1"
        );
        assert_eq!(sessions.check_sequence(&origin(5, 1)), SequenceCheck::Next);
        assert_eq!(sessions.check_sequence(&origin(6, 1)), SequenceCheck::NoSession);
        sessions.record_result(&origin(5, 3), ApplyResult::Done { version: 7 }, 7);
        assert_eq!(
            sessions.check_sequence(&origin(5, 3)),
            SequenceCheck::Duplicate(ApplyResult::Done { version: 7 })
        );
        assert_eq!(sessions.check_sequence(&origin(5, 2)), SequenceCheck::Stale);
        assert_eq!(sessions.check_sequence(&origin(5, 4)), SequenceCheck::Next);
    }

    #[test]
    fn least_recently_used_session_is_evicted() {
        let mut sessions = Sessions::default();
        (1..=3).for_each(|index| sessions.open(index, 3));
        sessions.touch(1, 4);
        sessions.open(5, 3);
        let ids = |sessions: &Sessions| sessions.all.keys().copied().collect::<Vec<_>>();
        assert_eq!(ids(&sessions), [1, 3, 5]);
        // A smaller limit evicts more than one.
        sessions.open(6, 2);
        assert_eq!(ids(&sessions), [5, 6]);
        assert_eq!(sessions.by_use.len(), sessions.len());
    }

    proptest! {
        #[test]
        fn sessions_and_their_hash_round_trip(
            steps in prop::collection::vec((0u8..3, 1u64..40, 1u64..6, 1u64..6), 0..40),
        ) {
            let mut sessions = Sessions::default();
            let mut index = 0;
            for (kind, id, sequence, limit) in steps {
                index += 1;
                match kind {
                    0 => sessions.open(index, limit),
                    1 => sessions.touch(id, index),
                    _ if sessions.all.contains_key(&id) => {
                        let result = ApplyResult::Mismatch { version: 9 };
                        sessions.record_result(&origin(id, sequence), result, index);
                    }
                    _ => {}
                }
            }
            let mut out = BytesMut::new();
            sessions.encode(&mut out);
            prop_assert_eq!(out.len(), sessions.len() * LEN);
            let decoded = Sessions::decode(&out, index);
            prop_assert_eq!(decoded, Some(sessions));
        }

        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = Sessions::decode(&bytes, u64::MAX);
        }
    }
}
