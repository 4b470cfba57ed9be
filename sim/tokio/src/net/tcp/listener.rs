//! A listening TCP socket. Its accept queue has no limit.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use host::Mutex;

use super::connection::{Connection, Options};
use super::stream::TcpStream;
use crate::machine::ports::Protocol;
use crate::machine::resource::Resource;
use crate::net::address::{ToSocketAddrs, try_each};
use crate::net::port::{BoundPort, ListeningPort, source_ip};
use crate::net::request::{Waiters, would_block};

pub struct TcpListener {
    pub(crate) shared: Arc<Listener>,
    /// The descriptor, once the program has asked for it.
    pub(crate) fd: OnceLock<OwnedFd>,
}

pub(crate) struct Listener {
    listening: Resource<ListeningPort>,
    /// The options that accepted sockets inherit.
    pub options: Mutex<Options>,
    pub waiters: Waiters,
    /// A connection that epoll has found, and that the program has not accepted yet.
    next: Mutex<Option<TcpStream>>,
}

impl Listener {
    /// Fails if an accept would block.
    pub fn try_readable(&self) -> io::Result<()> {
        let stream = self.try_accept()?;
        *self.next.lock() = Some(stream);
        Ok(())
    }

    pub fn try_accept(&self) -> io::Result<TcpStream> {
        if let Some(stream) = self.next.lock().take() {
            return Ok(stream);
        }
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
        Ok(TcpStream::new(machine, Connection::new(machine, id, local, peer, *self.options.lock())))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // Linux resets the connections that were not accepted.
        if let Some(stream) = self.next.lock().take() {
            stream.shared.options.lock().linger = Some(Duration::ZERO);
        }
    }
}

impl TcpListener {
    pub async fn bind<A: ToSocketAddrs>(addresses: A) -> io::Result<TcpListener> {
        let port = try_each(addresses, |address| BoundPort::bind(Protocol::Tcp, address))?;
        TcpListener::listen(port, Options::default())
    }

    pub(super) fn listen(port: BoundPort, options: Options) -> io::Result<TcpListener> {
        let listener = Listener {
            listening: port.listen()?,
            options: Mutex::new(options),
            waiters: Waiters::default(),
            next: Mutex::default(),
        };
        Ok(TcpListener { shared: Arc::new(listener), fd: OnceLock::new() })
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    pub fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        let accepted = self.shared.waiters.poll_io(cx, || self.shared.try_accept());
        accepted.map_ok(|stream| {
            let peer = stream.shared.peer;
            (stream, peer)
        })
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.shared.listening.port.address)
    }

    ignored_options!(set_ttl: u32);
}

impl std::fmt::Debug for TcpListener {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("TcpListener").field(&self.shared.listening.port.address).finish()
    }
}
