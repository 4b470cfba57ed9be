//! Recognises the events that start a phase of the run.

use record::event::{KernelEvent, Phase};
use seed::check::{CheckView, ObservedEvent};

/// Whether `observed` starts `phase`.
pub fn starts_phase(observed: &ObservedEvent<'_>, phase: Phase) -> bool {
    matches!(observed.get(), Some(KernelEvent::Phase(begun)) if *begun == phase)
}

/// Whether `observed` ends the load phase: at the heal, or after the recovery if the scenario has one.
pub fn ends_load(observed: &ObservedEvent<'_>, view: &CheckView<'_>) -> bool {
    let is_boundary = starts_phase(observed, Phase::Heal) || starts_phase(observed, Phase::Settle);
    is_boundary && view.phase_times().load_ended.is_some()
}
