//! Starts hosts in the order of `depends_on`, and reports the crash loops that outlast the faults.
//!
//! As with `docker compose up`, the order applies to a host's first start, and to any start of a host
//! without a restart policy. A supervisor restarts a program whatever the state of its dependencies.

use std::collections::BTreeSet;

use filesystem::SyncScope;
use host::backend::Ticket;
use host::internal::services::StartCondition;
use host::program::ReadinessEvent;
use host::unit::{nanos, show_duration};

use super::{Engine, LIVENESS_POLL_NS, RunPhase};
use crate::Time;
use crate::evidence::ViolationKind;
use crate::outcome::{FailureClass, Violation};
use crate::world::World;

/// Fewer restarts since the heal are no loop.
const CRASH_LOOP_RESTARTS_MIN: u32 = 2;

#[derive(Default)]
pub(super) struct Startup {
    /// The hosts that would have booted, but for their dependencies.
    waiting_hosts: BTreeSet<usize>,
    /// The syncs that end the boot phase, once they have been submitted.
    syncs: Option<Vec<Ticket>>,
    has_reported_crash_loop: bool,
}

impl Startup {
    pub fn is_waiting(&self, host: usize) -> bool {
        self.waiting_hosts.contains(&host)
    }
}

impl Engine {
    /// Boots a node as soon as its dependencies hold.
    pub(super) fn boot_in_order(&mut self, host: usize) {
        self.startup.waiting_hosts.insert(host);
        self.boot_waiting_hosts();
        // The boot phase has to notice when the wait is overdue.
        if self.phase == RunPhase::Boot && self.startup.is_waiting(host) {
            let now = self.run_handle.world().now();
            let deadlines: BTreeSet<_> = self
                .config
                .service_specs
                .iter()
                .map(|spec| nanos(spec.start_within).max(now))
                .collect();
            deadlines.into_iter().for_each(|at| self.advance_phase_at(at));
        }
    }

    pub(super) fn boot_waiting_hosts(&mut self) {
        while let Some(&host) =
            self.startup.waiting_hosts.iter().find(|host| self.unmet_dependency(**host).is_none())
        {
            self.startup.waiting_hosts.remove(&host);
            self.boot_node(host);
        }
    }

    /// The first host that `host` has to wait for.
    fn unmet_dependency(&self, host: usize) -> Option<(usize, StartCondition)> {
        let spec = self.config.service_specs.get(host)?;
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        let hosts = &world.env.hosts;
        if hosts[host].has_process()
            || world.supervisor.has_completed(host)
            || spec.restart.restarts() && hosts[host].boot_number() > 0
        {
            return None;
        }
        spec.dependencies.0.iter().find_map(|(group, condition)| {
            let holds = |other: usize| match condition {
                _ if world.supervisor.has_completed(other) => true,
                StartCondition::Started => hosts[other].has_process(),
                StartCondition::Ready => {
                    hosts[other].has_process() && history.readiness.is_ready(other)
                }
                StartCondition::Completed => false,
            };
            Some((world.env.hosts_of_group(group).find(|other| !holds(*other))?, *condition))
        })
    }

    /// Blames the host that has kept another from starting for too long.
    pub(super) fn overdue_start(&self, now: Time) -> Option<(usize, ReadinessEvent)> {
        self.startup.waiting_hosts.iter().find_map(|host| {
            let (other, condition) = self.unmet_dependency(*host)?;
            let specs = &self.config.service_specs;
            let within = specs[*host].start_within.max(specs[other].start_within);
            if now < nanos(within) || self.startup.is_waiting(other) {
                return None;
            }
            let why = format!(
                "was not {} within {} (`ready_within`), so {} could not start",
                condition.word(),
                show_duration(within),
                self.run_handle.world().env.hosts[*host].name()
            );
            Some((other, ReadinessEvent::SetupFailed { why }))
        })
    }

    /// Whether the hosts with dependencies have started, and the disks of images are synced. An
    /// entrypoint does not fsync what it sets up, and a real service gets no load that soon after it.
    pub(super) fn finish_startup(&mut self, now: Time) -> bool {
        let is_finished = {
            let World { env, storage, .. } = &mut *self.run_handle.world();
            let specs = self.config.service_specs.iter().enumerate();
            let mut ordered = specs.clone().filter(|(_, spec)| !spec.dependencies.0.is_empty());
            ordered.all(|(host, _)| env.hosts[host].boot_number() > 0) && {
                let sync = |(host, _)| {
                    let is_mounted = storage.disk(host).linux_file_system().is_some();
                    is_mounted.then(|| storage.submit_linux_sync(env, host, SyncScope::Everything))
                };
                let synced = specs.filter(|(_, spec)| spec.has_image);
                let syncs =
                    self.startup.syncs.get_or_insert_with(|| synced.filter_map(sync).collect());
                !syncs.iter().any(|ticket| env.scheduler.is_pending(*ticket))
            }
        };
        if !is_finished {
            self.advance_phase_at(now + LIVENESS_POLL_NS);
        }
        is_finished
    }

    /// Whether a host waits for its dependencies, or has failed and is not stable yet.
    pub(super) fn is_any_host_restarting(&self) -> bool {
        let World { env, supervisor, .. } = &*self.run_handle.world();
        !self.startup.waiting_hosts.is_empty()
            || env
                .hosts
                .node_indices()
                .any(|host| supervisor.unresolved_failure(env, host).is_some())
    }

    /// Ends the run once it is clear that no host is in a crash loop.
    pub(super) fn await_stable_hosts(&mut self, now: Time) {
        let deadline = now + self.config.settle_phase_ns;
        self.phase = RunPhase::AwaitStableHosts { deadline };
        self.poll_stable_hosts(now, deadline);
    }

    pub(super) fn poll_stable_hosts(&mut self, now: Time, deadline: Time) {
        let is_any_unproven = {
            let World { env, supervisor, .. } = &*self.run_handle.world();
            env.hosts.node_indices().any(|host| supervisor.is_unproven(env, host))
        };
        if is_any_unproven && !self.startup.has_reported_crash_loop {
            if now < deadline {
                return self.advance_phase_at(now + LIVENESS_POLL_NS);
            }
            self.report_crash_loop("at the end of the run");
        }
        self.complete_run();
    }

    /// Records a liveness violation if a host is in a crash loop, after the run has waited `settle`.
    pub(super) fn report_crash_loop(&mut self, when: &str) {
        let World { env, supervisor, .. } = &*self.run_handle.world();
        let looping = env.hosts.node_indices().filter_map(|host| {
            let (failure, count) = supervisor.unresolved_failure(env, host)?;
            (count >= CRASH_LOOP_RESTARTS_MIN).then_some((host, failure, count))
        });
        // The hosts that depend on a looping one may only be its victims.
        let dependency_count = |host: usize| self.config.service_specs[host].dependencies.0.len();
        let Some((host, failure, count)) = looping.min_by_key(|(host, ..)| dependency_count(*host))
        else {
            return;
        };
        if std::mem::replace(&mut self.startup.has_reported_crash_loop, true) {
            return;
        }
        let name = env.hosts[host].name().to_string();
        let text =
            format!("{name} is in a crash loop {when}, with {count} restarts; {}", failure.text);
        let kind =
            ViolationKind::new("crash_loop").with_message(&failure.text).timed_out_at(env.now());
        let violation =
            Violation { check: "kernel".into(), at_ns: env.now(), hosts: vec![name], text };
        self.report.failure_class.get_or_insert(FailureClass::Liveness);
        self.run_handle.history().push_violation(violation, Some(kind));
    }
}
