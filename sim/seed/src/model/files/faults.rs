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
use crate::model::latent::{DamageCause, DamageOnset, DeviceContents};

impl Files {
    /// Returns the damage that has become visible since the last call.
    pub fn take_damage_report(&mut self) -> DamageReport {
        std::mem::take(&mut self.pending_damage_report)
    }

    pub(super) fn reveal_damage(&mut self, onset: DamageOnset) {
        for inode in self.inodes.values_mut() {
            self.pending_damage_report.add(inode.reveal_damage(onset));
        }
        self.update_has_bad_ranges();
    }

    fn update_has_bad_ranges(&mut self) {
        self.has_bad_ranges = self.inodes.values().any(Inode::has_bad_ranges);
    }

    /// Completes an fsync that lies: it reports success, but the data becomes durable only at `at`,
    /// unless a power loss comes first.
    pub fn ack_lying_fsync(&mut self, mark: SyncMark, at: Time) {
        match mark.file {
            Some(file) => {
                if let Some(inode) = self.inodes.get_mut(&file) {
                    inode.add_lying_fsync(mark.log_position, at);
                }
            }
            None => self.falsely_acked_seq = self.falsely_acked_seq.max(mark.log_position),
        }
    }

    /// Makes the data of lying file fsyncs durable if their time has come.
    pub fn persist_due_lying_fsyncs(&mut self, now: Time) {
        self.inodes.values_mut().for_each(|inode| inode.complete_lying_fsyncs(now));
    }

    /// Makes the operations covered by lying directory fsyncs durable.
    pub fn complete_lying_dir_fsyncs(&mut self) {
        self.sync_end(SyncMark { file: None, log_position: self.falsely_acked_seq });
    }

    /// The number of directory operations that were acknowledged as durable but are not.
    pub fn falsely_acked_dir_ops(&self) -> u64 {
        self.falsely_acked_seq
            .saturating_sub(self.journal_first_seq)
            .min(self.dir_journal.len() as u64)
    }

    /// Fails an fsync of a file. The changes that it covered count as clean, but never reach the
    /// device.
    pub fn fail_sync(&mut self, mark: SyncMark, cause: DamageCause) {
        let Some(file) = mark.file else { return };
        let mut revealed = RevealedDamage::default();
        // A deleted file has nothing to lose.
        let _ =
            self.modify_inode(file, |inode| revealed = inode.fail_fsync(mark.log_position, cause));
        self.pending_damage_report.add(revealed);
        self.update_has_bad_ranges();
    }

    /// Drops the file's last `count` changes on their way to the device (lost writes).
    pub fn lose_last_writes(&mut self, file: FileNo, count: usize, cause: DamageCause) {
        if let Some(inode) = self.inodes.get_mut(&file) {
            inode.lose_last_changes(count, cause);
        }
    }

    /// The offset and length of the file's last write.
    pub fn last_write(&self, file: FileNo) -> Option<(u64, u64)> {
        self.inodes.get(&file)?.last_unsynced_write()
    }

    /// Puts `chunks` on the device at `at`, truncated to the file's length, while the page cache
    /// still serves the old bytes. Returns the number of bytes replaced.
    pub fn overwrite_on_device(
        &mut self,
        file: FileNo,
        at: u64,
        chunks: &Chunks,
        cause: DamageCause,
    ) -> u64 {
        let Some(inode) = self.inodes.get_mut(&file) else { return 0 };
        let len = chunks.len().min(inode.len().saturating_sub(at));
        inode.add_latent_damage(
            at,
            len,
            DeviceContents::Bytes(Inode::chunks_to_extents(at, chunks, len)),
            cause,
        );
        len
    }

    /// Flips bits of this range on the device.
    pub fn flip_bits(
        &mut self,
        file: FileNo,
        (at, len): (u64, u64),
        seed: u64,
        cause: DamageCause,
    ) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        let bytes = inode.read_with_flipped_bits(at, len, seed);
        inode.add_latent_damage(at, len, DeviceContents::Bytes(bytes), cause);
        self.reveal_immediate_damage(file, cause);
    }

    /// Makes this range unreadable.
    pub fn make_unreadable(&mut self, file: FileNo, (at, len): (u64, u64), cause: DamageCause) {
        let Some(inode) = self.inodes.get_mut(&file) else { return };
        inode.add_latent_damage(at, len, DeviceContents::Unreadable, cause);
        self.reveal_immediate_damage(file, cause);
    }

    fn reveal_immediate_damage(&mut self, file: FileNo, cause: DamageCause) {
        if cause.shows == DamageOnset::Now {
            let mut revealed = RevealedDamage::default();
            // Cannot fail, because the caller has just found the file.
            let _ =
                self.modify_inode(file, |inode| revealed = inode.reveal_damage(DamageOnset::Now));
            self.pending_damage_report.add(revealed);
            self.update_has_bad_ranges();
        }
    }

    /// The plan entry that made part of this range unreadable, if any.
    pub fn unreadable_cause(&self, file: FileNo, at: u64, len: u64) -> Option<usize> {
        if !self.has_bad_ranges {
            return None;
        }
        self.inodes.get(&file)?.fault_making_unreadable(at, at.saturating_add(len))
    }

    /// Reads past the page cache: where an fsync failed, the device still has the old contents.
    pub(crate) fn read_direct(&mut self, file: FileNo, at: u64, len: u64) -> Chunks {
        self.inodes.get_mut(&file).map_or_else(Chunks::new, |inode| inode.read_direct(at, len))
    }

    /// Whether this range contains fault damage that has not been overwritten.
    pub fn overlaps_corruption(&self, file: FileNo, at: u64, len: u64) -> bool {
        let find = |inode: &Inode| inode.overlaps_corruption(at, at.saturating_add(len));
        self.has_bad_ranges && self.inodes.get(&file).is_some_and(find)
    }

    /// The length of the prefix of a file in which corruption is detectable by checksums. This is
    /// all durable data or, with `spare_end`, only data that was followed by several later fsyncs
    /// of the file.
    pub fn corruptible_len(&self, path: &str, spare_end: bool) -> u64 {
        let durable = self.durable_len(path);
        let inode = self.dir_entries.get(path).map(|file| &self.inodes[file]);
        inode.map_or(0, |inode| inode.detectable_prefix_len(spare_end).min(durable))
    }

    /// Returns a copy of the disk as it would be after a power loss that drops all unsynced data.
    pub fn durable_copy(&self) -> Files {
        let mut copy = self.clone();
        copy.power_loss(&mut |_, _| 0, None);
        copy.pending_damage_report = DamageReport::default();
        copy
    }

    /// Replaces this disk with `with`. File numbers keep counting up, so that none is reused.
    pub fn replace_all_files(&mut self, with: Files) {
        let next_file_no = self.next_file_no.max(with.next_file_no);
        *self = Files { next_file_no, fault_limit_bytes: self.fault_limit_bytes, ..with };
    }

    /// Erases the disk.
    pub fn wipe(&mut self) {
        self.replace_all_files(Files::new(host::unit::Size(self.capacity_bytes)));
    }
}
