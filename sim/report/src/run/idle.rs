//! Describes planned faults that had no effect: how many, and why. Most of them never fired,
//! because a plan ends with the load phase and later faults are dropped. Others fired on a host
//! that `[tolerates]` protects or that was already down, or found no activity to affect.
//!
//! A run that passes with only such faults has not tested them, so its verdict mentions that. A
//! sweep totals the reasons by kind of fault.

use std::collections::BTreeMap;

use host::human::format_seconds;
use seed::Time;
use seed::outcome::{NoEffectReason, Outcome};
use seed::plan::FiredFault;

use crate::text::format_thousands;

/// Returns one line about the faults that never fired, or `None` if all did.
pub(crate) fn describe_unfired_faults(outcome: &Outcome) -> Option<String> {
    let ineffective: Vec<_> =
        outcome.idle.iter().filter(|ineffective| ineffective.hosts.is_empty()).collect();
    let count_of =
        |why| ineffective.iter().filter(|ineffective| ineffective.why == why).count() as u64;
    let all = ineffective.len() as u64;
    let end = describe_plan_end(outcome);
    let why = match ineffective.as_slice() {
        [] => return None,
        [one] if one.why != NoEffectReason::Late => one.text.clone(),
        [_] => format!("{end}, before it was due"),
        _ if count_of(NoEffectReason::Late) == all => format!("{end}, before they were due"),
        _ if count_of(NoEffectReason::Nobody) == all => {
            "no host matched their `on` selector".to_string()
        }
        _ => {
            let reasons = [
                NoEffectReason::Late,
                NoEffectReason::NoEvent,
                NoEffectReason::Branched,
                NoEffectReason::Nobody,
            ];
            format!(
                "{end}; {}",
                format_reason_counts(reasons.map(|why| (why.word(), count_of(why))))
            )
        }
    };
    Some(format!("{all} skipped: {why}"))
}

/// Summarises why none of a run's faults had an effect.
pub(crate) fn describe_no_effect_reasons(outcome: &Outcome) -> String {
    let mut reasons: Vec<&str> =
        outcome.idle.iter().map(|ineffective| ineffective.text.as_str()).collect();
    reasons.dedup();
    match reasons.as_slice() {
        [one] => (*one).to_string(),
        _ => {
            let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
            outcome
                .idle
                .iter()
                .for_each(|ineffective| *counts.entry(ineffective.why.word()).or_default() += 1);
            format_reason_counts(counts)
        }
    }
}

/// Formats (reason keyword, number of faults) pairs as a list, omitting zero counts.
pub(crate) fn format_reason_counts<'a>(counts: impl IntoIterator<Item = (&'a str, u64)>) -> String {
    let describe = |(why, count): (&str, u64)| {
        format!("{} {}", format_thousands(count), no_effect_phrase(why))
    };
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    counts.map(describe).collect::<Vec<_>>().join(", ")
}

fn no_effect_phrase(why: &str) -> &'static str {
    let phrases = [
        (NoEffectReason::Late, "due later"),
        (NoEffectReason::NoEvent, "waiting for an event that did not occur"),
        (NoEffectReason::Branched, "due outside this branch"),
        (NoEffectReason::Nobody, "with no matching host"),
        (NoEffectReason::Spared, "prevented by [tolerates]"),
        (NoEffectReason::Down, "on hosts that were down"),
        (NoEffectReason::Unmet, "with no activity to affect"),
    ];
    phrases.iter().find(|(known, _)| known.word() == why).map_or("for an unknown reason", |p| p.1)
}

/// Returns the time at which all faults were healed, if the trace has it.
pub(crate) fn heal_time(outcome: &Outcome) -> Option<Time> {
    let heal = outcome.trace.iter().find(|l| l.source == "phase" && l.word == "heal");
    heal.map(|line| line.at)
}

/// Returns how long a fault was active, if it was healed early because the load phase ended.
pub(crate) fn duration_if_healed_early(outcome: &Outcome, fault: &FiredFault) -> Option<Time> {
    let healed = heal_time(outcome)?;
    let early = fault.at < healed && fault.at.saturating_add(fault.lasts) > healed;
    (early && fault.has_duration()).then(|| healed - fault.at)
}

/// Describes when the remaining faults of the plan were dropped, with the time if it is known.
fn describe_plan_end(outcome: &Outcome) -> String {
    match heal_time(outcome) {
        Some(at) => format!("the load ended at {}", format_seconds(at)),
        None if outcome.class.is_some() => {
            format!("the run ended at {}", format_seconds(outcome.virtual_ns))
        }
        None => "the load had ended".to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_described_and_zero_counts_omitted() {
        let counts = [("late", 2), ("spared", 0), ("no_event", 1_000)];
        assert_eq!(
            format_reason_counts(counts),
            "2 due later, 1,000 waiting for an event that did not occur"
        );
    }
}
