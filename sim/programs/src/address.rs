//! Socket addresses. Host `n3` is 10.0.0.3 and client host `c3` is 10.1.0.3. Programs resolve the
//! names through `/etc/hosts`, which this module generates. IPv6 supports IPv4-mapped addresses and
//! the local host.
//!
//! Not modelled: subnets, netmasks and additional interfaces.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use host::Members;

use crate::call::{Fields, int};
use crate::errno::{Errno, INVALID, Outcome};

/// Where a socket is, or whom it talks to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// IPv4 as IPv6 carries it counts as IPv4.
    Inet(IpAddr, u16),
    /// A path, or a name that begins with a zero; empty: none.
    Local(Vec<u8>),
    /// Whom the kernel talks to about itself; 0: it.
    Kernel(u32),
}

/// The address of a host by its name.
pub fn of_host(name: &str) -> Ipv4Addr {
    let number: u16 = name.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0);
    let [high, low] = number.to_be_bytes();
    Ipv4Addr::new(10, u8::from(!name.starts_with('n')), high, low)
}

/// The name of the host at an address.
pub fn host_at(address: IpAddr) -> Option<String> {
    let IpAddr::V4(address) = address else { return None };
    let [ten, kind, high, low] = address.octets();
    let letter = match (ten, kind) {
        (10, 0) => 'n',
        (10, 1) => 'c',
        _ => return None,
    };
    Some(format!("{letter}{}", u16::from_be_bytes([high, low])))
}

/// `/etc/hosts`.
pub fn hosts(me: &str, members: &Members) -> String {
    let mut text = format!("127.0.0.1 localhost\n::1 localhost\n{} {me}\n", of_host(me));
    for member in members.all.iter().filter(|member| member.name != me) {
        text += &format!("{} {}\n", of_host(&member.name), member.name);
    }
    text
}

impl Address {
    /// Reads a `sockaddr`.
    pub fn read(bytes: &[u8]) -> Outcome<Address> {
        let family =
            bytes.get(..2).map(|b| i32::from(u16::from_le_bytes([b[0], b[1]]))).ok_or(INVALID)?;
        let port = |b: &[u8]| u16::from_be_bytes([b[2], b[3]]);
        match family {
            libc::AF_INET if bytes.len() >= 8 => {
                let address: [u8; 4] = bytes[4..8].try_into().expect("four");
                Ok(Address::Inet(Ipv4Addr::from(address).into(), port(bytes)))
            }
            libc::AF_INET6 if bytes.len() >= 24 => {
                let address: [u8; 16] = bytes[8..24].try_into().expect("sixteen");
                Ok(Address::Inet(Ipv6Addr::from(address).to_canonical(), port(bytes)))
            }
            libc::AF_UNIX => {
                let name = &bytes[2..];
                // A path ends with a zero; a name without a file begins with one.
                let len = match name.first() {
                    Some(0) | None => name.len(),
                    Some(_) => name.iter().position(|b| *b == 0).unwrap_or(name.len()),
                };
                Ok(Address::Local(name[..len].to_vec()))
            }
            libc::AF_NETLINK if bytes.len() >= 8 => Ok(Address::Kernel(int(&bytes[4..8]))),
            _ => Err(Errno(libc::EAFNOSUPPORT)),
        }
    }

    /// Writes a `sockaddr` for a socket of that family.
    pub fn bytes(&self, family: i32) -> Vec<u8> {
        let head = Fields::default().short(family as u16);
        match self {
            Address::Kernel(number) => head.short(0).int(*number).int(0).0,
            Address::Local(name) => {
                let mut out = [&head.0[..], name].concat();
                if name.first().is_some_and(|b| *b != 0) {
                    out.push(0);
                }
                out
            }
            Address::Inet(address, port) => {
                let head = head.short(port.to_be());
                let long = match address {
                    IpAddr::V4(short) if family == libc::AF_INET => {
                        return [&head.0[..], &short.octets(), &[0; 8]].concat();
                    }
                    // Of any address there is one, whatever the family.
                    short if short.is_unspecified() => Ipv6Addr::UNSPECIFIED,
                    IpAddr::V4(short) => short.to_ipv6_mapped(),
                    IpAddr::V6(long) => *long,
                };
                [&head.int(0).0[..], &long.octets(), &[0; 4]].concat()
            }
        }
    }

    /// Whom it reaches: any address of all is the own host's. Source: ip(7), `INADDR_ANY`.
    pub fn reached(self) -> Address {
        match self {
            Address::Inet(ip, port) if ip.is_unspecified() => match ip {
                IpAddr::V4(_) => Address::Inet(Ipv4Addr::LOCALHOST.into(), port),
                IpAddr::V6(_) => Address::Inet(Ipv6Addr::LOCALHOST.into(), port),
            },
            other => other,
        }
    }

    /// Whether it is this very host.
    pub fn is_here(&self, me: &str) -> bool {
        match self {
            Address::Inet(address, _) => {
                address.is_loopback() || address.is_unspecified() || *address == of_host(me)
            }
            Address::Local(_) | Address::Kernel(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_one_to_one() {
        for name in ["n1", "n64", "c1", "c300"] {
            assert_eq!(host_at(of_host(name).into()).as_deref(), Some(name));
        }
        assert_eq!(host_at(Ipv4Addr::new(192, 168, 0, 1).into()), None);
    }

    #[test]
    fn what_was_written_reads_the_same() {
        let addresses = [
            (libc::AF_INET, Address::Inet(Ipv4Addr::new(10, 0, 0, 3).into(), 6379)),
            (libc::AF_INET6, Address::Inet(Ipv4Addr::new(10, 1, 0, 3).into(), 1)),
            (libc::AF_INET6, Address::Inet(Ipv4Addr::LOCALHOST.into(), 80)),
            (libc::AF_INET6, Address::Inet(Ipv6Addr::LOCALHOST.into(), 80)),
            (libc::AF_UNIX, Address::Local(b"/run/a.sock".to_vec())),
            (libc::AF_UNIX, Address::Local(b"\0name".to_vec())),
            (libc::AF_NETLINK, Address::Kernel(102)),
        ];
        for (family, address) in addresses {
            assert_eq!(Address::read(&address.bytes(family)), Ok(address));
        }
        assert_eq!(Address::read(&[1]), Err(INVALID));
    }
}
