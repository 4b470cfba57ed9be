//! Faults that were drawn and did nothing: how many, and why. Most never acted: a plan ends with the load,
//! so a load that is over early leaves faults behind that were due later. Others acted in vain, on a host
//! that `[tolerates]` spares or that was down already, or when nothing happened that they could have changed.
//!
//! A run that passed under such faults alone says nothing about them, so its verdict does; a sweep sums the
//! reasons up by kind of fault.

use std::collections::BTreeMap;

use kernel::Time;
use kernel::outcome::{Outcome, Why};
use kernel::plan::Fired;

use crate::text::{grouped, seconds};

/// One line about the faults that never acted; `None` if all did.
pub fn unfired(outcome: &Outcome) -> Option<String> {
    let idle: Vec<_> = outcome.idle.iter().filter(|idle| idle.hosts.is_empty()).collect();
    let of = |why| idle.iter().filter(|idle| idle.why == why).count() as u64;
    let all = idle.len() as u64;
    let end = ended(outcome);
    let why = match idle.as_slice() {
        [] => return None,
        [one] if one.why != Why::Late => one.text.clone(),
        [_] => format!("{end}, before it was due"),
        _ if of(Why::Late) == all => format!("{end}, before they were due"),
        _ if of(Why::Nobody) == all => "they found nobody to act on".to_string(),
        _ => {
            let reasons = [Why::Late, Why::NoEvent, Why::Branched, Why::Nobody];
            format!("{end}; {}", reasons_of(reasons.map(|why| (why.word(), of(why)))))
        }
    };
    Some(format!("{all} never fired: {why}"))
}

/// Why no fault of a run had an effect, in few words.
pub fn in_vain(outcome: &Outcome) -> String {
    let mut reasons: Vec<&str> = outcome.idle.iter().map(|idle| idle.text.as_str()).collect();
    reasons.dedup();
    match reasons.as_slice() {
        [one] => (*one).to_string(),
        _ => {
            let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
            outcome.idle.iter().for_each(|idle| *counts.entry(idle.why.word()).or_default() += 1);
            reasons_of(counts)
        }
    }
}

/// Reasons by their words, with how many faults each accounts for.
pub fn reasons_of<'a>(counts: impl IntoIterator<Item = (&'a str, u64)>) -> String {
    let told = |(why, count): (&str, u64)| format!("{} {}", grouped(count), phrase(why));
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    counts.map(told).collect::<Vec<_>>().join(", ")
}

fn phrase(why: &str) -> &'static str {
    let phrases = [
        (Why::Late, "due later"),
        (Why::NoEvent, "waiting for an event that did not come"),
        (Why::Branched, "due outside of the branch"),
        (Why::Nobody, "found nobody to act on"),
        (Why::Spared, "spared by [tolerates]"),
        (Why::Down, "on hosts that were down"),
        (Why::Unmet, "met by nothing"),
    ];
    phrases.iter().find(|(known, _)| known.word() == why).map_or("without a reason", |p| p.1)
}

/// When everything was healed, as far as the trace tells.
pub fn healed(outcome: &Outcome) -> Option<Time> {
    let heal = outcome.trace.iter().find(|l| l.source == "phase" && l.word == "heal");
    heal.map(|line| line.at)
}

/// For how long a fault was in force that was healed before its time, because the load had ended.
pub fn cut_short(outcome: &Outcome, fault: &Fired) -> Option<Time> {
    let healed = healed(outcome)?;
    let early = fault.at < healed && fault.at.saturating_add(fault.lasts) > healed;
    (early && fault.lasts > 0).then(|| healed - fault.at)
}

/// When the plan was dropped, as far as the trace tells.
fn ended(outcome: &Outcome) -> String {
    match healed(outcome) {
        Some(at) => format!("the load ended at {}", seconds(at)),
        None if outcome.class.is_some() => {
            format!("the run ended at {}", seconds(outcome.virtual_ns))
        }
        None => "the load had ended".to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_its_words_and_those_of_no_fault_are_left_out() {
        let counts = [("late", 2), ("spared", 0), ("no_event", 1_000)];
        assert_eq!(reasons_of(counts), "2 due later, 1 000 waiting for an event that did not come");
    }
}
