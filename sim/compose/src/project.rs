//! Selects the services by profile, and resolves the references between them.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use crate::diagnostics::Diagnostics;
use crate::discover::ProjectInputs;
use crate::error::{Result, suggest};
use crate::limits::MAX_SERVICES;
use crate::model::{Condition, Project, Service};
use crate::mounts::MountTable;
use crate::node::Node;
use crate::scalar::boolean;
use crate::{keys, network, service};

type EnabledServices<'a> = IndexMap<&'a str, &'a Node>;

pub(crate) fn convert(
    root: &Node,
    inputs: &ProjectInputs,
    mut diagnostics: Diagnostics,
) -> Result<Project> {
    keys::TOP_LEVEL.check(root, &mut diagnostics);
    let enabled = diagnostics.recover(enabled_services(root, inputs));
    let links = enabled.values().flat_map(|node| node.items_of("links"));
    let links: Vec<_> = links.flat_map(network::link).collect();
    let mut mounts = MountTable::new(root);
    let mut services = Vec::new();
    for (name, node) in &enabled {
        let mut service = service::convert(&inputs.name, name, node, &mut diagnostics);
        let aliases = network::aliases(name, node, &links, &mut diagnostics);
        service.aliases = diagnostics.recover(aliases);
        let depends_on = dependencies(node, root, &enabled, &mut diagnostics);
        service.depends_on = diagnostics.recover(depends_on);
        service.mounts = mounts.add_service(name, node, service.replicas, &mut diagnostics);
        services.push(service);
    }
    mounts.check_sharing(&mut diagnostics);
    for (name, node) in &enabled {
        network::check_static_addresses(name, node, &services, &mut diagnostics);
    }
    if let Some(cycle) = dependency_cycle(&services) {
        let message = format!("`depends_on` has the cycle {}; break it", cycle.join(" -> "));
        diagnostics.error(enabled[cycle[0]].error(message));
    }
    diagnostics.check()?;
    Ok(Project {
        name: inputs.name.clone(),
        directory: inputs.directory.clone(),
        services,
        ignored_keys: diagnostics.ignored_keys.into_iter().collect(),
        notes: diagnostics.notes.into_iter().collect(),
    })
}

fn enabled_services<'a>(root: &'a Node, inputs: &ProjectInputs) -> Result<EnabledServices<'a>> {
    let active = inputs.variables.get("COMPOSE_PROFILES").map_or("", String::as_str);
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

fn dependencies(
    service: &Node,
    root: &Node,
    enabled: &EnabledServices,
    diagnostics: &mut Diagnostics,
) -> Result<Vec<(String, Condition)>> {
    let mut entries = IndexMap::new();
    for (name, entry) in service.entries_of("depends_on") {
        keys::DEPENDENCY.check(entry, diagnostics);
        entries.insert(name.as_str(), entry);
    }
    for item in service.items_of("links") {
        entries.entry(network::link(item)?.0).or_insert(item);
    }
    let mut dependencies = Vec::new();
    for (name, entry) in entries {
        let condition = entry.field("condition", condition)?.unwrap_or(Condition::Started);
        let is_required = entry.field("required", boolean)?.unwrap_or(true);
        if enabled.contains_key(name) {
            dependencies.push((name.to_owned(), condition));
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
            let mut dependencies = edges[current].iter().map(|(name, _)| name.as_str());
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
