//! Round-robin scheduling of keyed job queues on `k` identical servers. It models the cores of a
//! host (key = thread) and a disk device (key = host and I/O class, one server).
//!
//! Jobs of one key run in order, one at a time. When more keys have work than there are servers,
//! each runs for one quantum and then moves to the back of the run queue. A time slice belongs to
//! the key, not to the job, so many small jobs have no advantage over one large job. While no key
//! is waiting, slices are renewed implicitly, so an idle or uncontended host generates no
//! scheduling events. Remaining work is kept in millionths of a nanosecond, so a change of speed
//! loses nothing to rounding. Completion times are rounded up to the next nanosecond.
//!
//! Not modelled: priorities, affinity, cold caches after a thread migrates, the cost of a context
//! switch.
//!
//! Source: plain round robin, which CFS and blk-mq fair queueing approximate for equal weights.

use std::collections::{BTreeMap, VecDeque};

use util::Time;

use super::PPM_SCALE;

#[derive(Debug)]
struct RoundRobinJob {
    id: u64,
    /// The remaining work, in millionths of a nanosecond at full speed.
    remaining_work: u128,
}

#[derive(Debug, Default)]
struct PerKeyJobQueue {
    jobs: VecDeque<RoundRobinJob>,
    freeze_count: u32,
    /// The server that is currently running this key.
    current_server: Option<usize>,
}

#[derive(Debug)]
struct RunningSlice<K> {
    key: K,
    /// The time up to which the running job's progress has been deducted from its remaining work.
    charged_until: Time,
    slice_end: Time,
    job_completes_at: Time,
}

/// The next event on a server. At the same instant, completions come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SliceEvent {
    JobCompletes,
    SliceEnds,
}

/// A round-robin scheduler that shares servers among keyed job queues. The default value has no
/// servers.
#[derive(Debug, Default)]
pub struct RoundRobin<K: Ord + Copy> {
    servers: Vec<Option<RunningSlice<K>>>,
    queues: BTreeMap<K, PerKeyJobQueue>,
    /// The keys that have work, are not frozen and are waiting for a server, in round-robin order.
    run_queue: VecDeque<K>,
    quantum_ns: u64,
    speed_ppm: u32,
    freeze_count: u32,
    finished_jobs: Vec<u64>,
    last_finished_at: Time,
}

impl<K: Ord + Copy> RoundRobin<K> {
    /// Creates idle servers that run at normal speed.
    ///
    /// # Panics
    /// If there is no server or the quantum is zero.
    pub fn new(servers: u32, quantum_ns: u64) -> RoundRobin<K> {
        assert!(
            servers > 0 && quantum_ns > 0,
            "a scheduler needs at least one server and a non-zero quantum"
        );
        RoundRobin {
            servers: (0..servers).map(|_| None).collect(),
            queues: BTreeMap::new(),
            run_queue: VecDeque::new(),
            quantum_ns,
            speed_ppm: PPM_SCALE as u32,
            freeze_count: 0,
            finished_jobs: Vec::new(),
            last_finished_at: 0,
        }
    }

    /// Appends a job to its key's queue. A job with zero demand completes immediately if that queue
    /// is empty and neither the key nor the scheduler is frozen. Otherwise it waits like any other
    /// job.
    pub fn submit(&mut self, now: Time, key: K, job: u64, demand_ns: u64) {
        self.process_events_until(now);
        let queue = self.queues.entry(key).or_default();
        if demand_ns == 0
            && queue.jobs.is_empty()
            && queue.freeze_count == 0
            && self.freeze_count == 0
        {
            self.record_finished_job(now, job);
            return;
        }
        let remaining_work = u128::from(demand_ns) * u128::from(PPM_SCALE);
        queue.jobs.push_back(RoundRobinJob { id: job, remaining_work });
        if queue.jobs.len() == 1 && queue.freeze_count == 0 {
            self.make_runnable(now, key);
        }
    }

    /// The time of the next event: a completion, or the end of a slice while another key is
    /// waiting.
    pub fn next_event_time(&self) -> Option<Time> {
        if !self.finished_jobs.is_empty() {
            return Some(self.last_finished_at);
        }
        self.next_event().map(|event| event.0)
    }

    /// Processes all events up to `now`, and appends the completed jobs to `done` in order of
    /// completion.
    pub fn advance(&mut self, now: Time, done: &mut Vec<u64>) {
        self.process_events_until(now);
        done.append(&mut self.finished_jobs);
    }

    /// Freezes all servers. Running jobs keep their server but make no progress. Freezes nest.
    pub fn freeze(&mut self, now: Time) {
        self.process_events_until(now);
        self.charge_running_jobs(now);
        self.freeze_count += 1;
    }

    /// Undoes one `freeze`. After the last one, all jobs continue where they stopped.
    ///
    /// # Panics
    /// If nothing was frozen.
    pub fn thaw(&mut self, now: Time) {
        assert!(self.freeze_count > 0, "thaw without freeze");
        self.freeze_count -= 1;
        if self.freeze_count > 0 {
            return;
        }
        for running in self.servers.iter_mut().flatten() {
            running.slice_end = running.slice_end.saturating_add(now - running.charged_until);
            running.charged_until = now;
        }
        self.update_completion_times();
    }

    /// Freezes one key. Its jobs keep their progress, but the key releases its server. Freezes
    /// nest.
    pub fn freeze_key(&mut self, now: Time, key: K) {
        self.process_events_until(now);
        let queue = self.queues.entry(key).or_default();
        queue.freeze_count += 1;
        if queue.freeze_count > 1 {
            return;
        }
        match queue.current_server {
            Some(server) => self.deschedule(now, server),
            None => self.run_queue.retain(|k| *k != key),
        }
    }

    /// Undoes one `freeze_key`. After the last one, the key rejoins the run queue.
    ///
    /// # Panics
    /// If the key was not frozen.
    pub fn thaw_key(&mut self, now: Time, key: K) {
        self.process_events_until(now);
        let queue = self.queues.entry(key).or_default();
        assert!(queue.freeze_count > 0, "thaw without freeze");
        queue.freeze_count -= 1;
        if queue.freeze_count == 0 && !queue.jobs.is_empty() {
            self.make_runnable(now, key);
        }
    }

    /// Sets the speed in parts per million of normal speed. The minimum is 1; use `freeze` to stop
    /// entirely.
    pub fn set_speed(&mut self, now: Time, ppm: u32) {
        self.process_events_until(now);
        self.charge_running_jobs(now);
        self.speed_ppm = ppm.max(1);
        self.update_completion_times();
    }

    /// The speed in parts per million of normal speed.
    pub fn speed(&self) -> u32 {
        self.speed_ppm
    }

    /// Removes the jobs and freezes of the keys that match `f`. Returns the removed jobs, ordered
    /// by key and then by queue position. Jobs that completed before `now` are not included.
    pub fn drop_keys(&mut self, now: Time, f: impl Fn(K) -> bool) -> Vec<u64> {
        self.process_events_until(now);
        self.run_queue.retain(|k| !f(*k));
        let mut dropped = Vec::new();
        let mut idle = Vec::new();
        self.queues.retain(|key, queue| {
            if !f(*key) {
                return true;
            }
            dropped.extend(queue.jobs.iter().map(|job| job.id));
            idle.extend(queue.current_server);
            false
        });
        for &server in &idle {
            self.servers[server] = None;
        }
        for server in idle {
            self.start_next_slice(now, server);
        }
        dropped
    }

    /// Removes one unfinished job. Returns whether it was found.
    pub fn drop_job(&mut self, now: Time, key: K, job: u64) -> bool {
        self.process_events_until(now);
        let Some(queue) = self.queues.get_mut(&key) else { return false };
        let Some(i) = queue.jobs.iter().position(|j| j.id == job) else { return false };
        queue.jobs.remove(i);
        let empty = queue.jobs.is_empty();
        let server = queue.current_server;
        match server {
            Some(server) if empty => {
                queue.current_server = None;
                self.servers[server] = None;
                self.start_next_slice(now, server);
            }
            Some(server) if i == 0 => {
                if let Some(running) =
                    self.servers[server].as_mut().filter(|_| self.freeze_count == 0)
                {
                    running.charged_until = now;
                }
                self.update_completion_time(server);
            }
            None if empty => self.run_queue.retain(|k| *k != key),
            _ => {}
        }
        true
    }

    /// Removes the unfinished jobs of a key. Its freezes remain.
    pub fn clear_key(&mut self, now: Time, key: K) {
        while let Some(job) = self.queues.get(&key).and_then(|queue| queue.jobs.front()) {
            let job = job.id;
            self.drop_job(now, key, job);
        }
    }

    /// The number of unfinished jobs of a key, including the running one.
    pub fn queued(&self, key: K) -> usize {
        self.queues.get(&key).map_or(0, |queue| queue.jobs.len())
    }

    /// The number of keys that have work and wait for a server.
    pub fn waiting_count(&self) -> u64 {
        self.run_queue.len() as u64
    }

    /// The number of servers that have a job.
    pub fn busy_server_count(&self) -> u32 {
        self.servers.iter().flatten().count() as u32
    }

    fn next_event(&self) -> Option<(Time, SliceEvent, usize)> {
        if self.freeze_count > 0 {
            return None;
        }
        let contended = !self.run_queue.is_empty();
        let mut first: Option<(Time, SliceEvent, usize)> = None;
        for (server, running) in self.servers.iter().enumerate() {
            let Some(running) = running else { continue };
            let event = if contended && running.slice_end < running.job_completes_at {
                (running.slice_end, SliceEvent::SliceEnds, server)
            } else {
                (running.job_completes_at, SliceEvent::JobCompletes, server)
            };
            if first.is_none_or(|f| event < f) {
                first = Some(event);
            }
        }
        first
    }

    fn process_events_until(&mut self, now: Time) {
        while let Some((at, event, server)) = self.next_event() {
            if at > now {
                return;
            }
            match event {
                SliceEvent::JobCompletes => self.complete_running_job(at, server),
                SliceEvent::SliceEnds => self.preempt(at, server),
            }
        }
    }

    fn record_finished_job(&mut self, at: Time, job: u64) {
        self.finished_jobs.push(job);
        self.last_finished_at = at;
    }

    fn complete_running_job(&mut self, at: Time, server: usize) {
        let running = self.servers[server].as_mut().expect("a completion has a server");
        let queue = self.queues.get_mut(&running.key).expect("a running key has a queue");
        let job = queue.jobs.pop_front().expect("a running key has a job");
        running.charged_until = at;
        if queue.jobs.is_empty() {
            queue.current_server = None;
            self.servers[server] = None;
            self.start_next_slice(at, server);
        } else {
            self.update_completion_time(server);
        }
        self.record_finished_job(at, job.id);
    }

    fn preempt(&mut self, at: Time, server: usize) {
        let key = self.servers[server].as_ref().expect("a slice has a server").key;
        // Enqueue the key before releasing the server: with k keys on k servers, the same key may
        // run again.
        self.run_queue.push_back(key);
        self.deschedule(at, server);
    }

    /// Takes the server away from its key, whose job keeps its remaining work.
    fn deschedule(&mut self, at: Time, server: usize) {
        self.charge_running_job(at, server);
        let running = self.servers[server].take().expect("a busy server");
        self.queues.get_mut(&running.key).expect("a running key has a queue").current_server = None;
        self.start_next_slice(at, server);
    }

    fn make_runnable(&mut self, now: Time, key: K) {
        if let Some(server) = self.servers.iter().position(Option::is_none) {
            self.start_slice(now, server, key);
            return;
        }
        if self.run_queue.is_empty() {
            self.renew_slices(now);
        }
        self.run_queue.push_back(key);
    }

    /// Catches up on the slices that were renewed implicitly while no key was waiting.
    fn renew_slices(&mut self, now: Time) {
        let quantum = self.quantum_ns;
        let frozen = self.freeze_count > 0;
        for running in self.servers.iter_mut().flatten() {
            let at = if frozen { running.charged_until } else { now };
            if running.slice_end <= at {
                let missed = (at - running.slice_end) / quantum + 1;
                running.slice_end = running.slice_end.saturating_add(missed * quantum);
            }
        }
    }

    fn start_next_slice(&mut self, now: Time, server: usize) {
        if let Some(key) = self.run_queue.pop_front() {
            self.start_slice(now, server, key);
        }
    }

    fn start_slice(&mut self, now: Time, server: usize, key: K) {
        let slice_end = now.saturating_add(self.quantum_ns);
        self.queues.get_mut(&key).expect("a runnable key has a queue").current_server =
            Some(server);
        self.servers[server] =
            Some(RunningSlice { key, charged_until: now, slice_end, job_completes_at: 0 });
        self.update_completion_time(server);
    }

    fn charge_running_jobs(&mut self, now: Time) {
        for server in 0..self.servers.len() {
            self.charge_running_job(now, server);
        }
    }

    fn charge_running_job(&mut self, now: Time, server: usize) {
        if self.freeze_count > 0 {
            return;
        }
        let Some(running) = self.servers[server].as_mut() else { return };
        let queue = self.queues.get_mut(&running.key).expect("a running key has a queue");
        let job = queue.jobs.front_mut().expect("a running key has a job");
        let work = u128::from(now - running.charged_until) * u128::from(self.speed_ppm);
        job.remaining_work = job.remaining_work.saturating_sub(work);
        running.charged_until = now;
    }

    fn update_completion_times(&mut self) {
        for server in 0..self.servers.len() {
            self.update_completion_time(server);
        }
    }

    fn update_completion_time(&mut self, server: usize) {
        let Some(running) = self.servers[server].as_mut() else { return };
        let job = self.queues[&running.key].jobs.front().expect("a running key has a job");
        let ns = job.remaining_work.div_ceil(u128::from(self.speed_ppm));
        let ns = u64::try_from(ns).unwrap_or(u64::MAX);
        running.job_completes_at = running.charged_until.saturating_add(ns);
    }
}
