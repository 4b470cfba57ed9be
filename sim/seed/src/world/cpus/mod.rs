//! CPUs: the threads and cores of all hosts, which decide when a woken task may be polled.
//!
//! A task may be polled while its process is not stopped and no other task holds its thread. `Thread::run`
//! holds the thread from its submission until its job has run, and meanwhile competes for the cores in quanta.
//! `Thread::block` holds the thread without a core.
//!
//! A fault can stall one thread, or steal a fraction of the quanta. The random choice to steal a
//! quantum is keyed by the plan entry, the host, the thread's name and the quantum's number. A task
//! that is woken in a stolen quantum waits until the quantum ends, and work runs at the remaining
//! fraction of full speed. When faults overlap, the largest fraction applies.
//!
//! Not modelled: preemption of running work by a stolen quantum; the core that a thread runs on.

mod cores;
mod thread;

use host::Work;
use host::arm::{Done, Ticket};
use host::unit::Ratio;
use xxhash_rust::xxh3::xxh3_64;

use super::env::Env;
use super::scheduled_event::ScheduledEvent;
use super::scheduler::WaitReason;
use crate::Time;
use crate::draw::mix;
use crate::model::overlaps::Overlaps;
use crate::unsupported;
use cores::Cores;
use thread::Thread;

/// The parameters of a CPU steal fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Steal {
    /// The fraction of quanta that are stolen.
    pub fraction: Ratio,
    pub quantum_ns: Time,
    /// The key of the fault's random streams.
    pub key: u64,
}

#[derive(Default)]
struct HostThreads {
    /// The threads of the current boot, indexed by id.
    threads: Vec<Thread>,
    steals: Overlaps<Steal>,
    /// The hashes of the names of stalled threads.
    stalls: Overlaps<u64>,
}

/// The threads and cores of all hosts.
#[derive(Default)]
pub(crate) struct Cpus {
    hosts: Vec<HostThreads>,
    cores: Cores,
}

impl Cpus {
    pub(super) fn new(env: &Env) -> Cpus {
        let hosts = (0..env.hosts.len()).map(|_| HostThreads::default()).collect();
        Cpus { hosts, cores: Cores::new(&env.profile.hardware, env.hosts.len()) }
    }

    /// Returns the id of the host's thread with this name, creating the thread if needed.
    pub fn thread(&mut self, host: usize, name: &'static str) -> u32 {
        let threads = &mut self.hosts[host].threads;
        if let Some(id) = threads.iter().position(|thread| thread.name() == name) {
            return id as u32;
        }
        threads.push(Thread::new(name));
        threads.len() as u32 - 1
    }

    pub fn thread_name(&self, host: usize, thread: u32) -> &'static str {
        self.hosts[host].threads[thread as usize].name()
    }

    /// Whether the task may be polled now. If not, the task is queued and woken again when it may
    /// be able to run.
    #[inline]
    pub fn may_poll(&mut self, env: &mut Env, task: u64) -> bool {
        let host = env.scheduler.task(task).host();
        let id = env.scheduler.task(task).thread();
        let HostThreads { threads, steals, stalls } = &mut self.hosts[host];
        let thread = &mut threads[id as usize];
        if env.hosts[host].is_stopped() || thread.is_held_by_other(task) {
            if thread.enqueue(&mut env.scheduler, task) {
                env.faults.count_effect(env.hosts[host].paused_by());
            }
            return false;
        }
        if !stalls.is_empty()
            && let Some(plan_entry) = stalls.latest_with(thread.name_hash())
        {
            if thread.enqueue(&mut env.scheduler, task) {
                env.faults.add_effects(plan_entry, 1);
            }
            return false;
        }
        let runnable = |env: &Env| {
            let boot = env.hosts[host].boot();
            ScheduledEvent::ThreadRunnable { host, boot, thread: id }
        };
        if !steals.is_empty()
            && let Some(at) = stolen_until(env, steals, host, thread)
        {
            env.faults.count_effect(steals.latest());
            if thread.enqueue(&mut env.scheduler, task) {
                env.scheduler.schedule(at, runnable(env));
            }
            return false;
        }
        if !env.profile.hardware.thread_wake.is_zero()
            && let Some(at) = thread.wake_up(env, host, task)
        {
            thread.enqueue(&mut env.scheduler, task);
            env.scheduler.schedule(at, runnable(env));
            return false;
        }
        true
    }

    /// Holds a thread, and a core, for the CPU time of `work`.
    pub fn submit_hold(&mut self, env: &mut Env, host: usize, thread: u32, work: Work) -> Ticket {
        assert!(env.scheduler.current().is_some(), "{}", unsupported::HOLD);
        let demand_ns = env.profile.price(work);
        if demand_ns == 0 {
            return env.scheduler.completed(host, Ok(Done::Unit));
        }
        env.stats.count_work(work.kind);
        self.hold(env, host, thread);
        let ticket = env.scheduler.request(host, WaitReason::Hold(thread));
        self.cores.submit(&mut env.scheduler, host, thread, ticket, demand_ns);
        ticket
    }

    /// Holds a thread, and no core, until the request is freed.
    pub fn submit_block(&mut self, env: &mut Env, host: usize, thread: u32) -> Ticket {
        self.hold(env, host, thread);
        env.scheduler.request(host, WaitReason::Block(thread))
    }

    fn hold(&mut self, env: &Env, host: usize, id: u32) {
        let current = env.scheduler.current().expect(unsupported::HOLD);
        let task = env.scheduler.task(current);
        let thread = &mut self.hosts[host].threads[id as usize];
        assert_eq!(
            task.thread(),
            id,
            "task `{}` holds thread `{}`, to which it does not belong",
            task.name(),
            thread.name()
        );
        thread.hold(current);
    }

    /// Drops the CPU work of a hold that its task has abandoned.
    pub(super) fn cancel_work(&mut self, env: &mut Env, host: usize, thread: u32, ticket: Ticket) {
        self.cores.cancel(&mut env.scheduler, host, thread, ticket);
    }

    /// Releases up to `count` of a task's holds. Releasing the last one drops the thread's work and
    /// lets other tasks run.
    pub(super) fn release(&mut self, env: &mut Env, host: usize, id: u32, task: u64, count: u32) {
        let thread = &mut self.hosts[host].threads[id as usize];
        if thread.release(task, count) {
            self.cores.cancel_thread(env.now(), host, id);
            thread.wake_queue(&mut env.scheduler);
        }
    }

    pub(super) fn on_cores_due(&mut self, env: &mut Env, host: usize) {
        self.cores.advance(&mut env.scheduler, host);
    }

    pub(super) fn on_thread_runnable(&mut self, env: &mut Env, host: usize, boot: u32, id: u32) {
        if env.hosts[host].boot() == boot
            && !env.hosts[host].is_stopped()
            && let Some(thread) = self.hosts[host].threads.get_mut(id as usize)
        {
            thread.wake_queue(&mut env.scheduler);
        }
    }

    /// Suspends the host's CPU work without losing its progress. Calls nest.
    pub(super) fn freeze(&mut self, env: &mut Env, host: usize) {
        self.cores.freeze(&mut env.scheduler, host, self.hosts[host].threads.len() as u32);
    }

    /// Undoes one [`Cpus::freeze`].
    pub(super) fn thaw(&mut self, env: &mut Env, host: usize) {
        self.cores.thaw(&mut env.scheduler, host, self.hosts[host].threads.len() as u32);
    }

    /// Wakes the tasks that could not run, unless the process is still stopped.
    pub(super) fn continue_process(&mut self, env: &mut Env, host: usize) {
        env.hosts.mark_changed();
        if env.hosts[host].is_stopped() {
            return;
        }
        for thread in &mut self.hosts[host].threads {
            thread.wake_runnable(&mut env.scheduler);
        }
        self.cores.rearm(&mut env.scheduler, host);
    }

    pub(super) fn end_process(&mut self, env: &mut Env, host: usize) {
        self.hosts[host].threads.clear();
        self.cores.cancel_host(&mut env.scheduler, host);
    }

    pub fn begin_steal(&mut self, env: &mut Env, host: usize, plan_entry: usize, steal: Steal) {
        self.hosts[host].steals.put(plan_entry, steal);
        self.apply_steals(env, host);
    }

    pub fn end_steal(&mut self, env: &mut Env, host: usize, plan_entry: usize) {
        self.hosts[host].steals.take(plan_entry);
        self.apply_steals(env, host);
        if self.hosts[host].steals.is_empty() && !env.hosts[host].is_stopped() {
            for thread in &mut self.hosts[host].threads {
                thread.wake_queue(&mut env.scheduler);
            }
        }
    }

    fn apply_steals(&mut self, env: &mut Env, host: usize) {
        let stolen = self.hosts[host].steals.all().map(|steal| steal.fraction.0).max().unwrap_or(0);
        self.cores.set_speed(&mut env.scheduler, host, 1_000_000_u32.saturating_sub(stolen));
    }

    /// Stops polling the tasks of the thread called `name`, in this boot and later ones.
    pub fn stall_thread(&mut self, host: usize, plan_entry: usize, name: &str) {
        self.hosts[host].stalls.put(plan_entry, xxh3_64(name.as_bytes()));
    }

    pub fn unstall_thread(&mut self, env: &mut Env, host: usize, plan_entry: usize) {
        self.hosts[host].stalls.take(plan_entry);
        self.continue_process(env, host);
    }

    /// The speed of the host's cores, in parts per million.
    #[cfg(test)]
    pub fn speed(&self, host: usize) -> u32 {
        self.cores.speed(host)
    }
}

/// Returns the end of the current quantum, if the quantum is stolen from the thread.
fn stolen_until(env: &Env, steals: &Overlaps<Steal>, host: usize, thread: &Thread) -> Option<Time> {
    let steal = steals.all().max()?;
    let quantum = env.now() / steal.quantum_ns;
    let owner = mix(steal.key, env.hosts.identity(host));
    let mut rng = env.draws.stream("steal", owner, mix(thread.name_hash(), quantum));
    rng.chance(steal.fraction.0).then(|| (quantum + 1) * steal.quantum_ns)
}
