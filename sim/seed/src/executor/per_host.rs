//! Per-host mode: each host is a madsim node, so that madsim tasks pause and die with their host.
//!
//! Each node has one worker, a madsim task that polls that host's tasks, so whatever they spawn
//! belongs to the node. After a poll the worker picks the next runner and wakes that runner's
//! worker. madsim interleaves the workers with the tasks that node code spawned, and advances the
//! clock.
//!
//! Two more nodes belong to no host. The engine's node also handles wakeups of tasks that cannot be
//! polled, and drops the tasks of a crashed host. Whatever their `Drop` spawns is killed
//! immediately. The timekeeper's node polls no runners: its worker is the one that timers and
//! madsim tasks wake.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Poll, Waker};

use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::NodeId;

use super::direct::Spawned;
use super::nodes::{create_node, disable_net_and_fs, kill_tasks};
use super::poll::poll_runner;
use crate::Time;
use crate::engine::{Engine, Report};
use crate::madsim_clock::MadsimClock;
use crate::panics::{Panic, contain_madsim_tasks, uncontained};
use crate::ready::{READY, RunQueue, Runner};
use crate::shared::Shared;
use crate::world::{EngineEvent, World};

mod spin;

use spin::SpinDetector;

/// Runs to the end. `first` is the paused node of direct mode. Returns the report and all nodes, paused.
pub(super) fn run(
    runtime: &Runtime,
    first: NodeHandle,
    shared: Shared,
    spawned: Spawned,
) -> (Box<Report>, Vec<NodeId>) {
    let hosts = shared.world().env.hosts.len();
    let mut ids: Vec<NodeId> = (0..=hosts).map(|_| create_node(runtime).id()).collect();
    let owner =
        spawned.spawner.task().map_or(hosts, |id| shared.world().env.scheduler.task(id).host());
    ids.insert(owner, first.id());
    disable_net_and_fs(runtime, shared);
    runtime.handle().resume(first.id());
    let dispatcher = Dispatcher::start(runtime.handle(), shared, spawned, &ids);
    loop {
        let finished = poll_fn(|cx| {
            let mut dispatcher = dispatcher.lock().expect("a panic in a worker ends the run");
            dispatcher.main_waker = cx.waker().clone();
            if dispatcher.report.is_some() { Poll::Ready(()) } else { Poll::Pending }
        });
        // A panic in any madsim task unwinds out of `block_on`. All other tasks survive that.
        match contain_madsim_tasks(|| runtime.block_on(finished)) {
            Ok(()) => break,
            Err(panic) => handle_panic(&mut shared.world(), &ids, panic),
        }
    }
    let report = dispatcher.lock().expect("a panic in a worker ends the run").report.take();
    (report.expect("the run has finished"), ids)
}

/// Reports a panic in a madsim task. It ends the boot of the task's host, like a panic in a host
/// task.
fn handle_panic(world: &mut World, ids: &[NodeId], Panic { text, node }: Panic) {
    let now = world.now();
    match ids.iter().position(|id| Some(*id) == node) {
        Some(host) if host < world.env.hosts.len() => {
            let boot = world.env.hosts[host].boot();
            world.env.scheduler.schedule(now, EngineEvent::Panicked { host, boot, text });
        }
        _ => {
            world.env.status.set_panic(format!("a madsim task that belongs to no host: {text}"));
            world.env.scheduler.wake_engine();
        }
    }
}

/// A madsim node, with the host state that was last mirrored to it.
struct Node {
    id: NodeId,
    /// `None` until the worker's first poll.
    worker: Option<Waker>,
    /// The generation of the host that the node's tasks belong to; `None` while the host is down.
    generation: Option<u32>,
    paused: bool,
}

/// The state that all workers share.
struct Dispatcher {
    this: Weak<Mutex<Dispatcher>>,
    handle: Handle,
    shared: Shared,
    engine: Box<Engine>,
    clock: MadsimClock,
    /// The hosts by number, then the engine's node, then the timekeeper's.
    nodes: Vec<Node>,
    /// The runner to poll next, set while its worker waits to be polled.
    next: Option<Runner>,
    /// The engine's alarms that madsim has a timer for.
    timers: BTreeSet<Time>,
    spin: SpinDetector,
    report: Option<Box<Report>>,
    /// Wakes the future that waits for the report.
    main_waker: Waker,
}

impl Dispatcher {
    fn start(
        handle: &Handle,
        shared: Shared,
        Spawned { engine, clock, .. }: Spawned,
        ids: &[NodeId],
    ) -> Arc<Mutex<Dispatcher>> {
        let node = |id: &NodeId| Node { id: *id, worker: None, generation: None, paused: false };
        let mut nodes: Vec<Node> = ids.iter().map(node).collect();
        let world = shared.world();
        for (host, node) in nodes.iter_mut().enumerate().take(world.env.hosts.len()) {
            node.generation = Some(world.env.hosts.generation(host));
        }
        drop(world);
        let dispatcher = Arc::new_cyclic(|this| {
            Mutex::new(Dispatcher {
                this: this.clone(),
                handle: handle.clone(),
                shared,
                engine,
                spin: SpinDetector::new(clock.clone()),
                clock,
                nodes,
                next: None,
                timers: BTreeSet::new(),
                report: None,
                main_waker: Waker::noop().clone(),
            })
        });
        {
            let mut this = dispatcher.lock().expect("not shared yet");
            (0..ids.len()).for_each(|node| this.spawn_worker(node));
            // The poll that spawned the madsim task may also have stopped its host.
            shared.world().env.hosts.mark_changed();
            this.mirror_hosts();
            shared.world().env.scheduler.follow_madsim(Some(this.clock.clone()));
        }
        dispatcher
    }

    fn engine_node(&self) -> usize {
        self.nodes.len() - 2
    }

    fn timekeeper_node(&self) -> usize {
        self.nodes.len() - 1
    }

    fn spawn_worker(&mut self, node: usize) {
        let this = self.this.upgrade().expect("the run holds the dispatcher");
        let worker = poll_fn(move |cx| {
            let mut dispatcher = this.lock().expect("a panic in a worker ends the run");
            dispatcher.nodes[node].worker.get_or_insert_with(|| cx.waker().clone());
            uncontained(|| dispatcher.work(node));
            Poll::<()>::Pending
        });
        self.nodes[node].worker = None;
        let node = self.handle.get_node(self.nodes[node].id).expect("nodes are never removed");
        drop(node.spawn(worker));
    }

    /// Runs one poll of the worker of `node`, which polls at most one runner.
    fn work(&mut self, node: usize) {
        let shared = self.shared;
        READY.with_borrow_mut(RunQueue::forget_executor);
        // Borrowing the world brings it up to madsim's time. Time does not advance while the runner
        // is polled.
        let clock = shared.world().env.scheduler.follow_madsim(None);
        self.mirror_hosts();
        if let Some(runner) = self.next.filter(|runner| self.node_of(*runner) == node) {
            self.next = None;
            if let Some(report) = poll_runner(shared, &mut self.engine, runner) {
                return self.finish(report);
            }
            self.mirror_hosts();
        }
        if node == self.timekeeper_node() {
            self.detect_spinning();
        }
        self.dispatch();
        shared.world().env.scheduler.follow_madsim(clock);
        if let Some(timekeeper) = &self.nodes[self.timekeeper_node()].worker {
            READY.with_borrow_mut(|ready| ready.notify_executor(timekeeper));
        }
    }

    /// Wakes the worker of the next runner. If no runner is ready, sets a timer for the engine's
    /// alarm.
    fn dispatch(&mut self) {
        if self.next.is_none() && !READY.with_borrow(RunQueue::is_empty) {
            self.next = Some(READY.with_borrow_mut(RunQueue::pick));
        }
        let node = self.next.map_or(self.timekeeper_node(), |runner| self.node_of(runner));
        // A worker that has not been polled yet is about to be.
        let Some(worker) = &self.nodes[node].worker else { return };
        if self.next.is_some() {
            return worker.wake_by_ref();
        }
        let world = self.shared.world();
        while self.timers.first().is_some_and(|at| *at <= world.now()) {
            self.timers.pop_first();
        }
        let alarm = world.env.scheduler.next_alarm().expect("every phase has a deadline");
        if self.timers.insert(alarm) {
            self.clock.wake_at(alarm, worker);
        }
    }

    /// The node on which the runner is polled.
    fn node_of(&self, runner: Runner) -> usize {
        let Some(id) = runner.task() else { return self.engine_node() };
        let world = self.shared.world();
        let task = world.env.scheduler.task(id);
        if task.is_done() || self.nodes[task.host()].paused {
            self.engine_node()
        } else {
            task.host()
        }
    }

    /// Kills, pauses and resumes madsim nodes to match their hosts.
    fn mirror_hosts(&mut self) {
        if !self.shared.world().env.hosts.take_changed() {
            return;
        }
        for number in 0..self.engine_node() {
            let world = self.shared.world();
            let generation =
                world.env.hosts[number].is_live().then(|| world.env.hosts.generation(number));
            let paused = world.env.hosts[number].is_stopped();
            drop(world);
            if self.nodes[number].generation.is_some()
                && self.nodes[number].generation != generation
            {
                self.restart(number);
            }
            let node = &mut self.nodes[number];
            node.generation = generation;
            if paused && !node.paused {
                self.handle.pause(node.id);
            } else if !paused && node.paused {
                self.handle.resume(node.id);
            }
            node.paused = paused;
        }
        self.restart(self.engine_node());
    }

    fn restart(&mut self, node: usize) {
        kill_tasks(&self.handle, self.nodes[node].id);
        self.nodes[node].paused = false;
        self.spawn_worker(node);
    }

    /// Ends the run as a livelock if madsim tasks never stop running.
    fn detect_spinning(&mut self) {
        let timekeeper = self.nodes[self.timekeeper_node()].worker.as_ref().expect("being polled");
        let mut world = self.shared.world();
        let now = world.now();
        if let Some(text) = self.spin.probe(now, timekeeper, &self.handle) {
            if !world.env.status.has_livelock() {
                world.env.status.set_livelock(text);
            }
            world.env.scheduler.wake_engine();
        }
    }

    /// Pauses every node, because `block_on` returns only when no task is runnable.
    fn finish(&mut self, report: Box<Report>) {
        for node in &self.nodes {
            self.handle.pause(node.id);
        }
        self.report = Some(report);
        self.main_waker.wake_by_ref();
    }
}
