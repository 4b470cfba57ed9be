//! What disk faults do to files: failed fsyncs, and data that is corrupt or unreadable.
//!
//! Source: Rebello et al., USENIX ATC 2020; Documentation/core-api/errseq.rst in Linux.

use std::ops::Range;

use host::Chunks;

use super::FileSystem;
use crate::contents::{Contents, PAGE_BYTES};
use crate::extents::ExtentList;
use crate::inode::{InodeNumber, Timestamp};
use crate::latent::{
    DamageCause, DamageKind, DamageOnset, DeviceContents, LatentDamage, LatentDamageRange,
    clip_extents, flip_bits,
};
use crate::operation::{Operation, OperationId, Write, WriteKind};
use crate::ordering::Group;
use crate::persistence::{SyncRequest, SyncScope};
use crate::ranges::{RangeSet, round_out};
use crate::recording::Step;

/// In place of an inode, selects the write errors of all files. No file has this number.
pub const SUPERBLOCK: InodeNumber = 1;

/// The number of a file's write errors that an open file description has reported.
#[derive(Clone, Copy, Debug, Default)]
pub struct ErrorCursor(u64);

#[derive(Clone, Debug, Default)]
pub(super) struct FileDamage {
    latent: LatentDamage,
    /// The ranges that cannot be read, each with the plan entry that caused it.
    unreadable: Vec<(RangeSet, usize)>,
    /// The ranges in which reads return something other than what was written.
    corrupt: RangeSet,
    /// The corrupt ranges that were replaced, each with the operation that did it. Until that is
    /// durable, a power loss may bring the corruption back.
    repairs: Vec<(OperationId, RangeSet)>,
    /// The bytes that count as clean although a failed fsync did not write them.
    pub(super) unwritten: RangeSet,
    /// The ranges that faults have changed in the cache, until [`FileSystem::take_replaced`].
    replaced: RangeSet,
    error_count: u64,
    /// Whether no description has reported the last error yet.
    has_unreported_error: bool,
}

impl FileDamage {
    /// `first_pending` is the file's oldest change that was not durable.
    pub(super) fn after_power_loss(&self, first_pending: Option<OperationId>) -> FileDamage {
        let mut damage = self.clone();
        damage.undo_repairs_from(first_pending);
        let FileDamage { latent, unreadable, corrupt, .. } = damage;
        FileDamage { latent, unreadable, corrupt, ..FileDamage::default() }
    }

    fn undo_repairs_from(&mut self, first: Option<OperationId>) {
        for (id, ranges) in self.repairs.drain(..) {
            self.corrupt.extend(ranges.iter().filter(|_| first.is_some_and(|first| first <= id)));
        }
    }

    /// Whether a sync of the file has ever failed.
    pub(super) fn has_had_errors(&self) -> bool {
        self.error_count > 0
    }
}

/// Failed fsyncs.
impl FileSystem {
    /// Completes a sync of a file with an error. Its pages count as clean, but are not on the
    /// disk. With `reverts`, the cache also loses them. Returns the bytes that were not written.
    /// The changes to a directory stay pending.
    pub fn fail_sync(&mut self, request: &SyncRequest, reverts: bool) -> RangeSet {
        let SyncScope::Data { inode, range, .. } = &request.scope else {
            request.scope.inode().into_iter().for_each(|inode| self.add_write_error(inode));
            return RangeSet::default();
        };
        let pages = round_out(range, PAGE_BYTES);
        self.record(|_| Step::SyncFailed { inode: *inode, pages: pages.clone(), end: request.end });
        self.add_write_error(*inode);
        let Some(persistence) = &mut self.persistence else { return RangeSet::default() };
        let damage = self.damage.entry(*inode).or_default();
        damage.undo_repairs_from(persistence.first_pending_change(*inode));
        let mut failed = persistence.fail_sync(*inode, pages, request.end);
        // Later changes have replaced some of those bytes.
        persistence.dirty_ranges(*inode).iter().for_each(|rewritten| failed.remove(rewritten));
        let layout = persistence.metadata.members(&Group::Layout(*inode), request.end..u64::MAX);
        layout.filter_map(|it| it.discarded_range()).for_each(|range| failed.remove(range));
        failed.remove(self.cached.get(*inode).map_or(0, |file| file.size())..u64::MAX);
        if !reverts {
            damage.unwritten.extend(failed.iter());
            return failed;
        }
        self.revert(*inode, &failed);
        failed
    }

    /// Drops the clean pages within `range` from the cache. That shows only where a sync has failed.
    pub fn evict(&mut self, inode: InodeNumber, range: Range<u64>) {
        let Some((damage, persistence)) =
            self.damage.get_mut(&inode).zip(self.persistence.as_ref())
        else {
            return;
        };
        let pages = range.start.next_multiple_of(PAGE_BYTES)..range.end / PAGE_BYTES * PAGE_BYTES;
        let mut lost: RangeSet =
            damage.unwritten.within(pages.start..pages.end.max(pages.start)).collect();
        let dirty = persistence.dirty_ranges(inode);
        dirty.iter().for_each(|range| lost.remove(round_out(&range, PAGE_BYTES)));
        lost.iter().for_each(|range| damage.unwritten.remove(range));
        self.revert(inode, &lost);
    }

    /// Gives the cache what the device has in `ranges`.
    fn revert(&mut self, inode: InodeNumber, ranges: &RangeSet) {
        self.damage.entry(inode).or_default().replaced.extend(ranges.iter());
        for range in ranges.iter() {
            let old = self.durable_extents(inode, range.clone());
            self.cached.modify(inode, |file| {
                file.contents_mut()
                    .into_iter()
                    .for_each(|it| it.replace(range.clone(), old.clone()));
            });
        }
    }

    /// Records an error that every open description of the file reports once, and `syncfs` too.
    pub fn add_write_error(&mut self, inode: InodeNumber) {
        self.damage_count += 1;
        for inode in [inode, SUPERBLOCK] {
            let damage = self.damage.entry(inode).or_default();
            damage.error_count += 1;
            damage.has_unreported_error = true;
        }
    }

    /// The bytes of a file that count as clean although the device has other data.
    pub fn stale_on_device(&self, inode: InodeNumber) -> RangeSet {
        let damage = self.damage.get(&inode).into_iter();
        damage.flat_map(|it| it.unwritten.iter().chain(it.latent.ranges())).collect()
    }

    /// A number that increases whenever [`FileSystem::stale_on_device`] may have grown for any file.
    pub fn damage_count(&self) -> u64 {
        self.damage_count
    }

    /// The cursor of a new description. It gets only an error that no other one has reported.
    pub fn error_cursor(&self, inode: InodeNumber) -> ErrorCursor {
        let seen =
            |damage: &FileDamage| damage.error_count - u64::from(damage.has_unreported_error);
        ErrorCursor(self.damage.get(&inode).map_or(0, seen))
    }

    /// Returns whether the file has had a write error since `cursor`, and advances that.
    pub fn take_write_error(&mut self, inode: InodeNumber, cursor: &mut ErrorCursor) -> bool {
        let Some(damage) = self.damage.get_mut(&inode) else { return false };
        damage.has_unreported_error = false;
        std::mem::replace(&mut cursor.0, damage.error_count) != damage.error_count
    }

    /// Reads past the cache, as `O_DIRECT` does. This shows what failed fsyncs did not write.
    pub fn read_direct(&self, inode: InodeNumber, range: Range<u64>) -> Chunks {
        let Some(damage) = self.damage.get(&inode) else { return self.contents(inode).read(range) };
        let mut contents = self.contents(inode).clone();
        for pages in damage.unwritten.within(range.clone()) {
            contents.replace(pages.clone(), self.durable_extents(inode, pages));
        }
        contents.read(range)
    }
}

/// Corruption.
impl FileSystem {
    /// The data that the disk has inside `range`.
    pub fn durable_extents(&self, inode: InodeNumber, range: Range<u64>) -> ExtentList {
        let contents = self.durable().get(inode).and_then(|file| file.contents());
        contents.map_or_else(Vec::new, |contents| contents.extents(range).collect())
    }

    /// Records that the disk has `contents` in `range`. Reads see that after
    /// [`FileSystem::reveal_damage`].
    pub fn add_damage(
        &mut self,
        inode: InodeNumber,
        range: Range<u64>,
        contents: DeviceContents,
        cause: DamageCause,
    ) {
        self.damage_count += 1;
        let len = range.end - range.start;
        let latent = LatentDamageRange { offset: range.start, len, contents, cause };
        self.damage.entry(inode).or_default().latent.insert(latent);
    }

    /// Keeps the last write to `range` from reaching the disk. Earlier writes still do.
    pub fn lose_write(&mut self, inode: InodeNumber, range: Range<u64>, cause: DamageCause) {
        let Some(persistence) = &self.persistence else { return };
        let mut earlier: Vec<&Operation> = persistence.writes.to(inode, OperationId::MAX).collect();
        let mut uncovered = RangeSet::from_iter([range.clone()]);
        while let Some(write) =
            earlier.pop_if(|_| !uncovered.is_empty()).and_then(Operation::as_write)
        {
            uncovered.remove(write.span());
        }
        earlier.extend(persistence.metadata.members(&Group::Discards(inode), 0..OperationId::MAX));
        earlier.sort_by_key(|operation| operation.id);
        let mut old = Contents::default();
        self.durable_extents(inode, range.clone())
            .into_iter()
            .for_each(|(at, data)| old.write(at, data));
        for operation in earlier {
            operation.discarded_range().iter().for_each(|discarded| old.punch_hole(discarded));
            let data =
                operation.as_write().map(|it| clip_extents(&it.data, range.start, range.end));
            data.into_iter().flatten().for_each(|(at, data)| old.write(at, data));
        }
        let old = DeviceContents::Bytes(old.extents(range.clone()).collect());
        self.add_damage(inode, range, old, cause);
    }

    /// Flips the bits of `range` that `flip_seed` selects, or without it makes the range unreadable.
    pub fn corrupt(
        &mut self,
        inode: InodeNumber,
        range: Range<u64>,
        flip_seed: Option<u64>,
        cause: DamageCause,
    ) {
        let contents = flip_seed.map_or(DeviceContents::Unreadable, |seed| {
            let flipped = flip_bits(&self.contents(inode).read(range.clone()).to_bytes(), seed);
            DeviceContents::Bytes(vec![(range.start, flipped)])
        });
        self.add_damage(inode, range, contents, cause);
    }

    /// Drops the cached pages whose damage becomes visible by `onset`. Returns a cause for each
    /// range.
    pub fn reveal_damage(&mut self, onset: DamageOnset) -> Vec<DamageCause> {
        let mut revealed = Vec::new();
        // A deleted file keeps its damage, because a power loss may bring it back.
        let existing =
            self.damage.iter_mut().filter(|(inode, _)| self.cached.get(**inode).is_some());
        for (inode, damage) in existing {
            revealed.extend(damage.latent.take_visible(onset).into_iter().map(|it| (*inode, it)));
        }
        let mut causes = Vec::new();
        for (inode, LatentDamageRange { offset, len, contents, cause }) in revealed {
            let size = self.cached.get(inode).map_or(0, |file| file.size());
            let range = offset..size.min(offset + len);
            if range.is_empty() {
                continue;
            }
            let damage = self.damage.entry(inode).or_default();
            damage.corrupt.extend((cause.counts != DamageKind::Told).then(|| range.clone()));
            match contents {
                DeviceContents::Unreadable => {
                    damage.unreadable.push((RangeSet::from_iter([range]), cause.line));
                }
                DeviceContents::Bytes(data) => self.replace_everywhere(inode, range, &data),
            }
            causes.push(cause);
        }
        causes
    }

    /// Replaces the data in `range` by `data` and zeroes: in the cache, on the disk and in between.
    pub fn replace_everywhere(&mut self, inode: InodeNumber, range: Range<u64>, data: &ExtentList) {
        self.damage.entry(inode).or_default().replaced.insert(range.clone());
        let data = clip_extents(data, range.start, range.end);
        let durable = self.persistence.as_mut().map(|persistence| &mut persistence.durable);
        for tree in durable.into_iter().chain([&mut self.cached]) {
            tree.modify(inode, |file| {
                file.contents_mut()
                    .into_iter()
                    .for_each(|it| it.replace(range.clone(), data.clone()));
            });
        }
        let contents = self.cached.get(inode).and_then(|file| file.contents());
        let Some((persistence, contents)) = self.persistence.as_mut().zip(contents) else { return };
        for Write { data: pending, .. } in persistence.writes.to_mut(inode, OperationId::MAX) {
            let inside = clip_extents(pending, range.start, range.end).into_iter();
            let inside =
                inside.map(|(at, old)| (at, contents.read(at..at + old.len() as u64).to_bytes()));
            let before = clip_extents(pending, 0, range.start).into_iter();
            *pending =
                before.chain(inside).chain(clip_extents(pending, range.end, u64::MAX)).collect();
        }
    }

    /// The ranges of a file that faults have changed in the cache since the last call.
    pub fn take_replaced(&mut self, inode: InodeNumber) -> RangeSet {
        self.damage.get_mut(&inode).map(|it| std::mem::take(&mut it.replaced)).unwrap_or_default()
    }

    /// The plan entry that made a part of `range` unreadable.
    pub fn unreadable_cause(&self, inode: InodeNumber, range: Range<u64>) -> Option<usize> {
        let mut unreadable = self.damage.get(&inode)?.unreadable.iter();
        unreadable.find(|(bad, _)| bad.overlaps(range.clone())).map(|(_, plan_entry)| *plan_entry)
    }

    /// Whether a fault has corrupted a part of `range`. Only under the strict model does an
    /// overwrite change the answer, because a program may write back what it has read unchecked.
    pub fn was_corrupted(&self, inode: InodeNumber, range: Range<u64>) -> bool {
        self.damage.get(&inode).is_some_and(|damage| damage.corrupt.overlaps(range))
    }

    /// Forgets the damage in a range that the next operation replaces.
    pub(super) fn forget_damage(&mut self, inode: InodeNumber, range: Range<u64>) {
        let is_strict = self.model().is_strict();
        let Some(damage) = self.damage.get_mut(&inode) else { return };
        damage.latent.clear_range(range.start, range.end);
        damage.unreadable.iter_mut().for_each(|(bad, _)| bad.remove(range.clone()));
        damage.unwritten.remove(range.clone());
        if is_strict && damage.corrupt.overlaps(range.clone()) {
            damage
                .repairs
                .push((self.next_operation, damage.corrupt.within(range.clone()).collect()));
            damage.corrupt.remove(range);
        }
    }

    /// Prepares for a write to `range`. On Linux it dirties whole pages, so it also brings back the
    /// data of a failed fsync that shares a page with it.
    pub(super) fn repair(&mut self, inode: InodeNumber, range: &Range<u64>, now: Timestamp) {
        let is_strict = self.model().is_strict();
        let Some(damage) = self.damage.get_mut(&inode) else { return };
        if !is_strict {
            let pages = round_out(range, PAGE_BYTES);
            let dirtied: Vec<Range<u64>> = damage.unwritten.within(pages.clone()).collect();
            damage.unwritten.remove(pages);
            for part in dirtied {
                let data = vec![(part.start, self.contents(inode).read(part).to_bytes())];
                self.perform_write(inode, Write { kind: WriteKind::Fill, data }, now);
            }
        }
        self.forget_damage(inode, range.clone());
    }
}
