//! A block device: its job queue, and the faults that stall or slow it. When slowdowns overlap, the
//! largest applies.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use filesystem::SyncRequest;
use hardware::PPM_SCALE;
use hardware::files::FileNo;
use hardware::overlaps::ActiveFaultValues;
use hardware::share::RoundRobin;
use host::backend::{OpOutput, Ticket};
use record::event::KernelEvent;

use crate::Time;
use crate::world::env::Env;
use crate::world::scheduled_event::ScheduledEvent;

/// How long a device serves one I/O class before it switches to the next.
const IO_QUANTUM_NS: Time = 500_000;

/// An operation on a device.
pub(super) struct DeviceJob {
    pub host: usize,
    /// The file, or 0 for the directory.
    pub file: FileNo,
    /// The number of dirty bytes that the job writes.
    pub dirty_bytes: u64,
    pub kind: DeviceJobKind,
}

pub(super) enum DeviceJobKind {
    /// A sync that a node or a program waits for.
    Sync { ticket: Ticket, request: SyncRequest, returns_error: bool },
    /// A read of a Rust node.
    Read { ticket: Ticket, range: Range<u64>, is_direct: bool },
    /// A job that only takes time, such as a write while the page cache is over its dirty limit.
    Wait { ticket: Ticket, outcome: OpOutput },
    /// Write-back that makes nothing durable, as under the strict model.
    CleanPages,
    /// Write-back or a journal commit. A throttled writer may wait for it.
    BackgroundSync { request: SyncRequest, writer: Option<(Ticket, OpOutput)> },
}

impl DeviceJobKind {
    /// The request that waits for the job.
    pub fn ticket(&self) -> Option<Ticket> {
        match self {
            Self::Sync { ticket, .. } | Self::Read { ticket, .. } | Self::Wait { ticket, .. } => {
                Some(*ticket)
            }
            Self::BackgroundSync { writer, .. } => writer.as_ref().map(|(ticket, _)| *ticket),
            Self::CleanPages => None,
        }
    }
}

/// A block device.
#[derive(Default)]
pub(crate) struct BlockDevice {
    /// The fair queue, keyed by host, index in `classes` and lane.
    fair_queue: RoundRobin<(usize, usize, u64)>,
    /// The I/O classes so far. The queue compares its keys too often for them to hold names.
    classes: Vec<&'static str>,
    /// The number of files that the device serves concurrently.
    lane_count: u64,
    /// The jobs by ascending id. They mostly finish in that order.
    jobs: VecDeque<(u64, DeviceJob)>,
    /// For each job that a fault has delayed: since when.
    delayed_since: BTreeMap<u64, Time>,
    /// The time of the device's next scheduled event.
    next_event_at: Option<Time>,
    stall_depth: u32,
    stalled_at: Time,
    /// The last plan entry that stalled the device.
    stall_plan_entry: usize,
    /// The active slowdown factors.
    slowdown_factors: ActiveFaultValues<u64>,
}

impl BlockDevice {
    pub(super) fn new(lane_count: u64) -> BlockDevice {
        BlockDevice {
            fair_queue: RoundRobin::new(lane_count as u32, IO_QUANTUM_NS),
            lane_count,
            ..BlockDevice::default()
        }
    }

    pub(super) fn submit(
        &mut self,
        env: &mut Env,
        id: u64,
        class: &'static str,
        demand_ns: Time,
        job: DeviceJob,
    ) {
        env.faults.count_effect((self.stall_depth > 0).then_some(self.stall_plan_entry));
        env.faults.count_effect(self.slowdown_factors.latest_plan_entry());
        let class = self.classes.iter().position(|known| *known == class).unwrap_or_else(|| {
            self.classes.push(class);
            self.classes.len() - 1
        });
        self.fair_queue.submit(
            env.now(),
            (job.host, class, job.file % self.lane_count),
            id,
            demand_ns,
        );
        assert!(self.jobs.back().is_none_or(|(last, _)| *last < id), "job ids must ascend");
        self.jobs.push_back((id, job));
        if self.stall_depth > 0 || self.slowdown_factors.latest_plan_entry().is_some() {
            self.mark_delayed(id, env.now());
        }
    }

    /// Records that a fault delays a new job.
    pub(super) fn mark_delayed(&mut self, id: u64, now: Time) {
        self.delayed_since.insert(id, now);
    }

    fn mark_all_delayed(&mut self, now: Time) {
        for (id, _) in &self.jobs {
            self.delayed_since.entry(*id).or_insert(now);
        }
    }

    /// Advances the device to `now`, and returns the ids of the jobs that have finished.
    pub(super) fn advance(&mut self, now: Time) -> Vec<u64> {
        let mut done = Vec::new();
        self.fair_queue.advance(now, &mut done);
        done
    }

    fn remove_job(&mut self, id: u64) -> Option<DeviceJob> {
        let entry = match self.jobs.binary_search_by_key(&id, |(id, _)| *id).ok()? {
            0 => self.jobs.pop_front(),
            index => self.jobs.remove(index),
        };
        entry.map(|(_, job)| job)
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = &DeviceJob> {
        self.jobs.iter().map(|(_, job)| job)
    }

    /// `index` is this device's index.
    #[inline]
    pub(super) fn report_load(&self, env: &mut Env, index: usize) {
        let busy = self.fair_queue.busy_server_count().into();
        env.series.on_device_load(env.scheduler.now(), index, busy, self.jobs.len() as u64);
    }

    /// Also returns whether a fault has delayed the job.
    pub(super) fn take_finished_job(
        &mut self,
        env: &mut Env,
        id: u64,
    ) -> Option<(DeviceJob, bool)> {
        let job = self.remove_job(id)?;
        let delayed_since = self.delayed_since.remove(&id);
        if let Some(since) = delayed_since.filter(|_| job.kind.ticket().is_some()) {
            // A node may flush its files before it exits on an error.
            let delay = since..env.now();
            env.hosts[job.host].extend_error_grace(delay, Time::MAX);
        }
        Some((job, delayed_since.is_some()))
    }

    /// Schedules the device's next event, unless an earlier one is scheduled. `index` is this
    /// device's index.
    pub(super) fn schedule_next_event(&mut self, env: &mut Env, index: usize) {
        if let Some(at) = self.fair_queue.next_event_time()
            && self.next_event_at.is_none_or(|armed| at < armed || armed <= env.now())
        {
            self.next_event_at = Some(at);
            env.scheduler.schedule(at, ScheduledEvent::BlockDeviceDue(index));
        }
    }

    pub(super) fn drop_jobs_of_host(&mut self, now: Time, host: usize) -> Vec<DeviceJob> {
        let ids = self.fair_queue.drop_keys(now, |(owner, ..)| owner == host);
        let dropped = ids.iter().filter_map(|id| self.remove_job(*id)).collect();
        for id in &ids {
            self.delayed_since.remove(id);
        }
        assert!(self.jobs.iter().all(|(_, job)| job.host != host), "a job outlived its host");
        dropped
    }

    /// Stops all progress, on behalf of a planned fault on `host`. Stalls nest.
    pub fn stall(&mut self, env: &mut Env, host: usize, plan_entry: usize) {
        self.stall_depth += 1;
        self.stall_plan_entry = plan_entry;
        self.fair_queue.freeze(env.now());
        self.mark_all_delayed(env.now());
        env.faults.add_effects(plan_entry, self.jobs.len() as u64);
        if self.stall_depth == 1 {
            self.stalled_at = env.now();
            env.event_outbox.push(host, KernelEvent::DiskStalled);
        }
    }

    /// Undoes one stall. Returns whether there was one.
    pub(super) fn unstall(&mut self, env: &mut Env, host: usize) -> bool {
        if self.stall_depth == 0 {
            return false;
        }
        let now = env.now();
        self.stall_depth -= 1;
        self.fair_queue.thaw(now);
        if self.stall_depth == 0 {
            self.next_event_at = None;
            env.event_outbox.push(host, KernelEvent::DiskGoesOn { ns: now - self.stalled_at });
        }
        true
    }

    pub(super) fn set_slowdown(&mut self, env: &mut Env, plan_entry: usize, factor: Option<u64>) {
        if let Some(factor) = factor {
            // A fault on several hosts of a shared device counts each job only once.
            if !self.slowdown_factors.has(plan_entry) {
                env.faults.add_effects(plan_entry, self.jobs.len() as u64);
            }
            self.slowdown_factors.put(plan_entry, factor);
            self.mark_all_delayed(env.now());
        } else {
            self.slowdown_factors.take(plan_entry);
        }
        let worst = self.slowdown_factors.all().max().unwrap_or(1).clamp(1, PPM_SCALE);
        self.fair_queue.set_speed(env.now(), (PPM_SCALE / worst) as u32);
    }

    /// The device's speed, in parts per million.
    #[cfg(test)]
    pub fn speed_ppm(&self) -> u32 {
        self.fair_queue.speed()
    }
}
