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
use seed::registry::CheckDefinition;

use crate::common::entry::always;
use crate::common::node::node_name;
use crate::common::phase::starts_phase;
use crate::raft::elections::{GracePeriod, Leadership};

pub const WORD: CheckDefinition = always(
    "after the first leader, no node starts an election unless a node was down or paused or a \
     link was partitioned within the last second (or the time in parentheses); for scenarios \
     whose delays stay below half the election timeout",
    make,
);

fn make(argument: Option<&str>) -> Result<Box<dyn Check>, String> {
    let grace = argument.map_or(Ok(Duration::from_nanos(GracePeriod::DEFAULT)), parse_duration)?;
    Ok(Box::new(NoNeedlessElection {
        leadership: Leadership::default(),
        grace_period: GracePeriod::new(nanos(grace)),
        is_after_final_fault: false,
    }))
}

struct NoNeedlessElection {
    leadership: Leadership,
    grace_period: GracePeriod,
    is_after_final_fault: bool,
}

impl NoNeedlessElection {
    fn verify(&mut self, fact: &Fact<'_>, disturbed: impl Fn() -> bool) -> Result<(), Finding> {
        self.is_after_final_fault |= starts_phase(fact, "blackout");
        self.grace_period.record(fact);
        let Some(transition) = self.leadership.record(fact) else { return Ok(()) };
        if self.is_after_final_fault || !transition.is_unrequested_reelection() || disturbed() {
            return Ok(());
        }
        let Some(quiet) = self.grace_period.quiet_time(fact.at) else { return Ok(()) };
        let text = format!(
            "{} started an election, although for {} ms no node had been down or paused and no \
             link partitioned",
            node_name(fact.host),
            millis(quiet)
        );
        Err(Finding::at(fact.host, text))
    }
}

impl Check for NoNeedlessElection {
    hears!(KernelEvent, RaftEvent);

    fn observe(&mut self, fact: &Fact<'_>, view: &View<'_>) -> Result<(), Finding> {
        self.verify(fact, || view.disturbed())
    }
}

#[cfg(test)]
mod tests {
    use host::Event;
    use raft_driver::event::RaftEvent;
    use seed::event::KernelEvent;

    use super::*;

    const ELECTED: RaftEvent =
        RaftEvent::Leader { group: 1, term: 1, last_index: 0, last_term: 0, chain: 0 };
    const CANDIDATE: RaftEvent = RaftEvent::Candidate { group: 1, term: 2 };

    /// Runs the check on events given as (time in ms, host, event).
    fn run(facts: &[(u64, usize, &dyn Event)], disturbed: bool) -> Result<(), Finding> {
        let leadership = Leadership::default();
        let is_after_final_fault = false;
        let grace_period = GracePeriod::new(1_000_000_000);
        let mut check = NoNeedlessElection { leadership, grace_period, is_after_final_fault };
        facts.iter().try_for_each(|(at, host, event)| {
            let fact = Fact { at: at * 1_000_000, host: *host, boot: 1, event: *event };
            check.verify(&fact, || disturbed)
        })
    }

    #[test]
    fn grace_period_argument_is_optional() {
        assert!(make(None).is_ok() && make(Some("300ms")).is_ok());
        assert!(make(Some("300")).err().expect("refused").contains("no unit"));
    }

    #[test]
    fn election_without_failure_fails() {
        let finding = run(&[(200, 0, &ELECTED), (3_000, 1, &CANDIDATE)], false).unwrap_err();
        assert_eq!(
            finding.text,
            "n2 started an election, although for 3000.000 ms no node had been down or paused \
             and no link partitioned"
        );
    }

    #[test]
    fn first_election_and_elections_after_failures_pass() {
        run(&[(3_000, 1, &CANDIDATE)], false).unwrap();
        run(&[(200, 0, &ELECTED), (3_000, 1, &CANDIDATE)], true).unwrap();
        let pause = KernelEvent::Paused;
        let resume = KernelEvent::Resumed { ns: 1 };
        let soon: [(u64, usize, &dyn Event); 4] =
            [(200, 0, &ELECTED), (2_000, 2, &pause), (2_500, 2, &resume), (3_500, 1, &CANDIDATE)];
        run(&soon, false).unwrap();
        let mut late = soon;
        late[3].0 = 3_501;
        assert!(run(&late, false).is_err());
    }

    #[test]
    fn elections_after_transfer_or_final_fault_pass() {
        let transfer = RaftEvent::TransferStarted { group: 1, term: 1, to: 2 };
        run(&[(200, 0, &ELECTED), (4_000, 0, &transfer), (4_010, 1, &CANDIDATE)], false).unwrap();
        let final_fault = KernelEvent::Phase { name: "blackout" };
        run(&[(200, 0, &ELECTED), (4_000, 0, &final_fault), (9_000, 1, &CANDIDATE)], false)
            .unwrap();
    }

    #[test]
    fn oom_kill_excuses_election_but_slow_disk_or_gc_does_not() {
        let collected = KernelEvent::Collected { full: true, live: 1, garbage: 9, ns: 800_000_000 };
        let run_with = |event: &KernelEvent| {
            run(&[(200, 0, &ELECTED), (2_900, 0, event), (3_000, 1, &CANDIDATE)], false)
        };
        assert!(run_with(&KernelEvent::DiskStalled).is_err());
        assert!(run_with(&collected).is_err());
        run_with(&KernelEvent::OutOfMemory { held: 9 }).unwrap();
    }
}
