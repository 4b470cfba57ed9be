//! Records the operations of a client of a program. Built-in clients and client programs share this
//! module, so the same checks apply to both.
//!
//! Each operation becomes a [`HistoryEvent`] for the checks. During the load phase it also becomes
//! a client event, which metrics count and triggers can wait for.

use std::sync::Arc;

use judge::Datum;
use judge::recorded::Kind;
use programs::{HistoryEvent, ProgramEvent, Request};
use seed::event::OpEnd;
use seed::workload::Client;

/// Records one run of a client.
#[derive(Clone)]
pub(crate) struct Reporter {
    client: Client,
    is_final: bool,
}

/// An operation that was invoked and has not completed.
pub(crate) struct Pending {
    id: u64,
    pub(crate) request: Arc<Request>,
}

impl Reporter {
    /// Records that a run starts. `is_final` is true for reading back after the final fault.
    pub(crate) fn start(client: &Client, is_final: bool) -> Reporter {
        client.host.emit(HistoryEvent::RunStarted { is_final });
        Reporter { client: client.clone(), is_final }
    }

    pub(crate) fn exit(&self, code: i32) {
        self.client.host.emit(HistoryEvent::RunExited { code });
    }

    pub(crate) fn invoke(&self, id: u64, request: Request) -> Pending {
        let request = Arc::new(request);
        self.client.host.emit(HistoryEvent::Invoked { id, request: request.clone() });
        self.count_invocation(id, &request);
        Pending { id, request }
    }

    pub(crate) fn complete(&self, Pending { id, request }: Pending, kind: Kind, output: Datum) {
        self.client.host.emit(HistoryEvent::Completed { id, request, kind, output });
        self.count_completion(id, kind);
    }

    /// Records an operation whose invocation time is unknown.
    pub(crate) fn report(&self, id: u64, request: Request, kind: Kind, output: Datum) {
        self.count_invocation(id, &request);
        self.client.host.emit(HistoryEvent::Reported { request: Arc::new(request), kind, output });
        self.count_completion(id, kind);
    }

    /// Records a line that looks like an operation but is invalid.
    pub(crate) fn reject(&self, line: String, why: String) {
        self.client.host.emit(ProgramEvent::Untold { why: why.clone() });
        self.client.host.emit(HistoryEvent::Rejected { line, why });
    }

    fn count_invocation(&self, id: u64, request: &Request) {
        if self.is_final {
            return;
        }
        let key = match &request.key {
            Some(Datum::Text(text)) => text.clone(),
            Some(other) => other.to_string(),
            None => String::new(),
        };
        self.client.invoked(id, if request.is_read() { "get" } else { "put" }, &key, id);
    }

    fn count_completion(&self, id: u64, kind: Kind) {
        if self.is_final {
            return;
        }
        let end = match kind {
            Kind::Ok => OpEnd::Ok,
            Kind::Fail => OpEnd::Fail,
            Kind::Invoke | Kind::Info => OpEnd::Unknown,
        };
        self.client.returned(id, end, 0, id);
    }
}
