//! TCP, UDP and name lookup on the simulated network.
//!
//! The sockets of the real tokio reach the same network, through the functions of libc. The types here
//! differ from them in that they look up names without a thread, and work in madsim's tasks too.
//! `into_std` and `from_std` convert between the two.
//!
//! Not modelled: Unix sockets that have a path, broadcast, multicast, ICMP errors, and IPv6 apart from `::` and `::1`.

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

mod address;
mod conversion;
pub(crate) mod descriptor;
mod pair;
mod port;
mod request;
pub(crate) mod socket;
pub mod tcp;
mod udp;

pub use address::{ToSocketAddrs, lookup_host};
pub use tcp::listener::TcpListener;
pub use tcp::socket::TcpSocket;
pub use tcp::stream::TcpStream;
pub use tokio::net::*;
pub use udp::UdpSocket;

const IO_CLASS: host::IoClass = host::IoClass("tokio");
