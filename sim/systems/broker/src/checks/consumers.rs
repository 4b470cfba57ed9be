//! Tracks the running consumers, and since when they have been undisturbed: no member of their group
//! has started, stopped or stalled, and no session of a silent member remains to expire. Any delay
//! after that time is the brokers' fault.
//!
//! A member that stops around the time of a fault may stay in its group for longer: its LeaveGroup
//! may be lost, and a new coordinator gives it a new session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::PartitionId;
use broker::event::ConsumerEvent;
use record::event::KernelEvent;
use seed::Time;
use seed::check::{CheckView, ObservedEvent};

/// A consumer group, or a consumer without a group. Each reads every record once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subscriber {
    Group(Arc<str>),
    Standalone { host: usize },
}

impl Subscriber {
    pub(crate) fn name(&self, view: &CheckView<'_>) -> String {
        match self {
            Subscriber::Group(group) => format!("group {group}"),
            Subscriber::Standalone { host } => view.host_name(*host).to_string(),
        }
    }
}

/// The latest state of the consumer on one host.
pub(crate) struct ConsumerState {
    pub(crate) subscriber: Subscriber,
    pub(crate) partitions: Vec<PartitionId>,
    pub(crate) skips_backlog: bool,
    is_running: bool,
    /// The end of the last stall.
    stalled_until: Time,
    /// The time by which the coordinator must have noticed the last start, stop or stall.
    noticed_by: Time,
}

impl ConsumerState {
    fn is_active(&self, now: Time) -> bool {
        self.is_running && now >= self.stalled_until
    }

    /// The end of a stall disturbs the group a second time, because the member returns.
    fn disturbs_until(&self, now: Time) -> Time {
        if now >= self.stalled_until {
            self.noticed_by.max(self.stalled_until)
        } else {
            self.noticed_by
        }
    }
}

#[derive(Default)]
pub(crate) struct ConsumerTracker {
    by_host: BTreeMap<usize, ConsumerState>,
    /// When the first member on each host stopped, and its session timeout.
    first_stops: BTreeMap<usize, (Time, Time)>,
    /// When a fault last began or ended.
    last_fault_at: Option<Time>,
}

impl ConsumerTracker {
    pub(crate) fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if let Some(KernelEvent::Fault { .. } | KernelEvent::FaultOver { .. }) = observed.get() {
            self.last_fault_at = Some(observed.at);
        }
        if let Some(event) = observed.get() {
            self.record(observed.at, observed.host, event);
        }
    }

    fn record(&mut self, now: Time, host: usize, event: &ConsumerEvent) {
        match (event, self.by_host.get_mut(&host)) {
            (ConsumerEvent::Starts { group, partitions, skips_backlog, is_static }, previous) => {
                // A static member replaces its old session. A dynamic one leaves it to expire.
                let old_session_ends = previous.filter(|_| !is_static).map_or(0, |p| p.noticed_by);
                let subscriber = if group.is_empty() {
                    Subscriber::Standalone { host }
                } else {
                    Subscriber::Group(group.clone())
                };
                let consumer = ConsumerState {
                    subscriber,
                    partitions: partitions.clone(),
                    skips_backlog: *skips_backlog,
                    is_running: true,
                    stalled_until: 0,
                    noticed_by: old_session_ends.max(now),
                };
                self.by_host.insert(host, consumer);
            }
            (ConsumerEvent::Stops { session_ns, is_silent }, Some(consumer)) => {
                self.first_stops.entry(host).or_insert((now, *session_ns));
                let unnoticed_ns = if *is_silent { *session_ns } else { 0 };
                consumer.is_running = false;
                consumer.noticed_by = consumer.noticed_by.max(now + unnoticed_ns);
            }
            (ConsumerEvent::Stalls { stall_ns, session_ns }, Some(consumer)) => {
                consumer.stalled_until = now + stall_ns;
                consumer.noticed_by = consumer.noticed_by.max(now + stall_ns.min(session_ns));
            }
            _ => {}
        }
    }

    /// Returns the subscriber of the consumer on `host`, unless that consumer has stopped.
    pub(crate) fn subscriber_of(&self, host: usize) -> Option<&Subscriber> {
        let consumer = self.by_host.get(&host)?;
        consumer.is_running.then_some(&consumer.subscriber)
    }

    /// Returns every subscriber that has had a consumer.
    pub(crate) fn subscribers(&self) -> BTreeSet<Subscriber> {
        self.by_host.values().map(|consumer| consumer.subscriber.clone()).collect()
    }

    /// Returns the consumers of `subscriber` that are running and not stalled, with their hosts.
    pub(crate) fn active<'a>(
        &'a self,
        subscriber: &'a Subscriber,
        now: Time,
    ) -> impl Iterator<Item = (usize, &'a ConsumerState)> {
        let all = self.by_host.iter().map(|(host, consumer)| (*host, consumer));
        all.filter(move |(_, c)| c.subscriber == *subscriber && c.is_active(now))
    }

    /// Returns since when `subscriber` has been undisturbed, which may be in the future. Returns
    /// `None` if it has no active consumer.
    pub(crate) fn undisturbed_since(&self, subscriber: &Subscriber, now: Time) -> Option<Time> {
        self.active(subscriber, now).next()?;
        let consumers = self.by_host.iter().filter(|(_, c)| c.subscriber == *subscriber);
        consumers.map(|(host, c)| c.disturbs_until(now).max(self.lingers_until(*host))).max()
    }

    /// Returns until when faults may keep a stopped member of `host` in its group. That allows one
    /// session timeout for the coordinator to move, and one for the new session to expire.
    fn lingers_until(&self, host: usize) -> Time {
        match (self.first_stops.get(&host), self.last_fault_at) {
            (Some((stopped_at, session)), Some(fault_at)) if *stopped_at <= fault_at + session => {
                fault_at + 2 * session
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(is_static: bool) -> ConsumerEvent {
        let partitions = vec![PartitionId::new("t", 0)];
        ConsumerEvent::Starts { group: "g".into(), partitions, skips_backlog: false, is_static }
    }

    fn two_members() -> (ConsumerTracker, Subscriber) {
        let mut tracker = ConsumerTracker::default();
        tracker.record(1, 1, &starts(false));
        tracker.record(2, 2, &starts(false));
        (tracker, Subscriber::Group("g".into()))
    }

    #[test]
    fn stall_disturbs_until_the_session_expires_and_again_at_its_end() {
        let (mut tracker, group) = two_members();
        assert_eq!(tracker.undisturbed_since(&group, 5), Some(2));
        tracker.record(10, 1, &ConsumerEvent::Stalls { stall_ns: 90, session_ns: 30 });
        assert_eq!(tracker.undisturbed_since(&group, 99), Some(40));
        assert_eq!(tracker.active(&group, 99).count(), 1);
        assert_eq!(tracker.undisturbed_since(&group, 100), Some(100));
    }

    #[test]
    fn only_a_static_member_ends_its_old_session_by_returning() {
        for (is_static, expected) in [(false, 60), (true, 20)] {
            let (mut tracker, group) = two_members();
            tracker.record(10, 1, &ConsumerEvent::Stops { session_ns: 50, is_silent: true });
            tracker.record(20, 1, &starts(is_static));
            assert_eq!(tracker.undisturbed_since(&group, 30), Some(expected));
        }
    }

    #[test]
    fn leave_around_a_fault_may_be_lost() {
        for (fault_at, expected) in
            [(None, 100), (Some(20), 100), (Some(90), 190), (Some(300), 400)]
        {
            let (mut tracker, group) = two_members();
            tracker.record(100, 1, &ConsumerEvent::Stops { session_ns: 50, is_silent: false });
            tracker.last_fault_at = fault_at;
            assert_eq!(tracker.undisturbed_since(&group, 500), Some(expected));
        }
    }

    #[test]
    fn group_without_active_members_is_never_undisturbed() {
        let (mut tracker, group) = two_members();
        tracker.record(10, 1, &ConsumerEvent::Stops { session_ns: 50, is_silent: false });
        tracker.record(10, 2, &ConsumerEvent::Stalls { stall_ns: 90, session_ns: 30 });
        assert_eq!(tracker.undisturbed_since(&group, 70), None);
    }
}
