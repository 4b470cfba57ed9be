//! Fault injection for one file, beyond the loss of unsynced data: lying and failed fsyncs, lost
//! writes, corrupt bytes, unreadable sectors, and sectors torn by a power loss.
//!
//! A lying fsync leaves the undo log unchanged and records the position up to which it
//! acknowledged. A failed fsync drops its part of the log, like kernels that mark the pages clean,
//! and records the device's real contents as latent damage. Tearing works per sector of the file:
//! each sector of a surviving unsynced change is written, keeps its old contents, or holds garbage.
//! Bytes that were already durable are never torn, even if an append shares their sector.
//!
//! Source: FoundationDB's AsyncFileNonDurable (pages and sectors after a reboot); Rebello et al.,
//! USENIX ATC 2020 (what file systems do after a failed fsync).

use bytes::Bytes;
use host::Chunks;

use super::damage::{Emerged, Harmed, Sector, Tear};
use super::{Inode, Time, Undo, clip};
use crate::model::extents::Cuttings;
use crate::model::latent::{Cause, Counts, Held, Latent, Shows};

impl Inode {
    /// Whether the file has any damage, latent or visible.
    pub(super) fn is_harmed(&self) -> bool {
        !(self.latents.is_empty() && self.unreadable.is_empty() && self.harmed.is_empty())
    }

    /// Whether this range contains fault damage that has not been overwritten.
    pub fn meets_harm(&self, from: u64, to: u64) -> bool {
        self.harmed.iter().any(|h| h.mended.is_none() && h.from < to && from < h.to)
    }

    /// Whether any read could hit an unreadable or corrupt range, now or after a power loss.
    pub fn is_spoiled(&self) -> bool {
        !(self.unreadable.is_empty() && self.harmed.is_empty())
    }

    /// Marks ranges as corrupt again if the writes that repaired them are not durable.
    pub(super) fn unmend(&mut self) {
        let durable = self.first;
        self.harmed.retain(|harmed| !harmed.mended_by(durable));
        for harmed in &mut self.harmed {
            harmed.mended = None;
        }
    }

    /// Clears the damage in a range that was overwritten or truncated.
    pub(super) fn mend(&mut self, from: u64, to: u64) {
        self.latents.mend(from, to);
        let apart =
            |(a, b, line): (u64, u64, usize)| [(a, b.min(from), line), (a.max(to), b, line)];
        let bad = std::mem::take(&mut self.unreadable);
        self.unreadable = bad.into_iter().flat_map(apart).filter(|(a, b, _)| a < b).collect();
        let mark = self.mark();
        let harmed = std::mem::take(&mut self.harmed);
        self.harmed = harmed.into_iter().flat_map(|h| h.parts(from, to, mark)).collect();
    }

    /// The log position up to which lying fsyncs have acknowledged.
    pub(super) fn promised(&self) -> u64 {
        self.claims.iter().map(|(_, mark)| *mark).max().unwrap_or(0)
    }

    /// Records a lying fsync up to `mark`. Its data becomes durable at `at`, unless a power loss
    /// comes first.
    pub fn lie(&mut self, mark: u64, at: Time) {
        if mark > self.first {
            self.claims.push((at, mark));
        }
    }

    /// Makes the data of lying fsyncs durable if their time has come.
    pub fn settle(&mut self, now: Time) {
        let due = self.claims.iter().filter(|(at, _)| *at <= now).map(|(_, mark)| *mark).max();
        if let Some(mark) = due {
            self.sync(mark);
        }
    }

    /// The number of unsynced bytes that lying fsyncs have acknowledged as durable.
    pub fn believed(&self) -> u64 {
        let promised = self.promised().saturating_sub(self.first) as usize;
        self.log.iter().take(promised).map(Undo::weight).sum()
    }

    /// Fails an fsync up to `mark`. Its changes count as clean from now on, but the device keeps
    /// its previous contents.
    pub fn sync_failed(&mut self, mark: u64, cause: Cause) -> Emerged {
        let count = mark.saturating_sub(self.first).min(self.log.len() as u64) as usize;
        self.unmend();
        let failed: Vec<Undo> = self.log.drain(..count).collect();
        for undo in &failed {
            self.first += 1;
            self.forget(undo);
        }
        // The oldest contents must win, so the oldest change is applied last.
        for undo in failed.iter().rev() {
            if let Some((at, len, old)) = undo.replaced() {
                self.put_mark(at, len.min(self.len.saturating_sub(at)), Held::Bytes(old), cause);
            }
        }
        // Changes made after the mark can still be fsynced, so their ranges are not damaged.
        let since: Vec<_> = self.log.iter().filter_map(Undo::replaced).collect();
        for (at, len, _) in since {
            self.latents.mend(at, at + len);
        }
        self.emerge(Shows::Now)
    }

    /// Reads past the page cache: where an fsync failed, the device still has the old contents.
    /// Other latent damage stays hidden, as if it occurred only when it becomes visible.
    pub fn read_direct(&mut self, at: u64, len: u64) -> Chunks {
        let cached = self.read(at, len);
        let unwritten = self.latents.unwritten(at, at + cached.len());
        if unwritten.is_empty() {
            return cached;
        }
        let cached = cached.to_bytes();
        let mut stored = cached.to_vec();
        for latent in unwritten {
            let Held::Bytes(old) = latent.held else { continue };
            stored[(latent.at - at) as usize..][..latent.len as usize].fill(0);
            for (offset, part) in old {
                stored[(offset - at) as usize..][..part.len()].copy_from_slice(&part);
            }
        }
        // Bytes that the failed write would not have changed are durable, and the reader now knows it.
        let equal = stored.iter().zip(&cached).take_while(|(a, b)| a == b).count();
        self.latents.forget_unwritten(at, at + equal as u64);
        stored.into()
    }

    /// Drops the last `count` changes on their way to the device (lost writes).
    pub fn lose_last(&mut self, count: usize, cause: Cause) {
        let from = self.log.len() - count.min(self.log.len());
        let lost: Vec<_> = self.log.range(from..).filter_map(Undo::replaced).collect();
        for (at, len, old) in lost {
            self.put_mark(at, len, Held::Bytes(old), cause);
        }
    }

    /// The offset and length of the last change, if it is an unsynced write.
    pub fn last_write(&self) -> Option<(u64, u64)> {
        self.log.back().and_then(Undo::replaced).map(|(at, len, _)| (at, len))
    }

    /// Records latent damage for a range.
    pub fn put_mark(&mut self, at: u64, len: u64, held: Held, cause: Cause) {
        self.latents.put(Latent { at, len, held, cause });
    }

    /// The length of the prefix in which corruption is detectable by checksums. This is all durable
    /// data or, with `spare_end`, only data that was followed by several later fsyncs.
    pub fn sound_len(&self, spare_end: bool) -> u64 {
        let sealed = if spare_end { self.seals[0] } else { u64::MAX };
        sealed.min(self.durable_len()).min(self.len)
    }

    /// The plan entry that made part of this range unreadable, if any.
    pub fn unreadable(&self, from: u64, to: u64) -> Option<usize> {
        self.unreadable.iter().find(|(a, b, _)| *a < to && from < *b).map(|bad| bad.2)
    }

    /// Applies the latent damage that becomes visible by `when`, as the cached pages are dropped.
    pub fn emerge(&mut self, when: Shows) -> Emerged {
        let mut out = Emerged::default();
        if self.latents.is_empty() {
            return out;
        }
        for Latent { at, len, held, cause } in self.latents.emerge(when) {
            let end = (at + len).min(self.len);
            if at >= end {
                continue;
            }
            match held {
                Held::Unreadable => self.unreadable.push((at, end, cause.line)),
                Held::Bytes(bytes) => {
                    self.data.cut(at, end);
                    self.data.put_all(clip(&bytes, at, end));
                }
            }
            out.damaged |= cause.counts == Counts::Damaged;
            out.forgot |= cause.counts == Counts::Forgot;
            if cause.counts != Counts::Told {
                out.lines.push(cause.line);
                self.harmed.push(Harmed { from: at, to: end, mended: None });
            }
        }
        out
    }

    /// Tears sectors of the unsynced changes that survived a power loss.
    pub(super) fn tear(&mut self, tear: Option<&mut Tear<'_>>) {
        let Some(tear) = tear else { return };
        let changes: Vec<_> = self.log.iter().filter_map(Undo::replaced).collect();
        let mut numbers: Vec<u64> = changes
            .iter()
            .flat_map(|(at, len, _)| at / tear.sector..=(at + len - 1) / tear.sector)
            .collect();
        numbers.sort_unstable();
        numbers.dedup();
        for number in numbers {
            let fate = (tear.fate)(number);
            let from = number * tear.sector;
            let to = (number + 1) * tear.sector;
            let to = to.min(self.len);
            for (at, len, old) in changes.iter().rev() {
                let a = from.max(*at);
                let b = to.min(at + len);
                match fate {
                    Sector::There => {}
                    _ if a >= b => {}
                    Sector::Missing => {
                        self.data.cut(a, b);
                        self.data.put_all(clip(old, a, b));
                    }
                    Sector::Garbage(seed) => {
                        self.data.cut(a, b);
                        self.data.put(a, garbage(seed, b - a));
                    }
                }
            }
        }
    }

    /// Returns the contents of the range with some bits flipped.
    pub fn flipped(&self, at: u64, len: u64, seed: u64) -> Cuttings {
        let mut bytes = self.read(at, len).to_bytes().to_vec();
        for (byte, noise) in bytes.iter_mut().zip(garbage(seed, len)) {
            // Corrupts about every fourth byte. The first byte is always flipped, below.
            *byte ^= if noise % 4 == 0 { noise | 1 } else { 0 };
        }
        if let Some(first) = bytes.first_mut() {
            *first ^= 0x40;
        }
        vec![(at, bytes.into())]
    }

    /// Converts the first `len` bytes of a rope to extents that start at `at`.
    pub fn placed(at: u64, rope: &Chunks, len: u64) -> Cuttings {
        let mut out = Cuttings::new();
        let mut here = at;
        for part in rope.parts() {
            out.push((here, part.clone()));
            here += part.len() as u64;
        }
        clip(&out, at, at + len)
    }
}

impl Undo {
    /// Shortens the record of a write to its first `len` bytes.
    pub(super) fn cut_to(self, len: u64) -> Undo {
        match self {
            Undo::Append { at, .. } => Undo::Append { at, len },
            Undo::Overwrite(mut o) => {
                (o.old, o.len) = (clip(&o.old, o.at, o.at + len), len);
                Undo::Overwrite(o)
            }
            Undo::Resize(resize) => Undo::Resize(resize),
        }
    }

    /// The offset, length and previous contents of a write, or `None` for a change of length.
    fn replaced(&self) -> Option<(u64, u64, Cuttings)> {
        match self {
            Undo::Append { at, len } => Some((*at, *len, Cuttings::new())),
            Undo::Overwrite(o) => Some((o.at, o.len, o.old.clone())),
            Undo::Resize(_) => None,
        }
    }
}

/// Generates `len` pseudo-random bytes from `seed` (splitmix64).
fn garbage(seed: u64, len: u64) -> Bytes {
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
