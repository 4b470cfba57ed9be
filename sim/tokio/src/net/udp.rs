//! A UDP socket. It receives through one unreliable link for each host that sends to it, and each
//! datagram starts with its source address. Its receive buffer has no limit.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes};
use harness::mode::Contact;
use host::Mutex;
use host::backend::{CloseMode, ConnId, OpOutput};
use rustix::io::Errno;
use tokio::io::ReadBuf;

use super::IO_CLASS;
use super::address::{ToSocketAddrs, try_each};
use super::port::{BoundPort, ListeningPort, source_ip};
use super::request::{Request, Waiters, unsupported, would_block};
use crate::machine::ports::Protocol;
use crate::machine::resource::Resource;

/// The largest payload of an IPv4 datagram.
const PAYLOAD_BYTES_MAX: usize = 65_507;

pub struct UdpSocket {
    pub(crate) shared: Arc<Endpoint>,
    /// The descriptor, once the program has asked for it.
    pub(crate) fd: OnceLock<OwnedFd>,
}

pub(crate) struct Endpoint {
    listening: Resource<ListeningPort>,
    pub waiters: Waiters,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    peer: Option<SocketAddr>,
    links: Vec<(ConnId, Request)>,
    received: VecDeque<(SocketAddr, Bytes)>,
}

fn encode(source: SocketAddr, payload: &[u8]) -> Vec<u8> {
    let ip = match source {
        SocketAddr::V4(source) => source.ip().to_ipv6_mapped(),
        SocketAddr::V6(source) => *source.ip(),
    };
    [&ip.octets()[..], &source.port().to_be_bytes(), payload].concat()
}

fn decode(mut datagram: Bytes) -> Option<(SocketAddr, Bytes)> {
    let ip = Ipv6Addr::from(datagram.try_get_u128().ok()?).to_canonical();
    Some(((ip, datagram.try_get_u16().ok()?).into(), datagram))
}

impl UdpSocket {
    pub async fn bind<A: ToSocketAddrs>(addresses: A) -> io::Result<UdpSocket> {
        try_each(addresses, UdpSocket::bind_to)
    }

    pub(crate) fn bind_to(address: SocketAddr) -> io::Result<UdpSocket> {
        let listening = BoundPort::bind(Protocol::Udp, address)?.listen()?;
        let endpoint = Endpoint { listening, waiters: Waiters::default(), state: Mutex::default() };
        Ok(UdpSocket { shared: Arc::new(endpoint), fd: OnceLock::new() })
    }

    pub async fn connect<A: ToSocketAddrs>(&self, addresses: A) -> io::Result<()> {
        try_each(addresses, Ok).map(|peer| self.connect_to(peer))
    }

    pub(crate) fn connect_to(&self, peer: SocketAddr) {
        self.shared.state.lock().peer = Some(peer);
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self
            .peer_addr()
            .map_or(self.shared.listening.port.address, |peer| self.source_for(peer)))
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.shared.state.lock().peer.ok_or(Errno::NOTCONN)?)
    }

    fn source_for(&self, to: SocketAddr) -> SocketAddr {
        let BoundPort { machine, address, .. } = &self.shared.listening.port;
        if address.ip().is_unspecified() {
            return SocketAddr::new(source_ip(machine, to.ip()), address.port());
        }
        *address
    }

    pub fn try_send_to(&self, payload: &[u8], to: SocketAddr) -> io::Result<usize> {
        let port = &self.shared.listening.port;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(Errno::MSGSIZE.into());
        }
        if port.address.ip().is_loopback() && !source_ip(&port.machine, to.ip()).is_loopback() {
            return Err(Errno::INVAL.into());
        }
        if let Some(route) = port.route(to).filter(|_| !port.machine.resources.is_exiting()) {
            port.machine.note_contact(Contact::Reached);
            let datagram = encode(self.source_for(to), payload);
            port.machine.backend().send_datagram(&route, IO_CLASS, datagram.into());
        }
        Ok(payload.len())
    }

    pub fn try_send(&self, payload: &[u8]) -> io::Result<usize> {
        self.try_send_to(payload, self.peer_addr().map_err(|_| Errno::DESTADDRREQ)?)
    }

    pub fn poll_send_to(
        &self,
        cx: &mut Context<'_>,
        payload: &[u8],
        to: SocketAddr,
    ) -> Poll<io::Result<usize>> {
        self.shared.waiters.poll_io(cx, || self.try_send_to(payload, to))
    }

    pub fn poll_send(&self, cx: &mut Context<'_>, payload: &[u8]) -> Poll<io::Result<usize>> {
        self.shared.waiters.poll_io(cx, || self.try_send(payload))
    }

    pub async fn send_to<A: ToSocketAddrs>(&self, payload: &[u8], to: A) -> io::Result<usize> {
        let to = try_each(to, Ok)?;
        poll_fn(|cx| self.poll_send_to(cx, payload, to)).await
    }

    pub async fn send(&self, payload: &[u8]) -> io::Result<usize> {
        poll_fn(|cx| self.poll_send(cx, payload)).await
    }

    pub async fn writable(&self) -> io::Result<()> {
        poll_fn(|cx| self.shared.waiters.poll_io(cx, || Ok(()))).await
    }

    /// Copies as much of the next datagram as fits.
    pub(crate) fn try_peek_buf_from(
        &self,
        buffer: &mut impl BufMut,
    ) -> io::Result<(usize, SocketAddr)> {
        let State { peer, links, received } = &mut *self.shared.state.lock();
        let cx = &mut self.shared.waiters.context();
        while let Some((id, _)) = self.shared.listening.try_accept(cx) {
            links.push((id, Request::new(self.shared.listening.port.machine.backend())));
        }
        links.retain_mut(|(id, request)| {
            while let Poll::Ready(result) = request.poll(cx, |it| it.submit_recv(*id)) {
                let Ok(OpOutput::Frame(Some(datagram))) = result else { return false };
                let datagram = decode(datagram.to_bytes());
                received.extend(datagram.filter(|(from, _)| peer.is_none_or(|it| it == *from)));
            }
            true
        });
        let Some((from, payload)) = received.front() else { return would_block() };
        let len = payload.len().min(buffer.remaining_mut());
        buffer.put_slice(&payload[..len]);
        Ok((len, *from))
    }

    pub fn try_recv_buf_from<B: BufMut>(&self, buffer: &mut B) -> io::Result<(usize, SocketAddr)> {
        self.try_peek_buf_from(buffer)
            .inspect(|_| _ = self.shared.state.lock().received.pop_front())
    }

    pub fn try_recv_from(&self, mut buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.try_recv_buf_from(&mut buffer)
    }

    pub fn try_recv(&self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(self.try_recv_from(buffer)?.0)
    }

    pub fn poll_recv_from(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<SocketAddr>> {
        self.shared.waiters.poll_io(cx, || Ok(self.try_recv_buf_from(buffer)?.1))
    }

    pub fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_recv_from(cx, buffer).map_ok(drop)
    }

    pub async fn recv_buf_from<B: BufMut>(
        &self,
        buffer: &mut B,
    ) -> io::Result<(usize, SocketAddr)> {
        poll_fn(|cx| self.shared.waiters.poll_io(cx, || self.try_recv_buf_from(buffer))).await
    }

    pub async fn recv_buf<B: BufMut>(&self, buffer: &mut B) -> io::Result<usize> {
        Ok(self.recv_buf_from(buffer).await?.0)
    }

    pub async fn recv_from(&self, mut buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.recv_buf_from(&mut buffer).await
    }

    pub async fn recv(&self, mut buffer: &mut [u8]) -> io::Result<usize> {
        self.recv_buf(&mut buffer).await
    }

    pub async fn peek_from(&self, mut buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        poll_fn(|cx| self.shared.waiters.poll_io(cx, || self.try_peek_buf_from(&mut buffer))).await
    }

    pub async fn readable(&self) -> io::Result<()> {
        self.peek_from(&mut []).await.map(drop)
    }

    pub fn try_recv_buf<B: BufMut>(&self, buffer: &mut B) -> io::Result<usize> {
        Ok(self.try_recv_buf_from(buffer)?.0)
    }

    pub fn set_broadcast(&self, is_enabled: bool) -> io::Result<()> {
        if is_enabled { Err(unsupported("UDP broadcast")) } else { Ok(()) }
    }

    ignored_options!(set_ttl: u32);
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        for (id, _) in self.state.lock().links.drain(..) {
            self.listening.port.machine.backend().close(id, CloseMode::Reader);
        }
    }
}

impl std::fmt::Debug for UdpSocket {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("UdpSocket").field(&self.shared.listening.port.address).finish()
    }
}
