//! Metrics of the time without a valid lease, and of the reads served under leases.
//!
//! Leases are tracked in virtual time, as in `lease_exclusive`. Gaps count from the first lease to
//! the start of the heal phase. `lease_gap_total` is their sum and `lease_gap_max` the longest,
//! over all groups. `lease_reads` counts the reads served under a lease. A run without leases has
//! none of these metrics. `lease_gap_cut_off` is 1 if the heal phase starts during a gap, or before
//! any lease was extended after the last fault.
//!
//! A lease on a stopped clock does not expire, so it leaves no gap even if its holder serves nothing.
//!
//! An expiry moves in virtual time only when a fault changes a clock, so the frequent events can be
//! ignored.

use std::collections::BTreeMap;

use generic_checks::common::cut_off::{LAST_INSTANT_NS, UnresolvedFaults, cut_off_metric};
use generic_checks::common::entry::{define_metric_group, make_without_argument};
use generic_checks::common::metric;
use generic_checks::common::phase::starts_phase;
use generic_checks::elections::AbsenceTracker;
use raft_driver::event::RaftEvent;
use record::event::{KernelEvent, Phase};
use seed::Time;
use seed::check::{Check, CheckView, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::group::GRID_GROUP_ID_BASE;
use crate::checks::lease_exclusive::{LeaseTracker, ReportedLease, expiry_in_virtual_time};

pub const CHECK_DEFINITION: CheckDefinition = define_metric_group(
    "measures leases, if there are any: lease_gap_max and lease_gap_total (longest and total \
     time without a valid lease, from the first lease to the start of the heal phase), lease_reads \
     (reads served under a lease), lease_gap_cut_off (whether the heal phase interrupted a gap)",
    make_without_argument::<LeaseGapMetrics>,
);

/// The gaps of one group, starting from its first lease.
struct GroupGaps {
    tracker: AbsenceTracker,
    /// The latest expiry among the group's leases, as of the last event.
    expiry: Time,
}

impl GroupGaps {
    /// Returns the gaps at `now`, including one that has begun since the last event.
    fn at(&self, now: Time) -> AbsenceTracker {
        let mut tracker = self.tracker.clone();
        if self.expiry <= now {
            tracker.update(self.expiry, false);
        }
        tracker
    }

    fn set_expiry(&mut self, now: Time, expiry: Time) {
        self.tracker = self.at(now);
        self.tracker.update(now.min(expiry), expiry > now);
        self.expiry = expiry;
    }
}

#[derive(Default)]
struct LeaseGapMetrics {
    leases: LeaseTracker,
    gaps: BTreeMap<u32, GroupGaps>,
    lease_reads: u64,
    /// The longest and total gap, fixed at the start of the heal phase.
    longest_and_total_at_heal: Option<(Time, Time)>,
    /// The latest expiry of any lease so far.
    latest_expiry: Time,
    /// The faults since a lease was last extended.
    faults_since_extension: UnresolvedFaults,
    is_cut_off: bool,
}

impl LeaseGapMetrics {
    /// Returns the latest expiry among a group's leases, if it has any.
    fn last_expiry(
        leases: &LeaseTracker,
        group: u32,
        end: impl Fn(usize, &ReportedLease) -> Time,
    ) -> Option<Time> {
        leases.in_group(group).map(|(host, lease)| end(host, lease)).max()
    }

    /// Processes an event that may grant or end a lease, or change a clock.
    fn record(
        &mut self,
        now: Time,
        observed: &ObservedEvent<'_>,
        end: impl Fn(usize, &ReportedLease) -> Time,
    ) {
        for (group, gaps) in self.gaps.iter_mut().filter(|(_, gaps)| !gaps.tracker.is_open()) {
            gaps.set_expiry(now, Self::last_expiry(&self.leases, *group, &end).unwrap_or(now));
        }
        // The leases of the grid's partitions are measured by `grid_leases`.
        let Some(group) = self.leases.record(observed).filter(|group| *group < GRID_GROUP_ID_BASE)
        else {
            return;
        };
        let expiry = Self::last_expiry(&self.leases, group, end).unwrap_or(0);
        if expiry > self.latest_expiry {
            self.latest_expiry = expiry;
            self.faults_since_extension.on_success(now);
        }
        if let Some(gaps) = self.gaps.get_mut(&group) {
            gaps.set_expiry(now, expiry.max(now));
        } else if expiry > now {
            self.gaps.insert(group, GroupGaps { tracker: AbsenceTracker::default(), expiry });
        }
    }

    /// Returns the longest and total gap up to `now`.
    fn longest_and_total(&self, now: Time) -> (Time, Time) {
        let of_groups = self.gaps.values().map(|gaps| gaps.at(now).total_and_longest(now));
        of_groups.fold((0, 0), |(max, sum), (total, longest)| (max.max(longest), sum + total))
    }

    fn metrics(&self, now: Time) -> Vec<Measure> {
        if self.gaps.is_empty() {
            return Vec::new();
        }
        let (longest, total) =
            self.longest_and_total_at_heal.unwrap_or_else(|| self.longest_and_total(now));
        vec![
            metric::time("lease_gap_max", longest),
            metric::time("lease_gap_total", total),
            metric::count("lease_reads", self.lease_reads),
            cut_off_metric("lease_gap_cut_off", self.is_cut_off),
        ]
    }
}

impl Check for LeaseGapMetrics {
    hears!(KernelEvent, RaftEvent);
    ignores_raft!(entries);

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if let Some(RaftEvent::LeaseRead { reads, .. }) = observed.get() {
            self.lease_reads += *reads;
        }
        if self.longest_and_total_at_heal.is_some() {
            return Ok(());
        }
        let end = |host, lease: &ReportedLease| expiry_in_virtual_time(view, host, lease);
        self.faults_since_extension.observe(observed);
        self.record(observed.at, observed, end);
        if starts_phase(observed, Phase::Heal) {
            self.is_cut_off = self.faults_since_extension.remain_at(observed.at)
                || self
                    .gaps
                    .values()
                    .any(|gaps| gaps.tracker.open_for(observed.at) > LAST_INSTANT_NS);
            self.longest_and_total_at_heal = Some(self.longest_and_total(observed.at));
        }
        Ok(())
    }

    fn measures(&self, view: &CheckView<'_>) -> Vec<Measure> {
        self.metrics(view.now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the check on events, with host clocks that equal virtual time.
    fn run_check_on_events(events: &[(Time, usize, RaftEvent)]) -> LeaseGapMetrics {
        let mut check = LeaseGapMetrics::default();
        for (at, host, event) in events {
            let end = |_: usize, lease: &ReportedLease| lease.expiry_ns;
            check.record(*at, &ObservedEvent { at: *at, host: *host, boot: 1, event }, end);
        }
        check
    }

    fn lease_held_event(term: u64, until_ns: u64) -> RaftEvent {
        RaftEvent::LeaseHeld { group: 1, term, until_ns }
    }

    #[test]
    fn gaps_start_at_lease_expiry_in_true_time() {
        let check = run_check_on_events(&[
            (10, 0, lease_held_event(1, 50)),
            (40, 0, lease_held_event(1, 90)),
            (120, 2, lease_held_event(2, 160)),
            (130, 2, RaftEvent::LeaseEnded { group: 1, term: 2 }),
            (140, 1, lease_held_event(3, 200)),
        ]);
        assert_eq!(check.longest_and_total(190), (30, 30 + 10));
        let values: Vec<u64> = check.metrics(190).iter().map(|m| m.value).collect();
        assert_eq!(values, [30, 40, 0, 0]);
    }

    #[test]
    fn lease_ends_with_its_process() {
        let mut check = run_check_on_events(&[(10, 0, lease_held_event(1, 500))]);
        let event = KernelEvent::Crashed { tasks: 1 };
        check.record(60, &ObservedEvent { at: 60, host: 0, boot: 1, event: &event }, |_, _| 60);
        assert_eq!(check.longest_and_total(100), (40, 40));
    }

    #[test]
    fn change_of_a_clock_moves_only_an_expiry_that_lies_ahead() {
        let gap_with_change_at = |at| {
            let mut check = run_check_on_events(&[(10, 0, lease_held_event(1, 50))]);
            let event = &KernelEvent::FaultOver { kind: "clock_drift" };
            check.record(at, &ObservedEvent { at, host: 0, boot: 1, event }, |_, _| 70);
            check.longest_and_total(100).0
        };
        assert_eq!([40, 70].map(gap_with_change_at), [30, 50]);
    }

    #[test]
    fn no_gap_or_metric_before_first_lease() {
        let check = run_check_on_events(&[(10, 0, RaftEvent::Candidate { group: 1, term: 1 })]);
        assert!(check.metrics(99).is_empty());
        assert_eq!(
            run_check_on_events(&[(50, 0, lease_held_event(1, 90))]).longest_and_total(80),
            (0, 0)
        );
    }

    #[test]
    fn description_lists_every_metric() {
        let check = run_check_on_events(&[(50, 0, lease_held_event(1, 90))]);
        assert!(check.metrics(60).iter().all(|m| CHECK_DEFINITION.about.contains(m.name)));
    }
}
