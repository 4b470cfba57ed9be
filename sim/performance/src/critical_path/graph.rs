//! The graph of causes. A node is an instant, and points to the node that enabled it. Only the recent
//! nodes are kept.

use std::collections::{BTreeMap, VecDeque};

use host::simulated::causes::Cause;
use util::Time;

use super::Wait;

/// About 30 MB. A path that needs older nodes ends in [`Wait::Unattributed`].
const NODES_MAX: usize = 1 << 19;
const LABELS_MAX: usize = 4_096;

/// An interned name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Label(u16);

/// What a wait is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub wait: Wait,
    pub subject: Label,
    /// What computes, or has set the timer.
    pub thread: Label,
    /// The sender, if the wait is on a link.
    pub from: Option<u16>,
}

impl Step {
    pub fn of(wait: Wait) -> Step {
        Step { wait, subject: Label::default(), thread: Label::default(), from: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeKind {
    /// The end of a wait that `parent` began at `since`.
    Step(Step),
    /// The same for a timer that the strand sets again whenever it is woken for something else. Its
    /// parent is therefore only the last such occasion, and not the reason for the timer.
    RearmedTimer(Step),
    /// The same for a sleep that follows one of the same length, as in a loop that polls for something.
    RepeatedTimer(Step),
    /// A strand gives up a sleep that was about to end. An event loop may well run that timer now.
    TimerCutShort(Step),
    /// A client begins an operation.
    Invocation,
    /// `parent` wakes a strand. `other` is the last waker, if there were several.
    Resume,
    /// The same for the named thread, which has waited for a lock since `previous`.
    LockAcquired(Label),
    /// The named strand, busy since `parent`, takes the input `other` that has been waiting for it.
    Input(Label),
    /// A task that `other` has woken gets the named thread, which `parent` has released.
    ThreadAcquired(Label),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Node {
    pub kind: NodeKind,
    pub host: u16,
    pub at: Time,
    /// When a step began. For any other node, when the latest step before it ended.
    pub since: Time,
    pub parent: Cause,
    pub other: Cause,
    /// The strand's previous node. A step is on no strand.
    pub previous: Cause,
}

impl Node {
    pub fn step(&self) -> Option<Step> {
        if let NodeKind::Step(step) | NodeKind::RearmedTimer(step) | NodeKind::RepeatedTimer(step) =
            self.kind
        {
            Some(step)
        } else {
            None
        }
    }
}

/// A time in which a host's tasks could not run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stop {
    pub wait: Wait,
    pub from: Time,
    pub to: Time,
}

#[derive(Default)]
pub(super) struct HostFacts {
    /// In the order in which they ended.
    pub stops: VecDeque<Stop>,
    pub runs_programs: bool,
}

pub(super) struct Graph {
    nodes: VecDeque<Node>,
    /// The id of the first of `nodes`.
    first: u64,
    pub hosts: Vec<HostFacts>,
    /// The hosts from this index on are clients.
    pub node_count: usize,
    /// The past times without a leader, in order.
    pub leaderless: VecDeque<(Time, Time)>,
    names: Vec<String>,
    labels: BTreeMap<String, Label>,
    /// The subject of the time that a program's threads wait for the CPU time of its syscalls.
    pub syscalls: Label,
}

impl Graph {
    pub fn new(host_count: usize, node_count: usize) -> Graph {
        let mut graph = Graph {
            nodes: VecDeque::new(),
            first: Cause::UNKNOWN.0 + 1,
            hosts: (0..host_count).map(|_| HostFacts::default()).collect(),
            node_count,
            leaderless: VecDeque::new(),
            names: Vec::new(),
            labels: BTreeMap::new(),
            syscalls: Label::default(),
        };
        graph.label("");
        graph.syscalls = graph.label(host::program::SYSCALL_WORK);
        graph
    }

    /// Beyond a limit, new names become empty.
    pub fn label(&mut self, name: &str) -> Label {
        if let Some(label) = self.labels.get(name) {
            return *label;
        }
        if self.names.len() == LABELS_MAX {
            return Label::default();
        }
        let label = Label(self.names.len() as u16);
        self.names.push(name.into());
        self.labels.insert(name.into(), label);
        label
    }

    pub fn name(&self, label: Label) -> &str {
        &self.names[usize::from(label.0)]
    }

    pub fn get(&self, cause: Cause) -> Option<&Node> {
        self.nodes.get(cause.0.checked_sub(self.first)? as usize)
    }

    /// The nodes from `first` up to and including `last` that are still kept.
    pub fn range(&self, first: Cause, last: Cause) -> impl Iterator<Item = (Cause, &Node)> {
        let index = |id: u64| (id.saturating_sub(self.first) as usize).min(self.nodes.len());
        let start = index(first.0);
        let ids = (self.first + start as u64..).map(Cause);
        ids.zip(self.nodes.range(start..index(last.0 + 1).max(start)))
    }

    /// When the latest step before `cause` ended.
    pub(crate) fn last_step_end(&self, cause: Cause) -> Time {
        self.get(cause).map_or(0, |node| if node.step().is_some() { node.at } else { node.since })
    }

    pub fn push(&mut self, node: Node) -> Cause {
        if self.nodes.len() == NODES_MAX {
            self.nodes.pop_front();
            self.first += 1;
        }
        self.nodes.push_back(node);
        Cause(self.first + self.nodes.len() as u64 - 1)
    }

    /// Adds a wait on `host` from `since` up to `at`. An empty wait adds no node.
    pub(crate) fn push_step(
        &mut self,
        kind: NodeKind,
        host: usize,
        (since, at): (Time, Time),
        parent: Cause,
    ) -> Cause {
        if at <= since {
            return parent;
        }
        let [other, previous] = [Cause::UNKNOWN; 2];
        self.push(Node { kind, host: host as u16, at, since, parent, other, previous })
    }

    /// Drops what had ended before `horizon`.
    pub(crate) fn forget_before(&mut self, horizon: Time) {
        while self.nodes.pop_front_if(|node| node.at < horizon).is_some() {
            self.first += 1;
        }
        for host in &mut self.hosts {
            while host.stops.pop_front_if(|stop| stop.to < horizon).is_some() {}
        }
        while self.leaderless.pop_front_if(|(_, to)| *to < horizon).is_some() {}
    }
}
