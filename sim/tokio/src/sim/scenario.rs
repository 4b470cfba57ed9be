//! Turns a test into an ordinary scenario, and a registry with the code that it names.

use std::sync::Arc;
use std::time::Duration;

use host::unit::show_duration;
use runner::internal::{
    Table, USUAL_FAILOVER, Value, default_faults, fault_during_load, partial_partitions,
};
use seed::registry::{Definition, Registry};

use super::applicable::check_applies;
use super::check::CHECK;
use super::cluster::SCRIPT_HOST;
use super::load::Clients;
use super::script::{Scripts, Setup};
use super::server;
use super::spec::{START_DELAY, Spec};
use crate::machine::Environment;
use crate::machine::names::HostNames;

/// The registry has no scenario.
pub(super) fn build(
    spec: &Spec,
    environment: &Arc<Environment>,
) -> Result<(Registry, Table), String> {
    validate(spec, &environment.names)?;
    let spec = Arc::new(spec.clone());
    let clients = Clients { spec: spec.clone(), environment: environment.clone() };
    let scripts = Scripts { spec: spec.clone(), environment: environment.clone() };
    let setup = Setup { steps: spec.setups.clone(), environment: environment.clone() };
    let workloads = [
        (spec.clients.len(), Definition::of_workload("clients", "The test's clients.", clients)),
        (spec.scripts.len(), Definition::of_workload("scripts", "The test's scripts.", scripts)),
        (spec.setups.len(), Definition::of_workload("setup", "The test's setup steps.", setup)),
    ];
    let workloads: Vec<_> =
        workloads.into_iter().filter(|(count, _)| *count > 0).map(|(_, it)| it).collect();
    let mut scenario = keys(&spec)
        .append("workload", workloads.iter().map(|it| Table::of_kind(it.word)))
        .append("fault", faults(&spec, &environment.names));
    for (key, text) in &spec.settings {
        if !scenario.can_set(key) {
            return Err(format!(
                "{key}: `Sim::set` cannot replace a table, or set a part of another value"
            ));
        }
        let value =
            if text.starts_with('[') { Value::parse(text) } else { Ok(text.as_str().into()) };
        scenario = scenario.set(key, value.map_err(|error| format!("{key}: {}", error.message()))?);
    }
    let registry = Registry {
        nodes: vec![server::definition(spec.mains.clone(), environment.clone())],
        workloads,
        faults: faults::words().into_iter().filter(|it| check_applies(it.word).is_ok()).collect(),
        checks: checks::definitions().into_iter().chain([CHECK]).collect(),
        measures: checks::metric_descriptions(),
        home: "wavetank",
        ..Registry::default()
    };
    Ok((registry, scenario))
}

fn validate(spec: &Spec, names: &HostNames) -> Result<(), String> {
    if spec.mains.is_empty() {
        return Err("the test has no host; call `Sim::host` or `Sim::hosts`".into());
    }
    if spec.clients.is_empty() && spec.scripts.is_empty() {
        return Err("the test checks nothing; call `Sim::client` or `Sim::script`".into());
    }
    spec.faults.iter().try_for_each(|fault| check_applies(&fault.kind))?;
    let unnamed = HostNames { servers: vec![String::new(); names.servers.len()], ..*names };
    for (number, name) in (1..).zip(&names.servers) {
        let is_other_host = |names: &HostNames| {
            names.canonical(name).is_some_and(|host| host != format!("n{number}"))
        };
        let is_reserved = ["", "localhost", SCRIPT_HOST].contains(&name.as_str());
        if is_reserved || is_other_host(names) || is_other_host(&unnamed) {
            return Err(format!(
                "host number {number} cannot be called `{name}`: that name is taken. Hosts are also \
                 called n1, n2 and so on, and clients c1, c2 and so on"
            ));
        }
    }
    Ok(())
}

fn keys(spec: &Spec) -> Table {
    let describe = |(number, name): (u64, &String)| match format!("n{number}") {
        host if host == *name => host,
        host => format!("{host} ({name})"),
    };
    let hosts: Vec<String> = (1..).zip(&spec.host_names).map(describe).collect();
    let load = if spec.scripts.is_empty() {
        spec.duration()
    } else {
        spec.script_time_limit() + START_DELAY
    };
    let has_clients = !spec.clients.is_empty();
    let mut keys = Table::new()
        .set("title", format!("hosts {}", hosts.join(", ")))
        .set("profile", "ssd_lan")
        .set("boot", "0s")
        .set("duration", START_DELAY + load)
        .set("settle", Duration::from_secs(20))
        .set("cluster.node", server::NODE_NAME)
        .set("cluster.hosts", hosts.len() as u64)
        .set_some(
            "check.always",
            has_clients.then(|| Value::list(["acked_durable", "linearizable"])),
        )
        .set_some("check.final_fault", (!has_clients).then_some("none"))
        .set("check.service_recovers", has_clients)
        // A script decides when the load ends, and may have broken the service for good.
        .set("check.service_healthy", has_clients && spec.scripts.is_empty())
        .set_some(
            "check.bounds",
            (!spec.bounds.is_empty()).then(|| Value::list(spec.bounds.clone())),
        );
    // The loader rejects a variable that no key mentions, and cannot see calls of `Host::variable`.
    let variables = spec.settings.keys().filter_map(|key| key.strip_prefix("vars."));
    let placeholders: Vec<_> = variables.map(|name| format!("{{{name}}}")).collect();
    if !placeholders.is_empty() {
        keys = keys.set("about", format!("The hosts can read {}.", placeholders.join(", ")));
    }
    keys
}

fn faults(spec: &Spec, names: &HostNames) -> Vec<Table> {
    let end = START_DELAY + spec.duration();
    let mut faults = Vec::new();
    if spec.has_default_faults() {
        faults = default_faults(spec.mains.len() as u64, end, USUAL_FAILOVER);
        faults.retain(|fault| fault.get("kind").is_some_and(|kind| check_applies(&kind).is_ok()));
        faults.extend([
            // It replaces `clock_step`.
            fault_during_load("clock_drift", end, "1s..5s", "40%")
                .set_all([("by", "0.05%|1%"), ("direction", "fast|slow")]),
            // Replies arrive after a client's timeout. The other default faults delay only what
            // servers send to each other.
            fault_during_load("link_slow", end, "100ms..2s", "25%")
                .set_all([("others", "clients"), ("adds", "1ms..500ms")]),
        ]);
    }
    let when = format!("{}..{}", show_duration(START_DELAY), show_duration(end));
    for mut fault in spec.faults.iter().cloned() {
        fault.on =
            fault.on.into_iter().map(|name| names.canonical(&name).unwrap_or(name)).collect();
        faults.push(Table::new().set_all(fault.keys(&when)));
    }
    if spec.has_default_faults() {
        faults.extend(partial_partitions(spec.mains.len() as u64, end, USUAL_FAILOVER));
    }
    faults
}
