//! Accounts for the effects of a run's faults. It counts the planned and fired faults and their
//! effects for each kind, and explains each fault that had no effect. Passing under an ineffective
//! fault proves nothing about that fault, so reports show this next to the verdict.
//!
//! Each fault defines what counts as an effect. When two faults overlap, their joint effects are
//! attributed to the later one. Whether each would have had an effect alone is not determined.

use std::collections::BTreeMap;

use crate::condition::MetricCondition;
use crate::engine::EngineReport;
use crate::history::{History, Trigger};
use crate::outcome::{FaultTally, IneffectiveFault, NoEffectReason};
use crate::plan::{FiredFault, Plan, When};
use crate::printed;
use crate::world::{FaultFiring, World};

/// Returns the counters for each kind of fault.
pub(super) fn tally_faults(plan: &Plan, report: &EngineReport, world: &World) -> Vec<FaultTally> {
    let mut out: Vec<FaultTally> = Vec::new();
    for (index, kind) in planned_fault_kinds(plan, world) {
        let i = out.iter().position(|t| t.kind == *kind).unwrap_or_else(|| {
            out.push(FaultTally { kind: kind.to_string(), drawn: 0, fired: 0, effects: 0 });
            out.len() - 1
        });
        out[i].drawn += 1;
        out[i].fired +=
            report.fired_faults.iter().filter(|(l, f)| *l == index && !f.hosts.is_empty()).count()
                as u64;
        out[i].effects += world.env.faults.effect_count(index);
    }
    out
}

/// Returns each pattern that a planned fault waits for, with the number of faults that it fired.
/// Counts by kind would hide a mistyped pattern behind other faults of that kind.
pub(super) fn tally_patterns(plan: &Plan, report: &EngineReport) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for (index, fault) in plan.drawn.iter().enumerate() {
        if let When::Event { word, .. } = &fault.when
            && printed::pattern_text(word).is_some()
        {
            let has_fired = report.fired_faults.iter().any(|(fired, _)| *fired == index);
            *counts.entry(word.clone()).or_default() += u64::from(has_fired);
        }
    }
    counts
}

/// Appends a planned fault for each occurrence that triggered an `nth = "each"` fault. Only faults
/// in `drawn` can repeat, and a plan never has both `drawn` and `exact` faults, so no index shifts.
pub(super) fn with_repeated_faults(mut plan: Plan, world: &World) -> Plan {
    let expand =
        |s: &FaultFiring| plan.drawn[s.parent_plan_entry].at_occurrence(s.occurrence, s.delay_ns);
    let repeats: Vec<_> = world.env.faults.firing_log().iter().map(expand).collect();
    plan.drawn.extend(repeats);
    plan
}

/// Returns the index and kind of each planned fault, except for `nth = "each"` faults that were
/// replaced by their repeats.
fn planned_fault_kinds<'a>(
    plan: &'a Plan,
    world: &World,
) -> impl Iterator<Item = (usize, &'a String)> {
    let kinds = plan.drawn.iter().map(|d| &d.kind).chain(plan.exact.iter().map(|f| &f.kind));
    kinds.enumerate().filter(|(index, _)| !world.env.faults.has_repeating_fault_fired(*index))
}

/// Returns the planned faults that had no effect. `branched` is true if the run branched from its
/// seed.
pub(super) fn ineffective_faults(
    plan: &Plan,
    branched: bool,
    (world, history, report): (&World, &History, &EngineReport),
) -> Vec<IneffectiveFault> {
    let ineffective = planned_fault_kinds(plan, world)
        .filter(|(index, _)| world.env.faults.effect_count(*index) == 0);
    let describe = |(index, kind): (usize, &String)| {
        let fired = report.fired_faults.iter().position(|(l, _)| *l == index);
        let (hosts, (reason, text)) = match fired.map(|at| &report.fired_faults[at].1) {
            Some(fired) => {
                let on = plan.drawn.get(index).map(|sampled| sampled.on.show());
                (fired.hosts.clone(), explain_no_effect(index, fired, on, world, report))
            }
            None => {
                let waiting =
                    history.triggers.iter().chain(world.env.faults.unfired_disk_triggers());
                let waiting = waiting.filter(|trigger: &&Trigger| trigger.left > 0);
                let remaining = waiting.into_iter().find(|t| t.line == index).map(|t| t.left);
                (
                    Vec::new(),
                    explain_not_fired(
                        remaining
                            .and_then(|remaining| describe_missing_trigger(plan, index, remaining)),
                        branched,
                        world,
                    ),
                )
            }
        };
        IneffectiveFault { kind: kind.clone(), hosts, why: reason, text, fired }
    };
    ineffective.map(describe).collect()
}

/// Explains why a fault that fired had no effect.
fn explain_no_effect(
    index: usize,
    fired: &FiredFault,
    on: Option<String>,
    world: &World,
    report: &EngineReport,
) -> (NoEffectReason, String) {
    let hosts = fired.hosts.join(", ");
    let spared: Vec<_> = world.env.faults.hosts_skipped_by(index).collect();
    if fired.hosts.is_empty() {
        let on = on.map_or("the plan".to_string(), |on| format!("`{on}`"));
        (NoEffectReason::Nobody, format!("{on} matched no host at that time"))
    } else if let Some((_, budget)) = spared.first() {
        let mut names: Vec<&str> =
            spared.iter().map(|(host, _)| world.env.hosts[*host].name()).collect();
        names.dedup();
        let names = names.join(", ");
        let budget = world.env.faults.corruption_budgets().show(*budget);
        (NoEffectReason::Spared, format!("skipped {names}: over the [tolerates] limit ({budget})"))
    } else if report.entries_fired_on_down_hosts.contains(&index) {
        let were = if fired.hosts.len() == 1 { "was" } else { "were" };
        (NoEffectReason::Down, format!("{hosts} {were} down"))
    } else {
        (NoEffectReason::Unmet, "no activity was affected".to_string())
    }
}

/// Describes the event or condition that a fault was still waiting for. `remaining` is the number
/// of occurrences still needed.
fn describe_missing_trigger(plan: &Plan, index: usize, remaining: u64) -> Option<String> {
    let exact = || plan.exact.get(index - plan.drawn.len()).and_then(|fired| fired.when.as_ref());
    match plan.drawn.get(index).map_or_else(exact, |sampled| Some(&sampled.when))? {
        When::Event { word, .. } if MetricCondition::parse(word).is_some() => {
            Some(format!("{word} was never true"))
        }
        When::Event { word, nth, .. } if remaining == *nth => {
            Some(format!("no {word} event occurred"))
        }
        When::Event { word, nth, .. } => {
            Some(format!("{word} #{nth} never occurred (only {} seen)", nth - remaining))
        }
        When::At(_) => None,
    }
}

/// Explains why a fault never fired.
fn explain_not_fired(
    missing_trigger: Option<String>,
    branched: bool,
    world: &World,
) -> (NoEffectReason, String) {
    match missing_trigger {
        _ if branched => (
            NoEffectReason::Branched,
            "it was scheduled on the other side of the branch point".to_string(),
        ),
        Some(text) => (NoEffectReason::NoEvent, text),
        None if world.run_status.phase_times().healed.is_some() => {
            (NoEffectReason::Late, "the load phase ended before it was due".to_string())
        }
        None => (NoEffectReason::Late, "the run ended before it was due".to_string()),
    }
}
