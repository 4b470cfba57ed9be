//! The names and addresses of hosts, and the networks that separate them.
//!
//! Unless it has a static address, host `n3` is 10.0.0.3, and the client `c3` is 10.1.0.3. Each change
//! of a host's address adds 2 to the second number.

use std::net::Ipv4Addr;
use std::time::Duration;

use util::{Invalid, invalid};

use crate::settings::Setting;

/// After this many changes, a host has its first address again.
pub const ADDRESSES_PER_HOST: u32 = 100;

/// The address of the host `name` after `change_count` changes.
pub fn dynamic_address(name: &str, change_count: u32) -> Ipv4Addr {
    let number: u16 = name.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0);
    let [high, low] = number.to_be_bytes();
    let subnet = 2 * (change_count % ADDRESSES_PER_HOST) as u8 + u8::from(!name.starts_with('n'));
    Ipv4Addr::new(10, subnet, high, low)
}

/// The inverse of [`dynamic_address`].
pub fn owner_of_dynamic_address(address: Ipv4Addr) -> Option<(String, u32)> {
    let [10, subnet, high, low] = address.octets() else { return None };
    let prefix = if subnet % 2 == 0 { 'n' } else { 'c' };
    let change_count = Some(u32::from(subnet / 2)).filter(|count| *count < ADDRESSES_PER_HOST)?;
    Some((format!("{prefix}{}", u16::from_be_bytes([high, low])), change_count))
}

/// Where a host's packets for an address go.
#[derive(Debug, PartialEq, Eq)]
pub enum Route {
    /// To the host of this name, if there is one.
    Host(String),
    /// Nowhere, because the host that had the address has changed it.
    Abandoned,
    /// They are dropped, because the address is on another network.
    Filtered,
    /// No network has the address.
    Unreachable,
}

/// A host's membership of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    /// The name of the network.
    pub network: String,
    /// The names that resolve to the host only on this network.
    pub aliases: Vec<String>,
    /// Its static address there.
    pub address: Option<Ipv4Addr>,
}

/// The setting `networks`, in the order in which names are looked up. A host without any is on all.
#[derive(Clone, Debug, Default)]
pub struct Networks(pub Vec<Attachment>);

impl Setting for Networks {
    const KIND: &'static str = "text";

    fn parse(text: &str, _: &'static str) -> Result<Networks, Invalid> {
        let parse = |word: &str| {
            let (network, names) = word.split_once(':').unwrap_or((word, ""));
            let mut attachment = Attachment { network: network.into(), ..Attachment::default() };
            for name in names.split(',').filter(|name| !name.is_empty()) {
                match name.parse() {
                    Ok(address) if attachment.address.replace(address).is_none() => {}
                    Ok(_) => return Err(invalid!("`{word}` has more than one address")),
                    Err(_) => attachment.aliases.push(name.into()),
                }
            }
            Ok(attachment)
        };
        text.split_whitespace().map(parse).collect::<Result<_, _>>().map(Networks)
    }

    fn show(&self) -> String {
        let show = |Attachment { network, aliases, address }: &Attachment| {
            let names: Vec<_> =
                aliases.iter().cloned().chain(address.map(|it| it.to_string())).collect();
            if names.is_empty() {
                network.clone()
            } else {
                format!("{network}:{}", names.join(","))
            }
        };
        self.0.iter().map(show).collect::<Vec<_>>().join(" ")
    }
}

/// What a fault does to a DNS query, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DnsFault {
    /// The response comes after this time.
    Delay(Duration),
    /// The response is `SERVFAIL`.
    ServerFailure,
    /// The response is `NXDOMAIN`.
    NoSuchName,
    /// There is no response.
    Timeout,
}

/// The names and addresses of a run, as one host sees them.
pub trait NameService {
    /// The hosts to which the lower-case `name` resolves.
    fn resolve(&self, name: &str) -> Vec<String>;

    /// The address at which this host reaches `host`.
    fn address_of(&self, host: &str) -> Ipv4Addr;

    /// Where this host's packets for `address` go.
    fn route(&self, address: Ipv4Addr) -> Route;

    /// Returns the fault that applies to a query of this host, and counts that as its effect.
    fn apply_dns_fault(&self) -> Option<DnsFault>;

    /// Whether other hosts must be looked up through DNS. `/etc/hosts` would hide faults on lookups
    /// or addresses, and the limits of networks.
    fn requires_dns(&self) -> bool;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_tells_its_host_and_its_age() {
        assert_eq!(dynamic_address("n3", 0), Ipv4Addr::new(10, 0, 0, 3));
        assert_eq!(dynamic_address("c300", 1), Ipv4Addr::new(10, 3, 1, 44));
        for name in ["n1", "n64", "c1", "c1000"] {
            for count in [0, 1, 99] {
                let owner = owner_of_dynamic_address(dynamic_address(name, count));
                assert_eq!(owner, Some((name.into(), count)));
            }
        }
        assert_eq!(owner_of_dynamic_address(Ipv4Addr::new(10, 255, 255, 1)), None);
    }

    #[test]
    fn networks_round_trip() {
        let text = "front back:db,sql,172.28.0.5";
        assert_eq!(Networks::parse(text, "").unwrap().show(), text);
        assert!(Networks::parse("back:10.0.0.1,10.0.0.2", "").is_err());
    }
}
