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
use seed::Time;
use seed::check::{Fact, View};

use crate::common::phase::{ends_load, starts_phase};

/// Identifies a batch: (partition, client, first record number).
type BatchKey = (PartitionId, u64, u64);

/// A batch in flight.
#[derive(Clone, Copy)]
struct Batch {
    count: u64,
    submitted_at: Time,
}

/// The number of batches that one client has in flight.
#[derive(Clone, Copy, Default)]
struct Client {
    batches: u64,
    /// The peak value of `batches`.
    max_batches: u64,
}

/// A quantity's current value and its integral over time.
#[derive(Clone, Copy, Default)]
struct Integral {
    current: u64,
    sum: u128,
}

/// The in-flight and completed records of all clients.
#[derive(Default)]
pub(crate) struct Flow {
    began: Option<Time>,
    ended: Option<Time>,
    /// The time up to which the integrals have been computed.
    updated_at: Time,
    in_flight: BTreeMap<BatchKey, Batch>,
    clients: BTreeMap<u64, Client>,
    records: Integral,
    /// The batches that have been sent and await a response.
    batches: Integral,
    /// The latency and record count of each acknowledged batch.
    pub(crate) acked: Vec<(Time, u64)>,
    pub(crate) records_acked: u64,
    pub(crate) records_failed: u64,
    /// The sum of the latencies of all completed records.
    total_latency: u128,
}

impl Flow {
    /// Updates the state from an event.
    pub(crate) fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) {
        match fact.get() {
            Some(RecordEvent::Sent { place, client, first, count, since_ns, .. }) => {
                let submitted_at = view.true_time(fact.host, *since_ns);
                self.on_sent(fact.at, (place.clone(), *client, *first), *count, submitted_at);
            }
            Some(RecordEvent::Told { place, client, first, .. }) => {
                self.on_completed(fact.at, &(place.clone(), *client, *first), true);
            }
            Some(RecordEvent::Failed { count, attempts: 0, .. }) if self.is_load_running() => {
                self.records_failed += count;
            }
            Some(RecordEvent::Failed { place, client, first, .. }) => {
                self.on_completed(fact.at, &(place.clone(), *client, *first), false);
            }
            Some(_) => {}
            None if starts_phase(fact, "load") => self.start_load(fact.at),
            None if ends_load(fact, view) => self.end_load(fact.at),
            None => {}
        }
    }

    pub(crate) fn start_load(&mut self, at: Time) {
        (self.began, self.updated_at) = (Some(at), at);
    }

    pub(crate) fn end_load(&mut self, at: Time) {
        self.advance(at);
        self.ended = self.ended.or(Some(at));
    }

    /// Whether the load phase is in progress.
    pub(crate) fn is_load_running(&self) -> bool {
        self.began.is_some() && self.ended.is_none()
    }

    /// Advances the integrals to time `at`.
    fn advance(&mut self, at: Time) {
        if self.is_load_running() {
            let elapsed = u128::from(at.saturating_sub(self.updated_at));
            for integral in [&mut self.records, &mut self.batches] {
                integral.sum += elapsed * u128::from(integral.current);
            }
            self.updated_at = at;
        }
    }

    pub(crate) fn on_sent(&mut self, at: Time, key: BatchKey, count: u64, submitted_at: Time) {
        self.advance(at);
        let client = self.clients.entry(key.1).or_default();
        client.batches += 1;
        client.max_batches = client.max_batches.max(client.batches);
        let submitted_at = submitted_at.clamp(self.began.unwrap_or(at).min(at), at);
        self.records.current += count;
        self.records.sum += u128::from(count) * u128::from(at - submitted_at);
        self.batches.current += 1;
        self.in_flight.insert(key, Batch { count, submitted_at });
    }

    pub(crate) fn on_completed(&mut self, at: Time, key: &BatchKey, acked: bool) {
        self.advance(at);
        let Some(batch) = self.in_flight.remove(key) else { return };
        if let Some(client) = self.clients.get_mut(&key.1) {
            client.batches -= 1;
        }
        self.records.current -= batch.count;
        self.batches.current -= 1;
        if !self.is_load_running() {
            return;
        }
        let latency = at - batch.submitted_at;
        self.total_latency += u128::from(latency) * u128::from(batch.count);
        if acked {
            self.acked.push((latency, batch.count));
            self.records_acked += batch.count;
        } else {
            self.records_failed += batch.count;
        }
    }

    /// Returns the duration of the load phase, or its duration so far if it is still running.
    pub(crate) fn load_duration(&self, now: Time) -> Time {
        self.began.map_or(0, |began| self.ended.unwrap_or(now) - began)
    }

    /// Whether no batch was ever sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Returns the mean number of records in flight, in thousandths, computed in two ways: from the
    /// integral, and as completion rate times latency.
    pub(crate) fn mean_in_flight(&self, now: Time) -> Option<(u64, u64)> {
        let duration = u128::from(self.load_duration(now));
        let mean =
            |sum: u128| (sum * 1000).checked_div(duration).and_then(|n| u64::try_from(n).ok());
        Some((mean(self.records.sum)?, mean(self.total_latency)?))
    }

    /// Returns the fraction of time, in thousandths, in which synchronous clients were not waiting
    /// for a response. Returns `None` if any client ever had more than one batch in flight.
    pub(crate) fn idle_fraction(&self, now: Time) -> Option<u64> {
        if self.clients.values().any(|client| client.max_batches > 1) {
            return None;
        }
        let total = u128::from(self.load_duration(now)) * self.clients.len() as u128;
        let waited = (self.batches.sum * 1000).checked_div(total)?;
        Some(1000 - u64::try_from(waited).ok()?.min(1000))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::broker::in_sync::tests::place;

    const MS: Time = 1_000_000;

    /// Builds a `Flow` from (client, record count, [submitted, sent, acknowledged]) batches. All
    /// times are in ms.
    pub(crate) fn flow(batches: &[(u64, u64, [Time; 3])], duration: Time) -> Flow {
        let mut flow = Flow::default();
        flow.start_load(0);
        let mut events = Vec::new();
        for (number, (client, count, [submitted_at, sent, acked])) in batches.iter().enumerate() {
            events.push((*sent, 1, number, *client, *count, *submitted_at));
            events.push((*acked, 0, number, *client, *count, *submitted_at));
        }
        events.sort_unstable();
        for (at, is_send, number, client, count, submitted_at) in
            events.into_iter().filter(|f| f.0 < duration)
        {
            let key = (place(), client, number as u64);
            match is_send {
                1 => flow.on_sent(at * MS, key, count, submitted_at * MS),
                _ => flow.on_completed(at * MS, &key, true),
            }
        }
        flow.end_load(duration * MS);
        flow
    }

    #[test]
    fn records_are_in_flight_from_submission() {
        // 10 records for 40 ms and 5 for 20 ms, over 100 ms: 5 on average.
        let flow = flow(&[(1, 10, [10, 20, 50]), (1, 5, [30, 35, 50])], 100);
        assert_eq!(flow.mean_in_flight(0), Some((5_000, 5_000)));
        assert_eq!(flow.records_acked, 15);
    }

    #[test]
    fn unanswered_batch_is_in_flight_but_has_no_latency() {
        let flow = flow(&[(1, 10, [10, 20, 50]), (2, 10, [50, 60, 900])], 100);
        assert_eq!(flow.mean_in_flight(0), Some((9_000, 4_000)));
    }

    #[test]
    fn idle_fraction_is_time_without_pending_batch() {
        // Two clients: one waits from 20 to 50 ms, the other from 60 on.
        let one = flow(&[(1, 10, [10, 20, 50]), (2, 10, [50, 60, 900])], 100);
        assert_eq!(one.idle_fraction(0), Some(650));
        let two = flow(&[(1, 10, [10, 20, 50]), (1, 10, [20, 30, 60])], 100);
        assert_eq!(two.idle_fraction(0), None, "the client is not synchronous");
    }
}
