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

use host::Chunks;

use super::Time;
use super::extents::{ExtentList, Extents, total_len};
use super::latent::{LatentDamage, clip};

mod damage;
mod faults;

use damage::CorruptRange;
pub(crate) use damage::RevealedDamage;
pub use damage::{Sector, Tear};

/// The size of the unit that a device writes atomically.
pub(crate) const SECTOR: u64 = 512;

/// How many fsyncs must have extended a file, including the one that covered a byte, before damage
/// to that byte cannot be mistaken for a torn write at the end.
const SEALING_FSYNCS: usize = 4;

#[derive(Clone, Debug)]
struct Overwrite {
    at: u64,
    len: u64,
    old_len: u64,
    old: ExtentList,
}

#[derive(Clone, Debug)]
struct Resize {
    old_len: u64,
    old: ExtentList,
}

/// The undo record of one change. Most changes are appends, so the other variants are boxed.
#[derive(Clone, Debug)]
enum Undo {
    Append { at: u64, len: u64 },
    Overwrite(Box<Overwrite>),
    Resize(Box<Resize>),
}

impl Undo {
    fn dirty_bytes(&self) -> u64 {
        match self {
            Undo::Append { len, .. } => *len,
            Undo::Overwrite(o) => o.len,
            Undo::Resize(_) => 1,
        }
    }

    fn retained_bytes(&self) -> u64 {
        match self {
            Undo::Append { .. } => 0,
            Undo::Overwrite(o) => total_len(&o.old),
            Undo::Resize(r) => total_len(&r.old),
        }
    }

    /// The length of the file's prefix that this change does not touch.
    fn untouched_len(&self, len: u64) -> u64 {
        match self {
            Undo::Append { at, .. } => *at,
            Undo::Overwrite(o) => o.at.min(o.old_len),
            Undo::Resize(r) => r.old_len.min(len),
        }
    }
}

/// One file's contents, the undo log of its unsynced changes, and the damage that faults did to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inode {
    data: Extents,
    len: u64,
    log: VecDeque<Undo>,
    /// The sequence number of the log's first change. Numbers are never reused.
    first_seq: u64,
    dirty: u64,
    /// Bytes that only the log holds.
    undo_bytes: u64,
    /// The number of changes in the log that are not appends.
    non_appends: usize,
    /// The ranges where the device's contents differ from what reads return.
    latent_damage: LatentDamage,
    /// The lying fsyncs, each as (when its data really becomes durable, the mark up to which it was
    /// acknowledged).
    lying_fsyncs: Vec<(Time, u64)>,
    /// The durable lengths after the last fsyncs that extended the file, oldest first.
    synced_lens: [u64; SEALING_FSYNCS],
    /// The unreadable ranges, as (from, to, the plan entry that caused it).
    unreadable: Vec<(u64, u64, usize)>,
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
    pub fn dirty(&self) -> u64 {
        self.dirty
    }

    /// The bytes that occupy disk space, excluding holes.
    pub fn stored(&self) -> u64 {
        self.data.bytes()
    }

    /// The bytes held in memory, including those that only the undo log holds.
    pub fn memory_bytes(&self) -> u64 {
        self.data.bytes() + self.undo_bytes
    }

    /// The additional disk space that a write of `len` bytes at `at` would need.
    pub fn growth(&self, at: u64, len: u64) -> u64 {
        if at >= self.len { len } else { len - self.data.covered(at, at + len) }
    }

    pub fn read(&self, at: u64, len: u64) -> Chunks {
        let to = at.saturating_add(len).min(self.len);
        if at >= to { Chunks::new() } else { self.data.read(at, to) }
    }

    pub fn write(&mut self, at: u64, rope: &Chunks) {
        let len = rope.len();
        if len == 0 {
            return;
        }
        if at == self.len {
            self.push_undo(Undo::Append { at, len });
        } else {
            let old = self.data.remove_range(at, at + len);
            self.push_undo(Undo::Overwrite(Box::new(Overwrite {
                at,
                len,
                old_len: self.len,
                old,
            })));
        }
        self.data.put_rope(at, rope);
        self.len = self.len.max(at + len);
        if self.has_damage() {
            self.repair(at, at + len);
        }
    }

    pub fn truncate(&mut self, len: u64) {
        if len == self.len {
            return;
        }
        let old = self.data.remove_range(len, self.len);
        self.push_undo(Undo::Resize(Box::new(Resize { old_len: self.len, old })));
        self.len = len;
        self.synced_lens = self.synced_lens.map(|synced_len| synced_len.min(len));
        if self.has_damage() {
            self.repair(len, u64::MAX);
        }
    }

    /// The log position just after the changes made so far.
    pub fn mark(&self) -> u64 {
        self.first_seq + self.log.len() as u64
    }

    /// Makes the changes before `mark` durable.
    pub fn sync(&mut self, mark: u64) {
        let before = self.first_seq;
        while self.first_seq < mark {
            let Some(undo) = self.log.pop_front() else { break };
            self.first_seq += 1;
            self.uncount(&undo);
        }
        if self.first_seq > before {
            self.lying_fsyncs.retain(|(_, acked)| *acked > self.first_seq);
            self.corrupt_ranges.retain(|range| !range.is_repaired_by(self.first_seq));
            let durable = self.durable_len();
            if durable > self.synced_lens[SEALING_FSYNCS - 1] {
                self.synced_lens.rotate_left(1);
                self.synced_lens[SEALING_FSYNCS - 1] = durable;
            }
        }
    }

    /// The length of the file's prefix that the node may assume survives any power loss. It
    /// includes data acknowledged by a lying fsync and data that was silently damaged.
    pub fn durable_len(&self) -> u64 {
        let file_len = self.len;
        // Later appends have higher offsets, so if there are only appends, the first one decides.
        let relevant = if self.non_appends == 0 { 1 } else { self.log.len() };
        let acked = self.acked_mark().saturating_sub(self.first_seq) as usize;
        let unsynced = self.log.iter().skip(acked).take(relevant);
        let untouched = unsynced.map(|undo| undo.untouched_len(file_len)).fold(file_len, u64::min);
        if self.latent_damage.is_empty() {
            untouched
        } else {
            untouched.min(self.latent_damage.first_unwritten())
        }
    }

    /// Applies a power loss. The first `kept` of the `dirty` bytes survive, rounded down to the end
    /// of a change or, within a change, to a sector boundary. `tear` then decides the outcome of
    /// each surviving sector. Returns the number of bytes kept, all of which are now durable.
    pub fn power_loss(&mut self, kept: u64, tear: Option<&mut Tear<'_>>) -> u64 {
        // The marks of fsyncs that the power loss interrupted must not cover later writes.
        let next = self.mark();
        while self.dirty > kept {
            let undo = self.log.pop_back().expect("dirty bytes have undo records");
            let before = self.dirty - undo.dirty_bytes();
            self.uncount(&undo);
            let last = tear.is_some().then(|| undo.clone());
            let torn = self.revert(undo, kept.saturating_sub(before));
            self.dirty = before + torn;
            if torn > 0 {
                // Log the surviving part of this change, because it can be torn too. Nothing else
                // reads the log now.
                self.log.extend(last.map(|undo| undo.truncated(torn)));
                break;
            }
        }
        let kept = self.dirty;
        self.undo_unsynced_repairs();
        self.tear(tear);
        self.first_seq = next;
        self.log.clear();
        (self.dirty, self.undo_bytes, self.non_appends) = (0, 0, 0);
        self.lying_fsyncs.clear();
        self.synced_lens = self.synced_lens.map(|synced_len| synced_len.min(self.len));
        kept
    }

    /// Undoes a change except for its first `keep` bytes, rounded down to a sector boundary.
    /// Returns the number of bytes kept.
    fn revert(&mut self, undo: Undo, keep: u64) -> u64 {
        let (at, len, old_len, old) = match undo {
            Undo::Append { at, len } => (at, len, at, ExtentList::new()),
            Undo::Overwrite(o) => (o.at, o.len, o.old_len, o.old),
            Undo::Resize(r) => {
                // Whether the file was truncated or extended with a hole, it has no data beyond its
                // current length.
                self.data.put_all(r.old);
                self.len = r.old_len;
                return 0;
            }
        };
        let torn_end = ((at + keep) / SECTOR * SECTOR).max(at);
        let new: Vec<_> = self.data.pieces(at, torn_end).collect();
        self.data.remove_range(at, at + len);
        self.data.put_all(old);
        self.len = old_len;
        if torn_end > at {
            self.data.remove_range(at, torn_end);
            self.data.put_all(new);
            self.len = self.len.max(torn_end);
        }
        torn_end - at
    }

    fn push_undo(&mut self, undo: Undo) {
        self.dirty += undo.dirty_bytes();
        self.undo_bytes += undo.retained_bytes();
        self.non_appends += usize::from(!matches!(undo, Undo::Append { .. }));
        self.log.push_back(undo);
    }

    /// Subtracts a change that was removed from the log from the counters.
    fn uncount(&mut self, undo: &Undo) {
        self.dirty -= undo.dirty_bytes();
        self.undo_bytes -= undo.retained_bytes();
        self.non_appends -= usize::from(!matches!(undo, Undo::Append { .. }));
    }
}
