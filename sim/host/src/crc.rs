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
const MIN_CACHED_BUFFER_LEN: usize = 8 << 10;
/// The maximum total length of the cached buffers. A cached slice keeps its whole parent buffer
/// alive until it is evicted.
const MAX_CACHED_BYTES: usize = 32 << 20;

#[derive(Default)]
struct ChecksumCache {
    /// Checksums by buffer address and length.
    checksums: BTreeMap<(usize, usize), u32>,
    buffers: VecDeque<Bytes>,
    total_bytes: usize,
}

thread_local! {
    static CHECKSUM_CACHE: RefCell<Option<ChecksumCache>> = const { RefCell::new(None) };
}

fn checksum_cache_key(bytes: &Bytes) -> (usize, usize) {
    (bytes.as_ptr().addr(), bytes.len())
}

impl ChecksumCache {
    fn checksum(&mut self, bytes: &Bytes) -> u32 {
        if let Some(sum) = self.checksums.get(&checksum_cache_key(bytes)) {
            return *sum;
        }
        let sum = crc32fast::hash(bytes);
        self.checksums.insert(checksum_cache_key(bytes), sum);
        self.buffers.push_back(bytes.clone());
        self.total_bytes += bytes.len();
        while let Some(old) = self.buffers.pop_front_if(|_| self.total_bytes > MAX_CACHED_BYTES) {
            self.checksums.remove(&checksum_cache_key(&old));
            self.total_bytes -= old.len();
        }
        sum
    }
}

/// Enables the checksum cache for the lifetime of the current thread.
pub fn enable_checksum_cache() {
    CHECKSUM_CACHE.set(Some(ChecksumCache::default()));
}

fn cached_checksum(bytes: &Bytes) -> Option<u32> {
    if bytes.len() < MIN_CACHED_BUFFER_LEN {
        return None;
    }
    CHECKSUM_CACHE.with_borrow_mut(|cache| Some(cache.as_mut()?.checksum(bytes)))
}

/// Returns the CRC-32 of `bytes`.
pub fn checksum(bytes: &Bytes) -> u32 {
    cached_checksum(bytes).unwrap_or_else(|| crc32fast::hash(bytes))
}

/// Feeds `bytes` into the running checksum `sum`.
pub fn update_checksum(sum: &mut Hasher, bytes: &Bytes) {
    match cached_checksum(bytes) {
        Some(cached) => sum.combine(&Hasher::new_with_initial_len(cached, bytes.len() as u64)),
        None => sum.update(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_checksums_are_correct_despite_address_reuse() {
        enable_checksum_cache();
        for round in 0..100 {
            let whole = Bytes::from(vec![round; 1 << 20]);
            for bytes in
                [whole.clone(), whole.slice(..MIN_CACHED_BUFFER_LEN), whole.slice(1..9), whole]
            {
                let mut sum = Hasher::new();
                sum.update(b"head");
                update_checksum(&mut sum, &bytes);
                assert_eq!(sum.finalize(), crc32fast::hash(&[b"head", &bytes[..]].concat()));
                assert_eq!(checksum(&bytes), crc32fast::hash(&bytes));
            }
        }
        let cached_bytes =
            CHECKSUM_CACHE.with_borrow(|cache| cache.as_ref().map(|cache| cache.total_bytes));
        assert!(
            cached_bytes
                .is_some_and(|cached_bytes| (MAX_CACHED_BYTES / 2..=MAX_CACHED_BYTES)
                    .contains(&cached_bytes)),
            "{cached_bytes:?}"
        );
    }
}
