//! What a simulated descriptor refers to: a socket in one of its states, with nonblocking operations.

use std::ffi::c_int;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::BufMut;
use libc::{IPPROTO_IP, IPPROTO_IPV6, IPPROTO_TCP, SOL_SOCKET};
use rustix::event::epoll::EventFlags;
use rustix::io::Errno;

use super::pair::PairEnd;
use super::request::{Waiters, unsupported, would_block};
use super::tcp::connection::Options;
use super::tcp::listener::TcpListener;
use super::tcp::socket::TcpSocket;
use super::tcp::stream::TcpStream;
use super::udp::UdpSocket;

/// The level and the name of a socket option.
pub(crate) type OptionName = (c_int, c_int);

/// The default of `net.core.rmem_default` and `wmem_default`.
const BUFFER_BYTES: c_int = 212_992;

pub(crate) enum Socket {
    NewTcp(TcpSocket),
    Connecting {
        local: SocketAddr,
        dial: Pin<Box<dyn Future<Output = io::Result<TcpStream>>>>,
        waiters: Waiters,
    },
    /// A connect or a listen has failed, with this error until it is reported.
    Failed(Option<io::Error>),
    Stream(TcpStream),
    Listener(TcpListener),
    /// With its address before `bind`.
    NewUdp(SocketAddr),
    Udp(UdpSocket),
    Pair(PairEnd),
}

impl Socket {
    /// Returns `None` unless it is for TCP or UDP.
    pub fn new(domain: c_int, kind: c_int) -> Option<Socket> {
        let wildcard: SocketAddr = match domain {
            libc::AF_INET => (Ipv4Addr::UNSPECIFIED, 0).into(),
            libc::AF_INET6 => (Ipv6Addr::UNSPECIFIED, 0).into(),
            _ => return None,
        };
        match kind {
            libc::SOCK_STREAM => Some(Socket::NewTcp(TcpSocket::new(wildcard))),
            libc::SOCK_DGRAM => Some(Socket::NewUdp(wildcard)),
            _ => None,
        }
    }

    pub fn pair(is_stream: bool) -> [Socket; 2] {
        PairEnd::pair(is_stream).map(Socket::Pair)
    }

    /// Completes a connect if it can.
    pub fn settle(&mut self) -> &mut Socket {
        if let Socket::Connecting { dial, waiters, .. } = self
            && let Poll::Ready(result) = dial.as_mut().poll(&mut waiters.context())
        {
            *self = result.map_or_else(|error| Socket::Failed(Some(error)), Socket::Stream);
        }
        self
    }

    /// Binds a UDP socket at its first use.
    fn bind_implicitly(&mut self) -> io::Result<&mut Socket> {
        if let Socket::NewUdp(wildcard) = *self {
            self.bind(wildcard)?;
        }
        Ok(self.settle())
    }

    fn take_new_tcp(&mut self) -> io::Result<TcpSocket> {
        match std::mem::replace(self, Socket::Failed(None)) {
            Socket::NewTcp(socket) => Ok(socket),
            other => {
                *self = other;
                Err(Errno::INVAL.into())
            }
        }
    }

    pub fn bind(&mut self, address: SocketAddr) -> io::Result<()> {
        match self {
            Socket::NewTcp(socket) => socket.bind(address),
            Socket::NewUdp(_) => UdpSocket::bind_to(address).map(|it| *self = Socket::Udp(it)),
            _ => Err(Errno::INVAL.into()),
        }
    }

    pub fn listen(&mut self) -> io::Result<()> {
        if !matches!(self, Socket::Listener(_)) {
            *self = Socket::Listener(self.take_new_tcp()?.listen(0)?);
        }
        Ok(())
    }

    pub fn connect(&mut self, peer: SocketAddr) -> io::Result<()> {
        match self.bind_implicitly()? {
            Socket::Udp(socket) => {
                socket.connect_to(peer);
                return Ok(());
            }
            Socket::Connecting { .. } => return Err(Errno::ALREADY.into()),
            Socket::Stream(_) | Socket::Pair(_) => return Err(Errno::ISCONN.into()),
            _ => {}
        }
        let socket = self.take_new_tcp()?;
        let local = socket.local_addr()?;
        *self = Socket::Connecting {
            local,
            dial: Box::pin(socket.connect(peer)),
            waiters: Waiters::default(),
        };
        match self.settle() {
            Socket::Failed(error) => Err(error.take().unwrap_or(Errno::CONNREFUSED.into())),
            _ => Err(Errno::INPROGRESS.into()),
        }
    }

    pub fn accept(&self) -> io::Result<Socket> {
        let Socket::Listener(listener) = self else { return Err(Errno::INVAL.into()) };
        listener.shared.try_accept().map(Socket::Stream)
    }

    /// Only the end of writing has an effect.
    pub fn shut_down(&mut self, ends_writing: bool) -> io::Result<()> {
        match self.settle() {
            Socket::Stream(stream) if stream.shared.has_failed() => {
                return Err(Errno::NOTCONN.into());
            }
            Socket::Stream(stream) if ends_writing => stream.shared.shut_down(),
            Socket::Pair(end) if ends_writing => end.shut_down(),
            Socket::Stream(_) | Socket::Pair(_) => {}
            _ => return Err(Errno::NOTCONN.into()),
        }
        Ok(())
    }

    /// `None` for a Unix socket, which has no name.
    pub fn local_address(&mut self) -> io::Result<Option<SocketAddr>> {
        match self.settle() {
            Socket::NewTcp(socket) => socket.local_addr().map(Some),
            Socket::Connecting { local, .. } | Socket::NewUdp(local) => Ok(Some(*local)),
            Socket::Failed(_) => Ok(Some((Ipv4Addr::UNSPECIFIED, 0).into())),
            Socket::Stream(stream) => stream.local_addr().map(Some),
            Socket::Listener(listener) => listener.local_addr().map(Some),
            Socket::Udp(socket) => socket.local_addr().map(Some),
            Socket::Pair(_) => Ok(None),
        }
    }

    pub fn peer_address(&mut self) -> io::Result<Option<SocketAddr>> {
        match self.settle() {
            Socket::Stream(stream) => stream.peer_addr().map(Some),
            Socket::Udp(socket) => socket.peer_addr().map(Some),
            Socket::Pair(_) => Ok(None),
            _ => Err(Errno::NOTCONN.into()),
        }
    }

    /// Returns the number of bytes, and the source of a UDP datagram.
    pub fn receive(
        &mut self,
        buffer: &mut impl BufMut,
        peeks: bool,
    ) -> io::Result<(usize, Option<SocketAddr>)> {
        let len = match self.settle() {
            Socket::Stream(stream) if peeks => stream.shared.try_peek(buffer),
            Socket::Stream(stream) => stream.shared.try_read(buffer),
            Socket::Pair(end) => end.receive(buffer, peeks),
            Socket::Udp(socket) => {
                let datagram = if peeks {
                    socket.try_peek_buf_from(buffer)
                } else {
                    socket.try_recv_buf_from(buffer)
                };
                return datagram.map(|(len, from)| (len, Some(from)));
            }
            Socket::Connecting { .. } | Socket::NewUdp(_) => would_block(),
            Socket::Failed(error) => error.take().map_or(Ok(0), Err),
            Socket::NewTcp(_) | Socket::Listener(_) => Err(Errno::NOTCONN.into()),
        };
        len.map(|len| (len, None))
    }

    pub fn send(&mut self, data: &[u8], to: Option<SocketAddr>) -> io::Result<usize> {
        match (self.bind_implicitly()?, to) {
            (Socket::Stream(stream), _) => stream.try_write(data),
            (Socket::Pair(end), _) => end.send(data),
            (Socket::Udp(socket), Some(to)) => socket.try_send_to(data, to),
            (Socket::Udp(socket), None) => socket.try_send(data),
            (Socket::Connecting { .. }, _) => would_block(),
            (Socket::Failed(error), _) => Err(error.take().unwrap_or(Errno::PIPE.into())),
            _ => Err(Errno::PIPE.into()),
        }
    }

    /// `FIONREAD`.
    pub fn readable_bytes(&mut self) -> usize {
        match self.settle() {
            Socket::Stream(stream) => stream.shared.readable_bytes(),
            other => other.receive(&mut Vec::new(), true).map_or(0, |(len, _)| len),
        }
    }

    /// The events of epoll that hold now. `waker` is woken when one of the others may.
    pub fn poll_events(&mut self, waker: &Waker) -> EventFlags {
        let when =
            |holds: bool, events: EventFlags| if holds { events } else { EventFlags::empty() };
        let closed = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::HUP;
        match self.settle() {
            Socket::NewTcp(_) => EventFlags::OUT | EventFlags::HUP,
            Socket::NewUdp(_) => EventFlags::OUT,
            Socket::Connecting { waiters, .. } => {
                waiters.add(waker);
                EventFlags::empty()
            }
            Socket::Failed(error) => closed | when(error.is_some(), EventFlags::ERR),
            Socket::Stream(TcpStream { shared: it, .. }) => {
                when(it.readers.is_ready(waker, it.try_readable()), EventFlags::IN)
                    | when(it.writers.is_ready(waker, it.try_writable()), EventFlags::OUT)
                    | when(it.is_read_closed(), EventFlags::RDHUP)
                    | when(it.has_failed(), closed | EventFlags::ERR)
            }
            Socket::Listener(TcpListener { shared: it, .. }) => {
                when(it.waiters.is_ready(waker, it.try_readable()), EventFlags::IN)
            }
            Socket::Udp(socket) => {
                let next = socket.try_peek_buf_from(&mut &mut [0u8; 0][..]);
                EventFlags::OUT | when(socket.shared.waiters.is_ready(waker, next), EventFlags::IN)
            }
            Socket::Pair(end) => end.poll_events(waker),
        }
    }

    fn change_tcp_options<T>(&mut self, change: impl FnOnce(&mut Options) -> T) -> Option<T> {
        match self.settle() {
            Socket::NewTcp(socket) => Some(change(&mut socket.options.lock())),
            Socket::Listener(listener) => Some(change(&mut listener.shared.options.lock())),
            Socket::Stream(stream) => Some(change(&mut stream.shared.options.lock())),
            _ => None,
        }
    }

    /// Applies an option that has an effect, and accepts any other.
    pub fn set_option(&mut self, name: OptionName, value: &[u8]) -> io::Result<()> {
        let mut numbers = value.as_chunks().0.iter().map(|bytes| u32::from_ne_bytes(*bytes));
        let first = numbers.next().unwrap_or(0);
        let seconds = |count: u32| Duration::from_secs(count.into());
        match name {
            (SOL_SOCKET, libc::SO_BROADCAST) if first != 0 => {
                return Err(unsupported("UDP broadcast"));
            }
            (IPPROTO_IP, libc::IP_ADD_MEMBERSHIP) | (IPPROTO_IPV6, libc::IPV6_ADD_MEMBERSHIP) => {
                return Err(unsupported("multicast"));
            }
            _ => {}
        }
        self.change_tcp_options(|options| match name {
            (SOL_SOCKET, libc::SO_REUSEPORT) => options.reuseport = first != 0,
            (SOL_SOCKET, libc::SO_KEEPALIVE) => options.keepalive = first != 0,
            (SOL_SOCKET, libc::SO_LINGER) => {
                options.linger = numbers.next().filter(|_| first != 0).map(seconds)
            }
            (IPPROTO_TCP, libc::TCP_NODELAY) => options.nodelay = first != 0,
            (IPPROTO_TCP, libc::TCP_KEEPIDLE) => {
                options.keepalive_idle = Some(seconds(first.max(1)))
            }
            (IPPROTO_TCP, libc::TCP_KEEPINTVL) => {
                options.keepalive_interval = Some(seconds(first.max(1)))
            }
            (IPPROTO_TCP, libc::TCP_KEEPCNT) => options.keepalive_count = Some(first.max(1)),
            (IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => {
                options.user_timeout = (first != 0).then(|| Duration::from_millis(first.into()));
            }
            _ => {}
        });
        if let Socket::Stream(stream) = self {
            stream.shared.apply_timeouts();
        }
        Ok(())
    }

    /// The value of an option that does not just read back what was set.
    pub fn option(&mut self, name: OptionName) -> Option<c_int> {
        match name {
            (SOL_SOCKET, libc::SO_ERROR) => {
                let error = match self.settle() {
                    Socket::Failed(error) => error.take(),
                    Socket::Stream(stream) => stream.shared.take_error(),
                    _ => None,
                };
                Some(error.map_or(0, |error| error.raw_os_error().unwrap_or(libc::ECONNRESET)))
            }
            (SOL_SOCKET, libc::SO_TYPE) => {
                let is_udp = matches!(self, Socket::NewUdp(_) | Socket::Udp(_));
                Some(if is_udp { libc::SOCK_DGRAM } else { libc::SOCK_STREAM })
            }
            (SOL_SOCKET, libc::SO_RCVBUF | libc::SO_SNDBUF) => Some(BUFFER_BYTES),
            (IPPROTO_TCP, libc::TCP_NODELAY) => {
                self.change_tcp_options(|options| options.nodelay.into())
            }
            _ => None,
        }
    }
}
