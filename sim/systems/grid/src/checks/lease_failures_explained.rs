//! Checks that stalls account for the number of failed lease updates.
//!
//! The lease updater runs every 500 ms (or the interval in parentheses) and issues an update even
//! if the previous one has no response yet. All but the first then fail because their lease data is
//! outdated. The number of failures is therefore the sum of the whole intervals that each
//! successful update took: a 10 s stall causes 20 failures, whatever its cause. If leases expired
//! meanwhile, a second update may succeed during the first. That counts as one stall with one
//! failure fewer.
//!
//! On busy cores the updater runs up to 5% late, so there may be fewer failures. A stall is skipped
//! if one of its updates has an unknown outcome. It is also skipped if the metastorage changes
//! leader during it, or if it is a new leader's first stall, because the previous leader's updates
//! may or may not take effect meanwhile. Source: Apache Ignite 3, `LeaseUpdater`.

mod commits;

use generic_checks::common::entry::define_invariant;
use grid::META_GROUP_ID;
use grid::event::GridEvent;
use host::unit::{nanos, parse_duration, show_millis};
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, CheckView, Conclusion, Finding, Measure, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use self::commits::CommitLatencies;

/// The default interval between runs of the lease updater.
pub(crate) const DEFAULT_UPDATER_PERIOD_NS: u64 = 500_000_000;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "one lease update fails for every 500 ms (or the interval in parentheses) that a successful \
     update spent waiting for its response; measures lease_failures_at_commit, lease_commit_max",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let updater_period_ns =
        argument.map_or(Ok(DEFAULT_UPDATER_PERIOD_NS), |text| parse_duration(text).map(nanos))?;
    if updater_period_ns == 0 {
        return Err("the update interval must be greater than 0".into());
    }
    Ok(Box::new(LeaseFailuresExplained { updater_period_ns, ..LeaseFailuresExplained::default() }))
}

/// One lease update request.
#[derive(Clone, Copy, Debug)]
struct LeaseUpdate {
    host: usize,
    started_at: Time,
    /// When the response arrived or the update was known to have succeeded, whichever is later.
    ended_at: Time,
    /// The time until the node saw the updated leases, or `None` if the update failed.
    visibility_delay_ns: Option<u64>,
    /// Whether the outcome is unknown.
    is_outcome_unknown: bool,
}

#[derive(Default)]
struct LeaseFailuresExplained {
    updater_period_ns: u64,
    updates: Vec<LeaseUpdate>,
    /// The times at which the metastorage elected a leader.
    meta_leader_elected_at: Vec<Time>,
    commits: CommitLatencies,
}

/// Returns the interval from start to visibility of each successful update. Requests can be
/// reordered in the network, so that a later one succeeds. Its interval then starts with the
/// earliest request that was still pending.
fn successful_update_spans(updates: &[LeaseUpdate]) -> Vec<[Time; 2]> {
    let mut last_visible = 0;
    let mut intervals = Vec::new();
    for (n, update) in updates.iter().enumerate() {
        let Some(known_ns) = update.visibility_delay_ns else { continue };
        let since = updates[..n].iter().rev().take_while(|other| other.started_at >= last_visible);
        let pending = since.filter(|other| other.ended_at >= update.started_at).last();
        intervals.push([pending.unwrap_or(update).started_at, update.started_at + known_ns]);
        last_visible = last_visible.max(update.started_at + known_ns);
    }
    intervals
}

/// Merges overlapping intervals of successful updates into stalls. Returns each stall's duration
/// and number of successful updates.
fn merge_into_stalls(intervals: impl Iterator<Item = [Time; 2]>) -> Vec<(Time, u64)> {
    let mut stalls: Vec<([Time; 2], u64)> = Vec::new();
    for [from, to] in intervals {
        match stalls.last_mut() {
            Some((last, count)) if from < last[1] => {
                (last[1], *count) = (last[1].max(to), *count + 1);
            }
            _ => stalls.push(([from, to], 1)),
        }
    }
    stalls.into_iter().map(|([from, to], count)| (to - from, count)).collect()
}

impl LeaseFailuresExplained {
    fn record_update(&mut self, host: usize, from: Time, took_ns: u64, known_ns: Option<u64>) {
        let to = from + took_ns.max(known_ns.unwrap_or(0));
        self.updates.push(LeaseUpdate {
            host,
            started_at: from,
            ended_at: to,
            visibility_delay_ns: known_ns,
            is_outcome_unknown: false,
        });
    }

    /// Returns the updates of the stalls that can be checked, sorted by start time.
    fn checkable_updates(&self) -> Vec<LeaseUpdate> {
        let mut updates = self.updates.clone();
        updates.sort_by_key(|update| update.started_at);
        let mut end = 0;
        let mut start = 0;
        let mut checkable = Vec::new();
        while start < updates.len() {
            let before = end;
            let mut next = start;
            while updates.get(next).is_some_and(|update| next == start || update.started_at <= end)
            {
                end = end.max(updates[next].ended_at);
                next += 1;
            }
            let stall = &updates[start..next];
            let is_checkable =
                |update: &LeaseUpdate| !update.is_outcome_unknown && update.host == stall[0].host;
            let had_election =
                self.meta_leader_elected_at.iter().any(|at| (before..=end).contains(at));
            if !had_election && stall.iter().all(is_checkable) {
                checkable.extend_from_slice(stall);
            }
            start = next;
        }
        checkable
    }

    fn check_failure_count(&self) -> Result<(), Finding> {
        let updates = self.checkable_updates();
        let failed =
            updates.iter().filter(|update| update.visibility_delay_ns.is_none()).count() as u64;
        let stalls = merge_into_stalls(successful_update_spans(&updates).into_iter());
        let expected_failures = |interval: Time| -> u64 {
            stalls.iter().map(|(ns, count)| (ns / interval + 1).saturating_sub(*count)).sum()
        };
        let min = expected_failures(self.updater_period_ns + self.updater_period_ns / 20);
        let max = expected_failures(self.updater_period_ns);
        if (min..=max).contains(&failed) {
            return Ok(());
        }
        let text = format!(
            "{failed} lease updates failed, but stalls account for {min} to {max} failures; \
             the longest stall took {} ms",
            show_millis(stalls.iter().map(|stall| stall.0).max().unwrap_or_default())
        );
        Err(Finding::on_host(updates[0].host, text))
    }
}

impl Check for LeaseFailuresExplained {
    hears!(GridEvent, RaftEvent);
    compares!(|check| check.checkable_updates().len() as u64);
    violation_code!("unexplained_failures");

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(GridEvent::LeaseAsked { took_ns, known_ns }) = observed.get() {
            self.record_update(observed.host, observed.at - took_ns, *took_ns, *known_ns);
            if known_ns.is_some() {
                self.commits.record_update(observed.host, observed.at - took_ns);
            }
        } else if let Some(GridEvent::LeaseFailed) = observed.get() {
            // This event directly follows the `LeaseAsked` event of the same update.
            self.updates
                .iter_mut()
                .rfind(|update| update.host == observed.host)
                .expect("the update was recorded")
                .is_outcome_unknown = true;
        } else if let Some(RaftEvent::Leader { group: META_GROUP_ID, .. }) = observed.get() {
            self.meta_leader_elected_at.push(observed.at);
        } else if let Some(RaftEvent::Appended { group: META_GROUP_ID, last, .. }) = observed.get()
        {
            self.commits.record_append(observed.host, observed.at, *last);
        } else if let Some(RaftEvent::Committed { group: META_GROUP_ID, index, .. }) =
            observed.get()
        {
            self.commits.record_commit(observed.host, observed.at, *index);
        }
        Ok(())
    }

    fn measures(&self, _: &CheckView<'_>) -> Vec<Measure> {
        self.commits.metrics(self.updater_period_ns)
    }

    fn conclude(&mut self, _: &CheckView<'_>) -> Conclusion {
        self.check_failure_count().map_or_else(Conclusion::Violated, |()| Conclusion::Holds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Time = 1_000_000;

    fn empty_fixture() -> LeaseFailuresExplained {
        LeaseFailuresExplained {
            updater_period_ns: DEFAULT_UPDATER_PERIOD_NS,
            ..LeaseFailuresExplained::default()
        }
    }

    /// Builds a check from updates given as (start in ms, duration in ms, whether it succeeded).
    fn fixture_with_updates(updates: &[(u64, u64, bool)]) -> LeaseFailuresExplained {
        let mut check = empty_fixture();
        for (at, elapsed, succeeded) in updates {
            let elapsed = elapsed * MS;
            check.record_update(2, at * MS, elapsed, succeeded.then_some(elapsed));
        }
        check
    }

    #[test]
    fn each_half_second_of_stall_causes_one_failure() {
        let stall = [(0, 1_200, true), (500, 700, false), (1_000, 200, false), (9_000, 20, true)];
        assert!(fixture_with_updates(&stall).check_failure_count().is_ok());
        assert!(fixture_with_updates(&stall[1..]).check_failure_count().is_err());
        assert!(
            fixture_with_updates(&[(0, 1_200, true), (500, 700, false)])
                .check_failure_count()
                .is_err()
        );
        assert!(
            fixture_with_updates(&[(0, 20, true), (500, 20, false)]).check_failure_count().is_err()
        );
    }

    #[test]
    fn later_request_may_succeed_first() {
        let first = [(0, 1_200, true), (500, 900, false), (1_000, 5_200, false)];
        let then = [(5_000, 1_300, false), (5_500, 900, false), (6_000, 300, true)];
        assert!(fixture_with_updates(&[first, then].concat()).check_failure_count().is_ok());
        // This update fails before the successful one starts, so nothing explains it.
        let mut wrong = then;
        wrong[0].1 = 20;
        assert!(fixture_with_updates(&[first, wrong].concat()).check_failure_count().is_err());
    }

    #[test]
    fn overlapping_updates_form_one_stall() {
        let done = [[500 * MS, 4_800 * MS], [4_000 * MS, 4_800 * MS]];
        assert_eq!(merge_into_stalls(done.into_iter()), [(4_300 * MS, 2)]);
    }

    #[test]
    fn only_stalls_with_uncertain_outcome_are_skipped() {
        // One unexplained failure, followed by a stall with the expected failure.
        let updates = [(1_000, 20, false), (5_000, 700, true), (5_500, 200, false)];
        assert!(fixture_with_updates(&updates).check_failure_count().is_err());
        let mut unknown = fixture_with_updates(&updates);
        unknown.updates[0].is_outcome_unknown = true;
        assert!(unknown.check_failure_count().is_ok() && unknown.checkable_updates().len() == 2);
        let mut with_election = fixture_with_updates(&updates);
        with_election.meta_leader_elected_at.push(900 * MS);
        assert!(
            with_election.check_failure_count().is_ok()
                && with_election.checkable_updates().len() == 2
        );
        let mut wrong = fixture_with_updates(&[(1_000, 20, false), (5_000, 20, false)]);
        wrong.meta_leader_elected_at.push(900 * MS);
        assert!(wrong.check_failure_count().is_err());
    }
}
