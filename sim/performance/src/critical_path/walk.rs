//! Follows a critical path backwards, from an instant to an earlier time.
//!
//! The path takes the edge that enabled each node, and so passes through the work of other requests
//! where this one had to wait for it. That alone would be wrong for a worker that is always busy:
//! its chain reaches back to the start of the operation, and hides whatever the request did before it
//! joined the worker's queue. Such queues are in the node's own memory, where nothing can be seen. So
//! the walk also knows which nodes the operation itself has caused. It leaves a foreign chain at the
//! last of them, on a strand through which the path has passed.

use std::collections::BTreeMap;

use host::simulated::causes::Cause;
use util::Time;

use super::Wait;
use super::graph::{Graph, Label, Node, NodeKind, Step};

/// See [`super::Queue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueKey {
    pub is_lock: bool,
    pub host: u16,
    pub thread: Label,
}

/// One kind of wait in one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Part {
    pub queue: Option<QueueKey>,
    pub step: Step,
    pub host: u16,
}

/// The waits of one [`Part`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Spent {
    pub ns: Time,
    pub waits: u32,
}

/// The nodes that an operation has caused.
#[derive(Default)]
pub(super) struct Descendants {
    first: u64,
    /// For each node from `first` on, the last descendant on its strand, which may be itself.
    last_on_strand: Vec<Cause>,
    /// In the order of the graph.
    by_host: BTreeMap<u16, Vec<Cause>>,
    /// The host of the invocation.
    client: Option<u16>,
}

impl Descendants {
    pub fn between(graph: &Graph, invocation: Cause, end: Cause) -> Descendants {
        let Some(root) = graph.get(invocation) else { return Descendants::default() };
        let mut found =
            Descendants { first: invocation.0, client: Some(root.host), ..Descendants::default() };
        for (id, node) in graph.range(invocation, end) {
            let is_descendant = match node.kind {
                _ if id == invocation => true,
                // A client's next request is not an effect of this one, though it follows it.
                NodeKind::RearmedTimer(_) | NodeKind::Invocation => false,
                // The next holder of a thread does not work for the previous one.
                NodeKind::ThreadAcquired(_) => found.has(node.other),
                _ => found.has(node.parent) || found.has(node.other),
            };
            if is_descendant {
                found.by_host.entry(node.host).or_default().push(id);
            }
            let last = if is_descendant { id } else { found.last_on_strand_of(node.previous) };
            found.last_on_strand.push(last);
        }
        found
    }

    fn last_on_strand_of(&self, cause: Cause) -> Cause {
        let index = cause.0.checked_sub(self.first);
        index.and_then(|at| self.last_on_strand.get(at as usize)).copied().unwrap_or_default()
    }

    fn has(&self, cause: Cause) -> bool {
        cause != Cause::UNKNOWN && self.last_on_strand_of(cause) == cause
    }

    fn last_on_host(&self, host: u16, before: Cause) -> Cause {
        let all = self.by_host.get(&host).map_or(&[][..], Vec::as_slice);
        all[..all.partition_point(|id| *id < before)].last().copied().unwrap_or_default()
    }
}

/// A node at which the walk continues, once it has gone back to that node's time.
#[derive(Clone, Copy)]
struct Waypoint {
    cause: Cause,
    at: Time,
    host: u16,
}

struct Walk<'a> {
    graph: &'a Graph,
    own: &'a Descendants,
    /// Only the time from `from` up to `to` is attributed.
    from: Time,
    to: Time,
    /// Everything after this has been attributed.
    cursor: Time,
    /// Where the operation joined the foreign chain on which the walk is.
    joined: Option<Waypoint>,
    /// Where a task was woken, while the walk follows the holders of its thread.
    woken: Option<Waypoint>,
    /// What the request is queued for, and since when.
    queue: Option<(QueueKey, Time)>,
    /// The last node, as opposed to a client, through which the path has passed.
    server: Option<u16>,
    /// The wait that was visited last.
    later_wait: Option<Wait>,
    /// The timer at the end of the foreign chain, if that is on the host where the operation joined it.
    later_timer: Option<Step>,
    parts: BTreeMap<Part, Spent>,
}

/// Attributes the time from `from` up to `to` to the waits that led to `end`, which happened at or
/// after `to`. The parts add up to that time.
pub(super) fn attribute(
    graph: &Graph,
    own: &Descendants,
    end: Cause,
    (from, to): (Time, Time),
) -> Vec<(Part, Spent)> {
    let mut walk = Walk {
        graph,
        own,
        from,
        to,
        cursor: Time::MAX,
        joined: None,
        woken: None,
        queue: None,
        server: None,
        later_wait: None,
        later_timer: None,
        parts: BTreeMap::new(),
    };
    let mut cause = end;
    let mut host = graph.get(end).map_or(0, |node| node.host);
    while walk.cursor > from {
        let next = if let Some(node) = graph.get(cause) {
            host = node.host;
            walk.visit(cause, node)
        } else {
            walk.spend(Step::of(Wait::Unattributed), host, 0);
            Cause::UNKNOWN
        };
        cause = walk.take_reached_waypoint().unwrap_or(next);
    }
    let total: Time = walk.parts.values().map(|spent| spent.ns).sum();
    util::invariant!(total == to - from, "a critical path of {} ns has {total} ns", to - from);
    walk.parts.into_iter().collect()
}

impl Walk<'_> {
    /// Attributes the time up to `node`, and returns the next node.
    fn visit(&mut self, id: Cause, node: &Node) -> Cause {
        let is_own = self.own.has(id);
        let is_client = usize::from(node.host) >= self.graph.node_count;
        if is_own && self.woken.is_none() {
            self.joined = None;
            self.queue = None;
            self.later_timer = None;
        } else {
            self.propose_join(self.own.last_on_strand_of(node.previous));
        }
        self.server = if is_client { self.server } else { Some(node.host) };
        let queue = |is_lock, thread| QueueKey { is_lock, host: node.host, thread };
        match node.kind {
            NodeKind::RepeatedTimer(step) if let Some(work) = self.polled_work(id, node) => {
                self.spend_ready(node.host, node.at);
                self.spend_step(step, node.host, work.at);
                return work.cause;
            }
            NodeKind::Step(step) | NodeKind::RearmedTimer(step) | NodeKind::RepeatedTimer(step) => {
                self.visit_step(id, node, step)
            }
            // A client's first operation has no earlier wait that would end the path.
            NodeKind::Invocation if is_own => self.spend_ready(node.host, node.at),
            NodeKind::TimerCutShort(timer) if !is_own => {
                self.later_timer.get_or_insert(timer);
            }
            NodeKind::ThreadAcquired(thread) if self.woken.is_none() => {
                self.woken = self.waypoint(node.other);
                let since = self.woken.map_or(0, |woken| woken.at);
                self.queue = Some((queue(false, thread), since));
            }
            NodeKind::LockAcquired(thread) if !is_own && self.queue.is_none() => {
                let is_ours = self.own.last_on_strand_of(node.previous) != Cause::UNKNOWN;
                let since = self.graph.get(node.previous).map_or(0, |previous| previous.at);
                self.queue = is_ours.then_some((queue(true, thread), since));
            }
            _ if is_own && self.woken.is_none() && !self.own.has(node.parent) => {
                self.propose_join(node.other);
                if let (NodeKind::Input(thread), Some(joined)) = (node.kind, self.joined) {
                    self.queue = Some((queue(false, thread), joined.at));
                }
            }
            _ => {}
        }
        node.parent
    }

    /// What the last sleep of a polling loop has probably been waiting for: the operation's own work
    /// that ended on the same host during that sleep.
    fn polled_work(&self, id: Cause, sleep: &Node) -> Option<Waypoint> {
        let is_last = self.later_wait != Some(Wait::Timer) && self.woken.is_none();
        let work = self.waypoint(self.own.last_on_host(sleep.host, id))?;
        let has_just_ended = self.graph.last_step_end(work.cause) > sleep.since;
        (is_last && has_just_ended && work.at <= sleep.at).then_some(work)
    }

    fn visit_step(&mut self, id: Cause, node: &Node, mut step: Step) {
        self.spend_ready(node.host, node.at);
        let mut since = node.since;
        let mut host = node.host;
        let is_foreign = !self.own.has(id) && self.woken.is_none();
        let is_from_client = step.from.is_some_and(|it| usize::from(it) >= self.graph.node_count);
        let is_parked_here = self.joined.is_some_and(|joined| joined.host == host);
        self.later_wait = Some(step.wait);
        if let Some(timer) =
            self.later_timer.filter(|_| is_from_client && is_foreign && is_parked_here)
        {
            // Another request has only woken the event loop that then went back to sleep.
            self.later_timer = None;
            return self.spend_step(timer, host, 0);
        }
        if step.wait == Wait::Timer && is_foreign {
            let is_other_client = usize::from(host) >= self.graph.node_count
                && self.own.client.is_some_and(|client| client != host);
            if is_other_client {
                step = Step::of(Wait::OtherClient);
                host = self.server.unwrap_or(host);
            }
            // A periodic task picks up whatever has reached its host, without being woken for it.
            self.propose_join(self.own.last_on_host(host, id));
            let is_open_ended = is_other_client || matches!(node.kind, NodeKind::RearmedTimer(_));
            if self.joined.is_some_and(|joined| joined.host == host) {
                since = if is_open_ended { 0 } else { since };
                self.later_timer = (!is_open_ended).then_some(step);
            }
        }
        self.spend_step(step, host, since);
    }

    fn waypoint(&self, cause: Cause) -> Option<Waypoint> {
        self.graph.get(cause).map(|node| Waypoint { cause, at: node.at, host: node.host })
    }

    /// On one host the latest descendant is where the request was handed over. One on an earlier host
    /// of the path is better than that, because a later host may have done other parts in parallel.
    fn propose_join(&mut self, descendant: Cause) {
        let Some(new) = self.waypoint(descendant).filter(|_| self.own.has(descendant)) else {
            return;
        };
        if self.joined.is_none_or(|old| old.host != new.host || old.cause < new.cause) {
            self.joined = Some(new);
        }
    }

    /// No time before this is attributed to the current chain.
    fn floor(&self) -> Time {
        [self.joined, self.woken].iter().flatten().map(|it| it.at).fold(self.from, Time::max)
    }

    fn take_reached_waypoint(&mut self) -> Option<Cause> {
        let cursor = self.cursor;
        if let Some(joined) = self.joined.take_if(|joined| joined.at >= cursor) {
            self.woken = None;
            self.queue = None;
            return Some(joined.cause);
        }
        let woken = self.woken.take_if(|woken| woken.at >= cursor)?;
        self.queue = None;
        Some(woken.cause)
    }

    /// Attributes the time from `since` in which a strand of `host` was woken but had not run yet.
    fn spend_ready(&mut self, host: u16, since: Time) {
        let step = if self.graph.hosts[usize::from(host)].runs_programs {
            Step { subject: self.graph.syscalls, ..Step::of(Wait::Computing) }
        } else {
            Step::of(Wait::Scheduling)
        };
        self.spend_unless_stopped(step, host, since);
    }

    fn spend_step(&mut self, step: Step, host: u16, since: Time) {
        match step.wait {
            Wait::Computing | Wait::CoreQueue => self.spend_unless_stopped(step, host, since),
            Wait::Timer => {
                let graph = self.graph;
                let earlier = graph.leaderless.partition_point(|(from, _)| *from < self.cursor);
                let overlapping = graph.leaderless.range(..earlier).rev();
                for (from, to) in overlapping.take_while(|(_, to)| *to > since) {
                    self.spend(step, host, *to);
                    self.spend(Step::of(Wait::NoLeader), host, since.max(*from));
                }
                self.spend(step, host, since);
            }
            _ => self.spend(step, host, since),
        }
    }

    fn spend_unless_stopped(&mut self, step: Step, host: u16, since: Time) {
        let stops = &self.graph.hosts[usize::from(host)].stops;
        let since = since.max(self.floor());
        for stop in stops.range(stops.partition_point(|stop| stop.to <= since)..).rev() {
            if stop.from < self.cursor {
                self.spend(step, host, stop.to);
                self.spend(Step::of(stop.wait), host, since.max(stop.from));
            }
        }
        self.spend(step, host, since);
    }

    /// Attributes the time from `since` up to the cursor.
    fn spend(&mut self, step: Step, host: u16, since: Time) {
        let since = since.max(self.floor());
        if let Some((queue, queued_at)) = self.queue {
            // Without a leader, it does not matter where a request is parked.
            let queue = (step.wait != Wait::NoLeader).then_some(queue);
            self.add(Part { queue, step, host }, since.max(queued_at));
            self.queue.take_if(|_| self.cursor <= queued_at);
        }
        self.add(Part { queue: None, step, host }, since);
    }

    fn add(&mut self, part: Part, since: Time) {
        let ns = self.cursor.min(self.to).saturating_sub(since);
        if ns > 0 {
            let spent = self.parts.entry(part).or_default();
            spent.ns += ns;
            spent.waits += 1;
        }
        self.cursor = self.cursor.min(since);
    }
}

/// For how long before `at` the chain that led to `end` has been on one host, without a timer or a
/// message.
pub(super) fn held_up_ns(graph: &Graph, end: Cause, at: Time) -> Time {
    let mut since = at;
    let mut cause = end;
    while let Some(node) = graph.get(cause) {
        cause = node.parent;
        match node.step() {
            Some(step) if step.wait == Wait::Timer || step.from.is_some() => {
                return at - since.min(node.at);
            }
            Some(_) => since = since.min(node.since),
            None => {}
        }
    }
    at - since
}

/// The release of the last thread that the chain to `end` had to wait for since its last timer or
/// message, or [`Cause::UNKNOWN`].
pub(super) fn last_thread_holder(graph: &Graph, end: Cause) -> Cause {
    let mut cause = end;
    while let Some(node) = graph.get(cause) {
        if matches!(node.kind, NodeKind::ThreadAcquired(_)) {
            return node.parent;
        }
        if node.step().is_some_and(|step| step.wait == Wait::Timer || step.from.is_some()) {
            break;
        }
        cause = node.parent;
    }
    Cause::UNKNOWN
}
