//! Deduplicates byte buffers across hosts, for example when each host decodes the same log entry.
//! The cluster's data then takes only as much memory as one host's.
//!
//! Only the most recent buffers are cached, because hosts apply an entry at about the same time.
//! Small buffers are skipped, because they cost less than the lookup. Cache hits and misses do not
//! affect the run.

use std::collections::VecDeque;

use bytes::Bytes;

/// The maximum number of cached buffers.
const CACHED_BUFFERS_MAX: usize = 64;
/// Buffers with fewer bytes than this are not cached.
const CACHED_BUFFER_LEN_MIN: usize = 4096;

/// A cache of the most recently added buffers.
#[derive(Default)]
pub(super) struct BufferInterner {
    recent_buffers: VecDeque<Bytes>,
}

impl BufferInterner {
    /// Returns a cached buffer with the same contents if there is one. Otherwise returns `bytes`.
    pub(super) fn dedup(&mut self, bytes: Bytes) -> Bytes {
        if bytes.len() < CACHED_BUFFER_LEN_MIN {
            return bytes;
        }
        if let Some(cached) = self.recent_buffers.iter().rev().find(|cached| **cached == bytes) {
            return cached.clone();
        }
        if self.recent_buffers.len() == CACHED_BUFFERS_MAX {
            self.recent_buffers.pop_front();
        }
        self.recent_buffers.push_back(bytes.clone());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_buffers_are_deduplicated() {
        let mut cache = BufferInterner::default();
        let filled = |byte: u8, len: usize| Bytes::from(vec![byte; len]);
        let first = cache.dedup(filled(1, CACHED_BUFFER_LEN_MIN));
        let again = cache.dedup(filled(1, CACHED_BUFFER_LEN_MIN));
        assert_eq!(first.as_ptr(), again.as_ptr());
        assert_eq!(cache.dedup(filled(2, CACHED_BUFFER_LEN_MIN)), filled(2, CACHED_BUFFER_LEN_MIN));
        assert_eq!(
            cache.dedup(filled(1, CACHED_BUFFER_LEN_MIN + 1)).len(),
            CACHED_BUFFER_LEN_MIN + 1
        );
        (0..=CACHED_BUFFERS_MAX)
            .for_each(|i| drop(cache.dedup(filled(3, CACHED_BUFFER_LEN_MIN + i))));
        assert_eq!(cache.recent_buffers.len(), CACHED_BUFFERS_MAX);
    }
}
