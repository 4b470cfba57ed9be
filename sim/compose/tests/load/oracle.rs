//! Derives the expected services from `docker-compose config`, without any code of the loader.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use compose::{Condition, Healthcheck, Mount, MountSource, Restart, Service};
use serde_json::Value;

/// Loads the project in `directory` and compares every field of every service.
pub fn assert_agrees(directory: &Path, variables: &[(&str, &str)]) {
    let variables: BTreeMap<_, _> =
        variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let project = compose::load(&[directory.to_owned()], &variables).unwrap();
    let program = std::env::var_os("DOCKER_COMPOSE");
    let program = program.expect("set DOCKER_COMPOSE to the path of docker-compose");
    let output = Command::new(program)
        .args(["config", "--format", "json"])
        .current_dir(directory)
        .env_clear()
        .envs(variables)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    // The output is a compose file again, so it escapes `$`.
    let config: Value =
        serde_json::from_str(&String::from_utf8_lossy(&output.stdout).replace("$$", "$")).unwrap();
    assert_eq!(project.name, config["name"]);
    assert_eq!(project.services.len(), entries(&config["services"]).count());
    for mut service in project.services {
        service.depends_on.sort_by_key(|(name, _)| name.clone());
        service.tcp_ports.sort();
        assert_eq!(service, expected(&service.name, &config));
    }
}

fn expected(name: &str, config: &Value) -> Service {
    let service = &config["services"][name];
    let (healthcheck, healthy_within) = healthcheck(&service["healthcheck"]);
    let dependencies =
        entries(&service["depends_on"]).filter(|(name, _)| config["services"][name].is_object());
    Service {
        name: name.into(),
        image: string(&service["image"]).unwrap_or(format!("{}-{name}", text(&config["name"]))),
        is_built: service["build"].is_object(),
        command: strings(&service["command"]),
        entrypoint: strings(&service["entrypoint"]),
        environment: entries(&service["environment"])
            .filter_map(|(name, value)| Some((name.clone(), string(value)?)))
            .collect(),
        user: string(&service["user"]),
        working_dir: string(&service["working_dir"]),
        hostname: string(&service["hostname"]),
        aliases: aliases(name, &config["services"]),
        replicas: service["scale"].as_u64().or(service["deploy"]["replicas"].as_u64()).unwrap_or(1)
            as u32,
        restart: restart(service),
        depends_on: dependencies.map(|(name, entry)| (name.clone(), condition(entry))).collect(),
        healthcheck,
        healthy_within,
        mounts: mounts(service, config),
        tcp_ports: tcp_ports(service),
        init: service["init"] == true,
        is_read_only: service["read_only"] == true,
        stop_signal: string(&service["stop_signal"]),
        stop_grace_period: duration(&service["stop_grace_period"]),
        healthcheck_timeout: duration(&service["healthcheck"]["timeout"]),
        keeps_stdin_open: service["stdin_open"] == true || service["tty"] == true,
    }
}

fn condition(entry: &Value) -> Condition {
    match text(&entry["condition"]) {
        "service_started" => Condition::Started,
        "service_healthy" => Condition::Healthy,
        _ => Condition::Completed,
    }
}

fn aliases(name: &str, services: &Value) -> Vec<String> {
    let links = entries(services).flat_map(|(_, service)| items(&service["links"]));
    let aliases: BTreeSet<_> = entries(&services[name]["networks"])
        .flat_map(|(_, network)| items(&network["aliases"]).map(text))
        .chain(services[name]["container_name"].as_str())
        .chain(links.filter_map(|link| text(link).strip_prefix(name)?.strip_prefix(':')))
        .collect();
    aliases.into_iter().filter(|alias| *alias != name).map(String::from).collect()
}

fn restart(service: &Value) -> Restart {
    let policy = &service["deploy"]["restart_policy"];
    match policy["condition"].as_str().unwrap_or(text(&service["restart"])) {
        "" | "no" | "none" => Restart::No,
        "always" | "any" | "unless-stopped" => Restart::Always,
        "on-failure" => Restart::OnFailure(policy["max_attempts"].as_u64().map(|it| it as u32)),
        other => Restart::OnFailure(other["on-failure:".len()..].parse().ok()),
    }
}

fn healthcheck(check: &Value) -> (Healthcheck, Option<Duration>) {
    if check["disable"] == true || check["test"][0] == "NONE" {
        return (Healthcheck::Disabled, None);
    }
    let shell: &[&str] = if check["test"][0] == "CMD-SHELL" { &["/bin/sh", "-c"] } else { &[] };
    let argv: Vec<_> = shell
        .iter()
        .copied()
        .chain(items(&check["test"]).skip(1).map(text))
        .map(String::from)
        .collect();
    let period = |key, default| duration(&check[key]).unwrap_or(Duration::from_secs(default));
    let retries = check["retries"].as_u64().unwrap_or(3) as u32;
    let within =
        period("start_period", 0) + retries * (period("interval", 30) + period("timeout", 30));
    let test = if argv.is_empty() { Healthcheck::FromImage } else { Healthcheck::Command(argv) };
    (test, check.is_object().then_some(within))
}

fn mounts(service: &Value, config: &Value) -> Vec<Mount> {
    let mut mounts = Vec::new();
    let mut add = |base: &str, target: &str, source, is_read_only| {
        let target = PathBuf::from_iter(&Path::new(base).join(target)).display().to_string();
        mounts.push(Mount { target, source, is_read_only });
    };
    for entry in items(&service["volumes"]) {
        let source = match text(&entry["type"]) {
            "bind" => MountSource::Bind(text(&entry["source"]).into()),
            "tmpfs" => MountSource::Tmpfs,
            _ => MountSource::Volume,
        };
        add("/", text(&entry["target"]), source, entry["read_only"] == true);
    }
    for entry in items(&service["tmpfs"]) {
        add("/", text(entry).split(':').next().unwrap(), MountSource::Tmpfs, false);
    }
    for (section, base) in [("secrets", "/run/secrets"), ("configs", "/")] {
        for entry in items(&service[section]) {
            let name = text(&entry["source"]);
            let source = MountSource::Bind(text(&config[section][name]["file"]).into());
            add(base, entry["target"].as_str().unwrap_or(name), source, true);
        }
    }
    mounts.sort_by_key(|mount| mount.target.clone());
    mounts
}

fn tcp_ports(service: &Value) -> Vec<u16> {
    let published = items(&service["ports"])
        .filter(|port| port["protocol"] == "tcp")
        .map(|port| port["target"].as_u64().unwrap() as u16);
    let exposed = items(&service["expose"])
        .filter_map(|port| text(port).trim_end_matches("/tcp").parse().ok());
    BTreeSet::from_iter(published.chain(exposed)).into_iter().collect()
}

/// Parses a duration of at least one second.
fn duration(value: &Value) -> Option<Duration> {
    let parts = value.as_str()?.split_terminator(['h', 'm', 's']);
    Some(Duration::from_secs_f64(
        parts.fold(0.0, |sum, part| sum * 60.0 + part.parse::<f64>().unwrap()),
    ))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn string(value: &Value) -> Option<String> {
    value.as_str().map(String::from)
}

fn strings(value: &Value) -> Option<Vec<String>> {
    value.as_array()?.iter().map(string).collect()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
