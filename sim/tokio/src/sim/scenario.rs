//! Turns a test into an ordinary scenario, and a registry with the code that it names.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::unit::show_duration;
use runner::internal::selected_default_faults_toml;
use runner::text::quote_toml_string;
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

/// Replaces the default fault `clock_step`.
const CLOCK_FAULT: &str = r#"
[[fault]]
kind = "clock_drift"
on = "one"
lasts = "1s..5s"
by = "0.05%|1%"
direction = "fast|slow"
chance = "40%"
"#;

/// Makes replies arrive after a client's timeout. The other default faults delay only what servers
/// send to each other.
const LATE_REPLY_FAULT: &str = r#"
[[fault]]
kind = "link_slow"
on = "one"
others = "clients"
lasts = "100ms..2s"
adds = "1ms..500ms"
chance = "25%"
"#;

pub(super) fn registry(
    spec: &Spec,
    name: &str,
    environment: &Arc<Environment>,
) -> Result<Registry, String> {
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
    let mut text = keys_toml(&spec);
    text.extend(workloads.iter().map(|it| format!("\n[[workload]]\nkind = \"{}\"\n", it.word)));
    text += &faults_toml(&spec, &environment.names);
    Ok(Registry {
        nodes: vec![server::definition(spec.mains.clone(), environment.clone())],
        workloads,
        faults: faults::words().into_iter().filter(|it| check_applies(it.word).is_ok()).collect(),
        checks: checks::definitions().into_iter().chain([CHECK]).collect(),
        measures: checks::metric_descriptions(),
        scenarios: vec![(name.to_string().leak(), text.leak())],
        home: "wavetank",
        ..Registry::default()
    })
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

fn keys_toml(spec: &Spec) -> String {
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
    let defaults = [
        ("title", format!("hosts {}", hosts.join(", "))),
        ("profile", "ssd_lan".into()),
        ("boot", "0s".into()),
        ("duration", show_duration(START_DELAY + load)),
        ("settle", "20s".into()),
        ("cluster.node", server::NODE_NAME.into()),
        ("cluster.hosts", hosts.len().to_string()),
    ];
    let mut keys: BTreeMap<&str, String> =
        defaults.iter().map(|(key, value)| (*key, quote_toml_string(value))).collect();
    if spec.clients.is_empty() {
        keys.insert("check.final_fault", quote_toml_string("none"));
        keys.insert("check.service_recovers", "false".into());
    } else {
        keys.insert("check.always", r#"["acked_durable", "linearizable"]"#.into());
        keys.insert("check.service_recovers", "true".into());
    }
    // The loader rejects a variable that no key mentions, and cannot see calls of `Host::variable`.
    let variables = spec.settings.keys().filter_map(|key| key.strip_prefix("vars."));
    let placeholders: Vec<_> = variables.map(|name| format!("{{{name}}}")).collect();
    if !placeholders.is_empty() {
        let about = format!("The hosts can read {}.", placeholders.join(", "));
        keys.insert("about", quote_toml_string(&about));
    }
    keys.extend(spec.settings.iter().map(|(key, value)| {
        (
            key.as_str(),
            if value.starts_with('[') { value.clone() } else { quote_toml_string(value) },
        )
    }));
    keys.iter().map(|(key, value)| format!("{key} = {value}\n")).collect()
}

fn faults_toml(spec: &Spec, names: &HostNames) -> String {
    let end = START_DELAY + spec.duration();
    let when = format!("{}..{}", show_duration(START_DELAY), show_duration(end));
    let mut text = String::new();
    if spec.has_default_faults() {
        let applies = |kind: &str| check_applies(kind).is_ok();
        text = selected_default_faults_toml(spec.mains.len() as u64, end, applies);
        text.extend([CLOCK_FAULT, LATE_REPLY_FAULT].map(|it| format!("{it}when = \"{when}\"\n")));
    }
    for mut fault in spec.faults.iter().cloned() {
        fault.on =
            fault.on.into_iter().map(|name| names.canonical(&name).unwrap_or(name)).collect();
        text += &fault.to_toml(&when);
    }
    text
}
