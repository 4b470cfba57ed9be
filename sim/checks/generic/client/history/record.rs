//! Records the operations that clients report through [`HistoryEvent`]s.

use std::collections::BTreeMap;
use std::sync::Arc;

use judge::Datum;
use judge::recorded::Kind;
use programs::{HistoryEvent, Request};
use seed::Time;

/// A position in the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Instant {
    /// The event's sequence number, which orders events that have the same virtual time.
    pub(super) sequence: u64,
    pub(super) at_ns: Time,
}

/// One run of a client's command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) host: usize,
    pub(super) started: Instant,
    pub(super) is_final: bool,
    /// `None` if the command was killed.
    pub(super) exit_code: Option<i32>,
}

#[derive(Clone, Debug)]
pub(super) struct Operation {
    /// An index into the history's runs.
    pub(super) run: usize,
    pub(super) request: Arc<Request>,
    /// The outcome. `Info` while the operation is open.
    pub(super) kind: Kind,
    pub(super) output: Datum,
    pub(super) invoked: Instant,
    pub(super) completed: Option<Instant>,
    /// Whether the operation was reported only on completion. If so, `invoked` is the start of its
    /// client run.
    pub(super) is_backdated: bool,
}

impl Operation {
    /// Whether this operation certainly took effect before `later`.
    pub(super) fn precedes(&self, later: &Operation) -> bool {
        let Some(completed) = self.completed.filter(|_| self.kind == Kind::Ok) else {
            return false;
        };
        let same_chain = self.chain().is_some() && self.chain() == later.chain();
        completed < later.invoked || (same_chain && Some(completed) < later.completed)
    }

    /// Returns the chain of a backdated operation: (run, process, key). The operations of one chain
    /// took effect in the order in which they were printed.
    pub(super) fn chain(&self) -> Option<(usize, &str, &Option<Datum>)> {
        self.is_backdated.then(|| (self.run, self.request.process.as_str(), &self.request.key))
    }
}

/// Everything that the clients reported.
#[derive(Default)]
pub(crate) struct ClientHistory {
    events: u64,
    pub(super) runs: Vec<Run>,
    /// The index of each host's latest client run.
    current_run: BTreeMap<usize, usize>,
    pub(super) operations: Vec<Operation>,
    /// Open operations by host and id.
    open: BTreeMap<(usize, u64), usize>,
    /// Whether a line of client output was rejected. If so, the history cannot be checked.
    pub(super) is_incomplete: bool,
}

impl ClientHistory {
    /// Whether this host's client reports its history through [`HistoryEvent`]s.
    pub(crate) fn has_client(&self, host: usize) -> bool {
        self.current_run.contains_key(&host)
    }

    pub(crate) fn record(&mut self, host: usize, at_ns: Time, event: &HistoryEvent) {
        self.events += 1;
        let now = Instant { sequence: self.events, at_ns };
        if let HistoryEvent::RunStarted { is_final } = event {
            self.current_run.insert(host, self.runs.len());
            self.runs.push(Run { host, started: now, is_final: *is_final, exit_code: None });
        }
        let Some(&run) = self.current_run.get(&host) else { return };
        let open = |request: &Arc<Request>| Operation {
            run,
            request: request.clone(),
            kind: Kind::Info,
            output: Datum::Absent,
            invoked: now,
            completed: None,
            is_backdated: false,
        };
        match event {
            HistoryEvent::RunExited { code } => self.runs[run].exit_code = Some(*code),
            HistoryEvent::Invoked { id, request } => {
                self.open.insert((host, *id), self.operations.len());
                self.operations.push(open(request));
            }
            HistoryEvent::Completed { id, kind, output, .. } => {
                let Some(index) = self.open.remove(&(host, *id)) else { return };
                let operation = &mut self.operations[index];
                operation.kind = *kind;
                operation.output = output.clone();
                operation.completed = Some(now);
            }
            HistoryEvent::Reported { request, kind, output } => self.operations.push(Operation {
                kind: *kind,
                output: output.clone(),
                invoked: self.runs[run].started,
                completed: Some(now),
                is_backdated: true,
                ..open(request)
            }),
            HistoryEvent::Rejected { .. } => self.is_incomplete = true,
            _ => {}
        }
    }

    /// Returns the time at which operations stopped succeeding, if none succeeded in the second
    /// half of the load phase.
    pub(super) fn stalled_since(&self, load_ended_ns: Time) -> Option<Time> {
        let load = self.operations.iter().filter(|op| !self.runs[op.run].is_final);
        // Failure is a normal response to a cas, a dequeue, a lock or a transaction.
        let is_plain =
            |op: &Operation| matches!(op.request.f.as_str(), "read" | "get" | "write" | "put");
        let is_answered =
            |op: &&Operation| op.kind == Kind::Ok || (op.kind == Kind::Fail && !is_plain(op));
        let last_answer = load.clone().filter(is_answered).filter_map(|op| op.completed).max()?;
        let unanswered =
            load.filter(|op| !is_answered(op) && op.completed.is_none_or(|at| at > last_answer));
        let since_ns = unanswered.map(|op| op.invoked.max(last_answer).at_ns).min()?;
        let began_ns = self.runs.first()?.started.at_ns;
        (load_ended_ns.saturating_sub(since_ns) > since_ns - began_ns).then_some(since_ns)
    }
}
