//! Metrics of a client that streams rows. A load lasts until every batch has a response and any
//! index that is built afterwards is complete. It excludes reading back. Unevenness is the
//! coefficient of variation of the rows completed per 100 ms.

use std::collections::BTreeMap;

use generic_checks::common::cut_off::cut_off_metric;
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use generic_checks::common::phase::starts_phase;
use generic_checks::common::statistics::milli_rate_per_second;
use grid::stream::TableLoaderEvent;
use record::event::{KernelEvent, Phase};
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures a streaming client: load_time, stream_time, rows_loaded, row_rate, \
     stream_in_flight_max, completions_cv, batches_failed, batches_repeated, rows_acked, \
     rows_unacked, load_cut_off",
    make_without_argument::<StreamerMetrics>,
);

/// The width of the time buckets in which completions are counted.
const COMPLETION_BUCKET_NS: Time = 100_000_000;

#[derive(Default)]
struct StreamerMetrics {
    load_began_at: Time,
    stream_ended_at: Option<Time>,
    load_end_and_rows: Option<(Time, u64)>,
    bytes_per_row: u64,
    rows_in_flight_max: u64,
    /// The number of completed rows in each time bucket.
    completed_rows_by_bucket: BTreeMap<Time, u64>,
    /// The number of rows in all batches.
    rows_batched: u64,
    rows_acked: u64,
    batches_failed: u64,
    batch_retries: u64,
}

impl StreamerMetrics {
    fn record(&mut self, at: Time, event: &TableLoaderEvent) {
        match event {
            TableLoaderEvent::Began { row_bytes } => self.bytes_per_row = *row_bytes,
            TableLoaderEvent::Enlisted { rows, in_flight, .. } => {
                self.rows_batched += rows;
                self.rows_in_flight_max = self.rows_in_flight_max.max(*in_flight)
            }
            TableLoaderEvent::Over { rows, done, attempts, .. } => {
                *self.completed_rows_by_bucket.entry(at / COMPLETION_BUCKET_NS).or_default() +=
                    rows;
                self.rows_acked += if *done { *rows } else { 0 };
                self.batches_failed += u64::from(!done);
                self.batch_retries += attempts.saturating_sub(1);
            }
            TableLoaderEvent::Streamed { .. } => self.stream_ended_at = Some(at),
            TableLoaderEvent::Loaded { rows } => self.load_end_and_rows = Some((at, *rows)),
            TableLoaderEvent::GaveUp { .. } => {}
            TableLoaderEvent::Compared { .. } | TableLoaderEvent::Unread { .. } => {}
        }
    }

    /// Returns the coefficient of variation of completions, in thousandths. Empty buckets are
    /// included.
    fn completions_cv(&self) -> Option<u64> {
        let first = self.completed_rows_by_bucket.first_key_value()?.0;
        let last = self.completed_rows_by_bucket.last_key_value()?.0;
        let buckets = (last - first + 1) as f64;
        let sum = self.completed_rows_by_bucket.values().map(|n| *n as f64).sum::<f64>();
        let squares =
            self.completed_rows_by_bucket.values().map(|n| (*n as f64).powi(2)).sum::<f64>();
        let mean = sum / buckets;
        Some(((squares / buckets - mean * mean).max(0.0).sqrt() / mean * 1e3).round() as u64)
    }

    fn metrics(&self) -> Vec<Measure> {
        let mut out = vec![
            metric::bytes("stream_in_flight_max", self.rows_in_flight_max * self.bytes_per_row),
            metric::count("batches_failed", self.batches_failed),
            metric::count("batches_repeated", self.batch_retries),
            metric::count("rows_acked", self.rows_acked),
            metric::count("rows_unacked", self.rows_batched.saturating_sub(self.rows_acked)),
        ];
        out.extend(self.completions_cv().map(|value| metric::ratio("completions_cv", value)));
        out.extend(
            self.stream_ended_at.map(|at| metric::time("stream_time", at - self.load_began_at)),
        );
        if let Some((at, rows)) = self.load_end_and_rows {
            let load_time = at - self.load_began_at;
            out.push(metric::time("load_time", load_time));
            out.push(metric::count("rows_loaded", rows));
            out.push(metric::rate("row_rate", milli_rate_per_second(rows, load_time)));
        } else {
            out.push(cut_off_metric("load_cut_off", true));
        }
        out
    }
}

impl Check for StreamerMetrics {
    hears!(KernelEvent, TableLoaderEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        match observed.get() {
            Some(event) => self.record(observed.at, event),
            None if starts_phase(observed, Phase::Load) => self.load_began_at = observed.at,
            None => {}
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        if self.rows_in_flight_max == 0 { Vec::new() } else { self.metrics() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch_completed_event(rows: u64) -> TableLoaderEvent {
        TableLoaderEvent::Over { partition: 0, rows, done: true, attempts: 1 }
    }

    #[test]
    fn unevenness_is_measured_in_100ms_buckets() {
        let mut even = StreamerMetrics::default();
        let mut uneven = StreamerMetrics::default();
        for step in 0..10 {
            even.record(step * COMPLETION_BUCKET_NS + 5, &batch_completed_event(100));
            uneven.record(step / 5 * 5 * COMPLETION_BUCKET_NS, &batch_completed_event(100));
        }
        uneven.record(9 * COMPLETION_BUCKET_NS, &batch_completed_event(0));
        assert_eq!(even.completions_cv(), Some(0));
        // Two of ten buckets hold all rows, so the standard deviation is twice the mean.
        assert_eq!(uneven.completions_cv(), Some(2_000));
    }

    #[test]
    fn description_lists_every_metric() {
        let mut check = StreamerMetrics::default();
        check.record(1, &batch_completed_event(5));
        check.record(9, &TableLoaderEvent::Streamed { rows: 5 });
        check.record(2_000_000_000, &TableLoaderEvent::Loaded { rows: 5 });
        let all = check.metrics();
        assert_eq!(all.len(), 10);
        assert!(all.iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }
}
