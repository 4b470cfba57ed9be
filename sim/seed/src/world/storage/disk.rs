//! The disk of one host: its files, its page cache, and the faults on them. The timing of
//! operations is in `device`.
//!
//! When capacity limits overlap, the lowest applies. Not modelled: gradual growth of other
//! programs' files.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};

use host::arm::OpOutput;
use host::unit::Size;
use host::{Chunks, IoClass, OpenMode, Rng};

use super::io_faults::{IoFaultKind, IoFaults, SECTOR_BYTES, eio_error};
use super::losses::DiskLosses;
use super::tearing::TornWriteParams;
use crate::Time;
use crate::draw::JitterStream;
use crate::event::KernelEvent;
use crate::model::disk::{DirtyPageTracker, DiskParams};
use crate::model::files::{FileNo, Files, Survivor, SyncMark};
use crate::model::latent::DamageCause;
use crate::model::overlaps::ActiveFaultValues;
use crate::world::env::Env;
use crate::world::scheduled_event::ScheduledEvent;

/// The result of a power loss on one disk.
pub(crate) struct PowerLossOutcome {
    pub survivors: Vec<Survivor>,
    pub lost_bytes: u64,
    pub torn_sectors: u64,
}

/// The file system of a host.
#[derive(Default)]
pub(crate) struct HostFileSystem {
    host: usize,
    files: Files,
    /// The open files, by handle.
    open_files: BTreeMap<u64, FileNo>,
    dirty_pages: DirtyPageTracker,
    /// The files whose pages are in the cache.
    cached_files: BTreeSet<FileNo>,
    writeback_armed: bool,
    fsync_jitter_stream: JitterStream,
    /// The bytes written by class, over all boots.
    bytes_written_by_class: BTreeMap<&'static str, u64>,
    io_faults: IoFaults,
    /// The capacity limits that faults impose, in bytes.
    capacity_limits: ActiveFaultValues<u64>,
    /// A copy of the files from the start of a fault, to be restored when it ends. Keyed by plan
    /// entry.
    pre_fault_copies: Vec<(usize, Files)>,
    /// The active plan entries that have wiped this disk.
    active_wipes: ActiveFaultValues<()>,
    losses: DiskLosses,
}

/// File operations.
impl HostFileSystem {
    pub(super) fn new(host: usize, capacity: Size, params: &DiskParams) -> HostFileSystem {
        HostFileSystem {
            host,
            files: Files::new(capacity),
            dirty_pages: DirtyPageTracker::new(params),
            io_faults: IoFaults::new(host),
            ..HostFileSystem::default()
        }
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    pub fn losses(&self) -> &DiskLosses {
        &self.losses
    }

    /// The bytes that were written under a class, over all boots.
    pub fn bytes_written(&self, class: &str) -> u64 {
        self.bytes_written_by_class.get(class).copied().unwrap_or(0)
    }

    /// Returns the path, length, durable bytes and dirty bytes of each file.
    pub(in crate::world) fn file_stats(&self) -> Vec<(String, u64, u64, u64)> {
        let describe = |path: String| {
            let file = self.files.find(&path)?;
            let durable = self.files.durable_len(&path);
            Some((path, self.files.len(file), durable, self.dirty_pages.dirty(file)))
        };
        self.files.list("").into_iter().filter_map(describe).collect()
    }

    pub(super) fn resolve_handle(&self, handle: u64) -> Result<FileNo> {
        let found = self.open_files.get(&handle).copied();
        found.ok_or_else(|| Error::new(ErrorKind::NotConnected, "the file is closed"))
    }

    pub(super) fn open(&mut self, path: &str, mode: OpenMode, handle: u64) -> Result<FileNo> {
        let file = self.files.open(path, mode)?;
        self.open_files.insert(handle, file);
        Ok(file)
    }

    /// Closes a handle. Returns whether it was open.
    pub(super) fn close(&mut self, handle: u64) -> bool {
        self.open_files.remove(&handle).map(|file| self.files.close(file)).is_some()
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        self.files.rename(from, to)
    }

    pub fn remove(&mut self, path: &str) -> Result<()> {
        if let Some(file) = self.files.find(path) {
            self.dirty_pages.forget(file);
        }
        self.files.remove(path)
    }

    pub fn truncate(&mut self, handle: u64, len: u64) -> Result<()> {
        self.files.truncate(self.resolve_handle(handle)?, len)
    }

    pub fn file_len(&self, handle: u64) -> Result<u64> {
        Ok(self.files.len(self.resolve_handle(handle)?))
    }

    /// Appends to a file. Returns the file and the result for the writer.
    pub(super) fn append(
        &mut self,
        env: &mut Env,
        handle: u64,
        data: Chunks,
    ) -> Result<(FileNo, OpOutput)> {
        let file = self.resolve_handle(handle)?;
        self.io_faults.check_write(env, &self.files, file)?;
        let changes = usize::from(!data.is_empty());
        let offset = self.files.append(file, data)?;
        self.io_faults.maybe_lose_or_misdirect(env, &mut self.files, file, changes);
        Ok((file, OpOutput::Number(offset)))
    }

    /// Writes extents to a file. Returns the file and the result for the writer.
    pub(super) fn write_at(
        &mut self,
        env: &mut Env,
        handle: u64,
        extents: &[(u64, Chunks)],
    ) -> Result<(FileNo, OpOutput)> {
        let file = self.resolve_handle(handle)?;
        self.io_faults.check_write(env, &self.files, file)?;
        self.files.write_at(file, extents)?;
        let changes = extents.iter().filter(|(_, data)| !data.is_empty()).count();
        self.io_faults.maybe_lose_or_misdirect(env, &mut self.files, file, changes);
        Ok((file, OpOutput::Unit))
    }

    pub(super) fn count_failed_write(&self, env: &mut Env, kind: ErrorKind) {
        env.faults.count_effect(
            self.capacity_limits.latest_plan_entry().filter(|_| kind == ErrorKind::StorageFull),
        );
    }

    /// Returns the file if a read of this range succeeds.
    pub(super) fn file_if_readable(
        &mut self,
        env: &mut Env,
        handle: u64,
        offset: u64,
        len: u64,
    ) -> Result<FileNo> {
        let file = self.resolve_handle(handle)?;
        if let Some(plan_entry) = self.files.unreadable_cause(file, offset, len) {
            env.faults.add_effects(plan_entry, 1);
            self.losses.note_corrupt_read();
            env.add_to_digest("bad_sector", env.hosts.rng_key(self.host), file);
            return Err(eio_error());
        }
        self.io_faults.check_read(env, &self.files, file)?;
        Ok(file)
    }

    /// Reads through the page cache. The data may be corrupt.
    pub(super) fn read(&mut self, file: FileNo, offset: u64, len: u64) -> Chunks {
        if self.files.overlaps_corruption(file, offset, len) {
            self.losses.note_corrupt_read();
        }
        self.files.read_at(file, offset, len)
    }

    /// Finishes a read that the device has served. Unless it is `direct`, the file is cached
    /// afterwards.
    pub(super) fn finish_device_read(
        &mut self,
        file: FileNo,
        offset: u64,
        len: u64,
        direct: bool,
    ) -> Chunks {
        if direct {
            return self.files.read_direct(file, offset, len);
        }
        self.cached_files.insert(file);
        self.read(file, offset, len)
    }

    /// Samples the random number that determines the duration of an fsync.
    pub(super) fn sample_fsync_jitter(&mut self, env: &Env) -> u64 {
        self.fsync_jitter_stream.sample(
            &env.rng_streams,
            "disk",
            env.hosts.rng_key(self.host),
            env.now(),
        )
    }

    pub(super) fn begin_fsync(&mut self, file: FileNo) -> SyncMark {
        self.files.sync_begin(file)
    }

    pub(super) fn end_fsync(&mut self, env: &mut Env, file: FileNo, mark: SyncMark) -> Result<()> {
        self.io_faults.end_fsync(env, &mut self.files, &mut self.losses, file, mark)
    }

    pub(super) fn begin_dir_fsync(&mut self) -> SyncMark {
        self.files.sync_dir_begin()
    }

    pub(super) fn end_dir_fsync(&mut self, env: &mut Env, mark: SyncMark) {
        self.io_faults.end_dir_fsync(env, &mut self.files, mark);
    }

    /// Returns the duration of a device job of this host, including slowdowns from I/O faults.
    pub(super) fn apply_slowdown(&mut self, env: &mut Env, demand_ns: Time) -> Time {
        self.io_faults.apply_slowdown(env, demand_ns)
    }
}

/// The page cache.
impl HostFileSystem {
    pub(super) fn is_cached(&self, file: FileNo) -> bool {
        self.cached_files.contains(&file)
    }

    /// Accounts for a write. Returns whether the cache is now over its dirty limit.
    pub(super) fn add_dirty(
        &mut self,
        env: &mut Env,
        file: FileNo,
        bytes: u64,
        class: IoClass,
    ) -> bool {
        self.cached_files.insert(file);
        *self.bytes_written_by_class.entry(class.0).or_default() += bytes;
        self.dirty_pages.wrote(env.now(), file, bytes);
        self.arm_writeback(env);
        self.dirty_pages.bytes_over_limit().is_some()
    }

    /// Hands the file's dirty bytes to a device job. Returns how many there are.
    pub(super) fn take_dirty_bytes(&mut self, file: FileNo) -> u64 {
        self.dirty_pages.start_writeback(file)
    }

    /// Records that a job with bytes from [`HostFileSystem::take_dirty_bytes`] has finished or was
    /// dropped.
    pub(super) fn end_device_write(&mut self, file: FileNo, bytes: u64) {
        self.dirty_pages.finish_writeback(file, bytes);
    }

    pub(super) fn arm_writeback(&mut self, env: &mut Env) {
        if !self.writeback_armed
            && let Some(at) = self.dirty_pages.next_writeback_time(env.now())
        {
            self.writeback_armed = true;
            env.scheduler.schedule(at, ScheduledEvent::Writeback(self.host));
        }
    }

    /// Handles the writeback timer: takes the dirty bytes of a file that is due, or sets the timer
    /// again.
    pub(super) fn take_due_writeback(&mut self, env: &mut Env) -> Option<(FileNo, u64)> {
        self.writeback_armed = false;
        let Some(file) = self.dirty_pages.file_due_for_writeback(env.now()) else {
            self.arm_writeback(env);
            return None;
        };
        Some((file, self.dirty_pages.start_writeback(file)))
    }
}

/// Boots, crashes and power losses.
impl HostFileSystem {
    pub(in crate::world) fn on_process_start(&mut self) {
        self.losses.clear_corrupt_read();
    }

    pub(super) fn close_all_files(&mut self) {
        self.open_files.clear();
    }

    /// Handles a process crash. The page cache survives.
    pub(in crate::world) fn handle_process_crash(&mut self, env: &mut Env) {
        self.files.process_crash();
        self.losses.collect_new_damage(env, self.host, &mut self.files);
    }

    /// Discards the page cache, which exposes any latent damage. The surviving part of the data
    /// that was not fsynced is given by `exact` if set, and sampled from `rng` otherwise.
    pub(in crate::world) fn lose_power(
        &mut self,
        env: &mut Env,
        rng: &mut Rng,
        exact: Option<&[Survivor]>,
        params: Option<TornWriteParams>,
    ) -> PowerLossOutcome {
        self.dirty_pages.clear();
        self.cached_files.clear();
        self.files.persist_due_lying_fsyncs(env.now());
        let identity = env.hosts.rng_key(self.host);
        let streams = env.rng_streams;
        let mut torn_sectors = 0;
        let mut outcomes = params
            .map(|t| (t.sector_bytes, t.sector_sampler(streams, identity, &mut torn_sectors)));
        let tear = outcomes.as_mut().map(|(sector, outcomes)| (*sector, outcomes as _));
        let io_faults = &mut self.io_faults;
        let survivors = match exact {
            Some(record) => self.files.power_loss_exact(record, tear),
            // Keeping nothing and keeping everything each find more bugs than keeping a uniformly
            // random fraction.
            None => self.files.power_loss(
                &mut |path, n| {
                    let kept = match rng.below(4) {
                        // Only surviving data can be torn.
                        0 | 1 if params.is_some() => n,
                        0 | 1 => 0,
                        2 => n,
                        _ => rng.between(0, n),
                    };
                    if path.is_empty() {
                        io_faults.sample_dir_ops_kept(n).unwrap_or(kept)
                    } else {
                        kept
                    }
                },
                tear,
            ),
        };
        drop(outcomes);
        // The survivor without a path counts directory operations instead of bytes.
        let directory = survivors.iter().filter(|s| s.path.is_empty());
        let lost_dir_ops = directory.map(|s| s.dirty_bytes - s.kept_bytes).sum();
        self.io_faults.count_lost_dir_ops(env, lost_dir_ops);
        self.losses.collect_new_damage(env, self.host, &mut self.files);
        let files = || survivors.iter().filter(|s| !s.path.is_empty());
        let unsynced: u64 = files().map(|s| s.dirty_bytes).sum();
        let lost = unsynced - files().map(|s| s.kept_bytes).sum::<u64>();
        env.event_outbox
            .push(self.host, KernelEvent::PowerLost { unsynced, lost, names: lost_dir_ops });
        PowerLossOutcome { survivors, lost_bytes: lost, torn_sectors }
    }

    /// Replaces all files with `files`, or wipes the disk if it is `None`.
    pub(in crate::world) fn replace_files_or_wipe(&mut self, env: &mut Env, files: Option<Files>) {
        self.losses.note_disk_replaced();
        match files {
            Some(files) => self.files.replace_all_files(files),
            None => self.files.wipe(),
        }
        env.add_to_digest("disk_changed", env.hosts.rng_key(self.host), self.files.used());
    }
}

/// Disk faults. `plan_entry` is the index of the planned fault.
impl HostFileSystem {
    /// Leaves room for only `room` more bytes.
    pub fn limit_free_space(&mut self, plan_entry: usize, room: Size) {
        self.capacity_limits.put(plan_entry, self.files.used().saturating_add(room.0));
        self.files.set_limit(self.capacity_limits.all().min());
    }

    pub fn lift_space_limit(&mut self, plan_entry: usize) {
        self.capacity_limits.take(plan_entry);
        self.files.set_limit(self.capacity_limits.all().min());
    }

    /// Injects `kind` into operations on paths that begin with `prefix`. `key` is the key of the
    /// fault's random streams.
    pub fn begin_io_fault(
        &mut self,
        env: &Env,
        plan_entry: usize,
        key: u64,
        prefix: &str,
        kind: IoFaultKind,
    ) {
        self.io_faults.begin(env, plan_entry, key, prefix, kind);
    }

    pub fn end_io_fault(&mut self, plan_entry: usize) {
        self.io_faults.end(&mut self.files, plan_entry);
    }

    pub fn mark_wipe_active(&mut self, plan_entry: usize) {
        self.active_wipes.put(plan_entry, ());
    }

    /// Ends a wipe. Returns whether the plan entry had wiped this disk.
    pub fn clear_active_wipe(&mut self, plan_entry: usize) -> bool {
        self.active_wipes.take(plan_entry).is_some()
    }

    pub fn save_pre_fault_copy(&mut self, plan_entry: usize) {
        self.pre_fault_copies.push((plan_entry, self.files.durable_copy()));
    }

    pub fn take_pre_fault_copy(&mut self, plan_entry: usize) -> Option<Files> {
        let index = self.pre_fault_copies.iter().position(|(owner, _)| *owner == plan_entry)?;
        Some(self.pre_fault_copies.remove(index).1)
    }

    /// Returns the files under `prefix` that have corruptible sectors, each with the number of such
    /// sectors.
    pub fn corruptible_files(&self, prefix: &str, exclude_tail: bool) -> Vec<(FileNo, u64)> {
        let sectors = |path: String| {
            let sectors = self.files.corruptible_len(&path, exclude_tail) / SECTOR_BYTES;
            Some((self.files.find(&path).filter(|_| sectors > 0)?, sectors))
        };
        self.files.list(prefix).into_iter().filter_map(sectors).collect()
    }

    /// Picks `count` random sectors from the result of [`HostFileSystem::corruptible_files`], and
    /// makes them unreadable or flips bits in them.
    pub fn corrupt_random_sectors(
        &mut self,
        env: &mut Env,
        candidates: &[(FileNo, u64)],
        count: u64,
        unreadable: bool,
        cause: DamageCause,
        rng: &mut Rng,
    ) {
        let total = candidates.iter().map(|(_, sectors)| sectors).sum();
        for _ in 0..count {
            let mut sector = rng.below(total);
            let seed = rng.bits();
            let hit = candidates.iter().find(|(_, sectors)| {
                let here = sector < *sectors;
                sector -= if here { 0 } else { *sectors };
                here
            });
            let file = hit.expect("every sampled sector belongs to a file").0;
            let range = (sector * SECTOR_BYTES, SECTOR_BYTES);
            if unreadable {
                self.files.make_unreadable(file, range, cause);
            } else {
                self.files.flip_bits(file, range, seed, cause);
            }
            env.add_to_digest("damage", file, sector);
        }
        self.losses.collect_new_damage(env, self.host, &mut self.files);
    }
}
