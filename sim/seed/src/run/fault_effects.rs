//! Accounts for the effects of a run's faults. It counts the planned and fired faults and their
//! effects for each kind, and explains each fault that had no effect. Passing under an ineffective
//! fault proves nothing about that fault, so reports show this next to the verdict.
//!
//! Each fault defines what counts as an effect. When two faults overlap, their joint effects are
//! attributed to the later one. Whether each would have had an effect alone is not determined.

use std::collections::BTreeMap;

use record::evidence::{NoteKind, RunNote};

use crate::engine::{EngineReport, FaultPlanEntry};
use crate::history::History;
use crate::outcome::{FaultTally, IneffectiveFault, NoEffectReason};
use crate::plan::{FiredFault, Timing};
use crate::trigger::TriggerSource;
use crate::world::{FaultFiring, MadsimApi, World};

pub(super) const MISSED_CLOCK_FAULT: &str = "\
    clock fault has missed a host that uses madsim's tasks or timers, whose clock no fault changes; use \
    tokio's own";

const PRINTED_IN_BOOT: &str =
    "the line was printed before the load phase, and `during = \"boot\"` fires the fault there";

/// Says why the run has tested nothing, if all of its faults have come too late for their lines.
pub(super) fn describe_missed_boot(
    scenario_fault_count: usize,
    plan: &[FaultPlanEntry],
    history: &History,
    report: &EngineReport,
) -> Option<String> {
    // With other entries, this is only a seed in which a line did not recur.
    let has_only_these = plan.len() >= scenario_fault_count
        && (0..plan.len()).all(|index| history.boot.has_matched(index));
    let source = plan.first()?.timing()?.source()?;
    (has_only_these && report.fired_faults.is_empty())
        .then(|| format!("no fault fired: one waits for {source}, but {PRINTED_IN_BOOT}"))
}

/// Returns the counters for each kind of fault.
pub(super) fn tally_faults(
    plan: &[FaultPlanEntry],
    report: &EngineReport,
    world: &World,
) -> Vec<FaultTally> {
    let mut out: Vec<FaultTally> = Vec::new();
    for (index, kind) in planned_fault_kinds(plan, world) {
        let i = out.iter().position(|t| t.kind == *kind).unwrap_or_else(|| {
            out.push(FaultTally { kind: kind.to_string(), drawn: 0, fired: 0, effects: 0 });
            out.len() - 1
        });
        out[i].drawn += 1;
        if inapplicable_to(index, world).is_some() {
            continue;
        }
        out[i].fired +=
            report.fired_faults.iter().filter(|(l, f)| *l == index && !f.hosts.is_empty()).count()
                as u64;
        out[i].effects += world.env.faults.effect_count(index);
    }
    out
}

/// Returns the part of madsim that a fault could not reach, unless it had an effect elsewhere.
fn inapplicable_to(index: usize, world: &World) -> Option<MadsimApi> {
    let mut missed = world.madsim_usage.missed_faults(world.now());
    let (_, api) = missed.find(|(plan_entry, _)| *plan_entry == index)?;
    // A suspend also pauses the host, but its point is the clock.
    (api == MadsimApi::Time || world.env.faults.effect_count(index) == 0).then_some(api)
}

/// Returns notes on what was not tested because madsim carried the traffic or kept the files. They
/// are the same in all seeds, so that a sweep shows each once.
pub(super) fn madsim_notes(world: &World) -> Vec<RunNote> {
    let mut notes = Vec::new();
    if let Some(at_ns) = world.madsim_usage.fs_enabled_at() {
        let text = "durability was not tested: `madsim::fs` keeps every write, with or without fsync, \
                    and `disk_wiped` is the only disk fault that applies to it; use `wavetank-tokio` \
                    or `host.disk()`";
        notes.push(RunNote::new(NoteKind::Warning, at_ns, "", text));
    }
    if world.madsim_usage.missed_faults(world.now()).any(|(_, api)| api == MadsimApi::Net) {
        let text = "network faults other than partitions, which do not apply to `madsim::net`; use \
                    `wavetank-tokio` or `host.net()`";
        notes.push(RunNote::new(NoteKind::Unchecked, world.now(), "", text));
    }
    if world.madsim_usage.missed_faults(world.now()).any(|(_, api)| api == MadsimApi::Time) {
        let text = format!("leases were not tested: a {MISSED_CLOCK_FAULT}");
        notes.push(RunNote::new(NoteKind::Warning, world.now(), "", text));
    }
    notes
}

/// Returns each pattern that a planned fault waits for, with the number of faults that it fired.
/// Counts by kind would hide a mistyped pattern behind other faults of that kind.
pub(super) fn tally_patterns(
    plan: &[FaultPlanEntry],
    report: &EngineReport,
) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for (index, entry) in plan.iter().enumerate() {
        let source = entry.as_sampled().and_then(|fault| fault.timing.source());
        if let Some(source @ TriggerSource::Printed(_)) = source {
            let has_fired = report.fired_faults.iter().any(|(fired, _)| *fired == index);
            *counts.entry(source.to_string()).or_default() += u64::from(has_fired);
        }
    }
    counts
}

/// Appends a planned fault for each occurrence that triggered an `nth = "each"` fault.
pub(super) fn with_repeated_faults(
    mut plan: Vec<FaultPlanEntry>,
    world: &World,
) -> Vec<FaultPlanEntry> {
    let expand = |firing: &FaultFiring| {
        let parent = plan[firing.parent_plan_entry].as_sampled()?;
        Some(FaultPlanEntry::Sampled(parent.at_occurrence(firing.occurrence, firing.delay_ns)))
    };
    let repeats: Vec<_> = world.env.faults.firing_log().iter().filter_map(expand).collect();
    plan.extend(repeats);
    plan
}

/// Returns the index and kind of each planned fault, except for `nth = "each"` faults that were
/// replaced by their repeats.
fn planned_fault_kinds<'a>(
    plan: &'a [FaultPlanEntry],
    world: &World,
) -> impl Iterator<Item = (usize, &'a String)> {
    let kinds = plan.iter().map(|entry| entry.kind_and_params().0);
    kinds.enumerate().filter(|(index, _)| !world.env.faults.has_repeating_fault_fired(*index))
}

/// Returns the planned faults that had no effect. `branched` is true if the run branched from its
/// seed.
pub(super) fn ineffective_faults(
    plan: &[FaultPlanEntry],
    branched: bool,
    (world, history, report): (&World, &History, &EngineReport),
) -> Vec<IneffectiveFault> {
    let ineffective = planned_fault_kinds(plan, world)
        .filter(|(index, _)| world.env.faults.effect_count(*index) == 0);
    let describe = |(index, kind): (usize, &String)| {
        let fired = report.fired_faults.iter().position(|(l, _)| *l == index);
        let (hosts, (reason, text)) = match fired.map(|at| &report.fired_faults[at].1) {
            Some(fired) => {
                let on = plan[index].as_sampled().map(|sampled| sampled.on.show());
                (fired.hosts.clone(), explain_no_effect(index, fired, on, world, report))
            }
            None => {
                let of_events = history.triggers.iter().map(|(_, countdown)| countdown);
                let of_disks = world.env.faults.disk_triggers.unfired();
                let mut waiting = (of_events.chain(&history.boot.expired).chain(of_disks))
                    .chain(world.env.faults.request_triggers.unfired())
                    .chain(world.env.sites.unfired_triggers());
                let countdown = waiting.find(|it| it.plan_entry == index && it.left > 0);
                let missing =
                    countdown.and_then(|it| describe_missing_trigger(&plan[index], it.left));
                let missing = missing.map(|text| {
                    if history.boot.has_matched(index) {
                        format!("{text}; {PRINTED_IN_BOOT}")
                    } else {
                        text
                    }
                });
                (Vec::new(), explain_not_fired(missing, branched, world))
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
    } else if let Some(api) = inapplicable_to(index, world) {
        (NoEffectReason::Unmet, format!("it does not apply to `{}`", api.path()))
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
fn describe_missing_trigger(entry: &FaultPlanEntry, remaining: u64) -> Option<String> {
    let Timing::Triggered { source, nth, .. } = entry.timing()? else { return None };
    Some(match source {
        TriggerSource::Metric(_) => format!("{source} was never true"),
        TriggerSource::Site { .. } => "the run did not reach its site often enough".to_string(),
        _ if remaining == *nth => format!("no {source} event occurred"),
        _ => format!("{source} #{nth} never occurred (only {} seen)", nth - remaining),
    })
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
