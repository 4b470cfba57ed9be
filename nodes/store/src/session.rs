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
use raft_driver::rope::LittleEndianReader;
use raft_driver::{EMPTY_LOG_HASH, extend_chain_hash};

use crate::audit::Row;
use crate::command::{ApplyResult, CommandOrigin};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SessionRecord {
    /// The sequence number of the last command; 0 before the first.
    last_sequence: u64,
    /// The result of the last command.
    last_result: ApplyResult,
    /// The log index of the last entry that used this session.
    last_used_index: u64,
}

impl SessionRecord {
    fn hash(&self, id: u64) -> u64 {
        let result = self.last_result.encode();
        let version = LittleEndianReader(&result[1..]).u64().expect("eight bytes");
        extend_chain_hash(
            extend_chain_hash(EMPTY_LOG_HASH, id, self.last_sequence, result[0].into(), 1),
            self.last_used_index,
            version,
            0,
            0,
        )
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
pub(crate) struct SessionTable {
    by_id: BTreeMap<u64, SessionRecord>,
    /// Session ids by the log index of their last use. An entry uses one session, so the keys are
    /// unique.
    ids_by_last_use: BTreeMap<u64, u64>,
    hash: u64,
}

/// The encoded size of a session in a snapshot, in bytes.
pub(crate) const ENCODED_SESSION_LEN: usize = 24 + ApplyResult::ENCODED_LEN;

impl SessionTable {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    fn insert(&mut self, id: u64, session: SessionRecord) {
        self.remove(id);
        self.hash = self.hash.wrapping_add(session.hash(id));
        self.ids_by_last_use.insert(session.last_used_index, id);
        self.by_id.insert(id, session);
    }

    fn remove(&mut self, id: u64) {
        if let Some(old) = self.by_id.remove(&id) {
            self.hash = self.hash.wrapping_sub(old.hash(id));
            self.ids_by_last_use.remove(&old.last_used_index);
        }
    }

    /// Opens a session with the id `index`, evicting the least recently used ones to stay within
    /// `limit`.
    pub(crate) fn open(&mut self, index: u64, limit: u64) {
        while self.by_id.len() as u64 >= limit.max(1) {
            let (_, oldest) =
                self.ids_by_last_use.pop_first().expect("every session is in `ids_by_last_use`");
            self.remove(oldest);
        }
        self.insert(
            index,
            SessionRecord {
                last_sequence: 0,
                last_result: ApplyResult::SessionOpened,
                last_used_index: index,
            },
        );
    }

    /// Injected bug: removes the sessions that have not been used after `index`.
    pub(crate) fn expire_unused_since(&mut self, index: u64) {
        let idle: Vec<u64> = self.ids_by_last_use.range(..=index).map(|(_, id)| *id).collect();
        idle.into_iter().for_each(|id| self.remove(id));
    }

    /// Classifies a command as new, duplicate, stale or without a session.
    pub(crate) fn check_sequence(&self, origin: &CommandOrigin) -> SequenceCheck {
        match self.by_id.get(&origin.session_id) {
            None => SequenceCheck::NoSession,
            Some(s) if origin.sequence > s.last_sequence => SequenceCheck::Next,
            Some(s) if origin.sequence == s.last_sequence && s.last_sequence > 0 => {
                SequenceCheck::Duplicate(s.last_result)
            }
            Some(_) => SequenceCheck::Stale,
        }
    }

    /// Marks the session as used by the entry at `index`.
    pub(crate) fn touch(&mut self, id: u64, index: u64) {
        if let Some(session) = self.by_id.get(&id).copied() {
            self.insert(id, SessionRecord { last_used_index: index, ..session });
        }
    }

    /// Stores the result of a command that was applied at `index`.
    pub(crate) fn record_result(
        &mut self,
        origin: &CommandOrigin,
        last_result: ApplyResult,
        index: u64,
    ) {
        self.insert(
            origin.session_id,
            SessionRecord { last_sequence: origin.sequence, last_result, last_used_index: index },
        );
    }

    pub(crate) fn audit_rows(&self) -> impl Iterator<Item = Row> {
        self.by_id.iter().map(|(id, session)| Row::Session {
            id: *id,
            sequence: session.last_sequence,
            last_used_index: session.last_used_index,
            result: session.last_result,
        })
    }

    /// Appends all sessions to `out`, in order of id.
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        for (id, session) in &self.by_id {
            out.put_u64_le(*id);
            out.put_u64_le(session.last_sequence);
            out.put_u64_le(session.last_used_index);
            out.put_slice(&session.last_result.encode());
        }
    }

    /// Decodes the sessions of a snapshot at log index `index`. Returns `None` if `encode` could
    /// not have produced these bytes.
    pub(crate) fn decode(bytes: &[u8], index: u64) -> Option<SessionTable> {
        let mut sessions = SessionTable::default();
        let mut n = LittleEndianReader(bytes);
        let mut last = 0;
        while !n.0.is_empty() {
            let id = n.u64()?;
            let last_sequence = n.u64()?;
            let last_used_index = n.u64()?;
            let last_result = ApplyResult::decode(&mut n)?;
            let in_order = last < id && id <= last_used_index && last_used_index <= index;
            if !in_order || sessions.ids_by_last_use.contains_key(&last_used_index) {
                return None;
            }
            sessions.insert(id, SessionRecord { last_sequence, last_result, last_used_index });
            last = id;
        }
        Some(sessions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn test_command_origin(session_id: u64, sequence: u64) -> CommandOrigin {
        CommandOrigin { session_id, sequence, client_id: 0, op_id: 0 }
    }

    #[test]
    fn new_duplicate_and_stale_commands_are_distinguished() {
        let mut sessions = SessionTable::default();
        sessions.open(5, 10);
        assert_eq!(
            sessions.check_sequence(&test_command_origin(5, 0)),
            SequenceCheck::Stale,
            "sequence numbers start at 1"
        );
        assert_eq!(sessions.check_sequence(&test_command_origin(5, 1)), SequenceCheck::Next);
        assert_eq!(sessions.check_sequence(&test_command_origin(6, 1)), SequenceCheck::NoSession);
        sessions.record_result(&test_command_origin(5, 3), ApplyResult::Done { version: 7 }, 7);
        assert_eq!(
            sessions.check_sequence(&test_command_origin(5, 3)),
            SequenceCheck::Duplicate(ApplyResult::Done { version: 7 })
        );
        assert_eq!(sessions.check_sequence(&test_command_origin(5, 2)), SequenceCheck::Stale);
        assert_eq!(sessions.check_sequence(&test_command_origin(5, 4)), SequenceCheck::Next);
    }

    #[test]
    fn least_recently_used_session_is_evicted() {
        let mut sessions = SessionTable::default();
        (1..=3).for_each(|index| sessions.open(index, 3));
        sessions.touch(1, 4);
        sessions.open(5, 3);
        let ids = |sessions: &SessionTable| sessions.by_id.keys().copied().collect::<Vec<_>>();
        assert_eq!(ids(&sessions), [1, 3, 5]);
        // A smaller limit evicts more than one.
        sessions.open(6, 2);
        assert_eq!(ids(&sessions), [5, 6]);
        assert_eq!(sessions.ids_by_last_use.len(), sessions.len());
    }

    proptest! {
        #[test]
        fn sessions_and_their_hash_round_trip(
            steps in prop::collection::vec((0u8..3, 1u64..40, 1u64..6, 1u64..6), 0..40),
        ) {
            let mut sessions = SessionTable::default();
            let mut index = 0;
            for (kind, id, sequence, limit) in steps {
                index += 1;
                match kind {
                    0 => sessions.open(index, limit),
                    1 => sessions.touch(id, index),
                    _ if sessions.by_id.contains_key(&id) => {
                        let result = ApplyResult::VersionMismatch { current_version: 9 };
                        sessions.record_result(&test_command_origin(id, sequence), result, index);
                    }
                    _ => {}
                }
            }
            let mut out = BytesMut::new();
            sessions.encode(&mut out);
            prop_assert_eq!(out.len(), sessions.len() * ENCODED_SESSION_LEN);
            let decoded = SessionTable::decode(&out, index);
            prop_assert_eq!(decoded, Some(sessions));
        }

        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = SessionTable::decode(&bytes, u64::MAX);
        }
    }
}
