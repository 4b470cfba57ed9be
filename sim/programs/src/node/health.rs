//! The timing of a health check. Source: `monitor` and `handleProbeResult` in moby's daemon/health.go.

use std::time::Duration;

host::settings! {
    /// When a `command:` probe runs.
    pub struct HealthSettings {
        /// The pause before each probe after a start, as in Docker's `healthcheck`. With `0ns`, probes
        /// run as often as they can, and the next three settings do not apply.
        ready_interval: Duration = "0ns", "0ns..1h";
        /// The number of failed probes after which the host is unhealthy.
        ready_retries: u64 = "3", "1..1000000";
        /// The time after a start in which failed probes do not count.
        ready_start_period: Duration = "0ns", "0ns..1h";
        /// The pause before each probe in that time.
        ready_start_interval: Duration = "5s", "1ms..1h";
    }
}

impl HealthSettings {
    pub fn has_interval(&self) -> bool {
        !self.ready_interval.is_zero()
    }

    /// The pause that begins `uptime` after a start.
    pub fn pause_at(&self, uptime: Duration) -> Duration {
        match self.ready_start_period.saturating_sub(uptime) {
            Duration::ZERO => self.ready_interval,
            rest => rest.min(self.ready_start_interval),
        }
    }

    /// The time after a start at which a check that fails at once makes the host unhealthy.
    pub fn healthy_within(&self) -> Duration {
        let counted = self.ready_interval.saturating_mul(self.ready_retries as u32);
        if self.has_interval() { self.ready_start_period + counted } else { Duration::ZERO }
    }
}
