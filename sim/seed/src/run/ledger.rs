//! Accounts for the effects of a run's faults. It counts the planned and fired faults and their
//! effects for each kind, and explains each fault that had no effect. Passing under an ineffective
//! fault proves nothing about that fault, so reports show this next to the verdict.
//!
//! Each fault defines what counts as an effect. When two faults overlap, their joint effects are
//! attributed to the later one. Whether each would have had an effect alone is not determined.

use crate::condition::Condition;
use crate::engine::Report;
use crate::history::{History, Trigger};
use crate::outcome::{FaultTally, Idle, Why};
use crate::plan::{Fired, Plan, When};
use crate::world::{Strike, World};

/// Returns the counters for each kind of fault.
pub(super) fn tally(plan: &Plan, report: &Report, world: &World) -> Vec<FaultTally> {
    let mut out: Vec<FaultTally> = Vec::new();
    for (line, kind) in kinds(plan, world) {
        let i = out.iter().position(|t| t.kind == *kind).unwrap_or_else(|| {
            out.push(FaultTally { kind: kind.to_string(), drawn: 0, fired: 0, effects: 0 });
            out.len() - 1
        });
        out[i].drawn += 1;
        out[i].fired +=
            report.fired.iter().filter(|(l, f)| *l == line && !f.hosts.is_empty()).count() as u64;
        out[i].effects += world.env.faults.effects(line);
    }
    out
}

/// Appends a planned fault for each occurrence that triggered an `nth = "each"` fault. Only faults
/// in `drawn` can repeat, and a plan never has both `drawn` and `exact` faults, so no index shifts.
pub(super) fn with_strikes(mut plan: Plan, world: &World) -> Plan {
    let strike = |s: &Strike| plan.drawn[s.of].strike(s.nth, s.after);
    let strikes: Vec<_> = world.env.faults.strikes().iter().map(strike).collect();
    plan.drawn.extend(strikes);
    plan
}

/// Returns the index and kind of each planned fault, except for `nth = "each"` faults that were
/// replaced by their repeats.
fn kinds<'a>(plan: &'a Plan, world: &World) -> impl Iterator<Item = (usize, &'a String)> {
    let kinds = plan.drawn.iter().map(|d| &d.kind).chain(plan.exact.iter().map(|f| &f.kind));
    kinds.enumerate().filter(|(line, _)| !world.env.faults.has_struck(*line))
}

/// Returns the planned faults that had no effect. `branched` is true if the run branched from its
/// seed.
pub(super) fn idle(
    plan: &Plan,
    branched: bool,
    (world, history, report): (&World, &History, &Report),
) -> Vec<Idle> {
    let idle = kinds(plan, world).filter(|(line, _)| world.env.faults.effects(*line) == 0);
    let one = |(line, kind): (usize, &String)| {
        let fired = report.fired.iter().position(|(l, _)| *l == line);
        let (hosts, (why, text)) = match fired.map(|at| &report.fired[at].1) {
            Some(fired) => {
                let on = plan.drawn.get(line).map(|drawn| drawn.on.show());
                (fired.hosts.clone(), in_vain(line, fired, on, world, report))
            }
            None => {
                let waiting = history.triggers.iter().chain(world.env.faults.awaiting_moments());
                let waiting = waiting.filter(|trigger: &&Trigger| trigger.left > 0);
                let left = waiting.into_iter().find(|t| t.line == line).map(|t| t.left);
                (
                    Vec::new(),
                    unfired(left.and_then(|left| unheard(plan, line, left)), branched, world),
                )
            }
        };
        Idle { kind: kind.clone(), hosts, why, text, fired }
    };
    idle.map(one).collect()
}

/// Explains why a fault that fired had no effect.
fn in_vain(
    line: usize,
    fired: &Fired,
    on: Option<String>,
    world: &World,
    report: &Report,
) -> (Why, String) {
    let hosts = fired.hosts.join(", ");
    let spared: Vec<_> = world.env.faults.spared_by(line).collect();
    if fired.hosts.is_empty() {
        let on = on.map_or("the plan".to_string(), |on| format!("`{on}`"));
        (Why::Nobody, format!("{on} matched no host at that time"))
    } else if let Some((_, budget)) = spared.first() {
        let mut names: Vec<&str> =
            spared.iter().map(|(host, _)| world.env.hosts[*host].name()).collect();
        names.dedup();
        let names = names.join(", ");
        let budget = world.env.faults.tolerance().show(*budget);
        (Why::Spared, format!("skipped {names}: over the [tolerates] limit ({budget})"))
    } else if report.down.contains(&line) {
        let were = if fired.hosts.len() == 1 { "was" } else { "were" };
        (Why::Down, format!("{hosts} {were} down"))
    } else {
        (Why::Unmet, "no activity was affected".to_string())
    }
}

/// Describes the event or condition that a fault was still waiting for. `remaining` is the number
/// of occurrences still needed.
fn unheard(plan: &Plan, line: usize, left: u64) -> Option<String> {
    let exact = || plan.exact.get(line - plan.drawn.len()).and_then(|fired| fired.when.as_ref());
    match plan.drawn.get(line).map_or_else(exact, |drawn| Some(&drawn.when))? {
        When::Event { word, .. } if Condition::of(word).is_some() => {
            Some(format!("{word} was never true"))
        }
        When::Event { word, nth, .. } if left == *nth => Some(format!("no {word} event occurred")),
        When::Event { word, nth, .. } => {
            Some(format!("{word} #{nth} never occurred (only {} seen)", nth - left))
        }
        When::At(_) => None,
    }
}

/// Explains why a fault never fired.
fn unfired(unheard: Option<String>, branched: bool, world: &World) -> (Why, String) {
    match unheard {
        _ if branched => {
            (Why::Branched, "it was scheduled on the other side of the branch point".to_string())
        }
        Some(what) => (Why::NoEvent, what),
        None if world.progress.instants().healed.is_some() => {
            (Why::Late, "the load phase ended before it was due".to_string())
        }
        None => (Why::Late, "the run ended before it was due".to_string()),
    }
}
