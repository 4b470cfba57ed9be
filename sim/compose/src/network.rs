//! Ports, DNS names and static addresses.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use indexmap::IndexSet;

use crate::diagnostics::Diagnostics;
use crate::error::Result;
use crate::keys;
use crate::model::{Healthcheck, Service};
use crate::node::Node;

pub(crate) fn tcp_ports(service: &Node, diagnostics: &mut Diagnostics) -> Result<Vec<u16>> {
    let mut ports = IndexSet::new();
    for entry in service.items_of("ports").iter().chain(service.items_of("expose")) {
        keys::PORT.check(entry, diagnostics);
        let target = entry.require("target")?.text()?;
        let range = port_range(target).ok_or_else(|| {
            entry.error(format!("expected a port or a range of ports, not `{target}`"))
        })?;
        diagnostics
            .budget
            .charge(range.len() * size_of::<usize>())
            .map_err(|it| entry.error(it))?;
        match entry.field("protocol", Node::text)?.unwrap_or("tcp").to_lowercase().as_str() {
            "tcp" => ports.extend(range),
            "udp" | "sctp" => {}
            other => return Err(entry.error(format!("expected tcp or udp, not `{other}`"))),
        }
    }
    Ok(ports.into_iter().collect())
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|it| !it.is_empty() && !it.contains(&0))
}

/// Splits an item of `links` into the service and its alias.
pub(crate) fn link(item: &Node) -> Result<(&str, &str)> {
    let text = item.text()?;
    Ok(text.split_once(':').unwrap_or((text, text)))
}

/// The other names of the service `name`. `links` are those of all enabled services.
pub(crate) fn aliases(
    name: &str,
    service: &Node,
    links: &[(&str, &str)],
    diagnostics: &mut Diagnostics,
) -> Result<Vec<String>> {
    let mut aliases = BTreeSet::from_iter(service.field("container_name", Node::text)?);
    aliases.extend(links.iter().filter(|(target, _)| *target == name).map(|(_, alias)| alias));
    for (_, network) in service.entries_of("networks") {
        keys::NETWORK.check(network, diagnostics);
        for alias in network.items_of("aliases") {
            aliases.insert(alias.text()?);
        }
    }
    Ok(aliases.into_iter().filter(|it| *it != name && !it.is_empty()).map(str::to_owned).collect())
}

/// Refuses the static addresses of the service `name` that any of `services` relies on.
pub(crate) fn check_static_addresses(
    name: &str,
    service: &Node,
    services: &[Service],
    diagnostics: &mut Diagnostics,
) {
    for (_, network) in service.entries_of("networks") {
        for node in ["ipv4_address", "ipv6_address"].iter().filter_map(|key| network.get(key)) {
            let address = diagnostics.recover(node.text());
            if let Some(user) =
                services.iter().find(|it| !address.is_empty() && mentions(it, address))
            {
                diagnostics.error(node.error(format!(
                    "static addresses are not supported, and `{}` uses {address}; \
                     use the name `{name}` there",
                    user.name
                )));
            }
        }
    }
}

fn mentions(service: &Service, address: &str) -> bool {
    let healthcheck = match &service.healthcheck {
        Healthcheck::Command(argv) => Some(argv),
        _ => None,
    };
    let arguments = service.command.iter().chain(&service.entrypoint).chain(healthcheck).flatten();
    let radix = if address.contains(':') { 16 } else { 10 };
    let is_digit = |it: char| it.is_digit(radix);
    arguments.chain(service.environment.values()).any(|text| {
        text.match_indices(address).any(|(at, _)| {
            !text[..at].ends_with(is_digit) && !text[at + address.len()..].starts_with(is_digit)
        })
    })
}
