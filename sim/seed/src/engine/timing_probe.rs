//! Ends a run that only measures how fast a service starts and fails over, as soon as that is known.
//! Idle servers cost CPU time.

use super::{CONDITION_POLL_NS, Engine, RunPhase};
use crate::Time;

/// A cluster that has no new leader this long after the fault is taken to have no failover.
const FAILOVER_MAX_NS: Time = 15_000_000_000;

impl Engine {
    fn first_fault_at(&self) -> Option<Time> {
        self.report.fired_faults.first().map(|(_, fault)| fault.at)
    }

    pub(super) fn note_new_guess(&mut self, now: Time) {
        if let Some(fault_at) = self.first_fault_at() {
            self.report.service_times.failover_ns.get_or_insert(now - fault_at);
        }
    }

    pub(super) fn poll_timing_probe(&mut self, now: Time) {
        let first_ack_at = self.run_handle.history().first_ack_at;
        self.report.service_times.first_ack_ns = first_ack_at.map(|at| at - self.load_started_at);
        let world = self.run_handle.world();
        let is_over = match (&world.env.leader_guess, self.first_fault_at()) {
            (None, _) => first_ack_at.is_some(),
            (Some(_), None) => false,
            (Some(guess), Some(fault_at)) => {
                guess.leader().is_none()
                    || self.report.service_times.failover_ns.is_some()
                    || now >= fault_at + FAILOVER_MAX_NS
            }
        };
        if is_over || world.run_status.phase_times().healed.is_some() {
            self.phase = RunPhase::Finished;
        }
        self.next_condition_check_at = now + CONDITION_POLL_NS;
    }
}
