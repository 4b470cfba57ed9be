//! What clients and nodes ask of nodes. A frame is a small head and, where rows travel, a body of their
//! size; heads are read, bodies only passed on. Answers come in any order and carry the number of their
//! question.
//!
//! Left out: versions and authentication; this node runs in simulation only.

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use raft_driver::rope::{Numbers, Reader};

use crate::rows::Rows;

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Who is primary for which partition.
    Primaries,
    /// Adds rows to a partition; their bytes are the body. Who passes it on to the primary names the lease
    /// that it goes by; clients know none, and say 0.
    Upsert { partition: u32, token: u64, rows: Rows },
    /// Begins the index over the column and builds it for a partition.
    Index { partition: u32 },
    /// Reads a partition's rows.
    Scan { partition: u32 },
    /// Reads them where the partition's group is led.
    Read { partition: u32 },
    /// Compares a replica's indices with its rows.
    Compare { partition: u32 },
    /// A command for a Raft group that this node may lead; its body is the body.
    Command { group: u32, context: Bytes },
    /// A lease of a partition is offered.
    Grant { partition: u32 },
}

/// Why something is not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The partition has another primary, or none.
    NotPrimary,
    /// The lease under which it began is not the present one. This attempt did nothing; one before it that
    /// nobody answered may have.
    PrimaryChanged,
    /// The group did not answer in time: it may be done, or not.
    Unknown,
    /// There is no such thing.
    Nonsense,
}

const REFUSALS: [Refusal; 4] =
    [Refusal::NotPrimary, Refusal::PrimaryChanged, Refusal::Unknown, Refusal::Nonsense];

/// What is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The primary of each partition; 0 is nobody.
    Primaries(Vec<u64>),
    /// It is done.
    Done,
    /// It is not.
    Refused(Refusal),
    /// A partition's rows.
    Rows(Vec<Rows>),
    /// What the state machine answered.
    Applied(Bytes),
    /// Another leads the group, or nobody (0); nothing is done.
    Leader(u64),
}

fn frame(id: u64, head: BytesMut, body: Bytes) -> Chunks {
    let mut out = BytesMut::with_capacity(12 + head.len());
    out.put_u32_le(head.len() as u32);
    out.put_u64_le(id);
    out.unsplit(head);
    let mut frame = Chunks::from(out.freeze());
    frame.push(body);
    frame
}

/// The number of a frame, its head and its body.
fn open(frame: &Chunks) -> Option<(u64, Bytes, Bytes)> {
    let mut reader = Reader::new(frame);
    let start = reader.take(12)?;
    let mut n = Numbers(&start);
    let len = n.u32()?;
    let id = n.u64()?;
    let head = reader.take(len.into())?;
    let body = reader.take(reader.left())?;
    Some((id, head, body))
}

impl Request {
    /// The class of its frames.
    pub(crate) fn class(&self) -> &'static str {
        match self {
            Request::Upsert { .. } => "upsert",
            Request::Command { .. } => "command",
            _ => "ask",
        }
    }

    pub(crate) fn encode(&self, id: u64, body: Bytes) -> Chunks {
        let mut out = BytesMut::new();
        let mut one = |kind: u8, number: u32| {
            out.put_u8(kind);
            out.put_u32_le(number);
        };
        match self {
            Request::Primaries => one(0, 0),
            Request::Upsert { partition, token, rows } => {
                one(1, *partition);
                out.put_u64_le(*token);
                rows.encode(&mut out);
            }
            Request::Index { partition } => one(2, *partition),
            Request::Scan { partition } => one(3, *partition),
            Request::Command { group, context } => {
                one(4, *group);
                out.put_slice(context);
            }
            Request::Grant { partition } => one(5, *partition),
            Request::Read { partition } => one(6, *partition),
            Request::Compare { partition } => one(7, *partition),
        }
        frame(id, out, body)
    }

    pub(crate) fn decode(frame: &Chunks) -> Option<(u64, Request, Bytes)> {
        let (id, head, body) = open(frame)?;
        let mut n = Numbers(&head);
        let kind = n.u8()?;
        let number = n.u32()?;
        let request = match kind {
            0 => Request::Primaries,
            1 => {
                let token = n.u64()?;
                let rows = Rows::decode(&head, 13)?;
                Request::Upsert { partition: number, token, rows }
            }
            2 => Request::Index { partition: number },
            3 => Request::Scan { partition: number },
            4 => Request::Command { group: number, context: head.slice(5..) },
            5 => Request::Grant { partition: number },
            6 => Request::Read { partition: number },
            7 => Request::Compare { partition: number },
            _ => return None,
        };
        Some((id, request, body))
    }
}

impl Reply {
    pub(crate) fn encode(&self, id: u64) -> Chunks {
        let mut out = BytesMut::new();
        match self {
            Reply::Done => out.put_u8(0),
            Reply::Primaries(nodes) => {
                out.put_u8(1);
                nodes.iter().for_each(|node| out.put_u64_le(*node));
            }
            Reply::Refused(why) => {
                out.put_u8(2);
                out.put_u8(REFUSALS.iter().position(|r| r == why).expect("all are listed") as u8);
            }
            Reply::Rows(batches) => {
                out.put_u8(3);
                for rows in batches {
                    let mut one = BytesMut::new();
                    rows.encode(&mut one);
                    out.put_u32_le(one.len() as u32);
                    out.put_slice(&one);
                }
            }
            Reply::Applied(answer) => {
                out.put_u8(4);
                out.put_slice(answer);
            }
            Reply::Leader(node) => {
                out.put_u8(5);
                out.put_u64_le(*node);
            }
        }
        frame(id, out, Bytes::new())
    }

    pub(crate) fn decode(frame: &Chunks) -> Option<(u64, Reply)> {
        let (id, head, _) = open(frame)?;
        let mut n = Numbers(&head);
        let reply = match n.u8()? {
            0 => Reply::Done,
            1 => Reply::Primaries(std::iter::from_fn(|| n.u64()).collect()),
            2 => Reply::Refused(*REFUSALS.get(usize::from(n.u8()?))?),
            3 => {
                let mut at = 1;
                let mut batches = Vec::new();
                while let Some(len) = n.u32() {
                    n.bytes(len as usize)?;
                    let end = at + 4 + len as usize;
                    batches.push(Rows::decode(&head.slice(at + 4..end), 0)?);
                    at = end;
                }
                Reply::Rows(batches)
            }
            4 => Reply::Applied(head.slice(1..)),
            5 => Reply::Leader(n.u64()?),
            _ => return None,
        };
        Some((id, reply))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::Gathering;
    use proptest::prelude::*;

    fn rows(from: u64) -> Rows {
        let mut gathering = Gathering::default();
        (from..from + 500).step_by(3).for_each(|row| gathering.push(row));
        gathering.take().expect("some")
    }

    #[test]
    fn what_is_said_is_heard() {
        let requests = [
            Request::Primaries,
            Request::Upsert { partition: 3, token: 9, rows: rows(7) },
            Request::Index { partition: 4 },
            Request::Scan { partition: 5 },
            Request::Command { group: 6, context: Bytes::from_static(b"do") },
            Request::Grant { partition: 7 },
            Request::Read { partition: 8 },
            Request::Compare { partition: 9 },
        ];
        for (id, request) in (9..).zip(requests) {
            let body = Bytes::from_static(b"rows");
            let read = Request::decode(&request.encode(id, body.clone()));
            assert_eq!(read, Some((id, request, body)));
        }
        let replies = [
            Reply::Done,
            Reply::Primaries(vec![1, 0, 5]),
            Reply::Refused(Refusal::Unknown),
            Reply::Rows(vec![rows(1), rows(1_000)]),
            Reply::Applied(Bytes::from_static(b"done")),
            Reply::Leader(2),
        ];
        for (id, reply) in (9..).zip(replies) {
            assert_eq!(Reply::decode(&reply.encode(id)), Some((id, reply)));
        }
    }

    proptest! {
        #[test]
        fn noise_is_refused(noise in prop::collection::vec(any::<u8>(), 0..80), len in 0u32..60) {
            let mut noise = noise;
            if noise.len() > 4 {
                noise[..4].copy_from_slice(&len.to_le_bytes());
            }
            let frame = Chunks::from(noise);
            let _ = (Request::decode(&frame), Reply::decode(&frame));
        }
    }
}
