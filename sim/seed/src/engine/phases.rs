//! The phases of a run and the transitions between them: boot, load, recovery, settle, downtime,
//! reboot and read-back. Each has a deadline and a condition that ends it early.
//!
//! The last three run only if a check requires data to survive the final fault. They run even after
//! a liveness failure, because data loss is more serious and only the read-back can reveal it.

use hardware::files::survivors_on;
use host::simulated::services::RestartPolicy;
use host::unit::nanos;
use record::event::{KernelEvent, Phase};
use record::evidence::ViolationKind;

use super::{
    CONDITION_POLL_NS, Engine, FINAL_FAULT_DOWNTIME_NS, FaultPlanEntry, LIVENESS_POLL_NS, RunPhase,
    SETUP_WORKLOAD_TIMEOUT_NS,
};
use crate::Time;
use crate::blocked::record_blocked_threads;
use crate::check::{CheckView, FinalFault, LivenessStatus, PropertyKind};
use crate::outcome::{FailureClass, Violation};
use crate::ready::{CURRENT_RUN_QUEUE, RunQueue};
use crate::service::ProbeStage;
use crate::world::{EngineEvent, PowerLossSpec};

/// A branch discards `1 + number % BRANCH_RNG_DISCARDS_MAX` values from the executor's generators,
/// so that tasks interleave differently in each branch.
const BRANCH_RNG_DISCARDS_MAX: u64 = 61;

impl Engine {
    pub(super) fn enter_phase(&mut self, stage: RunPhase, phase: Phase) {
        (self.phase, self.phase_name) = (stage, phase.name());
        self.run_handle.emit_event(&mut self.run_handle.world(), 0, &KernelEvent::Phase(phase));
    }

    /// Advances to the next phase if the current one is finished.
    pub(super) fn advance_phase_if_done(&mut self) {
        let (now, stop, clients_left, is_cut_short) = {
            let world = self.run_handle.world();
            (
                world.now(),
                world.env.termination.is_stop_requested(),
                world.run_status.unfinished_clients(),
                world.run_status.is_load_cut_short,
            )
        };
        if stop || self.config.stop_at.is_some_and(|until| now >= until) {
            self.phase = RunPhase::Finished;
            return;
        }
        match self.phase {
            RunPhase::Boot => self.poll_boot_phase(now),
            RunPhase::Prepare { round, .. } if clients_left == 0 => {
                self.start_prepare_round(now, round + 1)
            }
            RunPhase::Prepare { deadline, .. } if now >= deadline => {
                self.abort_with_scenario_error(
                    "a workload with `before` did not finish within an hour of virtual time"
                        .to_string(),
                );
            }
            RunPhase::Load { .. } if clients_left > 0 && self.load_extension.is_active() => {}
            RunPhase::Load { deadline } if clients_left == 0 || is_cut_short || now >= deadline => {
                if clients_left > 0 && !is_cut_short {
                    self.fire_last_faults(now);
                }
                if clients_left == 0 || !self.load_extension.is_active() {
                    self.heal_all_faults(now)
                }
            }
            RunPhase::Recovery { deadline } if clients_left == 0 || now >= deadline => {
                if clients_left > 0 && self.config.soak_ns > 0 {
                    return self.start_soak(now);
                }
                self.start_settle_phase(now, Phase::Settle);
            }
            RunPhase::Soak(limit) if self.has_reached(limit, now) => {
                self.start_settle_phase(now, Phase::Settle)
            }
            RunPhase::IdleBeforeRenewedLoad { deadline } if now >= deadline => {
                self.start_renewed_load(now)
            }
            RunPhase::RenewedLoad(limit) if self.has_reached(limit, now) => {
                self.phase = RunPhase::Finished
            }
            RunPhase::AwaitBlockedClients { load_ended_at } => {
                self.poll_blocked_clients(now, load_ended_at)
            }
            RunPhase::CutOff { entry } if clients_left == 0 => {
                self.finish_cut_off_phase(now, entry)
            }
            RunPhase::Inspection if clients_left == 0 => {
                self.start_probe(now, ProbeStage::AfterHeal)
            }
            RunPhase::AwaitHosts { started_at } => self.poll_hosts(now, started_at),
            RunPhase::Probe(stage) if clients_left == 0 => self.finish_probe(now, stage),
            RunPhase::FinalCommand if clients_left == 0 => self.await_stable_hosts(now),
            RunPhase::AwaitStableHosts { deadline } => self.poll_stable_hosts(now, deadline),
            RunPhase::Settle { started_at, deadline } => {
                self.poll_settle_phase(now, started_at, deadline)
            }
            RunPhase::FinalFaultDowntime { deadline } if now >= deadline => {
                self.start_reboot_phase(now)
            }
            RunPhase::Reboot { started_at } => self.poll_reboot_recovery(now, started_at),
            RunPhase::ReadBack { .. } if clients_left == 0 => self.finish_read_back(now, 0),
            RunPhase::ReadBack { deadline, timeout_ns } if now >= deadline => {
                let deadline =
                    self.run_handle.world().run_status.read_back_progress_at + timeout_ns;
                if now >= deadline {
                    return self.finish_read_back(now, clients_left);
                }
                self.phase = RunPhase::ReadBack { deadline, timeout_ns };
                self.advance_phase_at(deadline);
            }
            _ => {}
        }
    }

    /// Runs a round of workloads to completion, without faults. The load follows the last round.
    pub(super) fn start_prepare_round(&mut self, now: Time, round: usize) {
        let Some(numbers) = self.config.prepare_rounds.get(round).cloned() else {
            return self.start_load_phase(now);
        };
        let deadline = now + SETUP_WORKLOAD_TIMEOUT_NS;
        self.enter_phase(RunPhase::Prepare { round, deadline }, Phase::Prepare);
        self.run_handle.history().in_prepare_phase = true;
        self.run_handle.world().env.scheduler.schedule(deadline, EngineEvent::AdvancePhase);
        self.start_clients(numbers, |workload, client| workload.prepare(client));
    }

    fn start_load_phase(&mut self, now: Time) {
        let deadline = now + self.config.load_phase_ns;
        self.enter_phase(RunPhase::Load { deadline }, Phase::Load);
        {
            let mut world = self.run_handle.world();
            world.run_status.begin_load(now);
            world.env.sites.set_in_load(true);
            let mut history = self.run_handle.history();
            (history.triggers_armed, history.in_prepare_phase) = (true, false);
            world.env.scheduler.schedule(deadline, EngineEvent::AdvancePhase);
            self.load_started_at = now;
            self.arm_plan_entries(&mut world, &mut history, now);
        }
        self.next_condition_check_at = now + CONDITION_POLL_NS;
        let numbers = self.config.load_clients.iter().copied().filter(|_| !self.config.skips_load);
        let numbers = numbers.collect();
        self.start_clients(numbers, |workload, client| {
            if client.first_start.is_some_and(|start| start.is_late(client.host_index)) {
                // The load phase, and with it every fault, ends when its last client does.
                return Box::pin(std::future::pending());
            }
            workload.load(client)
        });
    }

    /// Switches the run to the branch's random streams. Unless the plan is an artifact, faults that
    /// have not fired are replaced by the branch's own.
    pub(super) fn switch_to_branch(&mut self) {
        let Some(branch) = self.config.branch else { return };
        let shared = self.run_handle;
        let mut world = shared.world();
        let mut history = shared.history();
        let streams = world.env.rng_streams;
        world.env.faults.record_rng_branch(
            self.active_faults.iter().map(|(plan_entry, _)| *plan_entry),
            streams,
        );
        world.env.rng_streams = streams.branch(branch.number);
        for _ in 0..=branch.number % BRANCH_RNG_DISCARDS_MAX {
            CURRENT_RUN_QUEUE.with_borrow_mut(RunQueue::perturb_schedule);
            madsim::rand::random::<u64>();
        }
        let plan_len = self.original_plan_len;
        if self.config.first_branch_entry == plan_len && self.is_replaying_artifact() {
            return;
        }
        world.env.scheduler.drop_unstarted_faults();
        history.triggers.clear();
        world.env.faults.disable_triggers();
        world.env.sites.drop_triggers();
        self.armed_plan_entries = self.config.first_branch_entry..plan_len;
        if matches!(self.phase, RunPhase::Load { .. }) {
            let now = world.now();
            self.arm_plan_entries(&mut world, &mut history, now);
            self.next_condition_check_at = now + CONDITION_POLL_NS;
        }
    }

    fn is_replaying_artifact(&self) -> bool {
        self.config
            .fault_plan
            .iter()
            .any(|(plan_entry, _)| matches!(plan_entry, FaultPlanEntry::Replayed(..)))
    }

    /// Ends every fault and boots every node that is down. Also stops the workloads, unless the
    /// scenario has a recovery phase.
    fn heal_all_faults(&mut self, now: Time) {
        let has_recovery = self.config.recovery_phase_ns > 0;
        if !has_recovery {
            self.end_load_phase(now);
        }
        {
            let mut world = self.run_handle.world();
            world.env.scheduler.drop_fault_events();
            world.env.faults.disable_triggers();
            world.env.sites.set_in_load(false);
            world.run_status.mark_healed(now);
            world.supervisor.on_faults_ended();
            self.run_handle.history().triggers_armed = false;
        }
        self.end_active_faults();
        {
            let mut world = self.run_handle.world();
            for host in world.env.hosts.node_indices() {
                world.resume_process(host);
                world.boot_host(host);
            }
        }
        if !has_recovery {
            return self.start_settle_phase(now, Phase::Heal);
        }
        let deadline = now + self.config.recovery_phase_ns;
        self.enter_phase(RunPhase::Recovery { deadline }, Phase::Heal);
        let mut world = self.run_handle.world();
        world.env.scheduler.schedule(deadline, EngineEvent::AdvancePhase);
        // If all clients have already finished, the recovery phase ends immediately.
        world.env.scheduler.wake_engine();
    }

    /// Ends the load, and stops its clients unless one of them may be blocked for good.
    fn end_load_phase(&mut self, now: Time) {
        self.report_open_requests(now);
        self.run_handle.world().run_status.end_load(now);
        if !self.config.probes_service || self.blocked_clients(now, now).is_empty() {
            self.stop_clients();
        }
    }

    /// Starts the settle phase, which has neither workloads nor faults.
    fn start_settle_phase(&mut self, now: Time, phase: Phase) {
        if self.config.recovery_phase_ns > 0 {
            self.end_load_phase(now);
        }
        if self.config.probes_service {
            self.enter_phase(RunPhase::AwaitBlockedClients { load_ended_at: now }, phase);
            return self.advance_phase_at(now);
        }
        let started_at = now.max(self.load_extension.backoff_ends_at);
        let deadline = started_at + self.config.settle_phase_ns;
        self.enter_phase(RunPhase::Settle { started_at, deadline }, phase);
        self.advance_phase_at(started_at + LIVENESS_POLL_NS);
    }

    pub(super) fn advance_phase_at(&self, at: Time) {
        self.run_handle.world().env.scheduler.schedule(at, EngineEvent::AdvancePhase);
    }

    /// Like [`Self::advance_phase_at`], unless an earlier call has arranged a look that is still to come.
    pub(super) fn poll_again_after(&mut self, now: Time, delay_ns: Time) {
        if self.next_poll_at <= now {
            self.next_poll_at = now + delay_ns;
            self.advance_phase_at(self.next_poll_at);
        }
    }

    /// Returns the `eventually` checks that do not hold yet, each as its name and what it is
    /// waiting for.
    pub(super) fn unmet_liveness_checks(&self) -> Vec<(String, String)> {
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        let view = CheckView { world: &world, host_roles: &history.host_roles };
        let eventually =
            history.active_checks.iter().filter(|w| w.claim == PropertyKind::Eventually);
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
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        let view = CheckView { world: &world, host_roles: &history.host_roles };
        let mut eventually =
            history.active_checks.iter().filter(|w| w.claim == PropertyKind::Eventually);
        eventually.any(|w| match w.check.is_back(&view) {
            Some(back) => !back,
            None => !w.expected && w.check.standing(&view) != LivenessStatus::Holds,
        })
    }

    fn poll_settle_phase(&mut self, now: Time, from: Time, until: Time) {
        if now < from + LIVENESS_POLL_NS {
            return;
        }
        let unmet = self.unmet_liveness_checks();
        if !unmet.is_empty() && now < until {
            return self.advance_phase_at(now + LIVENESS_POLL_NS);
        }
        for (check, what) in unmet {
            self.report_liveness_failure(check, what, |kind| kind);
        }
        {
            let world = self.run_handle.world();
            self.run_handle.history().close_measures(&world);
        }
        if self.config.read_back_check_name.is_none() {
            return self.start_final_commands(now);
        }
        self.inject_final_fault(now);
    }

    /// Takes all nodes down simultaneously, as configured by `check.final_fault`.
    fn inject_final_fault(&mut self, now: Time) {
        let fault = self.config.final_fault;
        let deadline = if fault == FinalFault::None { now } else { now + FINAL_FAULT_DOWNTIME_NS };
        self.enter_phase(RunPhase::FinalFaultDowntime { deadline }, Phase::FinalFault);
        let mut world = self.run_handle.world();
        if fault != FinalFault::None {
            world.env.faults.periods.on_begin(now);
        }
        for host in world.env.hosts.node_indices() {
            match fault {
                _ if world.supervisor.is_fault_free(host) => {}
                FinalFault::PowerLoss => {
                    let mut rng =
                        world.env.rng_streams.stream("blackout", world.env.hosts.rng_key(host), 0);
                    let name = world.env.hosts[host].name().to_string();
                    let record = self.config.recorded_final_loss.as_ref();
                    let recorded = record.map(|record| survivors_on(record, &name));
                    let spec = PowerLossSpec { recorded, ..PowerLossSpec::default() };
                    let (_, survivors) = world.power_loss(host, &mut rng, spec);
                    if !survivors.is_empty() {
                        self.report.final_loss.push((name, survivors));
                    }
                }
                FinalFault::Crash => {
                    world.crash_process(host);
                }
                FinalFault::None => {}
            }
        }
        world.env.scheduler.schedule(deadline, EngineEvent::AdvancePhase);
    }

    /// Runs the workloads' final commands, if there are any, and then ends the run.
    pub(super) fn start_final_commands(&mut self, now: Time) {
        let workloads = self.config.client_workloads.iter().enumerate();
        let numbers: Vec<usize> =
            workloads.filter(|(_, (it, _))| it.has_final_command()).map(|(n, _)| n).collect();
        if numbers.is_empty() || self.config.skips_load {
            return self.await_stable_hosts(now);
        }
        self.enter_phase(RunPhase::FinalCommand, Phase::FinalCommand);
        self.start_clients(numbers, |workload, client| workload.final_command(client));
        self.advance_phase_at(now);
    }

    /// Ends a run that went through all of its phases.
    pub(super) fn complete_run(&mut self) {
        // The clients of a workload share one workload object, so only the first client's is
        // queried.
        let workloads =
            (0..).zip(&self.config.client_workloads).filter(|(number, (_, first))| number == first);
        self.report.untested_reasons =
            workloads.filter_map(|(_, (workload, _))| workload.untested()).collect();
        // The checks may yet find that a write is missing, because a worker is stuck.
        let is_application =
            self.config.service_specs.iter().any(|it| it.restart != RestartPolicy::Unset);
        if is_application && self.config.final_fault == FinalFault::None {
            record_blocked_threads(self.run_handle);
        }
        self.report.completed_all_phases = true;
        self.phase = RunPhase::Finished;
    }

    /// Records a liveness violation. Each check is reported only once, so not again after the final
    /// fault. `adjust_kind` gets the kind that the check reports.
    pub(super) fn report_liveness_failure(
        &mut self,
        check: String,
        text: String,
        adjust_kind: impl FnOnce(Option<ViolationKind>) -> Option<ViolationKind>,
    ) {
        record_blocked_threads(self.run_handle);
        let world = self.run_handle.world();
        let history = &mut *self.run_handle.history();
        // A muted check is not in the list and is not reported.
        let Some(active_check) = history.active_checks.iter_mut().find(|w| w.word == check) else {
            return;
        };
        if std::mem::replace(&mut active_check.liveness_reported, true) {
            return;
        }
        if !active_check.expected {
            self.report.failure_class.get_or_insert(FailureClass::Liveness);
        }
        let view = CheckView { world: &world, host_roles: &history.host_roles };
        let kind = adjust_kind(active_check.check.violation_kind(&view));
        let hosts = active_check.check.awaited_hosts(&view).into_iter();
        let hosts = hosts.map(|host| view.host_name(host).to_string()).collect();
        let violation = Violation { check, at_ns: world.now(), hosts, text };
        history.push_violation(violation, kind);
    }

    fn start_reboot_phase(&mut self, now: Time) {
        self.phase = RunPhase::Reboot { started_at: now };
        let mut world = self.run_handle.world();
        if self.config.final_fault != FinalFault::None {
            world.env.faults.periods.on_end(now);
        }
        world.supervisor.on_faults_ended();
        for host in world.env.hosts.node_indices() {
            world.boot_host(host);
        }
        world.env.scheduler.schedule(now + LIVENESS_POLL_NS, EngineEvent::AdvancePhase);
    }

    fn poll_reboot_recovery(&mut self, now: Time, started_at: Time) {
        let up = {
            let world = self.run_handle.world();
            let hosts = &world.env.hosts;
            let history = self.run_handle.history();
            let is_ready = |host| history.readiness.awaited().all(|(other, _)| other != host);
            hosts.node_indices().all(|host| {
                (hosts[host].has_process() && is_ready(host))
                    || hosts[host].has_refused_to_serve()
                    || world.supervisor.has_completed(host)
            })
        };
        let is_overdue = self.is_recovery_overdue(now, started_at);
        if !is_overdue && !(up && self.unmet_liveness_checks().is_empty()) {
            return self.advance_phase_at(now + LIVENESS_POLL_NS);
        }
        for (check, what) in self.unmet_liveness_checks() {
            self.report_liveness_failure(check, format!("after final fault: {what}"), |kind| {
                Some(kind?.at("after the final fault"))
            });
        }
        if is_overdue {
            self.report_crash_loop("after the final fault");
        }
        self.report_unready_host("after the final fault");
        let overdue = self.is_unrecovered();
        self.run_handle.world().run_status.begin_read_back(now, overdue);
        let retries = self
            .config
            .client_workloads
            .iter()
            .map(|(workload, _)| workload.read_back_timeout())
            .max();
        let retries = retries.filter(|retries| !retries.is_zero());
        let retries_ns = retries.map_or(0, |it| nanos(it).max(self.config.settle_phase_ns));
        let timeout_ns = retries_ns + self.config.settle_phase_ns.max(self.config.load_phase_ns);
        let deadline = now + timeout_ns;
        self.enter_phase(RunPhase::ReadBack { deadline, timeout_ns }, Phase::ReadBack);
        self.run_handle.world().env.scheduler.schedule(deadline, EngineEvent::AdvancePhase);
        let all = (0..self.config.client_workloads.len()).collect();
        self.start_clients(all, |workload, client| workload.read_back(client));
    }

    /// Records a liveness violation if a running host has not become ready since its last boot.
    /// `when` names the phase, and is the place of the failure's kind.
    pub(super) fn report_unready_host(&mut self, when: &'static str) {
        let violation = {
            let world = self.run_handle.world();
            let history = self.run_handle.history();
            let mut unready = history.readiness.awaited();
            let unready = unready.find(|(host, _)| world.env.hosts[*host].has_process());
            let Some((host, condition)) = unready else { return };
            let name = world.env.hosts[host].name().to_string();
            let text = format!(
                "{name} was not ready again {when}; `{}` did not hold within `settle`",
                condition.text
            );
            Violation { check: "kernel".into(), at_ns: world.now(), hosts: vec![name], text }
        };
        record_blocked_threads(self.run_handle);
        self.report.failure_class.get_or_insert(FailureClass::Liveness);
        let kind = ViolationKind::new("not_ready").at(when).timed_out_at(violation.at_ns);
        self.run_handle.history().push_violation(violation, Some(kind));
    }

    fn finish_read_back(&mut self, now: Time, clients_left: usize) {
        let check = self.config.read_back_check_name.clone().filter(|_| clients_left > 0);
        if let Some(check) = check {
            let text = format!(
                "{clients_left} of {} clients had not finished reading back when the time for it ran \
                 out: what they wait for is stuck, or too slow",
                self.config.client_workloads.len()
            );
            let kind = ViolationKind::new("read_back_unfinished").timed_out_at(now);
            self.report_liveness_failure(check, text, |_| Some(kind));
            self.stop_clients();
        }
        if self.config.probes_service {
            return self.start_probe(now, ProbeStage::AfterReadBack);
        }
        self.start_final_commands(now);
    }
}
