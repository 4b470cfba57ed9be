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

use filesystem::extents::ExtentList;
use filesystem::latent::{flip_bits, garbage_bytes};
use host::Chunks;

use super::damage::{CorruptRange, RevealedDamage, SectorOutcome, SectorTearing};
use super::{Inode, Time, UndoRecord, clip_extents};
use crate::model::latent::{
    DamageCause, DamageKind, DamageOnset, DeviceContents, LatentDamageRange,
};

impl Inode {
    /// Whether the file has any damage, latent or visible.
    pub(super) fn has_damage(&self) -> bool {
        !(self.latent_damage.is_empty()
            && self.unreadable_ranges.is_empty()
            && self.corrupt_ranges.is_empty())
    }

    /// Whether this range contains fault damage that has not been overwritten.
    pub fn overlaps_corruption(&self, from: u64, to: u64) -> bool {
        self.corrupt_ranges.iter().any(|h| {
            h.overwritten_at_change.is_none() && h.start_offset < to && from < h.end_offset
        })
    }

    /// Whether any read could hit an unreadable or corrupt range, now or after a power loss.
    pub fn has_bad_ranges(&self) -> bool {
        !(self.unreadable_ranges.is_empty() && self.corrupt_ranges.is_empty())
    }

    /// Marks ranges as corrupt again if the writes that repaired them are not durable.
    pub(super) fn undo_unsynced_repairs(&mut self) {
        let durable = self.log_first_seq;
        self.corrupt_ranges.retain(|range| !range.is_repaired_by(durable));
        for range in &mut self.corrupt_ranges {
            range.overwritten_at_change = None;
        }
    }

    /// Clears the damage in a range that was overwritten or truncated.
    pub(super) fn clear_range_damage(&mut self, from: u64, to: u64) {
        self.latent_damage.clear_range(from, to);
        let split_around = |(a, b, plan_entry): (u64, u64, usize)| {
            [(a, b.min(from), plan_entry), (a.max(to), b, plan_entry)]
        };
        let bad = std::mem::take(&mut self.unreadable_ranges);
        self.unreadable_ranges =
            bad.into_iter().flat_map(split_around).filter(|(a, b, _)| a < b).collect();
        let mark = self.log_end_position();
        let corrupt = std::mem::take(&mut self.corrupt_ranges);
        self.corrupt_ranges =
            corrupt.into_iter().flat_map(|h| h.split_repaired(from, to, mark)).collect();
    }

    /// The log position up to which lying fsyncs have acknowledged.
    pub(super) fn falsely_acked_position(&self) -> u64 {
        self.lying_fsyncs.iter().map(|(_, mark)| *mark).max().unwrap_or(0)
    }

    /// Records a lying fsync up to `mark`. Its data becomes durable at `at`, unless a power loss
    /// comes first.
    pub fn add_lying_fsync(&mut self, mark: u64, at: Time) {
        if mark > self.log_first_seq {
            self.lying_fsyncs.push((at, mark));
        }
    }

    /// Makes the data of lying fsyncs durable if their time has come.
    pub fn complete_lying_fsyncs(&mut self, now: Time) {
        let due =
            self.lying_fsyncs.iter().filter(|(at, _)| *at <= now).map(|(_, mark)| *mark).max();
        if let Some(mark) = due {
            self.make_durable_before(mark);
        }
    }

    /// The number of unsynced bytes that lying fsyncs have acknowledged as durable.
    pub fn falsely_acked_bytes(&self) -> u64 {
        let acked = self.falsely_acked_position().saturating_sub(self.log_first_seq) as usize;
        self.undo_log.iter().take(acked).map(UndoRecord::dirty_bytes).sum()
    }

    /// Fails an fsync up to `mark`. Its changes count as clean from now on, but the device keeps
    /// its previous contents.
    pub fn fail_fsync(&mut self, mark: u64, cause: DamageCause) -> RevealedDamage {
        let count =
            mark.saturating_sub(self.log_first_seq).min(self.undo_log.len() as u64) as usize;
        self.undo_unsynced_repairs();
        let failed: Vec<UndoRecord> = self.undo_log.drain(..count).collect();
        for undo in &failed {
            self.log_first_seq += 1;
            self.subtract_undo_from_totals(undo);
        }
        // The oldest contents must win, so the oldest change is applied last.
        for undo in failed.iter().rev() {
            if let Some((at, len, old)) = undo.overwritten_range() {
                self.add_latent_damage(
                    at,
                    len.min(self.len.saturating_sub(at)),
                    DeviceContents::Bytes(old),
                    cause,
                );
            }
        }
        // Changes made after the mark can still be fsynced, so their ranges are not damaged.
        let later_changes: Vec<_> =
            self.undo_log.iter().filter_map(UndoRecord::overwritten_range).collect();
        for (at, len, _) in later_changes {
            self.latent_damage.clear_range(at, at + len);
        }
        self.reveal_damage(DamageOnset::Now)
    }

    /// Reads past the page cache: where an fsync failed, the device still has the old contents.
    /// Other latent damage stays hidden, as if it occurred only when it becomes visible.
    pub fn read_direct(&mut self, at: u64, len: u64) -> Chunks {
        let cached = self.read(at, len);
        let unwritten = self.latent_damage.failed_fsync_ranges(at, at + cached.len());
        if unwritten.is_empty() {
            return cached;
        }
        let cached = cached.to_bytes();
        let mut stored = cached.to_vec();
        for latent in unwritten {
            let DeviceContents::Bytes(old) = latent.contents else { continue };
            stored[(latent.offset - at) as usize..][..latent.len as usize].fill(0);
            for (offset, part) in old {
                stored[(offset - at) as usize..][..part.len()].copy_from_slice(&part);
            }
        }
        // Bytes that the failed write would not have changed are durable, and the reader now knows
        // it.
        let equal = stored.iter().zip(&cached).take_while(|(a, b)| a == b).count();
        self.latent_damage.clear_failed_fsync_ranges(at, at + equal as u64);
        stored.into()
    }

    /// Drops the last `count` changes on their way to the device (lost writes).
    pub fn lose_last_changes(&mut self, count: usize, cause: DamageCause) {
        let from = self.undo_log.len() - count.min(self.undo_log.len());
        let lost: Vec<_> =
            self.undo_log.range(from..).filter_map(UndoRecord::overwritten_range).collect();
        for (at, len, old) in lost {
            self.add_latent_damage(at, len, DeviceContents::Bytes(old), cause);
        }
    }

    /// The offset and length of the last change, if it is an unsynced write.
    pub fn last_unsynced_write(&self) -> Option<(u64, u64)> {
        self.undo_log.back().and_then(UndoRecord::overwritten_range).map(|(at, len, _)| (at, len))
    }

    /// Records latent damage for a range.
    pub fn add_latent_damage(
        &mut self,
        offset: u64,
        len: u64,
        contents: DeviceContents,
        cause: DamageCause,
    ) {
        self.latent_damage.insert(LatentDamageRange { offset, len, contents, cause });
    }

    /// The length of the prefix in which corruption is detectable by checksums. This is all durable
    /// data or, with `spare_end`, only data that was followed by several later fsyncs.
    pub fn detectable_prefix_len(&self, spare_end: bool) -> u64 {
        let sealed = if spare_end { self.recent_synced_lens[0] } else { u64::MAX };
        sealed.min(self.durable_len()).min(self.len)
    }

    /// The plan entry that made part of this range unreadable, if any.
    pub fn fault_making_unreadable(&self, from: u64, to: u64) -> Option<usize> {
        self.unreadable_ranges.iter().find(|(a, b, _)| *a < to && from < *b).map(|bad| bad.2)
    }

    /// Applies the latent damage that becomes visible by `onset`, as the cached pages are dropped.
    pub fn reveal_damage(&mut self, onset: DamageOnset) -> RevealedDamage {
        let mut out = RevealedDamage::default();
        if self.latent_damage.is_empty() {
            return out;
        }
        for LatentDamageRange { offset, len, contents, cause } in
            self.latent_damage.take_visible(onset)
        {
            let end = (offset + len).min(self.len);
            if offset >= end {
                continue;
            }
            match contents {
                DeviceContents::Unreadable => {
                    self.unreadable_ranges.push((offset, end, cause.line))
                }
                DeviceContents::Bytes(bytes) => {
                    self.data.remove_range(offset, end);
                    self.data.insert_all(clip_extents(&bytes, offset, end));
                }
            }
            out.has_detectable_damage |= cause.counts == DamageKind::Damaged;
            out.has_silent_loss |= cause.counts == DamageKind::Forgot;
            if cause.counts != DamageKind::Told {
                out.causing_plan_entries.push(cause.line);
                self.corrupt_ranges.push(CorruptRange {
                    start_offset: offset,
                    end_offset: end,
                    overwritten_at_change: None,
                });
            }
        }
        out
    }

    /// Tears sectors of the unsynced changes that survived a power loss.
    pub(super) fn tear_unsynced_sectors(&mut self, tear: Option<&mut SectorTearing<'_>>) {
        let Some(tear) = tear else { return };
        let changes: Vec<_> =
            self.undo_log.iter().filter_map(UndoRecord::overwritten_range).collect();
        let mut numbers: Vec<u64> = changes
            .iter()
            .flat_map(|(at, len, _)| at / tear.sector_bytes..=(at + len - 1) / tear.sector_bytes)
            .collect();
        numbers.sort_unstable();
        numbers.dedup();
        for number in numbers {
            let outcome = (tear.outcome_of)(number);
            let from = number * tear.sector_bytes;
            let to = (number + 1) * tear.sector_bytes;
            let to = to.min(self.len);
            for (at, len, old) in changes.iter().rev() {
                let a = from.max(*at);
                let b = to.min(at + len);
                match outcome {
                    SectorOutcome::There => {}
                    _ if a >= b => {}
                    SectorOutcome::Missing => {
                        self.data.remove_range(a, b);
                        self.data.insert_all(clip_extents(old, a, b));
                    }
                    SectorOutcome::Garbage(seed) => {
                        self.data.remove_range(a, b);
                        self.data.insert(a, garbage_bytes(seed, b - a));
                    }
                }
            }
        }
    }

    /// Returns the contents of the range with some bits flipped.
    pub fn read_with_flipped_bits(&self, at: u64, len: u64, seed: u64) -> ExtentList {
        vec![(at, flip_bits(&self.read(at, len).to_bytes(), seed))]
    }

    /// Converts the first `len` bytes of a rope to extents that start at `at`.
    pub fn chunks_to_extents(at: u64, chunks: &Chunks, len: u64) -> ExtentList {
        let mut out = ExtentList::new();
        let mut offset = at;
        for part in chunks.parts() {
            out.push((offset, part.clone()));
            offset += part.len() as u64;
        }
        clip_extents(&out, at, at + len)
    }
}

impl UndoRecord {
    /// Shortens the record of a write to its first `len` bytes.
    pub(super) fn shortened_to(self, len: u64) -> UndoRecord {
        match self {
            UndoRecord::Append { offset, .. } => UndoRecord::Append { offset, len },
            UndoRecord::Overwrite(mut o) => {
                (o.old_extents, o.len) =
                    (clip_extents(&o.old_extents, o.offset, o.offset + len), len);
                UndoRecord::Overwrite(o)
            }
            UndoRecord::Resize(resize) => UndoRecord::Resize(resize),
        }
    }

    /// The offset, length and previous contents of a write, or `None` for a change of length.
    fn overwritten_range(&self) -> Option<(u64, u64, ExtentList)> {
        match self {
            UndoRecord::Append { offset, len } => Some((*offset, *len, ExtentList::new())),
            UndoRecord::Overwrite(o) => Some((o.offset, o.len, o.old_extents.clone())),
            UndoRecord::Resize(_) => None,
        }
    }
}
