//! The faults on a disk: when they begin and end, and what they do to reads, writes and syncs.
//! `io_faults` decides which operations they hit. `plan_entry` is the index of the planned fault.

use std::io::{ErrorKind, Result};
use std::ops::Range;

use filesystem::device::SharedFileSystem;
use filesystem::extents::extents_of;
use filesystem::latent::DeviceContents;
use filesystem::{PAGE_BYTES, SECTOR_BYTES, SyncRequest, SyncScope};
use hardware::files::{FileNo, persistence};
use hardware::latent::{DamageCause, DamageOnset};
use host::Rng;
use host::unit::Size;

use super::{DiskImage, HostDisk};
use crate::Time;
use crate::world::env::Env;
use crate::world::storage::io_effect::IoEffect;
use crate::world::storage::io_faults::{FsyncFate, StrayWrite, eio_error, sample_sector};

fn name_of(files: &SharedFileSystem, file: FileNo) -> String {
    files.borrow().tree().name_of(file).unwrap_or_default()
}

/// Beginning and ending faults.
impl HostDisk {
    /// Leaves room for only `room` more bytes.
    pub(crate) fn limit_free_space(&mut self, plan_entry: usize, room: Size) {
        let used_bytes = self.files().used_bytes();
        self.capacity_limits.put(plan_entry, used_bytes.saturating_add(room.0));
        self.apply_capacity_limits();
    }

    pub fn excuse_exit_on_full_disk(&mut self, plan_entry: usize) {
        self.limits_that_excuse_exits.put(plan_entry, ());
    }

    pub(crate) fn announce_restart(&mut self, plan_entry: usize) {
        self.limits_with_restart.put(plan_entry, ());
    }

    pub fn require_space_for_all_writes(&mut self, plan_entry: usize) {
        self.limits_with_copy_on_write.put(plan_entry, ());
    }

    pub(crate) fn is_full_until_restart(&self) -> bool {
        self.limits_with_restart.latest_plan_entry().is_some()
    }

    pub(crate) fn lift_space_limit(&mut self, plan_entry: usize) {
        self.limits_with_restart.take(plan_entry);
        self.limits_with_copy_on_write.take(plan_entry);
        self.limits_that_excuse_exits.take(plan_entry);
        self.capacity_limits.take(plan_entry);
        self.apply_capacity_limits();
    }

    pub(super) fn apply_capacity_limits(&mut self) {
        self.files().set_capacity(self.capacity_bytes());
    }

    /// Injects `kind` into operations on paths that begin with `prefix`. `key` is the key of the
    /// fault's random streams.
    pub(crate) fn begin_io_fault(
        &mut self,
        env: &Env,
        plan_entry: usize,
        key: u64,
        prefix: &str,
        kind: IoEffect,
    ) {
        self.io_faults.begin(env, plan_entry, key, prefix, kind);
    }

    /// Ends a fault. Data whose fsync was faked becomes durable, unless another fault still fakes
    /// fsyncs.
    pub(crate) fn end_io_fault(&mut self, plan_entry: usize) {
        if !self.io_faults.end(plan_entry) {
            return;
        }
        if self.io_faults.fault_faking_dir_fsyncs().is_none() {
            self.files().complete_faked_syncs(Time::MAX);
        } else if !self.io_faults.fakes_file_fsyncs() {
            self.files().complete_faked_syncs_without_names();
        }
    }

    pub(crate) fn mark_wipe_active(&mut self, plan_entry: usize) {
        self.active_wipes.put(plan_entry, ());
    }

    /// Ends a wipe. Returns whether the plan entry had wiped this disk.
    pub(crate) fn clear_active_wipe(&mut self, plan_entry: usize) -> bool {
        self.active_wipes.take(plan_entry).is_some()
    }

    pub(crate) fn save_pre_fault_copy(&mut self, plan_entry: usize) {
        let mut files = self.files().durable_copy();
        files.reveal_damage(DamageOnset::PowerLoss);
        let image = DiskImage { files, has_linux_tree: self.has_linux_tree };
        self.pre_fault_copies.push((plan_entry, image));
    }

    pub(crate) fn take_pre_fault_copy(&mut self, plan_entry: usize) -> Option<DiskImage> {
        let index = self.pre_fault_copies.iter().position(|(owner, _)| *owner == plan_entry)?;
        Some(self.pre_fault_copies.remove(index).1)
    }

    /// Returns the files under `prefix` that have corruptible sectors, each with the number of such
    /// sectors.
    pub(crate) fn corruptible_files(&self, prefix: &str, exclude_tail: bool) -> Vec<(FileNo, u64)> {
        let files = self.files();
        let sectors = |file| (file, files.corruptible_len(file, exclude_tail) / SECTOR_BYTES);
        let all = files.tree().files_with_prefix(prefix).into_iter().map(sectors);
        all.filter(|(_, sectors)| *sectors > 0).collect()
    }

    /// Picks `count` random sectors from the result of [`HostDisk::corruptible_files`], and
    /// makes them unreadable or flips bits in them.
    pub(crate) fn corrupt_random_sectors(
        &mut self,
        env: &mut Env,
        candidates: &[(FileNo, u64)],
        count: u64,
        unreadable: bool,
        cause: DamageCause,
        rng: &mut Rng,
    ) {
        for _ in 0..count {
            let (file, sector) =
                sample_sector(candidates, rng).expect("the candidates have sectors");
            let seed = rng.bits();
            let range = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
            self.files().corrupt(file, range, (!unreadable).then_some(seed), cause);
            env.add_to_digest("damage", file, sector);
        }
        self.reveal_damage(env, DamageOnset::Now);
    }
}

/// The effects on operations.
impl HostDisk {
    /// Fails if a fault rejects a read of this range.
    pub(in crate::world::storage) fn admit_read(
        &mut self,
        env: &mut Env,
        file: FileNo,
        range: Range<u64>,
    ) -> Result<()> {
        self.note_read(file, range.clone());
        if let Some(plan_entry) = self.files().unreadable_cause(file, range) {
            env.faults.add_effects(plan_entry, 1);
            env.add_to_digest("bad_sector", env.hosts.rng_key(self.host), file);
            return Err(eio_error());
        }
        self.io_faults.check_read(env, file, || name_of(&self.shared, file))
    }

    /// Records whether the current boot has read corrupt data.
    pub(in crate::world::storage) fn note_read(&mut self, file: FileNo, range: Range<u64>) {
        if self.shared.borrow().was_corrupted(file, range) {
            self.losses.note_corrupt_read();
        }
    }

    /// Fails if a fault rejects a write to the file.
    pub fn admit_write(&mut self, env: &mut Env, file: FileNo) -> Result<()> {
        if self.limits_with_copy_on_write.latest_plan_entry().is_some()
            && self.files().free_bytes() < PAGE_BYTES
        {
            self.count_failed_write(env, ErrorKind::StorageFull);
            return Err(ErrorKind::StorageFull.into());
        }
        self.io_faults.check_write(env, file, || name_of(&self.shared, file))
    }

    /// May keep the write that was just made to `ranges` from reaching its place on the device, and
    /// put its last range somewhere else.
    pub(in crate::world::storage) fn maybe_lose_or_misdirect(
        &mut self,
        env: &mut Env,
        file: FileNo,
        ranges: impl Iterator<Item = Range<u64>> + Clone,
    ) {
        let Some(last) = ranges.clone().filter(|range| !range.is_empty()).last() else { return };
        let Some(StrayWrite { cause, misdirected_below, mut rng }) =
            self.io_faults.sample_stray_write(env, file, || name_of(&self.shared, file))
        else {
            return;
        };
        let mut files = self.files();
        ranges.for_each(|range| files.lose_write(file, range, cause));
        let Some(prefix) = misdirected_below else { return };
        let sectors = |file: FileNo| (file, files.tree()[file].size().div_ceil(SECTOR_BYTES));
        let targets: Vec<_> =
            files.tree().files_with_prefix(&prefix).into_iter().map(sectors).collect();
        if let Some((target, sector)) = sample_sector(&targets, &mut rng) {
            let data = files.contents(file).read(last);
            let offset = sector * SECTOR_BYTES;
            let end = files.tree()[target].size().min(offset + data.len());
            files.add_damage(
                target,
                offset..end,
                DeviceContents::Bytes(extents_of(offset, &data)),
                cause,
            );
        }
    }

    /// The inode whose sync can fail. For a node that is not on Linux, that is only a file that it
    /// fsyncs.
    fn fallible_inode(&self, scope: &SyncScope, is_awaited: bool) -> Option<FileNo> {
        match *scope {
            SyncScope::Data { inode, .. } if is_awaited => Some(inode),
            _ if !self.has_linux_tree => None,
            SyncScope::Data { inode, .. } => {
                (!persistence(&self.files()).dirty_ranges(inode).is_empty()).then_some(inode)
            }
            SyncScope::Directory(inode) => Some(inode),
            SyncScope::Metadata | SyncScope::Everything => None,
        }
    }

    /// Lets faults fail the write-back of each file that a sync of everything covers.
    fn fail_some_files(&mut self, env: &mut Env, everything: &SyncRequest) {
        let dirty_files = persistence(&self.files()).dirty_files();
        for file in dirty_files {
            let name = || name_of(&self.shared, file);
            match self.io_faults.sample_fsync_fate(env, file, false, name) {
                FsyncFate::Fails { reverts } => {
                    let mut request = everything.clone();
                    request.scope = SyncScope::fdatasync(file);
                    self.files().fail_sync(&request, reverts);
                }
                FsyncFate::KeepsFailing => self.files().add_write_error(file),
                FsyncFate::Durable | FsyncFate::Lies { .. } => {}
            }
        }
    }

    /// Completes a sync that the device has finished, and returns whether it reports success.
    /// `is_awaited` says whether a caller waits for it.
    pub(in crate::world::storage) fn finish_sync(
        &mut self,
        env: &mut Env,
        request: SyncRequest,
        is_awaited: bool,
    ) -> bool {
        if self.has_linux_tree && request.scope == SyncScope::Everything {
            self.fail_some_files(env, &request);
        }
        let name = || request.scope.inode().map(|it| name_of(&self.shared, it)).unwrap_or_default();
        let fsynced_file = match request.scope {
            SyncScope::Data { inode, .. } if is_awaited => Some(inode),
            _ => None,
        };
        let fallible_inode = self.fallible_inode(&request.scope, is_awaited);
        let fate = match fallible_inode {
            Some(inode) => self.io_faults.sample_fsync_fate(env, inode, is_awaited, name),
            None => self.io_faults.infallible_sync_fate(env, name),
        };
        let mut files = self.shared.borrow();
        let covers_names =
            !files.model().is_strict() || !matches!(request.scope, SyncScope::Data { .. });
        match fate {
            FsyncFate::Fails { reverts } => _ = files.fail_sync(&request, reverts),
            FsyncFate::KeepsFailing => {
                fallible_inode.into_iter().for_each(|it| files.add_write_error(it))
            }
            FsyncFate::Lies { durable_at } => files.fake_sync(request, durable_at, is_awaited),
            FsyncFate::Durable => {
                match self.io_faults.fault_faking_dir_fsyncs().filter(|_| covers_names) {
                    Some(plan_entry) => {
                        files.complete_sync(&request.without_names());
                        let has_effect = is_awaited && persistence(&files).has_pending_metadata();
                        env.faults.add_effects(plan_entry, u64::from(has_effect));
                        files.fake_sync(request, Time::MAX, is_awaited);
                    }
                    None => files.complete_sync(&request),
                }
            }
        }
        if !persistence(&files).has_pending_metadata() {
            self.commit_due = None;
        }
        let has_succeeded = matches!(fate, FsyncFate::Durable | FsyncFate::Lies { .. });
        fsynced_file.into_iter().filter(|_| has_succeeded).for_each(|file| files.note_fsync(file));
        has_succeeded
    }
}
