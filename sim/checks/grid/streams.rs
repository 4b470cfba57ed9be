//! Metrics of a client that streams rows. A load lasts until every batch has a response and any
//! index that is built afterwards is complete. It excludes reading back. Unevenness is the
//! coefficient of variation of the rows completed per 100 ms.

use std::collections::BTreeMap;

use grid::stream::StreamEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::KernelEvent;
use seed::registry::CheckDefinition;

use crate::common::entry::{metric_group, without_argument};
use crate::common::phase::starts_phase;
use crate::common::statistics::rate;

pub const WORD: CheckDefinition = metric_group(
    "measures a streaming client: load_time, stream_time, rows_loaded, row_rate, \
     stream_in_flight_max, completions_cv, batches_failed, batches_repeated, rows_acked, \
     rows_unacked",
    without_argument::<Streams>,
);

/// The width of the time buckets in which completions are counted.
const BUCKET_NS: Time = 100_000_000;

#[derive(Default)]
struct Streams {
    began: Time,
    streamed: Option<Time>,
    loaded: Option<(Time, u64)>,
    row_bytes: u64,
    in_flight_max: u64,
    /// The number of completed rows in each time bucket.
    completions: BTreeMap<Time, u64>,
    /// The number of rows in all batches.
    batched: u64,
    acked: u64,
    failed: u64,
    repeated: u64,
}

impl Streams {
    fn record(&mut self, at: Time, event: &StreamEvent) {
        match event {
            StreamEvent::Began { row_bytes } => self.row_bytes = *row_bytes,
            StreamEvent::Enlisted { rows, in_flight, .. } => {
                self.batched += rows;
                self.in_flight_max = self.in_flight_max.max(*in_flight)
            }
            StreamEvent::Over { rows, done, attempts, .. } => {
                *self.completions.entry(at / BUCKET_NS).or_default() += rows;
                self.acked += if *done { *rows } else { 0 };
                self.failed += u64::from(!done);
                self.repeated += attempts.saturating_sub(1);
            }
            StreamEvent::Streamed { .. } => self.streamed = Some(at),
            StreamEvent::Loaded { rows } => self.loaded = Some((at, *rows)),
            StreamEvent::GaveUp { .. } => {}
            StreamEvent::Compared { .. } | StreamEvent::Unread { .. } => {}
        }
    }

    /// Returns the coefficient of variation of completions, in thousandths. Empty buckets are
    /// included.
    fn unevenness(&self) -> Option<u64> {
        let first = self.completions.first_key_value()?.0;
        let last = self.completions.last_key_value()?.0;
        let buckets = (last - first + 1) as f64;
        let sum = self.completions.values().map(|n| *n as f64).sum::<f64>();
        let squares = self.completions.values().map(|n| (*n as f64).powi(2)).sum::<f64>();
        let mean = sum / buckets;
        Some(((squares / buckets - mean * mean).max(0.0).sqrt() / mean * 1e3).round() as u64)
    }

    fn metrics(&self) -> Vec<Measure> {
        let metric = |name, value, unit| Measure { name, value, unit };
        let mut out = vec![
            metric("stream_in_flight_max", self.in_flight_max * self.row_bytes, Unit::Bytes),
            metric("batches_failed", self.failed, Unit::Count),
            metric("batches_repeated", self.repeated, Unit::Count),
            metric("rows_acked", self.acked, Unit::Count),
            metric("rows_unacked", self.batched.saturating_sub(self.acked), Unit::Count),
        ];
        out.extend(self.unevenness().map(|value| metric("completions_cv", value, Unit::Ratio)));
        out.extend(self.streamed.map(|at| metric("stream_time", at - self.began, Unit::Time)));
        if let Some((at, rows)) = self.loaded {
            out.push(metric("load_time", at - self.began, Unit::Time));
            out.push(metric("rows_loaded", rows, Unit::Count));
            out.push(metric("row_rate", rate(rows, at - self.began), Unit::Rate));
        }
        out
    }
}

impl Check for Streams {
    hears!(KernelEvent, StreamEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(event) => self.record(fact.at, event),
            None if starts_phase(fact, "load") => self.began = fact.at,
            None => {}
        }
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        if self.in_flight_max == 0 { Vec::new() } else { self.metrics() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(rows: u64) -> StreamEvent {
        StreamEvent::Over { partition: 0, rows, done: true, attempts: 1 }
    }

    #[test]
    fn unevenness_is_measured_in_100ms_buckets() {
        let mut even = Streams::default();
        let mut uneven = Streams::default();
        for step in 0..10 {
            even.record(step * BUCKET_NS + 5, &completed(100));
            uneven.record(step / 5 * 5 * BUCKET_NS, &completed(100));
        }
        uneven.record(9 * BUCKET_NS, &completed(0));
        assert_eq!(even.unevenness(), Some(0));
        // Two of ten buckets hold all rows, so the standard deviation is twice the mean.
        assert_eq!(uneven.unevenness(), Some(2_000));
    }

    #[test]
    fn description_lists_every_metric() {
        let mut check = Streams::default();
        check.record(1, &completed(5));
        check.record(9, &StreamEvent::Streamed { rows: 5 });
        check.record(2_000_000_000, &StreamEvent::Loaded { rows: 5 });
        let all = check.metrics();
        assert_eq!(all.len(), 10);
        assert!(all.iter().all(|m| WORD.about.contains(m.name)));
    }
}
