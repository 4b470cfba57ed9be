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
use raft_driver::rope::Numbers;

use crate::encoding::BodyFormat;

/// Maximum key length in bytes.
pub(crate) const MAX_KEY: usize = 1024;

/// The low bits of the kind byte hold the action, and the high bits the body's format.
const ACTION_MASK: u8 = 0x0f;
const BASE64_FLAG: u8 = 0x10;
const LZ4_FLAG: u8 = 0x20;

/// Identifies a command and the client that sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The log index at which the session was opened.
    pub(crate) session: u64,
    /// The command's sequence number in the session, starting at 1. A retry has the same number.
    pub(crate) sequence: u64,
    /// The client's id, which is stored with the value.
    pub(crate) client: u64,
    /// The client's operation id, which is stored with the value.
    pub(crate) op: u64,
}

impl Origin {
    /// The encoded length in bytes.
    pub(crate) const LEN: usize = 32;

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for n in [self.session, self.sequence, self.client, self.op] {
            out.put_u64_le(n);
        }
    }

    pub(crate) fn decode(n: &mut Numbers<'_>) -> Option<Origin> {
        let session = n.u64()?;
        let sequence = n.u64()?;
        Some(Origin { session, sequence, client: n.u64()?, op: n.u64()? })
    }
}

/// The change that a command makes to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Put,
    Delete,
    /// A put that is applied only if the key is at version `expected`. 0 means that the key must
    /// not exist.
    CompareAndSet {
        expected: u64,
    },
}

/// The header of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Opens a session whose id is the entry's index. `limit` is the proposer's `max_sessions`. It
    /// is part of the entry so that all nodes evict the same sessions.
    Open { limit: u64 },
    Write {
        origin: Origin,
        action: Action,
        /// The format of the entry's body.
        format: BodyFormat,
        /// The CRC of the bytes that the table stores.
        crc: u32,
        key: Bytes,
    },
}

impl Command {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        match self {
            Command::Open { limit } => {
                out.put_u8(1);
                out.put_u64_le(*limit);
            }
            Command::Write { origin, action, format, crc, key } => {
                let action_code = match action {
                    Action::Put => 2,
                    Action::Delete => 3,
                    Action::CompareAndSet { .. } => 4,
                };
                out.put_u8(match format {
                    BodyFormat::Plain => action_code,
                    BodyFormat::Base64 => action_code | BASE64_FLAG,
                    BodyFormat::Lz4 { .. } => action_code | LZ4_FLAG,
                });
                origin.encode(&mut out);
                out.put_u32_le(*crc);
                if let BodyFormat::Lz4 { raw } = format {
                    out.put_u32_le(*raw);
                }
                if let Action::CompareAndSet { expected } = action {
                    out.put_u64_le(*expected);
                }
                out.put_slice(key);
            }
        }
        out
    }

    /// Decodes an entry's context. Returns `None` if this version does not know the command.
    pub(crate) fn decode(context: &[u8]) -> Option<Command> {
        let (mut command, rest) = Command::decode_header(context)?;
        if let Command::Write { key, .. } = &mut command {
            // Copy the key, so that it does not keep the whole message buffer alive.
            *key = Bytes::copy_from_slice(rest);
        }
        Some(command)
    }

    /// Returns whether this version can decode the command in `context`.
    pub(crate) fn is_known(context: &[u8]) -> bool {
        Command::decode_header(context).is_some()
    }

    /// Decodes the command except for its key, and returns the key as a borrowed slice.
    fn decode_header(context: &[u8]) -> Option<(Command, &[u8])> {
        let mut n = Numbers(context);
        let kind = n.u8()?;
        if kind == 1 {
            let limit = n.u64()?;
            return n.0.is_empty().then_some((Command::Open { limit }, n.0));
        }
        let origin = Origin::decode(&mut n)?;
        let crc = n.u32()?;
        let format = match kind & !ACTION_MASK {
            0 => BodyFormat::Plain,
            BASE64_FLAG => BodyFormat::Base64,
            LZ4_FLAG => BodyFormat::Lz4 { raw: n.u32()? },
            _ => return None,
        };
        let action = match kind & ACTION_MASK {
            2 => Action::Put,
            3 => Action::Delete,
            4 => Action::CompareAndSet { expected: n.u64()? },
            _ => return None,
        };
        let command = Command::Write { origin, action, format, crc, key: Bytes::new() };
        (n.0.len() <= MAX_KEY).then_some((command, n.0))
    }
}

/// The state machine's result for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyResult {
    /// The session was opened.
    Opened,
    /// Applied. `version` is the log index at which the command was first applied.
    Done { version: u64 },
    /// Not applied: the key is at `version`, or does not exist if that is 0.
    Mismatch { version: u64 },
    /// Not applied: there is no such session.
    NoSession,
    /// Not applied: the session has already seen a later command.
    Stale,
    /// Not applied: the entry's body is malformed.
    Malformed,
}

impl ApplyResult {
    /// The encoded length in bytes.
    pub(crate) const LEN: usize = 9;

    pub(crate) fn encode(self) -> [u8; ApplyResult::LEN] {
        let (kind, version) = match self {
            ApplyResult::Opened => (1, 0),
            ApplyResult::Done { version } => (2, version),
            ApplyResult::Mismatch { version } => (3, version),
            ApplyResult::NoSession => (4, 0),
            ApplyResult::Stale => (5, 0),
            ApplyResult::Malformed => (6, 0),
        };
        let mut out = [kind; ApplyResult::LEN];
        out[1..].copy_from_slice(&u64::to_le_bytes(version));
        out
    }

    pub(crate) fn decode(n: &mut Numbers<'_>) -> Option<ApplyResult> {
        Some(match (n.u8()?, n.u64()?) {
            (1, 0) => ApplyResult::Opened,
            (2, version) => ApplyResult::Done { version },
            (3, version) => ApplyResult::Mismatch { version },
            (4, 0) => ApplyResult::NoSession,
            (5, 0) => ApplyResult::Stale,
            (6, 0) => ApplyResult::Malformed,
            _ => return None,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(crate) fn any_origin() -> impl Strategy<Value = Origin> {
        any::<[u64; 4]>().prop_map(|[session, sequence, client, op]| Origin {
            session,
            sequence,
            client,
            op,
        })
    }

    pub(crate) fn any_action() -> impl Strategy<Value = Action> {
        prop_oneof![
            Just(Action::Put),
            Just(Action::Delete),
            any::<u64>().prop_map(|expected| Action::CompareAndSet { expected }),
        ]
    }

    fn form() -> impl Strategy<Value = BodyFormat> {
        prop_oneof![
            Just(BodyFormat::Plain),
            Just(BodyFormat::Base64),
            any::<u32>().prop_map(|raw| BodyFormat::Lz4 { raw }),
        ]
    }

    fn command() -> impl Strategy<Value = Command> {
        let key = prop::collection::vec(any::<u8>(), 0..=MAX_KEY).prop_map(Bytes::from);
        prop_oneof![
            any::<u64>().prop_map(|limit| Command::Open { limit }),
            (any_origin(), any_action(), form(), any::<u32>(), key).prop_map(
                |(origin, action, format, crc, key)| {
                    Command::Write { origin, action, format, crc, key }
                }
            ),
        ]
    }

    proptest! {
        #[test]
        fn commands_and_results_round_trip(command in command(), version in any::<u64>()) {
            prop_assert_eq!(Command::decode(&command.encode()), Some(command));
            for result in [
                ApplyResult::Opened,
                ApplyResult::Done { version },
                ApplyResult::Mismatch { version },
                ApplyResult::NoSession,
                ApplyResult::Stale,
                ApplyResult::Malformed,
            ] {
                prop_assert_eq!(ApplyResult::decode(&mut Numbers(&result.encode())), Some(result));
            }
        }

        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..1200)) {
            let _ = ApplyResult::decode(&mut Numbers(&bytes));
            prop_assert_eq!(Command::is_known(&bytes), Command::decode(&bytes).is_some());
            if let Some(command) = Command::decode(&bytes) {
                prop_assert_eq!(command.encode(), bytes);
            }
        }
    }

    #[test]
    fn commands_of_later_versions_are_unknown() {
        let open = Command::Open { limit: 3 }.encode();
        let origin = Origin { session: 1, sequence: 1, client: 1, op: 1 };
        let key = Bytes::new();
        let put =
            Command::Write { origin, action: Action::Put, format: BodyFormat::Plain, crc: 0, key }
                .encode();
        let of_kind = |kind: u8| [&[kind], &put[1..]].concat();
        assert!([&open, &put, &of_kind(3)].into_iter().all(|known| Command::is_known(known)));
        let longer = [&open[..], &[0]].concat();
        for later in [of_kind(5), of_kind(0x42), of_kind(0x32), longer, Vec::new()] {
            assert!(!Command::is_known(&later), "{later:?}");
        }
    }

    #[test]
    fn command_with_oversized_key_does_not_decode() {
        let origin = Origin { session: 1, sequence: 1, client: 1, op: 1 };
        let key = Bytes::from(vec![7; MAX_KEY + 1]);
        let long =
            Command::Write { origin, action: Action::Put, format: BodyFormat::Plain, crc: 0, key };
        assert_eq!(Command::decode(&long.encode()), None);
    }
}
