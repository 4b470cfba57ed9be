//! Derives the expected services from `docker-compose config`, without any code of the loader.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use compose::{
    Attachment, Condition, Dependency, HealthTiming, Healthcheck, Mount, MountSource, Ownership,
    Restart, Service,
};
use serde_json::Value;

/// Loads the project in `directory` and compares every field of every service.
pub fn assert_agrees(directory: &Path, variables: &[(&str, &str)]) {
    let variables: BTreeMap<_, _> =
        variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let project = compose::load(&[directory.to_owned()], &variables, &BTreeMap::new()).unwrap();
    let program = std::env::var_os("DOCKER_COMPOSE");
    let program = program.expect("set DOCKER_COMPOSE to the path of docker-compose");
    let output = Command::new(program)
        .args(["config", "--format", "json"])
        .current_dir(directory)
        .env_clear()
        .envs(&variables)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    // The output is a compose file again, so it escapes `$`.
    let config: Value =
        serde_json::from_str(&String::from_utf8_lossy(&output.stdout).replace("$$", "$")).unwrap();
    assert_eq!(project.name, config["name"]);
    assert_eq!(project.services.len(), entries(&config["services"]).count());
    for mut service in project.services {
        service.depends_on.sort_by_key(|it| it.service.clone());
        service.networks.sort_by_key(|it| it.network.clone());
        service.extra_hosts.sort();
        service.tcp_ports.sort();
        assert_eq!(service, expected(&service.name, &config, &variables));
    }
}

fn expected(name: &str, config: &Value, variables: &BTreeMap<String, String>) -> Service {
    let service = &config["services"][name];
    let dependency = |(name, entry): (&String, &Value)| Dependency {
        service: name.clone(),
        condition: condition(entry),
        is_required: entry["required"] != false,
    };
    let extra_hosts = items(&service["extra_hosts"]).filter_map(|it| text(it).split_once('='));
    let volumes_from = items(&service["volumes_from"]).map(text);
    let dependencies =
        entries(&service["depends_on"]).filter(|(name, _)| config["services"][name].is_object());
    Service {
        name: name.into(),
        image: string(&service["image"]).unwrap_or(format!("{}-{name}", text(&config["name"]))),
        is_built: service["build"].is_object(),
        command: strings(&service["command"]),
        entrypoint: strings(&service["entrypoint"]),
        environment: entries(&service["environment"])
            .map(|(name, value)| (name.clone(), string(value)))
            .collect(),
        user: string(&service["user"]),
        working_dir: string(&service["working_dir"]),
        hostname: string(&service["hostname"]),
        added_groups: items(&service["group_add"]).map(|it| text(it).into()).collect(),
        container_name: string(&service["container_name"]),
        link_aliases: link_aliases(name, &config["services"]),
        networks: networks(service, config),
        extra_hosts: extra_hosts.map(|(name, address)| (name.into(), address.into())).collect(),
        volumes_from: volumes_from
            .map(|it| (it.split(':').next().unwrap().into(), it.ends_with(":ro")))
            .collect(),
        shm_bytes: size(&service["shm_size"]),
        replicas: service["scale"].as_u64().or(service["deploy"]["replicas"].as_u64()).unwrap_or(1)
            as u32,
        restart: restart(service),
        depends_on: dependencies.map(dependency).collect(),
        healthcheck: healthcheck(&service["healthcheck"]),
        health_timing: health_timing(&service["healthcheck"]),
        mounts: mounts(service, config, variables),
        tcp_ports: tcp_ports(service),
        init: service["init"] == true,
        is_read_only: service["read_only"] == true,
        stop_signal: string(&service["stop_signal"]),
        stop_grace_period: duration(&service["stop_grace_period"]),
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

fn link_aliases(name: &str, services: &Value) -> Vec<String> {
    let links = entries(services).flat_map(|(_, service)| items(&service["links"]));
    let aliases = links.filter_map(|link| text(link).strip_prefix(name)?.strip_prefix(':'));
    BTreeSet::from_iter(aliases.filter(|alias| *alias != name).map(String::from))
        .into_iter()
        .collect()
}

fn networks(service: &Value, config: &Value) -> Vec<Attachment> {
    let attachment = |(key, entry): (&String, &Value)| Attachment {
        network: text(&config["networks"][key]["name"]).into(),
        aliases: items(&entry["aliases"]).map(|it| text(it).into()).collect(),
        address: text(&entry["ipv4_address"]).parse().ok(),
    };
    let mut networks: Vec<_> = entries(&service["networks"]).map(attachment).collect();
    networks.sort_by_key(|it| it.network.clone());
    networks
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

fn healthcheck(check: &Value) -> Healthcheck {
    if check["disable"] == true || check["test"][0] == "NONE" {
        return Healthcheck::Disabled;
    }
    let shell: &[&str] = if check["test"][0] == "CMD-SHELL" { &["/bin/sh", "-c"] } else { &[] };
    let argv: Vec<_> = shell
        .iter()
        .copied()
        .chain(items(&check["test"]).skip(1).map(text))
        .map(String::from)
        .collect();
    if argv.is_empty() { Healthcheck::FromImage } else { Healthcheck::Command(argv) }
}

fn health_timing(check: &Value) -> HealthTiming {
    let time = |key| duration(&check[key]).unwrap_or_default();
    HealthTiming {
        interval: time("interval"),
        timeout: time("timeout"),
        start_period: time("start_period"),
        start_interval: time("start_interval"),
        retries: check["retries"].as_u64().unwrap_or(0) as u32,
    }
}

fn mounts(service: &Value, config: &Value, variables: &BTreeMap<String, String>) -> Vec<Mount> {
    let mut mounts = Vec::new();
    let mut add = |base: &str, target: &str, source, is_read_only| {
        let target = PathBuf::from_iter(&Path::new(base).join(target)).display().to_string();
        mounts.push(Mount { target, source, is_read_only });
    };
    for entry in items(&service["volumes"]) {
        let source = match text(&entry["type"]) {
            "bind" => MountSource::Bind(text(&entry["source"]).into()),
            "tmpfs" => tmpfs(size(&entry["tmpfs"]["size"]), mode(&entry["tmpfs"]["mode"])),
            _ => MountSource::Volume {
                name: string(&entry["source"]),
                subpath: text(&entry["volume"]["subpath"]).into(),
                is_populated: entry["volume"]["nocopy"] != true,
            },
        };
        add("/", text(&entry["target"]), source, entry["read_only"] == true);
    }
    for entry in items(&service["tmpfs"]) {
        let mut parts = text(entry).split([':', ',']);
        let target = parts.next().unwrap();
        let option = |key| Value::from(parts.clone().find_map(|it| it.strip_prefix(key)));
        add("/", target, tmpfs(size(&option("size=")), mode(&option("mode="))), false);
    }
    for (section, base) in [("secrets", "/run/secrets"), ("configs", "/")] {
        for entry in items(&service[section]) {
            let name = text(&entry["source"]);
            let definition = &config[section][name];
            let content = string(&definition["content"])
                .or(variables.get(text(&definition["environment"])).cloned());
            let id = |key| text(&entry[key]).parse().ok();
            let ownership =
                Ownership { mode: mode(&entry["mode"]), uid: id("uid"), gid: id("gid") };
            let source = match content {
                Some(text) => MountSource::Inline { text, ownership },
                None => MountSource::Bind(text(&definition["file"]).into()),
            };
            let is_read_only = matches!(source, MountSource::Bind(_));
            add(base, entry["target"].as_str().unwrap_or(name), source, is_read_only);
        }
    }
    mounts.sort_by_key(|mount| mount.target.clone());
    mounts
}

fn tmpfs(size_bytes: Option<u64>, mode: Option<u32>) -> MountSource {
    let ownership = Ownership { mode, ..Ownership::default() };
    MountSource::Tmpfs { name: None, size_bytes, ownership, allows_exec: false }
}

/// Parses a number of bytes or of mebibytes.
fn size(value: &Value) -> Option<u64> {
    let text = value.as_str()?;
    text.strip_suffix('m').map_or(text.parse().ok(), |it| Some(it.parse::<u64>().ok()? << 20))
}

fn mode(value: &Value) -> Option<u32> {
    value.as_u64().map(|it| it as u32).or_else(|| u32::from_str_radix(value.as_str()?, 8).ok())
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
