//! The pending writes, by file.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use util::model_bug;

use crate::extents::ExtentList;
use crate::inode::InodeNumber;
use crate::latent::clip_extents;
use crate::operation::{Change, Operation, OperationId, Write};

/// Up to this many files keep their empty queue after a sync, because a log soon needs it again.
const IDLE_FILES_MAX: usize = 256;

/// The pending writes to one file, oldest first.
#[derive(Clone, Debug, Default)]
struct FileWrites {
    operations: VecDeque<Operation>,
    /// Whether a write may start before an earlier one. In a log, none does.
    is_unordered: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PendingWrites {
    by_file: BTreeMap<InodeNumber, FileWrites>,
    count: usize,
    bytes: u64,
}

fn write_of(operation: &Operation) -> &Write {
    operation.as_write().expect("the operation is a write")
}

impl PendingWrites {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn files(&self) -> impl Iterator<Item = InodeNumber> {
        self.by_file.iter().filter(|(_, file)| !file.operations.is_empty()).map(|(inode, _)| *inode)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Operation> {
        self.by_file.values().flat_map(|file| &file.operations)
    }

    pub(crate) fn newest_to(&self, inode: InodeNumber) -> Option<&Write> {
        self.by_file.get(&inode)?.operations.back().map(write_of)
    }

    /// The newest write to each of the `count` newest files.
    pub(crate) fn newest_of_files(&self, count: usize) -> impl Iterator<Item = &Operation> {
        self.by_file.values().rev().take(count).filter_map(|file| file.operations.back())
    }

    /// The writes to a file before `end`.
    pub fn to(&self, inode: InodeNumber, end: OperationId) -> impl Iterator<Item = &Operation> {
        let all = self.by_file.get(&inode).into_iter().flat_map(|file| &file.operations);
        all.take_while(move |operation| operation.id < end)
    }

    /// The writes to a file before `end`. The caller must keep their ranges.
    pub(crate) fn to_mut(
        &mut self,
        inode: InodeNumber,
        end: OperationId,
    ) -> impl Iterator<Item = &mut Write> {
        let all = self.by_file.get_mut(&inode).into_iter().flat_map(|file| &mut file.operations);
        all.take_while(move |operation| operation.id < end).filter_map(|operation| {
            if let Change::Write(write) = &mut operation.change { Some(write) } else { None }
        })
    }

    /// The lowest offset of the writes to a file from operation `start` on.
    pub(crate) fn lowest_offset(&self, inode: InodeNumber, start: OperationId) -> Option<u64> {
        let file = self.by_file.get(&inode)?;
        let first = file.operations.partition_point(|operation| operation.id < start);
        let mut offsets = file.operations.range(first..).map(Operation::untouched_len);
        if file.is_unordered { offsets.min() } else { offsets.next() }
    }

    pub fn push(&mut self, operation: Operation) {
        self.count += 1;
        self.bytes += write_of(&operation).len();
        let file = self.by_file.entry(operation.inode).or_default();
        let last_end = file.operations.back().map_or(0, |last| write_of(last).span().end);
        file.is_unordered =
            last_end > 0 && (file.is_unordered || operation.untouched_len() < last_end);
        file.operations.push_back(operation);
    }

    /// Removes the writes to a file before `end`, and passes them to `consume`, oldest first.
    pub fn drain(
        &mut self,
        inode: InodeNumber,
        end: OperationId,
        mut consume: impl FnMut(Operation),
    ) {
        let Some(file) = self.by_file.get_mut(&inode) else { return };
        while let Some(operation) = file.operations.pop_front_if(|operation| operation.id < end) {
            self.count -= 1;
            self.bytes -= write_of(&operation).len();
            if !(model_bug!("fsync_skips_last_write") && file.operations.is_empty()) {
                consume(operation);
            }
        }
        if file.operations.is_empty() && self.by_file.len() > IDLE_FILES_MAX {
            self.by_file.remove(&inode);
        }
    }

    /// Drops the writes to a file that has been deleted.
    pub fn forget(&mut self, inode: InodeNumber) {
        self.drain(inode, OperationId::MAX, drop);
        self.by_file.remove(&inode);
    }

    /// Removes the parts inside `range` from the writes to a file before `end`, and returns them.
    pub fn take(
        &mut self,
        inode: InodeNumber,
        range: Range<u64>,
        end: OperationId,
    ) -> Vec<Operation> {
        let mut taken = Vec::new();
        if range == (0..u64::MAX) {
            self.drain(inode, end, |operation| taken.push(operation));
            return taken;
        }
        let Some(file) = self.by_file.get_mut(&inode) else { return taken };
        file.operations.retain_mut(|operation| {
            let Change::Write(write) = &mut operation.change else { return true };
            let inside = clip_extents(&write.data, range.start, range.end);
            if operation.id >= end || inside.is_empty() {
                return true;
            }
            let outside = [0..range.start, range.end..u64::MAX];
            let rest: ExtentList =
                outside.iter().flat_map(|it| clip_extents(&write.data, it.start, it.end)).collect();
            write.data = rest;
            let is_left = !write.data.is_empty();
            let change = Change::Write(Write { kind: write.kind, data: inside });
            taken.push(Operation { change, ..*operation });
            self.count -= usize::from(!is_left);
            is_left
        });
        if file.operations.is_empty() {
            self.by_file.remove(&inode);
        }
        self.bytes -= taken.iter().map(|operation| write_of(operation).len()).sum::<u64>();
        taken
    }
}
