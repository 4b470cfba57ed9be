//! Tracks records in flight, from when a client submits them to its producer until it learns their
//! outcome. The number in flight is integrated over the load phase, and the latencies of completed
//! records are summed. `littles_law` compares the two.
//!
//! Records are sent in batches, and a batch counts from the submission of its first record. A batch
//! that never gets a response is in flight until the load phase ends. Records that were never sent
//! are not in the integral; those that expired in the queue count as failed.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::RecordEvent;
use generic_checks::common::phase::{ends_load, starts_phase};
use record::event::Phase;
use seed::Time;
use seed::check::{CheckView, ObservedEvent};

/// Identifies a batch: (partition, client, first record number).
type BatchKey = (PartitionId, u64, u64);

/// A batch in flight.
#[derive(Clone, Copy)]
struct InFlightBatch {
    record_count: u64,
    submitted_at: Time,
}

/// The number of batches that one client has in flight.
#[derive(Clone, Copy, Default)]
struct ClientBatchCounts {
    in_flight: u64,
    /// The peak value of `in_flight`.
    peak_in_flight: u64,
}

/// A quantity's current value and its integral over time.
#[derive(Clone, Copy, Default)]
struct TimeIntegral {
    current_value: u64,
    area: u128,
}

/// The in-flight and completed records of all clients.
#[derive(Default)]
pub(crate) struct InFlightTracker {
    load_started_at: Option<Time>,
    load_ended_at: Option<Time>,
    /// The time up to which the integrals have been computed.
    integrated_until: Time,
    pending_batches: BTreeMap<BatchKey, InFlightBatch>,
    clients: BTreeMap<u64, ClientBatchCounts>,
    records_integral: TimeIntegral,
    /// The batches that have been sent and await a response.
    batches_integral: TimeIntegral,
    /// The latency and record count of each acknowledged batch.
    pub(crate) acked_latencies: Vec<(Time, u64)>,
    pub(crate) records_acked: u64,
    pub(crate) records_failed: u64,
    /// The sum of the latencies of all completed records.
    total_latency: u128,
}

impl InFlightTracker {
    /// Updates the state from an event.
    pub(crate) fn observe(&mut self, observed: &ObservedEvent<'_>, view: &CheckView<'_>) {
        match observed.get() {
            Some(RecordEvent::Sent { place, client, first, count, since_ns, .. }) => {
                let submitted_at = view.virtual_time_at_mono(observed.host, *since_ns);
                self.on_sent(observed.at, (place.clone(), *client, *first), *count, submitted_at);
            }
            Some(RecordEvent::Told { place, client, first, .. }) => {
                self.on_completed(observed.at, &(place.clone(), *client, *first), true);
            }
            Some(RecordEvent::Failed { count, attempts: 0, .. }) if self.is_load_running() => {
                self.records_failed += count;
            }
            Some(RecordEvent::Failed { place, client, first, .. }) => {
                self.on_completed(observed.at, &(place.clone(), *client, *first), false);
            }
            Some(_) => {}
            None if starts_phase(observed, Phase::Load) => self.start_load_phase(observed.at),
            None if ends_load(observed, view) => self.end_load_phase(observed.at),
            None => {}
        }
    }

    pub(crate) fn start_load_phase(&mut self, at: Time) {
        (self.load_started_at, self.integrated_until) = (Some(at), at);
    }

    pub(crate) fn end_load_phase(&mut self, at: Time) {
        self.advance_integrals(at);
        self.load_ended_at = self.load_ended_at.or(Some(at));
    }

    /// Whether the load phase is in progress.
    pub(crate) fn is_load_running(&self) -> bool {
        self.load_started_at.is_some() && self.load_ended_at.is_none()
    }

    /// Advances the integrals to time `at`.
    fn advance_integrals(&mut self, at: Time) {
        if self.is_load_running() {
            let elapsed = u128::from(at.saturating_sub(self.integrated_until));
            for integral in [&mut self.records_integral, &mut self.batches_integral] {
                integral.area += elapsed * u128::from(integral.current_value);
            }
            self.integrated_until = at;
        }
    }

    pub(crate) fn on_sent(
        &mut self,
        at: Time,
        key: BatchKey,
        record_count: u64,
        submitted_at: Time,
    ) {
        self.advance_integrals(at);
        let client = self.clients.entry(key.1).or_default();
        client.in_flight += 1;
        client.peak_in_flight = client.peak_in_flight.max(client.in_flight);
        let submitted_at = submitted_at.clamp(self.load_started_at.unwrap_or(at).min(at), at);
        self.records_integral.current_value += record_count;
        self.records_integral.area += u128::from(record_count) * u128::from(at - submitted_at);
        self.batches_integral.current_value += 1;
        self.pending_batches.insert(key, InFlightBatch { record_count, submitted_at });
    }

    pub(crate) fn on_completed(&mut self, at: Time, key: &BatchKey, acked: bool) {
        self.advance_integrals(at);
        let Some(batch) = self.pending_batches.remove(key) else { return };
        if let Some(client) = self.clients.get_mut(&key.1) {
            client.in_flight -= 1;
        }
        self.records_integral.current_value -= batch.record_count;
        self.batches_integral.current_value -= 1;
        if !self.is_load_running() {
            return;
        }
        let latency = at - batch.submitted_at;
        self.total_latency += u128::from(latency) * u128::from(batch.record_count);
        if acked {
            self.acked_latencies.push((latency, batch.record_count));
            self.records_acked += batch.record_count;
        } else {
            self.records_failed += batch.record_count;
        }
    }

    /// Returns the duration of the load phase, or its duration so far if it is still running.
    pub(crate) fn load_duration(&self, now: Time) -> Time {
        self.load_started_at.map_or(0, |started_at| self.load_ended_at.unwrap_or(now) - started_at)
    }

    /// Whether no batch was ever sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Returns the mean number of records in flight, in thousandths, computed in two ways: from the
    /// integral, and as completion rate times latency.
    pub(crate) fn mean_in_flight_milli(&self, now: Time) -> Option<(u64, u64)> {
        let duration = u128::from(self.load_duration(now));
        let mean =
            |sum: u128| (sum * 1000).checked_div(duration).and_then(|n| u64::try_from(n).ok());
        Some((mean(self.records_integral.area)?, mean(self.total_latency)?))
    }

    /// Returns the fraction of time, in thousandths, in which synchronous clients were not waiting
    /// for a response. Returns `None` if any client ever had more than one batch in flight.
    pub(crate) fn idle_permille(&self, now: Time) -> Option<u64> {
        if self.clients.values().any(|client| client.peak_in_flight > 1) {
            return None;
        }
        let total = u128::from(self.load_duration(now)) * self.clients.len() as u128;
        let waited = (self.batches_integral.area * 1000).checked_div(total)?;
        Some(1000 - u64::try_from(waited).ok()?.min(1000))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::checks::in_sync::tests::test_partition;

    const MS: Time = 1_000_000;

    /// Builds an `InFlightTracker` from (client, record count, [submitted, sent, acknowledged])
    /// batches. All times are in ms.
    pub(crate) fn tracker_from_batches(
        batches: &[(u64, u64, [Time; 3])],
        duration: Time,
    ) -> InFlightTracker {
        let mut tracker = InFlightTracker::default();
        tracker.start_load_phase(0);
        let mut events = Vec::new();
        for (number, (client, count, [submitted_at, sent, acked])) in batches.iter().enumerate() {
            events.push((*sent, 1, number, *client, *count, *submitted_at));
            events.push((*acked, 0, number, *client, *count, *submitted_at));
        }
        events.sort_unstable();
        for (at, is_send, number, client, count, submitted_at) in
            events.into_iter().filter(|f| f.0 < duration)
        {
            let key = (test_partition(), client, number as u64);
            match is_send {
                1 => tracker.on_sent(at * MS, key, count, submitted_at * MS),
                _ => tracker.on_completed(at * MS, &key, true),
            }
        }
        tracker.end_load_phase(duration * MS);
        tracker
    }

    #[test]
    fn records_are_in_flight_from_submission() {
        // 10 records for 40 ms and 5 for 20 ms, over 100 ms: 5 on average.
        let tracker = tracker_from_batches(&[(1, 10, [10, 20, 50]), (1, 5, [30, 35, 50])], 100);
        assert_eq!(tracker.mean_in_flight_milli(0), Some((5_000, 5_000)));
        assert_eq!(tracker.records_acked, 15);
    }

    #[test]
    fn unanswered_batch_is_in_flight_but_has_no_latency() {
        let tracker = tracker_from_batches(&[(1, 10, [10, 20, 50]), (2, 10, [50, 60, 900])], 100);
        assert_eq!(tracker.mean_in_flight_milli(0), Some((9_000, 4_000)));
    }

    #[test]
    fn idle_fraction_is_time_without_pending_batch() {
        // Two clients: one waits from 20 to 50 ms, the other from 60 on.
        let one = tracker_from_batches(&[(1, 10, [10, 20, 50]), (2, 10, [50, 60, 900])], 100);
        assert_eq!(one.idle_permille(0), Some(650));
        let two = tracker_from_batches(&[(1, 10, [10, 20, 50]), (1, 10, [20, 30, 60])], 100);
        assert_eq!(two.idle_permille(0), None, "the client is not synchronous");
    }
}
