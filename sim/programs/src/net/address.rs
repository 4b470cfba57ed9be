//! Socket addresses.

use std::mem::offset_of;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::abi::structs::{FromUser, ToUser, sockaddr_in, sockaddr_in6, sockaddr_nl, sockaddr_un};
use crate::abi::{Domain, Errno, SysResult};

/// The size of `sockaddr_storage`.
pub const ADDRESS_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// `AF_UNSPEC`.
    Unspecified,
    /// An IPv4-mapped IPv6 address is stored as IPv4.
    Inet(SocketAddr),
    /// A path, an abstract name that starts with NUL, or nothing for an unnamed socket.
    Unix(Vec<u8>),
    /// A netlink port id. The kernel's is 0.
    Netlink(u32),
}

/// The address that a connection to `address` reaches: the wildcard means this host. Source: ip(7).
pub fn destination(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    }
}

impl Address {
    /// The address of a new socket.
    pub fn unbound(domain: Domain) -> Address {
        match domain {
            Domain::AF_INET => Address::Inet((Ipv4Addr::UNSPECIFIED, 0).into()),
            Domain::AF_INET6 => Address::Inet((Ipv6Addr::UNSPECIFIED, 0).into()),
            Domain::AF_NETLINK => Address::Netlink(0),
            _ => Address::Unix(Vec::new()),
        }
    }

    pub fn as_inet(&self) -> Option<SocketAddr> {
        if let Address::Inet(address) = self { Some(*address) } else { None }
    }

    /// Parses a `sockaddr`.
    pub fn parse(bytes: &[u8]) -> SysResult<Address> {
        match Domain(u16::from_prefix(bytes).ok_or(Errno::EINVAL)?.into()) {
            Domain::AF_UNSPEC => Ok(Address::Unspecified),
            Domain::AF_INET => {
                let address = sockaddr_in::from_prefix(bytes).ok_or(Errno::EINVAL)?;
                let ip = Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr));
                Ok(Address::Inet((ip, u16::from_be(address.sin_port)).into()))
            }
            Domain::AF_INET6 => {
                // The scope id at the end is optional, and the address is in a union.
                let port =
                    bytes.get(offset_of!(sockaddr_in6, sin6_port)..).and_then(u16::from_prefix);
                let ip = bytes
                    .get(offset_of!(sockaddr_in6, sin6_addr)..)
                    .and_then(<[u8; 16]>::from_prefix);
                let (ip, port) = ip.zip(port).ok_or(Errno::EINVAL)?;
                Ok(Address::Inet((Ipv6Addr::from(ip).to_canonical(), u16::from_be(port)).into()))
            }
            Domain::AF_UNIX if bytes.len() > size_of::<sockaddr_un>() => Err(Errno::EINVAL),
            Domain::AF_UNIX => {
                let name = &bytes[offset_of!(sockaddr_un, sun_path)..];
                let path_end = memchr::memchr(0, name).filter(|end| *end > 0);
                Ok(Address::Unix(name[..path_end.unwrap_or(name.len())].to_vec()))
            }
            Domain::AF_NETLINK => {
                Ok(Address::Netlink(sockaddr_nl::from_prefix(bytes).ok_or(Errno::EINVAL)?.nl_pid))
            }
            _ => Err(Errno::EAFNOSUPPORT),
        }
    }

    /// The `sockaddr` for a socket of `domain`.
    pub fn to_bytes(&self, domain: Domain) -> Vec<u8> {
        let family = domain.0 as u16;
        match self {
            Address::Unspecified => Vec::new(),
            Address::Inet(SocketAddr::V4(address)) if domain == Domain::AF_INET => {
                let mut raw = sockaddr_in::all_zero();
                raw.sin_family = family;
                raw.sin_port = address.port().to_be();
                raw.sin_addr.s_addr = address.ip().to_bits().to_be();
                raw.to_bytes()
            }
            Address::Inet(address) => {
                let mut raw = sockaddr_in6::all_zero();
                raw.sin6_family = family;
                raw.sin6_port = address.port().to_be();
                raw.sin6_addr.in6_u.u6_addr8 = match address.ip() {
                    IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
                    IpAddr::V6(ip) => ip.octets(),
                };
                raw.to_bytes()
            }
            Address::Unix(name) => {
                let is_path = name.first().is_some_and(|byte| *byte != 0);
                let terminator: &[u8] = if is_path { &[0] } else { &[] };
                [&family.to_bytes()[..], name, terminator].concat()
            }
            Address::Netlink(port) => {
                sockaddr_nl { nl_family: family, nl_pad: 0, nl_pid: *port, nl_groups: 0 }.to_bytes()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn addresses_round_trip() {
        let inet = |text: &str| Address::Inet(text.parse().unwrap());
        let addresses = [
            (Domain::AF_INET, inet("10.0.0.3:6379")),
            (Domain::AF_INET6, inet("10.1.0.3:1")),
            (Domain::AF_INET6, inet("[::1]:80")),
            (Domain::AF_UNIX, Address::Unix(b"/run/a.sock".to_vec())),
            (Domain::AF_UNIX, Address::Unix(b"\0name\0".to_vec())),
            (Domain::AF_NETLINK, Address::Netlink(102)),
        ];
        for (domain, address) in addresses {
            assert_eq!(Address::parse(&address.to_bytes(domain)), Ok(address));
        }
        assert_eq!(Address::parse(&[1]), Err(Errno::EINVAL));
    }

    proptest! {
        #[test]
        fn parsed_address_is_stable(family in 0u16..18, rest in prop::collection::vec(any::<u8>(), 0..100)) {
            let domain = Domain(family.into());
            let parsed = Address::parse(&[family.to_bytes(), rest].concat());
            if let Some(address) = parsed.ok().filter(|address| *address != Address::Unspecified) {
                prop_assert_eq!(Address::parse(&address.to_bytes(domain)), Ok(address));
            }
        }
    }
}
