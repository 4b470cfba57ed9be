//! Maps socket addresses to the ports of the simulated network.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use events::ProgramEvent;
use harness::names::ip_of;
use host::backend::{ConnId, ListenerId, Op, OpOutput};
use host::{Addr, Mutex};
use rustix::io::Errno;

use super::request::Request;
use crate::machine::Machine;
use crate::machine::ports::Protocol;
use crate::machine::resource::Resource;

/// A port that is taken until this is dropped.
pub(crate) struct BoundPort {
    pub machine: Arc<Machine>,
    pub address: SocketAddr,
    protocol: Protocol,
    is_ephemeral: bool,
}

/// Whether a packet to `ip` goes through the loopback interface. Source: ip(7).
fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback() || ip.is_unspecified()
}

/// The address from which `machine` reaches `destination`.
pub(crate) fn source_ip(machine: &Machine, destination: IpAddr) -> IpAddr {
    if is_local(destination) { Ipv4Addr::LOCALHOST.into() } else { machine.ip.into() }
}

impl BoundPort {
    pub fn bind(protocol: Protocol, address: SocketAddr) -> io::Result<BoundPort> {
        let machine = Machine::current();
        if !is_local(address.ip()) && address.ip().to_canonical() != machine.ip {
            return Err(Errno::ADDRNOTAVAIL.into());
        }
        let is_ephemeral = address.port() == 0;
        let address = machine.ports.lock().bind(protocol, address)?;
        Ok(BoundPort { machine, address, protocol, is_ephemeral })
    }

    /// The port of the simulated network that `to` leads to, if there is such a host.
    pub fn route(&self, to: SocketAddr) -> Option<Addr> {
        if !is_local(to.ip()) {
            let host = self.machine.environment.names.host_at(to.ip())?;
            return Some(self.network_address(&host, to.port(), false));
        }
        // A socket on the wildcard address listens only on the outer interface.
        let bound_ip = self.machine.ports.lock().ip_of(self.protocol, to.port());
        let is_wildcard = bound_ip.is_some_and(|ip| ip.is_unspecified());
        Some(self.network_address(self.machine.host.name(), to.port(), !is_wildcard))
    }

    fn network_address(&self, host: &str, port: u16, is_loopback: bool) -> Addr {
        let protocol = if self.protocol == Protocol::Udp { "/udp" } else { "" };
        let interface = if is_loopback { "/lo" } else { "" };
        Addr(format!("{host}:{port}{protocol}{interface}"))
    }

    pub fn listen(self) -> io::Result<Resource<ListeningPort>> {
        let host = &self.machine.host;
        let only_here = self.address.ip().is_loopback();
        let addr = self.network_address(host.name(), self.address.port(), only_here);
        let mut request = Request::new(self.machine.backend());
        let mut cx = Context::from_waker(Waker::noop());
        let listening = request.poll(&mut cx, |backend| backend.submit(Op::Listen { addr }))?;
        // It is pending only in a destructor, after the process has died.
        let Poll::Ready(OpOutput::Number(id)) = listening else {
            return Err(Errno::NETDOWN.into());
        };
        if !self.is_ephemeral {
            self.machine.server.iter().for_each(|server| server.count_port());
            host.emit(ProgramEvent::Listens { address: self.address.to_string(), only_here });
        }
        let resources = self.machine.resources.clone();
        Ok(resources.add(ListeningPort { port: self, id, accept: Mutex::new(request) }))
    }
}

impl Drop for BoundPort {
    fn drop(&mut self) {
        self.machine.ports.lock().release(self.protocol, self.address);
    }
}

/// A port that accepts connections.
pub(crate) struct ListeningPort {
    pub port: BoundPort,
    id: ListenerId,
    accept: Mutex<Request>,
}

impl ListeningPort {
    /// Returns a connection and the address of its peer's host, or registers `cx` for the next.
    pub fn try_accept(&self, cx: &mut Context<'_>) -> Option<(ConnId, Ipv4Addr)> {
        let accept = Op::Accept { listener: self.id };
        match self.accept.lock().poll(cx, |backend| backend.submit(accept)) {
            Poll::Ready(Ok(OpOutput::Conn(id, peer))) => Some((id, ip_of(&peer))),
            _ => None,
        }
    }
}

impl Drop for ListeningPort {
    fn drop(&mut self) {
        self.port.machine.backend().close_listener(self.id);
    }
}
