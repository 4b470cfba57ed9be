//! CPUs: the threads and cores of all hosts, which decide when a woken task may be polled.
//!
//! A task may be polled while its process is not stopped and no other task holds its thread.
//! `Thread::run_job` holds the thread from its submission until its job has run, and meanwhile
//! competes for the cores in quanta. `Thread::block_on` holds the thread without a core.
//!
//! The threads of a program all run in one task, so they hold no thread here. Their charged
//! computation competes for the cores in *lanes*, one for each that computes at the same time.
//!
//! A fault can stall one thread, or steal a fraction of the quanta. The random choice to steal a
//! quantum is keyed by the plan entry, the host, the thread's name and the quantum's number. A task
//! that is woken in a stolen quantum waits until the quantum ends, and work runs at the remaining
//! fraction of full speed. When faults overlap, the largest fraction applies.
//!
//! Not modelled: preemption of running work by a stolen quantum; the core that a thread runs on.

mod cores;
mod holds;
mod thread;

use cores::Cores;
use hardware::draw::hash_pair;
use hardware::overlaps::ActiveFaultValues;
pub(crate) use holds::HoldRule;
use holds::ProgramHolds;
use host::Work;
use host::backend::Ticket;
use host::simulated::computation::COMPUTATION_WORK;
use host::unit::Ratio;
use performance::critical_path::TaskDelay;
use thread::Thread;
use util::{invariant, model_bug};
use xxhash_rust::xxh3::xxh3_64;

use super::env::Env;
use super::scheduled_event::ScheduledEvent;
use super::scheduler::WaitReason;
use crate::{Time, unsupported};

/// The parameters of a CPU steal fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CpuStealSpec {
    /// The fraction of quanta that are stolen.
    pub fraction: Ratio,
    pub quantum_ns: Time,
    /// The key of the fault's random streams.
    pub rng_key: u64,
}

#[derive(Default)]
struct HostThreads {
    /// The threads of the current boot, indexed by id.
    threads: Vec<Thread>,
    cpu_steal_faults: ActiveFaultValues<CpuStealSpec>,
    /// The hashes of the names of stalled threads.
    stalled_name_hashes: ActiveFaultValues<u64>,
    program_holds: ProgramHolds,
    /// The number of lanes that the current boot has used.
    lane_count: u32,
}

/// The id under which the cores know lane 0. The ids of threads are below it.
const FIRST_LANE_ID: u32 = 1 << 15;

impl HostThreads {
    /// The ids of all threads and lanes.
    fn ids(&self) -> impl Iterator<Item = u32> + use<> {
        (0..self.threads.len() as u32).chain(FIRST_LANE_ID..FIRST_LANE_ID + self.lane_count)
    }
}

/// The threads and cores of all hosts.
#[derive(Default)]
pub(crate) struct Cpus {
    threads_by_host: Vec<HostThreads>,
    cores: Cores,
}

impl Cpus {
    pub(super) fn new(env: &mut Env) -> Cpus {
        let threads_by_host = (0..env.hosts.len()).map(|_| HostThreads::default()).collect();
        Cpus { threads_by_host, cores: Cores::new(env) }
    }

    /// Returns the id of the host's thread with this name, creating the thread if needed.
    pub(crate) fn get_or_create_thread(&mut self, host: usize, name: &'static str) -> u32 {
        let threads = &mut self.threads_by_host[host].threads;
        if let Some(id) = threads.iter().position(|thread| thread.name() == name) {
            return id as u32;
        }
        threads.push(Thread::new(name));
        threads.len() as u32 - 1
    }

    pub fn thread_name(&self, host: usize, thread: u32) -> &'static str {
        self.threads_by_host[host].threads[thread as usize].name()
    }

    /// Whether the task may be polled now. If not, the task is queued and woken again when it may
    /// be able to run.
    #[inline(always)]
    pub(crate) fn admit_or_enqueue_task(&mut self, env: &mut Env, task: u64) -> bool {
        let host = env.scheduler.task(task).host();
        let state = &self.threads_by_host[host];
        let thread = &state.threads[env.scheduler.task(task).thread() as usize];
        let may_be_delayed = env.hosts[host].is_paused_or_in_gc()
            || thread.is_held_by_other(task)
            || !state.stalled_name_hashes.is_empty()
            || !state.cpu_steal_faults.is_empty()
            || !env.profile.hardware.thread_wake.is_zero();
        !may_be_delayed || self.admit_unless_delayed(env, task)
    }

    #[inline(never)]
    fn admit_unless_delayed(&mut self, env: &mut Env, task: u64) -> bool {
        let host = env.scheduler.task(task).host();
        let id = env.scheduler.task(task).thread();
        let HostThreads { threads, cpu_steal_faults, stalled_name_hashes, .. } =
            &mut self.threads_by_host[host];
        let thread = &mut threads[id as usize];
        if env.hosts[host].is_paused_or_in_gc() || thread.is_held_by_other(task) {
            if thread.is_held_by_other(task) {
                env.trace(|tracer| tracer.on_task_delayed(task, TaskDelay::ThreadHeld));
            }
            if thread.enqueue(&mut env.scheduler, task) {
                env.faults.count_effect(env.hosts[host].pausing_plan_entry());
            }
            return false;
        }
        if !stalled_name_hashes.is_empty()
            && let Some(plan_entry) = stalled_name_hashes.latest_plan_entry_with(thread.name_hash())
        {
            env.trace(|tracer| tracer.on_task_delayed(task, TaskDelay::Fault));
            if thread.enqueue(&mut env.scheduler, task) {
                env.faults.add_effects(plan_entry, 1);
            }
            return false;
        }
        let runnable = |env: &Env| {
            let boot = env.hosts[host].boot_number();
            ScheduledEvent::ThreadRunnable { host, boot, thread: id }
        };
        if !cpu_steal_faults.is_empty()
            && let Some(at) = stolen_until(env, cpu_steal_faults, host, thread)
        {
            env.faults.count_effect(cpu_steal_faults.latest_plan_entry());
            env.trace(|tracer| tracer.on_task_delayed(task, TaskDelay::Fault));
            if thread.enqueue(&mut env.scheduler, task) {
                env.scheduler.schedule(at, runnable(env));
            }
            return false;
        }
        if !env.profile.hardware.thread_wake.is_zero()
            && let Some(at) = thread.begin_wake_up(env, host, task)
        {
            thread.enqueue(&mut env.scheduler, task);
            env.scheduler.schedule(at, runnable(env));
            return false;
        }
        true
    }

    /// Holds a thread, and a core, for the CPU time of `work`. Returns `None` if that is zero.
    #[inline]
    pub(crate) fn submit_work(
        &mut self,
        env: &mut Env,
        host: usize,
        thread: u32,
        work: Work,
    ) -> Option<Ticket> {
        assert!(env.scheduler.current_task().is_some(), "{}", unsupported::THREAD_RUN_UNSUPPORTED);
        if work.kind == host::program::SYSCALL_WORK {
            env.stats.count_syscalls(work.bytes);
        }
        let demand_ns = env.profile.price(work);
        if demand_ns == 0 {
            return None;
        }
        env.stats.record_cpu_work(work);
        self.acquire_thread(env, host, thread);
        let ticket = env.scheduler.open_request(host, WaitReason::CpuWork(thread));
        env.trace(|tracer| {
            tracer.add_work(ticket, self.thread_name(host, thread), work.kind, demand_ns)
        });
        self.cores.submit_work(env, host, thread, ticket, demand_ns);
        Some(ticket)
    }

    /// Gives a core to the program's thread `name` for `demand_ns`.
    pub fn submit_computation(
        &mut self,
        env: &mut Env,
        host: usize,
        lane: u16,
        name: &str,
        demand_ns: u64,
    ) -> Ticket {
        invariant!(u32::from(lane) < FIRST_LANE_ID, "a host has more lanes than threads");
        let lane_count = &mut self.threads_by_host[host].lane_count;
        *lane_count = (*lane_count).max(u32::from(lane) + 1);
        env.stats.record_cpu_work(Work { kind: COMPUTATION_WORK, bytes: 0 });
        let ticket = env.scheduler.open_request(host, WaitReason::Computation(lane));
        env.trace(|tracer| tracer.add_work(ticket, name, COMPUTATION_WORK, demand_ns));
        self.cores.submit_work(env, host, FIRST_LANE_ID + u32::from(lane), ticket, demand_ns);
        ticket
    }

    /// Drops the computation of a thread that was killed.
    pub(super) fn cancel_computation(
        &mut self,
        env: &mut Env,
        host: usize,
        lane: u16,
        ticket: Ticket,
    ) {
        self.cores.cancel_work(env, host, FIRST_LANE_ID + u32::from(lane), ticket);
    }

    /// Holds a thread, and no core, until the request is freed.
    pub(crate) fn block_thread(&mut self, env: &mut Env, host: usize, thread: u32) -> Ticket {
        self.acquire_thread(env, host, thread);
        env.scheduler.open_request(host, WaitReason::BlockedThread(thread))
    }

    fn acquire_thread(&mut self, env: &Env, host: usize, id: u32) {
        let current = env.scheduler.current_task().expect(unsupported::THREAD_RUN_UNSUPPORTED);
        let task = env.scheduler.task(current);
        let thread = &mut self.threads_by_host[host].threads[id as usize];
        assert_eq!(
            task.thread(),
            id,
            "task `{}` holds thread `{}`, to which it does not belong",
            task.name(),
            thread.name()
        );
        thread.hold_for_task(current);
        env.trace(|tracer| tracer.on_thread_held(host, thread.name()));
    }

    /// Drops the CPU work of a hold that its task has abandoned.
    pub(super) fn cancel_work(&mut self, env: &mut Env, host: usize, thread: u32, ticket: Ticket) {
        self.cores.cancel_work(env, host, thread, ticket);
    }

    /// Releases up to `count` of a task's holds. Releasing the last one drops the thread's work and
    /// lets other tasks run.
    pub(super) fn release_thread_holds(
        &mut self,
        env: &mut Env,
        host: usize,
        id: u32,
        task: u64,
        count: u32,
    ) {
        let thread = &mut self.threads_by_host[host].threads[id as usize];
        if thread.release(task, count) {
            env.trace(|tracer| tracer.on_thread_released(host, thread.name()));
            self.cores.cancel_thread_work(env.now(), host, id);
            thread.wake_waiting_tasks(&mut env.scheduler);
        }
    }

    pub(super) fn on_cores_due(&mut self, env: &mut Env, host: usize) {
        self.cores.advance(env, host);
    }

    pub(super) fn on_thread_runnable(&mut self, env: &mut Env, host: usize, boot: u32, id: u32) {
        if env.hosts[host].boot_number() == boot
            && !env.hosts[host].is_paused_or_in_gc()
            && let Some(thread) = self.threads_by_host[host].threads.get_mut(id as usize)
        {
            thread.wake_waiting_tasks(&mut env.scheduler);
        }
    }

    /// Suspends the host's CPU work without losing its progress. Calls nest.
    pub(super) fn freeze(&mut self, env: &mut Env, host: usize) {
        self.cores.freeze(env, host, self.threads_by_host[host].ids());
    }

    /// Undoes one [`Cpus::freeze`].
    pub(super) fn thaw(&mut self, env: &mut Env, host: usize) {
        self.cores.thaw(env, host, self.threads_by_host[host].ids());
    }

    /// Wakes the tasks that could not run, unless the process is still stopped.
    pub(super) fn continue_process(&mut self, env: &mut Env, host: usize) {
        env.hosts.request_madsim_sync();
        if env.hosts[host].is_paused_or_in_gc() || model_bug!("resume_wakes_no_task") {
            return;
        }
        for thread in &mut self.threads_by_host[host].threads {
            thread.wake_runnable_tasks(&mut env.scheduler);
        }
        self.cores.rearm(env, host);
    }

    pub(super) fn end_process(&mut self, env: &mut Env, host: usize) {
        self.program_holds(host).end_process();
        self.threads_by_host[host].threads.clear();
        self.threads_by_host[host].lane_count = 0;
        self.cores.cancel_host_work(env, host);
    }

    pub(crate) fn begin_steal(
        &mut self,
        env: &mut Env,
        host: usize,
        plan_entry: usize,
        steal: CpuStealSpec,
    ) {
        self.threads_by_host[host].cpu_steal_faults.put(plan_entry, steal);
        self.apply_steals(env, host);
    }

    pub(crate) fn end_steal(&mut self, env: &mut Env, host: usize, plan_entry: usize) {
        self.threads_by_host[host].cpu_steal_faults.take(plan_entry);
        self.apply_steals(env, host);
        if self.threads_by_host[host].cpu_steal_faults.is_empty()
            && !env.hosts[host].is_paused_or_in_gc()
        {
            for thread in &mut self.threads_by_host[host].threads {
                thread.wake_waiting_tasks(&mut env.scheduler);
            }
        }
    }

    /// Slows the host's cores by the largest steal on any host that uses them.
    fn apply_steals(&mut self, env: &mut Env, host: usize) {
        let machine = self.cores.machine_of(host);
        let stolen = (0..self.threads_by_host.len())
            .filter(|other| self.cores.machine_of(*other) == machine)
            .flat_map(|other| self.threads_by_host[other].cpu_steal_faults.all())
            .map(|steal| steal.fraction.0)
            .max()
            .unwrap_or(0);
        self.cores.set_speed_ppm(env, host, 1_000_000_u32.saturating_sub(stolen));
    }

    pub(crate) fn program_holds(&mut self, host: usize) -> &mut ProgramHolds {
        &mut self.threads_by_host[host].program_holds
    }

    /// The names of the threads of the host's current boot.
    pub(crate) fn thread_names(&self, host: usize) -> Vec<&'static str> {
        self.threads_by_host[host].threads.iter().map(Thread::name).collect()
    }

    /// Stops polling the tasks of the thread called `name`, in this boot and later ones.
    pub fn stall_thread(&mut self, host: usize, plan_entry: usize, name: &str) {
        self.threads_by_host[host].stalled_name_hashes.put(plan_entry, xxh3_64(name.as_bytes()));
    }

    pub fn unstall_thread(&mut self, env: &mut Env, host: usize, plan_entry: usize) {
        self.threads_by_host[host].stalled_name_hashes.take(plan_entry);
        self.continue_process(env, host);
    }

    /// Checks that a woken task waits for its thread only while something holds that thread back.
    pub(super) fn check_invariants(&self, env: &Env) {
        for (host, state) in self.threads_by_host.iter().enumerate() {
            let may_be_delayed = env.hosts[host].is_paused_or_in_gc()
                || !state.stalled_name_hashes.is_empty()
                || !state.cpu_steal_faults.is_empty();
            for thread in state.threads.iter().filter(|_| !may_be_delayed) {
                invariant!(
                    !thread.has_forgotten_task(env),
                    "a woken task of {} waits for its thread `{}`, which is free",
                    env.hosts[host].name(),
                    thread.name()
                );
            }
        }
    }

    /// The speed of the host's cores, in parts per million.
    #[cfg(test)]
    pub fn speed_ppm(&self, host: usize) -> u32 {
        self.cores.speed_ppm(host)
    }
}

/// Returns the end of the current quantum, if the quantum is stolen from the thread.
fn stolen_until(
    env: &Env,
    steals: &ActiveFaultValues<CpuStealSpec>,
    host: usize,
    thread: &Thread,
) -> Option<Time> {
    let steal = steals.all().max()?;
    let quantum = env.now() / steal.quantum_ns;
    let owner = hash_pair(steal.rng_key, env.hosts.rng_key(host));
    let mut rng = env.rng_streams.stream("steal", owner, hash_pair(thread.name_hash(), quantum));
    rng.chance(steal.fraction.0).then(|| (quantum + 1) * steal.quantum_ns)
}
