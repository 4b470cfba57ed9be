//! Turns a test into an ordinary scenario, and a registry with the code that it names.

use std::sync::Arc;
use std::time::Duration;

use host::unit::show_duration;
use runner::builder::{Table, Value};
use runner::default_faults::{
    USUAL_FAILOVER, default_faults, fault_during_load, partial_partitions,
};
use seed::registry::{Definition, Registry};
use testkit::spec::Spec;
use util::{Invalid, invalid};

use crate::applicable::check_applies;
use crate::check::CHECK;
use crate::load::Clients;
use crate::mode::{Mode, START_DELAY, TestContext, USE_PROCESSES};
use crate::names::HostNames;
use crate::script::{Scripts, Setup};
use crate::script_faults::SCRIPT_HOST;

/// The registry has no scenario.
pub(crate) fn build(test: &Arc<TestContext>) -> Result<(Registry, Table), Invalid> {
    let TestContext { spec, names, mode } = &**test;
    validate(spec, names, &**mode)?;
    let clients = Clients(test.clone());
    let scripts = Scripts(test.clone());
    let setup = Setup(test.clone());
    let workloads = [
        (spec.client_count, Definition::of_workload("clients", "The test's clients.", clients)),
        (spec.script_count, Definition::of_workload("scripts", "The test's scripts.", scripts)),
        (spec.setup_count, Definition::of_workload("setup", "The test's setup steps.", setup)),
    ];
    let node =
        mode.node().with_default_checks(&["linearizable"]).with_default_duration_jitter("25%");
    let workloads: Vec<_> =
        workloads.into_iter().filter(|(count, _)| *count > 0).map(|(_, it)| it).collect();
    let mut scenario = keys(spec, node.word)
        .set_all(mode.node_keys())
        .append("workload", workloads.iter().map(|it| Table::of_kind(it.word)))
        .append("fault", faults(spec, names, &**mode));
    for (key, text) in &spec.settings {
        if !scenario.can_set(key) {
            return Err(invalid!(
                "{key}: `Sim::set` cannot replace a table, or set a part of another value"
            ));
        }
        let value =
            if text.starts_with('[') { Value::parse(text) } else { Ok(text.as_str().into()) };
        scenario =
            scenario.set(key, value.map_err(|error| invalid!("{key}: {}", error.message()))?);
    }
    let mut faults = faults::words();
    faults.retain(|fault| check_applies(&**mode, fault.word).is_ok());
    let registry = Registry {
        nodes: vec![node],
        workloads,
        faults,
        checks: checks::definitions().into_iter().chain([CHECK]).collect(),
        measures: checks::metric_descriptions(),
        home: "wavetank",
        ..Registry::default()
    };
    Ok((registry, scenario))
}

fn validate(spec: &Spec, names: &HostNames, mode: &dyn Mode) -> Result<(), Invalid> {
    if spec.host_names.is_empty() && !(spec.creates_own_nodes() && mode.shares_memory()) {
        return Err("the test has no host; call `Sim::host` or `Sim::hosts`".into());
    }
    if spec.client_count == 0 && spec.script_count == 0 {
        return Err("the test checks nothing; call `Sim::client` or `Sim::script`".into());
    }
    if mode.shares_memory() && spec.settings.contains_key("check.never_printed") {
        return Err(invalid!(
            "`check.never_printed` cannot see the output of hosts that share a process; assert \
             instead, or {USE_PROCESSES}"
        ));
    }
    spec.faults.iter().try_for_each(|fault| check_applies(mode, &fault.kind))?;
    let unnamed = HostNames { servers: vec![String::new(); names.servers.len()], ..*names };
    for (number, name) in (1..).zip(&names.servers) {
        let is_other_host = |names: &HostNames| {
            names.canonical(name).is_some_and(|host| host != format!("n{number}"))
        };
        let is_reserved = ["", "localhost", SCRIPT_HOST].contains(&name.as_str());
        if is_reserved || is_other_host(names) || is_other_host(&unnamed) {
            return Err(invalid!(
                "host number {number} cannot be called `{name}`: that name is taken. Hosts are also \
                 called n1, n2 and so on, and clients c1, c2 and so on"
            ));
        }
    }
    Ok(())
}

fn keys(spec: &Spec, node: &str) -> Table {
    let describe = |(number, name): (u64, &String)| match format!("n{number}") {
        host if host == *name => host,
        host => format!("{host} ({name})"),
    };
    let hosts: Vec<String> = (1..).zip(&spec.host_names).map(describe).collect();
    let load = if spec.script_count == 0 {
        spec.duration()
    } else {
        spec.script_time_limit() + START_DELAY
    };
    let has_clients = spec.client_count > 0;
    let mut keys = Table::new()
        .set("title", format!("hosts {}", hosts.join(", ")))
        .set("profile", "ssd_lan")
        .set("boot", "0s")
        .set("duration", START_DELAY + load)
        .set("settle", Duration::from_secs(20))
        .set("cluster.node", node)
        // A scenario needs a node, even if the test creates its own.
        .set("cluster.hosts", hosts.len().max(1) as u64)
        .set_some(
            "check.always",
            has_clients.then(|| Value::list(["acked_durable", "linearizable"])),
        )
        .set_some("check.final_fault", (!has_clients).then_some("none"))
        .set("check.service_recovers", has_clients)
        // A script decides when the load ends, and may have broken the service for good.
        .set("check.service_healthy", has_clients && spec.script_count == 0)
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

fn faults(spec: &Spec, names: &HostNames, mode: &dyn Mode) -> Vec<Table> {
    let end = START_DELAY + spec.duration();
    let mut faults = Vec::new();
    if spec.has_default_faults() {
        faults = default_faults(spec.host_names.len() as u64, end, USUAL_FAILOVER);
        faults.retain(|fault| {
            fault.get("kind").is_some_and(|kind| check_applies(mode, &kind).is_ok())
        });
        faults.extend([
            // Leases depend on the rate of the monotonic clock, which no step changes.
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
        faults.extend(partial_partitions(spec.host_names.len() as u64, end, USUAL_FAILOVER));
    }
    faults
}
