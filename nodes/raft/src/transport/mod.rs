//! Message transport between peers. `codec` encodes the messages of one loop iteration into frames,
//! `link` sends to one peer, and `accept` receives. Each node opens its own connection to each peer
//! for the messages that it sends. The first frame on a connection is a hello that identifies the
//! sender and its cluster.

pub(crate) mod accept;
pub(crate) mod codec;
pub(crate) mod link;
mod proto;

use bytes::{BufMut, Bytes, BytesMut};
use host::{Chunks, Members};

use crate::rope::LittleEndianReader;

/// The magic number of a hello. It includes the protocol version, because versions are
/// incompatible.
const HELLO_MAGIC: u32 = 0x5754_4b32;
/// Magic, purpose, id, cluster, and the crc32 of these.
const HELLO_LEN: usize = 25;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionPurpose {
    /// One-way frames of messages.
    MessageStream,
    /// Frames of messages, each acknowledged by a response.
    RequestResponse,
    /// One snapshot.
    Snapshot,
}

/// Returns a hash that is equal on two nodes exactly if they have the same members and the same
/// number of initial voters.
pub(crate) fn cluster_hash(members: &Members, voters: u64) -> u64 {
    members.all.iter().fold(crate::chain::EMPTY_LOG_HASH.wrapping_add(voters), |hash, m| {
        crate::chain::extend_chain_hash(hash, m.id, 0, crc32fast::hash(m.name.as_bytes()), 0)
    })
}

/// Encodes the first frame of a connection.
pub(crate) fn encode_hello(purpose: ConnectionPurpose, me: u64, cluster: u64) -> Chunks {
    let mut out = BytesMut::with_capacity(HELLO_LEN);
    out.put_u32_le(HELLO_MAGIC);
    out.put_u8(purpose as u8);
    out.put_u64_le(me);
    out.put_u64_le(cluster);
    let sum = crc32fast::hash(&out);
    out.put_u32_le(sum);
    out.freeze().into()
}

/// Decodes a hello into its purpose and sender id. Returns `None` if it is invalid or from another
/// cluster.
pub(crate) fn decode_hello(frame: &Chunks, cluster: u64) -> Option<(ConnectionPurpose, u64)> {
    let has_hello_len = frame.len() == HELLO_LEN as u64;
    let flat: Bytes = if has_hello_len { frame.to_bytes() } else { return None };
    let mut n = LittleEndianReader(&flat);
    let magic = n.u32()?;
    let purpose = n.u8()?;
    let from = n.u64()?;
    let peer_cluster = n.u64()?;
    if n.u32()? != crc32fast::hash(&flat[..HELLO_LEN - 4]) {
        return None;
    }
    let purpose = match purpose {
        0 => ConnectionPurpose::MessageStream,
        1 => ConnectionPurpose::RequestResponse,
        2 => ConnectionPurpose::Snapshot,
        _ => return None,
    };
    (magic == HELLO_MAGIC && peer_cluster == cluster).then_some((purpose, from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_or_corrupt_hello_is_rejected() {
        let frame = encode_hello(ConnectionPurpose::RequestResponse, 3, 77);
        assert_eq!(decode_hello(&frame, 77), Some((ConnectionPurpose::RequestResponse, 3)));
        assert_eq!(decode_hello(&frame, 78), None);
        assert_eq!(decode_hello(&Chunks::from(vec![0; HELLO_LEN]), 77), None);
        for at in 0..HELLO_LEN {
            let mut damaged =
                encode_hello(ConnectionPurpose::RequestResponse, 3, 77).to_bytes().to_vec();
            damaged[at] ^= 1;
            assert_eq!(decode_hello(&Chunks::from(damaged), 77), None);
        }
    }
}
