//! The disk of one host: its files, its page cache, and the faults on them. The timing of
//! operations is in `device`.
//!
//! When capacity limits overlap, the lowest applies. Not modelled: gradual growth of other
//! programs' files.

mod faults;
mod lifecycle;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};

use filesystem::{FileSystem, SECTOR_BYTES};
use host::backend::OpOutput;
use host::unit::Size;
use host::{Chunks, IoClass, OpenMode};

pub(super) use lifecycle::PowerLossOutcome;

use super::io_faults::{FsyncFate, IoFaults, StrayWrite, eio_error, sample_sector};
use super::linux::LinuxDisk;
use super::losses::DiskLosses;
use crate::Time;
use crate::draw::JitterStream;
use crate::model::disk::{DirtyPageTracker, DiskParams};
use crate::model::files::{FileNo, Files, SyncMark};
use crate::model::latent::{DamageCause, DamageKind, DamageOnset};
use crate::model::overlaps::ActiveFaultValues;
use crate::world::env::Env;
use crate::world::scheduled_event::ScheduledEvent;

/// A copy of what is durable on a disk.
pub(crate) struct DiskImage {
    files: Files,
    linux: Option<FileSystem>,
}

/// The file system of a host.
#[derive(Default)]
pub(crate) struct HostFileSystem {
    pub(super) host: usize,
    capacity: Size,
    /// The flat files of the host interface.
    files: Files,
    /// The file system of Linux programs, once one has started.
    pub(super) linux: Option<LinuxDisk>,
    pub(super) is_journal_timer_armed: bool,
    /// The open files, by handle.
    open_files: BTreeMap<u64, FileNo>,
    dirty_pages: DirtyPageTracker,
    /// The files whose pages are in the cache.
    cached_files: BTreeSet<FileNo>,
    writeback_armed: bool,
    fsync_jitter_stream: JitterStream,
    /// The number of fsyncs that were started, over all boots.
    started_fsync_count: u64,
    /// The bytes written by class, over all boots.
    bytes_written_by_class: BTreeMap<&'static str, u64>,
    io_faults: IoFaults,
    /// The capacity limits that faults impose, in bytes.
    capacity_limits: ActiveFaultValues<u64>,
    /// A copy of the files from the start of a fault, to be restored when it ends. Keyed by plan
    /// entry.
    pre_fault_copies: Vec<(usize, DiskImage)>,
    /// The active plan entries that have wiped this disk.
    active_wipes: ActiveFaultValues<()>,
    pub(super) losses: DiskLosses,
}

/// Free space below this is low, however small the disk is.
const LOW_SPACE_BYTES: u64 = 1 << 20;

fn name_of(files: &Files, file: FileNo) -> String {
    files.name(file).unwrap_or_default().to_string()
}

/// File operations.
impl HostFileSystem {
    pub(super) fn new(host: usize, capacity: Size, params: &DiskParams) -> HostFileSystem {
        HostFileSystem {
            host,
            capacity,
            files: Files::new(capacity),
            dirty_pages: DirtyPageTracker::new(params),
            io_faults: IoFaults::new(host),
            ..HostFileSystem::default()
        }
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// The Linux file system, which must exist, and the faults on its operations.
    pub(super) fn linux_and_faults(&mut self) -> (&mut LinuxDisk, &mut IoFaults) {
        (self.linux.as_mut().expect("the disk has been formatted"), &mut self.io_faults)
    }

    /// The space that files may use, which faults can reduce.
    pub(super) fn capacity_bytes(&self) -> u64 {
        self.capacity_limits.all().fold(self.capacity.0, u64::min)
    }

    /// The space that files use.
    pub fn used_bytes(&self) -> u64 {
        self.files.used() + self.linux.as_ref().map_or(0, |it| it.files().tree().allocated_bytes())
    }

    /// The bytes that the files hold in the simulator's memory.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.files.memory_bytes() + self.linux.as_ref().map_or(0, |it| it.files().memory_bytes())
    }

    /// The length of the prefix of a file that any power loss would leave unchanged.
    pub fn durable_len(&self, path: &str) -> u64 {
        match &self.linux {
            Some(linux) => linux.find(path).map_or(0, |inode| linux.durable_len(inode)),
            None => self.files.durable_len(path),
        }
    }

    /// The total length of the files whose names start with `prefix`.
    pub fn file_bytes_with_prefix(&self, prefix: &str) -> u64 {
        let linux = self.linux.iter().flat_map(|linux| {
            linux.files_below(prefix).map(|inode| linux.files().tree()[inode].size())
        });
        self.files.total_len_with_prefix(prefix) + linux.sum::<u64>()
    }

    /// The number of files whose names start with `prefix`.
    pub fn file_count_with_prefix(&self, prefix: &str) -> usize {
        let linux = self.linux.as_ref().map_or(0, |linux| linux.files_below(prefix).count());
        self.files.list(prefix).len() + linux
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
        let linux = self.linux.iter().flat_map(LinuxDisk::file_stats);
        self.files.list("").into_iter().filter_map(describe).chain(linux).collect()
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
        self.io_faults.check_write(env, file, || name_of(&self.files, file))?;
        let changes = usize::from(!data.is_empty());
        let offset = self.files.append(file, data)?;
        self.maybe_lose_or_misdirect(env, file, changes);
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
        self.io_faults.check_write(env, file, || name_of(&self.files, file))?;
        self.files.write_at(file, extents)?;
        let changes = extents.iter().filter(|(_, data)| !data.is_empty()).count();
        self.maybe_lose_or_misdirect(env, file, changes);
        Ok((file, OpOutput::Unit))
    }

    /// May lose or misdirect the `changes` extents that were just written to the file.
    fn maybe_lose_or_misdirect(&mut self, env: &mut Env, file: FileNo, changes: usize) {
        let files = &mut self.files;
        let sample = || self.io_faults.sample_stray_write(env, file, || name_of(files, file));
        let Some(StrayWrite { cause, misdirected_below, mut rng }) =
            (changes > 0).then(sample).flatten()
        else {
            return;
        };
        let written = files.last_write(file).map(|(at, len)| files.read_at(file, at, len));
        files.lose_last_writes(file, changes, cause);
        let Some((prefix, data)) = misdirected_below.zip(written) else { return };
        let targets = files.list(&prefix).into_iter().filter_map(|path| files.find(&path));
        let targets: Vec<_> =
            targets.map(|it| (it, files.len(it).div_ceil(SECTOR_BYTES))).collect();
        if let Some((target, sector)) = sample_sector(&targets, &mut rng) {
            files.overwrite_on_device(target, sector * SECTOR_BYTES, &data, cause);
        }
    }

    pub fn count_failed_write(&self, env: &mut Env, kind: ErrorKind) {
        env.faults.count_effect(
            self.capacity_limits.latest_plan_entry().filter(|_| kind == ErrorKind::StorageFull),
        );
    }

    /// Counts a query of the free space as an effect of `disk_full`, if space is low. A node may
    /// then stop writing before any write fails.
    pub fn count_space_query(&self, env: &mut Env) {
        let capacity = self.capacity_bytes();
        let free = capacity.saturating_sub(self.used_bytes());
        if free < (capacity / 2).max(LOW_SPACE_BYTES) {
            env.faults.count_effect(self.capacity_limits.latest_plan_entry());
        }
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
        self.io_faults.check_read(env, file, || name_of(&self.files, file))?;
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
        let key = env.hosts.rng_key(self.host);
        let sample = self.fsync_jitter_stream.sample(&env.rng_streams, "disk", key, env.now());
        let bursts = &env.profile.fsync_bursts;
        let period = bursts.period_of(self.started_fsync_count);
        self.started_fsync_count += 1;
        period.map_or(sample, |period| {
            bursts.correlate(env.rng_streams.stream("disk_burst", key, period).bits(), sample)
        })
    }

    pub(super) fn begin_fsync(&mut self, file: FileNo) -> SyncMark {
        self.files.sync_begin(file)
    }

    pub(super) fn end_fsync(&mut self, env: &mut Env, file: FileNo, mark: SyncMark) -> Result<()> {
        match self.io_faults.sample_fsync_fate(env, file, || name_of(&self.files, file)) {
            FsyncFate::Durable => self.files.sync_end(mark),
            FsyncFate::Lies { durable_at } => self.files.ack_lying_fsync(mark, durable_at),
            FsyncFate::Fails { plan_entry, reverts } => {
                let shows = if reverts { DamageOnset::Now } else { DamageOnset::PowerLoss };
                self.files.fail_sync(
                    mark,
                    DamageCause { line: plan_entry, shows, counts: DamageKind::Told },
                );
                self.losses.add_damage(env, self.host, self.files.take_damage_report());
                return Err(eio_error());
            }
            FsyncFate::KeepsFailing => return Err(eio_error()),
        }
        Ok(())
    }

    pub(super) fn begin_dir_fsync(&mut self) -> SyncMark {
        self.files.sync_dir_begin()
    }

    pub(super) fn end_dir_fsync(&mut self, env: &mut Env, mark: SyncMark) {
        let Some(plan_entry) = self.io_faults.fault_faking_dir_fsyncs() else {
            return self.files.sync_end(mark);
        };
        self.files.ack_lying_fsync(mark, Time::MAX);
        env.faults.add_effects(plan_entry, u64::from(self.files.falsely_acked_dir_ops() > 0));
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

    /// Records that a file is read into the cache. Returns whether it was not there before.
    pub(super) fn mark_cached(&mut self, file: FileNo) -> bool {
        self.cached_files.insert(file)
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
