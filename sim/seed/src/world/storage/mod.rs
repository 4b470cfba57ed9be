//! Storage: the disk of each host, and the underlying block devices. `model::files` models a disk's
//! contents, and `model::disk` the duration of operations. A host that runs Linux programs has a
//! file system instead; see `linux`.
//!
//! Directory operations and truncation take effect immediately. A write goes to the page cache
//! immediately and returns after the copy. Uncached reads and fsyncs queue on the device, which is
//! shared fairly among its hosts and their I/O classes. The data that an fsync covers is fixed when
//! the fsync is submitted.

mod device;
mod disk;
mod export;
mod io_faults;
mod linux;
mod linux_io;
mod locks;
mod losses;
mod tearing;
mod volumes;

use std::io::Result;

use host::backend::{OpOutput, Ticket};
use host::unit::nanos;
use host::{Chunks, DigestInputBuffer, IoClass, OpenMode, Rng};

use super::env::Env;
use super::faults::DiskEvent;
use super::scheduler::WaitReason;
use crate::Time;
use crate::model::disk::DiskParams;
use crate::model::files::{FileNo, Survivor};
use device::{BlockDevice, DeviceJob, DeviceJobKind};
pub(crate) use disk::DiskImage;
use disk::{HostFileSystem, PowerLossOutcome};
pub use io_faults::IoFaultKind;
use locks::FileLocks;
pub(crate) use tearing::TornWriteParams;
use volumes::DeviceTable;

/// The disks and devices of all hosts.
#[derive(Default)]
pub(crate) struct Storage {
    params: DiskParams,
    /// Indexed by host.
    disks: Vec<HostFileSystem>,
    device_table: DeviceTable,
    locks: FileLocks,
    /// The last id of a file handle or a device job.
    last_handle_or_job_id: u64,
}

impl Storage {
    pub(super) fn new(env: &Env) -> Storage {
        let hardware = &env.profile.hardware;
        let params = DiskParams {
            write_bandwidth: hardware.disk_write_bandwidth,
            read_bandwidth: hardware.disk_read_bandwidth,
            op_ns: nanos(hardware.disk_operation),
            cache_bandwidth: hardware.cache_bandwidth,
            cache_op_ns: nanos(hardware.cache_operation),
            sync: hardware.disk_sync.clone(),
            dirty_limit: hardware.dirty_limit,
            writeback_after_ns: nanos(hardware.writeback_after),
        };
        let disk = |host| HostFileSystem::new(host, hardware.disk_capacity, &params);
        let disks = (0..env.hosts.len()).map(disk).collect();
        Storage { params, disks, device_table: DeviceTable::new(env), ..Storage::default() }
    }

    pub fn disk(&self, host: usize) -> &HostFileSystem {
        &self.disks[host]
    }

    pub fn disk_mut(&mut self, host: usize) -> &mut HostFileSystem {
        &mut self.disks[host]
    }

    /// The host's first device, which is the one that faults stall and slow.
    pub fn first_device_mut(&mut self, host: usize) -> &mut BlockDevice {
        let device = self.device_table.first_device(host);
        &mut self.device_table[device]
    }

    /// The bytes that all files hold in the simulator's memory.
    pub(super) fn simulator_memory_bytes(&self) -> u64 {
        self.disks.iter().map(HostFileSystem::memory_bytes).sum()
    }

    fn next_handle_or_job_id(&mut self) -> u64 {
        self.last_handle_or_job_id += 1;
        self.last_handle_or_job_id
    }

    pub fn open(&mut self, host: usize, path: &str, mode: OpenMode) -> Result<OpOutput> {
        let wants_lock = mode == OpenMode::Locked;
        if wants_lock {
            self.locks.check_unlocked(host, path)?;
        }
        let file = self.disks[host].open(path, mode, self.last_handle_or_job_id + 1)?;
        let handle = self.next_handle_or_job_id();
        self.device_table.assign_device(host, path, file);
        if wants_lock {
            self.locks.lock(host, path, handle);
        }
        Ok(OpOutput::File(handle))
    }

    pub fn close(&mut self, host: usize, handle: u64) {
        if self.disks[host].close(handle) {
            self.locks.unlock(host, handle);
        }
    }

    pub fn rename(&mut self, env: &mut Env, host: usize, from: &str, to: &str) -> Result<OpOutput> {
        volumes::check_same_volume(from, to)?;
        self.disks[host].rename(from, to)?;
        env.notify_disk_triggers(DiskEvent::Renamed, host);
        Ok(OpOutput::Unit)
    }

    pub fn submit_append(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        data: Chunks,
        class: IoClass,
    ) -> Ticket {
        let bytes = data.len();
        let outcome = self.disks[host].append(env, handle, data);
        self.schedule_write_completion(env, host, outcome, bytes, class)
    }

    pub fn submit_write(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        extents: &[(u64, Chunks)],
        class: IoClass,
    ) -> Ticket {
        let bytes = extents.iter().map(|(_, data)| data.len()).sum();
        let outcome = self.disks[host].write_at(env, handle, extents);
        self.schedule_write_completion(env, host, outcome, bytes, class)
    }

    /// Makes the writer wait for the copy into the page cache, or for the device if the cache is
    /// over its dirty limit.
    fn schedule_write_completion(
        &mut self,
        env: &mut Env,
        host: usize,
        outcome: Result<(FileNo, OpOutput)>,
        bytes: u64,
        class: IoClass,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        let (file, done) = match outcome {
            Ok(written) => written,
            Err(error) => {
                disk.count_failed_write(env, error.kind());
                return env.scheduler.open_completed_request(host, Err(error));
            }
        };
        env.add_to_digest("write", file, bytes);
        let throttled = disk.add_dirty(env, file, bytes, class);
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        if let Some(inode) = linux::inode_of(file).filter(|_| throttled) {
            let dirty_bytes = disk.take_dirty_bytes(file);
            self.submit_inode_writeback(env, host, inode, dirty_bytes, Some(ticket));
        } else if throttled {
            let dirty_bytes = disk.take_dirty_bytes(file);
            let job = DeviceJob {
                host,
                file,
                dirty_bytes,
                kind: DeviceJobKind::Wait { ticket, outcome: done },
            };
            self.submit_job(env, class.0, self.params.device_write_demand(dirty_bytes), job);
        } else {
            env.scheduler.complete_in(self.params.write_cost(bytes), ticket, done);
        }
        ticket
    }

    /// Reads `len` bytes at `offset`. A `direct` read goes to the device even if the file is
    /// cached, as with `O_DIRECT`.
    pub fn submit_read(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        (offset, len): (u64, u64),
        direct: bool,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        let file = match disk.file_if_readable(env, handle, offset, len) {
            Ok(file) => file,
            Err(error) => return env.scheduler.open_completed_request(host, Err(error)),
        };
        let bytes = disk.files().len(file).saturating_sub(offset).min(len);
        let cached = !direct && disk.is_cached(file);
        let cost = self.params.read_cost(bytes, cached);
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        if cached {
            env.scheduler.complete_in(cost, ticket, OpOutput::Data(disk.read(file, offset, len)));
        } else {
            let kind = DeviceJobKind::Read { ticket, offset, len, direct };
            self.submit_job(env, "read", cost, DeviceJob { host, file, dirty_bytes: 0, kind });
        }
        ticket
    }

    pub fn submit_fsync(
        &mut self,
        env: &mut Env,
        host: usize,
        handle: u64,
        class: IoClass,
    ) -> Ticket {
        let disk = &mut self.disks[host];
        let file = match disk.resolve_handle(handle) {
            Ok(file) => file,
            Err(error) => return env.scheduler.open_completed_request(host, Err(error)),
        };
        let sample = disk.sample_fsync_jitter(env);
        let sync_mark = disk.begin_fsync(file);
        let dirty_bytes = disk.take_dirty_bytes(file);
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        let kind =
            DeviceJobKind::Fsync { ticket, boot_number: env.hosts[host].boot_number(), sync_mark };
        let demand = self.params.sync_demand(dirty_bytes, sample);
        self.submit_job(env, class.0, demand, DeviceJob { host, file, dirty_bytes, kind });
        ticket
    }

    pub fn submit_dir_fsync(&mut self, env: &mut Env, host: usize) -> Ticket {
        let disk = &mut self.disks[host];
        let demand = self.params.sync_demand(0, disk.sample_fsync_jitter(env));
        let sync_mark = disk.begin_dir_fsync();
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        let kind = DeviceJobKind::DirFsync {
            ticket,
            boot_number: env.hosts[host].boot_number(),
            sync_mark,
        };
        self.submit_job(env, "dir", demand, DeviceJob { host, file: 0, dirty_bytes: 0, kind });
        ticket
    }

    /// Writes back old dirty pages. On a flat disk this uses device time, but only an fsync makes
    /// the pages durable.
    pub(super) fn start_due_writeback(&mut self, env: &mut Env, host: usize) {
        let Some((file, dirty_bytes)) = self.disks[host].take_due_writeback(env) else { return };
        if let Some(inode) = linux::inode_of(file) {
            self.submit_inode_writeback(env, host, inode, dirty_bytes, None);
            // Otherwise each of many small files would wait for the one before.
            return self.disks[host].arm_writeback(env);
        }
        let job = DeviceJob { host, file, dirty_bytes, kind: DeviceJobKind::Writeback };
        self.submit_job(env, "writeback", self.params.device_write_demand(dirty_bytes), job);
    }

    fn submit_job(&mut self, env: &mut Env, class: &'static str, demand_ns: Time, job: DeviceJob) {
        let demand_ns = self.disks[job.host].apply_slowdown(env, demand_ns);
        let id = self.next_handle_or_job_id();
        let device = self.device_table.device_of_file(job.host, job.file);
        self.device_table[device].submit(env, id, class, demand_ns, job);
        self.advance_device(env, device);
    }

    /// Completes the jobs that the device has finished by now, and schedules its next event.
    pub(super) fn advance_device(&mut self, env: &mut Env, device: usize) {
        for id in self.device_table[device].advance(env.now()) {
            if let Some(job) = self.device_table[device].take_finished_job(id) {
                self.finish_job(env, job);
            }
        }
        self.device_table[device].schedule_next_event(env, device);
    }

    fn finish_job(
        &mut self,
        env: &mut Env,
        DeviceJob { host, file, dirty_bytes, kind }: DeviceJob,
    ) {
        let disk = &mut self.disks[host];
        disk.end_device_write(file, dirty_bytes);
        match kind {
            DeviceJobKind::Fsync { ticket, boot_number, sync_mark } => {
                let now = env.now();
                env.stats.count_fsync();
                env.digest.add(|buffer| {
                    DigestInputBuffer::new(buffer).num(now).num(host as u64).num(dirty_bytes);
                });
                let same_boot = env.hosts[host].boot_number() == boot_number;
                let outcome = if same_boot { disk.end_fsync(env, file, sync_mark) } else { Ok(()) };
                if outcome.is_ok() {
                    env.notify_disk_triggers(DiskEvent::FileSynced, host);
                }
                env.scheduler.complete_request(ticket, outcome.map(|()| OpOutput::Unit));
            }
            DeviceJobKind::DirFsync { ticket, boot_number, sync_mark } => {
                env.add_to_digest("sync_dir", env.hosts.rng_key(host), 0);
                if env.hosts[host].boot_number() == boot_number {
                    disk.end_dir_fsync(env, sync_mark);
                }
                env.notify_disk_triggers(DiskEvent::DirSynced, host);
                env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
            }
            DeviceJobKind::Read { ticket, offset, len, direct } => {
                let data = disk.finish_device_read(file, offset, len, direct);
                env.scheduler.complete_request(ticket, Ok(OpOutput::Data(data)));
            }
            DeviceJobKind::Wait { ticket, outcome: done } => {
                env.scheduler.complete_request(ticket, Ok(done))
            }
            DeviceJobKind::Writeback => disk.arm_writeback(env),
            DeviceJobKind::LinuxSync { ticket, request } => {
                self.finish_linux_sync(env, host, ticket, request)
            }
            DeviceJobKind::LinuxWriteback { waiter, request } => {
                let (linux, io_faults) = disk.linux_and_faults();
                linux.finish_sync(env, io_faults, request, false);
                if let Some(ticket) = waiter {
                    env.scheduler.complete_request(ticket, Ok(OpOutput::Unit));
                }
            }
        }
    }

    /// Closes a process's files. On a flat disk it also drops its device jobs, and the data that
    /// those were writing never becomes durable.
    pub(super) fn end_process(&mut self, env: &mut Env, host: usize) {
        self.disks[host].close_all_files();
        self.locks.unlock_all(host);
        if self.disks[host].linux.is_none() {
            self.drop_jobs(env, host);
        }
    }

    /// Cuts the power of a host that has no process. See [`HostFileSystem::lose_power`].
    pub(super) fn lose_power(
        &mut self,
        env: &mut Env,
        host: usize,
        rng: &mut Rng,
        exact: Option<&[Survivor]>,
        params: Option<TornWriteParams>,
    ) -> PowerLossOutcome {
        if self.disks[host].linux.is_some() {
            self.drop_jobs(env, host);
        }
        self.disks[host].lose_power(env, rng, exact, params)
    }

    fn drop_jobs(&mut self, env: &mut Env, host: usize) {
        for device in self.device_table.devices_of_host(host) {
            // A job that has finished by now takes effect, even if the process dies at this
            // instant.
            self.advance_device(env, device);
            for job in self.device_table[device].drop_jobs_of_host(env.now(), host) {
                self.disks[host].end_device_write(job.file, job.dirty_bytes);
            }
            self.advance_device(env, device);
        }
    }

    /// Undoes one [`BlockDevice::stall`] of the host's first device.
    pub fn unstall(&mut self, env: &mut Env, host: usize) {
        if self.first_device_mut(host).unstall(env, host) {
            self.advance_device(env, self.device_table.first_device(host));
        }
    }

    /// Sets a plan entry's slowdown factor for the host's first device, or removes it if `factor`
    /// is `None`.
    pub fn set_slowdown(
        &mut self,
        env: &mut Env,
        host: usize,
        plan_entry: usize,
        factor: Option<u64>,
    ) {
        self.first_device_mut(host).set_slowdown(env, plan_entry, factor);
        self.advance_device(env, self.device_table.first_device(host));
    }
}
