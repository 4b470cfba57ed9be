//! What a node or a program may take for durable. That is more than the disk has, if the device has
//! acknowledged syncs without doing them.

use super::FileSystem;
use crate::inode::{Inode, InodeNumber};
use crate::loss::Loss;
use crate::operation::{Operation, OperationId};
use crate::ordering::Group;
use crate::persistence::{SyncRequest, SyncScope};
use crate::sampling::LossSummary;

/// How many fsyncs must have extended a file, including the one that covered a byte, before damage
/// to that byte cannot be mistaken for a torn write at the end.
const FSYNCS_TO_RULE_OUT_TEAR: usize = 4;

/// A sync that the device has acknowledged without doing it.
#[derive(Clone, Debug)]
pub(super) struct FakedSync {
    request: SyncRequest,
    durable_at_ns: u64,
    /// Whether it returned success to a caller.
    was_reported: bool,
}

/// The sizes after the last fsyncs that extended a file, oldest first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SyncedSizes([u64; FSYNCS_TO_RULE_OUT_TEAR]);

impl SyncedSizes {
    pub(super) fn limited_to(self, size: u64) -> SyncedSizes {
        SyncedSizes(self.0.map(|earlier| earlier.min(size)))
    }
}

/// Faked syncs.
impl FileSystem {
    /// Records a sync that takes effect only at `durable_at_ns`.
    pub fn fake_sync(&mut self, request: SyncRequest, durable_at_ns: u64, was_reported: bool) {
        self.faked_syncs.push(FakedSync { request, durable_at_ns, was_reported });
    }

    /// Really does the faked syncs that are due at `now_ns`.
    pub fn complete_faked_syncs(&mut self, now_ns: u64) {
        let due: Vec<_> =
            self.faked_syncs.extract_if(.., |it| it.durable_at_ns <= now_ns).collect();
        due.iter().for_each(|faked| self.complete_sync(&faked.request));
    }

    /// Really does all faked syncs, except that directory operations stay pending.
    pub fn complete_faked_syncs_without_names(&mut self) {
        let all: Vec<_> = self.faked_syncs.iter().map(|it| it.request.without_names()).collect();
        all.iter().for_each(|request| self.complete_sync(request));
    }

    /// Whether `loss` drops something that a faked sync has reported as durable.
    pub fn loses_synced_data(&self, loss: &Loss) -> bool {
        let mut reported = self.faked_syncs.iter().filter(|faked| faked.was_reported).peekable();
        let Some(persistence) = self.persistence().filter(|_| reported.peek().is_some()) else {
            return false;
        };
        let mut honest = persistence.clone();
        reported.for_each(|faked| honest.sync(&faked.request));
        let lost = |LossSummary { names, files }| -> u64 {
            files.into_values().chain([names]).map(|it| it.pending.saturating_sub(it.kept)).sum()
        };
        lost(honest.summarise(loss)) < lost(persistence.summarise(loss))
    }

    /// The first operation after those that the reported faked syncs with a matching scope cover.
    fn faked_until(&self, covers: impl Fn(&SyncScope) -> bool) -> OperationId {
        let mut reported = self.faked_syncs.iter().rev().filter(|faked| faked.was_reported);
        reported.find(|faked| covers(&faked.request.scope)).map_or(0, |faked| faked.request.end)
    }
}

/// Durable prefixes.
impl FileSystem {
    /// The length of the prefix of a file that any power loss would leave unchanged, if faked syncs
    /// were real. It is zero if the file's path is not durable.
    pub fn acknowledged_len(&self, inode: InodeNumber) -> u64 {
        let data_end = self
            .faked_until(|scope| *scope == SyncScope::Everything || scope.inode() == Some(inode));
        let names_end = self.faked_until(|scope| {
            !matches!(scope, SyncScope::Data { .. }) || self.model().fsync_persists_names()
        });
        let len = self.len_before_pending(inode, data_end, names_end);
        // A failed fsync on Linux drops an append together with its size.
        if data_end == 0 { len.min(self.durable()[inode].size()) } else { len }
    }

    /// Whether any power loss would leave all of a non-empty file unchanged, including its size, if
    /// faked syncs were real.
    pub fn is_acknowledged(&self, inode: InodeNumber) -> bool {
        let size = self.tree()[inode].size();
        self.acknowledged_len(inode) >= size.max(1)
            && (self.faked_until(|_| true) > 0 || self.durable()[inode].size() == size)
    }

    /// Whether a power loss could leave a file of this name. After a faked sync, its owner cannot know
    /// that a deletion is pending, so only the current names count.
    pub fn may_survive(&self, name: &str) -> bool {
        self.tree().find_by_name(name).is_some()
            || (self.faked_until(|_| true) == 0 && self.durable().find_by_name(name).is_some())
    }

    /// The length of the prefix that no pending operation or failed fsync affects. It ignores the
    /// file's changes before `data_end`, and the directory operations before `names_end`.
    pub(super) fn len_before_pending(
        &self,
        inode: InodeNumber,
        data_end: OperationId,
        names_end: OperationId,
    ) -> u64 {
        let mut len = self.cached[inode].size();
        let Some(persistence) = &self.persistence else { return len };
        if persistence.has_pending_metadata() {
            let pending = |group, start| persistence.metadata.members(&group, start..u64::MAX);
            let has_pending_path = if persistence.model.is_strict() {
                pending(Group::NamesOf(inode), names_end).next().is_some()
            } else {
                let mut path = self.cached.ancestry(inode);
                path.any(|name| pending(Group::Entry(name.clone()), names_end).next().is_some())
            };
            if has_pending_path {
                return 0;
            }
            if persistence.metadata.has_layout_changes() {
                len = pending(Group::Layout(inode), data_end)
                    .map(Operation::untouched_len)
                    .fold(len, u64::min);
            }
        }
        let unwritten = self.damage.get(&inode).and_then(|it| it.unwritten.iter().next());
        let first_dirty = persistence.writes.lowest_offset(inode, data_end);
        unwritten.map(|range| range.start).into_iter().chain(first_dirty).fold(len, u64::min)
    }

    /// Records that a caller's fsync of a file has returned.
    pub fn note_fsync(&mut self, inode: InodeNumber) {
        let Some(persistence) = &self.persistence else { return };
        let Some(mut size) = persistence.durable.get(inode).map(Inode::size) else { return };
        if persistence.metadata.has_layout_changes() {
            size = size.min(self.cached.get(inode).map_or(0, Inode::size));
        }
        let SyncedSizes(sizes) = self.synced_sizes.entry(inode).or_default();
        if size > sizes[FSYNCS_TO_RULE_OUT_TEAR - 1] {
            sizes.copy_within(1.., 0);
            sizes[FSYNCS_TO_RULE_OUT_TEAR - 1] = size;
        }
    }

    /// The length of the prefix of a file in which recovery can tell corruption from a torn write:
    /// all durable data or, with `excludes_tail`, only data that several later fsyncs followed.
    pub fn corruptible_len(&self, inode: InodeNumber, excludes_tail: bool) -> u64 {
        let sealed = self.synced_sizes.get(&inode).map_or(0, |sizes| sizes.0[0]);
        self.acknowledged_len(inode).min(if excludes_tail { sealed } else { u64::MAX })
    }
}
