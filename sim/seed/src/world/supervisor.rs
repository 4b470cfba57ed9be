//! Restart policies: whether a program starts again after an exit, and whether it is in a crash loop.

use host::internal::services::{RestartPolicy, ServiceSpec, StartCondition};

use super::env::Env;
use super::status::NodeFailure;
use crate::Time;

/// The delay of the first restart. As in Docker, it doubles with each further one.
const BACKOFF_MIN_NS: Time = 100_000_000;
/// Docker's delay grows to a minute, which is longer than a run waits for recovery.
const BACKOFF_DOUBLINGS_MAX: u32 = 5;
/// As in Docker, an exit after this uptime counts as the first.
const BACKOFF_RESET_NS: Time = 10_000_000_000;
/// A restarted program is stable after this uptime, and after twice that of its last failed start.
const STABLE_UPTIME_MIN_NS: Time = 2_000_000_000;

/// What follows an exit that no fault has requested.
pub(super) enum ExitAction {
    RestartAfter(Time),
    /// The policy does not apply, so a failure counts.
    StayDown,
}

#[derive(Default)]
struct Service {
    spec: ServiceSpec,
    /// Whether an exit with 0 means that its work is done.
    is_job: bool,
    has_completed: bool,
    started_at: Time,
    /// The restarts since the program was stable, or the faults were healed.
    restart_count: u32,
    /// The failure that ended the last start, with the uptime before it.
    last_failure: Option<(NodeFailure, Time)>,
}

/// Has an entry for each node if the nodes are programs, and otherwise none.
#[derive(Default)]
pub(crate) struct Supervisor {
    services: Vec<Service>,
}

impl Supervisor {
    pub fn new(env: &Env, specs: &[ServiceSpec]) -> Supervisor {
        let service = |spec: &ServiceSpec| Service {
            spec: spec.clone(),
            is_job: matches!(spec.restart, RestartPolicy::No | RestartPolicy::OnFailure(_)),
            ..Service::default()
        };
        let mut services: Vec<Service> = specs.iter().map(service).collect();
        for (group, condition) in specs.iter().flat_map(|spec| &spec.dependencies.0) {
            for host in env.hosts_of_group(group) {
                services[host].is_job |= *condition == StartCondition::Completed;
            }
        }
        Supervisor { services }
    }

    pub fn spec(&self, host: usize) -> Option<&ServiceSpec> {
        self.services.get(host).map(|service| &service.spec)
    }

    pub fn is_fault_free(&self, host: usize) -> bool {
        self.spec(host).is_some_and(|spec| spec.is_fault_free)
    }

    /// Whether the host is a job that has exited with 0. It never starts again.
    pub fn has_completed(&self, host: usize) -> bool {
        self.services.get(host).is_some_and(|service| service.has_completed)
    }

    pub(super) fn on_start(&mut self, host: usize, now: Time) {
        if let Some(service) = self.services.get_mut(host) {
            service.started_at = now;
        }
    }

    pub(super) fn on_exit(
        &mut self,
        host: usize,
        now: Time,
        failure: Option<&NodeFailure>,
    ) -> ExitAction {
        let Some(service) = self.services.get_mut(host) else { return ExitAction::StayDown };
        let uptime_ns = now - service.started_at;
        if uptime_ns >= BACKOFF_RESET_NS {
            service.restart_count = 0;
        }
        service.has_completed = failure.is_none() && service.is_job;
        let restarts = match (service.spec.restart, failure) {
            (_, Some(failure)) if !failure.is_ordinary_exit => false,
            (RestartPolicy::Always, _) => !service.has_completed,
            (RestartPolicy::OnFailure(limit), Some(_)) => {
                limit.is_none_or(|limit| service.restart_count < limit)
            }
            _ => false,
        };
        service.last_failure = failure.filter(|_| restarts).map(|it| (it.clone(), uptime_ns));
        if !restarts {
            return ExitAction::StayDown;
        }
        let delay_ns = BACKOFF_MIN_NS << service.restart_count.min(BACKOFF_DOUBLINGS_MAX);
        service.restart_count += 1;
        ExitAction::RestartAfter(delay_ns)
    }

    /// Forgets the restarts that faults may have caused.
    pub fn reset_backoff(&mut self) {
        self.services.iter_mut().for_each(|service| service.restart_count = 0);
    }

    /// Whether the host has a restart policy, and has not been up for long since a restart.
    pub fn is_unproven(&self, env: &Env, host: usize) -> bool {
        let Some(service) = self.services.get(host) else { return false };
        let state = &env.hosts[host];
        match &service.last_failure {
            Some(_) if !state.has_process() => true,
            Some((_, failed_after_ns)) => {
                let stable_ns = (2 * failed_after_ns).clamp(STABLE_UPTIME_MIN_NS, BACKOFF_RESET_NS);
                env.now() - service.started_at < stable_ns
            }
            None => {
                // A program that is restarted after each exit with 0 never gets older.
                service.spec.restart.restarts()
                    && service.restart_count == 0
                    && state.has_process()
                    && env.now() - service.started_at < STABLE_UPTIME_MIN_NS
            }
        }
    }

    /// The last failure of a host that has not been stable since, and its number of restarts.
    pub fn unresolved_failure(&self, env: &Env, host: usize) -> Option<(&NodeFailure, u32)> {
        let service = self.services.get(host)?;
        let (failure, _) = service.last_failure.as_ref()?;
        self.is_unproven(env, host).then_some((failure, service.restart_count))
    }
}
