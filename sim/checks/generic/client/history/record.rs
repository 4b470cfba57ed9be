//! Records the operations that clients report through [`HistoryEvent`]s.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use events::{HistoryEvent, Request};
use judge::Datum;
use judge::recorded::JepsenEventType;
use record::event::KernelEvent;
use seed::Time;

/// A position in the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HistoryPosition {
    /// The event's sequence number, which orders events that have the same virtual time.
    pub(super) sequence: u64,
    pub(super) at_ns: Time,
}

/// The sequence number before the first event. Lower ones are for the writes of the initial state.
pub(super) const SEQUENCE_START: u64 = 1 << 32;

/// One run of a client's command.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientCommandRun {
    pub(super) host: usize,
    pub(super) start_position: HistoryPosition,
    pub(super) is_read_back_phase: bool,
    /// Whether it tests that a new client is served.
    pub(super) is_probe: bool,
    /// `None` if the command was killed.
    pub(super) exit_code: Option<i32>,
}

#[derive(Clone, Debug)]
pub(super) struct RecordedOperation {
    /// An index into the history's runs.
    pub(super) client_run_index: usize,
    pub(super) request: Arc<Request>,
    /// The outcome. `Info` while the operation is open.
    pub(super) outcome: JepsenEventType,
    pub(super) output: Datum,
    pub(super) invocation_position: HistoryPosition,
    pub(super) completion_position: Option<HistoryPosition>,
    /// Whether the operation was reported only on completion. If so, `invocation_position` is the
    /// start of its client run.
    pub(super) is_invoke_backdated: bool,
}

impl RecordedOperation {
    /// Whether it stands for data that was there before any client wrote.
    pub(super) fn is_initial(&self) -> bool {
        self.invocation_position.sequence < SEQUENCE_START
    }

    /// When the history first shows the operation. For one in the short form, that is its completion.
    pub(super) fn printed_position(&self) -> HistoryPosition {
        let completion = self.completion_position.filter(|_| self.is_invoke_backdated);
        completion.unwrap_or(self.invocation_position)
    }

    /// Whether this operation certainly took effect before `later`.
    pub(super) fn precedes(&self, later: &RecordedOperation) -> bool {
        let Some(completed) =
            self.completion_position.filter(|_| self.outcome == JepsenEventType::Ok)
        else {
            return false;
        };
        let same_chain = self.ordering_chain_key().is_some()
            && self.ordering_chain_key() == later.ordering_chain_key();
        completed < later.invocation_position
            || (same_chain && Some(completed) < later.completion_position)
    }

    /// Returns the chain of a backdated operation: (run, process, key). The operations of one chain
    /// took effect in the order in which they were printed.
    pub(super) fn ordering_chain_key(&self) -> Option<(usize, &str, &Option<Datum>)> {
        self.is_invoke_backdated
            .then(|| (self.client_run_index, self.request.process.as_str(), &self.request.key))
    }
}

/// Everything that the clients reported.
#[derive(Clone, Default)]
pub struct ClientHistory {
    event_count: u64,
    /// Whether the clients called `Client`'s methods, instead of printing their operations.
    pub(super) is_of_rust_node: bool,
    pub(super) command_runs: Vec<ClientCommandRun>,
    /// The index of each host's latest client run.
    last_client_run_by_host: BTreeMap<usize, usize>,
    pub(super) operations: Vec<RecordedOperation>,
    /// Open operations by host and id.
    open_operations: BTreeMap<(usize, u64), usize>,
    /// Whether a line of client output was rejected. If so, the history cannot be checked.
    pub(super) has_rejected_line: bool,
    /// Whether the read-back is over. Later operations are not checked.
    is_closed: bool,
    /// The writes that give the initial state, if it is known.
    pub(super) initial_writes: Vec<RecordedOperation>,
    /// The keys of transactions whose initial state is known.
    pub(super) initial_transaction_keys: BTreeSet<Datum>,
}

impl ClientHistory {
    /// Whether this host's client reports its history through [`HistoryEvent`]s.
    pub(crate) fn is_reporting_client(&self, host: usize) -> bool {
        self.last_client_run_by_host.contains_key(&host)
    }

    pub fn record(&mut self, host: usize, at_ns: Time, event: &HistoryEvent) {
        self.event_count += 1;
        let now = HistoryPosition { sequence: SEQUENCE_START + self.event_count, at_ns };
        self.is_closed |= matches!(event, HistoryEvent::ProbeStarted { is_after_read_back: true });
        if self.is_closed {
            return;
        }
        if let HistoryEvent::RunStarted { .. } | HistoryEvent::ProbeStarted { .. } = event {
            self.last_client_run_by_host.insert(host, self.command_runs.len());
            self.command_runs.push(ClientCommandRun {
                host,
                start_position: now,
                is_read_back_phase: matches!(event, HistoryEvent::RunStarted { is_final: true }),
                is_probe: matches!(event, HistoryEvent::ProbeStarted { .. }),
                exit_code: None,
            });
        }
        let Some(&client_run_index) = self.last_client_run_by_host.get(&host) else { return };
        let open = |request: &Arc<Request>| RecordedOperation {
            client_run_index,
            request: request.clone(),
            outcome: JepsenEventType::Info,
            output: Datum::Absent,
            invocation_position: now,
            completion_position: None,
            is_invoke_backdated: false,
        };
        let is_probe = self.command_runs[client_run_index].is_probe;
        match event {
            // A new client may get a lock whose holder was killed, without any release.
            HistoryEvent::Invoked { request, .. } | HistoryEvent::Reported { request, .. }
                if is_probe && matches!(request.f.as_str(), "acquire" | "release") => {}
            HistoryEvent::RunExited { code } => {
                self.command_runs[client_run_index].exit_code = Some(*code)
            }
            HistoryEvent::Invoked { id, request } => {
                self.open_operations.insert((host, *id), self.operations.len());
                self.operations.push(open(request));
            }
            HistoryEvent::Completed { id, kind, output, .. } => {
                let Some(index) = self.open_operations.remove(&(host, *id)) else { return };
                let operation = &mut self.operations[index];
                operation.outcome = *kind;
                operation.output = output.clone();
                operation.completion_position = Some(now);
            }
            HistoryEvent::Reported { request, kind, output } => {
                self.operations.push(RecordedOperation {
                    outcome: *kind,
                    output: output.clone(),
                    invocation_position: self.command_runs[client_run_index].start_position,
                    completion_position: Some(now),
                    is_invoke_backdated: true,
                    ..open(request)
                })
            }
            HistoryEvent::Rejected { .. } => self.has_rejected_line = true,
            _ => {}
        }
    }

    /// A client that a fault kills no longer uses its locks, and their leases may expire at any later
    /// time. Each therefore gets a release whose outcome is unknown.
    pub fn on_host_event(&mut self, host: usize, at_ns: Time, event: &KernelEvent) {
        use KernelEvent::{Crashed, Exited, PowerLost};
        if !matches!(event, Crashed { .. } | PowerLost { .. } | Exited { .. }) {
            return;
        }
        let Some(&run) = self.last_client_run_by_host.get(&host) else { return };
        let mut held = BTreeMap::new();
        for operation in self.operations.iter().filter(|it| it.client_run_index == run) {
            let Request { process, key, f, .. } = &*operation.request;
            match (f.as_str(), operation.outcome) {
                ("acquire", JepsenEventType::Ok) => {
                    held.insert((process, key), operation.request.clone())
                }
                ("release", JepsenEventType::Ok | JepsenEventType::Info) => {
                    held.remove(&(process, key))
                }
                _ => None,
            };
        }
        for mut request in held.into_values().collect::<Vec<_>>() {
            Arc::make_mut(&mut request).f = "release".into();
            self.record(host, at_ns, &HistoryEvent::Invoked { id: u64::MAX, request });
        }
    }
}
