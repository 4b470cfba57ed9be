//! The engine, which the executor polls like a task. It handles due events, moves the run through
//! its phases, fires the plan's faults, and sleeps until the next event.
//!
//! The phases are boot, prepare (only for workloads with `before`), load (with the plan's faults),
//! heal, recovery (load without faults), settle, final fault (only if a check reads data back) and
//! verdict. Invariants must hold while faults are active. Once all faults are healed, liveness
//! properties must hold within `settle`. If one does not, the verdict names what is missing and on
//! which hosts.

mod faults;
mod phases;
mod stall;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use host::Host;

use crate::Time;
use crate::backend::SimBackend;
use crate::branch::Branch;
use crate::check::FinalFault;
use crate::event::KernelEvent;
use crate::fault::Fault;
use crate::observe::RunObservers;
use crate::outcome::{Class, Violation};
use crate::panics::contained;
use crate::plan::{Drawn, Fired, Mask};
use crate::registry::{Boot, Params};
use crate::shared::Shared;
use crate::task::spawn;
use crate::unsupported;
use crate::workload::Load;
use crate::world::{EngineEvent, ScheduledEvent, Snapshot};
use stall::Stall;

/// How often `eventually` checks are polled.
const LIVENESS_POLL_NS: Time = 50_000_000;
/// The minimum interval between evaluations of metric conditions. The interval grows to 1% of the
/// elapsed load phase, because an evaluation's cost is proportional to the data collected.
const CONDITION_POLL_NS: Time = 50_000_000;
/// The time limit for workloads with `before`.
const PREPARE_TIMEOUT_NS: Time = 3_600_000_000_000;
/// How long all nodes stay down after the final fault.
const DOWNTIME_NS: Time = 500_000_000;
/// How long the run must be idle to count as stalled. A woken task runs within this time, but the
/// engine may be polled again first.
const STALL_GRACE_NS: Time = 1_000_000;
/// The number of engine events between two checks of the run's memory use.
const MEMORY_CHECK_STRIDE: u64 = 256;

/// A planned fault: either sampled from the scenario, or replayed exactly from an artifact.
pub(crate) enum PlanEntry {
    Sampled(Drawn),
    Replayed(Fired),
}

/// Builds the node again with some of its settings overridden.
pub(crate) type Reconfigure = Box<dyn Fn(&Params) -> Result<Boot, String> + Send>;

/// The engine's configuration for one run.
pub(crate) struct Setup {
    pub boot: Boot,
    pub reconfigure: Reconfigure,
    pub workloads: Vec<(Arc<dyn Load>, u64)>,
    /// The numbers of the clients whose workload has `before` and runs in the prepare phase.
    pub prepare_clients: BTreeSet<usize>,
    pub plan: Vec<(PlanEntry, Arc<dyn Fault>)>,
    pub boot_ns: Time,
    pub duration_ns: Time,
    /// How long clients keep running after the heal.
    pub recovery_ns: Time,
    pub settle_ns: Time,
    /// The name of the check that needs a read-back after the final fault. `None` skips both.
    pub read_back_check: Option<String>,
    pub final_fault: FinalFault,
    pub mask: Arc<Mask>,
    /// `limits.polls` and `limits.memory`.
    pub polls_max: u64,
    pub bytes_max: u64,
    pub until: Option<Time>,
    /// The branch point, if any. Plan entries from index `fork_from` on are armed only at that
    /// point.
    pub fork: Option<Branch>,
    pub fork_from: usize,
    /// When to take a snapshot of the world's state and end the run. `Time::MAX` means at the run's
    /// natural end.
    pub snapshot_at: Option<Time>,
    pub audience: RunObservers,
}

/// The engine's part of a run's result.
#[derive(Default)]
pub(crate) struct Report {
    pub fired: Vec<(usize, Fired)>,
    /// The plan entries whose target hosts were all down when they fired.
    pub fired_on_down_hosts: BTreeSet<usize>,
    pub class: Option<Class>,
    pub snapshot: Option<Snapshot>,
    /// An error in the scenario that was found during the run. If set, the run has no verdict.
    pub scenario_error: Option<String>,
    /// The first time that clients waited and nothing was scheduled.
    pub stall: Option<Stall>,
    /// Whether the run went through all of its phases.
    pub completed: bool,
    /// The reasons why workloads of a completed run tested nothing.
    pub untested: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Boot,
    Prepare {
        until: Time,
    },
    Load {
        until: Time,
    },
    /// All faults are healed, but clients are still running.
    Recovery {
        until: Time,
    },
    Settle {
        from: Time,
        until: Time,
    },
    Downtime {
        until: Time,
    },
    Reboot {
        until: Time,
    },
    ReadBack {
        until: Time,
    },
    Over,
}

pub(crate) struct Engine {
    shared: Shared,
    setup: Setup,
    stage: Stage,
    phase: &'static str,
    /// When the load phase began.
    load_start: Time,
    /// The number of entries in the original plan. Entries for each firing of a repeating fault are
    /// appended after them.
    plan_len: usize,
    armed: std::ops::Range<usize>,
    active: Vec<(usize, Vec<usize>)>,
    client_tasks: Vec<u64>,
    report: Report,
    events_handled: u64,
    idle_since: Option<(Time, u64)>,
    /// The earliest time of the next evaluation of metric conditions. No timer is set for it,
    /// because a replay has no conditions.
    next_condition_check: Time,
}

impl Engine {
    pub fn new(shared: Shared, setup: Setup) -> Engine {
        {
            let mut world = shared.world();
            for host in world.env.hosts.nodes() {
                world.boot(host);
            }
            let at = setup.boot_ns;
            world.env.scheduler.schedule(at, EngineEvent::Phase);
            if let Some(branch) = setup.fork {
                world.env.scheduler.schedule(branch.at, EngineEvent::Fork);
            }
            if let Some(at) = setup.snapshot_at.filter(|at| *at < Time::MAX) {
                world.env.scheduler.schedule(at, EngineEvent::Snapshot);
            }
            world.env.scheduler.schedule(0, EngineEvent::Phase);
            if let Some(at) = setup.until {
                world.env.scheduler.schedule(at, EngineEvent::Phase);
            }
            world.env.scheduler.enable_alarms();
        }
        let armed = 0..setup.fork_from;
        let planned = setup.plan.len();
        Engine {
            shared,
            setup,
            stage: Stage::Boot,
            phase: "boot",
            load_start: 0,
            plan_len: planned,
            armed,
            active: Vec::new(),
            client_tasks: Vec::new(),
            report: Report::default(),
            events_handled: 0,
            idle_since: None,
            next_condition_check: Time::MAX,
        }
    }

    fn handle(&mut self, at: Time, due: ScheduledEvent) {
        let Some(event) = self.shared.world().dispatch(due) else { return };
        match event {
            EngineEvent::Boot { host } => self.boot(host),
            EngineEvent::Panicked { host, text, .. } if unsupported::is_reported_by(&text) => {
                let name = self.shared.world().env.hosts[host].name().to_string();
                self.abort(format!("{name}: {text}"));
            }
            EngineEvent::Panicked { host, boot, text } => {
                self.shared.world().on_panic(host, boot, text)
            }
            EngineEvent::Fire { plan_entry, trigger_host: event_host } => {
                self.fire(at, plan_entry, event_host)
            }
            EngineEvent::FaultAgain { plan_entry, number } => {
                self.fire_again(at, plan_entry, number)
            }
            EngineEvent::FaultEnd { plan_entry } => self.end_fault(plan_entry),
            EngineEvent::Phase => self.step(),
            EngineEvent::Fork => self.fork(),
            EngineEvent::Snapshot => {
                self.take_snapshot();
                self.stage = Stage::Over;
            }
        }
    }

    /// Takes a snapshot of the world's state for the report.
    fn take_snapshot(&mut self) {
        let world = self.shared.world();
        let history = self.shared.history();
        let last_events = history.last_events.as_ref();
        let snapshot = world.snapshot(self.phase, last_events.unwrap_or(&Default::default()));
        self.report.snapshot = Some(snapshot);
    }

    /// Emits the simulator's pending events and drops the futures of discarded tasks.
    fn flush(&mut self) {
        let (events, discarded) = {
            let mut world = self.shared.world();
            let env = &mut world.env;
            if env.scheduler.has_discarded() {
                env.hosts.mark_changed();
            } else if env.outbox.is_empty() {
                return;
            }
            (env.outbox.take(), env.scheduler.take_discarded())
        };
        for (host, event) in events {
            self.shared.emit(&mut self.shared.world(), host, &event);
        }
        for future in discarded {
            // A node's `Drop` may panic. Its boot has ended anyway.
            let _ = contained(|| drop(future));
        }
    }

    fn boot(&mut self, host: usize) {
        let (boot, name, members, changes) = {
            let mut world = self.shared.world();
            let Some(boot) = world.start_process(host) else { return };
            let hosts = &world.env.hosts;
            let changes = hosts[host].changed_settings().clone();
            (boot, hosts[host].name().to_string(), hosts.members(host), changes)
        };
        let start = match changes.is_empty() {
            true => self.setup.boot.clone(),
            false => match (self.setup.reconfigure)(&changes) {
                Ok(start) => start,
                Err(why) => return self.abort(format!("{name}: {why}")),
            },
        };
        self.shared.emit(&mut self.shared.world(), host, &KernelEvent::Booted { boot });
        let backend = SimBackend::new(self.shared, host, boot, name);
        let shared = self.shared;
        let root = async move {
            // Called inside the task, so that what it spawns on madsim belongs to this host.
            let node = start(Host::new(Arc::new(backend)), members);
            let error = node.await.err().map(|e| e.to_string());
            shared
                .world()
                .env
                .scheduler
                .schedule_in(0, ScheduledEvent::Exited { host, boot, error });
        };
        self.spawn_root(host, Box::pin(root));
    }

    /// Ends the run because of an error in its scenario.
    fn abort(&mut self, why: String) {
        (self.report.scenario_error, self.stage) = (Some(why), Stage::Over);
    }

    /// Fires the planned faults whose metric condition holds, and sets the time of the next
    /// evaluation.
    fn check_conditions(&mut self, now: Time) {
        let any_waiting = self.shared.history().check_conditions(&mut self.shared.world());
        let interval = CONDITION_POLL_NS.max((now - self.load_start) / 100);
        self.next_condition_check =
            if any_waiting == Ok(true) { now + interval } else { Time::MAX };
        if let Err(why) = any_waiting {
            self.abort(why);
        }
    }

    fn spawn_root(&mut self, host: usize, root: host::arm::BoxFuture) -> u64 {
        let mut world = self.shared.world();
        let thread = world.cpus.thread(host, "main");
        spawn(self.shared, &mut world, host, thread, "main", root)
    }

    /// Detects livelocks, stray panics, exceeded limits and stalls, none of which would end the run
    /// by themselves.
    fn run_watchdog(&mut self) {
        let shared = self.shared;
        let mut world = shared.world();
        let now = world.now();
        let polls = world.env.stats.totals().polls;
        let Setup { polls_max, bytes_max, .. } = self.setup;
        let mut failure = None;
        if let Some(text) = world.env.status.take_livelock() {
            failure = Some((Class::Livelock, text));
        } else if let Some(text) = world.env.status.take_panic() {
            failure = Some((Class::Panic, text));
        } else if polls > polls_max {
            failure = Some((
                Class::Time,
                format!("more than {polls_max} polls; the limit is `limits.polls`"),
            ));
        } else if self.events_handled.is_multiple_of(MEMORY_CHECK_STRIDE)
            && world.bytes_held() > bytes_max
        {
            let text = format!(
                "the run holds {} bytes; `limits.memory` allows {bytes_max}",
                world.bytes_held()
            );
            failure = Some((Class::Memory, text));
        } else if world.env.scheduler.is_idle()
            && self.active.is_empty()
            && world.progress.clients_left() > 0
        {
            match self.idle_since {
                Some((since, polls_before))
                    if polls_before == polls && now >= since + STALL_GRACE_NS =>
                {
                    let record = || Stall::record(&world, &shared.history(), self.report.class);
                    self.report.stall.get_or_insert_with(record);
                }
                Some((_, polls_before)) if polls_before == polls => {}
                _ => {
                    self.idle_since = Some((now, polls));
                    world.env.scheduler.schedule(now + STALL_GRACE_NS, EngineEvent::Phase);
                }
            }
        } else {
            self.idle_since = None;
        }
        drop(world);
        if let Some((class, text)) = failure {
            // An earlier liveness failure still determines the class.
            self.report.class.get_or_insert(class);
            let violation =
                Violation { check: "kernel".into(), at_ns: now, hosts: Vec::new(), text };
            self.shared.history().violations.push(violation);
            self.stage = Stage::Over;
        }
    }

    /// Handles all due events. Returns the report if the run has ended.
    pub fn poll(&mut self) -> Option<Box<Report>> {
        loop {
            let due = self.shared.world().env.scheduler.pop_due();
            let idle = due.is_none();
            if let Some((at, due)) = due {
                self.events_handled += 1;
                if let Some(reached_ns) = &self.setup.audience.reached_ns {
                    reached_ns.store(at, Ordering::Relaxed);
                }
                self.handle(at, due);
                if at >= self.next_condition_check {
                    self.check_conditions(at);
                }
            }
            self.flush();
            self.run_watchdog();
            if self.stage == Stage::Over {
                if self.setup.snapshot_at == Some(Time::MAX) {
                    self.take_snapshot();
                }
                return Some(Box::new(std::mem::take(&mut self.report)));
            }
            if idle && self.shared.world().env.outbox.is_empty() {
                return None;
            }
        }
    }
}
