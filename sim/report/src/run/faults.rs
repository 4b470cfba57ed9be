//! When the faults of a run were active.

use seed::Time;
use seed::outcome::Outcome;
use seed::plan::FiredFault;

use super::idle::heal_time;

/// Returns the faults that fired, each with the time at which it ended.
pub(crate) fn faults_with_end_times(
    outcome: &Outcome,
) -> impl Iterator<Item = (&FiredFault, Time)> {
    let last_ns = heal_time(outcome).unwrap_or(outcome.virtual_ns);
    outcome.fired.iter().filter(|fault| !fault.hosts.is_empty()).map(move |fault| {
        let due_ns = if fault.lasts == 0 { last_ns } else { fault.at.saturating_add(fault.lasts) };
        (fault, due_ns.min(last_ns).max(fault.at))
    })
}
