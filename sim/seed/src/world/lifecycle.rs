//! Operations on a whole host, which involve every component: boots, pauses, crashes and power
//! losses.
//!
//! A crash ends the process and keeps the page cache. A power loss also loses the page cache, and
//! sends no connection resets. Hosts that share a disk are one machine, and lose power together.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use hardware::files::Survivor;
use hardware::memory::AllocError;
use host::Rng;
use host::backend::MemoryOp;
use host::simulated::services::SHARED_VOLUMES_DIRECTORY;
use host::unit::nanos;
use record::event::KernelEvent;
use record::evidence::{NoteKind, RunNote};

use super::scheduled_event::EngineEvent;
use super::status::NodeFailure;
use super::supervisor::ExitAction;
use super::{DiskImage, MadsimApi, PowerLossSpec, World};
use crate::Time;

/// How long a supervisor waits before it restarts a node that failed.
const RESTART_DELAY_NS: Time = 100_000_000;
/// How long a supervisor waits before it restarts a process after an out-of-memory kill.
const OOM_RESTART_DELAY_NS: Time = 1_000_000_000;

/// The cause of a node's failure.
enum NodeFailureCause {
    /// An injected error or panic. The supervisor restarts the node.
    Injected,
    /// A damaged disk. The node refuses to serve and stays down.
    DamagedDisk,
    /// No fault explains the failure, so the run fails.
    Unexplained,
}

impl World {
    /// Powers on a host that has no process. The process starts after a sampled boot time.
    pub(crate) fn boot_host(&mut self, host: usize) {
        let env = &mut self.env;
        if env.hosts[host].has_process() {
            return;
        }
        let span = env.profile.hardware.boot_time;
        let boot = u64::from(env.hosts[host].boot_number());
        let mut rng = env.rng_streams.stream("boot", env.hosts.rng_key(host), boot);
        let after = rng.between(nanos(span.min), nanos(span.max));
        let was_off = !env.hosts[host].is_powered();
        env.hosts[host].power_on();
        env.scheduler.schedule_in(after, EngineEvent::Boot { host });
        for other in if was_off { self.storage.hosts_on_disk_of(host) } else { Vec::new() } {
            if !self.env.hosts[other].is_powered() && !self.env.hosts[other].is_kept_down() {
                self.boot_host(other);
            }
        }
    }

    /// Begins the next boot and returns its number. Returns `None` if a process exists or is not
    /// allowed to start.
    pub(crate) fn start_process(&mut self, host: usize) -> Option<u32> {
        if self.supervisor.has_completed(host) {
            return None;
        }
        let boot = self.env.hosts[host].start_process()?;
        self.supervisor.on_start(host, self.env.now());
        self.storage.disk_mut(host).on_process_start();
        self.env.sites.on_process_start(host, boot);
        if let Some(guess) = &mut self.env.leader_guess {
            guess.on_process_start(self.env.scheduler.now(), host);
        }
        self.env.hosts.request_madsim_sync();
        Some(boot)
    }

    /// Gives a client's host a process immediately, if a fault has left it down or stopping.
    pub(crate) fn revive_client(&mut self, host: usize) {
        if self.env.hosts[host].is_stopping() {
            self.crash_process(host);
        }
        self.env.hosts[host].power_on();
        if let Some(boot) = self.start_process(host) {
            self.env.event_outbox.push(host, KernelEvent::Booted { boot });
        }
    }

    /// Stops the process, as SIGSTOP does. Its connections and its disk keep working.
    pub(crate) fn pause_process(&mut self, host: usize, plan_entry: usize) {
        let env = &mut self.env;
        let now = env.now();
        if env.hosts[host].pause(now, plan_entry) {
            env.hosts.request_madsim_sync();
            self.cpus.freeze(env, host);
            env.event_outbox.push(host, KernelEvent::Paused);
            // madsim does not show which of its tasks the pause delays.
            if self.uses(MadsimApi::Net) || self.uses(MadsimApi::Fs) {
                self.env.faults.add_effects(plan_entry, 1);
            }
        }
    }

    /// Continues a paused process.
    pub(crate) fn resume_process(&mut self, host: usize) {
        let env = &mut self.env;
        let Some(since) = env.hosts[host].resume() else { return };
        let ns = env.now() - since;
        env.hosts[host].extend_error_grace(since..since + ns, Time::MAX);
        env.note_input(host);
        self.cpus.thaw(env, host);
        self.memory.extend_gc_pause(env, host, ns);
        self.cpus.continue_process(env, host);
        env.event_outbox.push(host, KernelEvent::Resumed { ns });
    }

    /// Kills the process, if there is one. Returns how many tasks ended with it.
    pub(crate) fn crash_process(&mut self, host: usize) -> u64 {
        if !self.env.hosts[host].has_process() {
            return 0;
        }
        let tasks = self.kill_live_process(host);
        self.env.event_outbox.push(host, KernelEvent::Crashed { tasks });
        tasks
    }

    /// Cuts the power of the host's machine. Returns the number of effects and the surviving data.
    pub(crate) fn power_loss(
        &mut self,
        host: usize,
        rng: &mut Rng,
        spec: PowerLossSpec<'_>,
    ) -> (u64, Vec<Survivor>) {
        if !self.env.hosts[host].is_powered() {
            return (0, Vec::new());
        }
        let machine = self.storage.hosts_on_disk_of(host);
        let keeps_running = |other: usize| other != host && self.supervisor.is_fault_free(other);
        let keeps_files = |other: usize| {
            keeps_running(other)
                || self.supervisor.spec(other).is_some_and(|it| it.is_battery_backed)
        };
        let (protected, exposed): (Vec<_>, Vec<_>) =
            machine.iter().partition(|it| keeps_files(**it));
        if protected.is_empty() {
            return self.lose_page_cache(host, rng, spec);
        }
        let victims: Vec<usize> = machine.into_iter().filter(|it| !keeps_running(*it)).collect();
        let tasks: u64 = victims.iter().map(|it| self.cut_power(*it)).sum();
        if exposed.is_empty() {
            victims.into_iter().for_each(|it| self.report_lossless_power_loss(it));
            return (tasks, Vec::new());
        }
        for &host in &exposed {
            self.supervisor.on_power_loss(host);
            // A fault may name a `fault_free` host.
            self.storage.disk(host).files().stop_sparing(host);
        }
        let directories = self.directories_of(&exposed);
        let loss = self.storage.lose_power_in(&mut self.env, &victims, &directories, rng, spec);
        let owner = self.storage.disk_owner_of(host);
        victims
            .into_iter()
            .filter(|it| *it != owner)
            .for_each(|it| self.report_lossless_power_loss(it));
        (tasks + u64::from(loss.lost_bytes > 0), loss.survivors)
    }

    /// The directories of a shared disk that the hosts use.
    fn directories_of(&self, hosts: &[usize]) -> Vec<PathBuf> {
        let specs = hosts.iter().filter_map(|it| self.supervisor.spec(*it));
        let volumes: BTreeSet<_> = specs.flat_map(|it| &it.shared_volumes).collect();
        let roots = hosts.iter().map(|host| self.env.hosts[*host].name().into());
        roots
            .chain(volumes.into_iter().map(|name| Path::new(SHARED_VOLUMES_DIRECTORY).join(name)))
            .collect()
    }

    /// Ends everything on a host, without a word to its peers. Returns how many tasks ended.
    fn cut_power(&mut self, host: usize) -> u64 {
        let tasks =
            if self.env.hosts[host].has_process() { self.end_process(host, false) } else { 0 };
        // Sockets that the kernel was still closing for a dead process are lost too.
        self.network.end_process(&mut self.env, host, false);
        self.env.hosts[host].power_off();
        tasks
    }

    fn report_lossless_power_loss(&mut self, host: usize) {
        self.env.event_outbox.push(host, KernelEvent::PowerLost { unsynced: 0, lost: 0, names: 0 });
    }

    /// Powers off every host on the disk of `host`, even those whose process is dead.
    fn lose_page_cache(
        &mut self,
        host: usize,
        rng: &mut Rng,
        spec: PowerLossSpec<'_>,
    ) -> (u64, Vec<Survivor>) {
        let machine = self.storage.hosts_on_disk_of(host);
        let tasks: u64 = machine.iter().map(|it| self.cut_power(*it)).sum();
        machine.iter().for_each(|it| self.supervisor.on_power_loss(*it));
        // The disk reports its loss as that of the first host.
        let loss = self.storage.lose_power(&mut self.env, host, rng, spec);
        machine[1..].iter().for_each(|it| self.report_lossless_power_loss(*it));
        let effects = match spec.tearing {
            Some(_) => loss.torn_sectors + u64::from(tasks > 0 || loss.lost_bytes > 0),
            None => tasks + u64::from(loss.lost_bytes > 0),
        };
        (effects, loss.survivors)
    }

    /// Powers the host off and replaces its disk with `files`, or with an empty disk.
    pub(crate) fn replace_disk(&mut self, host: usize, files: Option<DiskImage>) {
        let mut unused = self.env.rng_streams.stream("change_disk", 0, 0);
        let spec = PowerLossSpec { recorded: Some(&[]), ..PowerLossSpec::default() };
        if self.storage.hosts_on_disk_of(host).iter().any(|it| self.env.hosts[*it].is_powered()) {
            self.lose_page_cache(host, &mut unused, spec);
        }
        self.env.hosts[host].set_refused_to_serve(false);
        self.storage.disk_mut(host).replace_files_or_wipe(&mut self.env, files);
    }

    /// Handles a memory request, which may start a garbage collection or get the process killed.
    pub(crate) fn handle_memory_op(&mut self, host: usize, op: MemoryOp) -> io::Result<u64> {
        let error = match self.memory.handle_request(&mut self.env, &mut self.cpus, host, op) {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let bytes = match op {
            MemoryOp::Claim { bytes, .. } | MemoryOp::Allocate { bytes, .. } => bytes,
            MemoryOp::Resize { bytes, .. } => bytes,
            MemoryOp::Release { .. } | MemoryOp::Used => 0,
        };
        let now = self.now();
        match error {
            AllocError::Refused => {
                self.env.add_to_digest("memory_refused", self.env.hosts.rng_key(host), bytes);
                self.env.hosts[host].note_induced_error(now);
            }
            AllocError::Ended { held } => {
                self.kill_live_process(host);
                self.env.event_outbox.push(host, KernelEvent::OutOfMemory { held });
                self.env.scheduler.schedule_in(OOM_RESTART_DELAY_NS, EngineEvent::Boot { host });
                // This happens in the middle of a poll, and the engine must handle it immediately.
                self.env.scheduler.wake_engine();
            }
        }
        let text = format!("memory allocation of {bytes} bytes failed");
        Err(io::Error::new(io::ErrorKind::OutOfMemory, text))
    }

    /// Handles the return of the main function of `boot`.
    pub(super) fn on_exit(&mut self, host: usize, boot: u32, error: Option<Box<NodeFailure>>) {
        let state = &self.env.hosts[host];
        if !state.is_alive_in_boot(boot) {
            return;
        }
        let stopped_by = state.stopping_plan_entry();
        let failure = if self.has_met_injected_error(host) {
            NodeFailureCause::Injected
        } else if self.storage.disk(host).losses().may_refuse_to_serve() {
            NodeFailureCause::DamagedDisk
        } else {
            NodeFailureCause::Unexplained
        };
        // The exit did not need the stalled thread. It is unrelated to the error, or else the program has
        // given up waiting for that thread, which a correct one may do.
        if error.is_some()
            && stopped_by.is_none()
            && state.is_error_recent_only_by_stall(self.now())
            && self.cpus.program_holds(host).has_stalled_thread()
        {
            let text = "an exit long after an injected error was excused because a thread was stalled, \
                        but it may have another cause; test the two faults separately";
            let warning = RunNote::new(NoteKind::Warning, self.now(), state.name(), text);
            self.run_status.warnings.push(warning);
        }
        self.kill_live_process(host);
        let is_due_to_fault = stopped_by.is_some()
            || error.is_some() && !matches!(failure, NodeFailureCause::Unexplained);
        let action = match error.as_deref().cloned() {
            error if is_due_to_fault => error.map_or(ExitAction::StayDown, ExitAction::Fail),
            error => self.supervisor.on_exit(&mut self.env, host, error),
        };
        match action {
            ExitAction::RestartAfter(delay_ns) => {
                self.env.stats.count_excused_failure();
                self.env.scheduler.schedule_in(delay_ns, EngineEvent::Boot { host });
            }
            ExitAction::Fail(error) => {
                self.handle_node_failure(host, failure, &error.with_prefix(" gave up: "))
            }
            // Other hosts may be waiting for the job.
            ExitAction::StayDown if self.supervisor.has_completed(host) => {
                self.env.scheduler.wake_engine()
            }
            ExitAction::StayDown => {}
        }
        let error = error.map(|error| error.text);
        self.env.event_outbox.push(host, KernelEvent::Exited { error });
        if let Some(plan_entry) = stopped_by {
            self.env.faults.add_effects(plan_entry, 1);
            // The fault that requested the stop may have ended while the node was still stopping.
            if !self.env.hosts[host].is_kept_down() {
                self.boot_host(host);
            }
        }
    }

    /// Handles a panic in a task of `boot`. A damaged disk does not excuse a panic.
    pub(crate) fn on_panic(&mut self, host: usize, boot: u32, panic: NodeFailure) {
        let state = &self.env.hosts[host];
        if !state.is_alive_in_boot(boot) {
            return;
        }
        let failure = if state.has_injected_panic() {
            NodeFailureCause::Injected
        } else {
            NodeFailureCause::Unexplained
        };
        self.kill_live_process(host);
        self.handle_node_failure(host, failure, &panic.with_prefix(": "));
        self.env.event_outbox.push(host, KernelEvent::Panicked { text: panic.text });
    }

    fn handle_node_failure(&mut self, host: usize, cause: NodeFailureCause, failure: &NodeFailure) {
        let env = &mut self.env;
        match cause {
            NodeFailureCause::Injected => {
                env.stats.count_excused_failure();
                env.scheduler.schedule_in(RESTART_DELAY_NS, EngineEvent::Boot { host });
            }
            NodeFailureCause::DamagedDisk => {
                env.stats.count_refusal_to_serve();
                env.hosts[host].set_refused_to_serve(true);
            }
            NodeFailureCause::Unexplained => {
                env.termination.record_node_failure(env.hosts[host].name(), failure);
            }
        }
    }

    /// Kills a live process on a host that stays powered. Returns how many tasks ended.
    fn kill_live_process(&mut self, host: usize) -> u64 {
        let tasks = self.end_process(host, true);
        self.storage.disk_mut(host).handle_process_crash(&mut self.env);
        tasks
    }

    /// Releases the process's resources in every component. Returns how many tasks ended.
    fn end_process(&mut self, host: usize, send_resets: bool) -> u64 {
        self.resume_process(host);
        let env = &mut self.env;
        env.hosts.request_madsim_sync();
        let tasks = env.scheduler.end_host_tasks(host);
        env.observer.on_process_ended(host);
        self.network.end_process(env, host, send_resets);
        env.hosts[host].end_process();
        self.cpus.end_process(env, host);
        self.memory.end_process(env, &mut self.cpus, host);
        self.storage.end_process(env, host);
        env.series.on_process_ended(env.scheduler.now(), host);
        tasks
    }
}
