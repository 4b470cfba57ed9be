//! In the steady state, every consumer and every consumer group processes each record within the
//! time in parentheses after its leader appended it. This detects a partition without an owner, a
//! rebalance that waits for a timeout, a stuck high watermark, and a consumer that never catches up.
//!
//! A record is exempt if its consumers are disturbed (see `consumers`) before they process it, and
//! its time restarts whenever they gain on the producers while they process exempt records. The time
//! must cover a rebalance, which takes a few heartbeats and fetches, and the consumers' `work`.

use std::collections::{BTreeMap, VecDeque};

use broker::PartitionId;
use broker::event::{BrokerEvent, ConsumerEvent, GroupEvent, RecordEvent};
use generic_checks::common::entry::define_liveness_check;
use generic_checks::common::statistics::quantile_metrics;
use generic_checks::common::steady_state::{DelayLimit, EvidenceTexts, SteadyState};
use record::event::KernelEvent;
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckSettings, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::consumers::{ConsumerTracker, Subscriber};

const NAME: &str = "consumers_keep_up";
const EVIDENCE_TEXTS: EvidenceTexts = EvidenceTexts {
    check: NAME,
    items: "batches consumed in time",
    why_none: "no record was both written and read in the steady state; producers and consumers \
               must run until then, and the sessions of members that stopped must have expired",
};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "in the steady state, every consumer and consumer group processes each record \
     within the time in parentheses, unless a member starts, stops or stalls meanwhile, or it is \
     still gaining on an older backlog; measures consumer_lag_p50, consumer_lag_p99",
    |argument| {
        let limit = DelayLimit::parse(NAME, argument)?;
        Ok(Box::new(ConsumersKeepUp { limit, ..Default::default() }))
    },
);

/// What one subscriber still has to process of one partition.
#[derive(Default)]
struct Backlog {
    /// The offset after the last processed record, or `None` before the first.
    position: Option<i64>,
    /// The append time and last offset of each unprocessed batch, oldest first.
    batches: VecDeque<(Time, i64)>,
    /// The smallest lag, in records, since a batch was last removed.
    min_lag: Option<i64>,
    /// When the lag last reached a new minimum while records older than `batches` were processed.
    catching_up_at: Time,
}

impl Backlog {
    /// Moves the position to `end`, and returns the number of batches that this completes.
    fn advance(&mut self, now: Time, end: i64) -> usize {
        self.position = Some(end);
        let count = self.remove_before(end);
        let lag = self.batches.back().map(|(_, last)| last + 1 - end).filter(|_| count == 0);
        if lag.is_none_or(|lag| self.min_lag.is_none_or(|min_lag| lag < min_lag)) {
            self.min_lag = lag;
            if lag.is_some() {
                self.catching_up_at = now;
            }
        }
        count
    }

    /// Removes the batches that end before `offset`, and returns their number.
    fn remove_before(&mut self, offset: i64) -> usize {
        let count = self.batches.partition_point(|(_, last)| *last < offset);
        self.batches.drain(..count).count()
    }
}

#[derive(Default)]
struct ConsumersKeepUp {
    limit: DelayLimit,
    steady_state: SteadyState,
    consumers: ConsumerTracker,
    backlogs: BTreeMap<(Subscriber, PartitionId), Backlog>,
    checked_count: u64,
    /// The time from the append of each batch until it was processed.
    lags_ns: Vec<Time>,
}

impl ConsumersKeepUp {
    fn on_append(&mut self, now: Time, partition_id: &PartitionId, last: i64) {
        for subscriber in self.consumers.subscribers() {
            let mut active = self.consumers.active(&subscriber, now);
            let reader = active.find(|(_, consumer)| consumer.partitions.contains(partition_id));
            let Some((_, consumer)) = reader else { continue };
            let key = (subscriber.clone(), partition_id.clone());
            let backlog = self.backlogs.entry(key).or_default();
            if backlog.position.is_some() || !consumer.skips_backlog {
                backlog.batches.push_back((now, last));
            }
        }
    }

    fn on_processed(
        &mut self,
        now: Time,
        subscriber: Subscriber,
        partition_id: &PartitionId,
        end: i64,
    ) {
        let backlog = self.backlogs.entry((subscriber, partition_id.clone())).or_default();
        let processed = backlog.batches.iter().take_while(|(_, last)| *last < end);
        self.lags_ns.extend(processed.map(|(appended_at, _)| now - appended_at));
        self.checked_count += backlog.advance(now, end) as u64;
    }

    fn on_deleted(&mut self, partition_id: &PartitionId, start: i64) {
        for ((_, known), backlog) in &mut self.backlogs {
            if known == partition_id {
                backlog.remove_before(start);
            }
        }
    }

    fn report_overdue_batches(&mut self, view: &CheckView<'_>) {
        let now = view.now();
        for ((subscriber, partition_id), backlog) in &mut self.backlogs {
            if backlog.batches.front().is_none_or(|(at, _)| !self.limit.is_exceeded(*at, now)) {
                continue;
            }
            let since = self.consumers.undisturbed_since(subscriber, now).unwrap_or(Time::MAX);
            if backlog.batches.front().is_some_and(|(at, _)| *at < since) {
                backlog.batches.retain(|(at, _)| *at >= since);
                backlog.min_lag = None;
            }
            let Some((at, last)) = backlog.batches.front() else { continue };
            if self.limit.is_exceeded(backlog.catching_up_at.max(*at), now) {
                let progress =
                    backlog.position.map_or("it has processed no record".into(), |end| {
                        format!("its position is {end}")
                    });
                let name = subscriber.name(view);
                let limit = self.limit;
                let text = format!(
                    "{name} did not process offset {last} of {partition_id} within {limit}; \
                     {progress}"
                );
                self.steady_state.report(view, None, "lagging", text);
            }
        }
    }
}

impl Check for ConsumersKeepUp {
    hears!(KernelEvent, BrokerEvent, ConsumerEvent, GroupEvent, RecordEvent);
    compares!(|check| check.checked_count);
    violation_code!(steady_state or "lagging");
    holds_in_steady_state!();

    fn configure(&mut self, settings: &CheckSettings) -> Result<(), Invalid> {
        self.steady_state.configure(settings)?;
        self.limit.check_fits(NAME, settings)
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let is_steady = self.steady_state.started_at(view).is_some();
        if is_steady {
            self.report_overdue_batches(view);
        }
        self.consumers.observe(observed);
        match observed.get() {
            Some(BrokerEvent::Appended { place, last, leads: true, .. }) if is_steady => {
                self.on_append(observed.at, place, *last)
            }
            Some(BrokerEvent::LogStarts { place, start }) => self.on_deleted(place, *start),
            Some(BrokerEvent::Deleted { place, .. }) => self.on_deleted(place, i64::MAX),
            _ => {}
        }
        if let Some(GroupEvent::Consumed { place, group, end, .. }) = observed.get() {
            self.on_processed(observed.at, Subscriber::Group(group.clone()), place, *end);
        }
        if let Some(RecordEvent::Read { place, offset, count, .. }) = observed.get()
            && let Some(subscriber @ Subscriber::Standalone { .. }) =
                self.consumers.subscriber_of(observed.host)
        {
            self.on_processed(observed.at, subscriber.clone(), place, offset + *count as i64);
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        quantile_metrics(&self.lags_ns, &[("consumer_lag_p50", 500), ("consumer_lag_p99", 990)])
    }

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        self.steady_state.evidence(view, EVIDENCE_TEXTS, self.checked_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts 1,000 records behind a producer that appends 10 in each of 20 steps, and returns the
    /// last step in which the consumer was catching up.
    fn last_step_catching_up(records_per_step: i64) -> Time {
        let mut backlog = Backlog::default();
        for step in 1..=20 {
            backlog.batches.push_back((step as Time, 1_000 + 10 * step));
            backlog.advance(step as Time, records_per_step * step);
        }
        backlog.catching_up_at
    }

    #[test]
    fn only_a_consumer_that_gains_on_the_producer_is_catching_up() {
        assert_eq!(last_step_catching_up(20), 20);
        assert_eq!(last_step_catching_up(5), 1);
    }
}
