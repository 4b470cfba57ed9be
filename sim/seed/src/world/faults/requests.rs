//! The triggers that wait for a request of one node to another. A fault that fires then finds the
//! request delivered, and its sender without a reply.

use host::LinePattern;

use super::triggers::Countdown;
use crate::Time;

#[derive(Default)]
pub(crate) struct RequestTriggers {
    /// Whether any seed of the scenario may wait for a request. Requests are then sites too.
    pub are_in_scenario: bool,
    active: Vec<(LinePattern, Countdown)>,
    /// The triggers whose phase has ended before they fired.
    disabled: Vec<(LinePattern, Countdown)>,
}

impl RequestTriggers {
    pub fn add(&mut self, pattern: LinePattern, countdown: Countdown) {
        self.active.push((pattern, countdown));
    }

    pub fn is_waiting(&self) -> bool {
        !self.active.is_empty()
    }

    pub(crate) fn disable_all(&mut self) {
        self.disabled.append(&mut self.active);
    }

    pub fn unfired(&self) -> impl Iterator<Item = &Countdown> {
        self.disabled.iter().chain(&self.active).map(|(_, countdown)| countdown)
    }

    /// Returns the plan entry and the delay of each trigger that a request with `text` fires.
    pub(crate) fn fire_matching(&mut self, text: &str, host: usize) -> Vec<(usize, Time)> {
        let mut fired = Vec::new();
        self.active.retain_mut(|(pattern, countdown)| {
            if pattern.matches(text) && countdown.count_occurrence(host) {
                fired.push((countdown.plan_entry, countdown.after));
            }
            countdown.left > 0
        });
        fired
    }
}
