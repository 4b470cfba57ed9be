//! Replicas, restart policies and health checks.

use crate::error::Result;
use crate::limits::MAX_REPLICAS;
use crate::model::{HealthTiming, Healthcheck, Restart};
use crate::node::Node;
use crate::scalar::{boolean, count, duration};

/// `scale` replaces the number in the file.
pub(crate) fn replicas(service: &Node, scale: Option<u32>) -> Result<u32> {
    let deployed = service.get("deploy").and_then(|deploy| deploy.get("replicas"));
    let written = deployed.or(service.get("scale"));
    let node = written.unwrap_or(service);
    let replicas = written.map_or(Ok(1), count)?;
    if service.field("scale", count)?.is_some_and(|scale| scale != replicas) {
        return Err(node.error("differs from `scale`; remove one of them"));
    }
    let replicas = scale.unwrap_or(replicas);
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

pub(crate) fn health_timing(settings: &Node) -> Result<HealthTiming> {
    let time = |key| settings.field(key, duration).map(Option::unwrap_or_default);
    Ok(HealthTiming {
        interval: time("interval")?,
        timeout: time("timeout")?,
        start_period: time("start_period")?,
        start_interval: time("start_interval")?,
        retries: settings.field("retries", count)?.unwrap_or_default(),
    })
}
