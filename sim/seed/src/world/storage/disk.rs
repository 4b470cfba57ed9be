//! The disk of one host: its files, its page cache, and the faults on them. The timing of
//! operations is in `device`.
//!
//! When capacity limits overlap, the lowest applies. Not modelled: gradual growth of other
//! programs' files.

mod faults;
mod lifecycle;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, MutexGuard};

use filesystem::crash::Probe;
use filesystem::device::SharedFileSystem;
use filesystem::{FileSystem, OperationId, PersistenceModel, flat};
use hardware::disk::{DirtyPageTracker, DiskParams};
use hardware::draw::JitterStream;
use hardware::files::{FileNo, persistence};
use hardware::overlaps::ActiveFaultValues;
use host::IoClass;
use host::unit::Size;
pub(super) use lifecycle::PowerLossOutcome;
pub(crate) use lifecycle::PowerLossSpec;

use super::io_faults::IoFaults;
use super::losses::DiskLosses;
use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::ScheduledEvent;

/// A copy of what is durable on a disk.
pub(crate) struct DiskImage {
    files: FileSystem,
    has_linux_tree: bool,
}

/// The disk of a host.
pub(crate) struct HostDisk {
    pub(super) host: usize,
    capacity: Size,
    /// A program's kernel changes it directly. Each power loss replaces it.
    shared: SharedFileSystem,
    /// Whether a program has put its directories on the disk.
    has_linux_tree: bool,
    /// When the oldest pending metadata is committed.
    pub(super) commit_due: Option<Time>,
    pub(super) is_journal_timer_armed: bool,
    /// The files that a Rust node has open, by handle.
    pub(super) open_files: BTreeMap<u64, FileNo>,
    pub(super) dirty_pages: DirtyPageTracker,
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
    /// The limits whose failed writes count as injected errors, after which a node may exit.
    limits_that_excuse_exits: ActiveFaultValues<()>,
    /// The limits that end with a restart of the node.
    limits_with_restart: ActiveFaultValues<()>,
    /// The limits under which even a write to allocated blocks needs space.
    limits_with_copy_on_write: ActiveFaultValues<()>,
    /// A copy of the files from the start of a fault, to be restored when it ends. Keyed by plan
    /// entry.
    pre_fault_copies: Vec<(usize, DiskImage)>,
    /// The active plan entries that have wiped this disk.
    active_wipes: ActiveFaultValues<()>,
    pub(super) losses: DiskLosses,
    /// The last change to metadata that was counted as a visit of a site.
    pub(super) last_visited_operation: OperationId,
}

/// Free space below this is low, however small the disk is.
const LOW_SPACE_BYTES: u64 = 1 << 20;

/// The probe that the caller of the run has attached.
pub(super) fn probe(env: &Env) -> Option<Arc<Probe>> {
    env.attachment.clone()?.downcast().ok()
}

/// Nothing in `files` may be pending.
fn mount(env: &Env, host: usize, mut files: FileSystem) -> SharedFileSystem {
    if env.hosts.is_node(host) {
        files.start_logging_usage();
    }
    if probe(env).is_some_and(|probe| probe.records) {
        files.start_recording();
    }
    SharedFileSystem::new(files)
}

/// The state of the files.
impl HostDisk {
    pub(super) fn new(env: &Env, host: usize, params: &DiskParams) -> HostDisk {
        let capacity = env.profile.hardware.disk_capacity;
        HostDisk {
            host,
            capacity,
            shared: mount(env, host, flat::format(env.disk_model, capacity.0)),
            has_linux_tree: false,
            commit_due: None,
            is_journal_timer_armed: false,
            open_files: BTreeMap::new(),
            dirty_pages: DirtyPageTracker::new(params),
            cached_files: BTreeSet::new(),
            writeback_armed: false,
            fsync_jitter_stream: JitterStream::default(),
            started_fsync_count: 0,
            bytes_written_by_class: BTreeMap::new(),
            io_faults: IoFaults::new(host),
            capacity_limits: ActiveFaultValues::default(),
            limits_that_excuse_exits: ActiveFaultValues::default(),
            limits_with_restart: ActiveFaultValues::default(),
            limits_with_copy_on_write: ActiveFaultValues::default(),
            pre_fault_copies: Vec::new(),
            active_wipes: ActiveFaultValues::default(),
            losses: DiskLosses::default(),
            last_visited_operation: 0,
        }
    }

    /// Borrows the file system. A second borrow panics.
    pub fn files(&self) -> MutexGuard<'_, FileSystem> {
        self.shared.borrow()
    }

    /// The file system, if a program has formatted the disk.
    pub(crate) fn linux_file_system(&self) -> Option<SharedFileSystem> {
        self.has_linux_tree.then(|| self.shared.clone())
    }

    pub(super) fn model(&self) -> PersistenceModel {
        self.files().model()
    }

    /// The space that files may use, which faults can reduce.
    fn capacity_bytes(&self) -> u64 {
        self.capacity_limits.all().fold(self.capacity.0, u64::min)
    }

    /// The length of the prefix of a file that its owner may take for durable.
    pub fn durable_len(&self, name: &str) -> u64 {
        let files = self.files();
        let file =
            files.tree().find_by_name(name).filter(|it| files.tree()[*it].contents().is_some());
        file.map_or(0, |file| files.acknowledged_len(file))
    }

    /// Whether a file has data, and its owner may take its name and all its bytes for durable.
    pub fn is_durable(&self, name: &str) -> bool {
        let files = self.files();
        files.tree().find_by_name(name).is_some_and(|file| files.is_acknowledged(file))
    }

    /// The total length of the files whose names start with `prefix`.
    pub fn file_bytes_with_prefix(&self, prefix: &str) -> u64 {
        let files = self.files();
        files.tree().files_with_prefix(prefix).iter().map(|file| files.tree()[*file].size()).sum()
    }

    /// The number of files whose names start with `prefix`.
    pub fn file_count_with_prefix(&self, prefix: &str) -> usize {
        self.files().tree().files_with_prefix(prefix).len()
    }

    pub fn losses(&self) -> &DiskLosses {
        &self.losses
    }

    /// The bytes that were written under a class, over all boots.
    pub(crate) fn bytes_written(&self, class: &str) -> u64 {
        self.bytes_written_by_class.get(class).copied().unwrap_or(0)
    }

    /// Returns the path, length, durable bytes and dirty bytes of each file.
    pub(in crate::world) fn file_stats(&self) -> Vec<(String, u64, u64, u64)> {
        let files = self.files();
        let describe = |file| {
            // Write-back cleans pages, but under the strict model it does not make them durable.
            let dirty = if files.model().is_strict() {
                self.dirty_pages.dirty(file)
            } else {
                persistence(&files).dirty_ranges(file).len()
            };
            let name = files.tree().name_of(file).unwrap_or_default();
            (name, files.tree()[file].size(), files.acknowledged_len(file), dirty)
        };
        files.tree().files_with_prefix("").into_iter().map(describe).collect()
    }

    pub(super) fn resolve_handle(&self, handle: u64) -> Result<FileNo> {
        let found = self.open_files.get(&handle).copied();
        found.ok_or_else(|| Error::new(ErrorKind::NotConnected, "the file is closed"))
    }

    /// The write has succeeded, so it excuses no exit.
    pub(crate) fn count_write_without_space(&self, env: &mut Env) {
        env.faults.count_effect(self.capacity_limits.latest_plan_entry());
    }

    pub(crate) fn count_failed_write(&self, env: &mut Env, kind: ErrorKind) {
        if kind != ErrorKind::StorageFull {
            return;
        }
        env.faults.count_effect(self.capacity_limits.latest_plan_entry());
        if self.limits_that_excuse_exits.latest_plan_entry().is_some() {
            let now = env.now();
            env.hosts[self.host].note_induced_error(now);
        }
    }

    /// Counts a query of the free space as an effect of `disk_full`, if space is low. A node may
    /// then stop writing, or exit, before any write fails.
    pub(crate) fn count_space_query(&self, env: &mut Env) {
        let capacity = self.capacity_bytes();
        if self.files().free_bytes() < (capacity / 2).max(LOW_SPACE_BYTES) {
            self.count_failed_write(env, ErrorKind::StorageFull);
        }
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

    /// Returns the duration of a device job of this host, including slowdowns from I/O faults.
    pub(super) fn apply_slowdown(&mut self, env: &mut Env, demand_ns: Time) -> Time {
        self.io_faults.apply_slowdown(env, demand_ns)
    }
}

/// The page cache.
impl HostDisk {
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
        self.report_usage(env);
        self.cached_files.insert(file);
        *self.bytes_written_by_class.entry(class.0).or_default() += bytes;
        env.stats.count_file_write(bytes);
        self.dirty_pages.wrote(env.now(), file, bytes);
        self.arm_writeback(env);
        self.dirty_pages.bytes_over_limit().is_some()
    }

    /// Hands the file's dirty bytes to a device job. Returns how many there are.
    pub(super) fn take_dirty_bytes(&mut self, file: FileNo) -> u64 {
        self.dirty_pages.start_writeback(file)
    }

    /// Records that a job with bytes from [`HostDisk::take_dirty_bytes`] has finished or was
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
