//! The encoding of the store's log entries, which either open a session or hold one of its
//! commands. The small header is the entry's context. The value is the entry's body, and is not
//! copied. The state machine's result is also small, and is stored in the session.
//!
//! ```text
//! 1 open             kind u8, session limit u64
//! 2 put              kind u8, session, sequence, client, op u64, crc of the stored bytes u32, key
//! 3 delete           the same; the value is empty
//! 4 compare and set  the same, with the expected version u64 before the key
//!   flag 16          the body is the value in base64
//!   flag 32          the body is an LZ4 block; the value's length u32 follows the crc
//! result             kind u8, version u64
//! ```
//! Released encodings never change. A command that needs more fields gets a new kind, and a node
//! exits if it does not know a kind.

use bytes::{BufMut, Bytes};
use raft_driver::rope::LittleEndianReader;

use crate::encoding::BodyFormat;

/// Maximum key length in bytes.
pub(crate) const MAX_KEY_LEN: usize = 1024;

/// The low bits of the kind byte, which hold the action. The high bits hold the body's format.
const ACTION_MASK: u8 = 0x0f;
/// Set in the kind byte if the body is base64-encoded.
const BASE64_FLAG: u8 = 0x10;
/// Set in the kind byte if the body is an LZ4 block.
const LZ4_FLAG: u8 = 0x20;

/// Identifies a command and the client that sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandOrigin {
    /// The log index at which the session was opened.
    pub(crate) session_id: u64,
    /// The command's sequence number in the session, starting at 1. A retry has the same number.
    pub(crate) sequence: u64,
    /// The client's id, which is stored with the value.
    pub(crate) client_id: u64,
    /// The client's operation id, which is stored with the value.
    pub(crate) op_id: u64,
}

impl CommandOrigin {
    /// The encoded length in bytes.
    pub(crate) const ENCODED_LEN: usize = 32;

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for n in [self.session_id, self.sequence, self.client_id, self.op_id] {
            out.put_u64_le(n);
        }
    }

    pub(crate) fn decode(n: &mut LittleEndianReader<'_>) -> Option<CommandOrigin> {
        let session_id = n.u64()?;
        let sequence = n.u64()?;
        Some(CommandOrigin { session_id, sequence, client_id: n.u64()?, op_id: n.u64()? })
    }
}

/// The change that a command makes to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteAction {
    Put,
    Delete,
    /// A put that is applied only if the key is at version `expected_version`. 0 means that the key
    /// must not exist.
    CompareAndSet {
        expected_version: u64,
    },
}

/// The header of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogEntryCommand {
    /// Opens a session whose id is the entry's index. `max_sessions` is the proposer's
    /// `max_sessions`. It is part of the entry so that all nodes evict the same sessions.
    OpenSession { max_sessions: u64 },
    Write {
        origin: CommandOrigin,
        action: WriteAction,
        /// The format of the entry's body.
        body_format: BodyFormat,
        /// The CRC of the bytes that the table stores.
        stored_crc: u32,
        key: Bytes,
    },
}

impl LogEntryCommand {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        match self {
            LogEntryCommand::OpenSession { max_sessions } => {
                out.put_u8(1);
                out.put_u64_le(*max_sessions);
            }
            LogEntryCommand::Write { origin, action, body_format, stored_crc, key } => {
                let action_code = match action {
                    WriteAction::Put => 2,
                    WriteAction::Delete => 3,
                    WriteAction::CompareAndSet { .. } => 4,
                };
                out.put_u8(match body_format {
                    BodyFormat::Plain => action_code,
                    BodyFormat::Base64 => action_code | BASE64_FLAG,
                    BodyFormat::Lz4 { .. } => action_code | LZ4_FLAG,
                });
                origin.encode(&mut out);
                out.put_u32_le(*stored_crc);
                if let BodyFormat::Lz4 { decompressed_len } = body_format {
                    out.put_u32_le(*decompressed_len);
                }
                if let WriteAction::CompareAndSet { expected_version } = action {
                    out.put_u64_le(*expected_version);
                }
                out.put_slice(key);
            }
        }
        out
    }

    /// Decodes an entry's context. Returns `None` if this version does not know the command.
    pub(crate) fn decode(context: &[u8]) -> Option<LogEntryCommand> {
        let (mut command, rest) = LogEntryCommand::decode_header(context)?;
        if let LogEntryCommand::Write { key, .. } = &mut command {
            // Copy the key, so that it does not keep the whole message buffer alive.
            *key = Bytes::copy_from_slice(rest);
        }
        Some(command)
    }

    /// Returns whether this version can decode the command in `context`.
    pub(crate) fn is_decodable(context: &[u8]) -> bool {
        LogEntryCommand::decode_header(context).is_some()
    }

    /// Decodes the command except for its key, and returns the key as a borrowed slice.
    fn decode_header(context: &[u8]) -> Option<(LogEntryCommand, &[u8])> {
        let mut n = LittleEndianReader(context);
        let kind = n.u8()?;
        if kind == 1 {
            let max_sessions = n.u64()?;
            return n.0.is_empty().then_some((LogEntryCommand::OpenSession { max_sessions }, n.0));
        }
        let origin = CommandOrigin::decode(&mut n)?;
        let stored_crc = n.u32()?;
        let body_format = match kind & !ACTION_MASK {
            0 => BodyFormat::Plain,
            BASE64_FLAG => BodyFormat::Base64,
            LZ4_FLAG => BodyFormat::Lz4 { decompressed_len: n.u32()? },
            _ => return None,
        };
        let action = match kind & ACTION_MASK {
            2 => WriteAction::Put,
            3 => WriteAction::Delete,
            4 => WriteAction::CompareAndSet { expected_version: n.u64()? },
            _ => return None,
        };
        let command =
            LogEntryCommand::Write { origin, action, body_format, stored_crc, key: Bytes::new() };
        (n.0.len() <= MAX_KEY_LEN).then_some((command, n.0))
    }
}

/// The state machine's result for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ApplyResult {
    /// The session was opened.
    SessionOpened,
    /// Applied. `version` is the log index at which the command was first applied.
    Done { version: u64 },
    /// Not applied: the key is at `current_version`, or does not exist if that is 0.
    VersionMismatch { current_version: u64 },
    /// Not applied: there is no such session.
    NoSession,
    /// Not applied: the session has already seen a later command.
    StaleSequence,
    /// Not applied: the entry's body is malformed.
    Malformed,
}

impl ApplyResult {
    /// The encoded length in bytes.
    pub(crate) const ENCODED_LEN: usize = 9;

    pub(crate) fn encode(self) -> [u8; ApplyResult::ENCODED_LEN] {
        let (kind, version) = match self {
            ApplyResult::SessionOpened => (1, 0),
            ApplyResult::Done { version } => (2, version),
            ApplyResult::VersionMismatch { current_version } => (3, current_version),
            ApplyResult::NoSession => (4, 0),
            ApplyResult::StaleSequence => (5, 0),
            ApplyResult::Malformed => (6, 0),
        };
        let mut out = [kind; ApplyResult::ENCODED_LEN];
        out[1..].copy_from_slice(&u64::to_le_bytes(version));
        out
    }

    pub(crate) fn decode(n: &mut LittleEndianReader<'_>) -> Option<ApplyResult> {
        Some(match (n.u8()?, n.u64()?) {
            (1, 0) => ApplyResult::SessionOpened,
            (2, version) => ApplyResult::Done { version },
            (3, current_version) => ApplyResult::VersionMismatch { current_version },
            (4, 0) => ApplyResult::NoSession,
            (5, 0) => ApplyResult::StaleSequence,
            (6, 0) => ApplyResult::Malformed,
            _ => return None,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(crate) fn any_origin() -> impl Strategy<Value = CommandOrigin> {
        any::<[u64; 4]>().prop_map(|[session_id, sequence, client_id, op_id]| CommandOrigin {
            session_id,
            sequence,
            client_id,
            op_id,
        })
    }

    pub(crate) fn any_action() -> impl Strategy<Value = WriteAction> {
        prop_oneof![
            Just(WriteAction::Put),
            Just(WriteAction::Delete),
            any::<u64>()
                .prop_map(|expected_version| WriteAction::CompareAndSet { expected_version }),
        ]
    }

    fn any_body_format() -> impl Strategy<Value = BodyFormat> {
        prop_oneof![
            Just(BodyFormat::Plain),
            Just(BodyFormat::Base64),
            any::<u32>().prop_map(|decompressed_len| BodyFormat::Lz4 { decompressed_len }),
        ]
    }

    fn any_command() -> impl Strategy<Value = LogEntryCommand> {
        let key = prop::collection::vec(any::<u8>(), 0..=MAX_KEY_LEN).prop_map(Bytes::from);
        prop_oneof![
            any::<u64>().prop_map(|max_sessions| LogEntryCommand::OpenSession { max_sessions }),
            (any_origin(), any_action(), any_body_format(), any::<u32>(), key).prop_map(
                |(origin, action, body_format, stored_crc, key)| {
                    LogEntryCommand::Write { origin, action, body_format, stored_crc, key }
                }
            ),
        ]
    }

    proptest! {
        #[test]
        fn commands_and_results_round_trip(command in any_command(), version in any::<u64>()) {
            prop_assert_eq!(LogEntryCommand::decode(&command.encode()), Some(command));
            for result in [
                ApplyResult::SessionOpened,
                ApplyResult::Done { version },
                ApplyResult::VersionMismatch { current_version: version },
                ApplyResult::NoSession,
                ApplyResult::StaleSequence,
                ApplyResult::Malformed,
            ] {
                prop_assert_eq!(ApplyResult::decode(&mut LittleEndianReader(&result.encode())), Some(result));
            }
        }

        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..1200)) {
            let _ = ApplyResult::decode(&mut LittleEndianReader(&bytes));
            prop_assert_eq!(LogEntryCommand::is_decodable(&bytes), LogEntryCommand::decode(&bytes).is_some());
            if let Some(command) = LogEntryCommand::decode(&bytes) {
                prop_assert_eq!(command.encode(), bytes);
            }
        }
    }

    #[test]
    fn commands_of_later_versions_are_unknown() {
        let open = LogEntryCommand::OpenSession { max_sessions: 3 }.encode();
        let origin = CommandOrigin { session_id: 1, sequence: 1, client_id: 1, op_id: 1 };
        let key = Bytes::new();
        let put = LogEntryCommand::Write {
            origin,
            action: WriteAction::Put,
            body_format: BodyFormat::Plain,
            stored_crc: 0,
            key,
        }
        .encode();
        let of_kind = |kind: u8| [&[kind], &put[1..]].concat();
        assert!(
            [&open, &put, &of_kind(3)]
                .into_iter()
                .all(|known| LogEntryCommand::is_decodable(known))
        );
        let longer = [&open[..], &[0]].concat();
        for later in [of_kind(5), of_kind(0x42), of_kind(0x32), longer, Vec::new()] {
            assert!(!LogEntryCommand::is_decodable(&later), "{later:?}");
        }
    }

    #[test]
    fn command_with_oversized_key_does_not_decode() {
        let origin = CommandOrigin { session_id: 1, sequence: 1, client_id: 1, op_id: 1 };
        let key = Bytes::from(vec![7; MAX_KEY_LEN + 1]);
        let long = LogEntryCommand::Write {
            origin,
            action: WriteAction::Put,
            body_format: BodyFormat::Plain,
            stored_crc: 0,
            key,
        };
        assert_eq!(LogEntryCommand::decode(&long.encode()), None);
    }
}
