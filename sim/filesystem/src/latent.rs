//! Latent damage: ranges of a file where the device's contents differ from the page cache, so that
//! reads do not see the damage yet.
//!
//! After a lost write, a misdirected write, bit rot or a bad sector, the cache still serves the
//! correct bytes until the page is dropped. Each damaged range records the device's real contents
//! and when they become visible: immediately, when the process ends (its clean pages were evicted),
//! or after a power loss. Overwriting a range repairs it. Later damage replaces earlier damage
//! where they overlap.
//!
//! Not modelled: damage to one part of a sector that a rewrite of another part would have to read,
//! and damage under changes that a power loss undoes (these restore the previous contents).
//!
//! Source: Bairavasundaram et al., FAST 2008 (latent sector errors, misdirected and lost writes).

use std::ops::Range;

use bytes::Bytes;

use crate::extents::ExtentList;

/// When latent disk damage becomes visible to reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DamageOnset {
    /// At the next read.
    Now,
    /// At the next boot, because the cache has dropped these pages.
    Restart,
    /// After a power loss.
    PowerLoss,
}

/// The fault that caused a damaged range, and how the damage is classified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamageCause {
    /// The index of the plan entry that caused the damage.
    pub line: usize,
    /// When the damage becomes visible.
    pub shows: DamageOnset,
    /// Whether and how the node can detect the damage.
    pub counts: DamageKind,
}

/// Classifies disk damage by whether and how the node can detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Checksums can detect the damage. The host counts as damaged.
    Damaged,
    /// The damage cannot be reliably detected. The host counts as having silently lost durable
    /// data.
    Forgot,
    /// The node's fsync returned an error, so the bytes never counted as durable.
    Told,
}

/// The device's real contents in a damaged range.
#[derive(Clone, Debug)]
pub enum DeviceContents {
    /// These extents, by offset in the file, with zeroes between them.
    Bytes(ExtentList),
    /// Reads of the range fail.
    Unreadable,
}

/// A range of a file where the device's contents differ from the page cache.
#[derive(Clone, Debug)]
pub(crate) struct LatentDamageRange {
    /// The first byte.
    pub offset: u64,
    /// The number of bytes.
    pub len: u64,
    /// What the device has there.
    pub contents: DeviceContents,
    /// The fault that caused it.
    pub cause: DamageCause,
}

impl LatentDamageRange {
    fn end(&self) -> u64 {
        self.offset + self.len
    }

    /// Returns the overlap of this range with `from..to`, if there is one.
    fn intersect(&self, from: u64, to: u64) -> Option<LatentDamageRange> {
        let offset = self.offset.max(from);
        let end = self.end().min(to);
        let contents = match &self.contents {
            DeviceContents::Unreadable => DeviceContents::Unreadable,
            DeviceContents::Bytes(extents) => {
                DeviceContents::Bytes(clip_extents(extents, offset, end))
            }
        };
        (offset < end).then(|| LatentDamageRange {
            offset,
            len: end - offset,
            contents,
            cause: self.cause,
        })
    }
}

/// Returns the parts of the extents that are within `from..to`.
pub(crate) fn clip_extents(extents: &ExtentList, from: u64, to: u64) -> ExtentList {
    let clip_extent = |(at, part): &(u64, Bytes)| {
        let a = (*at).max(from);
        let b = (at + part.len() as u64).min(to);
        (a < b).then(|| (a, part.slice((a - at) as usize..(b - at) as usize)))
    };
    extents.iter().filter_map(clip_extent).collect()
}

/// All latent damage of one file.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatentDamage(Vec<LatentDamageRange>);

impl LatentDamage {
    /// Adds a damaged range, replacing any damage that it overlaps.
    pub fn insert(&mut self, latent: LatentDamageRange) {
        self.clear_range(latent.offset, latent.end());
        if latent.len > 0 {
            self.0.push(latent);
        }
    }

    /// Removes the damage in a range that was overwritten or truncated.
    pub(crate) fn clear_range(&mut self, from: u64, to: u64) {
        if from >= to || self.0.iter().all(|l| l.end() <= from || l.offset >= to) {
            return;
        }
        let split_around = |l: LatentDamageRange| [l.intersect(0, from), l.intersect(to, u64::MAX)];
        self.0 = std::mem::take(&mut self.0).into_iter().flat_map(split_around).flatten().collect();
    }

    /// Removes and returns the damage that becomes visible by `onset`.
    pub(crate) fn take_visible(&mut self, onset: DamageOnset) -> Vec<LatentDamageRange> {
        self.0.extract_if(.., |l| l.cause.shows <= onset).collect()
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<u64>> + '_ {
        self.0.iter().map(|it| it.offset..it.end())
    }
}

/// Generates `len` pseudo-random bytes from `seed` (splitmix64).
pub fn garbage_bytes(seed: u64, len: u64) -> Bytes {
    let mut state = seed;
    let word = move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    };
    let words = std::iter::repeat_with(word);
    words.flat_map(u64::to_le_bytes).take(len as usize).collect()
}

/// Returns `data` with about every fourth byte corrupted, and always the first.
pub fn flip_bits(data: &[u8], seed: u64) -> Bytes {
    let mut bytes = data.to_vec();
    for (byte, noise) in bytes.iter_mut().zip(garbage_bytes(seed, data.len() as u64)) {
        *byte ^= if noise % 4 == 0 { noise | 1 } else { 0 };
    }
    if let Some(first) = bytes.first_mut() {
        *first ^= 0x40;
    }
    bytes.into()
}
