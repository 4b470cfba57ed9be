//! Ports, networks and DNS names.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use indexmap::IndexSet;

use crate::diagnostics::Diagnostics;
use crate::error::Result;
use crate::keys;
use crate::model::Attachment;
use crate::node::Node;
use crate::scalar::boolean;

/// The address of `docker0`. Nothing has it in a simulation.
pub(crate) const HOST_GATEWAY: &str = "172.17.0.1";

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

/// The aliases that `links`, those of all services, give the service `name`.
pub(crate) fn link_aliases(name: &str, links: &[(&str, &str)]) -> Vec<String> {
    let own = links.iter().filter(|(target, alias)| *target == name && *alias != name);
    let aliases: BTreeSet<_> = own.map(|(_, alias)| *alias).filter(|it| !it.is_empty()).collect();
    aliases.into_iter().map(str::to_owned).collect()
}

/// The networks of a project.
pub(crate) struct Networks<'a> {
    pub project: &'a str,
    pub root: &'a Node,
    /// The services that run.
    pub services: &'a [(&'a str, &'a Node)],
}

impl Networks<'_> {
    /// The networks of the service `name`, in the order of Docker's resolver. Source:
    /// `Endpoint.Less` in moby's libnetwork.
    pub fn attachments(
        &self,
        name: &str,
        service: &Node,
        diagnostics: &mut Diagnostics,
    ) -> Result<Vec<Attachment>> {
        if let Some(network) = self.network_of_mode(name, service, diagnostics)? {
            return Ok(vec![Attachment { network, ..Attachment::default() }]);
        }
        let mut ranked = Vec::new();
        for (key, entry) in service.entries_of("networks") {
            keys::NETWORK.check(entry, diagnostics);
            let aliases = entry.field("aliases", Node::strings)?.unwrap_or_default();
            let attachment = Attachment {
                network: self.engine_name(key)?,
                aliases: aliases.into_iter().filter(|it| !it.is_empty()).collect(),
                address: entry.field("ipv4_address", static_address)?.flatten(),
            };
            let priority = entry.field("gw_priority", Node::text)?.and_then(|it| it.parse().ok());
            let internal = self.definition(key).and_then(|it| it.get("internal"));
            let is_internal = internal.map(boolean).transpose()?;
            ranked.push((
                Reverse(priority.unwrap_or(0_i64)),
                is_internal == Some(true),
                attachment,
            ));
        }
        if ranked.is_empty() {
            let network = self.engine_name("default")?;
            return Ok(vec![Attachment { network, ..Attachment::default() }]);
        }
        ranked.sort_by_key(|(priority, is_internal, it)| {
            (*priority, *is_internal, it.network.clone())
        });
        Ok(ranked.into_iter().map(|(.., attachment)| attachment).collect())
    }

    /// The network that stands for the service's `network_mode`, if it has one.
    fn network_of_mode(
        &self,
        name: &str,
        service: &Node,
        diagnostics: &mut Diagnostics,
    ) -> Result<Option<String>> {
        let Some(mode) = service.get("network_mode") else { return Ok(None) };
        let uses_host_ports = |(other, node): &(&str, &Node)| {
            let is_on_host = node.get("network_mode").and_then(Node::as_str) == Some("host");
            *other != name && (is_on_host || !node.items_of("ports").is_empty())
        };
        match mode.text()? {
            "" | "default" => Ok(None),
            "none" => Ok(Some(format!("none-{name}"))),
            // On the default bridge, names resolve only through `links`.
            "bridge" => {
                diagnostics.not_modelled("network_mode");
                Ok(Some("bridge".into()))
            }
            "host"
                if let Some((other, _)) = self.services.iter().find(|it| uses_host_ports(it)) =>
            {
                Err(mode.error(format!(
                    "not supported, because `{name}` may reach `{other}` through localhost; \
                     remove it and connect to services by name"
                )))
            }
            // It reaches no other container, as on a private network.
            "host" => {
                diagnostics.not_modelled("network_mode");
                Ok(Some("host".into()))
            }
            _ => Err(mode.error("not supported; remove it and connect to services by name")),
        }
    }

    fn definition(&self, key: &str) -> Option<&Node> {
        self.root.get("networks")?.get(key)
    }

    fn engine_name(&self, key: &str) -> Result<String> {
        let definition = self.definition(key);
        let external = definition.and_then(|it| it.get("external"));
        let named = [definition, external].into_iter().flatten().find_map(|it| it.get("name"));
        Ok(match named {
            Some(name) => name.text()?.to_owned(),
            None if external.is_some_and(|it| boolean(it) != Ok(false)) => key.to_owned(),
            None => format!("{}_{key}", self.project),
        })
    }
}

fn static_address(node: &Node) -> Result<Option<Ipv4Addr>> {
    let text = Some(node.text()?).filter(|text| !text.is_empty());
    let invalid = |text| node.error(format!("expected an IPv4 address, not `{text}`"));
    text.map(|text| text.parse().map_err(|_| invalid(text))).transpose()
}

/// The names and addresses of `extra_hosts`, which is a mapping by now.
pub(crate) fn extra_hosts(service: &Node) -> Result<Vec<(String, String)>> {
    let mut hosts = Vec::new();
    for (name, entry) in service.entries_of("extra_hosts") {
        for address in entry.strings()?.iter().flat_map(|list| list.split(',')) {
            let address = address.trim_matches(['[', ']']);
            let address = if address == "host-gateway" { HOST_GATEWAY } else { address };
            if address.parse::<IpAddr>().is_err() {
                return Err(entry.error(format!("expected an IP address, not `{address}`")));
            }
            hosts.push((name.clone(), address.to_owned()));
        }
    }
    Ok(hosts)
}
