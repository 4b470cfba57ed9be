//! Tracks records in flight, from when a client submits them to its producer until it learns their
//! outcome. The number in flight is integrated over the load phase, and the latencies of completed
//! records are summed. `littles_law` compares the two.
//!
//! Records are sent in batches, and a batch counts from the submission of its first record. A batch
//! that never gets a response is in flight until the load phase ends. Records that were never sent
//! are not in the integral; those that expired in the queue count as failed.

use std::collections::BTreeMap;

use broker::Place;
use broker::event::RecordEvent;
use seed::Time;
use seed::check::{Fact, View};

use crate::common::phase::{ends_load, enters};

/// Identifies a batch: (partition, client, first record number).
type Key = (Place, u64, u64);

/// A batch in flight.
#[derive(Clone, Copy)]
struct Batch {
    count: u64,
    since: Time,
}

/// The number of batches that one client has in flight.
#[derive(Clone, Copy, Default)]
struct Client {
    batches: u64,
    /// The peak value of `batches`.
    most: u64,
}

/// A quantity's current value and its integral over time.
#[derive(Clone, Copy, Default)]
struct Integral {
    now: u64,
    sum: u128,
}

/// The in-flight and completed records of all clients.
#[derive(Default)]
pub(crate) struct Flow {
    began: Option<Time>,
    ended: Option<Time>,
    /// The time up to which the integrals have been computed.
    last: Time,
    open: BTreeMap<Key, Batch>,
    clients: BTreeMap<u64, Client>,
    records: Integral,
    /// The batches that have been sent and await a response.
    batches: Integral,
    /// The latency and record count of each acknowledged batch.
    pub(crate) acked: Vec<(Time, u64)>,
    pub(crate) records_acked: u64,
    pub(crate) records_failed: u64,
    /// The sum of the latencies of all completed records.
    took: u128,
}

impl Flow {
    /// Updates the state from an event.
    pub(crate) fn notes(&mut self, fact: &Fact<'_>, view: &View<'_>) {
        match fact.get() {
            Some(RecordEvent::Sent { place, client, first, count, since_ns, .. }) => {
                let since = view.true_time(fact.host, *since_ns);
                self.sends(fact.at, (place.clone(), *client, *first), *count, since);
            }
            Some(RecordEvent::Told { place, client, first, .. }) => {
                self.ends(fact.at, &(place.clone(), *client, *first), true);
            }
            Some(RecordEvent::Failed { count, attempts: 0, .. }) if self.goes_on() => {
                self.records_failed += count;
            }
            Some(RecordEvent::Failed { place, client, first, .. }) => {
                self.ends(fact.at, &(place.clone(), *client, *first), false);
            }
            Some(_) => {}
            None if enters(fact, "load") => self.load_begins(fact.at),
            None if ends_load(fact, view) => self.load_ends(fact.at),
            None => {}
        }
    }

    pub(crate) fn load_begins(&mut self, at: Time) {
        (self.began, self.last) = (Some(at), at);
    }

    pub(crate) fn load_ends(&mut self, at: Time) {
        self.passes(at);
        self.ended = self.ended.or(Some(at));
    }

    /// Whether the load phase is in progress.
    pub(crate) fn goes_on(&self) -> bool {
        self.began.is_some() && self.ended.is_none()
    }

    /// Advances the integrals to time `at`.
    fn passes(&mut self, at: Time) {
        if self.goes_on() {
            let passed = u128::from(at.saturating_sub(self.last));
            for integral in [&mut self.records, &mut self.batches] {
                integral.sum += passed * u128::from(integral.now);
            }
            self.last = at;
        }
    }

    pub(crate) fn sends(&mut self, at: Time, key: Key, count: u64, since: Time) {
        self.passes(at);
        let client = self.clients.entry(key.1).or_default();
        client.batches += 1;
        client.most = client.most.max(client.batches);
        let since = since.clamp(self.began.unwrap_or(at).min(at), at);
        self.records.now += count;
        self.records.sum += u128::from(count) * u128::from(at - since);
        self.batches.now += 1;
        self.open.insert(key, Batch { count, since });
    }

    pub(crate) fn ends(&mut self, at: Time, key: &Key, acked: bool) {
        self.passes(at);
        let Some(batch) = self.open.remove(key) else { return };
        if let Some(client) = self.clients.get_mut(&key.1) {
            client.batches -= 1;
        }
        self.records.now -= batch.count;
        self.batches.now -= 1;
        if !self.goes_on() {
            return;
        }
        let took = at - batch.since;
        self.took += u128::from(took) * u128::from(batch.count);
        if acked {
            self.acked.push((took, batch.count));
            self.records_acked += batch.count;
        } else {
            self.records_failed += batch.count;
        }
    }

    /// Returns the duration of the load phase, or its duration so far if it is still running.
    pub(crate) fn lasted(&self, now: Time) -> Time {
        self.began.map_or(0, |began| self.ended.unwrap_or(now) - began)
    }

    /// Whether no batch was ever sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Returns the mean number of records in flight, in thousandths, computed in two ways: from the
    /// integral, and as completion rate times latency.
    pub(crate) fn on_their_way(&self, now: Time) -> Option<(u64, u64)> {
        let lasted = u128::from(self.lasted(now));
        let mean = |sum: u128| (sum * 1000).checked_div(lasted).and_then(|n| u64::try_from(n).ok());
        Some((mean(self.records.sum)?, mean(self.took)?))
    }

    /// Returns the fraction of time, in thousandths, in which synchronous clients were not waiting
    /// for a response. Returns `None` if any client ever had more than one batch in flight.
    pub(crate) fn idle(&self, now: Time) -> Option<u64> {
        if self.clients.values().any(|client| client.most > 1) {
            return None;
        }
        let all = u128::from(self.lasted(now)) * self.clients.len() as u128;
        let waited = (self.batches.sum * 1000).checked_div(all)?;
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
    pub(crate) fn flow(batches: &[(u64, u64, [Time; 3])], lasts: Time) -> Flow {
        let mut flow = Flow::default();
        flow.load_begins(0);
        let mut facts = Vec::new();
        for (number, (client, count, [since, sent, told])) in batches.iter().enumerate() {
            facts.push((*sent, 1, number, *client, *count, *since));
            facts.push((*told, 0, number, *client, *count, *since));
        }
        facts.sort_unstable();
        for (at, sends, number, client, count, since) in facts.into_iter().filter(|f| f.0 < lasts) {
            let key = (place(), client, number as u64);
            match sends {
                1 => flow.sends(at * MS, key, count, since * MS),
                _ => flow.ends(at * MS, &key, true),
            }
        }
        flow.load_ends(lasts * MS);
        flow
    }

    #[test]
    fn records_are_in_flight_from_submission() {
        // 10 records for 40 ms and 5 for 20 ms, over 100 ms: 5 on average.
        let flow = flow(&[(1, 10, [10, 20, 50]), (1, 5, [30, 35, 50])], 100);
        assert_eq!(flow.on_their_way(0), Some((5_000, 5_000)));
        assert_eq!(flow.records_acked, 15);
    }

    #[test]
    fn unanswered_batch_is_in_flight_but_has_no_latency() {
        let flow = flow(&[(1, 10, [10, 20, 50]), (2, 10, [50, 60, 900])], 100);
        assert_eq!(flow.on_their_way(0), Some((9_000, 4_000)));
    }

    #[test]
    fn idle_fraction_is_time_without_pending_batch() {
        // Two clients: one waits from 20 to 50 ms, the other from 60 on.
        let one = flow(&[(1, 10, [10, 20, 50]), (2, 10, [50, 60, 900])], 100);
        assert_eq!(one.idle(0), Some(650));
        let two = flow(&[(1, 10, [10, 20, 50]), (1, 10, [20, 30, 60])], 100);
        assert_eq!(two.idle(0), None, "the client is not synchronous");
    }
}
