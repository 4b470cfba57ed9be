//! The run's digest: a chained 128-bit hash of everything that happened in a run.
//!
//! Entries are hashed together with the digest so far, so order matters and two runs that diverge
//! never match again. A checkpoint every 1,024 entries allows two runs to be bisected. Entries hold
//! simulator events and node events, but no addresses, task ids or wall time. The text of a window
//! of entries can be recorded too, to show the first entry in which two runs differ.

use std::ops::Range;

use util::Time;
use xxhash_rust::xxh3::xxh3_128;

/// Entries between two checkpoints.
pub(crate) const DIGEST_CHECKPOINT_INTERVAL: u64 = 1024;

/// Entries per block of a batched digest. Hashing is several times faster for long inputs.
const ENTRIES_PER_BLOCK: u64 = 32;
const _: () = assert!(DIGEST_CHECKPOINT_INTERVAL.is_multiple_of(ENTRIES_PER_BLOCK));

/// A digest under construction. The values of a default one must never change, because stored files
/// contain them as checksums.
#[derive(Debug, Default)]
pub struct Digest {
    /// Whether a block has many entries, each followed by its length. Otherwise it has one.
    is_batched: bool,
    /// The hash of the last complete block.
    running_hash: u128,
    entry_count: u64,
    checkpoint_hashes: Vec<u128>,
    /// The incomplete block, if any: `running_hash`, and then entries.
    block: Vec<u8>,
    recorded_range: Range<u64>,
    recorded_entries: Vec<DigestEntry>,
}

/// A digest entry in readable form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestEntry {
    /// The entry's index, counted from 0.
    pub number: u64,
    /// Virtual time in nanoseconds.
    pub at: Time,
    /// The host's name.
    pub host: String,
    /// A description of the event.
    pub text: String,
    /// The digest after this entry was added.
    pub state: u128,
}

impl Digest {
    /// A faster digest with different values, for the events of a run.
    pub fn batched() -> Digest {
        Digest { is_batched: true, ..Digest::default() }
    }

    /// Selects the range of entries whose text is recorded.
    pub fn set_recorded_range(&mut self, window: Range<u64>) {
        self.recorded_range = window;
    }

    /// Adds one entry, whose bytes `fill` appends to the buffer. Returns whether the entry's text
    /// should be recorded.
    #[inline]
    pub fn add(&mut self, fill: impl FnOnce(&mut Vec<u8>)) -> bool {
        if self.block.is_empty() {
            self.block.extend_from_slice(&self.running_hash.to_le_bytes());
        }
        let start = self.block.len();
        fill(&mut self.block);
        if self.is_batched {
            let len = self.block.len().wrapping_sub(start) as u32;
            self.block.extend_from_slice(&len.to_le_bytes());
        }
        self.entry_count += 1;
        if !self.is_batched || self.entry_count.is_multiple_of(ENTRIES_PER_BLOCK) {
            self.end_block();
        }
        self.recorded_range.contains(&(self.entry_count - 1))
    }

    fn end_block(&mut self) {
        self.running_hash = self.state();
        self.block.clear();
        if self.entry_count.is_multiple_of(DIGEST_CHECKPOINT_INTERVAL) {
            self.checkpoint_hashes.push(self.running_hash);
        }
    }

    /// The digest of all entries so far.
    fn state(&self) -> u128 {
        if self.block.is_empty() { self.running_hash } else { xxh3_128(&self.block) }
    }

    /// Records the text of the most recently added entry.
    pub fn set_last_entry_text(&mut self, at: Time, host: &str, text: String) {
        let number = self.entry_count - 1;
        let host = host.to_string();
        self.recorded_entries.push(DigestEntry { number, at, host, text, state: self.state() });
    }

    /// Removes and returns the entries whose text was recorded.
    pub fn take_entries(&mut self) -> Vec<DigestEntry> {
        std::mem::take(&mut self.recorded_entries)
    }

    /// The number of entries added so far.
    pub fn entry_count(&self) -> u64 {
        self.entry_count
    }

    /// The digest as 32 hexadecimal digits.
    pub fn hex(&self) -> String {
        format!("{:032x}", self.state())
    }

    /// The states after every 1,024th entry.
    pub fn checkpoints(&self) -> &[u128] {
        &self.checkpoint_hashes
    }
}

/// Compares the checkpoints of two runs and returns the first range of entries, (from, to), in
/// which they differ.
pub fn first_difference(a: &[u128], b: &[u128]) -> (u64, u64) {
    let same = a.iter().zip(b).take_while(|(x, y)| x == y).count() as u64;
    (same * DIGEST_CHECKPOINT_INTERVAL, (same + 1) * DIGEST_CHECKPOINT_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_of(entries: &[u64]) -> Digest {
        let mut digest = Digest::batched();
        for e in entries {
            digest.add(|b| b.extend_from_slice(&e.to_le_bytes()));
        }
        digest
    }

    #[test]
    fn digest_depends_on_order_and_on_every_entry() {
        assert_ne!(digest_of(&[1, 2]).hex(), digest_of(&[2, 1]).hex());
        assert_ne!(digest_of(&[1, 3, 3]).hex(), digest_of(&[2, 3, 3]).hex());
        assert_eq!(digest_of(&[1, 2]).hex(), digest_of(&[1, 2]).hex());
    }

    #[test]
    fn two_runs_can_be_bisected() {
        let mut entries: Vec<u64> = (0..5000).collect();
        let a = digest_of(&entries);
        entries[3000] = 0;
        let b = digest_of(&entries);
        assert_eq!(first_difference(a.checkpoints(), b.checkpoints()), (2048, 3072));
    }
}
