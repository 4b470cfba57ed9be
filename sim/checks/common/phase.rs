//! Recognises the events that start a phase of the run.

use seed::check::{CheckView, ObservedEvent};
use seed::event::KernelEvent;

/// Whether `observed` starts the phase named `phase`.
pub(crate) fn starts_phase(observed: &ObservedEvent<'_>, phase: &str) -> bool {
    matches!(observed.get(), Some(KernelEvent::Phase { name }) if *name == phase)
}

/// Whether `observed` ends the load phase: at the heal, or after the recovery if the scenario has one.
pub(crate) fn ends_load(observed: &ObservedEvent<'_>, view: &CheckView<'_>) -> bool {
    let is_boundary = starts_phase(observed, "heal") || starts_phase(observed, "settle");
    is_boundary && view.phase_times().load_ended.is_some()
}
