//! Fault injection for the files of one host, addressed by number or by name. Runs without faults
//! do not need this part of `files`. The per-file logic is in `inode::faults`.
//!
//! A lying fsync reports success but leaves its changes undoable. Lost writes, bit rot and bad
//! sectors are recorded as latent damage, which becomes visible when the page cache is dropped.
//! Visible damage accumulates in a `DamageReport` until the caller takes it.
//!
//! Not modelled: directory corruption, other than entries that appear or disappear.

use host::Chunks;

use super::damage_report::DamageReport;
use super::{FileNo, Files, SyncMark};
use crate::model::Time;
use crate::model::inode::{Inode, RevealedDamage};
use crate::model::latent::{Cause, DamageVisibility, DeviceContents};

impl Files {
    /// Returns the damage that has become visible since the last call.
    pub fn take_toll(&mut self) -> DamageReport {
        std::mem::take(&mut self.damage)
    }

    pub(super) fn reveal_damage(&mut self, when: DamageVisibility) {
        for inode in self.inodes.values_mut() {
            self.damage.add(inode.reveal_damage(when));
        }
        self.update_has_bad_ranges();
    }

    fn update_has_bad_ranges(&mut self) {
        self.has_bad_ranges = self.inodes.values().any(Inode::has_bad_ranges);
    }

    /// Completes an fsync that lies: it reports success, but the data becomes durable only at `at`,
    /// unless a power loss comes first.
    pub fn sync_lies(&mut self, mark: SyncMark, at: Time) {
        match mark.file {
            Some(file) => {
                if let Some(inode) = self.inodes.get_mut(&file) {
                    inode.add_lying_fsync(mark.mark, at);
                }
            }
            None => self.journal_acked = self.journal_acked.max(mark.mark),
        }
    }

    /// Makes the data of lying file fsyncs durable if their time has come.
    pub fn settle(&mut self, now: Time) {
        self.inodes.values_mut().for_each(|inode| inode.complete_lying_fsyncs(now));
    }

    /// Makes the operations covered by lying directory fsyncs durable.
    pub fn settle_dir(&mut self) {
        self.sync_end(SyncMark { file: None, mark: self.journal_acked });
    }

    /// The number of directory operations that were acknowledged as durable but are not.
    pub fn believed_names(&self) -> u64 {
        self.journal_acked.saturating_sub(self.journal_first).min(self.journal.len() as u64)
    }

    /// Fails an fsync of a file. The changes that it covered count as clean, but never reach the
    /// device.
    pub fn sync_failed(&mut self, mark: SyncMark, cause: Cause) {
        let Some(file) = mark.file else { return };
        let mut revealed = RevealedDamage::default();
        // A deleted file has nothing to lose.
        let _ = self.change(file, |inode| revealed = inode.sync_failed(mark.mark, cause));
        self.damage.add(revealed);
        self.update_has_bad_ranges();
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
        inode.add_latent_damage(
            at,
            len,
            DeviceContents::Bytes(Inode::rope_to_extents(at, rope, len)),
            cause,
        );
        len
    }

    /// Flips bits of this range on the device.
    pub fn rot(&mut self, file: FileNo, (at, len): (u64, u64), seed: u64, cause: Cause) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        let bytes = inode.flipped(at, len, seed);
        inode.add_latent_damage(at, len, DeviceContents::Bytes(bytes), cause);
        self.reveal_if_immediate(file, cause);
    }

    /// Makes this range unreadable.
    pub fn spoil(&mut self, file: FileNo, (at, len): (u64, u64), cause: Cause) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        inode.add_latent_damage(at, len, DeviceContents::Unreadable, cause);
        self.reveal_if_immediate(file, cause);
    }

    fn reveal_if_immediate(&mut self, file: FileNo, cause: Cause) {
        if cause.shows == DamageVisibility::Now {
            let mut revealed = RevealedDamage::default();
            // Cannot fail, because the caller has just found the file.
            let _ =
                self.change(file, |inode| revealed = inode.reveal_damage(DamageVisibility::Now));
            self.damage.add(revealed);
            self.update_has_bad_ranges();
        }
    }

    /// The plan entry that made part of this range unreadable, if any.
    pub fn unreadable(&self, file: FileNo, at: u64, len: u64) -> Option<usize> {
        if !self.has_bad_ranges {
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
        let find = |inode: &Inode| inode.overlaps_corruption(at, at.saturating_add(len));
        self.has_bad_ranges && self.inodes.get(&file).is_some_and(find)
    }

    /// The length of the prefix of a file in which corruption is detectable by checksums. This is
    /// all durable data or, with `spare_end`, only data that was followed by several later fsyncs
    /// of the file.
    pub fn sound_len(&self, path: &str, spare_end: bool) -> u64 {
        let durable = self.durable_len(path);
        let inode = self.names.get(path).map(|file| &self.inodes[file]);
        inode.map_or(0, |inode| inode.corruptible_len(spare_end).min(durable))
    }

    /// Returns a copy of the disk as it would be after a power loss that drops all unsynced data.
    pub fn copy(&self) -> Files {
        let mut copy = self.clone();
        copy.power_loss(&mut |_, _| 0, None);
        copy.damage = DamageReport::default();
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
