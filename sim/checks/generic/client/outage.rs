//! `no_ack_max` is the longest outage as users see it: the longest time in which writes were
//! requested and none was acknowledged. It runs from the first request after the previous
//! acknowledgement, through failures and the pauses after them, to the next acknowledgement. If
//! there is none, it runs to the end of the load phase, or to the last failure if no client tried
//! again. Time without any demand does not count. A record counts as requested from the moment it
//! is submitted to its producer, and `blocked_writers` adds the writes that a client could not get to.
//!
//! The short form does not say when a write began, so the outage lies between two bounds. The lower one
//! counts printed failures, failed commands and waits for a reply. The upper one takes every request of a
//! client that writes for a write. The metric is the upper bound, so that `<=` cannot hold wrongly. It
//! is absent if the bounds are far apart.

use std::collections::{BTreeMap, BTreeSet};

use seed::Time;
use seed::service::ObservedAttempt;

use crate::common::cut_off::FinishedWaits;

/// The bounds may differ by this much, or by half of the upper one if that is more.
const UNCERTAINTY_NS_MAX: Time = 1_000_000_000;

/// Tracks the longest period in which writes were requested and none was acknowledged.
#[derive(Default)]
pub(super) struct WriteOutageTracker {
    /// The number of writes in flight.
    writes_in_flight: u64,
    /// Records in producers' queues, which are not yet part of a write.
    queued_records: u64,
    /// The start of the current outage. A failed write does not end an outage.
    current_started_at: Option<Time>,
    /// The time at which the last write completed, with any outcome.
    last_completed_at: Time,
    last_acknowledged_at: Time,
    longest: Option<Time>,
    pub(super) finished: FinishedWaits,
    short_form: ShortFormWrites,
}

#[derive(Default)]
struct ShortFormWrites {
    /// The hosts that have printed one.
    writers: BTreeSet<usize>,
    /// For other hosts, the span of their attempts. It counts once they print a write.
    early_attempts: BTreeMap<usize, ObservedAttempt>,
    /// The start and end of each gap between acknowledgements that is longer than all later ones.
    gaps: Vec<(Time, Time)>,
    /// The first request of a writer since the last acknowledgement.
    requested_since: Option<Time>,
    upper_bound: Time,
}

impl WriteOutageTracker {
    fn has_pending_writes(&self) -> bool {
        self.writes_in_flight > 0 || self.queued_records > 0
    }

    pub(super) fn on_records_queued(&mut self, at: Time, records: u64) {
        self.queued_records += records;
        self.current_started_at.get_or_insert(at);
    }

    pub(super) fn on_records_dequeued(&mut self, records: u64) {
        self.queued_records = self.queued_records.saturating_sub(records);
    }

    pub(super) fn on_invoke(&mut self, at: Time) {
        self.writes_in_flight += 1;
        self.current_started_at.get_or_insert(at);
    }

    pub(super) fn on_return(&mut self, at: Time, acknowledged: bool) {
        self.writes_in_flight = self.writes_in_flight.saturating_sub(1);
        self.last_completed_at = at;
        if acknowledged {
            self.longest = self.longest_until(at);
            self.finished.record(self.current_started_at.unwrap_or(at), at);
            self.current_started_at = self.has_pending_writes().then_some(at);
            let since = std::mem::replace(&mut self.last_acknowledged_at, at);
            let ShortFormWrites { gaps, requested_since, upper_bound, .. } = &mut self.short_form;
            if let Some(requested_at) = requested_since.take() {
                *upper_bound = (at - requested_at).max(*upper_bound);
            }
            while gaps.pop_if(|(start, end)| *end - *start <= at - since).is_some() {}
            gaps.push((since, at));
        }
    }

    /// Records the attempt behind a write in the short form. Call it before `on_return`.
    pub(super) fn on_write_attempt(&mut self, host: usize, attempt: ObservedAttempt) {
        self.short_form.writers.insert(host);
        if let Some(early) = self.short_form.early_attempts.remove(&host) {
            self.on_other_attempt(host, early);
        }
        self.raise_upper_bound(attempt);
        self.raise_lower_bound(attempt);
    }

    /// Records the attempt behind another operation, or behind none.
    pub(super) fn on_other_attempt(&mut self, host: usize, attempt: ObservedAttempt) {
        if !self.short_form.writers.contains(&host) {
            let early = self.short_form.early_attempts.entry(host).or_insert(attempt);
            early.ended_ns = attempt.ended_ns;
            early.waited_ns = early.ended_ns - early.began_ns;
            early.has_failed_silently &= attempt.has_failed_silently;
            return;
        }
        self.raise_upper_bound(attempt);
        if attempt.has_failed_silently {
            self.raise_lower_bound(attempt);
        }
    }

    /// Records that a fault kills a client, which may have been waiting.
    pub(super) fn on_killed(&mut self, host: usize, at: Time) {
        if self.short_form.writers.contains(&host) {
            let began_ns = self.last_acknowledged_at;
            let attempt = ObservedAttempt {
                began_ns,
                ended_ns: at,
                waited_ns: 0,
                has_failed_silently: false,
            };
            self.raise_upper_bound(attempt);
        }
    }

    /// The longest part of a past period without an acknowledgement for any client.
    pub(super) fn longest_gap(&self, began_ns: Time, ended_ns: Time) -> Time {
        let gaps = &self.short_form.gaps;
        // The gaps get shorter, so only the first can lose to a later one, by beginning too early.
        let later_gaps = gaps[gaps.partition_point(|(_, end)| *end <= began_ns)..].iter().take(2);
        let overlap =
            |(start, end): &(Time, Time)| ended_ns.min(*end).saturating_sub(began_ns.max(*start));
        later_gaps.map(overlap).fold(overlap(&(self.last_acknowledged_at, ended_ns)), Time::max)
    }

    fn raise_lower_bound(&mut self, ObservedAttempt { ended_ns, waited_ns, .. }: ObservedAttempt) {
        let began_ns = ended_ns - waited_ns;
        self.longest = self.longest.max(Some(self.longest_gap(began_ns, ended_ns)));
        if ended_ns >= self.last_acknowledged_at {
            let since = began_ns.max(self.last_acknowledged_at);
            self.current_started_at = Some(self.current_started_at.unwrap_or(since).min(since));
            self.last_completed_at = self.last_completed_at.max(ended_ns);
        }
    }

    fn raise_upper_bound(&mut self, ObservedAttempt { began_ns, ended_ns, .. }: ObservedAttempt) {
        let mut outage_ns = self.longest_gap(began_ns, ended_ns);
        if ended_ns >= self.last_acknowledged_at {
            let since = began_ns.max(self.last_acknowledged_at);
            let since = self.short_form.requested_since.unwrap_or(since).min(since);
            self.short_form.requested_since = Some(since);
            outage_ns = outage_ns.max(ended_ns - since);
        }
        self.short_form.upper_bound = self.short_form.upper_bound.max(outage_ns);
    }

    /// Returns the longest outage up to time `at`, including the current one, or `None` if no write
    /// was requested.
    pub(super) fn longest_until(&self, at: Time) -> Option<Time> {
        self.longest.max(self.current_until(at))
    }

    /// Returns `no_ack_max` for a load that ends at time `at`, given an outage that is known otherwise.
    pub(super) fn longest_if_known(&self, at: Time, known_ns: Time) -> Option<Time> {
        let lower = self.longest_until(at)?.max(known_ns);
        let upper = lower.max(self.short_form.upper_bound);
        // Zero means that the writes reached no other host, so that nothing was measured.
        let is_measured = upper > 0 || self.short_form.writers.is_empty();
        (is_measured && upper - lower <= UNCERTAINTY_NS_MAX.max(upper / 2)).then_some(upper)
    }

    /// Returns the length of the current outage at time `at`, if there is one.
    pub(super) fn current_until(&self, at: Time) -> Option<Time> {
        let at = if self.has_pending_writes() { at } else { self.last_completed_at };
        self.current_started_at.map(|since| at.saturating_sub(since))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Time = 1_000_000_000;

    fn acknowledge(outage: &mut WriteOutageTracker, attempt: ObservedAttempt) {
        outage.on_invoke(attempt.ended_ns);
        outage.on_write_attempt(0, attempt);
        outage.on_return(attempt.ended_ns, true);
    }

    fn waiting(began_ns: Time, ended_ns: Time) -> ObservedAttempt {
        let waited_ns = ended_ns - began_ns;
        ObservedAttempt { began_ns, ended_ns, waited_ns, has_failed_silently: false }
    }

    fn failing(began_ns: Time, ended_ns: Time) -> ObservedAttempt {
        ObservedAttempt { has_failed_silently: true, ..waiting(began_ns, ended_ns) }
    }

    #[test]
    fn queued_records_count_as_pending_writes() {
        let mut outage = WriteOutageTracker::default();
        outage.on_records_queued(100, 5);
        outage.on_records_dequeued(2);
        outage.on_invoke(110);
        outage.on_return(120, true);
        assert_eq!(outage.longest_until(1_000), Some(880), "three records are still queued");
        outage.on_records_dequeued(3);
        outage.on_invoke(500);
        outage.on_return(510, true);
        assert_eq!(outage.longest_until(1_000), Some(390));
    }

    #[test]
    fn long_attempt_without_a_wait_makes_the_outage_unknown() {
        let mut outage = WriteOutageTracker::default();
        acknowledge(&mut outage, ObservedAttempt { waited_ns: 5, ..waiting(0, 2 * SECOND) });
        assert_eq!(outage.longest_if_known(2 * SECOND, 0), None);
        acknowledge(&mut outage, waiting(3 * SECOND, 8 * SECOND));
        assert_eq!(outage.longest_if_known(8 * SECOND, 0), Some(5 * SECOND));
    }

    #[test]
    fn read_or_crash_cannot_hide_a_write_that_waited() {
        let hide: [fn(&mut WriteOutageTracker); 2] = [
            |outage| outage.on_other_attempt(0, waiting(20, 3 * SECOND)),
            |outage| outage.on_killed(0, SECOND),
        ];
        for hide in hide {
            let mut outage = WriteOutageTracker::default();
            acknowledge(&mut outage, waiting(0, 10));
            hide(&mut outage);
            acknowledge(&mut outage, waiting(3 * SECOND, 3 * SECOND + 10));
            assert_eq!(outage.longest_if_known(4 * SECOND, 0), None);
        }
    }

    #[test]
    fn failed_commands_count_only_for_a_client_that_writes() {
        let mut outage = WriteOutageTracker::default();
        outage.on_other_attempt(1, failing(0, 9 * SECOND));
        outage.on_other_attempt(0, failing(6 * SECOND, 7 * SECOND));
        assert_eq!(outage.longest_if_known(9 * SECOND, 0), None);
        acknowledge(&mut outage, waiting(9 * SECOND, 10 * SECOND));
        assert_eq!(outage.longest_if_known(10 * SECOND, 0), Some(4 * SECOND));
        outage.on_other_attempt(0, failing(20 * SECOND, 30 * SECOND));
        assert_eq!(outage.longest_if_known(30 * SECOND, 0), Some(10 * SECOND));
    }

    proptest! {
        #[test]
        fn attempts_give_the_same_outage_as_invocations(
            writes in prop::collection::vec((1..200u64, 1..500u64), 1..30),
        ) {
            let mut ended_ns = 500;
            let mut short = WriteOutageTracker::default();
            let mut events = Vec::new();
            for (pause, latency) in writes {
                ended_ns += pause;
                acknowledge(&mut short, waiting(ended_ns - latency, ended_ns));
                events.extend([(ended_ns - latency, false), (ended_ns, true)]);
            }
            events.sort_unstable();
            let mut long = WriteOutageTracker::default();
            for (at, is_return) in events {
                if is_return { long.on_return(at, true) } else { long.on_invoke(at) }
            }
            prop_assert_eq!(short.longest_if_known(ended_ns, 0), long.longest_if_known(ended_ns, 0));
        }
    }
}
