//! What is on the disk, what is on its way there, and what each kind of sync moves from the one to
//! the other.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::contents::PAGE_BYTES;
use crate::inode::{Dentry, Inode, InodeNumber};
use crate::operation::{Change, Operation, OperationId, WriteKind};
use crate::ordering::{Group, PersistenceModel};
use crate::pending_metadata::PendingMetadata;
use crate::pending_writes::PendingWrites;
use crate::ranges::{RangeSet, round_out};
use crate::tree::Tree;

/// What a sync is asked to make durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncScope {
    /// The pages of a file that overlap `range`, and the metadata that is needed to read them.
    Data {
        /// The file.
        inode: InodeNumber,
        /// A range of bytes.
        range: Range<u64>,
        /// Whether the rest of the inode is included, as with `fsync` and `O_SYNC`.
        with_attributes: bool,
    },
    /// The entries of a directory.
    Directory(InodeNumber),
    /// All metadata, as in a periodic journal commit.
    Metadata,
    /// Everything, as with `sync`.
    Everything,
}

impl SyncScope {
    /// The scope of `fsync` on a regular file.
    pub fn fsync(inode: InodeNumber) -> SyncScope {
        SyncScope::Data { inode, range: 0..u64::MAX, with_attributes: true }
    }

    /// The scope of `fdatasync` on a regular file, and of its write-back.
    pub fn fdatasync(inode: InodeNumber) -> SyncScope {
        SyncScope::Data { inode, range: 0..u64::MAX, with_attributes: false }
    }

    /// The file or directory, if there is one.
    pub fn inode(&self) -> Option<InodeNumber> {
        match self {
            SyncScope::Data { inode, .. } | SyncScope::Directory(inode) => Some(*inode),
            SyncScope::Metadata | SyncScope::Everything => None,
        }
    }
}

/// A sync that has begun. It covers only operations that were made before.
#[derive(Clone, Debug)]
pub struct SyncRequest {
    /// What the sync covers.
    pub scope: SyncScope,
    /// The first operation that is not covered.
    pub(crate) end: OperationId,
    /// The directories above the inode.
    pub(crate) ancestors: Vec<InodeNumber>,
    /// Whether directory operations are left pending.
    pub(crate) omits_names: bool,
    /// Limits the sync of a directory to this entry, and to what the crash model persists before it.
    pub(crate) only_entry: Option<Dentry>,
}

impl SyncRequest {
    /// The same sync, if it had begun when `end` was the next operation.
    pub fn begun_before(self, end: OperationId) -> SyncRequest {
        SyncRequest { end, ..self }
    }

    /// The same sync on a faulty disk that leaves directory operations pending.
    pub fn without_names(&self) -> SyncRequest {
        SyncRequest { omits_names: true, ..self.clone() }
    }
}

/// The durable state of a file system, and the operations that are pending.
#[derive(Clone, Debug)]
pub struct Persistence {
    pub(crate) model: PersistenceModel,
    /// It also has the inodes that only pending operations name.
    pub(crate) durable: Tree,
    pub(crate) writes: PendingWrites,
    pub(crate) metadata: PendingMetadata,
    /// The inodes that programs can no longer reach, but that a power loss might bring back.
    deleted: BTreeSet<InodeNumber>,
    /// The newest [`Change::StartWriteback`] of each file. The periodic commit makes the data
    /// before it durable. One that a sync forces may come before the I/O has completed.
    in_writeback: BTreeMap<InodeNumber, OperationId>,
    /// The first operation that no sync has followed.
    pub(crate) last_sync_end: OperationId,
}

impl Persistence {
    pub(crate) fn new(durable: Tree, model: PersistenceModel) -> Persistence {
        let deleted = BTreeSet::new();
        Persistence {
            model,
            durable,
            writes: PendingWrites::default(),
            metadata: PendingMetadata::default(),
            deleted,
            in_writeback: BTreeMap::new(),
            last_sync_end: 0,
        }
    }

    /// The crash model.
    pub fn model(&self) -> PersistenceModel {
        self.model
    }

    /// Whether a journal commit would make anything durable.
    pub fn has_pending_metadata(&self) -> bool {
        !self.metadata.is_empty() || !self.in_writeback.is_empty()
    }

    /// The files that have pending writes.
    pub fn dirty_files(&self) -> BTreeSet<InodeNumber> {
        self.writes.files().collect()
    }

    /// The bytes of a file that have pending writes.
    pub fn dirty_ranges(&self, inode: InodeNumber) -> RangeSet {
        let writes = self.writes.to(inode, OperationId::MAX).filter_map(Operation::as_write);
        writes.flat_map(|write| &write.data).map(|(at, data)| *at..at + data.len() as u64).collect()
    }

    /// The ranges of the pending writes to a file, oldest first.
    pub fn pending_writes_to(&self, inode: InodeNumber) -> Vec<Range<u64>> {
        let writes = self.writes.to(inode, OperationId::MAX).filter_map(Operation::as_write);
        writes.map(|write| write.span()).collect()
    }

    /// The oldest pending change to the data or the size of a file.
    pub(crate) fn first_pending_change(&self, inode: InodeNumber) -> Option<OperationId> {
        let write = self.writes.to(inode, OperationId::MAX).next();
        let layout = self.metadata.members(&Group::Layout(inode), 0..OperationId::MAX).next();
        write.into_iter().chain(layout).map(|operation| operation.id).min()
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.writes.len() + self.metadata.len()
    }

    /// The pending operations, oldest first.
    pub(crate) fn pending(&self) -> Vec<&Operation> {
        let mut all: Vec<&Operation> = self.writes.iter().chain(self.metadata.iter()).collect();
        all.sort_by_key(|operation| operation.id);
        all
    }

    /// Whether the size that an append sets can persist without its data, which leaves zeros.
    /// `meets_commit` says whether the journal is committed while the append is pending.
    ///
    /// ext4 journals the size immediately if it is in a block that the file has on the disk. Source:
    /// `ext4_da_should_update_i_disksize` in fs/ext4/inode.c.
    pub(crate) fn size_can_lead(&self, operation: &Operation, meets_commit: bool) -> bool {
        let append = operation.as_write().filter(|write| write.kind == WriteKind::Append);
        let Some(end) = append.map(|write| write.span().end) else { return false };
        let has_block = || {
            let contents = self.durable.get(operation.inode).and_then(Inode::contents);
            let mut resizes =
                self.metadata.members(&Group::Discards(operation.inode), 0..operation.id);
            contents.is_some_and(|it| it.written().covers(end - 1..end)) && resizes.next().is_none()
        };
        match self.model {
            PersistenceModel::Posix => true,
            PersistenceModel::Ext4 => meets_commit && has_block(),
            PersistenceModel::Strict | PersistenceModel::Btrfs => false,
        }
    }

    pub(crate) fn push(&mut self, operation: Operation) {
        if let Change::StartWriteback { .. } = operation.change {
            self.in_writeback.insert(operation.inode, operation.id);
        }
        if operation.as_write().is_some() {
            self.writes.push(operation);
        } else {
            self.metadata.insert(operation, &self.durable, self.model);
        }
    }

    /// Makes durable what `request` covers, and what that requires.
    pub(crate) fn sync(&mut self, request: &SyncRequest) {
        self.last_sync_end = self.last_sync_end.max(request.end);
        let written_back = self.finish_writeback(request);
        // The fsync of a log, which is by far the most frequent case.
        if let SyncScope::Data { inode, range: Range { start: 0, end: u64::MAX }, .. } =
            request.scope
            && (self.metadata.is_empty()
                || self.model.is_strict() && !self.metadata.has_layout_changes())
        {
            return self.writes.drain(inode, request.end, |write| self.durable.store(write));
        }
        let (mut batch, mut files) = self.take_covered(request);
        let affected: BTreeSet<InodeNumber> = batch.iter().flat_map(Operation::inodes).collect();
        if let SyncScope::Data { inode, range, .. } = &request.scope {
            // Btrfs ignores the range. Source: `btrfs_sync_file` in fs/btrfs/file.c.
            let is_btrfs = self.model == PersistenceModel::Btrfs;
            let pages = if is_btrfs { 0..u64::MAX } else { round_out(range, PAGE_BYTES) };
            batch.extend(self.writes.take(*inode, pages, request.end));
        }
        if request.scope == SyncScope::Everything {
            files = self.dirty_files().into_iter().map(|inode| (inode, request.end)).collect();
        }
        for (inode, end) in files.into_iter().chain(written_back) {
            batch.extend(self.writes.take(inode, 0..u64::MAX, end));
        }
        batch.sort_by_key(|operation| operation.id);
        batch.into_iter().for_each(|operation| self.make_durable(operation));
        affected.into_iter().for_each(|inode| self.purge_if_unreachable(inode));
    }

    /// Removes the files whose write-back `request` completes from `in_writeback`, and returns them.
    fn finish_writeback(&mut self, request: &SyncRequest) -> Vec<(InodeNumber, OperationId)> {
        let files = match request.scope {
            _ if self.in_writeback.is_empty() => return Vec::new(),
            SyncScope::Metadata | SyncScope::Everything => 0..=InodeNumber::MAX,
            SyncScope::Data { inode, range: Range { start: 0, end: u64::MAX }, .. } => {
                inode..=inode
            }
            SyncScope::Data { .. } | SyncScope::Directory(_) => return Vec::new(),
        };
        self.in_writeback.extract_if(files, |_, started| *started < request.end).collect()
    }

    /// Removes the metadata operations that `request` covers, and returns them. Also returns the
    /// files whose writes those require, each with the first operation that is not required.
    fn take_covered(
        &mut self,
        request: &SyncRequest,
    ) -> (Vec<Operation>, BTreeMap<InodeNumber, OperationId>) {
        let mut needed: Vec<(Group, OperationId)> =
            self.groups_to_sync(request).into_iter().map(|group| (group, request.end)).collect();
        let mut covered_until = BTreeMap::new();
        let mut taken = Vec::new();
        while let Some((group, end)) = needed.pop() {
            let until = covered_until.entry(group.clone()).or_insert(0);
            let start = std::mem::replace(until, end.max(*until));
            let members = self.metadata.members(&group, start..end.max(start));
            let members =
                members.filter(|it| !request.omits_names || it.entry_updates().is_empty());
            for id in members.map(|operation| operation.id).collect::<Vec<_>>() {
                let operation = self.metadata.remove(id);
                let required = self.model.requirements(&operation, &self.durable);
                needed.extend(required.into_iter().map(|group| (group, id)));
                taken.push(operation);
            }
        }
        let file =
            |(group, end)| if let Group::Data(inode) = group { Some((inode, end)) } else { None };
        (taken, covered_until.into_iter().filter_map(file).collect())
    }

    /// The metadata that `request` asks for.
    fn groups_to_sync(&self, request: &SyncRequest) -> BTreeSet<Group> {
        if let Some(dentry) = request.only_entry.as_ref().filter(|_| !self.model.is_strict()) {
            return [Group::Entry(dentry.clone())].into();
        }
        let (inode, mut groups) = match request.scope {
            SyncScope::Metadata | SyncScope::Everything => return [Group::Metadata].into(),
            SyncScope::Directory(inode) => {
                // POSIX promises nothing about the new name, and a rename persists as a whole.
                let is_posix = self.model == PersistenceModel::Posix;
                let entries =
                    if is_posix { Group::EntriesKeptIn(inode) } else { Group::EntriesIn(inode) };
                (inode, BTreeSet::from([entries, Group::Attributes(inode)]))
            }
            SyncScope::Data { inode, with_attributes, .. } => {
                let attributes = with_attributes.then_some(Group::Attributes(inode));
                (inode, attributes.into_iter().chain([Group::Layout(inode)]).collect())
            }
        };
        match self.model {
            PersistenceModel::Ext4 if self.commits_journal(request, inode) => {
                groups.insert(Group::Metadata);
            }
            PersistenceModel::Btrfs => {
                groups
                    .extend(request.ancestors.iter().chain([&inode]).copied().map(Group::NamesOf));
            }
            PersistenceModel::Strict | PersistenceModel::Ext4 | PersistenceModel::Posix => {}
        }
        groups
    }

    /// Whether ext4 commits its whole journal for a sync of `inode`. It does for a directory, and
    /// if the journal has a change to the file; for `fdatasync`, one that is needed to read the data.
    /// Source: `ext4_fsync_journal` in fs/ext4/fsync.c.
    fn commits_journal(&self, request: &SyncRequest, inode: InodeNumber) -> bool {
        let SyncScope::Data { range, with_attributes, .. } = &request.scope else { return true };
        let pages = round_out(range, PAGE_BYTES);
        let needs_commit = |operation: &Operation| match &operation.change {
            _ if *with_attributes => true,
            Change::Write(write) => {
                write.kind != WriteKind::Overwrite && write.ranges().overlaps(pages.clone())
            }
            change => matches!(
                change,
                Change::Create(_)
                    | Change::Resize { .. }
                    | Change::Allocate(_)
                    | Change::PunchHole(_)
            ),
        };
        let metadata = self.metadata.changes_to(inode, request.end);
        self.has_pending_metadata()
            && self.writes.to(inode, request.end).chain(metadata).any(needs_commit)
    }

    /// Drops the writes to a file that a failed sync covers, and returns their ranges.
    pub(crate) fn fail_sync(
        &mut self,
        inode: InodeNumber,
        pages: Range<u64>,
        end: OperationId,
    ) -> RangeSet {
        let mut failed = self.writes.take(inode, pages, end);
        let ranges = failed.iter().filter_map(Operation::as_write).map(|it| it.span()).collect();
        if self.model.is_strict() {
            // The size persists without the data, so the file has zeros or old data in its place.
            let resizes = self.metadata.members(&Group::Layout(inode), 0..end);
            let resizes: Vec<OperationId> = resizes.map(|operation| operation.id).collect();
            failed.extend(resizes.into_iter().map(|id| self.metadata.remove(id)));
            failed.sort_by_key(|operation| operation.id);
            for mut operation in failed {
                let from = self.durable.get(inode).map_or(0, |file| file.size());
                if let Some(write) = operation.as_write() {
                    operation.change = Change::Resize { from, to: from.max(write.span().end) };
                }
                self.durable.apply(&operation);
            }
        }
        ranges
    }

    /// Applies an operation to the durable tree, and adapts the earlier writes that it overtakes.
    fn make_durable(&mut self, mut operation: Operation) {
        let Operation { inode, id, .. } = operation;
        // A synced page must be readable, even if the append that made room for it is not synced.
        if let Change::Write(write) = &mut operation.change {
            write.kind = WriteKind::Fill;
        }
        // An append inside a later hole still extends the file.
        if let Change::PunchHole(range) = &operation.change {
            let overtaken = self.writes.take(inode, range.clone(), id);
            overtaken.into_iter().for_each(|write| self.make_durable(write));
        }
        let size_of = |tree: &Tree| tree.get(inode).map_or(0, |file| file.size());
        let old_size = size_of(&self.durable);
        self.durable.apply(&operation);
        if let Some(range) = operation.discarded_range() {
            self.writes.take(inode, range, id);
        }
        let size = size_of(&self.durable);
        if size <= old_size {
            return;
        }
        for earlier in self.writes.to_mut(inode, id) {
            if earlier.kind == WriteKind::Append && earlier.span().start < size {
                earlier.kind = WriteKind::Fill;
            }
        }
    }

    /// Records that programs can no longer reach an inode.
    pub(crate) fn on_deleted(&mut self, inode: InodeNumber) {
        self.deleted.insert(inode);
        self.purge_if_unreachable(inode);
    }

    /// Frees a deleted inode if no power loss can bring it back.
    fn purge_if_unreachable(&mut self, inode: InodeNumber) {
        if !self.deleted.contains(&inode) {
            return;
        }
        let is_needed = self.durable.get(inode).is_some_and(|inode| !inode.links.is_empty())
            || self.metadata.changes_to(inode, OperationId::MAX).next().is_some()
            || self
                .metadata
                .members(&Group::EntriesIn(inode), 0..OperationId::MAX)
                .next()
                .is_some();
        if !is_needed && self.deleted.remove(&inode) {
            self.durable.delete(inode);
            self.writes.forget(inode);
            self.in_writeback.remove(&inode);
        }
    }
}
