//! Metrics of a client that streams rows. A load lasts until every batch has a response and any
//! index that is built afterwards is complete. It excludes reading back. Unevenness is the
//! coefficient of variation of the rows completed per 100 ms.

use std::collections::BTreeMap;

use grid::stream::StreamEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Measure, Unit, View};
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::common::phase::enters;
use crate::common::statistics::rate;
use crate::common::word::{measured, plain};

pub const WORD: CheckWord = measured(
    "measures a streaming client: load_time, stream_time, rows_loaded, row_rate, \
     stream_in_flight_max, completions_cv, batches_failed, batches_repeated, rows_acked, \
     rows_unacked",
    plain::<Streams>,
);

/// The width of the time buckets in which completions are counted.
const STEP: Time = 100_000_000;

#[derive(Default)]
struct Streams {
    began: Time,
    streamed: Option<Time>,
    loaded: Option<(Time, u64)>,
    row_bytes: u64,
    in_flight: u64,
    /// The number of completed rows in each time bucket.
    completions: BTreeMap<Time, u64>,
    /// The number of rows in all batches.
    enlisted: u64,
    acked: u64,
    failed: u64,
    repeated: u64,
}

impl Streams {
    fn note(&mut self, at: Time, event: &StreamEvent) {
        match event {
            StreamEvent::Began { row_bytes } => self.row_bytes = *row_bytes,
            StreamEvent::Enlisted { rows, in_flight, .. } => {
                self.enlisted += rows;
                self.in_flight = self.in_flight.max(*in_flight)
            }
            StreamEvent::Over { rows, done, attempts, .. } => {
                *self.completions.entry(at / STEP).or_default() += rows;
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
        let steps = (last - first + 1) as f64;
        let sum = self.completions.values().map(|n| *n as f64).sum::<f64>();
        let squares = self.completions.values().map(|n| (*n as f64).powi(2)).sum::<f64>();
        let mean = sum / steps;
        Some(((squares / steps - mean * mean).max(0.0).sqrt() / mean * 1e3).round() as u64)
    }

    fn all(&self) -> Vec<Measure> {
        let one = |name, value, unit| Measure { name, value, unit };
        let mut out = vec![
            one("stream_in_flight_max", self.in_flight * self.row_bytes, Unit::Bytes),
            one("batches_failed", self.failed, Unit::Count),
            one("batches_repeated", self.repeated, Unit::Count),
            one("rows_acked", self.acked, Unit::Count),
            one("rows_unacked", self.enlisted.saturating_sub(self.acked), Unit::Count),
        ];
        out.extend(self.unevenness().map(|value| one("completions_cv", value, Unit::Ratio)));
        out.extend(self.streamed.map(|at| one("stream_time", at - self.began, Unit::Time)));
        if let Some((at, rows)) = self.loaded {
            out.push(one("load_time", at - self.began, Unit::Time));
            out.push(one("rows_loaded", rows, Unit::Count));
            out.push(one("row_rate", rate(rows, at - self.began), Unit::Rate));
        }
        out
    }
}

impl Check for Streams {
    hears!(KernelEvent, StreamEvent);

    fn observe(&mut self, fact: &Fact<'_>, _: &View<'_>) -> Result<(), Finding> {
        match fact.get() {
            Some(event) => self.note(fact.at, event),
            None if enters(fact, "load") => self.began = fact.at,
            None => {}
        }
        Ok(())
    }

    fn measures(&self, _: &View<'_>) -> Vec<Measure> {
        if self.in_flight == 0 { Vec::new() } else { self.all() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn over(rows: u64) -> StreamEvent {
        StreamEvent::Over { partition: 0, rows, done: true, attempts: 1 }
    }

    #[test]
    fn unevenness_is_measured_in_100ms_buckets() {
        let mut even = Streams::default();
        let mut rough = Streams::default();
        for step in 0..10 {
            even.note(step * STEP + 5, &over(100));
            rough.note(step / 5 * 5 * STEP, &over(100));
        }
        rough.note(9 * STEP, &over(0));
        assert_eq!(even.unevenness(), Some(0));
        // Two of ten buckets hold all rows, so the standard deviation is twice the mean.
        assert_eq!(rough.unevenness(), Some(2_000));
    }

    #[test]
    fn description_lists_every_metric() {
        let mut check = Streams::default();
        check.note(1, &over(5));
        check.note(9, &StreamEvent::Streamed { rows: 5 });
        check.note(2_000_000_000, &StreamEvent::Loaded { rows: 5 });
        let all = check.all();
        assert_eq!(all.len(), 10);
        assert!(all.iter().all(|m| WORD.about.contains(m.name)));
    }
}
