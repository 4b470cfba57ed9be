//! A listening TCP socket. Its accept queue has no limit.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use super::connection::{Connection, Options};
use super::stream::TcpStream;
use crate::machine::ports::Protocol;
use crate::machine::resource::Resource;
use crate::net::address::{ToSocketAddrs, try_each};
use crate::net::port::{BoundPort, ListeningPort, source_ip};
use crate::net::request::{Waiters, would_block};

pub struct TcpListener {
    listening: Resource<ListeningPort>,
    /// The options that accepted sockets inherit.
    options: Options,
    waiters: Waiters,
}

impl TcpListener {
    pub async fn bind<A: ToSocketAddrs>(addresses: A) -> io::Result<TcpListener> {
        let port = try_each(addresses, |address| BoundPort::bind(Protocol::Tcp, address))?;
        TcpListener::listen(port, Options::default())
    }

    pub(super) fn listen(port: BoundPort, options: Options) -> io::Result<TcpListener> {
        Ok(TcpListener { listening: port.listen()?, options, waiters: Waiters::default() })
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    pub fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        self.waiters.poll_io(cx, || {
            let Some((id, host_ip)) = self.listening.try_accept(&mut self.waiters.context()) else {
                return would_block();
            };
            let BoundPort { machine, address, .. } = &self.listening.port;
            let peer_port = machine.backend().peer_port(id).unwrap_or_default();
            // A peer on this host may have used the loopback interface.
            let own_ip = machine.ports.lock().ip_of(Protocol::Tcp, peer_port);
            let peer_ip = own_ip.filter(|_| host_ip == machine.ip).unwrap_or(host_ip.into());
            let peer = SocketAddr::new(peer_ip, peer_port);
            let local = SocketAddr::new(source_ip(machine, peer_ip), address.port());
            let connection = Connection::new(machine, id, local, peer, self.options);
            Ok((TcpStream(machine.resources.add(connection)), peer))
        })
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.listening.port.address)
    }

    from_std!(std::net::TcpListener);
    ignored_options!(set_ttl: u32);
}

impl std::fmt::Debug for TcpListener {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("TcpListener").field(&self.listening.port.address).finish()
    }
}
