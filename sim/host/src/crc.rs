//! CRC-32 of shared buffers, with an optional cache. In a simulated cluster, the client, the leader
//! and every follower all checksum the same large buffer, so the thread of a run caches recent
//! checksums by address. The cache keeps each buffer alive, so its address cannot be reused, and
//! corruption always creates a new buffer. A cached checksum is therefore always correct. Real
//! hosts do not use the cache.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use crc32fast::Hasher;

/// Shorter buffers are faster to checksum than to look up.
const SHORTEST: usize = 8 << 10;
/// The maximum total length of the cached buffers. A cached slice keeps its whole parent buffer
/// alive until it is evicted.
const KEPT_BYTES: usize = 32 << 20;

#[derive(Default)]
struct Latest {
    /// Checksums by buffer address and length.
    sums: BTreeMap<(usize, usize), u32>,
    kept: VecDeque<Bytes>,
    bytes: usize,
}

thread_local! {
    static LATEST: RefCell<Option<Latest>> = const { RefCell::new(None) };
}

fn place(bytes: &Bytes) -> (usize, usize) {
    (bytes.as_ptr().addr(), bytes.len())
}

impl Latest {
    fn of(&mut self, bytes: &Bytes) -> u32 {
        if let Some(sum) = self.sums.get(&place(bytes)) {
            return *sum;
        }
        let sum = crc32fast::hash(bytes);
        self.sums.insert(place(bytes), sum);
        self.kept.push_back(bytes.clone());
        self.bytes += bytes.len();
        while let Some(old) = self.kept.pop_front_if(|_| self.bytes > KEPT_BYTES) {
            self.sums.remove(&place(&old));
            self.bytes -= old.len();
        }
        sum
    }
}

/// Enables the checksum cache for the lifetime of the current thread.
pub fn remember() {
    LATEST.set(Some(Latest::default()));
}

fn remembered(bytes: &Bytes) -> Option<u32> {
    if bytes.len() < SHORTEST {
        return None;
    }
    LATEST.with_borrow_mut(|latest| Some(latest.as_mut()?.of(bytes)))
}

/// Returns the CRC-32 of `bytes`.
pub fn of(bytes: &Bytes) -> u32 {
    remembered(bytes).unwrap_or_else(|| crc32fast::hash(bytes))
}

/// Feeds `bytes` into the running checksum `sum`.
pub fn add(sum: &mut Hasher, bytes: &Bytes) {
    match remembered(bytes) {
        Some(own) => sum.combine(&Hasher::new_with_initial_len(own, bytes.len() as u64)),
        None => sum.update(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_checksums_are_correct_despite_address_reuse() {
        remember();
        for round in 0..100 {
            let whole = Bytes::from(vec![round; 1 << 20]);
            for bytes in [whole.clone(), whole.slice(..SHORTEST), whole.slice(1..9), whole] {
                let mut sum = Hasher::new();
                sum.update(b"head");
                add(&mut sum, &bytes);
                assert_eq!(sum.finalize(), crc32fast::hash(&[b"head", &bytes[..]].concat()));
                assert_eq!(of(&bytes), crc32fast::hash(&bytes));
            }
        }
        let kept = LATEST.with_borrow(|latest| latest.as_ref().map(|latest| latest.bytes));
        assert!(kept.is_some_and(|kept| (KEPT_BYTES / 2..=KEPT_BYTES).contains(&kept)), "{kept:?}");
    }
}
