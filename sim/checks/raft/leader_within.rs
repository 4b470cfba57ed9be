//! Checks that a leader is elected within the time in parentheses after all faults are healed. A
//! leader counts only if it can make progress: it is running, is not paused, is in the highest term
//! and can reach a majority.
//!
//! If there is no leader, the violation gives each node's state. A leader that was elected too late
//! leaves the property unmet for the rest of the run, so that the verdict is a liveness failure.
//! Source: the healed phase of TigerBeetle's VOPR; FoundationDB's quiescence.

use std::time::Duration;

use host::unit::{millis, nanos, parse_duration, show};
use raft_driver::event::RaftEvent;
use seed::Time;
use seed::check::{Check, Fact, Finding, Standing, View};
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::common::phase::enters;
use crate::common::word::eventually;
use crate::raft::elections::{Group, Leadership};

pub const WORD: CheckWord = eventually(
    "after all faults are healed, there is a leader within the time in parentheses",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let text = argument.ok_or("a duration is required, for example `leader_within(5s)`")?;
    let within = parse_duration(text)?;
    if within.is_zero() {
        return Err("the duration must be greater than 0, for example `leader_within(5s)`".into());
    }
    Ok(Box::new(LeaderWithin { leadership: Leadership::default(), wait: Wait::new(within) }))
}

/// Tracks the time from the heal until there is a leader.
struct Wait {
    within: Time,
    healed: Option<Time>,
    came: Option<Time>,
}

impl Wait {
    fn new(within: Duration) -> Wait {
        Wait { within: nanos(within), healed: None, came: None }
    }

    fn now(&mut self, at: Time, led: bool) {
        if self.healed.is_some() && led {
            self.came.get_or_insert(at);
        }
    }

    /// Returns a hint to raise `settle` if the wait ends at `now`, before the deadline. Otherwise
    /// returns an empty string.
    fn cut_short(&self, now: Time) -> String {
        if self.healed.is_none_or(|healed| now - healed >= self.within) {
            return String::new();
        }
        let within = show(Duration::from_nanos(self.within));
        format!("; `settle` ended the wait before {within} had passed, so raise it")
    }

    /// Returns the violation text if a leader was elected after the deadline.
    fn late(&self) -> Option<String> {
        let took = self.came?.saturating_sub(self.healed?);
        let within = show(Duration::from_nanos(self.within));
        (took > self.within)
            .then(|| format!("no leader within {within}; the election took {} ms", millis(took)))
    }
}

struct LeaderWithin {
    leadership: Leadership,
    wait: Wait,
}

/// Describes a node's role and term.
fn describe(group: Option<&Group>, host: usize) -> String {
    match group.and_then(|g| g.states.get(&host)) {
        Some(state) => format!("{} term {}", state.role, state.term),
        None => "has not reported a role".into(),
    }
}

impl LeaderWithin {
    fn awaited(&self, view: &View<'_>) -> String {
        let group = self.leadership.groups.values().next();
        let one = |host: usize| {
            let what = if !view.live(host) {
                "down".to_string()
            } else if view.paused(host) {
                "paused".to_string()
            } else {
                describe(group, host)
            };
            format!("{} {what}", view.name(host))
        };
        let nodes: Vec<String> = (0..view.nodes()).map(one).collect();
        format!("no leader; {}{}", nodes.join(", "), self.wait.cut_short(view.now()))
    }
}

impl Check for LeaderWithin {
    hears!(KernelEvent, RaftEvent; no entries);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        if enters(fact, "heal") {
            self.wait.healed = Some(fact.at);
        }
        let matters = self.leadership.note(fact).is_some();
        if matters && self.wait.healed.is_some() && self.wait.came.is_none() {
            self.wait.now(fact.at, self.leadership.is_led(view));
        }
        Ok(())
    }

    fn standing(&self, view: &View<'_>) -> Standing {
        match self.wait.late() {
            Some(late) => Standing::Awaits(late),
            None if self.leadership.is_led(view) => Standing::Holds,
            None => Standing::Awaits(self.awaited(view)),
        }
    }

    /// The cluster has recovered even if its leader was elected too late.
    fn is_back(&self, view: &View<'_>) -> Option<bool> {
        Some(self.leadership.is_led(view))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_must_be_a_positive_duration_with_unit() {
        assert!(make(Some("5s")).is_ok());
        assert!(make(None).err().expect("refused").contains("leader_within(5s)"));
        assert!(make(Some("5")).err().expect("refused").contains("no unit"));
        assert!(make(Some("0s")).is_err());
    }

    #[test]
    fn leader_elected_in_time_passes() {
        let mut wait = Wait::new(Duration::from_nanos(100));
        wait.now(5, true);
        assert_eq!(wait.came, None, "a leader before the heal is ignored");
        wait.healed = Some(1000);
        wait.now(1050, false);
        wait.now(1100, true);
        wait.now(5000, true);
        assert_eq!((wait.came, wait.late()), (Some(1100), None));
    }

    #[test]
    fn leader_elected_too_late_fails() {
        let mut wait = Wait::new(Duration::from_millis(1));
        wait.healed = Some(0);
        wait.now(7_200_000, true);
        assert_eq!(wait.late().expect("late"), "no leader within 1ms; the election took 7.200 ms");
    }

    #[test]
    fn node_without_events_has_no_role() {
        assert_eq!(describe(None, 0), "has not reported a role");
    }

    #[test]
    fn wait_that_ends_before_deadline_suggests_raising_settle() {
        let wait = Wait { healed: Some(1000), ..Wait::new(Duration::from_nanos(100)) };
        assert!(wait.cut_short(1099).contains("`settle`"));
        assert_eq!(wait.cut_short(1100), "");
    }
}
