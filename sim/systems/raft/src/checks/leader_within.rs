//! Checks that a leader is elected within the time in parentheses after all faults are healed. A
//! leader counts only if it can make progress: it is running, is not paused, is in the highest term
//! and can reach a majority.
//!
//! If there is no leader, the violation gives each node's state. A leader that was elected too late
//! leaves the property unmet for the rest of the run, so that the verdict is a liveness failure.
//! Source: the healed phase of TigerBeetle's VOPR; FoundationDB's quiescence.

use std::time::Duration;

use generic_checks::common::entry::{define_liveness_check, parse_positive_argument};
use generic_checks::common::phase::starts_phase;
use host::unit::{nanos, parse_duration, show_duration, show_millis};
use raft_driver::event::RaftEvent;
use record::event::{KernelEvent, Phase};
use seed::Time;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::elections::{GroupLeadership, LeadershipTracker};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, there is a leader within the time in parentheses",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let within =
        parse_positive_argument(argument, "duration", "leader_within(5s)", parse_duration)?;
    Ok(Box::new(LeaderWithin {
        reports_leaders: false,
        leadership: LeadershipTracker::default(),
        wait_tracker: TimeToLeader::new(within),
    }))
}

/// Tracks the time from the heal until there is a leader.
struct TimeToLeader {
    time_limit: Time,
    healed_at: Option<Time>,
    leader_found_at: Option<Time>,
}

impl TimeToLeader {
    fn new(within: Duration) -> TimeToLeader {
        TimeToLeader { time_limit: nanos(within), healed_at: None, leader_found_at: None }
    }

    fn update(&mut self, at: Time, has_leader: bool) {
        if self.healed_at.is_some() && has_leader {
            self.leader_found_at.get_or_insert(at);
        }
    }

    /// Returns a hint to raise `settle` if the wait ends at `now`, before the deadline. Otherwise
    /// returns an empty string.
    fn raise_settle_hint(&self, now: Time) -> String {
        if self.healed_at.is_none_or(|healed| now - healed >= self.time_limit) {
            return String::new();
        }
        let within = show_duration(Duration::from_nanos(self.time_limit));
        format!("; `settle` ended the wait before {within} had passed, so raise it")
    }

    /// Returns the violation text if a leader was elected after the deadline.
    fn late_election_message(&self) -> Option<String> {
        let elapsed = self.leader_found_at?.saturating_sub(self.healed_at?);
        let within = show_duration(Duration::from_nanos(self.time_limit));
        (elapsed > self.time_limit).then(|| {
            format!("no leader within {within}; the election took {} ms", show_millis(elapsed))
        })
    }
}

struct LeaderWithin {
    leadership: LeadershipTracker,
    wait_tracker: TimeToLeader,
    /// Whether the nodes are known to report their leader. A program may have the wrong pattern.
    reports_leaders: bool,
}

/// Describes a node's role and term.
fn describe_role_and_term(group: Option<&GroupLeadership>, host: usize) -> String {
    match group.and_then(|g| g.roles_by_host.get(&host)) {
        Some(state) => format!("{} term {}", state.role, state.term),
        None => "has not reported a role".into(),
    }
}

impl LeaderWithin {
    fn no_leader_message(&self, view: &CheckView<'_>) -> String {
        let group = self.leadership.groups.values().next();
        let describe_node = |host: usize| {
            let what = if !view.is_live(host) {
                "down".to_string()
            } else if view.is_paused(host) {
                "paused".to_string()
            } else {
                describe_role_and_term(group, host)
            };
            format!("{} {what}", view.host_name(host))
        };
        let nodes: Vec<String> = (0..view.node_count()).map(describe_node).collect();
        let hint = if self.reports_leaders {
            self.wait_tracker.raise_settle_hint(view.now())
        } else {
            "; none was ever seen, so for a program check that `leader_when` matches its output"
                .into()
        };
        format!("no leader; {}{hint}", nodes.join(", "))
    }
}

impl Check for LeaderWithin {
    hears!(KernelEvent, RaftEvent, events::RoleEvent);
    ignores_raft!(entries);
    compares!(|check| u64::from(check.reports_leaders && check.wait_tracker.healed_at.is_some()));
    violation_code!(|check| if check.wait_tracker.late_election_message().is_some() {
        "late_leader"
    } else {
        "no_leader"
    });

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if starts_phase(observed, Phase::Heal) {
            self.wait_tracker.healed_at = Some(observed.at);
        }
        self.reports_leaders |= observed.get::<RaftEvent>().is_some()
            || matches!(observed.get(), Some(events::RoleEvent::Leader { .. }));
        let is_relevant = self.leadership.record(observed).is_some();
        if is_relevant
            && self.wait_tracker.healed_at.is_some()
            && self.wait_tracker.leader_found_at.is_none()
        {
            self.wait_tracker.update(observed.at, self.leadership.all_groups_have_leader(view));
        }
        Ok(())
    }

    awaits!(|check, view| match check.wait_tracker.late_election_message() {
        Some(text) => Some(Finding { hosts: Vec::new(), text }),
        None if check.leadership.all_groups_have_leader(view) => None,
        None => {
            let hosts = (0..view.node_count()).collect();
            Some(Finding { hosts, text: check.no_leader_message(view) })
        }
    });

    /// The cluster has recovered even if its leader was elected too late.
    fn is_back(&self, view: &CheckView<'_>) -> Option<bool> {
        Some(self.leadership.all_groups_have_leader(view))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_must_be_a_positive_duration_with_unit() {
        assert!(make_check(Some("5s")).is_ok());
        assert!(make_check(None).err().expect("refused").contains("leader_within(5s)"));
        assert!(make_check(Some("5")).err().expect("refused").contains("no unit"));
        assert!(make_check(Some("0s")).is_err());
    }

    #[test]
    fn leader_elected_in_time_passes() {
        let mut wait = TimeToLeader::new(Duration::from_nanos(100));
        wait.update(5, true);
        assert_eq!(wait.leader_found_at, None, "a leader before the heal is ignored");
        wait.healed_at = Some(1000);
        wait.update(1050, false);
        wait.update(1100, true);
        wait.update(5000, true);
        assert_eq!((wait.leader_found_at, wait.late_election_message()), (Some(1100), None));
    }

    #[test]
    fn leader_elected_too_late_fails() {
        let mut wait = TimeToLeader::new(Duration::from_millis(1));
        wait.healed_at = Some(0);
        wait.update(7_200_000, true);
        assert_eq!(
            wait.late_election_message().expect("late"),
            "no leader within 1ms; the election took 7.200 ms"
        );
    }

    #[test]
    fn node_without_events_has_no_role() {
        assert_eq!(describe_role_and_term(None, 0), "has not reported a role");
    }

    #[test]
    fn wait_that_ends_before_deadline_suggests_raising_settle() {
        let wait =
            TimeToLeader { healed_at: Some(1000), ..TimeToLeader::new(Duration::from_nanos(100)) };
        assert!(wait.raise_settle_hint(1099).contains("`settle`"));
        assert_eq!(wait.raise_settle_hint(1100), "");
    }
}
