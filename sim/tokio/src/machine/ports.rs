//! The ports that a process has bound.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use host::Rng;
use rustix::io::Errno;

/// Linux's default `ip_local_port_range`.
const EPHEMERAL: RangeInclusive<u16> = 32_768..=60_999;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
}

pub(crate) struct Ports {
    bound: BTreeMap<(Protocol, u16), Vec<IpAddr>>,
    next_ephemeral: u16,
}

impl Ports {
    pub fn new(rng: &mut Rng) -> Ports {
        let next_ephemeral = EPHEMERAL.start() + rng.below(EPHEMERAL.len() as u64) as u16;
        Ports { bound: BTreeMap::new(), next_ephemeral }
    }

    /// Takes the port of `address`, or any free one if that is 0.
    pub fn bind(&mut self, protocol: Protocol, mut address: SocketAddr) -> io::Result<SocketAddr> {
        let ip = address.ip();
        let is_other_interface = |other: &IpAddr| {
            other.is_loopback() != ip.is_loopback()
                && !other.is_unspecified()
                && !ip.is_unspecified()
        };
        let is_free = |port: &u16| {
            self.bound.get(&(protocol, *port)).is_none_or(|ips| ips.iter().all(is_other_interface))
        };
        if address.port() == 0 {
            let mut ports = (self.next_ephemeral..=*EPHEMERAL.end()).chain(EPHEMERAL);
            address.set_port(ports.find(is_free).ok_or(Errno::ADDRINUSE)?);
            self.next_ephemeral = address.port() + 1;
        } else if !is_free(&address.port()) {
            return Err(Errno::ADDRINUSE.into());
        }
        self.bound.entry((protocol, address.port())).or_default().push(ip);
        Ok(address)
    }

    pub fn release(&mut self, protocol: Protocol, address: SocketAddr) {
        self.bound.entry((protocol, address.port())).or_default().retain(|ip| *ip != address.ip());
    }

    /// An address to which the port is bound.
    pub fn ip_of(&self, protocol: Protocol, port: u16) -> Option<IpAddr> {
        self.bound.get(&(protocol, port))?.first().copied()
    }
}
