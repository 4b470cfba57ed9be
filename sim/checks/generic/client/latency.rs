//! Metrics of clients. The latency of a write (put, delete, compare-and-set, or a produced or
//! streamed batch) runs from the request to its acknowledgement, including retries. The latency of
//! a read (get, range, or a consumed batch) runs to its response. Quantiles are exact (nearest
//! rank) over the acknowledged operations of all clients. Throughput is acknowledgements per second
//! over the load phase.
//!
//! To show whether writes slow down over time, the acknowledged writes are split into four equal
//! quarters in order of acknowledgement, and the mean of each is reported. An operation without an
//! outcome counts only in `unfinished`, and the read-back is not counted at all. Write or read
//! quantiles require at least one acknowledged write or read, and quarters require four writes.
//!
//! `no_ack_max` is the longest outage as users see it: the longest time in which writes were
//! requested and none was acknowledged. It runs from the first request after the previous
//! acknowledgement, through failures and the pauses after them, to the next acknowledgement. If
//! there is none, it runs to the end of the load phase, or to the last failure if no client tried
//! again. Time without any demand does not count. A record counts as requested from the moment it
//! is submitted to its producer.

use std::collections::BTreeMap;

use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::{ClientEvent, KernelEvent, OpEnd};
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};
use crate::common::phase::{ends_load, starts_phase};
use crate::common::statistics::{quantiles, rate};
use crate::optional::producer::{self, ProducerEvent};

pub const WORD: CheckDefinition = metric_group(
    "measures clients: write_p50, write_p99, write_max, write_mean, read_p50, read_p99 (latency \
     from request to acknowledgement); write_q1_mean, write_q2_mean, write_q3_mean, \
     write_q4_mean (mean latency of each consecutive quarter of the acknowledged writes); \
     write_slowdown (write_q4_mean / write_q1_mean); throughput (acknowledgements per second of \
     load); request_rate (operations completed per second, with any outcome); acks, failures, \
     unknowns, unfinished (operations by outcome); writes_failed (writes that failed or have an \
     unknown outcome); no_ack_max (longest time in which writes were requested and none was \
     acknowledged)",
    without_argument::<Latency>,
);

/// The kind of an operation whose latency is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Write,
    Read,
}

impl Kind {
    fn from_name(name: &str) -> Option<Kind> {
        match name {
            "put" | "delete" | "cas" | "produce" | "upsert" => Some(Kind::Write),
            "get" | "range" | "consume" => Some(Kind::Read),
            _ => None,
        }
    }
}

#[derive(Default)]
struct Latency {
    /// The kind (if timed) and start time of each operation in flight, by (client's host, operation
    /// number).
    in_flight: BTreeMap<(usize, u64), (Option<Kind>, Time)>,
    /// Write latencies, in order of acknowledgement.
    writes: Vec<Time>,
    reads: Vec<Time>,
    acks: u64,
    failures: u64,
    unknowns: u64,
    /// The number of writes among `failures` and `unknowns`.
    writes_failed: u64,
    outage: Outage,
    began: Option<Time>,
    ended: Option<Time>,
}

/// Tracks the longest period in which writes were requested and none was acknowledged.
#[derive(Default)]
struct Outage {
    /// The number of writes in flight.
    in_flight: u64,
    /// Records in producers' queues, which are not yet part of a write.
    queued: u64,
    /// The start of the current outage. A failed write does not end an outage.
    since: Option<Time>,
    /// The time at which the last write completed, with any outcome.
    last_completed: Time,
    longest: Option<Time>,
}

impl Outage {
    fn has_pending_writes(&self) -> bool {
        self.in_flight > 0 || self.queued > 0
    }

    fn enqueue(&mut self, at: Time, records: u64) {
        self.queued += records;
        self.since.get_or_insert(at);
    }

    fn dequeue(&mut self, records: u64) {
        self.queued = self.queued.saturating_sub(records);
    }

    fn on_invoke(&mut self, at: Time) {
        self.in_flight += 1;
        self.since.get_or_insert(at);
    }

    fn on_return(&mut self, at: Time, acknowledged: bool) {
        self.in_flight = self.in_flight.saturating_sub(1);
        self.last_completed = at;
        if acknowledged {
            self.longest = self.longest_until(at);
            self.since = self.has_pending_writes().then_some(at);
        }
    }

    /// Returns the longest outage up to time `at`, including the current one, or `None` if no write
    /// was requested.
    fn longest_until(&self, at: Time) -> Option<Time> {
        let at = if self.has_pending_writes() { at } else { self.last_completed };
        self.longest.max(self.since.map(|since| at.saturating_sub(since)))
    }
}

/// Returns the mean of `samples`, or `None` if it is empty.
fn mean(samples: &[Time]) -> Option<Time> {
    let sum: u128 = samples.iter().map(|ns| u128::from(*ns)).sum();
    let mean = sum.checked_div(samples.len() as u128)?;
    Some(u64::try_from(mean).unwrap_or(u64::MAX))
}

/// Returns the means of four consecutive parts of equal size.
fn quarters(samples: &[Time]) -> Option<[Time; 4]> {
    let part = |i: usize| &samples[samples.len() * i / 4..samples.len() * (i + 1) / 4];
    Some([mean(part(0))?, mean(part(1))?, mean(part(2))?, mean(part(3))?])
}

/// Returns the mean of each quarter as a metric, and the ratio of the last to the first in
/// thousandths.
fn trend(samples: &[Time]) -> Vec<Measure> {
    let Some(means) = quarters(samples) else { return Vec::new() };
    let names = ["write_q1_mean", "write_q2_mean", "write_q3_mean", "write_q4_mean"];
    let time = |(name, value)| Measure { name, value, unit: Unit::Time };
    let mut out: Vec<Measure> = names.into_iter().zip(means).map(time).collect();
    let slowdown = u128::from(means[3]) * 1000 / u128::from(means[0].max(1));
    let value = u64::try_from(slowdown).unwrap_or(u64::MAX);
    out.push(Measure { name: "write_slowdown", value, unit: Unit::Ratio });
    out
}

impl Latency {
    fn on_invoke(&mut self, at: Time, op: (usize, u64), name: &str) {
        let kind = Kind::from_name(name);
        self.in_flight.insert(op, (kind, at));
        if kind == Some(Kind::Write) {
            self.outage.on_invoke(at);
        }
    }

    fn on_return(&mut self, at: Time, op: (usize, u64), end: OpEnd) {
        let invoked = self.in_flight.remove(&op);
        if matches!(invoked, Some((Some(Kind::Write), _))) {
            self.outage.on_return(at, end == OpEnd::Ok);
            self.writes_failed += u64::from(end != OpEnd::Ok);
        }
        match end {
            OpEnd::Ok => {
                self.acks += 1;
                match invoked {
                    Some((Some(Kind::Write), invoked)) => self.writes.push(at - invoked),
                    Some((Some(Kind::Read), invoked)) => self.reads.push(at - invoked),
                    _ => {}
                }
            }
            OpEnd::Fail => self.failures += 1,
            OpEnd::Unknown => self.unknowns += 1,
        }
    }

    fn metrics(&self, now: Time) -> Vec<Measure> {
        let mut out =
            quantiles(&self.writes, &[("write_p50", 500), ("write_p99", 990), ("write_max", 1000)]);
        let write_mean = mean(&self.writes);
        out.extend(write_mean.map(|value| Measure { name: "write_mean", value, unit: Unit::Time }));
        out.extend(quantiles(&self.reads, &[("read_p50", 500), ("read_p99", 990)]));
        out.extend(trend(&self.writes));
        let began = self.began.unwrap_or(now);
        let duration = self.ended.unwrap_or(now) - began;
        let completed = self.acks + self.failures + self.unknowns;
        for (name, count) in [("throughput", self.acks), ("request_rate", completed)] {
            out.push(Measure { name, value: rate(count, duration), unit: Unit::Rate });
        }
        let counts = [
            ("acks", self.acks),
            ("failures", self.failures),
            ("unknowns", self.unknowns),
            ("unfinished", self.in_flight.len() as u64),
            ("writes_failed", self.writes_failed),
        ];
        out.extend(counts.map(|(name, value)| Measure { name, value, unit: Unit::Count }));
        let outage = self.outage.longest_until(self.ended.unwrap_or(now));
        out.extend(outage.map(|value| Measure { name: "no_ack_max", value, unit: Unit::Time }));
        out
    }
}

impl Check for Latency {
    hears!(KernelEvent, ClientEvent, ProducerEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(ClientEvent::Invoked { op, kind, value, .. }) => {
                if *kind == "produce" {
                    self.outage.dequeue(*value);
                }
                self.on_invoke(fact.at, (fact.host, *op), kind);
            }
            Some(ClientEvent::Returned { op, end, .. }) => {
                self.on_return(fact.at, (fact.host, *op), *end);
            }
            Some(_) => {}
            None if starts_phase(fact, "load") => self.began = Some(fact.at),
            None if ends_load(fact, view) => self.ended = Some(fact.at),
            None => {
                if let Some(count) = producer::submitted(fact) {
                    self.outage.enqueue(fact.at, count);
                } else if let Some(count) = producer::omitted(fact) {
                    self.outage.dequeue(count);
                }
            }
        }
        Ok(())
    }

    fn measures(&self, view: &View<'_>) -> Vec<Measure> {
        self.metrics(view.now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(check: &Latency, name: &str) -> Option<u64> {
        check.metrics(900_000_000).iter().find(|m| m.name == name).map(|m| m.value)
    }

    #[test]
    fn outcomes_are_counted_and_only_acknowledged_writes_are_timed() {
        let mut check = Latency { began: Some(0), ..Latency::default() };
        for (op, end) in [(1, OpEnd::Ok), (2, OpEnd::Fail), (3, OpEnd::Unknown)] {
            check.on_invoke(10 * op, (9, op), "put");
            check.on_return(100, (9, op), end);
        }
        check.on_return(100, (9, 4), OpEnd::Ok);
        check.ended = Some(500_000_000);
        let value = |name| value(&check, name);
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
        let mut check = Latency::default();
        let kinds = ["put", "delete", "cas", "get", "range", "transfer"];
        for (op, kind) in (1..).zip(kinds) {
            check.on_invoke(0, (9, op), kind);
            check.on_return(10 * op, (9, op), OpEnd::Ok);
        }
        assert_eq!(
            (check.writes.as_slice(), check.reads.as_slice()),
            (&[10, 20, 30][..], &[40, 50][..])
        );
        assert_eq!((value(&check, "read_p50"), value(&check, "read_p99")), (Some(40), Some(50)));
        assert_eq!(check.acks, 6);
    }

    #[test]
    fn outage_lasts_from_first_request_to_next_ack() {
        // `op` takes a write's start time, end time and outcome.
        let mut check = Latency { began: Some(0), ..Latency::default() };
        let mut op = |invoked, ended, end| {
            check.on_invoke(invoked, (9, invoked), "put");
            check.on_return(ended, (9, invoked), end);
            value(&check, "no_ack_max")
        };
        assert_eq!(op(100, 130, OpEnd::Ok), Some(30));
        assert_eq!(op(500, 520, OpEnd::Ok), Some(30), "no write was requested in between");
        op(600, 601, OpEnd::Fail);
        op(650, 670, OpEnd::Unknown);
        assert_eq!(op(700, 710, OpEnd::Ok), Some(110), "failed writes do not end the outage");
        check.on_invoke(1_000, (9, 1), "put");
        check.on_invoke(1_010, (9, 2), "put");
        check.on_return(1_020, (9, 2), OpEnd::Ok);
        check.ended = Some(1_200);
        assert_eq!(value(&check, "no_ack_max"), Some(180), "a write is pending when the load ends");
        assert_eq!(value(&Latency::default(), "no_ack_max"), None);
    }

    #[test]
    fn outage_ends_at_last_failure_without_a_retry() {
        let mut check = Latency { began: Some(0), ..Latency::default() };
        check.on_invoke(100, (9, 1), "put");
        check.on_return(140, (9, 1), OpEnd::Fail);
        check.on_invoke(150, (9, 2), "get");
        check.on_return(900, (9, 2), OpEnd::Ok);
        check.ended = Some(1_000);
        assert_eq!(value(&check, "no_ack_max"), Some(40), "reads do not extend the outage");
        check.on_invoke(700, (9, 3), "put");
        assert_eq!(value(&check, "no_ack_max"), Some(900), "a retry extends the outage");
    }

    #[test]
    fn queued_records_count_as_pending_writes() {
        let mut outage = Outage::default();
        outage.enqueue(100, 5);
        outage.dequeue(2);
        outage.on_invoke(110);
        outage.on_return(120, true);
        assert_eq!(outage.longest_until(1_000), Some(880), "three records are still queued");
        outage.dequeue(3);
        outage.on_invoke(500);
        outage.on_return(510, true);
        assert_eq!(outage.longest_until(1_000), Some(390));
    }

    #[test]
    fn operation_without_outcome_is_unfinished() {
        let mut check = Latency::default();
        for (op, kind) in (1..).zip(["put", "get", "change"]) {
            check.on_invoke(0, (9, op), kind);
        }
        check.on_return(10, (9, 2), OpEnd::Ok);
        assert_eq!((value(&check, "acks"), value(&check, "unfinished")), (Some(1), Some(2)));
    }

    #[test]
    fn quarters_show_write_slowdown() {
        assert_eq!(quarters(&[10, 20, 30, 40, 50, 60, 70, 80]), Some([15, 35, 55, 75]));
        assert_eq!(quarters(&[1, 2, 3, 4, 5]), Some([1, 2, 3, 4]));
        assert_eq!(quarters(&[1, 2, 3]), None);
        let check = Latency { writes: vec![10, 9, 9, 25], ..Latency::default() };
        assert_eq!(value(&check, "write_slowdown"), Some(2_500));
        assert_eq!(value(&check, "write_q4_mean"), Some(25));
    }

    #[test]
    fn no_latency_metrics_without_operations() {
        let all = Latency::default().metrics(5);
        assert!(all.iter().all(|m| !m.name.starts_with("write_") && !m.name.starts_with("read_")));
    }

    #[test]
    fn description_names_every_metric() {
        let mut check = Latency { writes: vec![1; 8], reads: vec![1], ..Latency::default() };
        check.outage.on_invoke(1);
        assert_eq!(check.metrics(9).len(), 19);
        assert!(check.metrics(9).iter().all(|m| WORD.about.contains(m.name)));
    }
}
