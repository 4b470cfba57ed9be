//! The binary protocol between clients and nodes. A frame is a small header followed by values,
//! which remain shared slices. A reply carries its request's id, so a connection can have many
//! requests in flight. Each frame starts with the CRC-32 of the rest, and is rejected on a
//! mismatch. Lengths are checked against the remaining bytes before they are used.
//!
//! ```text
//! request   1 put     kind u8, request u64, session, sequence, client, op u64, key, value
//!           2 get     kind u8, request u64, key
//!           3 status  kind u8, request u64
//!           4 open    kind u8, request u64
//!           5 delete  like put, without value
//!           6 compare and set   like put, but before the key the expected version u64
//!           7 range   kind u8, request u64, limit u32, from key, to key
//!           8 transfer  kind u8, request u64, member u64
//!           9 members   kind u8, request u64
//!          10 change    kind u8, request u64, flags u8 (1 catch up, 2 since), since u64,
//!                       voters, learners
//!          11 addresses kind u8, request u64
//! reply     kind u8, request u64, then by kind: version u64 | version, client, op u64 and value |
//!           nothing | leader u64 | why u8 | me, leader, index, hash, keys u64 | session u64 |
//!           more u8, count u32, items (version, client, op u64, value length u32, key, value) |
//!           index u64, voters, old voters, learners | count u16, addresses (member u64, key)
//! key       length u16, bytes; voters and the like: count u16, ids u64
//! ```

use bytes::{BufMut, Bytes};
use host::Chunks;
use raft_driver::members::{Membership, MembershipRefusal, TargetMembership};
use raft_driver::rope::{LittleEndianReader, RopeReader};

use crate::command::{CommandOrigin, MAX_KEY_LEN, WriteAction};

/// A request from a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Open a session.
    OpenSession,
    /// Put, delete or compare-and-set. A delete has an empty value.
    Write {
        origin: CommandOrigin,
        action: WriteAction,
        key: Bytes,
        value: Bytes,
    },
    Get {
        key: Bytes,
    },
    /// Read the keys in `start_key..end_key`. An empty `end_key` means no upper bound.
    Range {
        start_key: Bytes,
        end_key: Bytes,
        max_items: u32,
    },
    Status,
    /// Transfer leadership to the member `to`.
    TransferLeadership {
        to: u64,
    },
    /// Get the membership from the leader.
    GetMembership,
    /// Change the membership.
    ChangeMembership(TargetMembership),
    /// Get every member's client address, for a client that has only some of them.
    GetAddresses,
}

/// An item returned by a range read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The key.
    pub key: Bytes,
    /// The version of its value.
    pub version: u64,
    /// The id of the client that wrote the value.
    pub client: u64,
    /// The writer's operation id.
    pub op: u64,
    /// The value.
    pub value: Bytes,
}

/// Maximum number of member ids in one list.
pub(crate) const MAX_MEMBER_IDS: usize = 1000;

/// The encoded size of an item in bytes, excluding its key and value.
const ITEM_HEADER_LEN: u64 = 30;

impl Item {
    /// Returns the encoded size of an item whose value has `value` bytes.
    pub(crate) fn len(key: &[u8], value: u64) -> u64 {
        ITEM_HEADER_LEN + key.len() as u64 + value
    }
}

/// Why a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectReason {
    /// The value is longer than the node's `max_value`.
    ValueTooLong,
    /// The request names a member that does not exist.
    NoSuchMember,
    /// The state machine could not decode the command.
    MalformedCommand,
    /// The stored value fails to decompress.
    UnreadableValue,
    /// A membership change was rejected or abandoned.
    MembershipChangeFailed(MembershipRefusal),
}

impl RejectReason {
    const ALL: [RejectReason; 10] = [
        RejectReason::ValueTooLong,
        RejectReason::NoSuchMember,
        RejectReason::MalformedCommand,
        RejectReason::MembershipChangeFailed(MembershipRefusal::Pending),
        RejectReason::MembershipChangeFailed(MembershipRefusal::NoVoter),
        RejectReason::MembershipChangeFailed(MembershipRefusal::Twice),
        RejectReason::MembershipChangeFailed(MembershipRefusal::Stranger),
        RejectReason::MembershipChangeFailed(MembershipRefusal::Behind),
        RejectReason::MembershipChangeFailed(MembershipRefusal::Moved),
        RejectReason::UnreadableValue,
    ];

    fn wire_code(self) -> u8 {
        RejectReason::ALL
            .iter()
            .position(|reason| *reason == self)
            .expect("every reason is in `ALL`") as u8
    }

    /// The message for users.
    pub(crate) fn message(self) -> &'static str {
        match self {
            RejectReason::ValueTooLong => {
                "refused: the value is longer than the node's `max_value`"
            }
            RejectReason::NoSuchMember => "refused: there is no such member",
            RejectReason::MalformedCommand => "refused: the command is malformed",
            RejectReason::UnreadableValue => "refused: the stored value cannot be decompressed",
            RejectReason::MembershipChangeFailed(refusal) => refusal.text(),
        }
    }
}

/// A node's reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Done {
        version: u64,
    },
    Value {
        version: u64,
        client_id: u64,
        op_id: u64,
        value: Bytes,
    },
    KeyNotFound,
    /// This node is not the leader, and the request had no effect. `leader` is 0 if unknown.
    Redirect {
        leader: u64,
    },
    /// The request had no effect; retry later.
    Busy,
    /// The request was rejected, and had no effect.
    Rejected {
        reason: RejectReason,
    },
    /// The request may or may not take effect.
    OutcomeUnknown,
    Status {
        /// The id of the replying member.
        member_id: u64,
        leader: u64,
        applied_index: u64,
        state_hash: u64,
        key_count: u64,
    },
    /// The key is at `current_version` instead of the expected one. Nothing was changed.
    VersionMismatch {
        current_version: u64,
    },
    /// There is no such session. This attempt had no effect.
    NoSession,
    /// The session has already seen a later command. This attempt had no effect.
    StaleSequence,
    SessionOpened {
        session_id: u64,
    },
    /// The items of a range. `has_more` is set if the result was truncated.
    RangeItems {
        items: Vec<Item>,
        has_more: bool,
    },
    /// The cluster's membership.
    Membership(Membership),
    /// Each host's id and client address.
    Addresses(Vec<(u64, Bytes)>),
}

/// Encodes a request as a frame.
pub(crate) fn encode_request(id: u64, request: &Request) -> Chunks {
    let mut out = Vec::with_capacity(100);
    out.put_u32_le(0);
    let mut head = |kind: u8| {
        out.put_u8(kind);
        out.put_u64_le(id);
    };
    match request {
        Request::OpenSession => head(4),
        Request::Write { origin, action, key, value } => {
            head(match action {
                WriteAction::Put => 1,
                WriteAction::Delete => 5,
                WriteAction::CompareAndSet { .. } => 6,
            });
            origin.encode(&mut out);
            if let WriteAction::CompareAndSet { expected_version } = action {
                out.put_u64_le(*expected_version);
            }
            encode_key(&mut out, key);
            return build_frame_with_crc(out, std::slice::from_ref(value));
        }
        Request::Get { key } => {
            head(2);
            encode_key(&mut out, key);
        }
        Request::Range { start_key, end_key, max_items } => {
            head(7);
            out.put_u32_le(*max_items);
            encode_key(&mut out, start_key);
            encode_key(&mut out, end_key);
        }
        Request::Status => head(3),
        Request::TransferLeadership { to } => {
            head(8);
            out.put_u64_le(*to);
        }
        Request::GetMembership => head(9),
        Request::GetAddresses => head(11),
        Request::ChangeMembership(TargetMembership { voters, learners, catch_up, since }) => {
            head(10);
            out.put_u8(u8::from(*catch_up) | u8::from(since.is_some()) << 1);
            out.put_u64_le(since.unwrap_or(0));
            encode_member_ids(&mut out, voters);
            encode_member_ids(&mut out, learners);
        }
    }
    build_frame_with_crc(out, &[])
}

fn encode_member_ids(out: &mut Vec<u8>, ids: &[u64]) {
    assert!(ids.len() <= MAX_MEMBER_IDS, "{} members", ids.len());
    out.put_u16_le(ids.len() as u16);
    ids.iter().for_each(|id| out.put_u64_le(*id));
}

fn decode_member_ids(reader: &mut RopeReader<'_>) -> Option<Vec<u64>> {
    let count = usize::from(u16::from_le_bytes(reader.take_array()?));
    if count > MAX_MEMBER_IDS {
        return None;
    }
    let ids = reader.take(8 * count as u64)?;
    let mut n = LittleEndianReader(&ids);
    (0..count).map(|_| n.u64()).collect()
}

fn encode_key(out: &mut Vec<u8>, key: &[u8]) {
    assert!(key.len() <= MAX_KEY_LEN, "a key of {} bytes", key.len());
    out.put_u16_le(key.len() as u16);
    out.put_slice(key);
}

/// The size of the leading CRC-32 in bytes.
const CRC_LEN: usize = 4;

/// Builds a frame from `head` and `rest`, and writes the CRC into the bytes reserved at the start
/// of `head`.
fn build_frame_with_crc(mut head: Vec<u8>, rest: &[Bytes]) -> Chunks {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&head[CRC_LEN..]);
    rest.iter().for_each(|part| host::crc::update_checksum(&mut crc, part));
    head[..CRC_LEN].copy_from_slice(&crc.finalize().to_le_bytes());
    let mut frame = Chunks::from(head);
    rest.iter().for_each(|part| frame.push(part.clone()));
    frame
}

/// Verifies the CRC, and returns a reader for the rest of the frame.
fn verify_frame_crc(frame: &Chunks) -> Option<RopeReader<'_>> {
    let mut reader = RopeReader::new(frame);
    let expected = u32::from_le_bytes(reader.take_array()?);
    let mut crc = crc32fast::Hasher::new();
    let mut skip = CRC_LEN;
    for part in frame.parts() {
        let here = skip.min(part.len());
        if here == 0 {
            host::crc::update_checksum(&mut crc, part)
        } else {
            crc.update(&part[here..])
        }
        skip -= here;
    }
    (crc.finalize() == expected).then_some(reader)
}

/// Encodes a reply as a frame.
pub(crate) fn encode_reply(id: u64, reply: &Reply) -> Chunks {
    let mut out = Vec::with_capacity(45);
    out.put_u32_le(0);
    let mut head = |kind: u8, numbers: &[u64]| {
        out.put_u8(kind);
        out.put_u64_le(id);
        numbers.iter().for_each(|n| out.put_u64_le(*n));
    };
    match reply {
        Reply::Done { version } => head(1, &[*version]),
        Reply::Value { version, client_id, op_id, value } => {
            head(2, &[*version, *client_id, *op_id]);
            return build_frame_with_crc(out, std::slice::from_ref(value));
        }
        Reply::KeyNotFound => head(3, &[]),
        Reply::Redirect { leader } => head(4, &[*leader]),
        Reply::Busy => head(5, &[]),
        Reply::Rejected { reason } => {
            head(6, &[]);
            out.put_u8(reason.wire_code());
        }
        Reply::OutcomeUnknown => head(7, &[]),
        Reply::Status { member_id, leader, applied_index, state_hash, key_count } => {
            head(8, &[*member_id, *leader, *applied_index, *state_hash, *key_count]);
        }
        Reply::VersionMismatch { current_version } => head(9, &[*current_version]),
        Reply::NoSession => head(10, &[]),
        Reply::StaleSequence => head(11, &[]),
        Reply::SessionOpened { session_id } => head(12, &[*session_id]),
        Reply::RangeItems { items, has_more } => {
            head(13, &[]);
            out.put_u8(u8::from(*has_more));
            return build_range_frame(out, items);
        }
        Reply::Membership(Membership { index, voters, outgoing, learners }) => {
            head(14, &[*index]);
            [voters, outgoing, learners].iter().for_each(|ids| encode_member_ids(&mut out, ids));
        }
        Reply::Addresses(all) => {
            head(15, &[]);
            out.put_u16_le(all.len() as u16);
            for (id, addr) in all {
                out.put_u64_le(*id);
                encode_key(&mut out, addr);
            }
        }
    }
    build_frame_with_crc(out, &[])
}

fn build_range_frame(mut head: Vec<u8>, items: &[Item]) -> Chunks {
    head.put_u32_le(items.len() as u32);
    let mut rest = Vec::with_capacity(2 * items.len());
    for item in items {
        let mut out = Vec::with_capacity(ITEM_HEADER_LEN as usize + item.key.len());
        out.put_u64_le(item.version);
        out.put_u64_le(item.client);
        out.put_u64_le(item.op);
        out.put_u32_le(item.value.len() as u32);
        encode_key(&mut out, &item.key);
        rest.push(out.into());
        rest.push(item.value.clone());
    }
    build_frame_with_crc(head, &rest)
}

/// Decodes a request and its id. Returns `None` if the frame is malformed.
pub(crate) fn decode_request(frame: &Chunks) -> Option<(u64, Request)> {
    let mut reader = verify_frame_crc(frame)?;
    let (kind, id) = decode_kind_and_id(&mut reader)?;
    let request = match kind {
        1 | 5 | 6 => decode_write_request(kind, &mut reader)?,
        2 => Request::Get { key: decode_key(&mut reader)? },
        3 => Request::Status,
        4 => Request::OpenSession,
        8 => Request::TransferLeadership { to: u64::from_le_bytes(reader.take_array()?) },
        9 => Request::GetMembership,
        11 => Request::GetAddresses,
        10 => {
            let flags = reader.take_array::<1>()?[0];
            let index = u64::from_le_bytes(reader.take_array()?);
            let voters = decode_member_ids(&mut reader)?;
            let learners = decode_member_ids(&mut reader)?;
            if flags > 3 {
                return None;
            }
            let since = (flags & 2 != 0).then_some(index);
            Request::ChangeMembership(TargetMembership {
                voters,
                learners,
                catch_up: flags & 1 != 0,
                since,
            })
        }
        7 => {
            let max_items = u32::from_le_bytes(reader.take_array()?);
            Request::Range {
                start_key: decode_key(&mut reader)?,
                end_key: decode_key(&mut reader)?,
                max_items,
            }
        }
        _ => return None,
    };
    (reader.left() == 0).then_some((id, request))
}

fn decode_write_request(kind: u8, reader: &mut RopeReader<'_>) -> Option<Request> {
    let origin = CommandOrigin::decode(&mut LittleEndianReader(
        &reader.take_array::<{ CommandOrigin::ENCODED_LEN }>()?,
    ))?;
    let action = match kind {
        1 => WriteAction::Put,
        5 => WriteAction::Delete,
        _ => WriteAction::CompareAndSet {
            expected_version: u64::from_le_bytes(reader.take_array()?),
        },
    };
    let key = decode_key(reader)?;
    // A delete has no value, so bytes after its key make the frame invalid.
    let value = reader.take(if action == WriteAction::Delete { 0 } else { reader.left() })?;
    Some(Request::Write { origin, action, key, value })
}

fn decode_kind_and_id(reader: &mut RopeReader<'_>) -> Option<(u8, u64)> {
    let head = reader.take_array::<9>()?;
    let mut n = LittleEndianReader(&head);
    Some((n.u8()?, n.u64()?))
}

fn decode_key(reader: &mut RopeReader<'_>) -> Option<Bytes> {
    let len = u16::from_le_bytes(reader.take_array()?);
    if usize::from(len) > MAX_KEY_LEN {
        return None;
    }
    reader.take(u64::from(len))
}

/// Decodes a reply and its request id. Returns `None` if the frame is malformed.
pub(crate) fn decode_reply(frame: &Chunks) -> Option<(u64, Reply)> {
    let mut reader = verify_frame_crc(frame)?;
    let (kind, id) = decode_kind_and_id(&mut reader)?;
    let count = match kind {
        1 | 4 | 9 | 12 | 14 => 1,
        2 => 3,
        8 => 5,
        _ => 0,
    };
    let numbers = reader.take(8 * count)?;
    let mut n = LittleEndianReader(&numbers);
    let mut next = || n.u64();
    let reply = match kind {
        1 => Reply::Done { version: next()? },
        2 => Reply::Value {
            version: next()?,
            client_id: next()?,
            op_id: next()?,
            value: reader.take(reader.left())?,
        },
        3 => Reply::KeyNotFound,
        4 => Reply::Redirect { leader: next()? },
        5 => Reply::Busy,
        6 => {
            let code = reader.take_array::<1>()?[0];
            Reply::Rejected { reason: *RejectReason::ALL.get(usize::from(code))? }
        }
        7 => Reply::OutcomeUnknown,
        8 => Reply::Status {
            member_id: next()?,
            leader: next()?,
            applied_index: next()?,
            state_hash: next()?,
            key_count: next()?,
        },
        9 => Reply::VersionMismatch { current_version: next()? },
        10 => Reply::NoSession,
        11 => Reply::StaleSequence,
        12 => Reply::SessionOpened { session_id: next()? },
        13 => decode_range_reply(&mut reader)?,
        14 => Reply::Membership(Membership {
            index: next()?,
            voters: decode_member_ids(&mut reader)?,
            outgoing: decode_member_ids(&mut reader)?,
            learners: decode_member_ids(&mut reader)?,
        }),
        15 => {
            let count = u16::from_le_bytes(reader.take_array()?);
            let one =
                |_| Some((u64::from_le_bytes(reader.take_array()?), decode_key(&mut reader)?));
            Reply::Addresses((0..count).map(one).collect::<Option<_>>()?)
        }
        _ => return None,
    };
    (reader.left() == 0).then_some((id, reply))
}

fn decode_range_reply(reader: &mut RopeReader<'_>) -> Option<Reply> {
    let head = reader.take_array::<5>()?;
    let mut n = LittleEndianReader(&head);
    let more = n.u8()?;
    let count = n.u32()?;
    // Each item consumes at least its header, so an inflated count fails as soon as the input runs
    // out.
    let mut items = Vec::new();
    for _ in 0..count {
        let head = reader.take(ITEM_HEADER_LEN - 2)?;
        let mut n = LittleEndianReader(&head);
        let version = n.u64()?;
        let client = n.u64()?;
        let op = n.u64()?;
        let len = n.u32()?;
        let key = decode_key(reader)?;
        items.push(Item { key, version, client, op, value: reader.take(len.into())? });
    }
    (more <= 1).then_some(Reply::RangeItems { items, has_more: more == 1 })
}

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
