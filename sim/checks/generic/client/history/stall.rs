//! Finds a load in whose second half no operation succeeded although clients tried.

use std::collections::BTreeMap;

use judge::recorded::JepsenEventType;
use seed::Time;
use seed::check::ObservedEvent;
use seed::service::ServiceEvent;

use super::record::{ClientCommandRun, ClientHistory, RecordedOperation};

#[derive(Clone, Default)]
pub(super) struct StallDetector {
    /// The start and end of the failed attempts that clients did not print, by host. The history cannot
    /// show them.
    silent_failures: BTreeMap<usize, Vec<(Time, Time)>>,
}

/// Failure is a normal response to a cas, a dequeue, a lock or a transaction.
fn is_answered(op: &RecordedOperation) -> bool {
    let is_plain = matches!(op.request.f.as_str(), "read" | "get" | "write" | "put");
    op.outcome == JepsenEventType::Ok || (op.outcome == JepsenEventType::Fail && !is_plain)
}

/// Whether a correct server may keep the operation waiting for as long as other clients are idle.
fn may_block(op: &RecordedOperation) -> bool {
    matches!(op.request.f.as_str(), "acquire" | "dequeue" | "drain" | "poll")
}

impl StallDetector {
    pub(super) fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if let Some(ServiceEvent::Attempted { attempt, .. }) = observed.get()
            && attempt.has_failed_silently
        {
            let failures = self.silent_failures.entry(observed.host).or_default();
            failures.push((attempt.began_ns, attempt.ended_ns));
        }
    }

    /// Returns the time at which operations stopped succeeding, if that is in the first half of the load.
    ///
    /// A scenario that has the check only by default may not be meant to test its operations. It sets
    /// `needs_proof`, which ignores an early failure without a retry, and a wait for a lock or an item.
    pub(super) fn stalled_since(
        &self,
        history: &ClientHistory,
        load_ended_ns: Time,
        needs_proof: bool,
    ) -> Option<Time> {
        let is_load = |run: &ClientCommandRun| !run.is_read_back_phase && !run.is_probe;
        let operations = history.operations.iter();
        let load = operations.filter(|op| is_load(&history.command_runs[op.client_run_index]));
        let answers = load.clone().filter(|op| is_answered(op));
        let last_answer = answers.filter_map(|op| op.completion_position).max()?;
        let halfway_ns = history.command_runs.first()?.start_position.at_ns.midpoint(load_ended_ns);
        let unanswered = load.clone().filter(|op| {
            !is_answered(op) && op.completion_position.is_none_or(|at| at > last_answer)
        });
        // A read may be a watch, which has nothing to return once the writers of other hosts are done.
        let host_of = |op: &RecordedOperation| history.command_runs[op.client_run_index].host;
        let may_be_watch = |op: &RecordedOperation| {
            op.request.is_read()
                && op.completion_position.is_none()
                && load
                    .clone()
                    .any(|other| !other.request.is_read() && host_of(other) != host_of(op))
        };
        let is_proof = |op: &RecordedOperation| {
            !may_block(op)
                && !may_be_watch(op)
                && op.completion_position.is_none_or(|at| at.at_ns >= halfway_ns)
        };
        let printed_since = unanswered.clone().map(|op| op.invocation_position.at_ns).min();
        let printed_since =
            printed_since.filter(|_| !needs_proof || unanswered.clone().any(is_proof));
        let unprinted_since = self.silent_failures.iter().filter_map(|(host, failures)| {
            let is_own =
                |op: &&RecordedOperation| history.command_runs[op.client_run_index].host == *host;
            // The request of a client that has printed nothing could be of any kind.
            let mut own = load.clone().filter(is_own).peekable();
            let is_known_not_to_block = own.peek().is_some() && !own.any(may_block);
            let (_, last_ended_ns) = failures.last().filter(|_| is_known_not_to_block)?;
            let (began_ns, _) =
                failures.iter().find(|(_, ended_ns)| *ended_ns > last_answer.at_ns)?;
            (*last_ended_ns >= halfway_ns).then_some(*began_ns)
        });
        let since_ns = printed_since.into_iter().chain(unprinted_since).min()?;
        Some(since_ns.max(last_answer.at_ns)).filter(|since_ns| *since_ns < halfway_ns)
    }
}
