//! What the triggers see of the boot phase.

use host::{Event, LinePattern};

use crate::world::Countdown;

#[derive(Default)]
pub(crate) struct BootWatch {
    /// Whether the run is in the boot phase, and has anything to look for there.
    pub is_watching: bool,
    /// The triggers of the boot phase, once it has ended.
    pub expired: Vec<Countdown>,
    /// The patterns of the load phase's triggers by plan entry, each with whether the boot has matched it.
    early_patterns: Vec<(usize, LinePattern, bool)>,
}

impl BootWatch {
    /// Finds out whether a fault misses its line because that is printed too early.
    pub(crate) fn watch_pattern(&mut self, plan_entry: usize, pattern: LinePattern) {
        self.is_watching = true;
        self.early_patterns.push((plan_entry, pattern, false));
    }

    pub fn on_event(&mut self, event: &dyn Event) {
        let Some(line) = event.printed_line() else { return };
        for (_, pattern, has_matched) in &mut self.early_patterns {
            *has_matched = *has_matched || pattern.matches(line);
        }
    }

    pub(crate) fn has_matched(&self, plan_entry: usize) -> bool {
        self.early_patterns
            .iter()
            .any(|(entry, _, has_matched)| *entry == plan_entry && *has_matched)
    }
}
