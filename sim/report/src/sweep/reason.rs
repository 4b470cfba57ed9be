//! Says why a seed of a sweep failed, in the same words for the terminal and for CI.

use host::human::format_seconds;
use seed::scenario::Scenario;
use sweep::tally::FailureExample;

use crate::run::death;
use crate::run::labels::HostLabels;
use crate::table::truncate_line;

/// Leaves room for the violation in a message for CI.
const FIRST_FAILURE_CHARS_MAX: usize = 220;

/// Describes what went wrong first, and then the violation. Hosts have the names of their services.
pub(super) fn describe(example: &FailureExample, scenario: &Scenario) -> String {
    let labels = HostLabels::of(scenario);
    let reason = example.failed_seed.unreplayable_reason.as_ref().unwrap_or(&example.reason);
    let reason = labels.label_sentence(&death::describe(reason, example.death.as_ref()));
    let Some(first) = &example.first_failure else { return reason };
    let text = truncate_line(&labels.label_sentence(&first.text), FIRST_FAILURE_CHARS_MAX);
    format!("first, at {}: {text}; then: {reason}", format_seconds(first.at_ns))
}
