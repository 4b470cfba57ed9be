//! The phases in which the cluster must serve new clients: after the heal, because the final fault
//! would restart whatever is stuck, and again after the read-back. The workloads run the clients
//! and decide when to give up. A check reports the result.

use host::unit::nanos;
use record::event::Phase;

use super::{Engine, LIVENESS_POLL_NS, RunPhase};
use crate::Time;
use crate::blocked::describe_host;
use crate::service::{OpenRequest, ProbeStage, ServiceEvent};

/// A client whose request is this old at the end of the load may be blocked for good.
const BLOCKED_MIN_NS: Time = 1_000_000_000;

impl Engine {
    /// The oldest open request of each client that has one, with the client's host.
    fn open_requests(&self, now: Time) -> Vec<(usize, OpenRequest)> {
        let nodes = self.run_handle.world().env.hosts.node_indices().len();
        let workloads = self.config.client_workloads.iter().enumerate();
        workloads
            .filter_map(|(n, (it, _))| Some((nodes + n, it.open_request(n as u64, now)?)))
            .collect()
    }

    /// Tells the checks which requests the end of the load cuts off.
    pub(super) fn report_open_requests(&self, now: Time) {
        for (host, OpenRequest { text, waited_ns }) in self.open_requests(now) {
            let event = ServiceEvent::Waited { request: text, waited_ns };
            self.run_handle.emit_event(&mut self.run_handle.world(), host, &event);
        }
        let nodes = self.run_handle.world().env.hosts.node_indices().len();
        for (n, (workload, _)) in self.config.client_workloads.iter().enumerate() {
            if let Some(attempt) = workload.take_unprinted_attempt(n as u64, now) {
                let event = ServiceEvent::Attempted { attempt, is_printed: false };
                self.run_handle.emit_event(&mut self.run_handle.world(), nodes + n, &event);
            }
        }
    }

    /// The requests that were already old at `load_ended_at`, and are still open.
    pub(super) fn blocked_clients(
        &self,
        now: Time,
        load_ended_at: Time,
    ) -> Vec<(usize, OpenRequest)> {
        let mut requests = self.open_requests(now);
        requests.retain(|(_, request)| request.waited_ns >= now - load_ended_at + BLOCKED_MIN_NS);
        requests
    }

    /// Gives blocked clients `settle` to time out or to get their response. The other clients
    /// continue meanwhile, so that the final fault still finds recent writes.
    pub(super) fn poll_blocked_clients(&mut self, now: Time, load_ended_at: Time) {
        if self.run_handle.world().run_status.unfinished_clients() > 0 {
            let blocked = self.blocked_clients(now, load_ended_at);
            let from = load_ended_at.max(self.load_extension.backoff_ends_at);
            if !blocked.is_empty() && now < from + self.config.settle_phase_ns {
                return self.advance_phase_at(now + LIVENESS_POLL_NS);
            }
            for (host, OpenRequest { text, waited_ns }) in blocked {
                let threads = describe_host(self.run_handle, host);
                let event = ServiceEvent::StayedBlocked { request: text, waited_ns, threads };
                self.run_handle.emit_event(&mut self.run_handle.world(), host, &event);
            }
            self.stop_clients();
        }
        if !self.config.cut_off_nodes.is_empty() {
            return self.start_cut_off_phase(now);
        }
        // The next step comes after the stopped clients have been dropped.
        let started_at = now.max(self.load_extension.backoff_ends_at);
        self.phase = RunPhase::AwaitHosts { started_at };
        self.recheck_health();
        self.advance_phase_at(started_at);
    }

    /// Waits for the other liveness conditions first, so that the new writes are the last thing
    /// before the final fault.
    pub(super) fn poll_hosts(&mut self, now: Time, started_at: Time) {
        if now < started_at {
            return;
        }
        let unmet = self.unmet_liveness_checks();
        // A first start may expect servers that are ready, as it finds them after their boot.
        let is_waiting = self.config.has_late_clients()
            || !unmet.is_empty()
            || self.is_any_host_starting(now - started_at)
            || self.is_any_host_restarting()
            || self.migrating_host().is_some();
        if is_waiting && !self.is_recovery_overdue(now, started_at) {
            return self.advance_phase_at(now + LIVENESS_POLL_NS);
        }
        for (check, what) in unmet {
            self.report_liveness_failure(check, what, |kind| kind);
        }
        self.report_crash_loop("after all faults were healed");
        self.report_unready_host("after all faults were healed");
        if let Some(host) = self.migrating_host() {
            self.report_failed_upgrade(host, "did not complete");
        }
        self.start_inspection(now);
    }

    /// Lets the clients look for damage, which the next write or restart may repair.
    fn start_inspection(&mut self, now: Time) {
        let mut numbers = self.config.load_clients.clone();
        numbers.retain(|number| self.config.client_workloads[*number].0.has_inspection());
        let is_replaced =
            self.config.renewed_load.is_some_and(|load| load.stage == ProbeStage::AfterHeal);
        if numbers.is_empty() || is_replaced {
            return self.start_probe(now, ProbeStage::AfterHeal);
        }
        self.enter_phase(RunPhase::Inspection, Phase::Inspection);
        self.start_clients(numbers, |workload, client| workload.inspect(client));
        self.advance_phase_at(now);
    }

    /// Whether a host with a readiness condition is booting, or is running and not ready.
    fn is_any_host_starting(&self, waited_ns: Time) -> bool {
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        let may_be_booting = waited_ns <= nanos(world.env.profile.hardware.boot_time.max);
        let conditions = self.config.readiness_conditions.iter().enumerate();
        conditions.filter(|(_, condition)| condition.is_some()).any(|(host, _)| {
            if world.env.hosts[host].has_process() {
                history.readiness.awaited().any(|(unready, _)| unready == host)
            } else {
                may_be_booting
            }
        })
    }

    pub(super) fn start_probe(&mut self, now: Time, stage: ProbeStage) {
        if let Some(load) = self.config.renewed_load.filter(|load| load.stage == stage) {
            return self.await_renewed_load(now, load);
        }
        self.enter_phase(RunPhase::Probe(stage), Phase::NewClients);
        let numbers = self.config.load_clients.clone();
        self.start_clients(
            numbers,
            match stage {
                ProbeStage::WithMinorityCutOff => unreachable!("that stage has its own phase"),
                ProbeStage::AfterHeal => {
                    |it, client| it.probe_service(client, ProbeStage::AfterHeal)
                }
                ProbeStage::AfterReadBack => {
                    |it, client| it.probe_service(client, ProbeStage::AfterReadBack)
                }
            },
        );
        self.advance_phase_at(now);
    }

    pub(super) fn finish_probe(&mut self, now: Time, stage: ProbeStage) {
        if stage == ProbeStage::AfterReadBack {
            return self.start_final_commands(now);
        }
        // The settle phase ends one poll after its start, which is the last acknowledgement.
        let started_at = self.run_handle.history().last_served_at.unwrap_or(now);
        let has_waited = self.report.failure_class.is_some();
        let deadline = if has_waited { now } else { now + self.config.settle_phase_ns };
        self.phase = RunPhase::Settle { started_at, deadline };
        self.advance_phase_at(now.max(started_at + LIVENESS_POLL_NS));
    }
}
