//! Per-host mode: each host is a madsim node, which owns its madsim tasks, sockets and files.
//!
//! Each node has one worker, a madsim task that polls that host's tasks, so whatever they spawn
//! belongs to the node. After a poll the worker picks the next runner, the engine or a task, and
//! wakes its worker. madsim interleaves the workers with the tasks that node code spawned, and
//! advances the clock.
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

use super::direct::PerHostModeHandover;
use super::madsim_net::{MadsimNet, PartitionMirror};
use super::nodes::{create_madsim_node, finish_node_creation, kill_node_process, wipe_node_files};
use crate::Time;
use crate::created_nodes;
use crate::engine::{Engine, EngineReport};
use crate::madsim_clock::MadsimClock;
use crate::panics::{CaughtPanic, catch_madsim_task_panic, run_as_simulator_code};
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue};
use crate::shared::RunHandle;
use crate::task::poll_task;
use crate::world::{EngineEvent, World};

mod spin;

use spin::LivelockDetector;

/// Runs to the end. `first` is the paused node of direct mode. Returns the report and all nodes,
/// paused.
pub(super) fn run_in_per_host_mode(
    runtime: &Runtime,
    first: NodeHandle,
    net: Arc<MadsimNet>,
    shared: RunHandle,
    handover: PerHostModeHandover,
) -> (Box<EngineReport>, Vec<NodeId>) {
    let hosts = shared.world().env.hosts.len();
    let mut ids: Vec<NodeId> = (0..=hosts).map(|_| create_madsim_node(runtime).id()).collect();
    let owner = handover.last_task.map_or(hosts, |id| shared.world().env.scheduler.task(id).host());
    ids.insert(owner, first.id());
    shared.world().madsim_usage.host_nodes = ids[..hosts].to_vec();
    finish_node_creation(runtime, shared, || {
        // The nodes of a test may take any address.
        if !created_nodes::are_any() && !shared.world().madsim_usage.allows_created_nodes {
            net.assign_addresses(&shared.world());
        }
    });
    runtime.handle().resume(first.id());
    let dispatcher = PerHostDispatcher::start(runtime.handle(), net, shared, handover, &ids);
    loop {
        let finished = poll_fn(|cx| {
            let mut dispatcher = dispatcher.lock().expect("a panic in a worker ends the run");
            dispatcher.main_waker = cx.waker().clone();
            if dispatcher.report.is_some() { Poll::Ready(()) } else { Poll::Pending }
        });
        // A panic in any madsim task unwinds out of `block_on`. All other tasks survive that.
        match catch_madsim_task_panic(|| runtime.block_on(finished)) {
            Ok(()) => break,
            Err(panic) => handle_panic(&mut shared.world(), &ids, *panic),
        }
    }
    let report = dispatcher.lock().expect("a panic in a worker ends the run").report.take();
    (report.expect("the run has finished"), ids)
}

/// Reports a panic in a madsim task. It ends the boot of the task's host, like a panic in a host
/// task.
fn handle_panic(
    world: &mut World,
    ids: &[NodeId],
    CaughtPanic { failure, madsim_node }: CaughtPanic,
) {
    let now = world.now();
    match ids.iter().position(|id| Some(*id) == madsim_node) {
        Some(host) if host < world.env.hosts.len() => {
            let boot = world.env.hosts[host].boot_number();
            world
                .env
                .scheduler
                .schedule(now, EngineEvent::Panicked { host, boot, panic: Box::new(failure) });
        }
        _ => {
            let prefix = if world.madsim_usage.allows_created_nodes {
                "a node of the test: "
            } else {
                "a madsim task that belongs to no host: "
            };
            world.env.termination.set_panic(failure.with_prefix(prefix));
            world.env.scheduler.wake_engine();
        }
    }
}

/// What a worker polls.
#[derive(Clone, Copy)]
enum Runner {
    Engine,
    Task(u64),
}

/// A madsim node, with the host state that was last mirrored to it.
struct MadsimNode {
    id: NodeId,
    /// `None` until the worker's first poll.
    worker_waker: Option<Waker>,
    /// The generation of the host that the node's tasks belong to; `None` while the host is down.
    host_generation: Option<u32>,
    is_paused: bool,
}

/// The state that all workers share.
struct PerHostDispatcher {
    weak_self: Weak<Mutex<PerHostDispatcher>>,
    runtime_handle: Handle,
    net: Arc<MadsimNet>,
    partitions: PartitionMirror,
    run_handle: RunHandle,
    engine: Box<Engine>,
    clock: MadsimClock,
    /// The hosts by number, then the engine's node, then the timekeeper's.
    nodes: Vec<MadsimNode>,
    /// The runner to poll next, set while its worker waits to be polled.
    next_to_poll: Option<Runner>,
    /// The times of the events that madsim has a timer for.
    event_times_with_timers: BTreeSet<Time>,
    spin_detector: LivelockDetector,
    report: Option<Box<EngineReport>>,
    /// Wakes the future that waits for the report.
    main_waker: Waker,
}

impl PerHostDispatcher {
    fn start(
        handle: &Handle,
        net: Arc<MadsimNet>,
        run_handle: RunHandle,
        PerHostModeHandover { engine, clock, .. }: PerHostModeHandover,
        ids: &[NodeId],
    ) -> Arc<Mutex<PerHostDispatcher>> {
        let node = |id: &NodeId| MadsimNode {
            id: *id,
            worker_waker: None,
            host_generation: None,
            is_paused: false,
        };
        let mut nodes: Vec<MadsimNode> = ids.iter().map(node).collect();
        let world = run_handle.world();
        for (host, node) in nodes.iter_mut().enumerate().take(world.env.hosts.len()) {
            node.host_generation = Some(world.env.hosts.task_generation(host));
        }
        drop(world);
        let dispatcher = Arc::new_cyclic(|this| {
            Mutex::new(PerHostDispatcher {
                weak_self: this.clone(),
                runtime_handle: handle.clone(),
                net,
                partitions: PartitionMirror::default(),
                run_handle,
                engine,
                spin_detector: LivelockDetector::new(clock.clone()),
                clock,
                nodes,
                next_to_poll: None,
                event_times_with_timers: BTreeSet::new(),
                report: None,
                main_waker: Waker::noop().clone(),
            })
        });
        {
            let mut this = dispatcher.lock().expect("not shared yet");
            (0..ids.len()).for_each(|node| this.spawn_worker(node));
            // The poll that ended direct mode may also have stopped its host.
            run_handle.world().env.hosts.request_madsim_sync();
            this.sync_nodes_with_hosts();
            run_handle.world().env.scheduler.replace_madsim_clock(Some(this.clock.clone()));
        }
        dispatcher
    }

    fn engine_node_index(&self) -> usize {
        self.nodes.len() - 2
    }

    fn timekeeper_node_index(&self) -> usize {
        self.nodes.len() - 1
    }

    fn spawn_worker(&mut self, node: usize) {
        let this = self.weak_self.upgrade().expect("the run holds the dispatcher");
        let worker = poll_fn(move |cx| {
            let mut dispatcher = this.lock().expect("a panic in a worker ends the run");
            dispatcher.nodes[node].worker_waker.get_or_insert_with(|| cx.waker().clone());
            run_as_simulator_code(|| dispatcher.poll_worker(node));
            Poll::<()>::Pending
        });
        self.nodes[node].worker_waker = None;
        let node =
            self.runtime_handle.get_node(self.nodes[node].id).expect("nodes are never removed");
        drop(node.spawn(worker));
    }

    /// Runs one poll of the worker of `node`, which polls at most one runner.
    fn poll_worker(&mut self, node: usize) {
        let shared = self.run_handle;
        CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::clear_executor_waker);
        // Borrowing the world brings it up to madsim's time. Time does not advance while the runner
        // is polled.
        let clock = shared.world().env.scheduler.replace_madsim_clock(None);
        self.sync_nodes_with_hosts();
        if let Some(runner) =
            self.next_to_poll.filter(|runner| self.node_index_for_runner(*runner) == node)
        {
            self.next_to_poll = None;
            match runner {
                Runner::Task(id) => poll_task(shared, id),
                Runner::Engine => {
                    if let Some(report) = self.engine.poll() {
                        return self.finish_run(report);
                    }
                }
            }
            self.sync_nodes_with_hosts();
        }
        self.sync_links_and_files();
        if node == self.timekeeper_node_index() {
            self.detect_livelock();
        }
        self.wake_next_worker();
        shared.world().env.scheduler.replace_madsim_clock(clock);
        if let Some(timekeeper_waker) = &self.nodes[self.timekeeper_node_index()].worker_waker {
            CURRENT_RUN_QUEUE
                .with_borrow_mut(|ready| ready.register_executor_waker(timekeeper_waker));
        }
    }

    /// The engine if it has work, and otherwise a random ready task.
    fn pick_runner(&self) -> Option<Runner> {
        let world = self.run_handle.world();
        if world.needs_engine() || self.engine.must_end(&world) {
            return Some(Runner::Engine);
        }
        CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::pop_random).map(|turn| Runner::Task(turn.task))
    }

    /// Wakes the worker of the next runner. If no runner is ready, sets a timer for the next event.
    fn wake_next_worker(&mut self) {
        self.next_to_poll = self.next_to_poll.or_else(|| self.pick_runner());
        let node = self
            .next_to_poll
            .map_or(self.timekeeper_node_index(), |runner| self.node_index_for_runner(runner));
        // A worker that has not been polled yet is about to be.
        let Some(worker) = &self.nodes[node].worker_waker else { return };
        if self.next_to_poll.is_some() {
            return worker.wake_by_ref();
        }
        let mut world = self.run_handle.world();
        while self.event_times_with_timers.first().is_some_and(|at| *at <= world.now()) {
            self.event_times_with_timers.pop_first();
        }
        let next_event_at = world.env.scheduler.next_event_time();
        if self.event_times_with_timers.insert(next_event_at) {
            self.clock.wake_at(next_event_at, worker);
        }
    }

    /// The node on which the runner is polled.
    fn node_index_for_runner(&self, runner: Runner) -> usize {
        let Runner::Task(id) = runner else { return self.engine_node_index() };
        let world = self.run_handle.world();
        let task = world.env.scheduler.task(id);
        if task.is_done() || self.nodes[task.host()].is_paused {
            self.engine_node_index()
        } else {
            task.host()
        }
    }

    /// Kills, pauses and resumes madsim nodes to match their hosts.
    fn sync_nodes_with_hosts(&mut self) {
        if !self.run_handle.world().env.hosts.take_needs_madsim_sync() {
            return;
        }
        for number in 0..self.engine_node_index() {
            let world = self.run_handle.world();
            let generation = world.env.hosts[number]
                .has_process()
                .then(|| world.env.hosts.task_generation(number));
            let paused = world.env.hosts[number].is_paused_or_in_gc();
            drop(world);
            if self.nodes[number].host_generation.is_some()
                && self.nodes[number].host_generation != generation
            {
                self.restart_node(number);
            }
            let node = &mut self.nodes[number];
            node.host_generation = generation;
            if paused && !node.is_paused {
                self.runtime_handle.pause(node.id);
            } else if !paused && node.is_paused {
                self.runtime_handle.resume(node.id);
            }
            node.is_paused = paused;
        }
        self.restart_node(self.engine_node_index());
    }

    /// Applies the faults that madsim's network and file system can express.
    fn sync_links_and_files(&mut self) {
        let mut world = self.run_handle.world();
        self.partitions.sync(&self.net, &mut world);
        while let Some(host) = world.madsim_usage.pending_wipes.pop() {
            wipe_node_files(self.nodes[host].id);
        }
    }

    fn restart_node(&mut self, node: usize) {
        kill_node_process(&self.runtime_handle, &self.net, self.nodes[node].id);
        self.nodes[node].is_paused = false;
        self.spawn_worker(node);
    }

    /// Ends the run as a livelock if madsim tasks never stop running.
    fn detect_livelock(&mut self) {
        let timekeeper_waker =
            self.nodes[self.timekeeper_node_index()].worker_waker.as_ref().expect("being polled");
        let mut world = self.run_handle.world();
        let now = world.now();
        if let Some(text) =
            self.spin_detector.check_and_rearm(now, timekeeper_waker, &self.runtime_handle)
        {
            if !world.env.termination.has_livelock() {
                world.env.termination.set_livelock(text);
            }
            world.env.scheduler.wake_engine();
        }
    }

    /// Pauses every node, because `block_on` returns only when no task is runnable.
    fn finish_run(&mut self, report: Box<EngineReport>) {
        for node in &self.nodes {
            self.runtime_handle.pause(node.id);
        }
        created_nodes::pause_created_nodes();
        self.report = Some(report);
        self.main_waker.wake_by_ref();
    }
}
