//! The phases of a run, and what moves it from one to the next. Boot, load, recovery, settle, dark, return,
//! read back: each has a time after which it ends, and a condition on which it ends early. The last three
//! exist only where something was promised to outlive a blackout, and they come also after something good
//! did not happen in time: what is lost weighs more than what is late, and only reading back shows it.

use std::sync::Arc;

use host::Host;

use super::{ASK_EVERY_NS, DARK_NS, Engine, LOOK_EVERY_NS, PREPARE_NS, PlanLine, Stage};
use crate::Time;
use crate::backend::SimBackend;
use crate::check::{FinalFault, Property, Standing, View};
use crate::event::KernelEvent;
use crate::history::{History, Trigger};
use crate::outcome::{Class, Violation};
use crate::plan::{Drawn, When};
use crate::ready::{READY, Ready};
use crate::workload::{Client, ClientFuture, Load};
use crate::world::{EngineEvent, Moment, World};

/// A branch takes one more than its number, up to this, from what the executor draws from, so that tasks
/// interleave otherwise in each.
const SHUFFLES: u64 = 61;

impl Engine {
    pub(super) fn enter(&mut self, stage: Stage, name: &'static str) {
        (self.stage, self.phase) = (stage, name);
        self.shared.emit(&mut self.shared.world(), 0, &KernelEvent::Phase { name });
    }

    /// Moves the run on, if it is time.
    pub(super) fn step(&mut self) {
        let (now, stop, clients_left) = {
            let world = self.shared.world();
            (world.now(), world.env.status.is_stopped(), world.progress.clients_left())
        };
        if stop || self.setup.until.is_some_and(|until| now >= until) {
            self.stage = Stage::Over;
            return;
        }
        match self.stage {
            Stage::Boot if now >= self.setup.boot_ns => self.prepare(now),
            Stage::Prepare { .. } if clients_left == 0 => self.start_load(now),
            Stage::Prepare { until } if now >= until => {
                self.give_up("a load with `before` is not done after an hour".to_string());
            }
            Stage::Load { until } if clients_left == 0 || now >= until => self.heal(now),
            Stage::Recovery { until } if clients_left == 0 || now >= until => {
                self.enter_settle(now, "settle");
            }
            Stage::Settle { from, until } => self.settle(now, from, until),
            Stage::Dark { until } if now >= until => self.power_on(now),
            Stage::Return { until } => self.wait_for_return(now, until),
            Stage::ReadBack { until } if clients_left == 0 || now >= until => {
                self.finish_read_back(clients_left);
            }
            _ => {}
        }
    }

    /// Loads that come before the others run to their end, in a calm.
    fn prepare(&mut self, now: Time) {
        if self.setup.before.is_empty() {
            return self.start_load(now);
        }
        let until = now + PREPARE_NS;
        self.enter(Stage::Prepare { until }, "prepare");
        self.shared.history().preparing = true;
        self.shared.world().env.scheduler.schedule(until, EngineEvent::Phase);
        let numbers = self.setup.before.iter().copied().collect();
        self.start_clients(numbers, |load, client| load.load(client));
    }

    fn start_load(&mut self, now: Time) {
        let until = now + self.setup.duration_ns;
        self.enter(Stage::Load { until }, "load");
        {
            let mut world = self.shared.world();
            world.progress.begin_load(now);
            let mut history = self.shared.history();
            (history.armed, history.preparing) = (true, false);
            world.env.scheduler.schedule(until, EngineEvent::Phase);
            self.load_from = now;
            self.arm(&mut world, &mut history, now);
        }
        self.next_look = now + LOOK_EVERY_NS;
        let numbers = (0..self.setup.loads.len()).filter(|n| !self.setup.before.contains(n));
        self.start_clients(numbers.collect(), |load, client| load.load(client));
    }

    /// Puts the lines of the plan that are in force into the future. What a branch's line would have done
    /// before the branch began is not done.
    fn arm(&self, world: &mut World, history: &mut History, now: Time) {
        for line in self.armed.clone() {
            let (when, at) = match &self.setup.lines[line].0 {
                PlanLine::Exact(fired) => (fired.when.as_ref(), fired.at.max(now)),
                PlanLine::Drawn(drawn) => (Some(&drawn.when), now),
            };
            if let PlanLine::Drawn(Drawn { each: Some(each), origin, .. }) =
                &self.setup.lines[line].0
            {
                world.env.faults.strike_each(line, origin.0, *each);
            }
            match when {
                Some(When::Event { word, on, nth, after }) => {
                    let word = word.clone();
                    let left = *nth;
                    let after = *after;
                    let on = on.as_ref().and_then(|n| world.env.hosts.find(n));
                    let trigger = Trigger { line, word, on, left, after };
                    if Moment::WORDS.contains(&trigger.word.as_str()) {
                        world.env.faults.await_moment(trigger);
                    } else {
                        history.triggers.push(trigger);
                    }
                }
                Some(When::At(after)) => {
                    let at = self.load_from + after;
                    if at >= now {
                        world.env.scheduler.schedule(at, EngineEvent::Fire { line, there: None });
                    }
                }
                None => world.env.scheduler.schedule(at, EngineEvent::Fire { line, there: None }),
            }
        }
    }

    /// The run leaves its seed's draws. Lines that have not acted are forgotten, unless the plan is an
    /// artifact, and the branch's own take their place.
    pub(super) fn fork(&mut self) {
        let Some(branch) = self.setup.fork else { return };
        let shared = self.shared;
        let mut world = shared.world();
        let mut history = shared.history();
        let draws = world.env.draws;
        world.env.faults.branch(self.active.iter().map(|(line, _)| *line), draws);
        world.env.draws = draws.branch(branch.number);
        for _ in 0..=branch.number % SHUFFLES {
            READY.with_borrow_mut(Ready::reshuffle);
            madsim::rand::random::<u64>();
        }
        let lines = self.planned;
        if self.setup.fork_from == lines && self.is_artifact() {
            return;
        }
        world.env.scheduler.drop_fires();
        history.triggers.clear();
        world.env.faults.stop_awaiting_moments();
        self.armed = self.setup.fork_from..lines;
        if matches!(self.stage, Stage::Load { .. }) {
            let now = world.now();
            self.arm(&mut world, &mut history, now);
            self.next_look = now + LOOK_EVERY_NS;
        }
    }

    fn is_artifact(&self) -> bool {
        self.setup.lines.iter().any(|(line, _)| matches!(line, PlanLine::Exact(_)))
    }

    fn start_clients(
        &mut self,
        numbers: Vec<usize>,
        act: fn(Arc<dyn Load>, Client) -> ClientFuture,
    ) {
        let nodes = {
            let mut world = self.shared.world();
            world.progress.start_clients(numbers.len());
            world.env.hosts.nodes().len()
        };
        self.client_tasks.clear();
        for number in numbers {
            let host = nodes + number;
            let name = self.shared.world().env.hosts[host].name().to_string();
            let backend = SimBackend::new(self.shared, host, 1, name);
            let (load, first) = self.setup.loads[number].clone();
            let client = Client {
                host: Host::new(Arc::new(backend)),
                number: number as u64,
                index: number as u64 - first,
                members: self.shared.world().env.hosts.members(host),
                mask: self.setup.mask.clone(),
                shared: self.shared,
                at: host,
            };
            let shared = self.shared;
            let root = async move {
                // Called inside the task, so that what it spawns on madsim belongs to this host.
                act(load, client).await;
                let mut world = shared.world();
                world.progress.finish_client();
                if world.progress.clients_left() == 0 {
                    world.env.scheduler.wake_engine();
                }
            };
            let task = self.spawn_root(host, Box::pin(root));
            self.client_tasks.push(task);
        }
    }

    /// Ends every fault and starts what is down; the load ends too, unless it is to go on for a while.
    fn heal(&mut self, now: Time) {
        let goes_on = self.setup.recovery_ns > 0;
        if !goes_on {
            self.end_load(now);
        }
        {
            let mut world = self.shared.world();
            world.env.scheduler.drop_plan();
            world.env.faults.stop_awaiting_moments();
            world.progress.heal(now);
            self.shared.history().armed = false;
        }
        let lines: Vec<usize> = self.active.iter().map(|(line, _)| *line).collect();
        for line in lines {
            self.end_line(line);
        }
        {
            let mut world = self.shared.world();
            for host in world.env.hosts.nodes() {
                world.resume(host);
                world.boot(host);
            }
        }
        if !goes_on {
            return self.enter_settle(now, "heal");
        }
        let until = now + self.setup.recovery_ns;
        self.enter(Stage::Recovery { until }, "heal");
        let mut world = self.shared.world();
        world.env.scheduler.schedule(until, EngineEvent::Phase);
        // Clients that are done already have nothing to go on with.
        world.env.scheduler.wake_engine();
    }

    /// Clients ask for no more.
    fn end_load(&mut self, now: Time) {
        let mut world = self.shared.world();
        for task in &self.client_tasks {
            world.cancel_task(*task);
        }
        world.env.hosts.end_client_round();
        world.progress.end_load(now);
    }

    /// Neither load nor faults from here on.
    fn enter_settle(&mut self, now: Time, name: &'static str) {
        if self.setup.recovery_ns > 0 {
            self.end_load(now);
        }
        let until = now + self.setup.settle_ns;
        self.enter(Stage::Settle { from: now, until }, name);
        self.shared.world().env.scheduler.schedule(now + ASK_EVERY_NS, EngineEvent::Phase);
    }

    /// The first claim that has not come about: its word and what it awaits.
    fn awaited(&self) -> Vec<(String, String)> {
        let world = self.shared.world();
        let history = self.shared.history();
        let view = View { world: &world, roles: &history.roles };
        let eventually = history.watches.iter().filter(|w| w.claim == Property::Eventually);
        eventually
            .filter_map(|w| match w.check.standing(&view) {
                Standing::Holds => None,
                Standing::Awaits(what) => Some((w.word.clone(), what)),
            })
            .collect()
    }

    /// Whether some claim tells that the cluster is not back. What was late once is not asked about: that
    /// excuses nothing which cannot be read now.
    fn is_away(&self) -> bool {
        let world = self.shared.world();
        let history = self.shared.history();
        let view = View { world: &world, roles: &history.roles };
        let mut eventually = history.watches.iter().filter(|w| w.claim == Property::Eventually);
        eventually.any(|w| match w.check.is_back(&view) {
            Some(back) => !back,
            None => !w.expected && w.check.standing(&view) != Standing::Holds,
        })
    }

    fn settle(&mut self, now: Time, from: Time, until: Time) {
        if now < from + ASK_EVERY_NS {
            return;
        }
        let awaited = self.awaited();
        if !awaited.is_empty() && now < until {
            self.shared.world().env.scheduler.schedule(now + ASK_EVERY_NS, EngineEvent::Phase);
            return;
        }
        for (check, what) in awaited {
            self.liveness(check, what);
        }
        {
            let world = self.shared.world();
            self.shared.history().close_measures(&world);
        }
        if self.setup.reads_back.is_none() {
            return self.complete();
        }
        self.final_fault(now);
    }

    /// Takes all nodes down at once, as `check.final_fault` says.
    fn final_fault(&mut self, now: Time) {
        let fault = self.setup.final_fault;
        let until = if fault == FinalFault::None { now } else { now + DARK_NS };
        self.enter(Stage::Dark { until }, "blackout");
        let mut world = self.shared.world();
        for host in world.env.hosts.nodes() {
            match fault {
                FinalFault::PowerLoss => {
                    let mut rng =
                        world.env.draws.stream("blackout", world.env.hosts.identity(host), 0);
                    world.power_loss(host, &mut rng, None, None);
                }
                FinalFault::Crash => {
                    world.crash(host);
                }
                FinalFault::None => {}
            }
        }
        world.env.scheduler.schedule(until, EngineEvent::Phase);
    }

    /// Ends a run that went through all of its phases.
    fn complete(&mut self) {
        // The clients of a workload share its load, so only the first one is asked.
        let loads = (0..).zip(&self.setup.loads).filter(|(number, (_, first))| number == first);
        self.report.untested = loads.filter_map(|(_, (load, _))| load.untested()).collect();
        self.report.completed = true;
        self.stage = Stage::Over;
    }

    /// Something good did not happen in time. It is said once, and not again after the blackout.
    fn liveness(&mut self, check: String, text: String) {
        let world = self.shared.world();
        let mut history = self.shared.history();
        // One that was muted nobody asks for.
        let Some(watch) = history.watches.iter_mut().find(|w| w.word == check) else { return };
        if std::mem::replace(&mut watch.overdue, true) {
            return;
        }
        if !watch.expected {
            self.report.class.get_or_insert(Class::Liveness);
        }
        let violation = Violation { check, at_ns: world.now(), hosts: Vec::new(), text };
        history.violations.push(violation);
    }

    fn power_on(&mut self, now: Time) {
        let until = now + self.setup.settle_ns;
        self.stage = Stage::Return { until };
        let mut world = self.shared.world();
        for host in world.env.hosts.nodes() {
            world.boot(host);
        }
        world.env.scheduler.schedule(now + ASK_EVERY_NS, EngineEvent::Phase);
    }

    fn wait_for_return(&mut self, now: Time, until: Time) {
        let up = {
            let world = self.shared.world();
            let hosts = &world.env.hosts;
            hosts.nodes().all(|host| hosts[host].is_live() || hosts[host].has_refused())
        };
        if now < until && !(up && self.awaited().is_empty()) {
            self.shared.world().env.scheduler.schedule(now + ASK_EVERY_NS, EngineEvent::Phase);
            return;
        }
        for (check, what) in self.awaited() {
            self.liveness(check, format!("after the blackout: {what}"));
        }
        let overdue = self.is_away();
        self.shared.world().progress.begin_read_back(overdue);
        let retries = self.setup.loads.iter().map(|(load, _)| load.read_back_timeout()).max();
        let retries_ns = host::unit::nanos(retries.unwrap_or_default());
        let until = now + retries_ns + self.setup.settle_ns.max(self.setup.duration_ns);
        self.enter(Stage::ReadBack { until }, "read_back_begins");
        self.shared.world().env.scheduler.schedule(until, EngineEvent::Phase);
        let all = (0..self.setup.loads.len()).collect();
        self.start_clients(all, |load, client| load.read_back(client));
    }

    fn finish_read_back(&mut self, clients_left: usize) {
        let check = self.setup.reads_back.clone().filter(|_| clients_left > 0);
        if let Some(check) = check {
            let text = format!(
                "{clients_left} of {} clients were still reading back when the time for it ran out; \
                 if the system is only slow to recover, raise `settle`",
                self.setup.loads.len()
            );
            self.liveness(check, text);
        }
        self.complete();
    }
}
