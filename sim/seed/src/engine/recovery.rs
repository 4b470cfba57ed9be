//! How long the hosts may take to start again after the heal or the final fault. That is `settle`,
//! and whatever their health checks and the backoff of their restarts allow beyond it.

use host::unit::nanos;

use super::Engine;
use super::supervision::RECOVERED_UPTIME_NS;
use crate::Time;

impl Engine {
    /// Whether the hosts that are still starting have used up the time that began at `started_at`.
    pub(super) fn is_recovery_overdue(&self, now: Time, started_at: Time) -> bool {
        let world = self.run_handle.world();
        let history = self.run_handle.history();
        let supervisor = &world.supervisor;
        let settled_at = started_at + self.config.settle_phase_ns;
        let specs = || self.config.service_specs.iter().enumerate();
        // When a host that is running and not ready has had its chance.
        let unhealthy_at = |host: usize| {
            let spec = &self.config.service_specs[host];
            let allowed_until = supervisor.started_at(host) + nanos(spec.healthy_within);
            let is_starting =
                world.env.hosts[host].has_process() && !history.readiness.is_ready(host);
            is_starting.then(|| allowed_until.max(settled_at) + nanos(spec.probe_delay_max))
        };
        // A host may have waited for one that was slow, and then needs `settle` itself.
        let slow_starts = specs()
            .filter(|(host, spec)| !spec.healthy_within.is_zero() && !supervisor.has_failed(*host));
        let ends = slow_starts.filter_map(|(host, _)| {
            unhealthy_at(host)
                .or(supervisor.ready_at(host).map(|at| at + self.config.settle_phase_ns))
        });
        let deadline = ends.fold(settled_at, Time::max);
        // A container's backoff may outlast the deadline, so only a start that fails after it counts.
        let may_recover = |host: usize| {
            supervisor.failed_at(host).is_some_and(|at| at < deadline)
                && (supervisor.is_unproven(&world.env, host, RECOVERED_UPTIME_NS)
                    || unhealthy_at(host).is_some_and(|at| now < at))
        };
        now >= deadline && !specs().any(|(host, spec)| spec.has_image && may_recover(host))
    }
}
