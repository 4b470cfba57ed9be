//! Metrics of clients. The latency of a write (put, delete, compare-and-set, or a produced or
//! streamed batch) runs from the request to its acknowledgement, including retries. The latency of
//! a read (get, range, or a consumed batch) runs to its response. Quantiles are exact (nearest
//! rank) over the acknowledged operations of all clients. Throughput is acknowledgements per second
//! over the load phase.
//!
//! To show whether writes slow down over time, the acknowledged writes are split into four equal
//! quarters in order of acknowledgement, and the mean of each is reported. An operation without an
//! outcome counts only in `unfinished`, and the read-back is not counted at all. Write or read
//! quantiles require at least one acknowledged write or read, and quarters require four writes. An
//! operation that a client prints only when it completes has no latency. A run of a client's command
//! counts as an operation only if the client prints none, or if it fails without saying so.
//!
//! `outage` defines `no_ack_max`.
//!
//! `no_ack_cut_off`, `writes_cut_off` and `reads_cut_off` report what the end of the load phase
//! interrupted, by the rules of `common::cut_off`.

use std::collections::BTreeMap;

use events::HistoryEvent;
use host::Meaning;
use performance::series::OperationClass;
use record::event::{ClientEvent, KernelEvent, OpOutcome, Phase};
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::command_runs::CommandRuns;
use seed::registry::CheckDefinition;
use seed::service::{ObservedAttempt, ServiceEvent};

use super::blocked_writers::BlockedWriters;
use super::outage::WriteOutageTracker;
use crate::common::cut_off::{FinishedWaits, UnresolvedFaults, cut_off_metric};
use crate::common::entry::{define_metric_group, make_without_argument};
use crate::common::metric;
use crate::common::phase::{ends_load, starts_phase};
use crate::common::statistics::{milli_rate_per_second, quantile_metrics};

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures clients: write_p50, write_p99, write_max, write_mean, read_p50, read_p99 (latency \
     from request to acknowledgement); write_q1_mean, write_q2_mean, write_q3_mean, \
     write_q4_mean (mean latency of each consecutive quarter of the acknowledged writes); \
     write_slowdown (write_q4_mean / write_q1_mean); throughput (acknowledgements per second of \
     load); request_rate (operations completed per second, with any outcome); acks, failures, \
     unknowns, unfinished (operations by outcome); writes_failed (writes that failed or have an \
     unknown outcome); no_ack_max (longest time in which writes were requested and none was \
     acknowledged); no_ack_cut_off, writes_cut_off, reads_cut_off (an outage and stalled \
     operations that the end of the load interrupted)",
    make_without_argument::<LatencyMetrics>,
);

/// The kind of an operation whose latency is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimedOpKind {
    Write,
    Read,
}

impl TimedOpKind {
    fn from_name(name: &str) -> Option<TimedOpKind> {
        match OperationClass::of(name) {
            OperationClass::Write => Some(TimedOpKind::Write),
            OperationClass::Read => Some(TimedOpKind::Read),
            OperationClass::Other => None,
        }
    }
}

#[derive(Default)]
struct LatencyMetrics {
    /// The kind (if timed) and start time of each operation in flight, by (client's host, operation
    /// number).
    in_flight: BTreeMap<(usize, u64), (Option<TimedOpKind>, Time)>,
    /// Write latencies, in order of acknowledgement.
    write_latencies: Vec<Time>,
    read_latencies: Vec<Time>,
    acked_ops: u64,
    failures: u64,
    unknown_outcomes: u64,
    /// The number of writes among `failures` and `unknown_outcomes`.
    writes_failed_or_unknown: u64,
    outage: WriteOutageTracker,
    blocked_writers: BlockedWriters,
    write_waits: FinishedWaits,
    read_waits: FinishedWaits,
    /// The faults since the request of the last acknowledged write.
    faults_since_write: UnresolvedFaults,
    /// The faults since the request of the last successful read.
    faults_since_read: UnresolvedFaults,
    load_began_at: Option<Time>,
    load_ended_at: Option<Time>,
    /// Whether the operation that returns next was printed only at its completion, so that it seems to
    /// take no time.
    is_next_return_untimed: bool,
    /// What the connections of a program show of that operation.
    next_attempt: Option<ObservedAttempt>,
    command_runs: CommandRuns,
    /// A soak has other values and another pace, which would make its seed exceed any bound.
    is_soaking: bool,
}

/// Returns the mean of `samples`, or `None` if it is empty.
fn mean(samples: &[Time]) -> Option<Time> {
    let sum: u128 = samples.iter().map(|ns| u128::from(*ns)).sum();
    let mean = sum.checked_div(samples.len() as u128)?;
    Some(u64::try_from(mean).unwrap_or(u64::MAX))
}

/// Returns the means of four consecutive parts of equal size.
fn quarter_means(samples: &[Time]) -> Option<[Time; 4]> {
    let part = |i: usize| &samples[samples.len() * i / 4..samples.len() * (i + 1) / 4];
    Some([mean(part(0))?, mean(part(1))?, mean(part(2))?, mean(part(3))?])
}

/// Returns the mean of each quarter as a metric, and the ratio of the last to the first in
/// thousandths.
fn latency_trend_metrics(samples: &[Time]) -> Vec<Measure> {
    let Some(means) = quarter_means(samples) else { return Vec::new() };
    let names = ["write_q1_mean", "write_q2_mean", "write_q3_mean", "write_q4_mean"];
    let time = |(name, value)| metric::time(name, value);
    let mut out: Vec<Measure> = names.into_iter().zip(means).map(time).collect();
    let slowdown = u128::from(means[3]) * 1000 / u128::from(means[0].max(1));
    let value = u64::try_from(slowdown).unwrap_or(u64::MAX);
    out.push(metric::ratio("write_slowdown", value));
    out
}

impl LatencyMetrics {
    fn on_invoke(&mut self, at: Time, op: (usize, u64), name: &str) {
        let kind = TimedOpKind::from_name(name);
        self.in_flight.insert(op, (kind, at));
        if let Some(kind) = kind {
            self.blocked_writers.on_invoke(op.0, at, kind == TimedOpKind::Write);
        }
        if kind == Some(TimedOpKind::Write) {
            self.outage.on_invoke(at);
        }
    }

    fn on_return(&mut self, at: Time, op: (usize, u64), outcome: OpOutcome) {
        let is_timed = !std::mem::take(&mut self.is_next_return_untimed);
        let invoked = self.in_flight.remove(&op);
        let kind = invoked.and_then(|(kind, _)| kind);
        if !is_timed {
            self.on_untimed_return(at, op.0, kind, outcome);
        }
        if kind.is_some() {
            self.blocked_writers.on_return(op.0, at, outcome != OpOutcome::Ok, &self.outage);
        }
        if kind == Some(TimedOpKind::Write) {
            self.outage.on_return(at, outcome == OpOutcome::Ok);
            self.writes_failed_or_unknown += u64::from(outcome != OpOutcome::Ok);
        }
        match outcome {
            OpOutcome::Ok => {
                self.acked_ops += 1;
                match invoked.filter(|_| is_timed) {
                    Some((Some(TimedOpKind::Write), invoked)) => {
                        self.write_latencies.push(at - invoked);
                        self.write_waits.record(invoked, at);
                        self.faults_since_write.on_success(invoked);
                    }
                    Some((Some(TimedOpKind::Read), invoked)) => {
                        self.read_latencies.push(at - invoked);
                        self.read_waits.record(invoked, at);
                        self.faults_since_read.on_success(invoked);
                    }
                    _ => {}
                }
            }
            OpOutcome::Fail => self.failures += 1,
            OpOutcome::Unknown => self.unknown_outcomes += 1,
        }
    }

    fn on_untimed_return(
        &mut self,
        at: Time,
        host: usize,
        kind: Option<TimedOpKind>,
        outcome: OpOutcome,
    ) {
        let instant = ObservedAttempt {
            began_ns: at,
            ended_ns: at,
            waited_ns: 0,
            has_failed_silently: false,
        };
        let attempt = self.next_attempt.take().unwrap_or(instant);
        let faults = if kind == Some(TimedOpKind::Write) {
            self.outage.on_write_attempt(host, attempt);
            &mut self.faults_since_write
        } else {
            self.outage.on_other_attempt(host, attempt);
            &mut self.faults_since_read
        };
        if outcome == OpOutcome::Ok {
            faults.on_success(attempt.began_ns);
        }
    }

    fn end_load(&mut self, at: Time) {
        self.load_ended_at = Some(at);
        self.blocked_writers.on_cut_off(None, at, &self.outage);
    }

    fn metrics(&self, now: Time) -> Vec<Measure> {
        let mut out = quantile_metrics(
            &self.write_latencies,
            &[("write_p50", 500), ("write_p99", 990), ("write_max", 1000)],
        );
        let write_mean = mean(&self.write_latencies);
        out.extend(write_mean.map(|value| metric::time("write_mean", value)));
        out.extend(quantile_metrics(&self.read_latencies, &[("read_p50", 500), ("read_p99", 990)]));
        out.extend(latency_trend_metrics(&self.write_latencies));
        let started_at = self.load_began_at.unwrap_or(now);
        let duration = self.load_ended_at.unwrap_or(now) - started_at;
        let completed = self.acked_ops + self.failures + self.unknown_outcomes;
        for (name, count) in [("throughput", self.acked_ops), ("request_rate", completed)] {
            out.push(metric::rate(name, milli_rate_per_second(count, duration)));
        }
        let unfinished = self.in_flight.keys();
        let unfinished =
            unfinished.filter(|(host, op)| !self.command_runs.is_printing_run(*host, *op));
        out.extend([
            metric::count("acks", self.acked_ops),
            metric::count("failures", self.failures),
            metric::count("unknowns", self.unknown_outcomes),
            metric::count("unfinished", unfinished.count() as u64),
            metric::count("writes_failed", self.writes_failed_or_unknown),
        ]);
        let end = self.load_ended_at.unwrap_or(now);
        let outage = self.outage.longest_if_known(end, self.blocked_writers.longest_ns());
        out.extend(outage.map(|value| metric::time("no_ack_max", value)));
        let median = |name| out.iter().find(|m| m.name == name).map_or(0, |m| m.value);
        let cut_off = self.cut_off_metrics(end, median("write_p50"), median("read_p50"));
        out.extend(cut_off);
        out
    }

    /// Reports what was interrupted by the end of the load at time `end`.
    fn cut_off_metrics(&self, end: Time, write_median: Time, read_median: Time) -> [Measure; 3] {
        let is_unusual = |age| self.outage.finished.is_unusual(age, write_median);
        let has_writes = self.outage.longest_until(end).is_some();
        let is_in_outage = self.outage.current_until(end).is_some_and(is_unusual)
            || (has_writes && self.faults_since_write.remain_at(end));
        let ages = |wanted| {
            let of_kind = self.in_flight.values().filter(move |(kind, _)| *kind == Some(wanted));
            of_kind.map(|(_, invoked)| end.saturating_sub(*invoked))
        };
        let writes = ages(TimedOpKind::Write)
            .filter(|age| is_in_outage || self.write_waits.is_unusual(*age, write_median));
        let reads = ages(TimedOpKind::Read).filter(|age| {
            self.faults_since_read.remain_at(end) || self.read_waits.is_unusual(*age, read_median)
        });
        [
            cut_off_metric("no_ack_cut_off", is_in_outage),
            metric::count("writes_cut_off", writes.count() as u64),
            metric::count("reads_cut_off", reads.count() as u64),
        ]
    }
}

impl Check for LatencyMetrics {
    hears!(KernelEvent, ClientEvent, HistoryEvent, ServiceEvent; and meanings);

    fn ignores(&self, event: &dyn host::Event) -> bool {
        event
            .meaning()
            .is_some_and(|it| !matches!(it, Meaning::WritesQueued(_) | Meaning::WritesOmitted(_)))
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if self.is_soaking {
            return Ok(());
        }
        let event = observed.get();
        let is_redundant =
            event.is_some_and(|it| self.command_runs.is_redundant(observed.host, it));
        match event {
            Some(ClientEvent::Returned { op, .. }) if is_redundant => {
                self.in_flight.remove(&(observed.host, *op));
            }
            Some(ClientEvent::Invoked { op, kind, value, .. }) => {
                if *kind == "produce" {
                    self.outage.on_records_dequeued(*value);
                }
                self.on_invoke(observed.at, (observed.host, *op), kind);
            }
            Some(ClientEvent::Returned { op, end, .. }) => {
                self.on_return(observed.at, (observed.host, *op), *end);
            }
            Some(_) => {}
            None if let Some(event) = observed.get() => {
                self.is_next_return_untimed = matches!(event, HistoryEvent::Reported { .. });
            }
            None if let Some(ServiceEvent::Attempted { attempt, is_printed }) = observed.get() => {
                if *is_printed {
                    self.next_attempt = Some(*attempt);
                } else {
                    self.outage.on_other_attempt(observed.host, *attempt);
                    self.blocked_writers.on_unprinted(observed.host, *attempt, &self.outage);
                }
            }
            None if starts_phase(observed, Phase::Load) => self.load_began_at = Some(observed.at),
            None if starts_phase(observed, Phase::Soak) => {
                self.is_soaking = true;
                self.end_load(observed.at);
            }
            None if ends_load(observed, view) => self.end_load(observed.at),
            None => {
                if let (Some(KernelEvent::Crashed { .. } | KernelEvent::PowerLost { .. }), None) =
                    (observed.get(), self.load_ended_at)
                {
                    self.outage.on_killed(observed.host, observed.at);
                    self.blocked_writers.on_cut_off(Some(observed.host), observed.at, &self.outage);
                }
                self.faults_since_write.observe(observed);
                self.faults_since_read.observe(observed);
                match observed.event.meaning() {
                    Some(Meaning::WritesQueued(count)) => {
                        self.outage.on_records_queued(observed.at, count)
                    }
                    Some(Meaning::WritesOmitted(count)) => self.outage.on_records_dequeued(count),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        self.metrics(view.now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metric_value(check: &LatencyMetrics, name: &str) -> Option<u64> {
        check.metrics(900_000_000).iter().find(|m| m.name == name).map(|m| m.value)
    }

    #[test]
    fn outcomes_are_counted_and_only_acknowledged_writes_are_timed() {
        let mut check = LatencyMetrics { load_began_at: Some(0), ..LatencyMetrics::default() };
        for (op, outcome) in [(1, OpOutcome::Ok), (2, OpOutcome::Fail), (3, OpOutcome::Unknown)] {
            check.on_invoke(10 * op, (9, op), "put");
            check.on_return(100, (9, op), outcome);
        }
        check.on_return(100, (9, 4), OpOutcome::Ok);
        check.load_ended_at = Some(500_000_000);
        let value = |name| metric_value(&check, name);
        assert_eq!((value("write_p50"), value("write_max")), (Some(90), Some(90)));
        assert_eq!(
            (value("acks"), value("failures"), value("unknowns")),
            (Some(2), Some(1), Some(1))
        );
        assert_eq!((value("writes_failed"), value("write_mean")), (Some(2), Some(90)));
        assert_eq!(value("throughput"), Some(4000), "two acknowledgements in half a second");
    }

    #[test]
    fn reads_and_writes_are_measured_separately() {
        let mut check = LatencyMetrics::default();
        let kinds = ["put", "delete", "cas", "get", "range", "transfer"];
        for (op, kind) in (1..).zip(kinds) {
            check.on_invoke(0, (9, op), kind);
            check.on_return(10 * op, (9, op), OpOutcome::Ok);
        }
        assert_eq!(
            (check.write_latencies.as_slice(), check.read_latencies.as_slice()),
            (&[10, 20, 30][..], &[40, 50][..])
        );
        assert_eq!(
            (metric_value(&check, "read_p50"), metric_value(&check, "read_p99")),
            (Some(40), Some(50))
        );
        assert_eq!(check.acked_ops, 6);
    }

    #[test]
    fn outage_lasts_from_first_request_to_next_ack() {
        // `op` takes a write's start time, end time and outcome.
        let mut check = LatencyMetrics { load_began_at: Some(0), ..LatencyMetrics::default() };
        let mut op = |invoked, ended, outcome| {
            check.on_invoke(invoked, (9, invoked), "put");
            check.on_return(ended, (9, invoked), outcome);
            metric_value(&check, "no_ack_max")
        };
        assert_eq!(op(100, 130, OpOutcome::Ok), Some(30));
        assert_eq!(op(500, 520, OpOutcome::Ok), Some(30), "no write was requested in between");
        op(600, 601, OpOutcome::Fail);
        op(650, 670, OpOutcome::Unknown);
        assert_eq!(op(700, 710, OpOutcome::Ok), Some(110), "failed writes do not end the outage");
        check.on_invoke(1_000, (9, 1), "put");
        check.on_invoke(1_010, (9, 2), "put");
        check.on_return(1_020, (9, 2), OpOutcome::Ok);
        check.load_ended_at = Some(1_200);
        assert_eq!(
            metric_value(&check, "no_ack_max"),
            Some(180),
            "a write is pending when the load ends"
        );
        assert_eq!(metric_value(&LatencyMetrics::default(), "no_ack_max"), None);
    }

    #[test]
    fn outage_ends_at_last_failure_without_a_retry() {
        let mut check = LatencyMetrics { load_began_at: Some(0), ..LatencyMetrics::default() };
        check.on_invoke(100, (9, 1), "put");
        check.on_return(140, (9, 1), OpOutcome::Fail);
        check.on_invoke(150, (8, 2), "get");
        check.on_return(900, (8, 2), OpOutcome::Ok);
        check.load_ended_at = Some(1_000);
        assert_eq!(
            metric_value(&check, "no_ack_max"),
            Some(40),
            "a reader does not extend the outage"
        );
        check.on_invoke(700, (9, 3), "put");
        assert_eq!(metric_value(&check, "no_ack_max"), Some(900), "a retry extends the outage");
    }

    #[test]
    fn writer_that_does_not_get_past_a_read_is_in_an_outage() {
        use OpOutcome::{Fail, Ok};
        // After a write at 0, each operation has its host, kind, start, end and outcome.
        let outage_of = |operations: &[(usize, &str, Time, Time, OpOutcome)]| {
            let mut check = LatencyMetrics { load_began_at: Some(0), ..LatencyMetrics::default() };
            let mut events = Vec::new();
            let all = [(9, "put", 0, 1, Ok)].into_iter().chain(operations.iter().copied());
            for (id, (host, kind, began, ended, outcome)) in (0..).zip(all) {
                events.push((began, (host, id), kind, None));
                events.push((ended, (host, id), kind, Some(outcome)));
            }
            events.sort_by_key(|(at, ..)| *at);
            for (at, op, kind, outcome) in events.into_iter().filter(|(at, ..)| *at < 1_000) {
                match outcome {
                    Some(outcome) => check.on_return(at, op, outcome),
                    None => check.on_invoke(at, op, kind),
                }
            }
            check.end_load(1_000);
            metric_value(&check, "no_ack_max").unwrap()
        };
        let failed = (9, "get", 100, 101, Fail);
        assert_eq!(outage_of(&[failed, (9, "get", 300, 301, Fail), (9, "get", 500, 501, Ok)]), 401);
        assert_eq!(outage_of(&[failed, (9, "put", 300, 310, Ok)]), 210);
        assert_eq!(outage_of(&[failed, (9, "get", 200, 201, Ok), (9, "get", 800, 801, Fail)]), 701);
        assert_eq!(outage_of(&[(9, "get", 100, 700, Ok)]), 600);
        assert_eq!(outage_of(&[(9, "get", 100, 5_000, Ok)]), 900, "the load ends first");
        assert_eq!(outage_of(&[(9, "get", 100, 700, Ok), (8, "put", 499, 500, Ok)]), 400);
        assert_eq!(outage_of(&[(9, "get", 100, 102, Ok), (9, "put", 900, 901, Ok)]), 2, "a pause");
        assert_eq!(outage_of(&[(9, "get", 100, 900, Ok), (9, "put", 800, 803, Ok)]), 3, "a poll");
        assert_eq!(outage_of(&[(8, "get", 100, 700, Fail)]), 1, "a client that never writes");
    }

    #[test]
    fn operation_without_outcome_is_unfinished() {
        let mut check = LatencyMetrics::default();
        for (op, kind) in (1..).zip(["put", "get", "change"]) {
            check.on_invoke(0, (9, op), kind);
        }
        check.on_return(10, (9, 2), OpOutcome::Ok);
        assert_eq!(
            (metric_value(&check, "acks"), metric_value(&check, "unfinished")),
            (Some(1), Some(2))
        );
    }

    #[test]
    fn quarters_show_write_slowdown() {
        assert_eq!(quarter_means(&[10, 20, 30, 40, 50, 60, 70, 80]), Some([15, 35, 55, 75]));
        assert_eq!(quarter_means(&[1, 2, 3, 4, 5]), Some([1, 2, 3, 4]));
        assert_eq!(quarter_means(&[1, 2, 3]), None);
        let check =
            LatencyMetrics { write_latencies: vec![10, 9, 9, 25], ..LatencyMetrics::default() };
        assert_eq!(metric_value(&check, "write_slowdown"), Some(2_500));
        assert_eq!(metric_value(&check, "write_q4_mean"), Some(25));
    }

    #[test]
    fn no_latency_metrics_without_operations() {
        let all = LatencyMetrics::default().metrics(5);
        assert!(all.iter().all(|m| !m.name.starts_with("write_") && !m.name.starts_with("read_")));
    }

    #[test]
    fn description_names_every_metric() {
        let mut check = LatencyMetrics {
            write_latencies: vec![1; 8],
            read_latencies: vec![1],
            ..LatencyMetrics::default()
        };
        check.outage.on_invoke(1);
        assert_eq!(check.metrics(9).len(), 22);
        assert!(check.metrics(9).iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }
}
