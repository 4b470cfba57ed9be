//! Storage: the disk of each host, and the underlying block devices. The crate `filesystem` models a
//! disk's contents, and `hardware::disk` the duration of operations. Rust nodes come in through
//! `node_io`, and Linux programs through `linux_io`. Both get the same files, cache and faults.
//!
//! Directory operations and truncation take effect immediately. A write goes to the page cache
//! immediately and returns after the copy. Uncached reads and fsyncs queue on the device, which is
//! shared fairly among its hosts and their I/O classes. The data that an fsync covers is fixed when
//! the fsync is submitted.

mod device;
mod disk;
mod export;
mod io_effect;
mod io_faults;
mod linux_io;
mod locks;
mod losses;
mod node_io;
mod sharing;
mod sites;
mod tearing;
mod tracing;
mod volumes;
mod writeback;

use device::{BlockDevice, DeviceJob, DeviceJobKind};
pub(crate) use disk::{DiskImage, PowerLossSpec};
use disk::{HostDisk, PowerLossOutcome};
use filesystem::{SyncRequest, SyncScope};
use hardware::disk::DiskParams;
use host::Rng;
use host::backend::{OpOutput, Ticket};
use host::simulated::services::ServiceSpec;
use host::unit::nanos;
pub use io_effect::{AfterFailedFsync, IoEffect};
use locks::FileLocks;
use performance::critical_path::Wait;
use record::site::SiteKind;
use sharing::Disks;
pub(crate) use tearing::TornWriteParams;
use volumes::DeviceTable;

use super::env::Env;
use super::faults::DiskEvent;
use super::scheduler::WaitReason;
use crate::Time;

/// A sync that a node or a program asks for.
struct AwaitedSync {
    scope: SyncScope,
    /// The bytes that the device has to write.
    bytes: u64,
    /// The bytes that the caller has taken from the cache's dirty pages.
    dirty_bytes: u64,
    /// Whether a failure is the result of the request, besides being recorded in the file.
    returns_error: bool,
}

/// The disks and devices of all hosts.
#[derive(Default)]
pub(crate) struct Storage {
    params: DiskParams,
    disks: Disks,
    device_table: DeviceTable,
    locks: FileLocks,
    /// The last id of a file handle or a device job.
    last_handle_or_job_id: u64,
}

impl Storage {
    pub(super) fn new(env: &mut Env) -> Storage {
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
        let disk = |host| HostDisk::new(env, host, &params);
        let disks = Disks::new((0..env.hosts.len()).map(disk).collect());
        Storage { params, disks, device_table: DeviceTable::new(env), ..Storage::default() }
    }

    /// Puts the hosts that share a volume on one disk.
    pub fn share_disks(&mut self, specs: &[ServiceSpec]) {
        self.disks.share(specs);
        (0..specs.len()).for_each(|it| self.device_table.share(it, self.disks.owner_of(it)));
    }

    /// The hosts that use the disk of `host`, in order.
    pub(crate) fn hosts_on_disk_of(&self, host: usize) -> Vec<usize> {
        self.disks.users_of(host)
    }

    /// The first of those. Reports know the disk by its name.
    pub(crate) fn disk_owner_of(&self, host: usize) -> usize {
        self.disks.owner_of(host)
    }

    pub fn disk(&self, host: usize) -> &HostDisk {
        &self.disks[host]
    }

    pub(crate) fn disk_mut(&mut self, host: usize) -> &mut HostDisk {
        &mut self.disks[host]
    }

    /// The host's first device, which is the one that faults stall and slow.
    pub(crate) fn first_device_mut(&mut self, host: usize) -> &mut BlockDevice {
        let device = self.device_table.first_device(host);
        &mut self.device_table[device]
    }

    /// The bytes that all files hold in the simulator's memory.
    pub(super) fn simulator_memory_bytes(&self) -> u64 {
        self.disks.iter().map(|disk| disk.files().memory_bytes()).sum()
    }

    /// The file systems check themselves at each power loss.
    pub(super) fn check_invariants(&self) {
        self.disks.iter().for_each(|disk| disk.dirty_pages.check_invariants());
    }

    fn next_handle_or_job_id(&mut self) -> u64 {
        self.last_handle_or_job_id += 1;
        self.last_handle_or_job_id
    }

    /// The data that the sync covers is fixed now.
    fn submit_sync(
        &mut self,
        env: &mut Env,
        host: usize,
        class: &'static str,
        sync: AwaitedSync,
    ) -> Ticket {
        let AwaitedSync { scope, bytes, dirty_bytes, returns_error } = sync;
        let disk = &mut self.disks[host];
        let demand = self.params.sync_demand(bytes, disk.sample_fsync_jitter(env));
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        let file = scope.inode().unwrap_or(0);
        let transfer_ns = self.params.device_write_demand(bytes) - self.params.op_ns;
        let service = [(Wait::DiskWrite, transfer_ns), (Wait::Fsync, demand - transfer_ns)];
        disk.trace_service(env, ticket, file, service);
        disk.visit_sync_site(env, host, &scope, SiteKind::Fsync);
        env.notify_disk_triggers(DiskEvent::Syncing, host);
        let request = disk.files().begin_sync(scope);
        let kind = DeviceJobKind::Sync { ticket, request, returns_error };
        self.submit_job(env, class, demand, DeviceJob { host, file, dirty_bytes, kind });
        ticket
    }

    fn submit_job(&mut self, env: &mut Env, class: &'static str, demand_ns: Time, job: DeviceJob) {
        let slowed_ns = self.disks[job.host].apply_slowdown(env, demand_ns);
        let id = self.next_handle_or_job_id();
        let device = self.device_table.device_of_file(job.host, job.file);
        self.trace_queue(env, device, &job);
        self.device_table[device].submit(env, id, class, slowed_ns, job);
        if slowed_ns > demand_ns {
            self.device_table[device].mark_delayed(id, env.now());
        }
        self.advance_device(env, device);
    }

    /// Completes the jobs that the device has finished by now, and schedules its next event.
    pub(super) fn advance_device(&mut self, env: &mut Env, device: usize) {
        for id in self.device_table[device].advance(env.now()) {
            if let Some((job, was_delayed)) = self.device_table[device].take_finished_job(env, id) {
                if was_delayed {
                    self.disks[job.host].trace_fault(env, &job);
                } else {
                    self.trace_queue(env, device, &job);
                }
                self.finish_job(env, job);
            }
        }
        self.device_table[device].report_load(env, device);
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
            DeviceJobKind::Sync { ticket, request, returns_error } => {
                env.add_to_digest("sync", file, dirty_bytes);
                let has_succeeded = self.finish_awaited_sync(env, host, request);
                let is_error = returns_error && !has_succeeded;
                let result =
                    if is_error { Err(io_faults::eio_error()) } else { Ok(OpOutput::Unit) };
                env.scheduler.complete_request(ticket, result);
            }
            DeviceJobKind::Read { ticket, range, is_direct } => {
                let data = self.finish_device_read(host, file, range, is_direct);
                env.scheduler.complete_request(ticket, Ok(OpOutput::Data(data)));
            }
            DeviceJobKind::Wait { ticket, outcome } => {
                env.scheduler.complete_request(ticket, Ok(outcome))
            }
            DeviceJobKind::CleanPages => disk.arm_writeback(env),
            DeviceJobKind::BackgroundSync { request, writer } => {
                disk.finish_sync(env, request, false);
                if let Some((ticket, done)) = writer {
                    env.scheduler.complete_request(ticket, Ok(done));
                }
            }
        }
    }

    /// Returns whether the sync reports success.
    fn finish_awaited_sync(&mut self, env: &mut Env, host: usize, request: SyncRequest) -> bool {
        let is_directory = matches!(request.scope, SyncScope::Directory(_));
        if !is_directory {
            env.stats.count_fsync();
        }
        env.note_input(host);
        let scope = request.scope.clone();
        let has_succeeded = self.disks[host].finish_sync(env, request, true);
        if has_succeeded {
            self.disks[host].visit_sync_site(env, host, &scope, SiteKind::Fsynced);
            let event = if is_directory { DiskEvent::DirSynced } else { DiskEvent::FileSynced };
            env.notify_disk_triggers(event, host);
        }
        has_succeeded
    }

    /// Closes a process's files. On Linux, its syncs still complete. The strict model drops its
    /// device jobs, and the data that those were writing does not become durable.
    pub(super) fn end_process(&mut self, env: &mut Env, host: usize) {
        self.locks.unlock_all(host);
        if self.disks[host].model().is_strict() {
            self.drop_jobs(env, host);
        }
        self.disks[host].close_all_files();
        self.disks[host].report_usage(env);
    }

    /// Cuts the power of a disk whose hosts have no process. See [`HostDisk::lose_power`].
    pub(super) fn lose_power(
        &mut self,
        env: &mut Env,
        host: usize,
        rng: &mut Rng,
        spec: PowerLossSpec<'_>,
    ) -> PowerLossOutcome {
        self.disks.users_of(host).into_iter().for_each(|user| self.drop_jobs(env, user));
        let outcome = self.disks[host].lose_power(env, rng, spec);
        self.disks[host].report_usage(env);
        outcome
    }

    /// Like [`Self::lose_power`], for the `victims` among the hosts of a disk, and only in `directories`.
    pub(super) fn lose_power_in(
        &mut self,
        env: &mut Env,
        victims: &[usize],
        directories: &[std::path::PathBuf],
        rng: &mut Rng,
        spec: PowerLossSpec<'_>,
    ) -> PowerLossOutcome {
        victims.iter().for_each(|host| self.drop_jobs(env, *host));
        let disk = &mut self.disks[victims[0]];
        let outcome = disk.lose_power_in(env, directories, rng, spec);
        disk.report_usage(env);
        outcome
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
    pub(crate) fn unstall(&mut self, env: &mut Env, host: usize) {
        if self.first_device_mut(host).unstall(env, host) {
            self.advance_device(env, self.device_table.first_device(host));
        }
    }

    /// Sets a plan entry's slowdown factor for the host's first device, or removes it if `factor`
    /// is `None`.
    pub(crate) fn set_slowdown(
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
