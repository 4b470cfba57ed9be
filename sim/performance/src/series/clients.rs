//! The latency, throughput and errors of all clients together.

use std::collections::BTreeMap;

use record::event::OpOutcome;
use serde::Serialize;
use util::Time;

use super::Quantity;
use super::histogram::Histogram;
use super::track::{Counter, Track};

const QUANTILES_PPM: [(&str, u64); 3] = [("p50", 500_000), ("p99", 990_000), ("max", 1_000_000)];

/// The operations whose latencies are summarised together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationClass {
    /// A put, delete or compare-and-set, or a produced or streamed batch.
    Write,
    /// A get, a range read or a consumed batch.
    Read,
    /// Anything else, such as a whole run of a client's command.
    Other,
}

impl OperationClass {
    /// The class of the `kind` that a client gave its operation.
    pub fn of(kind: &str) -> OperationClass {
        match kind {
            "put" | "write" | "cas" | "delete" | "produce" | "upsert" => OperationClass::Write,
            "get" | "read" | "range" | "scan" | "consume" => OperationClass::Read,
            _ => OperationClass::Other,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClientTracks {
    /// By host and operation.
    in_flight: BTreeMap<(usize, u64), (OperationClass, Time)>,
    /// By class.
    latencies: [Track<Histogram>; 3],
    pub acknowledged: Counter,
    pub errors: Counter,
}

impl ClientTracks {
    pub fn on_invocation(&mut self, now: Time, operation: (usize, u64), kind: &str) {
        self.in_flight.insert(operation, (OperationClass::of(kind), now));
    }

    /// Whether a read or a write that was invoked in `period` has not returned.
    pub fn has_open_request(&self, period: &std::ops::Range<Time>) -> bool {
        self.in_flight
            .values()
            .any(|(class, at)| *class != OperationClass::Other && period.contains(at))
    }

    pub fn forget(&mut self, operation: (usize, u64)) {
        self.in_flight.remove(&operation);
    }

    pub fn on_return(&mut self, now: Time, operation: (usize, u64), outcome: OpOutcome) {
        let invoked = self.in_flight.remove(&operation);
        if outcome != OpOutcome::Ok {
            return self.errors.add(now, 1);
        }
        self.acknowledged.add(now, 1);
        // A client that reports only completions invokes them at the same instant.
        if let Some((class, at)) = invoked.filter(|(_, at)| *at < now) {
            self.latencies[class as usize].at(now, Histogram::default).add(now - at);
        }
    }

    /// Each quantile of each class that has operations, in milliseconds.
    pub fn latencies(&self, end: Time) -> Vec<(Quantity, &'static str, Vec<Option<f64>>)> {
        let quantities = [Quantity::WriteLatency, Quantity::ReadLatency, Quantity::OtherLatency];
        let mut all = Vec::new();
        for (quantity, track) in quantities.into_iter().zip(&self.latencies) {
            if track.is_empty() {
                continue;
            }
            let buckets = track.finished(end, Histogram::default());
            for (name, ppm) in QUANTILES_PPM {
                let millis = |bucket: &Histogram| Some(bucket.quantile(ppm)? as f64 / 1e6);
                all.push((quantity, name, buckets.iter().map(millis).collect()));
            }
        }
        all
    }
}
