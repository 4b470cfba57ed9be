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
use super::extents::{Cuttings, Extents, size_of};
use super::latent::{Latents, clip};

mod damage;
mod harm;

pub(crate) use damage::Emerged;
use damage::Harmed;
pub use damage::{Sector, Tear};

/// The size of the unit that a device writes atomically.
pub(crate) const SECTOR: u64 = 512;

/// How many fsyncs must have extended a file, including the one that covered a byte, before damage
/// to that byte cannot be mistaken for a torn write at the end.
const SEALS: usize = 4;

#[derive(Clone, Debug)]
struct Overwrite {
    at: u64,
    len: u64,
    old_len: u64,
    old: Cuttings,
}

#[derive(Clone, Debug)]
struct Resize {
    old_len: u64,
    old: Cuttings,
}

/// The undo record of one change. Most changes are appends, so the other variants are boxed.
#[derive(Clone, Debug)]
enum Undo {
    Append { at: u64, len: u64 },
    Overwrite(Box<Overwrite>),
    Resize(Box<Resize>),
}

impl Undo {
    fn weight(&self) -> u64 {
        match self {
            Undo::Append { len, .. } => *len,
            Undo::Overwrite(o) => o.len,
            Undo::Resize(_) => 1,
        }
    }

    fn held(&self) -> u64 {
        match self {
            Undo::Append { .. } => 0,
            Undo::Overwrite(o) => size_of(&o.old),
            Undo::Resize(r) => size_of(&r.old),
        }
    }

    /// The length of the file's prefix that this change does not touch.
    fn floor(&self, len: u64) -> u64 {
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
    first: u64,
    dirty: u64,
    /// Bytes that only the log holds.
    undo_bytes: u64,
    /// The number of changes in the log that are not appends.
    others: usize,
    /// The ranges where the device's contents differ from what reads return.
    latents: Latents,
    /// The lying fsyncs, each as (when its data really becomes durable, the mark up to which it was
    /// acknowledged).
    claims: Vec<(Time, u64)>,
    /// The durable lengths after the last fsyncs that extended the file, oldest first.
    seals: [u64; SEALS],
    /// The unreadable ranges, as (from, to, the plan entry that caused it).
    unreadable: Vec<(u64, u64, usize)>,
    /// The ranges whose contents differ from what was acknowledged as durable.
    harmed: Vec<Harmed>,
    /// The number of open handles.
    pub opens: u32,
    /// Whether the file currently has a directory entry.
    pub named: bool,
}

impl Inode {
    /// Creates an empty file that has a directory entry.
    pub fn named() -> Inode {
        Inode { named: true, ..Inode::default() }
    }

    /// Whether the file has a directory entry or an open handle.
    pub fn live(&self) -> bool {
        self.named || self.opens > 0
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
    pub fn held(&self) -> u64 {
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
            self.note(Undo::Append { at, len });
        } else {
            let old = self.data.cut(at, at + len);
            self.note(Undo::Overwrite(Box::new(Overwrite { at, len, old_len: self.len, old })));
        }
        self.data.put_rope(at, rope);
        self.len = self.len.max(at + len);
        if self.is_harmed() {
            self.mend(at, at + len);
        }
    }

    pub fn truncate(&mut self, len: u64) {
        if len == self.len {
            return;
        }
        let old = self.data.cut(len, self.len);
        self.note(Undo::Resize(Box::new(Resize { old_len: self.len, old })));
        self.len = len;
        self.seals = self.seals.map(|seal| seal.min(len));
        if self.is_harmed() {
            self.mend(len, u64::MAX);
        }
    }

    /// The log position just after the changes made so far.
    pub fn mark(&self) -> u64 {
        self.first + self.log.len() as u64
    }

    /// Makes the changes before `mark` durable.
    pub fn sync(&mut self, mark: u64) {
        let before = self.first;
        while self.first < mark {
            let Some(undo) = self.log.pop_front() else { break };
            self.first += 1;
            self.forget(&undo);
        }
        if self.first > before {
            self.claims.retain(|(_, promised)| *promised > self.first);
            self.harmed.retain(|harmed| !harmed.mended_by(self.first));
            let durable = self.durable_len();
            if durable > self.seals[SEALS - 1] {
                self.seals.rotate_left(1);
                self.seals[SEALS - 1] = durable;
            }
        }
    }

    /// The length of the file's prefix that the node may assume survives any power loss. It
    /// includes data acknowledged by a lying fsync and data that was silently damaged.
    pub fn durable_len(&self) -> u64 {
        let whole = self.len;
        // Later appends have higher offsets, so if there are only appends, the first one decides.
        let relevant = if self.others == 0 { 1 } else { self.log.len() };
        let promised = self.promised().saturating_sub(self.first) as usize;
        let open = self.log.iter().skip(promised).take(relevant);
        let floor = open.map(|undo| undo.floor(whole)).fold(whole, u64::min);
        if self.latents.is_empty() { floor } else { floor.min(self.latents.told_from()) }
    }

    /// Applies a power loss. The first `kept` of the `dirty` bytes survive, rounded down to the end
    /// of a change or, within a change, to a sector boundary. `tear` then decides the outcome of
    /// each surviving sector. Returns the number of bytes kept, all of which are now durable.
    pub fn power_loss(&mut self, kept: u64, tear: Option<&mut Tear<'_>>) -> u64 {
        // The marks of fsyncs that the power loss interrupted must not cover later writes.
        let next = self.mark();
        while self.dirty > kept {
            let undo = self.log.pop_back().expect("dirty bytes have undo records");
            let before = self.dirty - undo.weight();
            self.forget(&undo);
            let last = tear.is_some().then(|| undo.clone());
            let torn = self.revert(undo, kept.saturating_sub(before));
            self.dirty = before + torn;
            if torn > 0 {
                // Log the surviving part of this change, because it can be torn too. Nothing else
                // reads the log now.
                self.log.extend(last.map(|undo| undo.cut_to(torn)));
                break;
            }
        }
        let kept = self.dirty;
        self.unmend();
        self.tear(tear);
        self.first = next;
        self.log.clear();
        (self.dirty, self.undo_bytes, self.others) = (0, 0, 0);
        self.claims.clear();
        self.seals = self.seals.map(|seal| seal.min(self.len));
        kept
    }

    /// Undoes a change except for its first `keep` bytes, rounded down to a sector boundary.
    /// Returns the number of bytes kept.
    fn revert(&mut self, undo: Undo, keep: u64) -> u64 {
        let (at, len, old_len, old) = match undo {
            Undo::Append { at, len } => (at, len, at, Cuttings::new()),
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
        self.data.cut(at, at + len);
        self.data.put_all(old);
        self.len = old_len;
        if torn_end > at {
            self.data.cut(at, torn_end);
            self.data.put_all(new);
            self.len = self.len.max(torn_end);
        }
        torn_end - at
    }

    fn note(&mut self, undo: Undo) {
        self.dirty += undo.weight();
        self.undo_bytes += undo.held();
        self.others += usize::from(!matches!(undo, Undo::Append { .. }));
        self.log.push_back(undo);
    }

    /// Subtracts a change that was removed from the log from the counters.
    fn forget(&mut self, undo: &Undo) {
        self.dirty -= undo.weight();
        self.undo_bytes -= undo.held();
        self.others -= usize::from(!matches!(undo, Undo::Append { .. }));
    }
}
