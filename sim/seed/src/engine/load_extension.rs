//! The faults with `extends_load`, during which the time of the load phase does not pass.

use super::{Engine, RunPhase};
use crate::Time;
use crate::world::World;

#[derive(Default)]
pub(super) struct LoadExtension {
    /// The plan entries of the active ones, with the times at which they began.
    active: Vec<(usize, Time)>,
    /// Since when any of them has been active.
    since: Time,
    /// A backoff that doubles, and has begun with one of these faults, makes its next attempt by then.
    pub backoff_ends_at: Time,
}

impl LoadExtension {
    pub fn is_active(&self) -> bool {
        !self.active.is_empty()
    }
}

impl Engine {
    pub(super) fn extend_load_if_asked(&mut self, world: &mut World, plan_entry: usize, now: Time) {
        let extension = &mut self.load_extension;
        if self.config.fault_scopes[plan_entry].extends_load {
            extension.since = if extension.is_active() { extension.since } else { now };
            extension.active.push((plan_entry, now));
            world.env.faults.unchanged_since = Some(now);
        }
    }

    /// Accounts for the end of a fault.
    pub(super) fn end_load_extension(&mut self, plan_entry: usize, now: Time) {
        let extension = &mut self.load_extension;
        let Some(index) = extension.active.iter().position(|(it, _)| *it == plan_entry) else {
            return;
        };
        let (_, began_at) = extension.active.remove(index);
        self.run_handle.world().env.faults.unchanged_since = extension.is_active().then_some(now);
        // One that has ended itself has waited for the hosts, and not kept them down.
        if now - began_at >= self.config.fault_plan[plan_entry].0.lasts() {
            let outage_ns = now - extension.since;
            extension.backoff_ends_at = extension.backoff_ends_at.max(now + outage_ns);
        }
        if let RunPhase::Load { deadline } = self.phase
            && !extension.is_active()
        {
            let deadline = deadline + (now - extension.since);
            self.phase = RunPhase::Load { deadline };
            self.advance_phase_at(now);
            self.advance_phase_at(deadline);
        }
    }
}
