//! Fault injection for the files of one host, addressed by number or by name. Runs without faults
//! do not need this part of `files`. The per-file logic is in `inode::faults`.
//!
//! A lying fsync reports success but leaves its changes undoable. Lost writes, bit rot and bad
//! sectors are recorded as latent damage, which becomes visible when the page cache is dropped.
//! Visible damage accumulates in a `DamageReport` until the caller takes it.
//!
//! Not modelled: directory corruption, other than entries that appear or disappear.

use host::Chunks;

use super::toll::Toll;
use super::{FileNo, Files, SyncMark};
use crate::model::Time;
use crate::model::inode::{Emerged, Inode};
use crate::model::latent::{Cause, Held, Shows};

impl Files {
    /// Returns the damage that has become visible since the last call.
    pub fn take_toll(&mut self) -> Toll {
        std::mem::take(&mut self.toll)
    }

    pub(super) fn emerge(&mut self, when: Shows) {
        for inode in self.inodes.values_mut() {
            self.toll.add(inode.emerge(when));
        }
        self.reckon_spoiled();
    }

    fn reckon_spoiled(&mut self) {
        self.spoiled = self.inodes.values().any(Inode::is_spoiled);
    }

    /// Completes an fsync that lies: it reports success, but the data becomes durable only at `at`,
    /// unless a power loss comes first.
    pub fn sync_lies(&mut self, mark: SyncMark, at: Time) {
        match mark.file {
            Some(file) => {
                if let Some(inode) = self.inodes.get_mut(&file) {
                    inode.lie(mark.mark, at);
                }
            }
            None => self.journal_promised = self.journal_promised.max(mark.mark),
        }
    }

    /// Makes the data of lying file fsyncs durable if their time has come.
    pub fn settle(&mut self, now: Time) {
        self.inodes.values_mut().for_each(|inode| inode.settle(now));
    }

    /// Makes the operations covered by lying directory fsyncs durable.
    pub fn settle_dir(&mut self) {
        self.sync_end(SyncMark { file: None, mark: self.journal_promised });
    }

    /// The number of directory operations that were acknowledged as durable but are not.
    pub fn believed_names(&self) -> u64 {
        self.journal_promised.saturating_sub(self.journal_first).min(self.journal.len() as u64)
    }

    /// Fails an fsync of a file. The changes that it covered count as clean, but never reach the
    /// device.
    pub fn sync_failed(&mut self, mark: SyncMark, cause: Cause) {
        let Some(file) = mark.file else { return };
        let mut emerged = Emerged::default();
        // A deleted file has nothing to lose.
        let _ = self.change(file, |inode| emerged = inode.sync_failed(mark.mark, cause));
        self.toll.add(emerged);
        self.reckon_spoiled();
    }

    /// Drops the file's last `count` changes on their way to the device (lost writes).
    pub fn lose_last(&mut self, file: FileNo, count: usize, cause: Cause) {
        if let Some(inode) = self.inodes.get_mut(&file) {
            inode.lose_last(count, cause);
        }
    }

    /// The offset and length of the file's last write.
    pub fn last_write(&self, file: FileNo) -> Option<(u64, u64)> {
        self.inodes.get(&file)?.last_write()
    }

    /// Puts `rope` on the device at `at`, truncated to the file's length, while the page cache
    /// still serves the old bytes. Returns the number of bytes replaced.
    pub fn overlay(&mut self, file: FileNo, at: u64, rope: &Chunks, cause: Cause) -> u64 {
        let Some(inode) = self.inodes.get_mut(&file) else { return 0 };
        let len = rope.len().min(inode.len().saturating_sub(at));
        inode.put_mark(at, len, Held::Bytes(Inode::placed(at, rope, len)), cause);
        len
    }

    /// Flips bits of this range on the device.
    pub fn rot(&mut self, file: FileNo, (at, len): (u64, u64), seed: u64, cause: Cause) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        let bytes = inode.flipped(at, len, seed);
        inode.put_mark(at, len, Held::Bytes(bytes), cause);
        self.shows_now(file, cause);
    }

    /// Makes this range unreadable.
    pub fn spoil(&mut self, file: FileNo, (at, len): (u64, u64), cause: Cause) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        inode.put_mark(at, len, Held::Unreadable, cause);
        self.shows_now(file, cause);
    }

    fn shows_now(&mut self, file: FileNo, cause: Cause) {
        if cause.shows == Shows::Now {
            let mut emerged = Emerged::default();
            // Cannot fail, because the caller has just found the file.
            let _ = self.change(file, |inode| emerged = inode.emerge(Shows::Now));
            self.toll.add(emerged);
            self.reckon_spoiled();
        }
    }

    /// The plan entry that made part of this range unreadable, if any.
    pub fn unreadable(&self, file: FileNo, at: u64, len: u64) -> Option<usize> {
        if !self.spoiled {
            return None;
        }
        self.inodes.get(&file)?.unreadable(at, at.saturating_add(len))
    }

    /// Reads past the page cache: where an fsync failed, the device still has the old contents.
    pub(crate) fn read_direct(&mut self, file: FileNo, at: u64, len: u64) -> Chunks {
        self.inodes.get_mut(&file).map_or_else(Chunks::new, |inode| inode.read_direct(at, len))
    }

    /// Whether this range contains fault damage that has not been overwritten.
    pub fn meets_harm(&self, file: FileNo, at: u64, len: u64) -> bool {
        let find = |inode: &Inode| inode.meets_harm(at, at.saturating_add(len));
        self.spoiled && self.inodes.get(&file).is_some_and(find)
    }

    /// The length of the prefix of a file in which corruption is detectable by checksums. This is
    /// all durable data or, with `spare_end`, only data that was followed by several later fsyncs
    /// of the file.
    pub fn sound_len(&self, path: &str, spare_end: bool) -> u64 {
        let durable = self.durable_len(path);
        let inode = self.names.get(path).map(|file| &self.inodes[file]);
        inode.map_or(0, |inode| inode.sound_len(spare_end).min(durable))
    }

    /// Returns a copy of the disk as it would be after a power loss that drops all unsynced data.
    pub fn copy(&self) -> Files {
        let mut copy = self.clone();
        copy.power_loss(&mut |_, _| 0, None);
        copy.toll = Toll::default();
        copy
    }

    /// Replaces this disk with `with`. File numbers keep counting up, so that none is reused.
    pub fn replace(&mut self, with: Files) {
        let next_file = self.next_file.max(with.next_file);
        *self = Files { next_file, limit: self.limit, ..with };
    }

    /// Erases the disk.
    pub fn wipe(&mut self) {
        self.replace(Files::new(host::unit::Size(self.capacity)));
    }
}
