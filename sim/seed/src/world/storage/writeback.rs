//! What the kernel writes without being asked: dirty pages, and the journal. Under the strict model
//! write-back uses device time, but only an fsync makes anything durable.

use filesystem::SyncScope;
use hardware::files::{FileNo, persistence};
use host::IoClass;
use host::backend::{OpOutput, Ticket};
use host::unit::nanos;
use performance::critical_path::Wait;

use super::Storage;
use super::device::{DeviceJob, DeviceJobKind};
use super::disk::HostDisk;
use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::ScheduledEvent;
use crate::world::scheduler::WaitReason;

impl Storage {
    /// Makes the writer wait for the copy into the page cache, or for the device if the cache is
    /// over its dirty limit. `done` is the writer's result.
    pub(super) fn schedule_write_completion(
        &mut self,
        env: &mut Env,
        host: usize,
        file: FileNo,
        bytes: u64,
        class: IoClass,
        done: OpOutput,
    ) -> Ticket {
        env.add_to_digest("write", file, bytes);
        let disk = &mut self.disks[host];
        disk.visit_write_site(env, host, file);
        let is_throttled = disk.add_dirty(env, file, bytes, class);
        let ticket = env.scheduler.open_request(host, WaitReason::Disk);
        if is_throttled {
            let dirty_bytes = disk.take_dirty_bytes(file);
            self.submit_writeback(env, host, file, dirty_bytes, Some((class, ticket, done)));
        } else {
            let cost = self.params.write_cost(bytes);
            disk.trace_service(env, ticket, file, [(Wait::PageCache, cost)]);
            env.scheduler.complete_in(cost, ticket, done);
        }
        ticket
    }

    /// Handles [`ScheduledEvent::Writeback`]: writes back old dirty pages.
    pub(in crate::world) fn start_due_writeback(&mut self, env: &mut Env, host: usize) {
        let Some((file, dirty_bytes)) = self.disks[host].take_due_writeback(env) else { return };
        self.submit_writeback(env, host, file, dirty_bytes, None);
        if !self.disks[host].model().is_strict() {
            // Otherwise each of many small files would wait for the one before.
            self.disks[host].arm_writeback(env);
        }
    }

    /// Starts the write-back of a file, whose `dirty_bytes` the caller has taken from the cache.
    fn submit_writeback(
        &mut self,
        env: &mut Env,
        host: usize,
        file: FileNo,
        dirty_bytes: u64,
        writer: Option<(IoClass, Ticket, OpOutput)>,
    ) {
        let files = self.disks[host].files();
        let (class, bytes, kind) = if files.model().is_strict() {
            match writer {
                Some((class, ticket, outcome)) => {
                    (class.0, dirty_bytes, DeviceJobKind::Wait { ticket, outcome })
                }
                None => ("writeback", dirty_bytes, DeviceJobKind::CleanPages),
            }
        } else {
            let request = files.begin_sync(SyncScope::fdatasync(file));
            let writer = writer.map(|(_, ticket, done)| (ticket, done));
            let bytes = persistence(&files).dirty_ranges(file).len();
            ("writeback", bytes, DeviceJobKind::BackgroundSync { request, writer })
        };
        drop(files);
        let job = DeviceJob { host, file, dirty_bytes, kind };
        let demand = self.params.device_write_demand(bytes);
        if let Some(ticket) = job.kind.ticket() {
            self.disks[host].trace_service(env, ticket, file, [(Wait::DiskWrite, demand)]);
        }
        self.submit_job(env, class, demand, job);
    }

    /// Schedules a journal commit for a change to metadata, if the file system has a journal.
    pub fn on_metadata_change(&mut self, env: &mut Env, host: usize) {
        let disk = &mut self.disks[host];
        disk.visit_metadata_site(env, host);
        disk.report_usage(env);
        let Some(interval) = disk.model().commit_interval() else { return };
        if disk.commit_due.is_none() && persistence(&disk.files()).has_pending_metadata() {
            let due = *disk.commit_due.insert(env.now() + nanos(interval));
            disk.arm_journal_timer(env, due);
        }
    }

    /// Handles [`ScheduledEvent::JournalCommit`].
    pub(in crate::world) fn commit_due_journal(&mut self, env: &mut Env, host: usize) {
        let disk = &mut self.disks[host];
        disk.is_journal_timer_armed = false;
        match disk.commit_due {
            Some(due) if due > env.now() => disk.arm_journal_timer(env, due),
            Some(_) => {
                disk.commit_due = None;
                let request = disk.files().begin_sync(SyncScope::Metadata);
                let demand = self.params.sync_demand(0, disk.sample_fsync_jitter(env));
                let kind = DeviceJobKind::BackgroundSync { request, writer: None };
                self.submit_job(
                    env,
                    "dir",
                    demand,
                    DeviceJob { host, file: 0, dirty_bytes: 0, kind },
                );
            }
            None => {}
        }
    }
}

impl HostDisk {
    /// One timer serves all commits, because most are overtaken by an fsync.
    fn arm_journal_timer(&mut self, env: &mut Env, due: Time) {
        if !std::mem::replace(&mut self.is_journal_timer_armed, true) {
            env.scheduler.schedule(due, ScheduledEvent::JournalCommit(self.host));
        }
    }
}
