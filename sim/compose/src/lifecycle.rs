//! Replicas, restart policies and health checks.

use std::time::Duration;

use crate::error::Result;
use crate::limits::MAX_REPLICAS;
use crate::model::{Healthcheck, Restart};
use crate::node::Node;
use crate::scalar::{boolean, count, duration};

/// Docker's default for both the interval and the timeout of a health check.
const DEFAULT_PERIOD: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: u32 = 3;

pub(crate) fn replicas(service: &Node) -> Result<u32> {
    let deployed = service.get("deploy").and_then(|deploy| deploy.get("replicas"));
    let Some(node) = deployed.or(service.get("scale")) else { return Ok(1) };
    let replicas = count(node)?;
    if service.field("scale", count)?.is_some_and(|scale| scale != replicas) {
        return Err(node.error("differs from `scale`; remove one of them"));
    }
    if replicas > MAX_REPLICAS {
        return Err(node.error(format!("use at most {MAX_REPLICAS} replicas")));
    }
    if replicas > 1 && service.get("container_name").is_some() {
        return Err(node.error("replicas cannot share a `container_name`; remove it"));
    }
    Ok(replicas)
}

pub(crate) fn restart(service: &Node) -> Result<Restart> {
    let on_failure = |limit: Option<u32>| Restart::OnFailure(limit.filter(|&limit| limit > 0));
    let policy = service.get("deploy").and_then(|deploy| deploy.get("restart_policy"));
    let (node, limit) = match (policy, service.get("restart")) {
        (Some(policy), _) => match policy.get("condition") {
            Some(condition) => (condition, policy.field("max_attempts", count)?),
            None => return Ok(Restart::Always),
        },
        (None, Some(restart)) => (restart, None),
        (None, None) => return Ok(Restart::No),
    };
    match node.text()? {
        "" | "no" | "none" => Ok(Restart::No),
        "always" | "unless-stopped" | "any" => Ok(Restart::Always),
        "on-failure" => Ok(on_failure(limit)),
        text => match text.strip_prefix("on-failure:").map(str::parse) {
            Some(Ok(limit)) => Ok(on_failure(Some(limit))),
            _ => Err(node.error(format!(
                "expected no, always, unless-stopped or on-failure[:N], not `{text}`"
            ))),
        },
    }
}

pub(crate) fn healthcheck(settings: &Node) -> Result<Healthcheck> {
    if settings.field("disable", boolean)? == Some(true) {
        return Ok(Healthcheck::Disabled);
    }
    let Some(test) = settings.get("test").filter(|test| !test.is_empty()) else {
        return Ok(Healthcheck::FromImage);
    };
    let mut argv = test.strings()?;
    let form = if test.as_str().is_some() { "CMD-SHELL".to_owned() } else { argv.remove(0) };
    match form.as_str() {
        "NONE" => Ok(Healthcheck::Disabled),
        "CMD" if !argv.is_empty() => Ok(Healthcheck::Command(argv)),
        "CMD-SHELL" if !argv.is_empty() => {
            Ok(Healthcheck::Command([vec!["/bin/sh".into(), "-c".into()], argv].concat()))
        }
        _ => Err(test.error("expected NONE, or CMD or CMD-SHELL followed by a command")),
    }
}

/// The longest time after which Docker declares a container unhealthy. A zero means the default.
pub(crate) fn healthy_within(settings: &Node) -> Result<Duration> {
    let period = |key| {
        Ok(settings.field(key, duration)?.filter(|it| !it.is_zero()).unwrap_or(DEFAULT_PERIOD))
    };
    let retries = settings.field("retries", count)?.filter(|&it| it > 0).unwrap_or(DEFAULT_RETRIES);
    let start_period = settings.field("start_period", duration)?.unwrap_or_default();
    Ok((period("interval")? + period("timeout")?)
        .saturating_mul(retries)
        .saturating_add(start_period))
}
