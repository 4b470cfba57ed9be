//! Fault accounting: the effects of each planned fault, the triggers that are pending, and the
//! hosts that were skipped to stay within `[tolerates]`.
//!
//! A fault's effect on a link, disk, core or clock is stored in that resource's component, keyed by
//! the fault's index in the plan (`plan_entry`). A fault removes only its own state, so faults may
//! end in any order. An effect (a dropped message, a failed write, a wrong clock reading) is
//! attributed to the most recent fault on the resource.

mod periods;
mod repeating;
mod requests;
mod retry_hints;
mod triggers;

use std::collections::BTreeMap;

use hardware::draw::RandomStreams;
use hardware::overlaps::ActiveFaultValues;
use hardware::tolerance::{Budget, CorruptionBudgets};
use periods::FaultPeriods;
pub(crate) use repeating::FaultFiring;
pub use repeating::FaultRecurrence;
use repeating::RepeatingFaults;
use requests::RequestTriggers;
pub use retry_hints::{RetryOverride, RetryOverrides};
pub(crate) use triggers::DiskEvent;
use triggers::DiskTriggers;

use super::scheduled_event::EngineEvent;
use crate::Time;
pub(crate) use triggers::EACH_OCCURRENCE;
pub(crate) use triggers::{Countdown, NodeSet};

/// The faults of scripts are not in the plan, and have the indices from this one on.
const FIRST_SCRIPTED_ENTRY: usize = 1 << 62;

/// The state of the planned faults.
#[derive(Default)]
pub(crate) struct Faults {
    /// The number of effects of each plan entry, plus one spare slot.
    effect_counts: Vec<u64>,
    /// The number of faults that scripts have injected, and of their effects.
    scripted_count: usize,
    scripted_effect_count: u64,
    /// For each fault that was active when the run branched, the random streams from before the
    /// branch.
    pre_branch_streams: BTreeMap<usize, RandomStreams>,
    repeating: RepeatingFaults,
    pub disk_triggers: DiskTriggers,
    pub request_triggers: RequestTriggers,
    /// The nodes that run third-party software, which get fewer faults.
    pub third_party_nodes: NodeSet,
    /// While a fault extends the load phase, the time at which such a fault last acted.
    pub unchanged_since: Option<Time>,
    pub periods: FaultPeriods,
    /// The same for the plan's faults apart from rollouts, which excuse no failure of what they start.
    pub disturbances: FaultPeriods,
    corruption_budgets: CorruptionBudgets,
    /// The skipped hosts, as (plan entry, host, exhausted budget).
    skipped_hosts: Vec<(usize, usize, Budget)>,
    /// The active retry hints, indexed by host.
    client_retry_hints: Vec<ActiveFaultValues<RetryOverride>>,
    injected_bugs: Vec<String>,
}

impl Faults {
    pub fn new(
        plan_entries: usize,
        hosts: usize,
        corruption_budgets: CorruptionBudgets,
        injected_bugs: Vec<String>,
    ) -> Faults {
        let effect_counts = vec![0; plan_entries + 1];
        let client_retry_hints = vec![ActiveFaultValues::default(); hosts];
        Faults {
            effect_counts,
            client_retry_hints,
            corruption_budgets,
            injected_bugs,
            ..Faults::default()
        }
    }

    /// Prevents the triggers that wait for disks or requests from firing.
    pub(crate) fn disable_triggers(&mut self) {
        self.disk_triggers.disable_all();
        self.request_triggers.disable_all();
    }

    /// Resizes the effect counters, so that tests can use entries that are not in the plan.
    #[cfg(test)]
    pub(crate) fn set_plan_len(&mut self, plan_entries: usize) {
        self.effect_counts = vec![0; plan_entries + 1];
    }

    #[inline]
    pub fn add_effects(&mut self, plan_entry: usize, count: u64) {
        if plan_entry >= FIRST_SCRIPTED_ENTRY {
            self.scripted_effect_count += count;
        } else {
            self.effect_counts[plan_entry] += count;
        }
    }

    /// Returns the index under which the next fault of a script acts.
    pub(crate) fn add_scripted(&mut self) -> usize {
        self.scripted_count += 1;
        FIRST_SCRIPTED_ENTRY + self.scripted_count
    }

    /// Counts one effect for the plan entry, if one is given.
    #[inline]
    pub(super) fn count_effect(&mut self, plan_entry: Option<usize>) {
        if let Some(plan_entry) = plan_entry {
            self.add_effects(plan_entry, 1);
        }
    }

    /// The faults of scripts share one count.
    pub fn effect_count(&self, plan_entry: usize) -> u64 {
        if plan_entry >= FIRST_SCRIPTED_ENTRY {
            return self.scripted_effect_count;
        }
        self.effect_counts[plan_entry]
    }

    pub(crate) fn any_effect(&self) -> bool {
        self.scripted_effect_count > 0 || self.effect_counts.iter().any(|count| *count > 0)
    }

    pub(crate) fn is_bug_injected(&self, name: &str) -> bool {
        self.injected_bugs.iter().any(|bug| bug == name)
    }

    /// Records that the run branches from `streams` while the `active` plan entries are in effect.
    pub(crate) fn record_rng_branch(
        &mut self,
        active: impl Iterator<Item = usize>,
        streams: RandomStreams,
    ) {
        self.pre_branch_streams = active.map(|plan_entry| (plan_entry, streams)).collect();
    }

    /// The random streams that were in use when the fault began, if the run has branched since.
    pub(crate) fn pre_branch_streams(&self, plan_entry: usize) -> Option<RandomStreams> {
        self.pre_branch_streams.get(&plan_entry).copied()
    }

    /// Charges the host to a `[tolerates]` budget. If the budget is exhausted, records that the
    /// fault skipped the host and returns false.
    pub(crate) fn try_charge_budget(
        &mut self,
        plan_entry: usize,
        host: usize,
        budget: Budget,
    ) -> bool {
        let admitted = match budget {
            Budget::Damages => self.corruption_budgets.try_admit_damage(host),
            Budget::Forgets => self.corruption_budgets.try_admit_silent_loss(host),
        };
        if !admitted {
            self.skipped_hosts.push((plan_entry, host, budget));
        }
        admitted
    }

    /// The hosts that the fault skipped, each with the budget that was exhausted.
    pub(crate) fn hosts_skipped_by(
        &self,
        plan_entry: usize,
    ) -> impl Iterator<Item = (usize, Budget)> {
        let own = self.skipped_hosts.iter().filter(move |(owner, ..)| *owner == plan_entry);
        own.map(|(_, host, budget)| (*host, *budget))
    }

    pub(crate) fn corruption_budgets(&self) -> &CorruptionBudgets {
        &self.corruption_budgets
    }

    pub(crate) fn add_retry_hint(&mut self, host: usize, plan_entry: usize, hint: RetryOverride) {
        self.client_retry_hints[host].put(plan_entry, hint);
    }

    pub(crate) fn remove_retry_hint(&mut self, host: usize, plan_entry: usize) {
        self.client_retry_hints[host].take(plan_entry);
    }

    /// Returns the combined retry hints for the client on `host`. The call counts as an effect.
    pub(crate) fn observe_retry_hints(&mut self, host: usize) -> RetryOverrides {
        self.count_effect(self.client_retry_hints[host].latest_plan_entry());
        RetryOverrides::combine(self.client_retry_hints[host].all())
    }

    /// Makes the fault fire at each occurrence of its trigger event. `key` is the key of its random
    /// streams.
    pub(crate) fn add_repeating(
        &mut self,
        plan_entry: usize,
        key: u64,
        recurrence: FaultRecurrence,
    ) {
        self.repeating.add(plan_entry, key, recurrence);
    }

    /// The firings of repeating faults so far. Each has its own plan entry index, after the plan's
    /// entries.
    pub(crate) fn firing_log(&self) -> &[FaultFiring] {
        self.repeating.firing_log()
    }

    /// Whether this repeating fault has fired, so that its firings replace its plan entry.
    pub(crate) fn has_repeating_fault_fired(&self, plan_entry: usize) -> bool {
        self.firing_log().iter().any(|firing| firing.parent_plan_entry == plan_entry)
    }

    /// Returns the event to schedule now that the trigger of `plan_entry` has occurred on `host`.
    /// The error describes a livelock.
    pub(super) fn on_trigger(
        &mut self,
        streams: &RandomStreams,
        plan_entry: usize,
        host: usize,
        from: Time,
        after: Time,
    ) -> Result<Option<(Time, EngineEvent)>, &'static str> {
        let trigger_host = Some(host);
        if !self.repeating.is_repeating(plan_entry) {
            return Ok(Some((from + after, EngineEvent::FaultBegin { plan_entry, trigger_host })));
        }
        let Some(after) = self.repeating.add_firing(streams, plan_entry, from)? else {
            return Ok(None);
        };
        let plan_entry = self.effect_counts.len() - 1;
        self.effect_counts.push(0);
        Ok(Some((from + after, EngineEvent::FaultBegin { plan_entry, trigger_host })))
    }
}
