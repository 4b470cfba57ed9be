//! The phases of a run and the transitions between them: boot, load, recovery, settle, downtime,
//! reboot and read-back. Each has a deadline and a condition that ends it early.
//!
//! The last three run only if a check requires data to survive the final fault. They run even after
//! a liveness failure, because data loss is more serious and only the read-back can reveal it.

use std::sync::Arc;

use host::Host;

use super::{
    CONDITION_POLL_NS, DOWNTIME_NS, Engine, LIVENESS_POLL_NS, PREPARE_TIMEOUT_NS, PlanEntry, Stage,
};
use crate::Time;
use crate::backend::SimBackend;
use crate::check::{FinalFault, LivenessStatus, Property, View};
use crate::event::KernelEvent;
use crate::history::{History, Trigger};
use crate::outcome::{Class, Violation};
use crate::plan::{Drawn, When};
use crate::ready::{READY, RunQueue};
use crate::workload::{Client, ClientFuture, Load};
use crate::world::{DiskEvent, EngineEvent, World};

/// A branch discards `1 + number % SHUFFLES` values from the executor's generators, so that tasks
/// interleave differently in each branch.
const SHUFFLES: u64 = 61;

impl Engine {
    pub(super) fn enter(&mut self, stage: Stage, name: &'static str) {
        (self.stage, self.phase) = (stage, name);
        self.shared.emit(&mut self.shared.world(), 0, &KernelEvent::Phase { name });
    }

    /// Advances to the next phase if the current one is finished.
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
                self.abort(
                    "a workload with `before` did not finish within an hour of virtual time"
                        .to_string(),
                );
            }
            Stage::Load { until } if clients_left == 0 || now >= until => self.heal(now),
            Stage::Recovery { until } if clients_left == 0 || now >= until => {
                self.enter_settle(now, "settle");
            }
            Stage::Settle { from, until } => self.settle(now, from, until),
            Stage::Downtime { until } if now >= until => self.power_on(now),
            Stage::Reboot { until } => self.wait_for_reboot(now, until),
            Stage::ReadBack { until } if clients_left == 0 || now >= until => {
                self.finish_read_back(clients_left);
            }
            _ => {}
        }
    }

    /// Runs the workloads with `before` to completion, without faults.
    fn prepare(&mut self, now: Time) {
        if self.setup.prepare_clients.is_empty() {
            return self.start_load(now);
        }
        let until = now + PREPARE_TIMEOUT_NS;
        self.enter(Stage::Prepare { until }, "prepare");
        self.shared.history().preparing = true;
        self.shared.world().env.scheduler.schedule(until, EngineEvent::Phase);
        let numbers = self.setup.prepare_clients.iter().copied().collect();
        self.start_clients(numbers, |workload, client| workload.load(client));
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
            self.load_start = now;
            self.arm(&mut world, &mut history, now);
        }
        self.next_condition_check = now + CONDITION_POLL_NS;
        let numbers =
            (0..self.setup.workloads.len()).filter(|n| !self.setup.prepare_clients.contains(n));
        self.start_clients(numbers.collect(), |workload, client| workload.load(client));
    }

    /// Schedules the armed plan entries, or registers their triggers. A branch's entries that were
    /// due before the branch point are skipped.
    fn arm(&self, world: &mut World, history: &mut History, now: Time) {
        for plan_entry in self.armed.clone() {
            let (when, at) = match &self.setup.plan[plan_entry].0 {
                PlanEntry::Replayed(fired) => (fired.when.as_ref(), fired.at.max(now)),
                PlanEntry::Sampled(sampled) => (Some(&sampled.when), now),
            };
            if let PlanEntry::Sampled(Drawn { each: Some(each), origin, .. }) =
                &self.setup.plan[plan_entry].0
            {
                world.env.faults.add_repeating(plan_entry, origin.0, *each);
            }
            match when {
                Some(When::Event { word: event_name, on, nth, after }) => {
                    let event_name = event_name.clone();
                    let remaining = *nth;
                    let after = *after;
                    let on = on.as_ref().and_then(|n| world.env.hosts.find(n));
                    let trigger =
                        Trigger { line: plan_entry, word: event_name, on, left: remaining, after };
                    if DiskEvent::NAMES.contains(&trigger.word.as_str()) {
                        world.env.faults.add_disk_trigger(trigger);
                    } else {
                        history.triggers.push(trigger);
                    }
                }
                Some(When::At(after)) => {
                    let at = self.load_start + after;
                    if at >= now {
                        world
                            .env
                            .scheduler
                            .schedule(at, EngineEvent::Fire { plan_entry, trigger_host: None });
                    }
                }
                None => world
                    .env
                    .scheduler
                    .schedule(at, EngineEvent::Fire { plan_entry, trigger_host: None }),
            }
        }
    }

    /// Switches the run to the branch's random streams. Unless the plan is an artifact, faults that
    /// have not fired are replaced by the branch's own.
    pub(super) fn fork(&mut self) {
        let Some(branch) = self.setup.fork else { return };
        let shared = self.shared;
        let mut world = shared.world();
        let mut history = shared.history();
        let draws = world.env.draws;
        world.env.faults.branch(self.active.iter().map(|(plan_entry, _)| *plan_entry), draws);
        world.env.draws = draws.branch(branch.number);
        for _ in 0..=branch.number % SHUFFLES {
            READY.with_borrow_mut(RunQueue::reshuffle);
            madsim::rand::random::<u64>();
        }
        let plan_len = self.plan_len;
        if self.setup.fork_from == plan_len && self.is_artifact() {
            return;
        }
        world.env.scheduler.drop_unstarted_faults();
        history.triggers.clear();
        world.env.faults.disable_disk_triggers();
        self.armed = self.setup.fork_from..plan_len;
        if matches!(self.stage, Stage::Load { .. }) {
            let now = world.now();
            self.arm(&mut world, &mut history, now);
            self.next_condition_check = now + CONDITION_POLL_NS;
        }
    }

    fn is_artifact(&self) -> bool {
        self.setup.plan.iter().any(|(plan_entry, _)| matches!(plan_entry, PlanEntry::Replayed(_)))
    }

    fn start_clients(
        &mut self,
        numbers: Vec<usize>,
        start: fn(Arc<dyn Load>, Client) -> ClientFuture,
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
            let (workload, first) = self.setup.workloads[number].clone();
            let client = Client {
                host: Host::new(Arc::new(backend)),
                number: number as u64,
                index: number as u64 - first,
                members: self.shared.world().env.hosts.members(host),
                mask: self.setup.mask.clone(),
                shared: self.shared,
                host_index: host,
            };
            let shared = self.shared;
            let root = async move {
                // Called inside the task, so that what it spawns on madsim belongs to this host.
                start(workload, client).await;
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

    /// Ends every fault and boots every node that is down. Also stops the workloads, unless the
    /// scenario has a recovery phase.
    fn heal(&mut self, now: Time) {
        let has_recovery = self.setup.recovery_ns > 0;
        if !has_recovery {
            self.end_load(now);
        }
        {
            let mut world = self.shared.world();
            world.env.scheduler.drop_plan();
            world.env.faults.disable_disk_triggers();
            world.progress.heal(now);
            self.shared.history().armed = false;
        }
        let active_entries: Vec<usize> =
            self.active.iter().map(|(plan_entry, _)| *plan_entry).collect();
        for plan_entry in active_entries {
            self.end_fault(plan_entry);
        }
        {
            let mut world = self.shared.world();
            for host in world.env.hosts.nodes() {
                world.resume(host);
                world.boot(host);
            }
        }
        if !has_recovery {
            return self.enter_settle(now, "heal");
        }
        let until = now + self.setup.recovery_ns;
        self.enter(Stage::Recovery { until }, "heal");
        let mut world = self.shared.world();
        world.env.scheduler.schedule(until, EngineEvent::Phase);
        // If all clients have already finished, the recovery phase ends immediately.
        world.env.scheduler.wake_engine();
    }

    /// Cancels the client tasks.
    fn end_load(&mut self, now: Time) {
        let mut world = self.shared.world();
        for task in &self.client_tasks {
            world.cancel_task(*task);
        }
        world.env.hosts.end_client_round();
        world.progress.end_load(now);
    }

    /// Starts the settle phase, which has neither workloads nor faults.
    fn enter_settle(&mut self, now: Time, name: &'static str) {
        if self.setup.recovery_ns > 0 {
            self.end_load(now);
        }
        let until = now + self.setup.settle_ns;
        self.enter(Stage::Settle { from: now, until }, name);
        self.shared.world().env.scheduler.schedule(now + LIVENESS_POLL_NS, EngineEvent::Phase);
    }

    /// Returns the `eventually` checks that do not hold yet, each as its name and what it is
    /// waiting for.
    fn unmet_properties(&self) -> Vec<(String, String)> {
        let world = self.shared.world();
        let history = self.shared.history();
        let view = View { world: &world, roles: &history.roles };
        let eventually = history.watches.iter().filter(|w| w.claim == Property::Eventually);
        eventually
            .filter_map(|w| match w.check.standing(&view) {
                LivenessStatus::Holds => None,
                LivenessStatus::Awaits(what) => Some((w.word.clone(), what)),
            })
            .collect()
    }

    /// Whether any check reports that the cluster has not recovered. Earlier missed deadlines are
    /// ignored, because they do not excuse a failed read now.
    fn is_unrecovered(&self) -> bool {
        let world = self.shared.world();
        let history = self.shared.history();
        let view = View { world: &world, roles: &history.roles };
        let mut eventually = history.watches.iter().filter(|w| w.claim == Property::Eventually);
        eventually.any(|w| match w.check.is_back(&view) {
            Some(back) => !back,
            None => !w.expected && w.check.standing(&view) != LivenessStatus::Holds,
        })
    }

    fn settle(&mut self, now: Time, from: Time, until: Time) {
        if now < from + LIVENESS_POLL_NS {
            return;
        }
        let unmet = self.unmet_properties();
        if !unmet.is_empty() && now < until {
            self.shared.world().env.scheduler.schedule(now + LIVENESS_POLL_NS, EngineEvent::Phase);
            return;
        }
        for (check, what) in unmet {
            self.report_liveness_failure(check, what);
        }
        {
            let world = self.shared.world();
            self.shared.history().close_measures(&world);
        }
        if self.setup.read_back_check.is_none() {
            return self.complete();
        }
        self.final_fault(now);
    }

    /// Takes all nodes down simultaneously, as configured by `check.final_fault`.
    fn final_fault(&mut self, now: Time) {
        let fault = self.setup.final_fault;
        let until = if fault == FinalFault::None { now } else { now + DOWNTIME_NS };
        self.enter(Stage::Downtime { until }, "blackout");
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
        // The clients of a workload share one workload object, so only the first client's is
        // queried.
        let workloads =
            (0..).zip(&self.setup.workloads).filter(|(number, (_, first))| number == first);
        self.report.untested =
            workloads.filter_map(|(_, (workload, _))| workload.untested()).collect();
        self.report.completed = true;
        self.stage = Stage::Over;
    }

    /// Records a liveness violation. Each check is reported only once, so not again after the final
    /// fault.
    fn report_liveness_failure(&mut self, check: String, text: String) {
        let world = self.shared.world();
        let mut history = self.shared.history();
        // A muted check is not in the list and is not reported.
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
        self.stage = Stage::Reboot { until };
        let mut world = self.shared.world();
        for host in world.env.hosts.nodes() {
            world.boot(host);
        }
        world.env.scheduler.schedule(now + LIVENESS_POLL_NS, EngineEvent::Phase);
    }

    fn wait_for_reboot(&mut self, now: Time, until: Time) {
        let up = {
            let world = self.shared.world();
            let hosts = &world.env.hosts;
            hosts.nodes().all(|host| hosts[host].is_live() || hosts[host].has_refused())
        };
        if now < until && !(up && self.unmet_properties().is_empty()) {
            self.shared.world().env.scheduler.schedule(now + LIVENESS_POLL_NS, EngineEvent::Phase);
            return;
        }
        for (check, what) in self.unmet_properties() {
            self.report_liveness_failure(check, format!("after final fault: {what}"));
        }
        let overdue = self.is_unrecovered();
        self.shared.world().progress.begin_read_back(overdue);
        let retries =
            self.setup.workloads.iter().map(|(workload, _)| workload.read_back_timeout()).max();
        let retries_ns = host::unit::nanos(retries.unwrap_or_default());
        let until = now + retries_ns + self.setup.settle_ns.max(self.setup.duration_ns);
        self.enter(Stage::ReadBack { until }, "read_back_begins");
        self.shared.world().env.scheduler.schedule(until, EngineEvent::Phase);
        let all = (0..self.setup.workloads.len()).collect();
        self.start_clients(all, |workload, client| workload.read_back(client));
    }

    fn finish_read_back(&mut self, clients_left: usize) {
        let check = self.setup.read_back_check.clone().filter(|_| clients_left > 0);
        if let Some(check) = check {
            let text = format!(
                "{clients_left} of {} clients were still reading back when the time for it ran out; \
                 if the system is only slow to recover, raise `settle`",
                self.setup.workloads.len()
            );
            self.report_liveness_failure(check, text);
        }
        self.complete();
    }
}
