//! The engine, which the executor calls between the polls of tasks. It handles due events, moves
//! the run through its phases, and fires the plan's faults.
//!
//! The phases are boot, prepare (only for workloads with `before`), load (with the plan's faults),
//! heal, recovery (load without faults), settle, final fault (only if a check reads data back) and
//! verdict. Invariants must hold while faults are active. Once all faults are healed, liveness
//! properties must hold within `settle`. If one does not, the verdict names what is missing and on
//! which hosts. `service` adds the phases in which new clients must be served.

mod arming;
mod boot;
mod clients;
mod cut_off;
mod faults;
mod load_extension;
mod long_load;
mod phases;
pub mod placement;
mod recovery;
mod service;
mod stall;
mod supervision;
mod timing_probe;
mod upgrade;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use clients::RunningClients;
use hardware::files::SurvivorsByHost;
use host::Host;
use host::simulated::services::ServiceSpec;
use load_extension::LoadExtension;
use long_load::LoadLimit;
use placement::{NodeMapping, Placement};
use record::death::Death;
use record::event::KernelEvent;
use record::evidence::ViolationKind;
use stall::SuspectedDeadlock;
use supervision::Startup;
use util::Invalid;
use util::invariants::SelfCheck;

use crate::Time;
use crate::backend::SimBackend;
use crate::branch::Branch;
use crate::cancellation::CancelFlag;
use crate::check::FinalFault;
use crate::control::FirstStart;
use crate::fault::Fault;
use crate::isolation::Isolator;
use crate::observe::RunObservers;
use crate::outcome::{FailureClass, ServiceTimes, Violation};
use crate::panics::catch_node_panic;
use crate::plan::{FaultScope, FiredFault, PlannedFault, SkippedOps, Timing};
use crate::readiness::{Readiness, ReadinessCondition};
use crate::registry::{BootFn, Params};
use crate::service::ProbeStage;
use crate::shared::RunHandle;
use crate::task::spawn_task;
use crate::workload::WorkloadRun;
use crate::world::{EngineEvent, GuessEvent, NodeFailure, ScheduledEvent, World, WorldSnapshot};

/// How often `eventually` checks are polled.
const LIVENESS_POLL_NS: Time = 50_000_000;
/// The minimum interval between evaluations of metric conditions. The interval grows to 1% of the
/// elapsed load phase, because an evaluation's cost is proportional to the data collected.
const CONDITION_POLL_NS: Time = 50_000_000;
/// The time limit for workloads with `before`.
const SETUP_WORKLOAD_TIMEOUT_NS: Time = 3_600_000_000_000;
/// How long all nodes stay down after the final fault.
const FINAL_FAULT_DOWNTIME_NS: Time = 500_000_000;
/// The number of engine events between two checks of the run's memory use.
const EVENTS_PER_MEMORY_CHECK: u64 = 256;

/// A planned fault: either sampled from the scenario, or replayed exactly from an artifact.
#[derive(Clone)]
pub(crate) enum FaultPlanEntry {
    Sampled(PlannedFault),
    /// Without a timing, the fault fires at its recorded time.
    Replayed(FiredFault, Option<Timing>),
}

impl FaultPlanEntry {
    pub(crate) fn kind_and_params(&self) -> (&String, &Params) {
        match self {
            FaultPlanEntry::Sampled(fault) => (&fault.kind, &fault.params),
            FaultPlanEntry::Replayed(fault, _) => (&fault.kind, &fault.params),
        }
    }

    pub fn timing(&self) -> Option<&Timing> {
        match self {
            FaultPlanEntry::Sampled(fault) => Some(&fault.timing),
            FaultPlanEntry::Replayed(_, timing) => timing.as_ref(),
        }
    }

    /// The index of its entry in the scenario, and its number among that entry's faults.
    pub fn origin(&self) -> (u64, u64) {
        match self {
            FaultPlanEntry::Sampled(fault) => fault.origin,
            FaultPlanEntry::Replayed(fault, _) => fault.origin,
        }
    }

    /// Zero means until the heal.
    pub fn lasts(&self) -> Time {
        match self {
            FaultPlanEntry::Sampled(fault) => fault.lasts,
            FaultPlanEntry::Replayed(fault, _) => fault.lasts,
        }
    }

    pub(crate) fn as_sampled(&self) -> Option<&PlannedFault> {
        if let FaultPlanEntry::Sampled(fault) = self { Some(fault) } else { None }
    }
}

/// Builds the node again with some of its settings overridden.
pub(crate) type ReconfigureNodeFn = Box<dyn Fn(&Params) -> Result<BootFn, Invalid> + Send>;

/// The engine's configuration for one run.
pub(crate) struct EngineConfig {
    pub boot_node: BootFn,
    pub boot_fn_for_settings: ReconfigureNodeFn,
    pub client_workloads: Vec<(Arc<dyn WorkloadRun>, u64)>,
    /// The numbers of the clients that run together in each round of the prepare phase: one round per
    /// setup command, and one for all workloads with `before`.
    pub prepare_rounds: Vec<Vec<usize>>,
    /// The numbers of the clients that run in the load phase.
    pub load_clients: Vec<usize>,
    pub fault_plan: Vec<(FaultPlanEntry, Arc<dyn Fault>)>,
    /// One for each entry of `fault_plan`.
    pub fault_scopes: Vec<FaultScope>,
    /// Empty, or one for each entry of `fault_plan`, whose own times then do not count.
    pub placements: Vec<Placement>,
    pub boot_phase_ns: Time,
    /// What the boot phase waits for on each node, besides `boot_phase_ns`.
    pub readiness_conditions: Vec<Option<ReadinessCondition>>,
    /// By node. Empty unless the nodes are programs.
    pub service_specs: Vec<ServiceSpec>,
    pub load_phase_ns: Time,
    /// The scenario's `duration`, without the seed's jitter and the plan's limit.
    pub scenario_duration: std::time::Duration,
    /// How long clients keep running after the heal.
    pub recovery_phase_ns: Time,
    /// How long they then soak the cluster. Zero in most seeds.
    pub soak_ns: Time,
    pub settle_phase_ns: Time,
    /// The name of the check that needs a read-back after the final fault. `None` skips both.
    pub read_back_check_name: Option<String>,
    pub final_fault: FinalFault,
    /// What survived the final power loss in the run that a plan replays.
    pub recorded_final_loss: Option<SurvivorsByHost>,
    /// Whether new clients must be served after the heal and after the read-back.
    pub probes_service: bool,
    /// Whether a check requires every read to be fresh.
    pub requires_fresh_reads: bool,
    /// The nodes that stay cut off while the first new clients run. Empty in most runs.
    pub cut_off_nodes: Vec<usize>,
    /// Whether the run watches jobs and workers at its end.
    pub watches_jobs: bool,
    /// Set in a control run that ends with this load.
    pub renewed_load: Option<crate::control::RenewedLoad>,
    /// Whether the run only informs the checks of another. It then does not look for crash loops.
    pub is_control_run: bool,
    /// Whether the clients only read back, as in a control run without load.
    pub skips_load: bool,
    /// Set in a control run for clients that cannot start twice.
    pub first_start: Option<FirstStart>,
    /// Whether the run ends as soon as its [`ServiceTimes`] are known.
    pub is_timing_probe: bool,
    /// Whether the run ends as soon as a write is acknowledged.
    pub ends_at_first_write: bool,
    pub operation_mask: Arc<SkippedOps>,
    /// The scenario's `limits.polls`.
    pub polls_max: u64,
    /// The scenario's `limits.memory`.
    pub memory_bytes_max: u64,
    pub stop_at: Option<Time>,
    /// The branch point, if any. Plan entries from index `first_branch_entry` on are armed only at
    /// that point.
    pub branch: Option<Branch>,
    pub first_branch_entry: usize,
    /// When to take a snapshot of the world's state and end the run. `Time::MAX` means at the run's
    /// natural end.
    pub world_snapshot_at: Option<Time>,
    pub observers: RunObservers,
    pub isolator: Option<Isolator>,
    /// The costs that the run may reuse, if it charges computation.
    pub cost_traces: Option<Vec<crate::costs::CostTrace>>,
    pub cancel_flag: CancelFlag,
    /// See [`host::Host::attachment`].
    pub attachment: Option<host::backend::Attachment>,
}

impl EngineConfig {
    pub(crate) fn has_late_clients(&self) -> bool {
        matches!(self.first_start, Some(FirstStart::Late(_) | FirstStart::AllLate))
    }
}

/// The engine's part of a run's result.
#[derive(Default)]
pub(crate) struct EngineReport {
    pub fired_faults: Vec<(usize, FiredFault)>,
    /// The leader when each of `fired_faults` fired.
    pub leaders_at_faults: Vec<Option<usize>>,
    /// The plan entries whose target hosts were all down when they fired.
    pub entries_fired_on_down_hosts: BTreeSet<usize>,
    /// What survived the final power loss, on the hosts that had anything to lose.
    pub final_loss: SurvivorsByHost,
    pub failure_class: Option<FailureClass>,
    /// The death that has ended the run.
    pub death: Option<Death>,
    pub world_snapshot: Option<WorldSnapshot>,
    /// An error in the scenario that was found during the run. If set, the run has no verdict.
    pub scenario_error: Option<String>,
    /// The first time that clients waited and nothing was scheduled.
    pub suspected_deadlock: Option<SuspectedDeadlock>,
    /// Whether the run went through all of its phases.
    pub completed_all_phases: bool,
    /// The reasons why workloads of a completed run tested nothing.
    pub untested_reasons: Vec<String>,
    /// Complete only in a timing probe.
    pub service_times: ServiceTimes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunPhase {
    Boot,
    Prepare {
        round: usize,
        deadline: Time,
    },
    Load {
        deadline: Time,
    },
    /// All faults are healed, but clients are still running.
    Recovery {
        deadline: Time,
    },
    /// The clients continue for much longer.
    Soak(LoadLimit),
    IdleBeforeRenewedLoad {
        deadline: Time,
    },
    RenewedLoad(LoadLimit),
    /// The load is over, but its clients continue while one of them is blocked.
    AwaitBlockedClients {
        load_ended_at: Time,
    },
    /// New clients run while a minority is cut off. The cut has this index among the faults.
    CutOff {
        entry: usize,
    },
    /// New clients start once the hosts are ready.
    AwaitHosts {
        started_at: Time,
    },
    /// The clients read what they have written, before any of them writes again.
    Inspection,
    Probe(ProbeStage),
    Settle {
        started_at: Time,
        deadline: Time,
    },
    FinalFaultDowntime {
        deadline: Time,
    },
    Reboot {
        started_at: Time,
    },
    ReadBack {
        deadline: Time,
        /// How long the clients may go without progress.
        timeout_ns: Time,
    },
    FinalCommand,
    /// Hosts with a restart policy must stay up.
    AwaitStableHosts {
        deadline: Time,
    },
    Finished,
}

pub(crate) struct Engine {
    run_handle: RunHandle,
    config: EngineConfig,
    phase: RunPhase,
    phase_name: &'static str,
    /// When the load phase began.
    load_started_at: Time,
    /// The number of entries in the original plan. Entries for each firing of a repeating fault are
    /// appended after them.
    original_plan_len: usize,
    armed_plan_entries: std::ops::Range<usize>,
    active_faults: Vec<(usize, Vec<usize>)>,
    load_extension: LoadExtension,
    /// No fault begins before this time, at a program's request.
    faults_paused_until: Time,
    /// When [`Engine::poll_again_after`] has scheduled the next look at the phase.
    next_poll_at: Time,
    node_mapping: NodeMapping,
    clients: RunningClients,
    startup: Startup,
    report: EngineReport,
    events_since_memory_check: u64,
    /// The phase in which the world's invariants were last checked.
    audited_phase: RunPhase,
    /// In a thorough run, the number of events until they are checked again.
    events_until_audit: Option<u64>,
    /// The earliest time of the next evaluation of metric conditions. No timer is set for it,
    /// because a replay has no conditions.
    next_condition_check_at: Time,
}

impl Engine {
    pub fn new(run_handle: RunHandle, config: EngineConfig) -> Engine {
        {
            let mut world = run_handle.world();
            for host in world.env.hosts.node_indices() {
                world.boot_host(host);
            }
            let at = config.boot_phase_ns;
            world.env.scheduler.schedule(at, EngineEvent::AdvancePhase);
            for condition in config.readiness_conditions.iter().flatten() {
                let deadline = host::unit::nanos(condition.within);
                world.env.scheduler.schedule(deadline, EngineEvent::AdvancePhase);
            }
            run_handle.history().readiness = Readiness::new(config.readiness_conditions.clone());
            if let Some(branch) = config.branch {
                world.env.scheduler.schedule(branch.at, EngineEvent::BranchRng);
            }
            if let Some(at) = config.world_snapshot_at.filter(|at| *at < Time::MAX) {
                world.env.scheduler.schedule(at, EngineEvent::SnapshotAndFinish);
            }
            world.env.scheduler.schedule(0, EngineEvent::AdvancePhase);
            if let Some(at) = config.stop_at {
                world.env.scheduler.schedule(at, EngineEvent::AdvancePhase);
            }
        }
        let node_count = run_handle.world().env.hosts.node_indices().len();
        let engine = Engine {
            run_handle,
            node_mapping: NodeMapping::identity(node_count),
            phase: RunPhase::Boot,
            phase_name: "boot",
            load_started_at: 0,
            original_plan_len: config.fault_plan.len(),
            armed_plan_entries: 0..config.first_branch_entry,
            config,
            active_faults: Vec::new(),
            load_extension: LoadExtension::default(),
            faults_paused_until: 0,
            next_poll_at: 0,
            clients: RunningClients::default(),
            startup: Startup::default(),
            report: EngineReport::default(),
            events_since_memory_check: 0,
            audited_phase: RunPhase::Boot,
            events_until_audit: SelfCheck::current().is_thorough.then_some(0),
            next_condition_check_at: Time::MAX,
        };
        engine.arm_boot_faults();
        engine
    }

    fn handle_event(&mut self, at: Time, event: EngineEvent) {
        match event {
            EngineEvent::Boot { host } if self.run_handle.world().env.hosts.is_node(host) => {
                self.boot_in_order(host)
            }
            EngineEvent::Boot { host } => self.restart_client(host),
            EngineEvent::Panicked { host, panic, .. } if panic.is_unsupported_api => {
                let name = self.run_handle.world().env.hosts[host].name().to_string();
                self.abort_with_scenario_error(format!("{name}: {}", panic.text));
            }
            EngineEvent::Panicked { host, boot, panic } => {
                self.run_handle.world().on_panic(host, boot, *panic)
            }
            EngineEvent::FaultBegin { plan_entry, trigger_host: event_host } => {
                self.fire_fault(at, plan_entry, event_host)
            }
            EngineEvent::FaultFollowUp { plan_entry, action_number } => {
                self.run_fault_follow_up(at, plan_entry, action_number)
            }
            EngineEvent::FaultEnd { plan_entry } => self.end_fault(plan_entry),
            EngineEvent::UnhealthyUpgrade { host } => self.report_unhealthy_upgrade(host),
            EngineEvent::PauseFaults { host, until } => self.pause_faults(host, until),
            EngineEvent::LeaderGuessed { host } => {
                self.note_new_guess(at);
                let mut world = self.run_handle.world();
                self.run_handle.emit_event(&mut world, host, &GuessEvent::LeaderGuessed);
            }
            EngineEvent::AdvancePhase => {
                self.boot_waiting_hosts();
                self.advance_phase_if_done()
            }
            EngineEvent::BranchRng => self.switch_to_branch(),
            EngineEvent::SnapshotAndFinish => {
                self.record_world_snapshot();
                self.phase = RunPhase::Finished;
            }
        }
    }

    /// Takes a snapshot of the world's state for the report.
    fn record_world_snapshot(&mut self) {
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        let last_events = history.last_events_by_host.as_ref();
        let snapshot = world.snapshot(self.phase_name, last_events.unwrap_or(&Default::default()));
        self.report.world_snapshot = Some(snapshot);
        world.storage.export_to_probe(&world.env);
    }

    /// Emits the simulator's pending events and drops the futures of discarded tasks.
    fn flush_events_and_drop_tasks(&mut self) {
        let (events, discarded) = {
            let mut world = self.run_handle.world();
            let env = &mut world.env;
            if env.scheduler.has_discarded_futures() {
                env.hosts.request_madsim_sync();
            } else if env.event_outbox.is_empty() {
                return;
            }
            (env.event_outbox.take_all(), env.scheduler.take_discarded_futures())
        };
        for (host, event) in events {
            self.run_handle.emit_event(&mut self.run_handle.world(), host, &event);
        }
        for future in discarded {
            // A node's `Drop` may panic. Its boot has ended anyway.
            let _ = catch_node_panic(|| drop(future));
        }
    }

    fn boot_node(&mut self, host: usize) {
        let (boot, name, members, changes) = {
            let mut world = self.run_handle.world();
            let Some(boot) = world.start_process(host) else { return };
            let hosts = &world.env.hosts;
            let changes = hosts[host].setting_overrides().clone();
            (boot, hosts[host].name().to_string(), hosts.members(host), changes)
        };
        let start = match changes.is_empty() {
            true => self.config.boot_node.clone(),
            false => match (self.config.boot_fn_for_settings)(&changes) {
                Ok(start) => start,
                Err(why) => return self.abort_with_scenario_error(format!("{name}: {why}")),
            },
        };
        self.run_handle.emit_event(
            &mut self.run_handle.world(),
            host,
            &KernelEvent::Booted { boot },
        );
        let backend = SimBackend::new(self.run_handle, host, boot, name);
        let shared = self.run_handle;
        let root = async move {
            // Called inside the task, so that what it spawns on madsim belongs to this host.
            let node = start(Host::new(Arc::new(backend)), members);
            let error = node.await.err().map(|error| Box::new(NodeFailure::of_error(&error)));
            shared
                .world()
                .env
                .scheduler
                .schedule_in(0, ScheduledEvent::NodeExited { host, boot, error });
        };
        self.spawn_root_task(host, Box::pin(root));
    }

    /// Ends the run because of an error in its scenario.
    fn abort_with_scenario_error(&mut self, why: String) {
        (self.report.scenario_error, self.phase) = (Some(why), RunPhase::Finished);
    }

    /// Fires the planned faults whose metric condition holds, and sets the time of the next
    /// evaluation.
    fn poll_conditional_faults(&mut self, now: Time) {
        if self.config.is_timing_probe {
            return self.poll_timing_probe(now);
        }
        let any_waiting =
            self.run_handle.history().fire_conditional_faults(&mut self.run_handle.world());
        let interval = CONDITION_POLL_NS.max((now - self.load_started_at) / 100);
        self.next_condition_check_at =
            if any_waiting == Ok(true) { now + interval } else { Time::MAX };
        if let Err(why) = any_waiting {
            self.abort_with_scenario_error(why.into());
        }
    }

    fn spawn_root_task(&mut self, host: usize, root: host::backend::BoxFuture) -> u64 {
        let mut world = self.run_handle.world();
        let thread = world.cpus.get_or_create_thread(host, "main");
        spawn_task(self.run_handle, &mut world, host, thread, "main", root)
    }

    /// Whether the run has used up the scenario's `limits.polls`, or is cancelled.
    #[inline]
    pub(crate) fn must_end(&self, world: &World) -> bool {
        world.env.stats.totals().polls > self.config.polls_max || self.config.cancel_flag.is_set()
    }

    /// Whether [`Self::run_watchdog`] has anything to look at.
    #[inline]
    fn needs_watchdog(&self, world: &World) -> bool {
        world.env.termination.has_failure()
            || self.must_end(world)
            || self.events_since_memory_check >= EVENTS_PER_MEMORY_CHECK
    }

    /// Checks the world's invariants at each change of phase. A thorough run also checks them in
    /// between, as often as keeps their cost in proportion to the run's.
    fn audit_if_due(&mut self) {
        if self.events_since_memory_check >= EVENTS_PER_MEMORY_CHECK {
            let left = self.events_until_audit;
            self.events_until_audit = left.map(|left| left.saturating_sub(EVENTS_PER_MEMORY_CHECK));
        }
        if self.phase != self.audited_phase || self.events_until_audit == Some(0) {
            self.audited_phase = self.phase;
            let size = self.run_handle.world().check_invariants() as u64;
            self.events_until_audit = self.events_until_audit.map(|_| 1 + size / 16);
        }
    }

    /// Detects a cancellation, livelocks, stray panics and exceeded limits, none of which would end
    /// the run by themselves.
    fn run_watchdog(&mut self) {
        let mut world = self.run_handle.world();
        let now = world.now();
        let EngineConfig { polls_max, memory_bytes_max: bytes_max, .. } = self.config;
        let mut failure = None;
        let mut kind = None;
        if self.config.cancel_flag.is_set() {
            self.phase = RunPhase::Finished;
        } else if let Some(text) = world.env.termination.take_out_of_memory() {
            failure = Some((FailureClass::Memory, text));
        } else if let Some(text) = world.env.termination.take_livelock() {
            failure = Some((FailureClass::Livelock, text));
        } else if let Some(panic) = world.env.termination.take_panic() {
            failure = Some((FailureClass::Panic, panic.text));
            kind = Some(panic.kind);
            // A madsim task may belong to no host.
            self.report.death = Some(panic.death).filter(|death| !death.host.is_empty());
        } else if world.env.stats.totals().polls > polls_max {
            failure = Some((
                FailureClass::Time,
                format!("more than {polls_max} polls; the limit is `limits.polls`"),
            ));
        } else if self.events_since_memory_check >= EVENTS_PER_MEMORY_CHECK {
            self.events_since_memory_check = 0;
            let bytes = world.memory_usage_bytes();
            failure = (bytes > bytes_max).then(|| {
                let text =
                    format!("the run holds {bytes} bytes; `limits.memory` allows {bytes_max}");
                (FailureClass::Memory, text)
            });
        }
        drop(world);
        if let Some((class, text)) = failure {
            // An earlier liveness failure still determines the class.
            self.report.failure_class.get_or_insert(class);
            let violation =
                Violation { check: "kernel".into(), at_ns: now, hosts: Vec::new(), text };
            let kind = kind.unwrap_or_else(|| ViolationKind::new(class.word()));
            self.run_handle.history().push_violation(violation, Some(kind));
            self.phase = RunPhase::Finished;
        }
    }

    /// Called when no task is ready and no event is due. Returns the time of the next event.
    #[inline]
    pub(crate) fn on_idle(&mut self) -> Time {
        let mut world = self.run_handle.world();
        let next_event_at = world.env.scheduler.next_event_time();
        if world.env.scheduler.has_only_bookkeeping()
            && self.active_faults.is_empty()
            // A new client shows whether the server or only its old client is stuck.
            && !self.config.probes_service
            && world.run_status.unfinished_clients() > 0
        {
            let history = self.run_handle.history();
            let capture =
                || SuspectedDeadlock::capture(&world, &history, self.report.failure_class);
            self.report.suspected_deadlock.get_or_insert_with(capture);
        }
        next_event_at
    }

    /// Called when a madsim task has been spawned, which may be what the other tasks wait for.
    pub(crate) fn forget_suspected_deadlock(&mut self) {
        self.report.suspected_deadlock = None;
    }

    /// Handles all due events. Returns the report if the run has ended.
    #[inline]
    pub fn poll(&mut self) -> Option<Box<EngineReport>> {
        while let Some((at, event)) = self.dispatch_to_components() {
            let may_change_phase = event.is_some();
            if let Some(event) = event {
                self.handle_event(at, event);
            }
            if at >= self.next_condition_check_at {
                self.poll_conditional_faults(at);
            }
            self.flush_events_and_drop_tasks();
            if may_change_phase || self.events_since_memory_check >= EVENTS_PER_MEMORY_CHECK {
                self.audit_if_due();
            }
            self.run_watchdog();
            if self.phase == RunPhase::Finished {
                // A bug in a model may be what has made the run fail.
                self.audit_if_due();
                if self.config.world_snapshot_at == Some(Time::MAX) {
                    self.record_world_snapshot();
                }
                return Some(Box::new(std::mem::take(&mut self.report)));
            }
        }
        None
    }

    /// Passes due events to the world's components until none is left or the engine has to act. In
    /// the second case, returns the time and the engine event, if there is one.
    #[inline]
    fn dispatch_to_components(&mut self) -> Option<(Time, Option<EngineEvent>)> {
        let mut world = self.run_handle.world();
        loop {
            if world.has_deferred_work() || self.needs_watchdog(&world) {
                return Some((world.now(), None));
            }
            let (at, due) = world.env.scheduler.pop_due_event()?;
            self.events_since_memory_check += 1;
            if let Some(reached_ns) = &self.config.observers.reached_ns {
                reached_ns.store(at, Ordering::Relaxed);
            }
            let event = world.dispatch(due);
            if event.is_some() || at >= self.next_condition_check_at {
                return Some((at, event));
            }
        }
    }
}
