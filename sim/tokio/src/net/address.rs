//! Resolves names to the addresses of simulated hosts.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

use harness::names::ip_of;

use crate::machine::Machine;

pub trait ToSocketAddrs {
    #[doc(hidden)]
    fn resolve(&self) -> io::Result<Vec<SocketAddr>>;
}

pub async fn lookup_host<T: ToSocketAddrs>(
    host: T,
) -> io::Result<impl Iterator<Item = SocketAddr>> {
    Ok(host.resolve()?.into_iter())
}

/// Tries each address, and returns the first success or the last error.
pub(super) fn try_each<T>(
    addresses: impl ToSocketAddrs,
    attempt: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    let mut result = Err(no_address());
    for address in addresses.resolve()? {
        result = result.or_else(|_| attempt(address));
    }
    result
}

pub(super) fn no_address() -> io::Error {
    invalid_input("could not resolve to any address")
}

fn invalid_input(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

macro_rules! impl_for_addresses {
    ($($address:ty),*) => {$(
        impl ToSocketAddrs for $address {
            fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
                Ok(vec![(*self).into()])
            }
        }
    )*};
}

impl_for_addresses!(SocketAddr, SocketAddrV4, SocketAddrV6);
impl_for_addresses!((IpAddr, u16), (Ipv4Addr, u16), (Ipv6Addr, u16));

impl ToSocketAddrs for (&str, u16) {
    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let (name, port) = *self;
        if let Ok(ip) = name.parse::<IpAddr>() {
            return (ip, port).resolve();
        }
        if name == "localhost" {
            return (Ipv4Addr::LOCALHOST, port).resolve();
        }
        let machine = Machine::current();
        let names = &machine.environment.names;
        let host = names.canonical(name).ok_or_else(|| {
            io::Error::other(format!(
                "failed to lookup address information: `{name}` is none of the hosts {}",
                names.servers.join(", ")
            ))
        })?;
        (ip_of(&host), port).resolve()
    }
}

impl ToSocketAddrs for (String, u16) {
    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        (self.0.as_str(), self.1).resolve()
    }
}

impl ToSocketAddrs for str {
    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = self.parse() {
            return Ok(vec![address]);
        }
        let (name, port) =
            self.rsplit_once(':').ok_or_else(|| invalid_input("invalid socket address"))?;
        (name, port.parse::<u16>().map_err(|_| invalid_input("invalid port value"))?).resolve()
    }
}

impl ToSocketAddrs for String {
    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        self.as_str().resolve()
    }
}

impl ToSocketAddrs for [SocketAddr] {
    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        Ok(self.to_vec())
    }
}

impl<T: ToSocketAddrs + ?Sized> ToSocketAddrs for &T {
    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        (**self).resolve()
    }
}
