//! Fault accounting: the effects of each planned fault, the triggers that are pending, and the
//! hosts that were skipped to stay within `[tolerates]`.
//!
//! A fault's effect on a link, disk, core or clock is stored in that resource's component, keyed by
//! the fault's index in the plan (`plan_entry`). A fault removes only its own state, so faults may
//! end in any order. An effect (a dropped message, a failed write, a wrong clock reading) is
//! attributed to the most recent fault on the resource.

mod strikes;
mod triggers;
mod urges;

use std::collections::BTreeMap;

use super::due::EngineEvent;
use crate::Time;
use crate::draw::Draws;
use crate::model::overlaps::Overlaps;
use crate::model::tolerance::{Budget, Tolerance};
pub use strikes::Each;
pub(crate) use strikes::Strike;
use strikes::Strikes;
pub(crate) use triggers::Moment;
use triggers::Moments;
pub use triggers::{EACH, Trigger};
pub use urges::{Urge, Urges};

/// The state of the planned faults.
#[derive(Default)]
pub(crate) struct Faults {
    /// The number of effects of each plan entry, plus one spare slot.
    effects: Vec<u64>,
    /// For each fault that was active when the run branched, the random streams from before the
    /// branch.
    began_under: BTreeMap<usize, Draws>,
    strikes: Strikes,
    moments: Moments,
    tolerance: Tolerance,
    /// The skipped hosts, as (plan entry, host, exhausted budget).
    spared: Vec<(usize, usize, Budget)>,
    /// The active retry hints, indexed by host.
    urges: Vec<Overlaps<Urge>>,
    injected_bugs: Vec<String>,
}

impl Faults {
    pub fn new(
        lines: usize,
        hosts: usize,
        tolerance: Tolerance,
        injected_bugs: Vec<String>,
    ) -> Faults {
        let effects = vec![0; lines + 1];
        let urges = vec![Overlaps::default(); hosts];
        Faults { effects, urges, tolerance, injected_bugs, ..Faults::default() }
    }

    /// Resizes the effect counters, so that tests can use entries that are not in the plan.
    #[cfg(test)]
    pub fn set_lines(&mut self, lines: usize) {
        self.effects = vec![0; lines + 1];
    }

    #[inline]
    pub fn add_effects(&mut self, line: usize, count: u64) {
        self.effects[line] += count;
    }

    /// Counts one effect for the plan entry, if one is given.
    #[inline]
    pub(super) fn count_effect(&mut self, line: Option<usize>) {
        if let Some(line) = line {
            self.add_effects(line, 1);
        }
    }

    pub fn effects(&self, line: usize) -> u64 {
        self.effects[line]
    }

    pub fn any_effect(&self) -> bool {
        self.effects.iter().any(|count| *count > 0)
    }

    pub fn is_bug_injected(&self, name: &str) -> bool {
        self.injected_bugs.iter().any(|bug| bug == name)
    }

    /// Records that the run branches from `streams` while the `active` plan entries are in effect.
    pub fn branch(&mut self, active: impl Iterator<Item = usize>, draws: Draws) {
        self.began_under = active.map(|line| (line, draws)).collect();
    }

    /// The random streams that were in use when the fault began, if the run has branched since.
    pub fn began_under(&self, line: usize) -> Option<Draws> {
        self.began_under.get(&line).copied()
    }

    /// Charges the host to a `[tolerates]` budget. If the budget is exhausted, records that the
    /// fault skipped the host and returns false.
    pub fn admit(&mut self, line: usize, host: usize, budget: Budget) -> bool {
        let admitted = match budget {
            Budget::Damages => self.tolerance.admits_damage(host),
            Budget::Forgets => self.tolerance.admits_forgetting(host),
        };
        if !admitted {
            self.spared.push((line, host, budget));
        }
        admitted
    }

    /// The hosts that the fault skipped, each with the budget that was exhausted.
    pub fn spared_by(&self, line: usize) -> impl Iterator<Item = (usize, Budget)> {
        let own = self.spared.iter().filter(move |(owner, ..)| *owner == line);
        own.map(|(_, host, budget)| (*host, *budget))
    }

    pub fn tolerance(&self) -> &Tolerance {
        &self.tolerance
    }

    pub fn urge(&mut self, host: usize, line: usize, urge: Urge) {
        self.urges[host].put(line, urge);
    }

    pub fn end_urge(&mut self, host: usize, line: usize) {
        self.urges[host].take(line);
    }

    /// Returns the combined retry hints for the client on `host`. The call counts as an effect.
    pub fn follow_urges(&mut self, host: usize) -> Urges {
        self.count_effect(self.urges[host].latest());
        Urges::of(self.urges[host].all())
    }

    /// Makes the fault fire at each occurrence of its trigger event. `key` is the key of its random
    /// streams.
    pub fn strike_each(&mut self, line: usize, key: u64, each: Each) {
        self.strikes.listen(line, key, each);
    }

    /// The firings of repeating faults so far. Each has its own plan entry index, after the plan's
    /// entries.
    pub fn strikes(&self) -> &[Strike] {
        self.strikes.made()
    }

    /// Whether this repeating fault has fired, so that its firings replace its plan entry.
    pub fn has_struck(&self, line: usize) -> bool {
        self.strikes().iter().any(|strike| strike.of == line)
    }

    /// Returns the event to schedule now that the trigger of `plan_entry` has occurred on `host`.
    /// The error describes a livelock.
    pub(super) fn on_trigger(
        &mut self,
        draws: &Draws,
        line: usize,
        host: usize,
        from: Time,
        after: Time,
    ) -> Result<Option<(Time, EngineEvent)>, &'static str> {
        let there = Some(host);
        if !self.strikes.repeats(line) {
            return Ok(Some((from + after, EngineEvent::Fire { line, there })));
        }
        let Some(after) = self.strikes.strike(draws, line, from)? else { return Ok(None) };
        let line = self.effects.len() - 1;
        self.effects.push(0);
        Ok(Some((from + after, EngineEvent::Fire { line, there })))
    }

    /// Adds a trigger that waits for a [`DiskEvent`].
    pub fn await_moment(&mut self, trigger: Trigger) {
        self.moments.listen(trigger);
    }

    /// Prevents all pending disk triggers from firing.
    pub fn stop_awaiting_moments(&mut self) {
        self.moments.clear();
    }

    /// The disk triggers whose event has not occurred.
    pub fn awaiting_moments(&self) -> impl Iterator<Item = &Trigger> {
        self.moments.waiting()
    }

    /// Records all disk events from now on.
    pub fn record_moments(&mut self) {
        self.moments.record();
    }

    /// The recorded disk events, as (start time of trigger delays, host, event name).
    pub fn recorded_moments(&self) -> impl Iterator<Item = (Time, usize, &'static str)> {
        self.moments.seen()
    }

    /// Returns the plan entries that a disk event triggers, with their delays.
    pub(super) fn on_moment(
        &mut self,
        moment: Moment,
        host: usize,
        from: Time,
    ) -> Vec<(usize, Time)> {
        self.moments.note(moment, host, from);
        self.moments.due(moment, host)
    }
}
