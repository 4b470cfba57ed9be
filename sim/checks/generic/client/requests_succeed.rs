//! In the steady state, every client operation succeeds within the time in parentheses. This
//! detects a cluster that has a leader and consistent data, but rejects, drops or delays requests.
//!
//! A compare-and-set may fail. An operation that began before the steady state may have any
//! outcome, but must end within the same time from its start.
//!
//! A client's command is timed only if it prints no operations. Otherwise it may run for any time,
//! but must not fail.

use std::collections::{BTreeMap, BTreeSet};

use record::event::{ClientEvent, KernelEvent, OpOutcome};
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckSettings, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use seed::service::ServiceEvent;
use util::Invalid;

use crate::common::entry::define_liveness_check;
use crate::common::steady_state::{DelayLimit, EvidenceTexts, SteadyState};

const NAME: &str = "requests_succeed";
const EVIDENCE_TEXTS: EvidenceTexts = EvidenceTexts {
    check: NAME,
    items: "requests served in time",
    why_none: "no client sent a request in the steady state",
};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "in the steady state, every client operation succeeds within the time in parentheses; the \
     steady state is the second half of `recovery`, unless `check.steady_from` is set",
    |argument| {
        let limit = DelayLimit::parse(NAME, argument)?;
        Ok(Box::new(RequestsSucceed { limit, ..Default::default() }))
    },
);

struct PendingOp {
    invoked_at: Time,
    kind: &'static str,
    key: String,
    is_conditional: bool,
}

#[derive(Default)]
struct RequestsSucceed {
    limit: DelayLimit,
    steady_state: SteadyState,
    /// By the client's host and the operation's number.
    pending_ops: BTreeMap<(usize, u64), PendingOp>,
    checked_count: u64,
    /// The clients whose commands print operations.
    printing_clients: BTreeSet<usize>,
}

impl RequestsSucceed {
    /// Checks an operation that ends now. `outcome` is `None` if it outlasts the steady state.
    fn check_op(
        &mut self,
        view: &CheckView<'_>,
        host: usize,
        op: &PendingOp,
        outcome: Option<OpOutcome>,
    ) {
        let Some(start) = self.steady_state.started_at(view) else { return };
        let is_slow = self.limit.is_exceeded(op.invoked_at.max(start), view.now());
        let is_timed = op.kind != "run" || !self.printing_clients.contains(&host);
        self.checked_count += u64::from(is_timed);
        let (code, problem) = match outcome {
            _ if is_slow && is_timed => ("slow", format!("took longer than {}", self.limit)),
            _ if op.invoked_at < start && !is_slow => return,
            Some(OpOutcome::Fail) if !op.is_conditional => ("failed", "failed".to_string()),
            Some(OpOutcome::Unknown) => ("unknown", "ended with an unknown outcome".to_string()),
            _ => return,
        };
        let client = view.host_name(host);
        let text = format!("`{} {}` of {client} {problem}", op.kind, op.key);
        self.steady_state.report(view, Some(host), code, text);
    }

    /// Checks a request whose time a client's connections show, because it printed no invocation.
    fn check_wait(&mut self, view: &CheckView<'_>, host: usize, request: &str, waited_ns: Time) {
        let Some(start) = self.steady_state.started_at(view) else { return };
        if self.limit.is_exceeded((view.now() - waited_ns).max(start), view.now()) {
            let text =
                format!("{request} of {} took longer than {}", view.host_name(host), self.limit);
            self.steady_state.report(view, Some(host), "slow", text);
        }
    }
}

impl Check for RequestsSucceed {
    hears!(KernelEvent, ClientEvent, ServiceEvent);
    compares!(|check| check.checked_count);
    violation_code!(steady_state or "");
    holds_in_steady_state!();

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.steady_state.configure(settings)?;
        self.limit.check_fits(NAME, settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let host = observed.host;
        if let Some(ServiceEvent::Waited { request, waited_ns }) = observed.get() {
            self.check_wait(view, host, request, *waited_ns);
            return Ok(());
        }
        match observed.get() {
            Some(ClientEvent::Invoked { op, kind, key, .. }) => {
                self.printing_clients.extend((*kind != "run").then_some(host));
                self.pending_ops.entry((host, *op)).or_insert_with(|| PendingOp {
                    invoked_at: observed.at,
                    kind,
                    key: key.clone(),
                    is_conditional: false,
                });
            }
            Some(ClientEvent::Expects { op, .. }) => {
                self.pending_ops.entry((host, *op)).and_modify(|op| op.is_conditional = true);
            }
            Some(ClientEvent::Returned { op, end, .. }) => {
                if let Some(op) = self.pending_ops.remove(&(host, *op)) {
                    self.check_op(view, host, &op, Some(*end));
                }
            }
            None if self.steady_state.ends_now(view) => {
                for ((host, _), op) in std::mem::take(&mut self.pending_ops) {
                    self.check_op(view, host, &op, None);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        self.steady_state.evidence(view, EVIDENCE_TEXTS, self.checked_count)
    }
}
