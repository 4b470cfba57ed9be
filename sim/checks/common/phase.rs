//! Recognises the events that start a phase of the run.

use seed::check::{CheckView, ObservedEvent};
use seed::event::KernelEvent;

/// Whether `fact` starts the phase named `phase`.
pub(crate) fn starts_phase(fact: &ObservedEvent<'_>, phase: &str) -> bool {
    matches!(fact.get(), Some(KernelEvent::Phase { name }) if *name == phase)
}

/// Whether `fact` ends the load phase: at the heal, or after the recovery if the scenario has one.
pub(crate) fn ends_load(fact: &ObservedEvent<'_>, view: &CheckView<'_>) -> bool {
    let is_boundary = starts_phase(fact, "heal") || starts_phase(fact, "settle");
    is_boundary && view.phase_times().load_ended.is_some()
}
