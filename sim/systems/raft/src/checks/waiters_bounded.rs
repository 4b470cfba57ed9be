//! Checks that a node does not leak waiters. Neither the number of tasks in its process nor the
//! number of requests waiting for a proposal or read in one group may exceed the limit in
//! parentheses. A waiter whose client is gone and that is never woken is a leak that no single
//! request reveals.
//!
//! The simulator counts tasks at the events of the node. The node counts its own waiters and emits
//! an event whenever they exceed the previous maximum of that boot by 32, so an excess of up to 32
//! can go unnoticed. Connections are counted only as tasks, and `in_flight_bounded` covers bytes.
//!
//! A process that resumes from a pause or the stall of a thread accepts its whole backlog of connections,
//! most of which their clients have given up. That is not a leak, so its tasks count again only after
//! `BACKLOG_DRAIN_NS`.

use std::any::Any;
use std::collections::BTreeMap;

use generic_checks::common::entry::{define_invariant, parse_positive_argument};
use generic_checks::common::node::node_name;
use raft_driver::audit::RaftAudit;
use raft_driver::event::RaftEvent;
use record::event::{ClientEvent, KernelEvent};
use record::evidence::CheckEvidence;
use seed::Time;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;
use util::Invalid;

use crate::checks::files_bounded::evidence_of_bound;

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "a node never has more tasks, or more requests waiting for a proposal or read, than the \
     number in parentheses",
    make_check,
);

/// A margin over the 0.4 ms that a broker needs to close about 80 abandoned connections.
const BACKLOG_DRAIN_NS: Time = 10_000_000;

fn make_check(argument: Option<&str>) -> Result<Box<dyn Check>, Invalid> {
    let example = "waiters_bounded(500)";
    let limit = parse_positive_argument(argument, "limit", example, |text| {
        Ok(text.trim().parse::<u64>().map_err(|_| {
            format!("`{text}` is not a whole number; write a limit, for example `{example}`")
        })?)
    })?;
    Ok(Box::new(WaitersBounded { limit, ..WaitersBounded::default() }))
}

#[derive(Default)]
struct WaitersBounded {
    limit: u64,
    /// When each host last resumed from a pause or a stall.
    resumed_at: BTreeMap<usize, Time>,
    compared_count: u64,
}

impl WaitersBounded {
    fn check_tasks_and_waiters(
        &self,
        observed: &ObservedEvent<'_>,
        tasks: u64,
    ) -> Result<(), Finding> {
        let is_draining = || {
            self.resumed_at
                .get(&observed.host)
                .is_some_and(|at| observed.at < at + BACKLOG_DRAIN_NS)
        };
        let tasks = if tasks > self.limit && is_draining() { 0 } else { tasks };
        let (count, what) = match observed.get() {
            Some(RaftEvent::WaitersGrew { count, .. }) if *count > tasks => {
                (*count, "requests that wait for their outcome")
            }
            _ => (tasks, "tasks"),
        };
        if count <= self.limit {
            return Ok(());
        }
        let name = node_name(observed.host);
        let limit = self.limit;
        Err(Finding::on_host(
            observed.host,
            format!("{name} has {count} {what}; the limit is {limit}"),
        ))
    }
}

impl Check for WaitersBounded {
    compares!(|check| check.compared_count);
    violation_code!("over_limit");

    fn evidence(&self, view: &CheckView<'_>) -> CheckEvidence {
        evidence_of_bound(
            "waiters_bounded",
            !view.runs_programs(),
            "it cannot see inside a program",
        )
    }

    fn ignores(&self, event: &dyn host::Event) -> bool {
        let event: &dyn Any = event;
        event.is::<RaftAudit>() || event.is::<ClientEvent>()
    }

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        if observed.host >= view.node_count() {
            return Ok(());
        }
        let kernel_event = observed.get();
        if let Some(KernelEvent::Resumed { .. } | KernelEvent::FaultOver { kind: "thread_stall" }) =
            kernel_event
        {
            self.resumed_at.insert(observed.host, observed.at);
        }
        // A program is one task, whatever it does.
        let is_from_node_code =
            kernel_event.is_none() && observed.get::<events::ProgramEvent>().is_none();
        self.compared_count += u64::from(is_from_node_code);
        self.check_tasks_and_waiters(observed, view.task_count(observed.host) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn argument_must_be_a_positive_number() {
        assert!(make_check(Some("500")).is_ok());
        assert!(make_check(None).err().expect("refused").contains("waiters_bounded(500)"));
        assert!(make_check(Some("0")).is_err() && make_check(Some("many")).is_err());
    }

    #[test]
    fn tasks_may_exceed_the_limit_only_just_after_a_pause() {
        let check = WaitersBounded { limit: 100, resumed_at: [(2, 5)].into(), compared_count: 0 };
        let event = &KernelEvent::StopAsked;
        let passes = |at, host| {
            check.check_tasks_and_waiters(&ObservedEvent { at, host, boot: 1, event }, 101).is_ok()
        };
        assert!(passes(6, 2));
        assert!(!passes(6, 1) && !passes(5 + BACKLOG_DRAIN_NS, 2));
    }

    #[test]
    fn tasks_and_waiters_may_reach_but_not_exceed_limit() {
        let check = WaitersBounded { limit: 100, ..WaitersBounded::default() };
        let judge = |event: &dyn host::Event, tasks| {
            check
                .check_tasks_and_waiters(&ObservedEvent { at: 1, host: 2, boot: 1, event }, tasks)
                .map_err(|f| f.text)
        };
        let booted = KernelEvent::Booted { boot: 1 };
        let grew = |count| RaftEvent::WaitersGrew { group: 1, count };
        assert_eq!(judge(&booted, 100), Ok(()));
        assert_eq!(judge(&booted, 101).unwrap_err(), "n3 has 101 tasks; the limit is 100");
        assert_eq!(judge(&grew(100), 3), Ok(()));
        assert_eq!(
            judge(&grew(132), 3).unwrap_err(),
            "n3 has 132 requests that wait for their outcome; the limit is 100"
        );
    }
}
