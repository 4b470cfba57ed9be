//! Builds human-readable descriptions of the world's state. Nothing here changes the run or its
//! digest.

use std::collections::BTreeMap;

use super::World;
use super::scheduler::{PendingRequest, WaitReason};
use super::snapshot_types::{HostStateSnapshot, LastEventByKind, WorldSnapshot};

impl World {
    /// Describes each blocked task and its wait reason.
    pub(crate) fn describe_blocked_tasks(&self) -> Vec<String> {
        let describe = |request: PendingRequest| {
            let host = self.env.hosts[request.host].name();
            let task = self.env.scheduler.task_name(request.task);
            format!("{host}/{task} waits for {}", describe_wait(self, request))
        };
        self.env.scheduler.pending_requests().map(describe).collect()
    }

    /// Returns the current state of all hosts and links.
    pub(crate) fn snapshot(&self, phase: &str, last_events: &LastEventByKind) -> WorldSnapshot {
        let mut waits: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for request in self.env.scheduler.pending_requests() {
            waits.entry(request.task).or_default().push(describe_wait(self, request));
        }
        let all = 0..self.env.hosts.len();
        let hosts =
            all.clone().map(|host| host_snapshot(self, host, &waits, last_events)).collect();
        let name = |host: usize| self.env.hosts[host].name().to_string();
        let mut links = Vec::new();
        for from in all.clone() {
            for to in all.clone().filter(|to| *to != from) {
                let faults = self.network.describe_link_faults((from, to));
                if !faults.is_empty() {
                    links.push((name(from), name(to), faults));
                }
            }
        }
        WorldSnapshot { at: self.now(), phase: phase.to_string(), hosts, links }
    }
}

fn describe_wait(world: &World, request: PendingRequest) -> String {
    let peer = |end| world.env.hosts[world.network.peer_host(end)].name();
    match request.reason {
        WaitReason::Recv(end) => format!("a message from {}", peer(end)),
        WaitReason::Send(end) => format!("room to send to {}", peer(end)),
        WaitReason::CpuWork(thread) | WaitReason::BlockedThread(thread) => {
            format!("the thread {}", world.cpus.thread_name(request.host, thread))
        }
        WaitReason::Join(task) => format!("task {}", world.env.scheduler.task_name(task)),
        WaitReason::Sleep(_) => "a timer".into(),
        WaitReason::ClockJump => "a step of the clock".into(),
        WaitReason::Computation(_) => "the computation of a program".into(),
        WaitReason::Delay => "a delay".into(),
        WaitReason::Disk => "the disk".into(),
        WaitReason::Connect => "a connection".into(),
        WaitReason::Accept => "an incoming connection".into(),
        WaitReason::GarbageCollection => "a garbage collection that it requested".into(),
        WaitReason::StopRequest => "a stop request".into(),
    }
}

fn host_snapshot(
    world: &World,
    host: usize,
    waits: &BTreeMap<u64, Vec<String>>,
    last_events: &LastEventByKind,
) -> HostStateSnapshot {
    let env = &world.env;
    let host_state = &env.hosts[host];
    let state = match host_state {
        m if m.has_refused_to_serve() => "refuses",
        m if !m.is_powered() => "dark",
        m if !m.has_process() => "down",
        m if m.is_paused() => "paused",
        m if m.is_in_gc_pause() => "collecting",
        _ => "up",
    };
    let mut tasks: BTreeMap<(String, String, String), u64> = BTreeMap::new();
    for id in env.scheduler.live_tasks_of(host) {
        let task = env.scheduler.task(id);
        let reason = waits.get(&id).map_or(String::new(), |all| all.join(", "));
        let key = (task.thread_name().to_string(), task.name().to_string(), reason);
        *tasks.entry(key).or_default() += 1;
    }
    let now = env.now();
    let heap = world.memory.heap(host);
    let events = last_events.range((host, "", "")..).take_while(|((h, _, _), _)| *h == host);
    HostStateSnapshot {
        name: host_state.name().to_string(),
        boots: host_state.boot_number(),
        state,
        clock: (
            world.clocks[host].full_resolution().mono(now).0,
            world.clocks.wall_error_ns(now, host),
        ),
        tasks: tasks.into_iter().map(|((a, b, c), n)| (a, b, c, n)).collect(),
        files: world.storage.disk(host).file_stats(),
        connections: world.network.connection_stats_by_peer(env, host),
        memory: (heap.live(), heap.garbage(), heap.peak()),
        claims: (heap.claim_totals_by_name().into_iter())
            .map(|(reason, (bytes, count))| (reason.to_string(), bytes, count))
            .collect(),
        said: events
            .map(|((_, source, name), (at, text))| {
                (source.to_string(), name.to_string(), *at, text.clone())
            })
            .collect(),
    }
}
