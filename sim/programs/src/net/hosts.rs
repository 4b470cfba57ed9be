//! The IP addresses of hosts. Host `n3` is 10.0.0.3, and the client `c3` is 10.1.0.3. Each change of a
//! host's address adds 2 to the second number.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use host::Host;

use crate::machine::Machine;

/// After this many changes, a host has its first address again.
const ADDRESSES_PER_HOST: u32 = 100;

/// Where packets for an address go.
#[derive(Debug, PartialEq, Eq)]
pub enum Route {
    /// To the host of this name, if there is one.
    Host(String),
    /// Nowhere, because the host that had the address has changed it.
    Abandoned,
    Unreachable,
}

fn address_change_count(viewer: &Host, name: &str) -> u32 {
    viewer.raw_backend().name_service().map_or(0, |names| names.address_change_count(name))
}

/// The current address of the host `name`.
pub fn ip_of_host(viewer: &Host, name: &str) -> Ipv4Addr {
    encode(name, address_change_count(viewer, name))
}

fn encode(name: &str, change_count: u32) -> Ipv4Addr {
    let number: u16 = name.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0);
    let [high, low] = number.to_be_bytes();
    let subnet = 2 * (change_count % ADDRESSES_PER_HOST) as u8 + u8::from(!name.starts_with('n'));
    Ipv4Addr::new(10, subnet, high, low)
}

/// The inverse of [`encode`].
fn decode(ip: IpAddr) -> Option<(String, u32)> {
    let IpAddr::V4(ip) = ip else { return None };
    let [10, subnet, high, low] = ip.octets() else { return None };
    let prefix = if subnet % 2 == 0 { 'n' } else { 'c' };
    let change_count = Some(u32::from(subnet / 2)).filter(|count| *count < ADDRESSES_PER_HOST)?;
    Some((format!("{prefix}{}", u16::from_be_bytes([high, low])), change_count))
}

pub fn route(viewer: &Host, ip: IpAddr) -> Route {
    let Some((name, change_count)) = decode(ip) else { return Route::Unreachable };
    match address_change_count(viewer, &name) {
        current if current % ADDRESSES_PER_HOST == change_count => Route::Host(name),
        current if current > change_count => Route::Abandoned,
        _ => Route::Unreachable,
    }
}

/// Formats an address with the name of its host, as in `n2:7000`.
pub fn format_endpoint(address: SocketAddr) -> String {
    decode(address.ip())
        .map_or(address.to_string(), |(host, _)| format!("{host}:{}", address.port()))
}

/// The content of `/etc/hosts`. It lists the other servers to save their lookups a query, unless a
/// fault is to affect those.
pub fn hosts_file(machine: &Machine) -> String {
    let Machine { host, hostname, .. } = machine;
    let own_names = if hostname == host.name() {
        hostname.clone()
    } else {
        format!("{hostname} {}", host.name())
    };
    let mut text =
        format!("127.0.0.1 localhost\n::1 localhost\n{} {own_names}\n", machine.network.ip);
    if !host.raw_backend().name_service().is_some_and(|names| names.has_name_faults()) {
        let others = machine.program.members.all.iter().filter(|it| it.name != host.name());
        text.extend(others.map(|it| format!("{} {}\n", ip_of_host(host, &it.name), it.name)));
        let renamed = machine.network.test_names();
        text.extend(renamed.map(|(name, it)| format!("{} {name}\n", ip_of_host(host, &it))));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_tells_its_host_and_its_age() {
        assert_eq!(encode("n3", 0), Ipv4Addr::new(10, 0, 0, 3));
        assert_eq!(encode("c300", 1), Ipv4Addr::new(10, 3, 1, 44));
        for name in ["n1", "n64", "c1", "c1000"] {
            for count in [0, 1, 99] {
                assert_eq!(decode(encode(name, count).into()), Some((name.into(), count)));
            }
        }
        assert_eq!(decode(Ipv4Addr::new(10, 255, 255, 1).into()), None);
    }
}
