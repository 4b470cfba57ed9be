//! Compares the metrics of a finished run with the scenario's `check.bounds`.

use record::evidence::{CheckEvidence, ViolationKind};
use util::{Invalid, invalid};

use super::metrics::format_metric;
use crate::Time;
use crate::check::Measure;
use crate::condition::parse_quantity;
use crate::history::History;
use crate::outcome::Violation;
use crate::registry::Registry;
use crate::scenario::bounds::{BOUNDS_KEY, Bound};
use crate::scenario::{Compare, Symptom};
use crate::spelling::did_you_mean;

/// Stands for a check in the violations of bounds.
const CHECK_NAME: &str = "bounds";

/// What the bounds are compared with.
pub(super) struct Measured<'a> {
    pub metrics: &'a [Measure],
    pub registry: &'a Registry,
    pub at_ns: Time,
    /// False if a shrunk plan has omitted operations, or has shortened the load.
    pub has_full_workload: bool,
}

/// Adds a violation for each bound that does not hold. One whose metric is absent makes the run
/// vacuous. Fails if a value has the wrong unit.
pub(super) fn check_bounds(
    bounds: &[Bound],
    measured: &Measured<'_>,
    history: &mut History,
    evidence: &mut CheckEvidence,
) -> Result<(), Invalid> {
    let mut compared = 0;
    for Bound { text, metric: name, compare, value } in bounds {
        let Some(metric) = measured.metrics.iter().find(|metric| metric.name == name) else {
            let hint = if measured.registry.measures.iter().any(|(known, _)| known == name) {
                format!("; `explain {name}` says when a run has it")
            } else {
                did_you_mean(name, measured.metrics.iter().map(|metric| metric.name))
            };
            evidence.vacuity_reasons.push(format!(
 "the bound `{text}` cannot be checked, because this run has no metric `{name}`{hint}"
 ));
            continue;
        };
        let holds = Symptom::holds(*compare, value, metric)
            .map_err(|why| invalid!("{BOUNDS_KEY}: `{text}`: {why}"))?;
        compared += 1;
        // Less load gives less throughput in any system, so shrinking must not take it for the bug.
        let is_too_low = *compare != Compare::AtMost
            && parse_quantity(value, metric.unit).is_some_and(|limit| metric.value < limit);
        if holds || (is_too_low && !measured.has_full_workload) {
            continue;
        }
        let violation = Violation {
            check: CHECK_NAME.into(),
            at_ns: measured.at_ns,
            hosts: Vec::new(),
            text: format!("`{name}` is {}, against the bound `{text}`", format_metric(metric)),
        };
        history.has_timed_out = true;
        history.push_violation(violation, Some(ViolationKind::new("bound").at(name)));
    }
    if compared > 0 {
        evidence.compared_by_check.insert(CHECK_NAME.into(), compared);
        *evidence = std::mem::take(evidence).with_count(compared, "bounds held");
    }
    Ok(())
}
