//! Tasks and threads: which one runs, what has woken it, and how busy it is.

use std::collections::BTreeMap;

use host::simulated::causes::{Cause, Resumption, Strand, TimerUse};
use util::Time;

use super::Wait;
use super::graph::{Label, Node, NodeKind, Stop};
use super::tracer::Tracer;
use crate::series::name_pattern;

/// The cost of some twenty syscalls.
const BRIEF_LOCK_WAIT_NS: Time = 50_000;

/// Why a woken task is not polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskDelay {
    /// Another task holds its thread.
    ThreadHeld,
    /// A fault stalls its thread, or steals the quantum.
    Fault,
}

#[derive(Default)]
pub(super) struct StrandState {
    pub host: usize,
    pub name: Label,
    /// What `name` was made from, for a program's thread.
    full_name: String,
    /// Its thread, if it is a task of a host.
    pub thread: Label,
    /// Its last node, and when it stopped running.
    last: Cause,
    left_at: Time,
    /// The first and the last cause of the wake-ups since then.
    wakers: Option<(Cause, Cause)>,
    delay: Option<(TaskDelay, Time)>,
    pub timer_use: TimerUse,
    /// The start and the deadline of the last sleep that it gave up.
    pub abandoned_sleep: Option<(Time, Time)>,
    /// The length of the last sleep that it began.
    pub last_sleep_ns: Option<Time>,
    pub busy: BusyTime,
    /// False once it has ended, and for a strand that is used again after it was forgotten.
    is_live: bool,
}

/// The length of a union of intervals, which are added in the order in which they end.
#[derive(Clone, Copy, Default)]
pub(super) struct BusyTime {
    pub total_ns: Time,
    until: Time,
}

impl BusyTime {
    pub fn add(&mut self, from: Time, to: Time) {
        self.total_ns += to.saturating_sub(from.max(self.until));
        self.until = self.until.max(to);
    }
}

#[derive(Default)]
pub(super) struct HostThread {
    held_since: Option<Time>,
    /// What last released it, and when.
    released: (Cause, Time),
    pub busy: BusyTime,
}

#[derive(Default)]
pub(super) struct Strands {
    all: BTreeMap<Strand, StrandState>,
    created_count: usize,
    /// By host and name, the busiest of the strands that have been forgotten.
    busiest_ns: BTreeMap<(usize, Label), Time>,
    /// By task id.
    of_tasks: Vec<Strand>,
    /// The host's task that is being polled, and the strand that it runs inside itself.
    outer: Option<Strand>,
    inner: Option<Strand>,
    /// By host and name.
    pub threads: BTreeMap<(usize, Label), HostThread>,
}

impl Strands {
    pub fn running(&self) -> Option<Strand> {
        self.inner.or(self.outer)
    }

    pub fn running_state(&mut self) -> Option<&mut StrandState> {
        self.running().map(|strand| self.state(strand))
    }

    pub fn state(&mut self, strand: Strand) -> &mut StrandState {
        self.all.entry(strand).or_default()
    }

    fn add(&mut self, state: StrandState) -> Strand {
        self.created_count += 1;
        let strand = Strand(self.created_count);
        self.all.insert(strand, StrandState { is_live: true, ..state });
        strand
    }

    pub fn end(&mut self, strand: Strand) {
        self.all.entry(strand).and_modify(|state| state.is_live = false);
    }

    /// Call it only while no strand runs.
    pub(crate) fn forget_ended(&mut self) {
        for (_, state) in self.all.extract_if(.., |_, state| !state.is_live) {
            // A task that holds its thread while it is busy would be listed twice.
            let thread = self.threads.get(&(state.host, state.thread));
            if thread.is_none_or(|thread| thread.busy.total_ns < state.busy.total_ns / 10 * 9) {
                let busiest = self.busiest_ns.entry((state.host, state.name)).or_default();
                *busiest = state.busy.total_ns.max(*busiest);
            }
        }
    }

    /// The time for which each task and thread has been busy, by host and name.
    pub fn finish(&mut self) -> Vec<((usize, Label), Time)> {
        self.all.values_mut().for_each(|state| state.is_live = false);
        self.forget_ended();
        let threads = self.threads.iter().map(|(key, thread)| (*key, thread.busy.total_ns));
        std::mem::take(&mut self.busiest_ns).into_iter().chain(threads).collect()
    }
}

/// The threads of a pool share a name. A single digit after a letter is a version, as in `python3`.
fn thread_pattern(name: &str) -> String {
    let is_version = |pair: &[u8]| pair[0].is_ascii_alphabetic() && pair[1].is_ascii_digit();
    let versions = name.as_bytes().windows(2).filter(|pair| is_version(pair)).count();
    if versions == name.bytes().filter(u8::is_ascii_digit).count() {
        name.into()
    } else {
        name_pattern(name)
    }
}

/// The tasks of hosts.
impl Tracer {
    /// Registers the task with the next id, which whatever runs now has spawned.
    pub fn on_spawn(&mut self, host: usize, thread: &str, name: &str) -> Strand {
        let [thread, name] = [thread, name].map(|name| self.graph.label(name));
        let wakers = Some((self.current, self.current));
        let strand =
            self.strands.add(StrandState { host, name, thread, wakers, ..Default::default() });
        self.strands.of_tasks.push(strand);
        strand
    }

    pub fn on_task_delayed(&mut self, task: u64, delay: TaskDelay) {
        let strand = self.strands.of_tasks[task as usize];
        let earlier = &mut self.strands.state(strand).delay;
        // A task that a fault holds back may also have to wait for the holder of its thread.
        if earlier.is_none_or(|(earlier, _)| earlier != delay && delay == TaskDelay::Fault) {
            *earlier = Some((delay, self.now));
        }
    }

    pub fn begin_poll(&mut self, task: u64) {
        let strand = self.strands.of_tasks[task as usize];
        self.strands.outer = Some(strand);
        let state = self.strands.state(strand);
        let StrandState { host, thread, .. } = *state;
        let delay = state.delay.take();
        let woken = self.resumption_of(strand, Resumption::Woken);
        self.current = self.graph.push(Node { at: delay.map_or(self.now, |it| it.1), ..woken });
        match delay {
            Some((TaskDelay::Fault, from)) => self.on_stop(host, Wait::ThreadFault, from),
            Some((TaskDelay::ThreadHeld, since)) => {
                let released = self.strands.threads.get(&(host, thread)).map(|it| it.released);
                if let Some((parent, _)) = released.filter(|(_, at)| *at >= since) {
                    self.join(NodeKind::ThreadAcquired(thread), parent, self.current);
                }
            }
            None => {}
        }
    }

    pub fn end_poll(&mut self) {
        // A panic may have skipped the end of an inner strand.
        self.strands.inner = None;
        if let Some(strand) = self.strands.outer.take() {
            self.stop_running(strand);
        }
        self.current = Cause::UNKNOWN;
    }

    pub fn on_thread_held(&mut self, host: usize, thread: &str) {
        let key = (host, self.graph.label(thread));
        self.strands.threads.entry(key).or_default().held_since.get_or_insert(self.now);
    }

    pub fn on_thread_released(&mut self, host: usize, thread: &str) {
        let key = (host, self.graph.label(thread));
        let Some(thread) = self.strands.threads.get_mut(&key) else { return };
        thread.released = (self.current, self.now);
        if let Some(since) = thread.held_since.take() {
            thread.busy.add(since.max(self.load.start), self.now.min(self.load.end));
        }
    }

    /// Records that the host's tasks could not run from `from` until now.
    pub fn on_stop(&mut self, host: usize, wait: Wait, from: Time) {
        self.graph.hosts[host].stops.push_back(Stop { wait, from, to: self.now });
    }

    pub fn on_task_ended(&mut self, task: u64) {
        self.strands.end(self.strands.of_tasks[task as usize]);
    }

    pub(super) fn end_strands_of(&mut self, host: usize) {
        self.strands.all.values_mut().for_each(|state| state.is_live &= state.host != host);
        let threads = self.strands.threads.iter_mut().filter(|((owner, _), _)| *owner == host);
        threads.for_each(|(_, thread)| thread.held_since = None);
    }
}

/// Any strand. See [`host::simulated::causes`].
impl Tracer {
    pub(super) fn new_inner_strand(&mut self) -> Strand {
        let (host, name) = self.strands.running_state().map(|it| (it.host, it.name)).unzip();
        let host = host.unwrap_or_default();
        let name = name.unwrap_or_default();
        self.strands.add(StrandState { host, name, last: self.current, ..Default::default() })
    }

    pub fn wake(&mut self, strand: Strand) {
        // A waker may outlive its strand.
        if let Some(state) = self.strands.all.get_mut(&strand) {
            state.wakers.get_or_insert((self.current, self.current)).1 = self.current;
        }
    }

    pub(super) fn enter(&mut self, strand: Strand, name: Option<&str>, resumption: Resumption) {
        self.strands.inner = Some(strand);
        let state = self.strands.state(strand);
        self.graph.hosts[state.host].runs_programs = true;
        if let Some(name) = name.filter(|name| *name != state.full_name) {
            state.full_name = name.into();
            state.name = self.graph.label(&thread_pattern(name));
        }
        if resumption == Resumption::Continues || state.wakers.is_none() {
            state.wakers = None;
            self.current = state.last;
        } else {
            let node = self.resumption_of(strand, resumption);
            self.current = self.graph.push(node);
        }
    }

    /// The host's task goes on with the cause of the last strand that it ran.
    pub(super) fn leave(&mut self) {
        if let Some(strand) = self.strands.inner.take() {
            self.stop_running(strand);
        }
    }

    fn stop_running(&mut self, strand: Strand) {
        let state = self.strands.state(strand);
        state.last = self.current;
        state.left_at = self.now;
    }

    fn resumption_of(&mut self, strand: Strand, resumption: Resumption) -> Node {
        let state = self.strands.state(strand);
        let previous = state.last;
        let (mut parent, mut other) = state.wakers.take().unwrap_or_default();
        let mut kind = NodeKind::Resume;
        if resumption == Resumption::WokenFromLock {
            // A lock that is held only while threads compute, as Python's interpreter lock is, costs
            // next to no virtual time. Its holder's past then has nothing to do with the waiter.
            if self.graph.last_step_end(parent) <= state.left_at + BRIEF_LOCK_WAIT_NS {
                other = std::mem::replace(&mut parent, previous);
            } else {
                kind = NodeKind::LockAcquired(state.name);
            }
        }
        let since = self.graph.last_step_end(parent).max(self.graph.last_step_end(other));
        Node { kind, host: state.host as u16, at: self.now, since, parent, other, previous }
    }

    /// Records that the running strand takes an input.
    pub(super) fn consume(&mut self, input: Cause) {
        let is_known = self.graph.get(self.current).is_some_and(|it| it.parent == input);
        let Some(state) = self.strands.running_state() else { return };
        if input != Cause::UNKNOWN && !is_known {
            let kind = NodeKind::Input(state.name);
            self.join(kind, self.current, input);
        }
    }

    /// Adds a node to the running strand, and makes it the current cause.
    pub(super) fn join(&mut self, kind: NodeKind, parent: Cause, other: Cause) {
        let host = self.strands.running_state().map_or(0, |state| state.host) as u16;
        let since = self.graph.last_step_end(parent).max(self.graph.last_step_end(other));
        let previous = self.current;
        self.current =
            self.graph.push(Node { kind, host, at: self.now, since, parent, other, previous });
    }
}
