//! The chain hash: a hash per log position that covers the whole log up to that position. Two hosts
//! that have an entry with the same (index, term) must have the same hash, so checking Log Matching
//! takes one comparison. The hash mixes terms, lengths and the CRC32 values that entries already
//! carry, so bodies are not read again.
//!
//! An entry's context starts with the CRC32 of its body (4 bytes, little endian). It is computed
//! once when the entry is proposed, carried through Raft, the network and the WAL, and verified
//! when the log is recovered.

use bytes::{BufMut, Bytes, BytesMut};
use raft::eraftpb::Entry;

/// The length of the body CRC that precedes the application's context.
pub(crate) const BODY_CRC_LEN: usize = 4;

/// The hash of an empty log.
pub const EMPTY_LOG_HASH: u64 = 0x9e37_79b9_7f4a_7c15;

/// Mixes two numbers with splitmix64's finaliser. For any fixed `a` it is a bijection of `b`, with
/// good avalanche.
fn mix_hashes(a: u64, b: u64) -> u64 {
    let mut z = a.rotate_left(23) ^ b.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Extends the chain hash `before` with one entry.
pub fn extend_chain_hash(before: u64, term: u64, len: u64, body_crc: u32, context_crc: u32) -> u64 {
    let crcs = u64::from(body_crc) << 32 | u64::from(context_crc);
    mix_hashes(mix_hashes(mix_hashes(before, term), len), crcs)
}

/// Extends the chain hash `before` with `entry`. The body's CRC is not verified.
pub(crate) fn chain_hash_after(before: u64, entry: &Entry) -> u64 {
    let context_crc = crc32fast::hash(&entry.context);
    extend_chain_hash(before, entry.term, entry.data.len() as u64, body_crc(entry), context_crc)
}

/// Returns the body CRC stored in the entry. Raft's internal entries have no context and an empty
/// body, so theirs is 0.
pub(crate) fn body_crc(entry: &Entry) -> u32 {
    match entry.context.get(..BODY_CRC_LEN) {
        Some(crc) => u32::from_le_bytes([crc[0], crc[1], crc[2], crc[3]]),
        None => 0,
    }
}

/// Returns `context` prefixed with the body's CRC, as it is stored in an entry.
pub(crate) fn prefix_with_crc(context: &[u8], body_crc: u32) -> Bytes {
    let mut prefixed = BytesMut::with_capacity(BODY_CRC_LEN + context.len());
    prefixed.put_u32_le(body_crc);
    prefixed.put_slice(context);
    prefixed.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_input_changes_the_hash() {
        let base = extend_chain_hash(EMPTY_LOG_HASH, 1, 2, 3, 4);
        assert_eq!(base, extend_chain_hash(EMPTY_LOG_HASH, 1, 2, 3, 4));
        for other in [
            extend_chain_hash(EMPTY_LOG_HASH + 1, 1, 2, 3, 4),
            extend_chain_hash(EMPTY_LOG_HASH, 2, 2, 3, 4),
            extend_chain_hash(EMPTY_LOG_HASH, 1, 3, 3, 4),
            extend_chain_hash(EMPTY_LOG_HASH, 1, 2, 4, 3),
            extend_chain_hash(EMPTY_LOG_HASH, 1, 2, 3, 5),
        ] {
            assert_ne!(base, other);
        }
    }

    #[test]
    fn order_matters() {
        let ab = extend_chain_hash(extend_chain_hash(EMPTY_LOG_HASH, 1, 1, 7, 0), 1, 1, 8, 0);
        let ba = extend_chain_hash(extend_chain_hash(EMPTY_LOG_HASH, 1, 1, 8, 0), 1, 1, 7, 0);
        assert_ne!(ab, ba);
    }

    #[test]
    fn prefixed_context_carries_the_body_crc() {
        let context = prefix_with_crc(b"ctx", crc32fast::hash(b"body"));
        let entry = Entry { context, ..Entry::default() };
        assert_eq!(body_crc(&entry), crc32fast::hash(b"body"));
        assert_eq!(&entry.context[BODY_CRC_LEN..], b"ctx");
        assert_eq!(body_crc(&Entry::default()), crc32fast::hash(b""));
    }
}
