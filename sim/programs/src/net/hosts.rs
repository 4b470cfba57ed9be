//! The IP addresses of hosts, as a program finds and shows them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use host::Host;
use host::settings::Setting;
pub use host::simulated::addresses::Route;
use host::simulated::addresses::{dynamic_address, owner_of_dynamic_address};
use util::Invalid;

use crate::machine::Machine;

thread_local! {
    /// The hosts at the static addresses that programs have used. Each run has a new thread.
    static STATIC_OWNERS: RefCell<BTreeMap<Ipv4Addr, String>> = RefCell::default();
}

/// The setting `extra_hosts`: more lines of `/etc/hosts`.
#[derive(Clone, Debug, Default)]
pub struct ExtraHosts(Vec<(String, IpAddr)>);

impl Setting for ExtraHosts {
    const KIND: &'static str = "text";

    fn parse(text: &str, _: &'static str) -> Result<ExtraHosts, Invalid> {
        let parse = |word: &str| {
            let entry =
                word.split_once('=').and_then(|(name, ip)| Some((name.into(), ip.parse().ok()?)));
            entry.ok_or(format!("`{word}` is not NAME=ADDRESS"))
        };
        Ok(text.split_whitespace().map(parse).collect::<Result<_, _>>().map(ExtraHosts)?)
    }

    fn show(&self) -> String {
        self.0.iter().map(|(name, ip)| format!("{name}={ip}")).collect::<Vec<_>>().join(" ")
    }
}

/// The address at which `viewer` reaches the host `name`.
pub fn ip_of_host(viewer: &Host, name: &str) -> Ipv4Addr {
    let Some(names) = viewer.raw_backend().name_service() else { return dynamic_address(name, 0) };
    let ip = names.address_of(name);
    remember_owner(ip, name);
    ip
}

pub fn route(viewer: &Host, ip: IpAddr) -> Route {
    let IpAddr::V4(ip) = ip else { return Route::Unreachable };
    let route = match (viewer.raw_backend().name_service(), owner_of_dynamic_address(ip)) {
        (Some(names), _) => names.route(ip),
        (None, Some((name, 0))) => Route::Host(name),
        (None, _) => Route::Unreachable,
    };
    if let Route::Host(name) = &route {
        remember_owner(ip, name);
    }
    route
}

fn remember_owner(ip: Ipv4Addr, name: &str) {
    if owner_of_dynamic_address(ip).is_none_or(|(owner, _)| owner != name) {
        STATIC_OWNERS.with_borrow_mut(|owners| owners.insert(ip, name.into()));
    }
}

/// Formats an address with the name of its host, as in `n2:7000`.
pub fn format_endpoint(address: SocketAddr) -> String {
    let IpAddr::V4(ip) = address.ip() else { return address.to_string() };
    let fixed = STATIC_OWNERS.try_with(|owners| owners.borrow().get(&ip).cloned()).ok().flatten();
    let host = fixed.or_else(|| Some(owner_of_dynamic_address(ip)?.0));
    host.map_or(address.to_string(), |host| format!("{host}:{}", address.port()))
}

/// The content of `/etc/hosts`. It lists the other servers to save their lookups a query, unless a
/// fault or a network is to affect those.
pub fn hosts_file(machine: &Machine) -> String {
    let Machine { host, hostname, .. } = machine;
    let own_names = if hostname == host.name() {
        hostname.clone()
    } else {
        format!("{hostname} {}", host.name())
    };
    let network = &machine.network;
    let mut text = "127.0.0.1 localhost\n::1 localhost\n".to_string();
    text.extend(network.extra_hosts.0.iter().map(|(name, ip)| format!("{ip} {name}\n")));
    let own = [&network.ip].into_iter().chain(&network.other_ips);
    text.extend(own.map(|ip| format!("{ip} {own_names}\n")));
    if !host.raw_backend().name_service().is_some_and(|names| names.requires_dns()) {
        let others = machine.program.members.all.iter().filter(|it| it.name != host.name());
        text.extend(others.map(|it| format!("{} {}\n", ip_of_host(host, &it.name), it.name)));
        let renamed = machine.network.test_names();
        text.extend(renamed.map(|(name, it)| format!("{} {name}\n", ip_of_host(host, &it))));
    }
    text
}
