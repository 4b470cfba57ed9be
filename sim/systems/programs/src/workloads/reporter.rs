//! Records the operations of a client of a program. Built-in clients and client programs share this
//! module, so the same checks apply to both.
//!
//! Each operation becomes a [`HistoryEvent`] for the checks. During the load phase it also becomes
//! a client event, which metrics count and triggers can wait for.

use std::sync::Arc;

use judge::Datum;
use judge::recorded::JepsenEventType;
use programs::{HistoryEvent, ProgramEvent, ReplyEvent, Request};
use record::event::OpOutcome;
use seed::service::{ObservedAttempt, ProbeStage, ServiceEvent};
use seed::workload::Client;

/// Records one run of a client.
#[derive(Clone)]
pub(crate) struct HistoryRecorder {
    client: Client,
    /// Whether the operations count for metrics and triggers.
    is_load: bool,
}

/// An operation that was invoked and has not completed.
pub(crate) struct PendingOperation {
    id: u64,
    pub(crate) request: Arc<Request>,
}

impl HistoryRecorder {
    /// Records that a run starts. `is_final` is true for reading back after the final fault.
    pub(crate) fn start_run(client: &Client, is_final: bool) -> HistoryRecorder {
        client.host.emit(HistoryEvent::RunStarted { is_final });
        HistoryRecorder { client: client.clone(), is_load: !is_final }
    }

    /// Records that a client restarts, to test whether the cluster serves it.
    pub(crate) fn start_probe(client: &Client, stage: ProbeStage) -> HistoryRecorder {
        let is_after_read_back = stage == ProbeStage::AfterReadBack;
        client.host.emit(HistoryEvent::ProbeStarted { is_after_read_back });
        HistoryRecorder { client: client.clone(), is_load: false }
    }

    pub(crate) fn now_ns(&self) -> u64 {
        self.client.host.virtual_time_ns().unwrap_or_default()
    }

    /// Records how long an operation of the load phase has waited, if its invocation is unknown.
    pub(crate) fn record_wait(&self, request: String, waited_ns: u64) {
        if self.is_load {
            self.client.host.emit(ServiceEvent::Waited { request, waited_ns });
        }
    }

    /// Records when an operation of the load phase was tried, if its invocation is unknown.
    pub(crate) fn record_attempt(&self, attempt: ObservedAttempt, is_printed: bool) {
        if self.is_load {
            self.client.host.emit(ServiceEvent::Attempted { attempt, is_printed });
        }
    }

    /// Records why the operation or the run that ends next does not succeed.
    pub(crate) fn record_problem(&self, problem: ReplyEvent) {
        self.client.host.emit(problem);
    }

    pub(crate) fn record_exit(&self, code: i32) {
        self.client.host.emit(HistoryEvent::RunExited { code });
    }

    pub(crate) fn record_invocation(&self, id: u64, request: Request) -> PendingOperation {
        let request = Arc::new(request);
        self.client.host.emit(HistoryEvent::Invoked { id, request: request.clone() });
        self.record_client_op_start(id, &request);
        PendingOperation { id, request }
    }

    pub(crate) fn record_completion(
        &self,
        PendingOperation { id, request }: PendingOperation,
        kind: JepsenEventType,
        output: Datum,
    ) {
        self.client.host.emit(HistoryEvent::Completed { id, request, kind, output });
        self.record_client_op_end(id, kind);
    }

    /// Records an operation whose invocation time is unknown.
    pub(crate) fn record_whole_operation(
        &self,
        id: u64,
        request: Request,
        kind: JepsenEventType,
        output: Datum,
    ) {
        self.record_client_op_start(id, &request);
        self.client.host.emit(HistoryEvent::Reported { request: Arc::new(request), kind, output });
        self.record_client_op_end(id, kind);
    }

    /// Records a line that looks like an operation but is invalid.
    pub(crate) fn record_invalid_line(&self, line: String, why: String) {
        self.client.host.emit(ProgramEvent::Untold { why: why.clone() });
        self.client.host.emit(HistoryEvent::Rejected { line, why });
    }

    fn record_client_op_start(&self, id: u64, request: &Request) {
        if !self.is_load {
            return;
        }
        let key = match &request.key {
            Some(Datum::Text(text)) => text.clone(),
            Some(other) => other.to_string(),
            None => String::new(),
        };
        self.client.record_invocation(id, if request.is_read() { "get" } else { "put" }, &key, id);
    }

    fn record_client_op_end(&self, id: u64, kind: JepsenEventType) {
        if !self.is_load {
            return;
        }
        let outcome = match kind {
            JepsenEventType::Ok => OpOutcome::Ok,
            JepsenEventType::Fail => OpOutcome::Fail,
            JepsenEventType::Invoke | JepsenEventType::Info => OpOutcome::Unknown,
        };
        self.client.record_return(id, outcome, 0, id);
    }
}
