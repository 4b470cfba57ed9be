//! Deduplicates byte buffers across hosts, for example when each host decodes the same log entry.
//! The cluster's data then takes only as much memory as one host's.
//!
//! Only the most recent buffers are cached, because hosts apply an entry at about the same time.
//! Small buffers are skipped, because they cost less than the lookup. Cache hits and misses do not
//! affect the run.

use std::collections::VecDeque;

use bytes::Bytes;

/// The maximum number of cached buffers.
const LATEST: usize = 64;
/// Buffers with fewer bytes than this are not cached.
const SHORTEST: usize = 4096;

/// A cache of the most recently added buffers.
#[derive(Default)]
pub(super) struct Contents {
    latest: VecDeque<Bytes>,
}

impl Contents {
    /// Returns a cached buffer with the same contents if there is one. Otherwise returns `bytes`.
    pub(super) fn share(&mut self, bytes: Bytes) -> Bytes {
        if bytes.len() < SHORTEST {
            return bytes;
        }
        if let Some(there) = self.latest.iter().rev().find(|there| **there == bytes) {
            return there.clone();
        }
        if self.latest.len() == LATEST {
            self.latest.pop_front();
        }
        self.latest.push_back(bytes.clone());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_buffers_are_deduplicated() {
        let mut contents = Contents::default();
        let of = |byte: u8, len: usize| Bytes::from(vec![byte; len]);
        let first = contents.share(of(1, SHORTEST));
        let again = contents.share(of(1, SHORTEST));
        assert_eq!(first.as_ptr(), again.as_ptr());
        assert_eq!(contents.share(of(2, SHORTEST)), of(2, SHORTEST));
        assert_eq!(contents.share(of(1, SHORTEST + 1)).len(), SHORTEST + 1);
        (0..=LATEST).for_each(|i| drop(contents.share(of(3, SHORTEST + i))));
        assert_eq!(contents.latest.len(), LATEST);
    }
}
