//! The accounting of faults: what each line of the plan has done, what it waits for, and which hosts
//! `[tolerates]` has spared.
//!
//! What a fault does to a link, a disk, a core or a clock is state of that resource's owner, kept under the
//! fault's line. A line removes only its own entry, so lines may end in any order. An effect (a dropped
//! message, a refused write, a wrong reading) is counted for the latest line that acts on the resource.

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

/// The state of the plan's lines.
#[derive(Default)]
pub(crate) struct Faults {
    /// By line, with one spare entry.
    effects: Vec<u64>,
    /// For lines that were active when the run branched: the random streams until then.
    began_under: BTreeMap<usize, Draws>,
    strikes: Strikes,
    moments: Moments,
    tolerance: Tolerance,
    /// The line, the host that it spared, and the budget that was used up.
    spared: Vec<(usize, usize, Budget)>,
    /// By host.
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

    /// Makes room for lines that are not in the plan.
    #[cfg(test)]
    pub fn set_lines(&mut self, lines: usize) {
        self.effects = vec![0; lines + 1];
    }

    #[inline]
    pub fn add_effects(&mut self, line: usize, count: u64) {
        self.effects[line] += count;
    }

    /// Counts one effect for the line, if there is one.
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

    /// The run branches off `draws` while these lines are active.
    pub fn branch(&mut self, active: impl Iterator<Item = usize>, draws: Draws) {
        self.began_under = active.map(|line| (line, draws)).collect();
    }

    /// The random streams under which the line began, if the run has branched since.
    pub fn began_under(&self, line: usize) -> Option<Draws> {
        self.began_under.get(&line).copied()
    }

    /// Charges the host to a budget of `[tolerates]`. If there is no room, records that the line spared it.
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

    /// The hosts that the line spared, each with the budget that was used up.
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

    /// What the client on this host is urged to do. Asking counts as an effect.
    pub fn follow_urges(&mut self, host: usize) -> Urges {
        self.count_effect(self.urges[host].latest());
        Urges::of(self.urges[host].all())
    }

    /// Makes the line fire at each occurrence of its event. `key` is the key of its random streams.
    pub fn strike_each(&mut self, line: usize, key: u64, each: Each) {
        self.strikes.listen(line, key, each);
    }

    /// The strikes so far. Each is a line of its own, after those of the plan.
    pub fn strikes(&self) -> &[Strike] {
        self.strikes.made()
    }

    /// Whether strikes have taken the place of the line.
    pub fn has_struck(&self, line: usize) -> bool {
        self.strikes().iter().any(|strike| strike.of == line)
    }

    /// What to schedule now that the event of `line` has happened on `host`. The error describes a livelock.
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

    /// Adds a trigger that waits for a [`Moment`].
    pub fn await_moment(&mut self, trigger: Trigger) {
        self.moments.listen(trigger);
    }

    /// No trigger that waits for a moment fires from now on.
    pub fn stop_awaiting_moments(&mut self) {
        self.moments.clear();
    }

    /// The triggers whose moment has not come.
    pub fn awaiting_moments(&self) -> impl Iterator<Item = &Trigger> {
        self.moments.waiting()
    }

    /// Records all moments from now on.
    pub fn record_moments(&mut self) {
        self.moments.record();
    }

    /// The recorded moments: the time from which delays count, the host, and the moment's name.
    pub fn recorded_moments(&self) -> impl Iterator<Item = (Time, usize, &'static str)> {
        self.moments.seen()
    }

    /// The lines that a moment triggers, with their delays.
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
