//! Selects the services by profile, and resolves the references between them.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use crate::diagnostics::Diagnostics;
use crate::discover::ProjectInputs;
use crate::error::{Error, Result, suggest};
use crate::limits::MAX_SERVICES;
use crate::model::{Condition, Dependency, Project, Service};
use crate::mounts::{self, MountReader};
use crate::network::Networks;
use crate::node::Node;
use crate::scalar::boolean;
use crate::{keys, lifecycle, network, service, variables};

type EnabledServices<'a> = IndexMap<&'a str, &'a Node>;

pub(crate) fn convert(
    root: &Node,
    inputs: &ProjectInputs,
    scales: &BTreeMap<String, u32>,
    diagnostics: &mut Diagnostics,
) -> Result<Project> {
    keys::TOP_LEVEL.check(root, diagnostics);
    let profiles = diagnostics.variables.look_up("COMPOSE_PROFILES", &[&inputs.variables]);
    let enabled = diagnostics.recover(enabled_services(root, profiles.map_or("", String::as_str)));
    let replicas = replicas(&enabled, scales, diagnostics);
    // A service without replicas may have any keys, because that is the way to leave it out.
    let running: Vec<_> =
        enabled.iter().map(|(name, node)| (*name, *node)).filter(|it| replicas[it.0] > 0).collect();
    let links = running.iter().flat_map(|(_, node)| node.items_of("links"));
    let links: Vec<_> = links.flat_map(network::link).collect();
    let networks = Networks { project: &inputs.name, root, services: &running };
    let mut services = Vec::new();
    let mut keys_with_variables = BTreeMap::new();
    for (name, node) in &running {
        let mut service = service::convert(&inputs.name, name, node, diagnostics);
        service.replicas = replicas[name];
        service.link_aliases = network::link_aliases(name, &links);
        let attachments = networks.attachments(name, node, diagnostics);
        service.networks = diagnostics.recover(attachments);
        let depends_on = dependencies(node, root, &enabled, diagnostics);
        service.depends_on = diagnostics.recover(depends_on);
        service.depends_on.retain(|it| replicas[it.service.as_str()] > 0);
        service.mounts = MountReader { root, service: name, diagnostics }.read(node);
        for (item, other, is_read_only) in diagnostics.recover(mounts::volumes_from(node)) {
            if replicas.get(other) == Some(&0) {
                diagnostics.error(item.error(format!("`{other}` has no replicas")));
            }
            service.volumes_from.push((other.to_owned(), is_read_only));
        }
        let keys = variables::keys_with_values(&service, node, root);
        keys_with_variables.insert(service.name.clone(), keys);
        services.push(service);
    }
    check_static_addresses(&services, &enabled, diagnostics);
    if let Some(cycle) = dependency_cycle(&services) {
        let message = format!("`depends_on` has the cycle {}; break it", cycle.join(" -> "));
        diagnostics.error(enabled[cycle[0]].error(message));
    }
    diagnostics.variables.is_complete = true;
    diagnostics.check()?;
    Ok(Project {
        name: inputs.name.clone(),
        directory: inputs.directory.clone(),
        services,
        unmodelled_keys: diagnostics.unmodelled_keys.iter().cloned().collect(),
        notes: diagnostics.notes.iter().cloned().collect(),
        variables: diagnostics.variables.names(),
        keys_with_variables,
    })
}

fn enabled_services<'a>(root: &'a Node, active: &str) -> Result<EnabledServices<'a>> {
    let is_active =
        |profile: &String| active.split(',').map(str::trim).any(|it| it == profile || it == "*");
    let services = root.require("services")?;
    let mut enabled = EnabledServices::new();
    for (name, node) in services.map()? {
        let profiles = node.field("profiles", Node::strings)?.unwrap_or_default();
        if profiles.is_empty() || profiles.iter().any(is_active) {
            enabled.insert(name, node);
        }
    }
    match enabled.len() {
        0 => Err(services.error("no service is enabled; add one or set COMPOSE_PROFILES")),
        1..=MAX_SERVICES => Ok(enabled),
        _ => Err(services.error(format!("enable at most {MAX_SERVICES} services"))),
    }
}

/// The number of replicas of each enabled service.
fn replicas<'a>(
    enabled: &EnabledServices<'a>,
    scales: &BTreeMap<String, u32>,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<&'a str, u32> {
    for name in scales.keys().filter(|name| !enabled.contains_key(name.as_str())) {
        let advice = suggest(name, enabled.keys().copied(), "name an enabled service");
        diagnostics.error(Error(format!("--scale: there is no service `{name}`; {advice}")));
    }
    let mut replicas = BTreeMap::new();
    for (name, node) in enabled {
        let count = diagnostics.recover(lifecycle::replicas(node, scales.get(*name).copied()));
        replicas.insert(*name, count);
    }
    replicas
}

/// The engine would refuse to start the second container that asks for an address.
fn check_static_addresses(
    services: &[Service],
    enabled: &EnabledServices,
    diagnostics: &mut Diagnostics,
) {
    let mut taken = BTreeSet::new();
    for service in services {
        for address in service.networks.iter().filter_map(|it| it.address) {
            if !taken.insert(address) || service.replicas > 1 {
                let message = format!("two containers would have the address {address}; change it");
                diagnostics.error(enabled[service.name.as_str()].error(message));
            }
        }
    }
}

fn dependencies(
    service: &Node,
    root: &Node,
    enabled: &EnabledServices,
    diagnostics: &mut Diagnostics,
) -> Result<Vec<Dependency>> {
    let mut entries = IndexMap::new();
    for (name, entry) in service.entries_of("depends_on") {
        keys::DEPENDENCY.check(entry, diagnostics);
        entries.insert(name.as_str(), entry);
    }
    for item in service.items_of("links") {
        entries.entry(network::link(item)?.0).or_insert(item);
    }
    // The caller reports an invalid entry.
    for (item, name, _) in mounts::volumes_from(service).unwrap_or_default() {
        entries.entry(name).or_insert(item);
    }
    let mut dependencies = Vec::new();
    for (name, entry) in entries {
        let condition = entry.field("condition", condition)?.unwrap_or(Condition::Started);
        let is_required = entry.field("required", boolean)?.unwrap_or(true);
        if enabled.contains_key(name) {
            dependencies.push(Dependency { service: name.to_owned(), condition, is_required });
        } else if root.require("services")?.get(name).is_none() {
            let advice = suggest(name, enabled.keys().copied(), "define it");
            diagnostics.error(entry.error(format!("there is no service `{name}`; {advice}")));
        } else if is_required {
            diagnostics.error(
                entry.error(format!("`{name}` is disabled; add its profile to COMPOSE_PROFILES")),
            );
        }
    }
    Ok(dependencies)
}

fn condition(node: &Node) -> Result<Condition> {
    match node.text()? {
        "service_started" => Ok(Condition::Started),
        "service_healthy" => Ok(Condition::Healthy),
        "service_completed_successfully" => Ok(Condition::Completed),
        _ => Err(node
            .error("expected service_started, service_healthy or service_completed_successfully")),
    }
}

/// Finds a cycle by depth-first search. Its first service is repeated at the end.
fn dependency_cycle(services: &[Service]) -> Option<Vec<&str>> {
    let edges: IndexMap<_, _> =
        services.iter().map(|it| (it.name.as_str(), &it.depends_on)).collect();
    let mut finished = BTreeSet::new();
    for &start in edges.keys() {
        let mut path = vec![start];
        while let Some(&current) = path.last() {
            let mut dependencies = edges[current].iter().map(|it| it.service.as_str());
            match dependencies.find(|name| !finished.contains(name)) {
                Some(next) if let Some(at) = path.iter().position(|name| *name == next) => {
                    return Some([&path[at..], &[next]].concat());
                }
                Some(next) => path.push(next),
                None => finished.extend(path.pop()),
            }
        }
    }
    None
}
