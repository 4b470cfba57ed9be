//! Finds outages that continue long after their fault has ended and the servers have started again.
//!
//! Only operations that were invoked after that count. One that was already waiting says more about its
//! client's timeout than about the service.

use std::ops::Range;

use host::human::format_seconds;
use performance::series::OperationClass;
use seed::Time;
use seed::check::CheckView;

use super::calm::Operations;
use super::warning::{Warning, curve_over};
use crate::common::operation_log::{Ending, FinishedOperation};

const OUTAGE_NS_MIN: Time = 3_000_000_000;
/// The outage must also be this many times as long as its fault, and as the first start of the service.
const RATIO_MIN: Time = 3;
/// A later outage is not blamed on the fault.
const ONSET_NS_MAX: Time = 1_000_000_000;
/// Of a longer pause between two attempts, only this much counts. The service may have been back.
const PAUSE_NS_MAX: Time = 1_500_000_000;

#[derive(Clone)]
struct Outage {
    fault: Range<Time>,
    /// The end of the fault, or of the last restart or election since.
    since_ns: Time,
    /// The end of the last operation that did not succeed.
    until_ns: Time,
    /// How much of that time the clients have shown to be without service.
    length_ns: Time,
    /// The length from which it gets a warning.
    limit_ns: Time,
    cause: String,
}

#[derive(Default)]
pub(super) struct OutageTracker {
    first_success_ns: Option<Time>,
    last_success_ns: Time,
    /// `None` if nothing has failed since the last success.
    have_only_reads_failed: Option<bool>,
    current: Option<Outage>,
    /// Whether the next operation is the first of the new clients.
    has_new_clients: bool,
    longest_ns: Time,
    /// The longest outage that is above its limit.
    worst: Option<Outage>,
}

impl OutageTracker {
    pub(crate) fn on_new_clients(&mut self) {
        self.has_new_clients = true;
    }

    pub fn record(&mut self, operation: &FinishedOperation, view: &CheckView<'_>) {
        let is_read = operation.class == OperationClass::Read;
        let is_answered = operation.ending == Ending::Answered;
        // A client may never get to its write because the read before it fails. A read that succeeds ends
        // only such an outage, since replicas serve reads without a leader.
        if is_read && is_answered && !self.have_only_reads_failed.unwrap_or(false) {
            return;
        }
        self.have_only_reads_failed =
            (!is_answered).then(|| is_read && self.have_only_reads_failed != Some(false));
        let fault = view
            .fault_periods()
            .last()
            .filter(|it| self.last_success_ns <= it.end.saturating_add(ONSET_NS_MAX));
        self.record_attempt(operation, fault, fault.map_or(0, |_| view.last_start_step_ns()));
    }

    fn record_attempt(
        &mut self,
        operation: &FinishedOperation,
        fault: Option<&Range<Time>>,
        started_ns: Time,
    ) {
        let is_answered = operation.ending == Ending::Answered;
        let is_quick = operation.ended_ns - operation.invoked_ns < ONSET_NS_MAX;
        if std::mem::take(&mut self.has_new_clients) && is_answered && is_quick {
            // It was the old clients that were stuck.
            self.current = None;
        }
        if self.current.as_ref().is_some_and(|it| Some(&it.fault) != fault) {
            self.close();
        }
        if let Some(fault) = fault.filter(|it| it.end <= operation.invoked_ns) {
            self.extend(operation, fault, fault.end.max(started_ns).max(self.last_success_ns));
        }
        if is_answered {
            self.close();
            self.first_success_ns.get_or_insert(operation.ended_ns);
            self.last_success_ns = operation.ended_ns;
        }
    }

    fn extend(&mut self, operation: &FinishedOperation, fault: &Range<Time>, since_ns: Time) {
        // Without a first start to compare with, a slow one looks the same.
        let Some(startup_ns) = self.first_success_ns else { return };
        let fault_ns = fault.end
            - fault.start.min(self.last_success_ns.max(fault.start.saturating_sub(ONSET_NS_MAX)));
        let limit_ns = OUTAGE_NS_MIN.max(RATIO_MIN * fault_ns).max(2 * startup_ns);
        self.current.take_if(|outage| outage.since_ns < since_ns);
        let outage = self.current.get_or_insert_with(|| Outage {
            fault: fault.clone(),
            since_ns,
            until_ns: since_ns.max(operation.invoked_ns),
            length_ns: 0,
            limit_ns,
            cause: String::new(),
        });
        let pause_ns = operation.invoked_ns.saturating_sub(outage.until_ns);
        let waited_ns =
            operation.ended_ns.saturating_sub(operation.invoked_ns.max(outage.until_ns));
        // The service may have been back for all of the pause before a success.
        let pause_ns =
            if operation.ending == Ending::Answered { 0 } else { pause_ns.min(PAUSE_NS_MAX) };
        outage.length_ns += pause_ns + waited_ns;
        outage.until_ns = operation.ended_ns;
        if !operation.cause.is_empty() {
            outage.cause.clone_from(&operation.cause);
        }
    }

    fn close(&mut self) {
        let Some(outage) = self.current.take() else { return };
        self.longest_ns = self.longest_ns.max(outage.length_ns);
        if outage.length_ns > outage.limit_ns.max(self.worst.as_ref().map_or(0, |it| it.length_ns))
        {
            self.worst = Some(outage);
        }
    }

    /// The longest outage, and the warning of the worst one.
    pub fn finish(&self, operations: &Operations) -> (Time, Option<Warning>) {
        let mut ended =
            OutageTracker { current: self.current.clone(), worst: self.worst.clone(), ..*self };
        ended.close();
        let warning = ended.worst.map(|Outage { fault, since_ns, until_ns, length_ns, limit_ns, cause }| Warning {
            at_ns: until_ns,
            subject: "an outage is far longer than its fault".into(),
            detail: format!(
                "faults lasted for {} and the servers were up from {}, but no write succeeded for another {}{}",
                format_seconds(fault.end - fault.start),
                format_seconds(since_ns),
                format_seconds(length_ns),
                if cause.is_empty() { cause } else { format!(": {cause}") }
            ),
            certainty: "The outage is certain, but it may be a backoff that was meant to be this long".into(),
            curve: curve_over("throughput", &(0..until_ns + ONSET_NS_MAX), |column| {
                Some(operations.ending_in(column).iter().filter(|it| it.is_answered()).count() as f64)
            }),
            bound: format!("outage_after_fault_max <= {}ms", limit_ns / 1_000_000),
        });
        (ended.longest_ns, warning)
    }
}

#[cfg(test)]
mod tests {
    use super::super::calm::tests::MS;
    use super::*;

    /// A fault from 2 s to `fault_end_ms`, after which a server starts at `started_ms`. Writes every 100 ms
    /// fail until `back_ms`. Returns the outage in milliseconds, and whether it gets a warning.
    fn outage(fault_end_ms: u64, started_ms: u64, back_ms: u64) -> (u64, bool) {
        let mut tracker = OutageTracker::default();
        for ms in (100..40_000).step_by(100) {
            let ending =
                if (2_000..back_ms).contains(&ms) { Ending::Declined } else { Ending::Answered };
            let write = FinishedOperation {
                connection: 0,
                host: 1,
                class: OperationClass::Write,
                invoked_ns: ms * MS,
                ended_ns: ms * MS,
                ending,
                cause: String::new(),
                replaced_key: None,
            };
            let fault = 2_000 * MS..if ms < fault_end_ms { Time::MAX } else { fault_end_ms * MS };
            let started_ns = if ms < started_ms { 0 } else { started_ms * MS };
            tracker.record_attempt(
                &write,
                (2_000..=back_ms).contains(&ms).then_some(&fault),
                started_ns,
            );
        }
        let (longest_ns, warning) = tracker.finish(&Operations::default());
        (longest_ns / MS, warning.is_some())
    }

    #[test]
    fn the_fault_and_the_restart_explain_their_part() {
        assert_eq!(outage(2_100, 2_200, 13_000), (10_700, true));
        assert_eq!(outage(2_100, 27_000, 27_200), (100, false));
        assert_eq!(outage(6_000, 6_000, 13_000), (6_900, false));
    }
}
