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
use raft_driver::members::{Membership, Refusal, Target};
use raft_driver::rope::{Numbers, Reader};

use crate::command::{Action, MAX_KEY, Origin};

/// A request from a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Open a session.
    Open,
    /// Put, delete or compare-and-set. A delete has an empty value.
    Write {
        origin: Origin,
        action: Action,
        key: Bytes,
        value: Bytes,
    },
    Get {
        key: Bytes,
    },
    /// Read the keys in `from..to`. An empty `to` means no upper bound.
    Range {
        from: Bytes,
        to: Bytes,
        limit: u32,
    },
    Status,
    /// Transfer leadership to the member `to`.
    Transfer {
        to: u64,
    },
    /// Get the membership from the leader.
    Members,
    /// Change the membership.
    Change(Target),
    /// Get every member's client address, for a client that has only some of them.
    Addresses,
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
pub(crate) const MAX_IDS: usize = 1000;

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
    Malformed,
    /// The stored value fails to decompress.
    Unreadable,
    /// A membership change was rejected or abandoned.
    Change(Refusal),
}

impl RejectReason {
    const ALL: [RejectReason; 10] = [
        RejectReason::ValueTooLong,
        RejectReason::NoSuchMember,
        RejectReason::Malformed,
        RejectReason::Change(Refusal::Pending),
        RejectReason::Change(Refusal::NoVoter),
        RejectReason::Change(Refusal::Twice),
        RejectReason::Change(Refusal::Stranger),
        RejectReason::Change(Refusal::Behind),
        RejectReason::Change(Refusal::Moved),
        RejectReason::Unreadable,
    ];

    fn code(self) -> u8 {
        RejectReason::ALL
            .iter()
            .position(|reason| *reason == self)
            .expect("every reason is in `ALL`") as u8
    }

    /// The message for users.
    pub(crate) fn text(self) -> &'static str {
        match self {
            RejectReason::ValueTooLong => {
                "refused: the value is longer than the node's `max_value`"
            }
            RejectReason::NoSuchMember => "refused: there is no such member",
            RejectReason::Malformed => "refused: the command is malformed",
            RejectReason::Unreadable => "refused: the stored value cannot be decompressed",
            RejectReason::Change(why) => why.text(),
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
        client: u64,
        op: u64,
        value: Bytes,
    },
    Missing,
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
        me: u64,
        leader: u64,
        index: u64,
        hash: u64,
        keys: u64,
    },
    /// The key is at `version` instead of the expected one. Nothing was changed.
    Mismatch {
        version: u64,
    },
    /// There is no such session. This attempt had no effect.
    NoSession,
    /// The session has already seen a later command. This attempt had no effect.
    Stale,
    Opened {
        session: u64,
    },
    /// The items of a range. `more` is set if the result was truncated.
    Listing {
        items: Vec<Item>,
        more: bool,
    },
    /// The cluster's membership.
    Members(Membership),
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
        Request::Open => head(4),
        Request::Write { origin, action, key, value } => {
            head(match action {
                Action::Put => 1,
                Action::Delete => 5,
                Action::CompareAndSet { .. } => 6,
            });
            origin.encode(&mut out);
            if let Action::CompareAndSet { expected } = action {
                out.put_u64_le(*expected);
            }
            put_key(&mut out, key);
            return seal(out, std::slice::from_ref(value));
        }
        Request::Get { key } => {
            head(2);
            put_key(&mut out, key);
        }
        Request::Range { from, to, limit } => {
            head(7);
            out.put_u32_le(*limit);
            put_key(&mut out, from);
            put_key(&mut out, to);
        }
        Request::Status => head(3),
        Request::Transfer { to } => {
            head(8);
            out.put_u64_le(*to);
        }
        Request::Members => head(9),
        Request::Addresses => head(11),
        Request::Change(Target { voters, learners, catch_up, since }) => {
            head(10);
            out.put_u8(u8::from(*catch_up) | u8::from(since.is_some()) << 1);
            out.put_u64_le(since.unwrap_or(0));
            put_ids(&mut out, voters);
            put_ids(&mut out, learners);
        }
    }
    seal(out, &[])
}

fn put_ids(out: &mut Vec<u8>, ids: &[u64]) {
    assert!(ids.len() <= MAX_IDS, "{} members", ids.len());
    out.put_u16_le(ids.len() as u16);
    ids.iter().for_each(|id| out.put_u64_le(*id));
}

fn take_ids(reader: &mut Reader<'_>) -> Option<Vec<u64>> {
    let count = reader.array::<2>()?;
    let count = usize::from(u16::from_le_bytes([count[0], count[1]]));
    if count > MAX_IDS {
        return None;
    }
    let ids = reader.take(8 * count as u64)?;
    let mut n = Numbers(&ids);
    (0..count).map(|_| n.u64()).collect()
}

fn put_key(out: &mut Vec<u8>, key: &[u8]) {
    assert!(key.len() <= MAX_KEY, "a key of {} bytes", key.len());
    out.put_u16_le(key.len() as u16);
    out.put_slice(key);
}

/// The size of the leading CRC-32 in bytes.
const CRC_LEN: usize = 4;

/// Builds a frame from `head` and `rest`, and writes the CRC into the bytes reserved at the start
/// of `head`.
fn seal(mut head: Vec<u8>, rest: &[Bytes]) -> Chunks {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&head[CRC_LEN..]);
    rest.iter().for_each(|part| host::crc::add(&mut crc, part));
    head[..CRC_LEN].copy_from_slice(&crc.finalize().to_le_bytes());
    let mut frame = Chunks::from(head);
    rest.iter().for_each(|part| frame.push(part.clone()));
    frame
}

/// Verifies the CRC, and returns a reader for the rest of the frame.
fn unseal(frame: &Chunks) -> Option<Reader<'_>> {
    let mut reader = Reader::new(frame);
    let expected = Numbers(&reader.array::<CRC_LEN>()?).u32()?;
    let mut crc = crc32fast::Hasher::new();
    let mut skip = CRC_LEN;
    for part in frame.parts() {
        let here = skip.min(part.len());
        if here == 0 {
            host::crc::add(&mut crc, part)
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
        Reply::Value { version, client, op, value } => {
            head(2, &[*version, *client, *op]);
            return seal(out, std::slice::from_ref(value));
        }
        Reply::Missing => head(3, &[]),
        Reply::Redirect { leader } => head(4, &[*leader]),
        Reply::Busy => head(5, &[]),
        Reply::Rejected { reason } => {
            head(6, &[]);
            out.put_u8(reason.code());
        }
        Reply::OutcomeUnknown => head(7, &[]),
        Reply::Status { me, leader, index, hash, keys } => {
            head(8, &[*me, *leader, *index, *hash, *keys]);
        }
        Reply::Mismatch { version } => head(9, &[*version]),
        Reply::NoSession => head(10, &[]),
        Reply::Stale => head(11, &[]),
        Reply::Opened { session } => head(12, &[*session]),
        Reply::Listing { items, more } => {
            head(13, &[]);
            out.put_u8(u8::from(*more));
            return with_items(out, items);
        }
        Reply::Members(Membership { index, voters, outgoing, learners }) => {
            head(14, &[*index]);
            [voters, outgoing, learners].iter().for_each(|ids| put_ids(&mut out, ids));
        }
        Reply::Addresses(all) => {
            head(15, &[]);
            out.put_u16_le(all.len() as u16);
            for (id, addr) in all {
                out.put_u64_le(*id);
                put_key(&mut out, addr);
            }
        }
    }
    seal(out, &[])
}

fn with_items(mut head: Vec<u8>, items: &[Item]) -> Chunks {
    head.put_u32_le(items.len() as u32);
    let mut rest = Vec::with_capacity(2 * items.len());
    for item in items {
        let mut out = Vec::with_capacity(ITEM_HEADER_LEN as usize + item.key.len());
        out.put_u64_le(item.version);
        out.put_u64_le(item.client);
        out.put_u64_le(item.op);
        out.put_u32_le(item.value.len() as u32);
        put_key(&mut out, &item.key);
        rest.push(out.into());
        rest.push(item.value.clone());
    }
    seal(head, &rest)
}

/// Decodes a request and its id. Returns `None` if the frame is malformed.
pub(crate) fn decode_request(frame: &Chunks) -> Option<(u64, Request)> {
    let mut reader = unseal(frame)?;
    let (kind, id) = take_header(&mut reader)?;
    let request = match kind {
        1 | 5 | 6 => take_command(kind, &mut reader)?,
        2 => Request::Get { key: take_key(&mut reader)? },
        3 => Request::Status,
        4 => Request::Open,
        8 => Request::Transfer { to: Numbers(&reader.array::<8>()?).u64()? },
        9 => Request::Members,
        11 => Request::Addresses,
        10 => {
            let flags = reader.array::<1>()?[0];
            let index = Numbers(&reader.array::<8>()?).u64()?;
            let voters = take_ids(&mut reader)?;
            let learners = take_ids(&mut reader)?;
            if flags > 3 {
                return None;
            }
            let since = (flags & 2 != 0).then_some(index);
            Request::Change(Target { voters, learners, catch_up: flags & 1 != 0, since })
        }
        7 => {
            let limit = Numbers(&reader.array::<4>()?).u32()?;
            Request::Range { from: take_key(&mut reader)?, to: take_key(&mut reader)?, limit }
        }
        _ => return None,
    };
    (reader.left() == 0).then_some((id, request))
}

fn take_command(kind: u8, reader: &mut Reader<'_>) -> Option<Request> {
    let origin = Origin::decode(&mut Numbers(&reader.array::<{ Origin::LEN }>()?))?;
    let action = match kind {
        1 => Action::Put,
        5 => Action::Delete,
        _ => Action::CompareAndSet { expected: Numbers(&reader.array::<8>()?).u64()? },
    };
    let key = take_key(reader)?;
    // A delete has no value, so bytes after its key make the frame invalid.
    let value = reader.take(if action == Action::Delete { 0 } else { reader.left() })?;
    Some(Request::Write { origin, action, key, value })
}

fn take_header(reader: &mut Reader<'_>) -> Option<(u8, u64)> {
    let head = reader.array::<9>()?;
    let mut n = Numbers(&head);
    Some((n.u8()?, n.u64()?))
}

fn take_key(reader: &mut Reader<'_>) -> Option<Bytes> {
    let len = reader.array::<2>()?;
    let len = u16::from_le_bytes([len[0], len[1]]);
    if usize::from(len) > MAX_KEY {
        return None;
    }
    reader.take(u64::from(len))
}

/// Decodes a reply and its request id. Returns `None` if the frame is malformed.
pub(crate) fn decode_reply(frame: &Chunks) -> Option<(u64, Reply)> {
    let mut reader = unseal(frame)?;
    let (kind, id) = take_header(&mut reader)?;
    let count = match kind {
        1 | 4 | 9 | 12 | 14 => 1,
        2 => 3,
        8 => 5,
        _ => 0,
    };
    let numbers = reader.take(8 * count)?;
    let mut n = Numbers(&numbers);
    let mut next = || n.u64();
    let reply = match kind {
        1 => Reply::Done { version: next()? },
        2 => Reply::Value {
            version: next()?,
            client: next()?,
            op: next()?,
            value: reader.take(reader.left())?,
        },
        3 => Reply::Missing,
        4 => Reply::Redirect { leader: next()? },
        5 => Reply::Busy,
        6 => {
            let code = reader.array::<1>()?[0];
            Reply::Rejected { reason: *RejectReason::ALL.get(usize::from(code))? }
        }
        7 => Reply::OutcomeUnknown,
        8 => Reply::Status {
            me: next()?,
            leader: next()?,
            index: next()?,
            hash: next()?,
            keys: next()?,
        },
        9 => Reply::Mismatch { version: next()? },
        10 => Reply::NoSession,
        11 => Reply::Stale,
        12 => Reply::Opened { session: next()? },
        13 => take_items(&mut reader)?,
        14 => Reply::Members(Membership {
            index: next()?,
            voters: take_ids(&mut reader)?,
            outgoing: take_ids(&mut reader)?,
            learners: take_ids(&mut reader)?,
        }),
        15 => {
            let count = reader.array::<2>()?;
            let one = |reader: &mut Reader<'_>| {
                Some((Numbers(&reader.array::<8>()?).u64()?, take_key(reader)?))
            };
            let all = 0..u16::from_le_bytes([count[0], count[1]]);
            Reply::Addresses(all.map(|_| one(&mut reader)).collect::<Option<_>>()?)
        }
        _ => return None,
    };
    (reader.left() == 0).then_some((id, reply))
}

fn take_items(reader: &mut Reader<'_>) -> Option<Reply> {
    let head = reader.array::<5>()?;
    let mut n = Numbers(&head);
    let more = n.u8()?;
    let count = n.u32()?;
    // Each item consumes at least its header, so an inflated count fails as soon as the input runs
    // out.
    let mut items = Vec::new();
    for _ in 0..count {
        let head = reader.take(ITEM_HEADER_LEN - 2)?;
        let mut n = Numbers(&head);
        let version = n.u64()?;
        let client = n.u64()?;
        let op = n.u64()?;
        let len = n.u32()?;
        let key = take_key(reader)?;
        items.push(Item { key, version, client, op, value: reader.take(len.into())? });
    }
    (more <= 1).then_some(Reply::Listing { items, more: more == 1 })
}

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
