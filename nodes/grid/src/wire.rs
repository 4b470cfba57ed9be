//! The wire protocol for requests to nodes. A frame has a small header and, if it carries rows, a
//! body of their size. Headers are parsed, while bodies are only passed on. Responses can arrive in
//! any order and carry their request's id.
//!
//! Not supported: versioning and authentication, since the grid runs only in simulation.

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use raft_driver::rope::{LittleEndianReader, RopeReader};

use crate::rows::Rows;

/// A request from a client or another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GridRequest {
    /// Returns the primary of each partition.
    GetPrimaries,
    /// Adds rows to a partition, with their bytes in the body. A forwarding node sets `lease_token`
    /// to the lease that it knows. Clients send 0.
    Upsert { partition: u32, lease_token: u64, rows: Rows },
    /// Creates and builds a partition's secondary index.
    BuildIndex { partition: u32 },
    /// Reads a partition's rows.
    Scan { partition: u32 },
    /// Reads a partition's rows on its Raft leader.
    ScanOnLeader { partition: u32 },
    /// Compares a replica's indices with its rows.
    VerifyReplica { partition: u32 },
    /// A command for a Raft group that the receiver may lead. The frame's body is the command's
    /// body.
    Propose { group: u32, command: Bytes },
    /// Offers the receiver a partition's lease.
    OfferLease { partition: u32 },
}

/// The reason a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The partition has another primary, or none.
    NotPrimary,
    /// The lease under which the request began is no longer current. This attempt had no effect,
    /// but an earlier one that got no response may have.
    PrimaryChanged,
    /// The Raft group did not respond in time, so the request may or may not have been applied.
    Unknown,
    /// The request or response is invalid, for example because the partition does not exist.
    Nonsense,
}

const REFUSALS_BY_CODE: [Refusal; 4] =
    [Refusal::NotPrimary, Refusal::PrimaryChanged, Refusal::Unknown, Refusal::Nonsense];

/// A node's response to a [`GridRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The primary of each partition, or 0 if it has none.
    Primaries(Vec<u64>),
    /// The request succeeded.
    Done,
    /// The request failed.
    Refused(Refusal),
    /// A partition's rows.
    Rows(Vec<Rows>),
    /// The state machine's response to a command.
    Applied(Bytes),
    /// The receiver is not the Raft leader and did nothing. Holds the leader's id, or 0 if unknown.
    NotLeader(u64),
}

fn encode_frame(id: u64, head: BytesMut, body: Bytes) -> Chunks {
    let mut out = BytesMut::with_capacity(12 + head.len());
    out.put_u32_le(head.len() as u32);
    out.put_u64_le(id);
    out.unsplit(head);
    let mut frame = Chunks::from(out.freeze());
    frame.push(body);
    frame
}

/// Splits a frame into its request id, header and body.
fn split_frame(frame: &Chunks) -> Option<(u64, Bytes, Bytes)> {
    let mut reader = RopeReader::new(frame);
    let start = reader.take(12)?;
    let mut n = LittleEndianReader(&start);
    let len = n.u32()?;
    let id = n.u64()?;
    let head = reader.take(len.into())?;
    let body = reader.take(reader.left())?;
    Some((id, head, body))
}

impl GridRequest {
    /// The message class of this request.
    pub(crate) fn message_class(&self) -> &'static str {
        match self {
            GridRequest::Upsert { .. } => "upsert",
            GridRequest::Propose { .. } => "command",
            _ => "ask",
        }
    }

    pub(crate) fn encode(&self, id: u64, body: Bytes) -> Chunks {
        let mut out = BytesMut::new();
        let mut put_header = |kind: u8, number: u32| {
            out.put_u8(kind);
            out.put_u32_le(number);
        };
        match self {
            GridRequest::GetPrimaries => put_header(0, 0),
            GridRequest::Upsert { partition, lease_token, rows } => {
                put_header(1, *partition);
                out.put_u64_le(*lease_token);
                rows.encode(&mut out);
            }
            GridRequest::BuildIndex { partition } => put_header(2, *partition),
            GridRequest::Scan { partition } => put_header(3, *partition),
            GridRequest::Propose { group, command } => {
                put_header(4, *group);
                out.put_slice(command);
            }
            GridRequest::OfferLease { partition } => put_header(5, *partition),
            GridRequest::ScanOnLeader { partition } => put_header(6, *partition),
            GridRequest::VerifyReplica { partition } => put_header(7, *partition),
        }
        encode_frame(id, out, body)
    }

    pub(crate) fn decode(frame: &Chunks) -> Option<(u64, GridRequest, Bytes)> {
        let (id, head, body) = split_frame(frame)?;
        let mut n = LittleEndianReader(&head);
        let kind = n.u8()?;
        let number = n.u32()?;
        let request = match kind {
            0 => GridRequest::GetPrimaries,
            1 => {
                let lease_token = n.u64()?;
                let rows = Rows::decode(&head, 13)?;
                GridRequest::Upsert { partition: number, lease_token, rows }
            }
            2 => GridRequest::BuildIndex { partition: number },
            3 => GridRequest::Scan { partition: number },
            4 => GridRequest::Propose { group: number, command: head.slice(5..) },
            5 => GridRequest::OfferLease { partition: number },
            6 => GridRequest::ScanOnLeader { partition: number },
            7 => GridRequest::VerifyReplica { partition: number },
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
            Reply::Refused(refusal) => {
                out.put_u8(2);
                out.put_u8(
                    REFUSALS_BY_CODE
                        .iter()
                        .position(|r| r == refusal)
                        .expect("`REFUSALS_BY_CODE` lists every variant") as u8,
                );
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
            Reply::Applied(response) => {
                out.put_u8(4);
                out.put_slice(response);
            }
            Reply::NotLeader(node) => {
                out.put_u8(5);
                out.put_u64_le(*node);
            }
        }
        encode_frame(id, out, Bytes::new())
    }

    pub(crate) fn decode(frame: &Chunks) -> Option<(u64, Reply)> {
        let (id, head, _) = split_frame(frame)?;
        let mut n = LittleEndianReader(&head);
        let reply = match n.u8()? {
            0 => Reply::Done,
            1 => Reply::Primaries(std::iter::from_fn(|| n.u64()).collect()),
            2 => Reply::Refused(*REFUSALS_BY_CODE.get(usize::from(n.u8()?))?),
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
            5 => Reply::NotLeader(n.u64()?),
            _ => return None,
        };
        Some((id, reply))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::RowsBuilder;
    use proptest::prelude::*;

    fn test_rows_starting_at(from: u64) -> Rows {
        let mut builder = RowsBuilder::default();
        (from..from + 500).step_by(3).for_each(|row| builder.push(row));
        builder.take().expect("the batch is not empty")
    }

    #[test]
    fn requests_and_replies_round_trip() {
        let requests = [
            GridRequest::GetPrimaries,
            GridRequest::Upsert { partition: 3, lease_token: 9, rows: test_rows_starting_at(7) },
            GridRequest::BuildIndex { partition: 4 },
            GridRequest::Scan { partition: 5 },
            GridRequest::Propose { group: 6, command: Bytes::from_static(b"do") },
            GridRequest::OfferLease { partition: 7 },
            GridRequest::ScanOnLeader { partition: 8 },
            GridRequest::VerifyReplica { partition: 9 },
        ];
        for (id, request) in (9..).zip(requests) {
            let body = Bytes::from_static(b"rows");
            let read = GridRequest::decode(&request.encode(id, body.clone()));
            assert_eq!(read, Some((id, request, body)));
        }
        let replies = [
            Reply::Done,
            Reply::Primaries(vec![1, 0, 5]),
            Reply::Refused(Refusal::Unknown),
            Reply::Rows(vec![test_rows_starting_at(1), test_rows_starting_at(1_000)]),
            Reply::Applied(Bytes::from_static(b"done")),
            Reply::NotLeader(2),
        ];
        for (id, reply) in (9..).zip(replies) {
            assert_eq!(Reply::decode(&reply.encode(id)), Some((id, reply)));
        }
    }

    proptest! {
        #[test]
        fn decoding_random_bytes_does_not_panic(noise in prop::collection::vec(any::<u8>(), 0..80), len in 0u32..60) {
            let mut noise = noise;
            if noise.len() > 4 {
                noise[..4].copy_from_slice(&len.to_le_bytes());
            }
            let frame = Chunks::from(noise);
            let _ = (GridRequest::decode(&frame), Reply::decode(&frame));
        }
    }
}
