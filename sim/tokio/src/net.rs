//! TCP, UDP and name lookup on the simulated network.
//!
//! Not modelled: Unix sockets, broadcast, multicast, ICMP errors, and IPv6 apart from `::` and `::1`.

#![expect(missing_docs, reason = "tokio documents these items")]

/// Defines the setters of socket options that have no effect on the simulated network.
macro_rules! ignored_options {
    ($($name:ident: $value:ty),*) => {$(
        /// Has no effect on the simulated network.
        pub fn $name(&self, _: $value) -> std::io::Result<()> {
            Ok(())
        }
    )*};
}

/// Defines `from_std`, so that code compiles that calls it only in production.
macro_rules! from_std {
    ($socket:ty) => {
        /// Fails the test, because the socket is real.
        pub fn from_std(_: $socket) -> std::io::Result<Self> {
            Err(crate::net::request::unsupported("a socket of `std::net`"))
        }
    };
}

mod address;
mod port;
mod request;
pub mod tcp;
mod udp;

pub use address::{ToSocketAddrs, lookup_host};
pub use tcp::listener::TcpListener;
pub use tcp::socket::TcpSocket;
pub use tcp::stream::TcpStream;
pub use tokio::net::*;
pub use udp::UdpSocket;

const IO_CLASS: host::IoClass = host::IoClass("tokio");
