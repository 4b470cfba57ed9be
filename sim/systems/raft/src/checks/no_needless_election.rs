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

use generic_checks::common::entry::define_invariant;
use generic_checks::common::node::node_name;
use generic_checks::common::phase::starts_phase;
use generic_checks::elections::ElectionGracePeriod;
use host::unit::{nanos, parse_duration, show_millis};
use raft_driver::event::RaftEvent;
use record::event::{KernelEvent, Phase};
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::configs::MembershipTracker;
use crate::checks::elections::LeadershipTracker;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "after the first leader, no node starts an election unless a node was down or paused or a \
     link was partitioned within the last second (or the time in parentheses); for scenarios \
     whose delays stay below half the election timeout",
    make_check,
);

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let grace = argument
        .map_or(Ok(Duration::from_nanos(ElectionGracePeriod::DEFAULT_DURATION)), parse_duration)?;
    Ok(Box::new(NoNeedlessElection {
        leadership: LeadershipTracker::default(),
        grace_period: ElectionGracePeriod::new(nanos(grace)),
        is_after_final_fault: false,
        role_change_count: 0,
    }))
}

struct NoNeedlessElection {
    leadership: LeadershipTracker,
    grace_period: ElectionGracePeriod,
    is_after_final_fault: bool,
    role_change_count: u64,
}

impl NoNeedlessElection {
    fn check_event(
        &mut self,
        observed: &ObservedEvent<'_>,
        disturbed: impl Fn() -> bool,
    ) -> Result<(), Finding> {
        self.is_after_final_fault |= starts_phase(observed, Phase::FinalFault);
        self.grace_period.restart_if_disturbed::<MembershipTracker>(observed);
        let Some(transition) = self.leadership.record(observed) else { return Ok(()) };
        self.role_change_count += u64::from(observed.get::<KernelEvent>().is_none());
        if self.is_after_final_fault || !transition.is_unrequested_new_term() || disturbed() {
            return Ok(());
        }
        let Some(quiet) = self.grace_period.time_since_disturbance(observed.at) else {
            return Ok(());
        };
        let text = format!(
            "{} started an election, although for {} ms no node had been down or paused and no \
             link partitioned",
            node_name(observed.host),
            show_millis(quiet)
        );
        Err(Finding::on_host(observed.host, text))
    }
}

impl Check for NoNeedlessElection {
    hears!(KernelEvent, RaftEvent, events::RoleEvent);
    compares!(|check| check.role_change_count);
    violation_code!("needless_election");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        self.check_event(observed, || view.is_any_node_unavailable())
    }
}

#[cfg(test)]
mod tests {
    use host::Event;
    use raft_driver::event::RaftEvent;
    use record::event::KernelEvent;

    use super::*;

    const ELECTED_EVENT: RaftEvent =
        RaftEvent::Leader { group: 1, term: 1, last_index: 0, last_term: 0, chain: 0 };
    const CANDIDATE_EVENT: RaftEvent = RaftEvent::Candidate { group: 1, term: 2 };

    /// Runs the check on events given as (time in ms, host, event).
    fn run_check_on_events(
        facts: &[(u64, usize, &dyn Event)],
        disturbed: bool,
    ) -> Result<(), Finding> {
        let leadership = LeadershipTracker::default();
        let is_after_final_fault = false;
        let grace_period = ElectionGracePeriod::new(1_000_000_000);
        let mut check = NoNeedlessElection {
            leadership,
            grace_period,
            is_after_final_fault,
            role_change_count: 0,
        };
        facts.iter().try_for_each(|(at, host, event)| {
            let observed =
                ObservedEvent { at: at * 1_000_000, host: *host, boot: 1, event: *event };
            check.check_event(&observed, || disturbed)
        })
    }

    #[test]
    fn grace_period_argument_is_optional() {
        assert!(make_check(None).is_ok() && make_check(Some("300ms")).is_ok());
        assert!(make_check(Some("300")).err().expect("refused").contains("no unit"));
    }

    #[test]
    fn election_without_failure_fails() {
        let finding =
            run_check_on_events(&[(200, 0, &ELECTED_EVENT), (3_000, 1, &CANDIDATE_EVENT)], false)
                .unwrap_err();
        assert_eq!(
            finding.text,
            "n2 started an election, although for 3000.000 ms no node had been down or paused \
             and no link partitioned"
        );
    }

    #[test]
    fn first_election_and_elections_after_failures_pass() {
        run_check_on_events(&[(3_000, 1, &CANDIDATE_EVENT)], false).unwrap();
        run_check_on_events(&[(200, 0, &ELECTED_EVENT), (3_000, 1, &CANDIDATE_EVENT)], true)
            .unwrap();
        let pause = KernelEvent::Paused;
        let resume = KernelEvent::Resumed { ns: 1 };
        let soon: [(u64, usize, &dyn Event); 4] = [
            (200, 0, &ELECTED_EVENT),
            (2_000, 2, &pause),
            (2_500, 2, &resume),
            (3_500, 1, &CANDIDATE_EVENT),
        ];
        run_check_on_events(&soon, false).unwrap();
        let mut late = soon;
        late[3].0 = 3_501;
        assert!(run_check_on_events(&late, false).is_err());
    }

    #[test]
    fn elections_after_transfer_or_final_fault_pass() {
        let transfer = RaftEvent::TransferStarted { group: 1, term: 1, to: 2 };
        run_check_on_events(
            &[(200, 0, &ELECTED_EVENT), (4_000, 0, &transfer), (4_010, 1, &CANDIDATE_EVENT)],
            false,
        )
        .unwrap();
        let final_fault = KernelEvent::Phase(Phase::FinalFault);
        run_check_on_events(
            &[(200, 0, &ELECTED_EVENT), (4_000, 0, &final_fault), (9_000, 1, &CANDIDATE_EVENT)],
            false,
        )
        .unwrap();
    }

    #[test]
    fn oom_kill_excuses_election_but_slow_disk_or_gc_does_not() {
        let collected = KernelEvent::Collected { full: true, live: 1, garbage: 9, ns: 800_000_000 };
        let run_with = |event: &KernelEvent| {
            run_check_on_events(
                &[(200, 0, &ELECTED_EVENT), (2_900, 0, event), (3_000, 1, &CANDIDATE_EVENT)],
                false,
            )
        };
        assert!(run_with(&KernelEvent::DiskStalled).is_err());
        assert!(run_with(&collected).is_err());
        run_with(&KernelEvent::OutOfMemory { held: 9 }).unwrap();
    }
}
