//! Executes the plan. When a planned fault is due, the engine selects its hosts, injects it and
//! records it as fired. Later it ends the fault.
//!
//! A fault's random streams are keyed by its position in the scenario, so no other fault can shift
//! them.

use super::{Engine, PlanLine, Stage};
use crate::Time;
use crate::event::KernelEvent;
use crate::fault::Control;
use crate::model::files::Survivor;
use crate::plan::{Fired, Selector, When};
use crate::world::{EngineEvent, World};

impl Engine {
    /// Fires a planned fault. It is recorded with the time at which it was due, so that a replay is
    /// due at the same time.
    pub(super) fn fire(&mut self, at: Time, line: usize, there: Option<usize>) {
        let Stage::Load { until } = self.stage else { return };
        let shared = self.shared;
        let mut world = shared.world();
        let history = shared.history();
        self.strikes(&world, line);
        let (plan, fault) = &self.setup.lines[line];
        let mut control = Control::new(&mut world, line, key(plan), BEGIN);
        let (hosts, mut fired) = match plan {
            PlanLine::Exact(fired) => {
                control.replay = Some(fired.survivors.clone());
                let all = &control.world.env.hosts;
                let hosts = fired.hosts.iter().filter_map(|name| all.find(name)).collect();
                let at = if fired.when.is_some() { at } else { fired.at };
                (hosts, Fired { survivors: Vec::new(), at, ..fired.clone() })
            }
            PlanLine::Drawn(drawn) => {
                let hosts = select(&mut control, &history, &drawn.on, there);
                let kind = drawn.kind.clone();
                let params = drawn.params.clone();
                let names = hosts.iter().map(|h| control.name(*h)).collect();
                let trigger = match (&drawn.when, there) {
                    (When::Event { .. }, Some(host)) => {
                        format!("{} (on {})", drawn.when.show(), control.name(host))
                    }
                    _ => drawn.when.show(),
                };
                let lasts = drawn.lasts;
                let origin = drawn.origin;
                let survivors = Vec::new();
                let hit = names;
                let when = None;
                let fired =
                    Fired { kind, params, hosts: hit, at, trigger, lasts, survivors, origin, when };
                (hosts, fired)
            }
        };
        drop(history);
        if hosts.is_empty() {
            // No host was selected. The artifact still records the fault, because the engine woke
            // up for it.
            self.report.fired.push((line, fired));
            return;
        }
        if hosts.iter().all(|host| !control.world.env.hosts[*host].is_live()) {
            self.report.down.insert(line);
        }
        // All faults end with the load phase.
        control.until = if fired.lasts > 0 { until.min(fired.at + fired.lasts) } else { until };
        let text = fault.begin(&mut control, &hosts);
        let survivors = control.survivors;
        let agains = control.agains;
        fired.survivors = named(&world, survivors);
        if fired.lasts > 0 {
            let at = fired.at + fired.lasts;
            world.env.scheduler.schedule(at, EngineEvent::FaultEnd { line });
        }
        for (after, number) in agains {
            world.env.scheduler.schedule(at + after, EngineEvent::FaultAgain { line, number });
        }
        // The fault's own event precedes the events that it caused.
        let kind = fired.kind.clone();
        world.env.outbox.push_front(hosts[0], KernelEvent::Fault { kind, text });
        self.report.fired.push((line, fired));
        self.active.push((line, hosts));
    }

    /// Appends a plan entry for each firing of a repeating fault, up to the given index. Each entry
    /// has the same action as the repeating fault, but its own time and hosts.
    fn strikes(&mut self, world: &World, line: usize) {
        let lines = &mut self.setup.lines;
        while lines.len() <= line {
            let next = world.env.faults.strikes()[lines.len() - self.planned];
            let (PlanLine::Drawn(drawn), fault) = &lines[next.of] else {
                unreachable!("a fault replayed from an artifact fires only once")
            };
            let strike = (PlanLine::Drawn(drawn.strike(next.nth, next.after)), fault.clone());
            lines.push(strike);
        }
    }

    /// Runs a follow-up action of a planned fault, if the fault is still active.
    pub(super) fn again(&mut self, at: Time, line: usize, number: u64) {
        let Some((_, hosts)) = self.active.iter().find(|(l, _)| *l == line) else { return };
        let mut world = self.shared.world();
        let (plan, fault) = &self.setup.lines[line];
        world.env.note("again", key(plan), number);
        let mut control = Control::new(&mut world, line, key(plan), AGAIN + number);
        if let PlanLine::Exact(fired) = plan {
            control.replay = Some(fired.survivors.clone());
        }
        fault.again(&mut control, hosts, number);
        let survivors = control.survivors;
        let agains = control.agains;
        let survivors = named(&world, survivors);
        for (after, number) in agains {
            world.env.scheduler.schedule(at + after, EngineEvent::FaultAgain { line, number });
        }
        if let Some((_, fired)) = self.report.fired.iter_mut().find(|(l, _)| *l == line) {
            fired.survivors.extend(survivors);
        }
    }

    /// Ends a planned fault, if it is active.
    pub(super) fn end_line(&mut self, line: usize) {
        let Some(i) = self.active.iter().position(|(l, _)| *l == line) else { return };
        let (_, hosts) = self.active.remove(i);
        let mut world = self.shared.world();
        let mut control = Control::new(&mut world, line, key(&self.setup.lines[line].0), END);
        self.setup.lines[line].1.end(&mut control, &hosts);
    }
}

/// The step numbers that key a fault's random streams. Follow-up actions use `STEP_AGAIN` plus
/// their own number.
const BEGIN: u64 = 0;
const END: u64 = 1;
const AGAIN: u64 = 2;

/// Replaces the host indices in power-loss outcomes with host names.
fn named(world: &World, survivors: Vec<(usize, Vec<Survivor>)>) -> Vec<(String, Vec<Survivor>)> {
    let name = |(host, list): (usize, _)| (world.env.hosts[host].name().to_string(), list);
    survivors.into_iter().map(name).collect()
}

/// Returns the key of a planned fault's random streams. It depends on the fault's position in the
/// scenario, not on the other sampled faults.
fn key(plan: &PlanLine) -> u64 {
    let (spec, n) = match plan {
        PlanLine::Drawn(drawn) => drawn.origin,
        PlanLine::Exact(fired) => fired.origin,
    };
    spec << 32 | n
}

/// Resolves a selector to hosts, using the current state of the cluster.
fn select(
    control: &mut Control<'_>,
    history: &crate::history::History,
    on: &Selector,
    there: Option<usize>,
) -> Vec<usize> {
    let nodes = control.nodes();
    let live: Vec<usize> = (0..nodes).filter(|h| control.world.env.hosts[*h].is_live()).collect();
    let says = |h: &usize, word: &str| history.roles[*h].is_some_and(|r| r.word == word);
    let leader =
        live.iter().copied().filter(|h| says(h, "leader")).max_by_key(|h| history.role_since[*h]);
    let draw = |control: &mut Control<'_>, mut from: Vec<usize>, count: usize| {
        let mut out = Vec::new();
        while out.len() < count && !from.is_empty() {
            let i = control.rng.below(from.len() as u64) as usize;
            out.push(from.remove(i));
        }
        out.sort_unstable();
        out
    };
    match on {
        Selector::Leader => leader.into_iter().collect(),
        Selector::Follower => {
            let followers = live.into_iter().filter(|h| Some(*h) != leader).collect();
            draw(control, followers, 1)
        }
        Selector::One => draw(control, live, 1),
        Selector::Minority => draw(control, (0..nodes).collect(), (nodes - 1) / 2),
        Selector::Majority => draw(control, (0..nodes).collect(), nodes / 2 + 1),
        Selector::Each => live,
        Selector::There => there.into_iter().filter(|h| *h < nodes).collect(),
        Selector::Named(names) => {
            let named = |name: &String| control.world.env.hosts.find(name);
            let mut hosts: Vec<Option<usize>> = names
                .iter()
                .map(|name| if name == "leader" { leader } else { named(name) })
                .collect();
            for i in (0..names.len()).filter(|i| names[*i] == "follower") {
                let free = |h: &usize| Some(*h) != leader && !hosts.contains(&Some(*h));
                hosts[i] = draw(control, live.iter().copied().filter(free).collect(), 1).pop();
            }
            // Select no host if any is missing. Otherwise the rest would shift position and end up
            // on the wrong sides.
            hosts.into_iter().collect::<Option<_>>().unwrap_or_default()
        }
    }
}
