//! Schedules the plan's faults, or registers their triggers, when their phase begins.

use super::faults::named_targets;
use super::{Engine, FaultPlanEntry};
use crate::Time;
use crate::history::History;
use crate::plan::{FaultPhase, PlannedFault, Selector, Timing};
use crate::trigger::TriggerSource;
use crate::world::{Countdown, EngineEvent, NodeSet, World};

impl Engine {
    pub(super) fn phase_of(&self, plan_entry: usize) -> FaultPhase {
        self.config.fault_scopes[plan_entry].during
    }

    pub(super) fn arm_boot_faults(&self) {
        let world = &mut *self.run_handle.world();
        let history = &mut *self.run_handle.history();
        for plan_entry in self.armed_plan_entries.clone() {
            let source = self.config.fault_plan[plan_entry].0.timing().and_then(Timing::source);
            if self.phase_of(plan_entry) == FaultPhase::Boot {
                history.boot.is_watching = true;
                self.arm(world, history, plan_entry, 0);
            } else if let Some(TriggerSource::Printed(pattern)) = source {
                history.boot.watch_pattern(plan_entry, pattern.clone());
            }
        }
    }

    /// Keeps the faults of the boot phase that have not fired from doing so later.
    pub(super) fn disarm_boot_faults(&self) {
        let world = &mut *self.run_handle.world();
        let history = &mut *self.run_handle.history();
        if std::mem::take(&mut history.boot.is_watching) {
            history.boot.expired = history.triggers.drain(..).map(|(_, it)| it).collect();
            world.env.faults.disable_triggers();
            world.env.scheduler.drop_unstarted_faults();
        }
    }

    /// Arms the faults of the load phase. A branch's entries that were due before the branch point are
    /// skipped.
    pub(super) fn arm_plan_entries(&self, world: &mut World, history: &mut History, now: Time) {
        if !self.config.placements.is_empty() {
            return self.arm_placed_fault(world, 0, now);
        }
        let entries = self.armed_plan_entries.clone();
        for plan_entry in entries.filter(|it| self.phase_of(*it) == FaultPhase::Load) {
            if !self.config.fault_scopes[plan_entry].replaces_final_fault {
                self.arm(world, history, plan_entry, now);
            }
        }
    }

    /// Fires the faults that wait for the end of the load, which other faults keep moving.
    pub(super) fn fire_last_faults(&mut self, now: Time) {
        for plan_entry in self.armed_plan_entries.clone() {
            if self.config.fault_scopes[plan_entry].replaces_final_fault {
                self.fire_fault(now, plan_entry, None);
            }
        }
    }

    fn arm(&self, world: &mut World, history: &mut History, plan_entry: usize, now: Time) {
        let entry = &self.config.fault_plan[plan_entry].0;
        if let Some(PlannedFault { recurrence: Some(recurrence), origin, .. }) = entry.as_sampled()
        {
            world.env.faults.add_repeating(plan_entry, origin.0, *recurrence);
        }
        let at = match (entry.timing(), entry) {
            (Some(Timing::Triggered { source, on, nth, after }), _) => {
                let on = on.as_ref().and_then(|name| world.env.hosts.index_of(name));
                let selects_target = entry.as_sampled().is_none_or(|it| it.on == Selector::There);
                let ignored = if on.is_none() && selects_target {
                    self.spared_nodes(world, plan_entry)
                } else {
                    NodeSet::default()
                };
                let countdown = Countdown { plan_entry, on, ignored, left: *nth, after: *after };
                return match source {
                    TriggerSource::Disk(event) => {
                        world.env.faults.disk_triggers.add(*event, countdown)
                    }
                    TriggerSource::Request(pattern) => {
                        world.env.faults.request_triggers.add(pattern.clone(), countdown)
                    }
                    TriggerSource::Site { site, follows } => {
                        let targets = named_targets(entry, world);
                        world.env.sites.add_trigger(*site, *follows, targets, countdown)
                    }
                    _ => history.add_trigger(source.clone(), countdown),
                };
            }
            (Some(Timing::At(after)), _) => self.load_started_at + after,
            (None, FaultPlanEntry::Replayed(fired, _)) => fired.at.max(now),
            (None, FaultPlanEntry::Sampled(_)) => unreachable!("a drawn fault has a timing"),
        };
        if at >= now {
            let begin = EngineEvent::FaultBegin { plan_entry, trigger_host: None };
            world.env.scheduler.schedule(at, begin);
        }
    }

    /// The nodes that a fault with a random target leaves alone.
    pub(super) fn spared_nodes(&self, world: &World, plan_entry: usize) -> NodeSet {
        let scope = &self.config.fault_scopes[plan_entry];
        let third_party = world.env.faults.third_party_nodes;
        let spares_third_party = !third_party.is_empty() && {
            let (index, number) = self.config.fault_plan[plan_entry].0.origin();
            !world.env.rng_streams.stream("third party", index, number).chance(scope.third_party.0)
        };
        let is_callee = |node| world.network.was_called_by_node(node);
        let spares_callers = scope.only_callees && world.env.hosts.node_indices().any(is_callee);
        let is_spared = |node: &usize| {
            spares_third_party && third_party.contains(*node) || spares_callers && !is_callee(*node)
        };
        world.env.hosts.node_indices().filter(is_spared).collect()
    }
}
