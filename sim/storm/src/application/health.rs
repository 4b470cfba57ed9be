//! The health check of a service, from its compose file, its image and Docker's defaults. Source:
//! `merge` in moby's daemon/commit.go, and daemon/health.go.

use std::time::Duration;

use compose::{HealthTiming, Healthcheck, Service};
use programs::ImageConfig;
use runner::builder::Value;

use super::SETTING_DURATION_MAX;

const DEFAULT: HealthTiming = HealthTiming {
    interval: Duration::from_secs(30),
    timeout: Duration::from_secs(30),
    start_period: Duration::ZERO,
    start_interval: Duration::from_secs(5),
    retries: 3,
};
/// Every start waits for a probe, and idle services are not free.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The limits of the settings.
const TIME_MIN: Duration = Duration::from_millis(1);
const RETRIES_MAX: u32 = 1_000_000;

/// Fills in what the file leaves open, field by field.
pub(super) fn merge_with_image(service: &mut Service, image: &ImageConfig) {
    if service.healthcheck == Healthcheck::FromImage {
        service.healthcheck =
            image.healthcheck.clone().map_or(Healthcheck::Disabled, Healthcheck::Command);
    }
    let time = |choices: [Duration; 3]| {
        let chosen = choices.into_iter().find(|it| !it.is_zero());
        chosen.map_or(Duration::ZERO, |it| it.clamp(TIME_MIN, SETTING_DURATION_MAX))
    };
    let own = service.health_timing;
    let image = image.health_timing;
    let retries = [own.retries, image.retries].into_iter().find(|it| *it > 0);
    let interval = time([own.interval, image.interval, DEFAULT.interval]);
    let retries = retries.unwrap_or(DEFAULT.retries).min(RETRIES_MAX);
    // More probes in the same time.
    let retries = (interval * retries).as_nanos().div_ceil(interval.min(INTERVAL_MAX).as_nanos());
    service.health_timing = HealthTiming {
        interval: interval.min(INTERVAL_MAX),
        timeout: time([own.timeout, image.timeout, DEFAULT.timeout]),
        start_period: time([own.start_period, image.start_period, DEFAULT.start_period]),
        start_interval: time([own.start_interval, image.start_interval, DEFAULT.start_interval]),
        retries: retries.min(RETRIES_MAX.into()) as u32,
    };
}

fn timing_of(service: &Service) -> Option<HealthTiming> {
    matches!(service.healthcheck, Healthcheck::Command(_)).then_some(service.health_timing)
}

/// The time after its start by which Docker has found the service healthy or unhealthy, if no probe
/// is slow.
pub(super) fn time_to_verdict(service: &Service) -> Duration {
    timing_of(service).map_or(Duration::ZERO, |it| it.start_period + it.interval * (it.retries + 1))
}

/// The keys of the service's group.
pub(super) fn settings(service: &Service) -> Vec<(&'static str, Value)> {
    let Some(timing) = timing_of(service) else { return Vec::new() };
    let mut keys = vec![
        ("ready_interval", timing.interval.into()),
        ("ready_timeout", timing.timeout.into()),
        ("ready_retries", u64::from(timing.retries).into()),
    ];
    if !timing.start_period.is_zero() {
        keys.push(("ready_start_period", timing.start_period.into()));
        keys.push(("ready_start_interval", timing.start_interval.into()));
    }
    keys
}
