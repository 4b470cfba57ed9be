//! Restart policies: whether a program starts again after an exit, and whether it is in a crash loop.

use host::NoteKind;
use host::simulated::services::{Deployment, RestartPolicy, ServiceSpec, StartCondition};
use record::death::{Death, DeathCause};
use record::evidence::ViolationKind;
use record::violation_kind::PROGRAM_EXIT_KIND;

use super::env::Env;
use super::failure_streak::FailureStreak;
use super::status::NodeFailure;
use crate::Time;

/// The delay of the first restart. As in Docker, it doubles with each further one.
const BACKOFF_MIN_NS: Time = 100_000_000;
/// The longest delay of a container. Source: `restartmanager` in moby.
const CONTAINER_BACKOFF_MAX_NS: Time = 60_000_000_000;
/// The longest delay of any other program.
const BACKOFF_MAX_NS: Time = 3_200_000_000;
/// As in Docker, the delay starts over after this uptime.
const BACKOFF_RESET_NS: Time = 10_000_000_000;
/// Fewer failures since the faults ended are no loop.
const CRASH_LOOP_FAILURES_MIN: u32 = 2;

/// What follows an exit that no fault has requested.
#[expect(clippy::large_enum_variant, reason = "one is returned per exit, and none is stored")]
pub(super) enum ExitAction {
    RestartAfter(Time),
    StayDown,
    /// No policy excuses the exit.
    Fail(NodeFailure),
}

#[derive(Default)]
struct Service {
    spec: ServiceSpec,
    /// Whether another host waits for it to complete.
    is_awaited_job: bool,
    /// Whether its readiness condition has ever held. It is then a server, which must not exit.
    was_ready: bool,
    has_completed: bool,
    started_at: Time,
    /// When it last reported that it is ready, if it has in this boot.
    ready_at: Option<Time>,
    deployment: Deployment,
    /// Whether it has yet to become ready, or to complete, with its new version.
    is_upgrading: bool,
    /// Whether another host waits until it is healthy.
    is_awaited_server: bool,
    has_lost_power: bool,
    /// The delay of the last restart.
    backoff_ns: Time,
    /// Whether its policy is about to restart it. Any other start is an operator's or a reboot's.
    is_backing_off: bool,
    /// The restarts that count towards the limit of `on-failure`.
    restart_count: u32,
    /// The failures since faults last ended.
    failure_count: u32,
    /// How the program last exited by itself, unless that was a success.
    last_failure: Option<FailedStart>,
    streak: Option<FailureStreak>,
    /// Whether it has exited with 0, and was restarted, since faults last ended.
    is_periodic: bool,
}

/// A start of a program that ended with a failure, and with a restart.
pub(crate) struct FailedStart {
    pub text: String,
    pub ended_at: Time,
    uptime_ns: Time,
}

/// Has an entry for each node if the nodes are programs, and otherwise none.
#[derive(Default)]
pub(crate) struct Supervisor {
    services: Vec<Service>,
    /// Whether the hosts have yet to become ready for the first time.
    pub is_booting: bool,
}

impl Supervisor {
    pub fn new(env: &Env, specs: &[ServiceSpec]) -> Supervisor {
        let service = |spec: &ServiceSpec| Service { spec: spec.clone(), ..Service::default() };
        let mut services: Vec<Service> = specs.iter().map(service).collect();
        for (group, condition) in specs.iter().flat_map(|spec| &spec.dependencies.0) {
            for host in env.hosts_of_group(group) {
                services[host].is_awaited_server |= *condition == StartCondition::Healthy;
                services[host].is_awaited_job |= *condition == StartCondition::Completed;
            }
        }
        Supervisor { services, is_booting: true }
    }

    pub fn spec(&self, host: usize) -> Option<&ServiceSpec> {
        self.services.get(host).map(|service| &service.spec)
    }

    /// Whether the host has a restart policy.
    pub fn restarts(&self, host: usize) -> bool {
        self.spec(host).is_some_and(|spec| spec.restart.restarts())
    }

    pub fn is_fault_free(&self, host: usize) -> bool {
        self.spec(host).is_some_and(|spec| spec.is_fault_free)
    }

    pub fn deployment(&self, host: usize) -> Deployment {
        self.services.get(host).map(|service| service.deployment).unwrap_or_default()
    }

    /// Changes what the host runs from its next start on. A job runs again for a new version.
    pub fn deploy(&mut self, host: usize, deployment: Deployment) {
        if let Some(service) = self.services.get_mut(host) {
            let is_new_version = deployment.is_upgraded != service.deployment.is_upgraded;
            service.has_completed &= !is_new_version;
            service.is_upgrading |= is_new_version;
            service.deployment = deployment;
        }
    }

    /// Whether the host has finished its start: a job that others wait for has completed, and a server
    /// is running and, if it reports that, ready.
    pub fn has_started_up(&self, env: &Env, host: usize) -> bool {
        let is_up = env.hosts[host].has_process();
        let Some(service) = self.services.get(host) else { return is_up };
        let is_ready = service.ready_at.is_some() || !service.spec.reports_readiness;
        service.has_completed || is_up && is_ready && !service.is_awaited_job
    }

    pub fn is_awaited_job(&self, host: usize) -> bool {
        self.services.get(host).is_some_and(|it| it.is_awaited_job)
    }

    /// Whether the host is a job that an upgrade has started again, and that has not completed.
    pub(crate) fn is_migrating(&self, host: usize) -> bool {
        self.services
            .get(host)
            .is_some_and(|it| it.is_upgrading && it.is_awaited_job && !it.has_completed)
    }

    /// Whether a deployment would give up if the host became unhealthy now, with no fault to blame.
    pub(crate) fn blocks_upgrade(&self, env: &Env, host: usize) -> bool {
        self.services.get(host).is_some_and(|it| {
            it.is_upgrading
                && it.is_awaited_server
                && !env.faults.disturbances.has_any_since(it.started_at)
        })
    }

    pub fn started_at(&self, host: usize) -> Time {
        self.services.get(host).map_or(0, |service| service.started_at)
    }

    /// When the host last reported that it is ready, if it has in this boot.
    pub fn ready_at(&self, host: usize) -> Option<Time> {
        self.services.get(host)?.ready_at
    }

    /// When the program last failed, if it has since faults ended.
    pub fn failed_at(&self, host: usize) -> Option<Time> {
        let service = self.services.get(host).filter(|service| service.failure_count > 0)?;
        Some(service.last_failure.as_ref()?.ended_at)
    }

    pub(super) fn on_power_loss(&mut self, host: usize) {
        if let Some(service) = self.services.get_mut(host) {
            service.has_lost_power = true;
        }
    }

    /// Whether the host's disk has lost its page cache in this run.
    pub(crate) fn has_lost_power(&self, host: usize) -> bool {
        self.services.get(host).is_some_and(|service| service.has_lost_power)
    }

    /// Whether the host is a job that has exited with 0. Only an upgrade starts it again.
    pub(crate) fn has_completed(&self, host: usize) -> bool {
        self.services.get(host).is_some_and(|service| service.has_completed)
    }

    pub(super) fn on_start(&mut self, host: usize, now: Time) {
        if let Some(service) = self.services.get_mut(host) {
            service.started_at = now;
            service.ready_at = None;
            // Docker forgets the restarts of a container only when something else starts it.
            if !std::mem::take(&mut service.is_backing_off) && service.spec.has_image {
                service.restart_count = 0;
            }
            service.streak = service.streak.take().and_then(|it| it.after_start(now));
        }
    }

    pub(crate) fn on_ready(&mut self, host: usize, now: Time) {
        if let Some(service) = self.services.get_mut(host) {
            service.ready_at = Some(now);
            service.was_ready = true;
            service.is_upgrading &= service.is_awaited_job;
        }
    }

    pub(super) fn on_exit(
        &mut self,
        env: &mut Env,
        host: usize,
        failure: Option<NodeFailure>,
    ) -> ExitAction {
        let Some(service) = self.services.get_mut(host) else {
            return failure.map_or(ExitAction::StayDown, ExitAction::Fail);
        };
        let policy = service.spec.restart;
        let uptime_ns = env.now() - service.started_at;
        let name = env.hosts[host].name().to_string();
        service.last_failure = None;
        let streak = service.streak.take();
        // An operator repeats a first start or a deployment that has failed in the midst of faults.
        let is_repeated = (self.is_booting || service.is_awaited_job)
            && env.faults.disturbances.has_any_since(service.started_at);
        let text = match (failure, policy) {
            (None, RestartPolicy::Unset) if !service.is_awaited_job => return ExitAction::StayDown,
            (None, _)
                if service.is_awaited_job
                    || policy != RestartPolicy::Always && !service.was_ready =>
            {
                service.has_completed = true;
                if !service.is_awaited_job {
                    env.add_note(&name, NoteKind::Unchecked, &format!("{name} after its exit with 0: it counts as a completed job, and stays down"), None);
                }
                return ExitAction::StayDown;
            }
            (None, RestartPolicy::Always) if !service.was_ready => {
                if std::mem::replace(&mut service.is_periodic, true) {
                    env.add_note(&name, NoteKind::Warning, &format!("{name} repeatedly exits with 0; with a health check, that would be a crash loop"), None);
                }
                return service.restart(uptime_ns);
            }
            (None, RestartPolicy::Always) => "the program exited with 0".to_string(),
            (None, _) => {
                return ExitAction::Fail(NodeFailure {
                    text: "the program exited with 0 after it had been ready, and is not restarted"
                        .into(),
                    kind: ViolationKind::new(PROGRAM_EXIT_KIND).at("0"),
                    death: Death::of(DeathCause::Exit { code: 0 }),
                    ..NodeFailure::default()
                });
            }
            (Some(failure), _) if failure.is_ordinary_exit && is_repeated => {
                service.restart_count = 0;
                failure.text
            }
            (Some(failure), _) if !failure.is_ordinary_exit || !policy.restarts() => {
                return ExitAction::Fail(failure);
            }
            (Some(failure), RestartPolicy::OnFailure(Some(limit)))
                if service.restart_count >= limit =>
            {
                return ExitAction::Fail(failure.with_prefix(&format!(
                    "`on-failure:{limit}` allows no further restart, and "
                )));
            }
            (Some(failure), _) => {
                service.restart_count += 1;
                failure.text
            }
        };
        service.failure_count += 1;
        service.streak = Some(FailureStreak::after_failure(streak, env.now(), uptime_ns, &text));
        service.last_failure = Some(FailedStart { text, ended_at: env.now(), uptime_ns });
        service.restart(uptime_ns)
    }

    /// Forgets the restarts that faults may have caused.
    pub(crate) fn on_faults_ended(&mut self) {
        for service in &mut self.services {
            service.backoff_ns = 0;
            if !service.spec.has_image {
                service.restart_count = 0;
            }
            service.failure_count = 0;
            service.is_periodic = false;
        }
    }

    /// Whether a host with a restart policy may yet turn out to be in a crash loop. It has to stay up for
    /// `uptime_min_ns`, and for longer than it did before its last failure.
    pub(crate) fn is_unproven(&self, env: &Env, host: usize, uptime_min_ns: Time) -> bool {
        let Some(service) = self.services.get(host) else { return false };
        let state = &env.hosts[host];
        let uptime_ns = env.now() - service.started_at;
        match &service.last_failure {
            _ if !service.spec.restart.restarts() || state.has_refused_to_serve() => false,
            Some(failed) => {
                !state.has_process() || uptime_ns < uptime_min_ns.max(failed.uptime_ns / 2 * 3)
            }
            None => !service.is_periodic && state.has_process() && uptime_ns < uptime_min_ns,
        }
    }

    /// For how long the host's program has been running, unless it is down or is meant to exit regularly.
    pub(crate) fn uptime_ns(&self, env: &Env, host: usize) -> Option<Time> {
        let service = self.services.get(host).filter(|service| !service.is_periodic)?;
        env.hosts[host].has_process().then(|| env.now() - service.started_at)
    }

    /// Whether the host has failed since faults last ended.
    pub fn has_failed(&self, host: usize) -> bool {
        self.services.get(host).is_some_and(|service| service.failure_count > 0)
    }

    /// The hosts whose programs keep failing at `now`, whatever the reason.
    pub(crate) fn crash_loops(&self, now: Time) -> impl Iterator<Item = (usize, &FailureStreak)> {
        let streaks = self.services.iter().enumerate();
        let streaks = streaks.filter_map(|(host, service)| Some((host, service.streak.as_ref()?)));
        streaks.filter(move |(_, it)| it.count >= CRASH_LOOP_FAILURES_MIN && it.is_ongoing(now))
    }

    /// The last failure and the number of failures, if the host has failed repeatedly since faults ended.
    pub(crate) fn repeated_failure(&self, host: usize) -> Option<(&FailedStart, u32)> {
        let service =
            self.services.get(host).filter(|it| it.failure_count >= CRASH_LOOP_FAILURES_MIN)?;
        Some((service.last_failure.as_ref()?, service.failure_count))
    }
}

impl Service {
    fn restart(&mut self, uptime_ns: Time) -> ExitAction {
        let last_ns = if uptime_ns < BACKOFF_RESET_NS { self.backoff_ns } else { 0 };
        let max_ns = if self.spec.has_image { CONTAINER_BACKOFF_MAX_NS } else { BACKOFF_MAX_NS };
        self.backoff_ns = (2 * last_ns).clamp(BACKOFF_MIN_NS, max_ns);
        self.is_backing_off = true;
        ExitAction::RestartAfter(self.backoff_ns)
    }
}
