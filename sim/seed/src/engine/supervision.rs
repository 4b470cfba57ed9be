//! Starts hosts in the order of `depends_on`, and reports the crash loops that outlast the faults.
//!
//! As with `docker compose up`, the order applies to a host's first start, and to any start of a host
//! without a restart policy. A supervisor restarts a program whatever the state of its dependencies.

use std::collections::BTreeSet;
use std::time::Duration;

use filesystem::SyncScope;
use host::NoteKind;
use host::backend::Ticket;
use host::simulated::services::StartCondition;
use host::unit::{nanos, show_duration};
use record::evidence::ViolationKind;

use super::boot::BootFailure;
use super::{Engine, LIVENESS_POLL_NS, RunPhase};
use crate::Time;
use crate::outcome::{FailureClass, Violation};
use crate::world::World;

/// New clients wait until a host that has failed since the heal has been up for this long.
pub(super) const RECOVERED_UPTIME_NS: Time = 2_000_000_000;
/// At the end, a host with a restart policy must have been up for `settle` divided by this. Idle
/// services cost CPU time, so the run does not watch them for all of `settle`.
const SETTLE_PER_FINAL_UPTIME: Time = 3;

/// Under `service_healthy`, the run watches a program whose failure no client would notice until it has been
/// up for this long, or for `settle` if that is longer.
const WATCHED_UPTIME_NS_MIN: Time = 60_000_000_000;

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
                StartCondition::Ready | StartCondition::Healthy => {
                    hosts[other].has_process() && history.readiness.is_ready(other)
                }
                StartCondition::Completed => false,
            };
            Some((world.env.hosts_of_group(group).find(|other| !holds(*other))?, *condition))
        })
    }

    /// Blames the host that has kept another from starting for too long.
    pub(super) fn overdue_start(&self, waited_ns: Time) -> Option<BootFailure> {
        self.startup.waiting_hosts.iter().find_map(|host| {
            let (other, condition) = self.unmet_dependency(*host)?;
            let specs = &self.config.service_specs;
            let within = specs[*host].start_within.max(specs[other].start_within);
            if waited_ns < nanos(within) || self.startup.is_waiting(other) {
                return None;
            }
            let why = format!(
                "was not {} within {} (`ready_within`), so {} could not start",
                condition.word(),
                show_duration(within),
                self.run_handle.world().env.hosts[*host].name()
            );
            Some(BootFailure { host: other, why })
        })
    }

    /// Finds a host at which `docker compose up` would give up.
    pub(super) fn unhealthy_dependency(&self) -> Option<BootFailure> {
        let env = &self.run_handle.world().env;
        let readiness = &self.run_handle.history().readiness;
        self.startup.waiting_hosts.iter().find_map(|host| {
            let dependencies = self.config.service_specs[*host].dependencies.0.iter();
            let strict = dependencies.filter(|(_, condition)| *condition == StartCondition::Healthy);
            strict.flat_map(|(group, _)| env.hosts_of_group(group)).find_map(|other| {
                let why = format!(
                    "became unhealthy, so {} could not start: its check {}. If it is only slow, give \
                     the check a `start_period`",
                    env.hosts[*host].name(),
                    readiness.unhealthy_reason(other)?
                );
                Some(BootFailure { host: other, why })
            })
        })
    }

    /// Takes the last steps of the boot phase, and returns whether they are done.
    pub(super) fn finish_startup(&mut self, now: Time) -> bool {
        if self.have_dependents_started() {
            let syncs = self.startup.syncs.take().unwrap_or_else(|| self.sync_image_hosts());
            let scheduler = &self.run_handle.world().env.scheduler;
            if !self.startup.syncs.insert(syncs).iter().any(|ticket| scheduler.is_pending(*ticket))
            {
                return true;
            }
        }
        self.advance_phase_at(now + LIVENESS_POLL_NS);
        false
    }

    fn have_dependents_started(&self) -> bool {
        let hosts = &self.run_handle.world().env.hosts;
        let mut specs = self.config.service_specs.iter().enumerate();
        specs.all(|(host, spec)| spec.dependencies.0.is_empty() || hosts[host].boot_number() > 0)
    }

    /// An entrypoint does not fsync what it sets up, and a real service gets no load that soon after it.
    fn sync_image_hosts(&self) -> Vec<Ticket> {
        let World { env, storage, .. } = &mut *self.run_handle.world();
        let specs = self.config.service_specs.iter().enumerate();
        let sync = |(host, _)| {
            storage.disk(host).linux_file_system()?;
            Some(storage.submit_linux_sync(env, host, SyncScope::Everything))
        };
        specs.filter(|(_, spec)| spec.has_image).filter_map(sync).collect()
    }

    /// Makes the health checks of images pass once more, even on hosts that have not restarted.
    pub(super) fn recheck_health(&self) {
        for (host, spec) in self.config.service_specs.iter().enumerate() {
            if spec.has_health_check && self.run_handle.world().env.hosts[host].has_process() {
                self.run_handle.history().readiness.on_boot(host);
            }
        }
    }

    /// Whether a host waits for its dependencies, or has failed and is not stable yet.
    pub(super) fn is_any_host_restarting(&self) -> bool {
        let World { env, supervisor, .. } = &*self.run_handle.world();
        !self.startup.waiting_hosts.is_empty()
            || env.hosts.node_indices().any(|host| {
                supervisor.has_failed(host)
                    && supervisor.is_unproven(env, host, RECOVERED_UPTIME_NS)
            })
    }

    /// Ends the run once it is clear that no host is in a crash loop.
    pub(super) fn await_stable_hosts(&mut self, now: Time) {
        let deadline = now + self.config.settle_phase_ns;
        self.phase = RunPhase::AwaitStableHosts { deadline };
        self.poll_stable_hosts(now, deadline);
    }

    /// A host is in a loop if it fails even after `deadline`. Otherwise it becomes stable, so this ends.
    pub(super) fn poll_stable_hosts(&mut self, now: Time, deadline: Time) {
        let world = self.run_handle.world();
        let World { env, supervisor, .. } = &*world;
        let uptime_min_ns = self.config.settle_phase_ns / SETTLE_PER_FINAL_UPTIME;
        let watched_ns = WATCHED_UPTIME_NS_MIN.max(self.config.settle_phase_ns);
        let uptime_if_watched = |host: usize| {
            let is_watched = !world.network.has_listener(host) || supervisor.restarts(host);
            supervisor.uptime_ns(env, host).filter(|_| self.config.watches_jobs && is_watched)
        };
        let is_job =
            |host: &usize| uptime_if_watched(*host).is_some() && !supervisor.restarts(*host);
        let unfinished_job = env.hosts.node_indices().find(is_job);
        let is_any_unproven = world.run_status.soak_ends_at.is_some_and(|end| now < end)
            || env.hosts.node_indices().any(|host| {
                supervisor.is_unproven(env, host, uptime_min_ns)
                    || uptime_if_watched(host).is_some_and(|it| it < watched_ns)
            });
        let is_any_looping = env.hosts.node_indices().any(|host| {
            supervisor.repeated_failure(host).is_some_and(|(last, _)| last.ended_at >= deadline)
        });
        drop(world);
        if is_any_looping {
            self.report_crash_loop("at the end of the run");
        } else if is_any_unproven
            && !self.startup.has_reported_crash_loop
            && !self.config.is_control_run
        {
            return self.advance_phase_at(now + LIVENESS_POLL_NS);
        }
        if let Some(host) = unfinished_job {
            let env = &mut self.run_handle.world().env;
            let name = env.hosts[host].name().to_string();
            let text = format!(
                "how {name} ends: it is still running after {}; `settle` lengthens that",
                show_duration(Duration::from_nanos(watched_ns))
            );
            env.add_note(&name, NoteKind::Unchecked, &text, None);
        }
        self.complete_run();
    }

    /// Records a liveness violation if a host is in a crash loop, after the run has waited `settle`.
    pub(super) fn report_crash_loop(&mut self, when: &str) {
        let World { env, supervisor, .. } = &*self.run_handle.world();
        let looping = env.hosts.node_indices().filter_map(|host| {
            let (failure, count) = supervisor.repeated_failure(host)?;
            supervisor.is_unproven(env, host, RECOVERED_UPTIME_NS).then_some((host, failure, count))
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
