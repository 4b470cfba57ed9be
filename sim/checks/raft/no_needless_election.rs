//! Checks that after the first leader, no node starts an election unless something has failed. A
//! failure is a node that is down or paused, or a partitioned link between nodes, either now or
//! within the grace period in parentheses (default 1 s). The grace period allows for the
//! after-effects of a fault, and should cover a few maximum election timeouts.
//!
//! The check is meant for scenarios in which every delay (fsync, network, thread) stays below half
//! the election timeout, so that a live leader's heartbeats always arrive in time. Slow disks, slow
//! links and clock faults do not count as failures. Leadership transfers and pre-votes are allowed.
//! Elections after the final fault are not checked. The metric `needless_elections` counts such
//! elections with a grace period of 1 s.

use std::time::Duration;

use host::unit::{millis, nanos, parse_duration};
use raft_driver::event::RaftEvent;
use seed::check::{Check, Fact, Finding, View};
use seed::event::KernelEvent;
use seed::registry::CheckWord;

use crate::common::node::node;
use crate::common::phase::enters;
use crate::common::word::always;
use crate::raft::elections::{Excuse, Leadership};

pub const WORD: CheckWord = always(
    "after the first leader, no node starts an election unless a node was down or paused or a \
     link was partitioned within the last second (or the time in parentheses); for scenarios \
     whose delays stay below half the election timeout",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let excused = argument.map_or(Ok(Duration::from_nanos(Excuse::USUAL)), parse_duration)?;
    Ok(Box::new(NoNeedlessElection {
        leadership: Leadership::default(),
        excuse: Excuse::new(nanos(excused)),
        dark: false,
    }))
}

struct NoNeedlessElection {
    leadership: Leadership,
    excuse: Excuse,
    dark: bool,
}

impl NoNeedlessElection {
    fn judge(&mut self, fact: &Fact<'_>, disturbed: impl Fn() -> bool) -> Result<(), Finding> {
        self.dark |= enters(fact, "blackout");
        self.excuse.note(fact);
        let Some(turn) = self.leadership.note(fact) else { return Ok(()) };
        if self.dark || !turn.begins_without_need() || disturbed() {
            return Ok(());
        }
        let Some(quiet) = self.excuse.is_over(fact.at) else { return Ok(()) };
        let text = format!(
            "{} started an election, although for {} ms no node had been down or paused and no \
             link partitioned",
            node(fact.host),
            millis(quiet)
        );
        Err(Finding::at(fact.host, text))
    }
}

impl Check for NoNeedlessElection {
    hears!(KernelEvent, RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.judge(fact, || view.disturbed())
    }
}

#[cfg(test)]
mod tests {
    use host::Event;
    use raft_driver::event::RaftEvent;
    use seed::event::KernelEvent;

    use super::*;

    const LEADS: RaftEvent =
        RaftEvent::Leader { group: 1, term: 1, last_index: 0, last_term: 0, chain: 0 };
    const STANDS: RaftEvent = RaftEvent::Candidate { group: 1, term: 2 };

    /// Runs the check on events given as (time in ms, host, event).
    fn judge(facts: &[(u64, usize, &dyn Event)], disturbed: bool) -> Result<(), Finding> {
        let leadership = Leadership::default();
        let dark = false;
        let excuse = Excuse::new(1_000_000_000);
        let mut check = NoNeedlessElection { leadership, excuse, dark };
        facts.iter().try_for_each(|(at, host, event)| {
            let fact = Fact { at: at * 1_000_000, host: *host, boot: 1, event: *event };
            check.judge(&fact, || disturbed)
        })
    }

    #[test]
    fn grace_period_argument_is_optional() {
        assert!(make(None).is_ok() && make(Some("300ms")).is_ok());
        assert!(make(Some("300")).err().expect("refused").contains("no unit"));
    }

    #[test]
    fn election_without_failure_fails() {
        let finding = judge(&[(200, 0, &LEADS), (3_000, 1, &STANDS)], false).unwrap_err();
        assert_eq!(
            finding.text,
            "n2 started an election, although for 3000.000 ms no node had been down or paused \
             and no link partitioned"
        );
    }

    #[test]
    fn first_election_and_elections_after_failures_pass() {
        judge(&[(3_000, 1, &STANDS)], false).unwrap();
        judge(&[(200, 0, &LEADS), (3_000, 1, &STANDS)], true).unwrap();
        let pause = KernelEvent::Paused;
        let resume = KernelEvent::Resumed { ns: 1 };
        let soon: [(u64, usize, &dyn Event); 4] =
            [(200, 0, &LEADS), (2_000, 2, &pause), (2_500, 2, &resume), (3_500, 1, &STANDS)];
        judge(&soon, false).unwrap();
        let mut late = soon;
        late[3].0 = 3_501;
        assert!(judge(&late, false).is_err());
    }

    #[test]
    fn elections_after_transfer_or_final_fault_pass() {
        let hands = RaftEvent::TransferStarted { group: 1, term: 1, to: 2 };
        judge(&[(200, 0, &LEADS), (4_000, 0, &hands), (4_010, 1, &STANDS)], false).unwrap();
        let dark = KernelEvent::Phase { name: "blackout" };
        judge(&[(200, 0, &LEADS), (4_000, 0, &dark), (9_000, 1, &STANDS)], false).unwrap();
    }

    #[test]
    fn oom_kill_excuses_election_but_slow_disk_or_gc_does_not() {
        let collected = KernelEvent::Collected { full: true, live: 1, garbage: 9, ns: 800_000_000 };
        let judged = |event: &KernelEvent| {
            judge(&[(200, 0, &LEADS), (2_900, 0, event), (3_000, 1, &STANDS)], false)
        };
        assert!(judged(&KernelEvent::DiskStalled).is_err());
        assert!(judged(&collected).is_err());
        judged(&KernelEvent::OutOfMemory { held: 9 }).unwrap();
    }
}
