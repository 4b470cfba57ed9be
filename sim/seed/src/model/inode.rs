//! The contents of one file, and the changes that a power loss may undo.
//!
//! Only the current contents are stored, together with a log that can undo every change since the
//! last fsync. An append logs only its position, and an overwrite keeps the slices that it
//! replaced. An fsync drops the front of the log without touching the contents, and a power loss
//! undoes changes from the back. So an append costs one insert, an fsync costs time proportional to
//! the changes that it covers, and no data is stored twice.
//!
//! A prefix of the changes survives, in the order in which they were made. The last one may be torn
//! at a sector boundary. A change of length counts as one byte, so that the sampled prefix can end
//! before or after it.
//!
//! Not modelled: reordering between writes to one file, and a new length reaching the disk before
//! the data. ALICE (Pillai et al., OSDI 2014) found file systems that do both.

use std::collections::VecDeque;

use filesystem::extents::{ExtentList, Extents, total_extent_bytes};
use host::Chunks;

use super::Time;
use super::latent::{LatentDamage, clip_extents};

mod damage;
mod faults;

use damage::CorruptRange;
pub(crate) use damage::RevealedDamage;
pub use damage::{SectorOutcome, SectorTearing};

/// The size of the unit that a device writes atomically.
pub(crate) const SECTOR_BYTES: u64 = 512;

/// How many fsyncs must have extended a file, including the one that covered a byte, before damage
/// to that byte cannot be mistaken for a torn write at the end.
const FSYNCS_TO_RULE_OUT_TEAR: usize = 4;

#[derive(Clone, Debug)]
struct OverwriteUndo {
    offset: u64,
    len: u64,
    old_file_len: u64,
    old_extents: ExtentList,
}

#[derive(Clone, Debug)]
struct ResizeUndo {
    old_file_len: u64,
    old_extents: ExtentList,
}

/// The undo record of one change. Most changes are appends, so the other variants are boxed.
#[derive(Clone, Debug)]
enum UndoRecord {
    Append { offset: u64, len: u64 },
    Overwrite(Box<OverwriteUndo>),
    Resize(Box<ResizeUndo>),
}

impl UndoRecord {
    fn dirty_bytes(&self) -> u64 {
        match self {
            UndoRecord::Append { len, .. } => *len,
            UndoRecord::Overwrite(o) => o.len,
            UndoRecord::Resize(_) => 1,
        }
    }

    fn retained_bytes(&self) -> u64 {
        match self {
            UndoRecord::Append { .. } => 0,
            UndoRecord::Overwrite(o) => total_extent_bytes(&o.old_extents),
            UndoRecord::Resize(r) => total_extent_bytes(&r.old_extents),
        }
    }

    /// The length of the file's prefix that this change does not touch.
    fn untouched_prefix_len(&self, len: u64) -> u64 {
        match self {
            UndoRecord::Append { offset, .. } => *offset,
            UndoRecord::Overwrite(o) => o.offset.min(o.old_file_len),
            UndoRecord::Resize(r) => r.old_file_len.min(len),
        }
    }
}

/// One file's contents, the undo log of its unsynced changes, and the damage that faults did to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inode {
    data: Extents,
    len: u64,
    undo_log: VecDeque<UndoRecord>,
    /// The sequence number of the log's first change. Numbers are never reused.
    log_first_seq: u64,
    dirty_bytes: u64,
    /// Bytes that only the log holds.
    undo_bytes: u64,
    /// The number of changes in the log that are not appends.
    non_append_count: usize,
    /// The ranges where the device's contents differ from what reads return.
    latent_damage: LatentDamage,
    /// The lying fsyncs, each as (when its data really becomes durable, the mark up to which it was
    /// acknowledged).
    lying_fsyncs: Vec<(Time, u64)>,
    /// The durable lengths after the last fsyncs that extended the file, oldest first.
    recent_synced_lens: [u64; FSYNCS_TO_RULE_OUT_TEAR],
    /// The unreadable ranges, as (from, to, the plan entry that caused it).
    unreadable_ranges: Vec<(u64, u64, usize)>,
    /// The ranges whose contents differ from what was acknowledged as durable.
    corrupt_ranges: Vec<CorruptRange>,
    /// The number of open handles.
    pub open_count: u32,
    /// Whether the file currently has a directory entry.
    pub is_linked: bool,
}

impl Inode {
    /// Creates an empty file that has a directory entry.
    pub fn new_linked() -> Inode {
        Inode { is_linked: true, ..Inode::default() }
    }

    /// Whether the file has a directory entry or an open handle.
    pub fn is_live(&self) -> bool {
        self.is_linked || self.open_count > 0
    }

    pub fn len(&self) -> u64 {
        self.len
    }

    /// The number of bytes that are not durable. A change of length counts as one byte.
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    /// The bytes that occupy disk space, excluding holes.
    pub fn stored_bytes(&self) -> u64 {
        self.data.stored_bytes()
    }

    /// The bytes held in memory, including those that only the undo log holds.
    pub fn memory_bytes(&self) -> u64 {
        self.data.stored_bytes() + self.undo_bytes
    }

    /// The additional disk space that a write of `len` bytes at `at` would need.
    pub fn extra_space_for_write(&self, at: u64, len: u64) -> u64 {
        if at >= self.len { len } else { len - self.data.stored_bytes_in(at, at + len) }
    }

    pub fn read(&self, at: u64, len: u64) -> Chunks {
        let to = at.saturating_add(len).min(self.len);
        if at >= to { Chunks::new() } else { self.data.read(at, to) }
    }

    pub fn write(&mut self, offset: u64, chunks: &Chunks) {
        let len = chunks.len();
        if len == 0 {
            return;
        }
        if offset == self.len {
            self.push_undo(UndoRecord::Append { offset, len });
        } else {
            let old_extents = self.data.remove_range(offset, offset + len);
            self.push_undo(UndoRecord::Overwrite(Box::new(OverwriteUndo {
                offset,
                len,
                old_file_len: self.len,
                old_extents,
            })));
        }
        self.data.insert_chunks(offset, chunks);
        self.len = self.len.max(offset + len);
        if self.has_damage() {
            self.clear_range_damage(offset, offset + len);
        }
    }

    pub fn truncate(&mut self, len: u64) {
        if len == self.len {
            return;
        }
        let old_extents = self.data.remove_range(len, self.len);
        self.push_undo(UndoRecord::Resize(Box::new(ResizeUndo {
            old_file_len: self.len,
            old_extents,
        })));
        self.len = len;
        self.recent_synced_lens = self.recent_synced_lens.map(|synced_len| synced_len.min(len));
        if self.has_damage() {
            self.clear_range_damage(len, u64::MAX);
        }
    }

    /// The log position just after the changes made so far.
    pub fn log_end_position(&self) -> u64 {
        self.log_first_seq + self.undo_log.len() as u64
    }

    /// Makes the changes before `mark` durable.
    pub fn make_durable_before(&mut self, mark: u64) {
        let before = self.log_first_seq;
        while self.log_first_seq < mark {
            let Some(undo) = self.undo_log.pop_front() else { break };
            self.log_first_seq += 1;
            self.subtract_undo_from_totals(&undo);
        }
        if self.log_first_seq > before {
            self.lying_fsyncs.retain(|(_, acked)| *acked > self.log_first_seq);
            self.corrupt_ranges.retain(|range| !range.is_repaired_by(self.log_first_seq));
            let durable = self.durable_len();
            if durable > self.recent_synced_lens[FSYNCS_TO_RULE_OUT_TEAR - 1] {
                self.recent_synced_lens.rotate_left(1);
                self.recent_synced_lens[FSYNCS_TO_RULE_OUT_TEAR - 1] = durable;
            }
        }
    }

    /// The length of the file's prefix that the node may assume survives any power loss. It
    /// includes data acknowledged by a lying fsync and data that was silently damaged.
    pub fn durable_len(&self) -> u64 {
        let file_len = self.len;
        // Later appends have higher offsets, so if there are only appends, the first one decides.
        let relevant = if self.non_append_count == 0 { 1 } else { self.undo_log.len() };
        let acked = self.falsely_acked_position().saturating_sub(self.log_first_seq) as usize;
        let unsynced = self.undo_log.iter().skip(acked).take(relevant);
        let untouched =
            unsynced.map(|undo| undo.untouched_prefix_len(file_len)).fold(file_len, u64::min);
        if self.latent_damage.is_empty() {
            untouched
        } else {
            untouched.min(self.latent_damage.first_failed_fsync_offset())
        }
    }

    /// Applies a power loss. The first `kept` of the `dirty_bytes` survive, rounded down to the end
    /// of a change or, within a change, to a sector boundary. `tear` then decides the outcome of
    /// each surviving sector. Returns the number of bytes kept, all of which are now durable.
    pub fn power_loss(&mut self, kept: u64, tear: Option<&mut SectorTearing<'_>>) -> u64 {
        // The marks of fsyncs that the power loss interrupted must not cover later writes.
        let next = self.log_end_position();
        while self.dirty_bytes > kept {
            let undo = self.undo_log.pop_back().expect("dirty bytes have undo records");
            let before = self.dirty_bytes - undo.dirty_bytes();
            self.subtract_undo_from_totals(&undo);
            let last = tear.is_some().then(|| undo.clone());
            let torn = self.revert_change(undo, kept.saturating_sub(before));
            self.dirty_bytes = before + torn;
            if torn > 0 {
                // Log the surviving part of this change, because it can be torn too. Nothing else
                // reads the log now.
                self.undo_log.extend(last.map(|undo| undo.shortened_to(torn)));
                break;
            }
        }
        let kept = self.dirty_bytes;
        self.undo_unsynced_repairs();
        self.tear_unsynced_sectors(tear);
        self.log_first_seq = next;
        self.undo_log.clear();
        (self.dirty_bytes, self.undo_bytes, self.non_append_count) = (0, 0, 0);
        self.lying_fsyncs.clear();
        self.recent_synced_lens =
            self.recent_synced_lens.map(|synced_len| synced_len.min(self.len));
        kept
    }

    /// Undoes a change except for its first `keep` bytes, rounded down to a sector boundary.
    /// Returns the number of bytes kept.
    fn revert_change(&mut self, undo: UndoRecord, keep: u64) -> u64 {
        let (at, len, old_len, old) = match undo {
            UndoRecord::Append { offset, len } => (offset, len, offset, ExtentList::new()),
            UndoRecord::Overwrite(o) => (o.offset, o.len, o.old_file_len, o.old_extents),
            UndoRecord::Resize(r) => {
                // Whether the file was truncated or extended with a hole, it has no data beyond its
                // current length.
                self.data.insert_all(r.old_extents);
                self.len = r.old_file_len;
                return 0;
            }
        };
        let torn_end = ((at + keep) / SECTOR_BYTES * SECTOR_BYTES).max(at);
        let new: Vec<_> = self.data.slices_in_range(at, torn_end).collect();
        self.data.remove_range(at, at + len);
        self.data.insert_all(old);
        self.len = old_len;
        if torn_end > at {
            self.data.remove_range(at, torn_end);
            self.data.insert_all(new);
            self.len = self.len.max(torn_end);
        }
        torn_end - at
    }

    fn push_undo(&mut self, undo: UndoRecord) {
        self.dirty_bytes += undo.dirty_bytes();
        self.undo_bytes += undo.retained_bytes();
        self.non_append_count += usize::from(!matches!(undo, UndoRecord::Append { .. }));
        self.undo_log.push_back(undo);
    }

    /// Subtracts a change that was removed from the log from the counters.
    fn subtract_undo_from_totals(&mut self, undo: &UndoRecord) {
        self.dirty_bytes -= undo.dirty_bytes();
        self.undo_bytes -= undo.retained_bytes();
        self.non_append_count -= usize::from(!matches!(undo, UndoRecord::Append { .. }));
    }
}
