//! Deduplicates byte buffers across hosts, for example when each host decodes the same log entry.
//! The cluster's data then takes only as much memory as one host's.
//!
//! Only the most recent buffers are cached, because hosts apply an entry at about the same time.
//! Small buffers are skipped, because they cost less than the lookup. Cache hits and misses do not
//! affect the run.

use std::collections::VecDeque;

use bytes::Bytes;

/// The maximum number of cached buffers.
const CAPACITY: usize = 64;
/// Buffers with fewer bytes than this are not cached.
const MIN_LEN: usize = 4096;

/// A cache of the most recently added buffers.
#[derive(Default)]
pub(super) struct DedupCache {
    recent: VecDeque<Bytes>,
}

impl DedupCache {
    /// Returns a cached buffer with the same contents if there is one. Otherwise returns `bytes`.
    pub(super) fn dedup(&mut self, bytes: Bytes) -> Bytes {
        if bytes.len() < MIN_LEN {
            return bytes;
        }
        if let Some(cached) = self.recent.iter().rev().find(|cached| **cached == bytes) {
            return cached.clone();
        }
        if self.recent.len() == CAPACITY {
            self.recent.pop_front();
        }
        self.recent.push_back(bytes.clone());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_buffers_are_deduplicated() {
        let mut cache = DedupCache::default();
        let filled = |byte: u8, len: usize| Bytes::from(vec![byte; len]);
        let first = cache.dedup(filled(1, MIN_LEN));
        let again = cache.dedup(filled(1, MIN_LEN));
        assert_eq!(first.as_ptr(), again.as_ptr());
        assert_eq!(cache.dedup(filled(2, MIN_LEN)), filled(2, MIN_LEN));
        assert_eq!(cache.dedup(filled(1, MIN_LEN + 1)).len(), MIN_LEN + 1);
        (0..=CAPACITY).for_each(|i| drop(cache.dedup(filled(3, MIN_LEN + i))));
        assert_eq!(cache.recent.len(), CAPACITY);
    }
}
