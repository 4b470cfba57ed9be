//! What became of the plan. Of each kind of fault: how many lines were drawn, how many acted, and what they
//! did. Of each line that did nothing: why. A run that passed under faults without effect has shown nothing
//! about them, so that is said wherever its verdict is.
//!
//! A line does something if an effect was booked to it, which its fault defines. Left out: which of two
//! faults that overlap would have had an effect alone; the later one is booked what both did.

use crate::condition::Condition;
use crate::engine::Report;
use crate::history::{History, Trigger};
use crate::outcome::{FaultTally, Idle, Why};
use crate::plan::{Fired, Plan, When};
use crate::world::{Strike, World};

/// What became of each kind of fault.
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

/// The plan with what became of lines that strike at each occurrence of their event: a line for each strike.
/// Only drawn lines do, and a plan has those or exact ones.
pub(super) fn with_strikes(mut plan: Plan, world: &World) -> Plan {
    let strike = |s: &Strike| plan.drawn[s.of].strike(s.nth, s.after);
    let strikes: Vec<_> = world.env.faults.strikes().iter().map(strike).collect();
    plan.drawn.extend(strikes);
    plan
}

/// The kind of each line of the plan, by its number. One that has become others is left out.
fn kinds<'a>(plan: &'a Plan, world: &World) -> impl Iterator<Item = (usize, &'a String)> {
    let kinds = plan.drawn.iter().map(|d| &d.kind).chain(plan.exact.iter().map(|f| &f.kind));
    kinds.enumerate().filter(|(line, _)| !world.env.faults.has_struck(*line))
}

/// The lines that did nothing. Of a run that is a branch, `branched` says so.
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

/// Why a line that acted did nothing.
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
        (Why::Nobody, format!("{on} meant nobody then"))
    } else if let Some((_, budget)) = spared.first() {
        let mut names: Vec<&str> =
            spared.iter().map(|(host, _)| world.env.hosts[*host].name()).collect();
        names.dedup();
        let names = names.join(", ");
        let budget = world.env.faults.tolerance().show(*budget);
        (Why::Spared, format!("[tolerates] spares {names} ({budget})"))
    } else if report.down.contains(&line) {
        let were = if fired.hosts.len() == 1 { "was" } else { "were" };
        (Why::Down, format!("{hosts} {were} down"))
    } else {
        (Why::Unmet, "nothing met it".to_string())
    }
}

/// What a line waited for, of which so many were still to come.
fn unheard(plan: &Plan, line: usize, left: u64) -> Option<String> {
    let exact = || plan.exact.get(line - plan.drawn.len()).and_then(|fired| fired.when.as_ref());
    match plan.drawn.get(line).map_or_else(exact, |drawn| Some(&drawn.when))? {
        When::Event { word, .. } if Condition::of(word).is_some() => {
            Some(format!("{word} never held"))
        }
        When::Event { word, nth, .. } if left == *nth => Some(format!("no {word} came")),
        When::Event { word, nth, .. } => {
            Some(format!("{word} #{nth} never came, only {} did", nth - left))
        }
        When::At(_) => None,
    }
}

/// Why a line never acted.
fn unfired(unheard: Option<String>, branched: bool, world: &World) -> (Why, String) {
    match unheard {
        _ if branched => (Why::Branched, "it was due outside of its branch".to_string()),
        Some(what) => (Why::NoEvent, what),
        None if world.progress.instants().healed.is_some() => {
            (Why::Late, "the load ended before it was due".to_string())
        }
        None => (Why::Late, "the run ended before it was due".to_string()),
    }
}
