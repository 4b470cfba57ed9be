//! A socket, and the operations that are the same for streams and datagrams.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use host::simulated::nagle::Coalescing;

use super::ancillary::ControlMessage;
use super::datagram::DatagramState;
use super::hosts::format_endpoint;
use super::listen::AcceptQueue;
use super::options::Options;
use super::stream::Stream;
use super::{Address, Network};
use crate::abi::structs::ucred;
use crate::abi::{
    Domain, Errno, Events, MessageFlags, ShutdownHow, Signal, SocketOption, SocketType, SysResult,
};
use crate::computation::serving;
use crate::context::{Blocking, Context};
use crate::fd::OpenFile;
use crate::process::signal;
use crate::sched::{TaskGuard, WaitQueue};

/// The state of a socket. A datagram socket is always `Unconnected`.
#[derive(Clone)]
pub(super) enum State {
    Unconnected,
    Listening(Rc<AcceptQueue>),
    /// Closing the socket cancels the attempt.
    Connecting {
        to: SocketAddr,
        _attempt: Rc<TaskGuard>,
    },
    Connected(Rc<Stream>),
}

/// What a program sends.
pub struct Outgoing<'a> {
    pub data: &'a [u8],
    /// The destination of a datagram.
    pub to: Option<Address>,
    /// The files of `SCM_RIGHTS`.
    pub files: Vec<Rc<OpenFile>>,
    /// The other ancillary data.
    pub control: Vec<ControlMessage>,
}

impl Outgoing<'_> {
    pub fn data(data: &[u8]) -> Outgoing<'_> {
        Outgoing { data, to: None, files: Vec::new(), control: Vec::new() }
    }
}

/// What a program receives.
#[derive(Default)]
pub struct Incoming {
    pub data: Vec<u8>,
    /// The number of bytes of a datagram or packet that did not fit.
    pub truncated_bytes: usize,
    pub from: Option<Address>,
    pub files: Vec<Rc<OpenFile>>,
    pub control: Vec<ControlMessage>,
}

/// What reads and writes would do now. See [`Socket::preview`].
pub struct Preview {
    /// The length of the unread data, or `None` if it did not fit in the buffer.
    pub unread_len: Option<usize>,
    /// The number of bytes that writes would accept.
    pub send_room: usize,
}

pub struct Socket {
    pub(super) id: u64,
    pub(super) network: Rc<Network>,
    pub domain: Domain,
    pub kind: SocketType,
    pub waiters: Rc<WaitQueue>,
    /// What `fchmod` has set. The file that `bind` creates gets these, less the umask.
    pub permissions: Cell<u32>,
    pub(super) local: RefCell<Address>,
    pub(super) peer: RefCell<Option<Address>>,
    pub(super) state: RefCell<State>,
    /// Whether `connect` has begun an attempt and not yet returned its result.
    pub(super) is_connect_pending: Cell<bool>,
    /// The error of a failed connect or a refused datagram, until the program takes it.
    pub(super) error: Cell<Option<Errno>>,
    pub(super) options: RefCell<Options>,
    /// Whether the last send had `MSG_MORE`.
    has_announced_more: Cell<bool>,
    pub(super) datagrams: DatagramState,
    /// The process that created the socket, and the one that created its peer (`SO_PEERCRED`).
    pub(super) creator: ucred,
    pub(super) peer_creator: Cell<ucred>,
}

impl Socket {
    pub fn new(
        network: &Rc<Network>,
        domain: Domain,
        kind: SocketType,
        creator: ucred,
    ) -> Rc<Socket> {
        network.next_socket_id.update(|id| id + 1);
        Rc::new(Socket {
            id: network.next_socket_id.get(),
            network: network.clone(),
            domain,
            kind,
            waiters: Rc::default(),
            permissions: Cell::new(0o777),
            local: RefCell::new(Address::unbound(domain)),
            peer: RefCell::default(),
            state: RefCell::new(State::Unconnected),
            is_connect_pending: Cell::new(false),
            error: Cell::new(None),
            options: RefCell::default(),
            has_announced_more: Cell::new(false),
            datagrams: DatagramState::default(),
            creator,
            peer_creator: Cell::new(ucred { pid: 0, uid: u32::MAX, gid: u32::MAX }),
        })
    }

    pub(super) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    pub(super) fn is_datagram(&self) -> bool {
        self.kind == SocketType::SOCK_DGRAM
    }

    pub fn is_tcp_stream(&self) -> bool {
        !self.is_unix() && !self.is_datagram()
    }

    pub fn is_unix(&self) -> bool {
        self.domain == Domain::AF_UNIX
    }

    pub fn local_address(&self) -> Address {
        self.local.borrow().clone()
    }

    /// Names the socket's peer for a report, or else its own port.
    pub fn describe(&self) -> String {
        let protocol = if self.is_datagram() { "UDP" } else { "TCP" };
        let peer = self.peer.borrow().as_ref().and_then(Address::as_inet);
        match (self.state(), peer, self.local_address().as_inet()) {
            (_, _, None) if self.is_unix() => "Unix socket".to_string(),
            (_, _, None) => "netlink socket".to_string(),
            (State::Connecting { to, .. }, ..) => format!("connecting to {}", format_endpoint(to)),
            (State::Listening(_), _, Some(local)) => format!("listening on port {}", local.port()),
            (_, Some(peer), _) => format!("{protocol} peer {}", format_endpoint(peer)),
            (_, None, Some(local)) => format!("{protocol} port {}", local.port()),
        }
    }

    pub fn peer_address(&self) -> SysResult<Address> {
        if matches!(self.state(), State::Connected(stream) if stream.is_closed()) {
            return Err(Errno::ENOTCONN);
        }
        self.peer.borrow().clone().ok_or(Errno::ENOTCONN)
    }

    /// Takes the pending error, as `SO_ERROR` does.
    pub(super) fn take_error(&self) -> Option<Errno> {
        self.error.take().or_else(|| match self.state() {
            State::Connected(stream) => stream.take_error(),
            _ => None,
        })
    }

    /// Applies `MSG_DONTWAIT`, and the timeout in `SO_RCVTIMEO` or `SO_SNDTIMEO`.
    pub(super) fn blocking(
        &self,
        ctx: &Context,
        file: Blocking,
        flags: MessageFlags,
        timeout: SocketOption,
    ) -> Blocking {
        if file == Blocking::Never || flags.contains(MessageFlags::MSG_DONTWAIT) {
            return Blocking::Never;
        }
        let timeout = self.options.borrow().timeout(timeout);
        timeout.map_or(file, |timeout| Blocking::Until(ctx.machine.clocks.after(timeout)))
    }

    /// The connection. Fails with `EAGAIN` while it is being established.
    fn stream(&self, if_unconnected: Errno) -> SysResult<Rc<Stream>> {
        match self.state() {
            State::Connected(stream) => Ok(stream),
            State::Connecting { .. } => Err(Errno::EAGAIN),
            _ => Err(self.error.take().unwrap_or(if_unconnected)),
        }
    }

    pub async fn send(
        self: &Rc<Self>,
        ctx: &Context,
        mut message: Outgoing<'_>,
        flags: MessageFlags,
        blocking: Blocking,
    ) -> SysResult<usize> {
        let mut unsupported = flags & (MessageFlags::MSG_OOB | MessageFlags::MSG_FASTOPEN);
        if self.is_datagram() && !self.is_unix() {
            unsupported |= flags & MessageFlags::MSG_MORE;
        }
        if !unsupported.is_empty() {
            return Err(ctx.refuse(format_args!("send({unsupported})"), Errno::EOPNOTSUPP));
        }
        let blocking = self.blocking(ctx, blocking, flags, SocketOption::SO_SNDTIMEO);
        if self.is_datagram() {
            return self.send_datagram(ctx, message, blocking).await;
        }
        let if_unconnected = if self.is_unix() { Errno::ENOTCONN } else { Errno::EPIPE };
        let write = |rest: &[u8]| {
            let stream = self.stream(if_unconnected)?;
            // After a partial write, an error stays pending for the next syscall.
            if rest.len() < message.data.len() && stream.has_error() {
                return Err(Errno::EPIPE);
            }
            if flags.contains(MessageFlags::MSG_MORE) {
                self.has_announced_more.set(true);
                stream.set_coalescing(Coalescing::Cork);
            }
            let written = stream.write(rest, &mut message.files);
            if !flags.contains(MessageFlags::MSG_MORE) && self.has_announced_more.take() {
                stream.set_coalescing(self.options.borrow().coalescing());
            }
            written
        };
        let sent =
            ctx.write_all(std::slice::from_ref(&self.waiters), blocking, message.data, write).await;
        if sent == Err(Errno::EPIPE) && !flags.contains(MessageFlags::MSG_NOSIGNAL) {
            signal::raise(ctx, Signal::SIGPIPE);
        }
        sent
    }

    /// Receives up to `limit` bytes.
    pub async fn receive(
        &self,
        ctx: &Context,
        limit: usize,
        flags: MessageFlags,
        blocking: Blocking,
    ) -> SysResult<Incoming> {
        let incoming = self.wait_for_input(ctx, limit, flags, blocking).await?;
        if !self.is_unix() && !incoming.data.is_empty() {
            if self.is_datagram() && self.has_service_port() {
                serving::on_contact(ctx);
            }
            serving::on_message(ctx);
        }
        Ok(incoming)
    }

    /// Undoes a `receive` whose buffer was not writable. Linux keeps the bytes of a stream, but drops
    /// a datagram.
    pub fn put_back(&self, data: &[u8], files: &[Rc<OpenFile>], flags: MessageFlags) {
        if let State::Connected(stream) = self.state()
            && !flags.intersects(MessageFlags::MSG_PEEK | MessageFlags::MSG_ERRQUEUE)
        {
            stream.put_back(data, files);
        }
    }

    async fn wait_for_input(
        &self,
        ctx: &Context,
        limit: usize,
        flags: MessageFlags,
        blocking: Blocking,
    ) -> SysResult<Incoming> {
        if flags.contains(MessageFlags::MSG_OOB) {
            // No urgent data can have arrived.
            return Err(Errno::EINVAL);
        }
        if flags.contains(MessageFlags::MSG_ERRQUEUE) && !self.is_unix() {
            return self.take_queued_error(limit);
        }
        let blocking = self.blocking(ctx, blocking, flags, SocketOption::SO_RCVTIMEO);
        let peek = flags.contains(MessageFlags::MSG_PEEK);
        let queues = std::slice::from_ref(&self.waiters);
        if self.is_datagram() {
            return ctx.retry(queues, blocking, || self.take_datagram(limit, peek, blocking)).await;
        }
        let if_unconnected = if self.is_unix() { Errno::EINVAL } else { Errno::ENOTCONN };
        let waits_for_all =
            flags.contains(MessageFlags::MSG_WAITALL) && self.kind == SocketType::SOCK_STREAM;
        let read = || self.stream(if_unconnected)?.read(limit, peek);
        let read_enough = || match self.state() {
            State::Connected(stream) if stream.is_below_low_water(limit) => Err(Errno::EAGAIN),
            _ => read(),
        };
        let mut incoming = match ctx.retry(queues, blocking, read_enough).await {
            // A read that cannot wait any longer takes what there is.
            Err(_) if self.readable_bytes() > 0 => read()?,
            result => result?,
        };
        if waits_for_all && peek && !self.is_unix() {
            let stream = self.stream(if_unconnected)?;
            let is_complete = || stream.unread_bytes() >= limit || stream.is_at_end();
            let _ = ctx
                .retry(queues, blocking, || is_complete().then_some(()).ok_or(Errno::EAGAIN))
                .await;
            return Ok(stream.read_keeping_error(limit, peek).unwrap_or(incoming));
        }
        while waits_for_all
            && !peek
            && (1..limit).contains(&incoming.data.len())
            && incoming.files.is_empty()
        {
            let rest = limit - incoming.data.len();
            // An error stays pending for the next syscall.
            let read_more = || self.stream(if_unconnected)?.read_keeping_error(rest, false);
            match ctx.retry(queues, blocking, read_more).await {
                Ok(mut more) if !more.data.is_empty() => {
                    incoming.data.append(&mut more.data);
                    incoming.files = more.files;
                }
                _ => break,
            }
        }
        Ok(incoming)
    }

    /// Copies the unread data to `buffer`, and leaves it unread. Returns `None` unless this is an
    /// intact connection to another host, on which reads and writes wake no thread of this one.
    pub fn preview(&self, buffer: &mut [u8]) -> Option<Preview> {
        let State::Connected(stream) = &*self.state.borrow() else { return None };
        stream.preview(buffer)
    }

    pub fn shutdown(&self, how: ShutdownHow) -> SysResult {
        let (reading, writing) = match how {
            ShutdownHow::SHUT_RD => (true, false),
            ShutdownHow::SHUT_WR => (false, true),
            ShutdownHow::SHUT_RDWR => (true, true),
            _ => return Err(Errno::EINVAL),
        };
        match self.state() {
            _ if self.is_datagram() => return self.shut_down_datagrams(reading, writing),
            State::Connected(stream) => return stream.shutdown(reading, writing),
            State::Listening(_) if reading => self.stop_listening(),
            State::Connecting { .. } => self.fail_connect(Errno::ECONNRESET),
            State::Unconnected if !self.is_unix() => return Err(Errno::ENOTCONN),
            State::Listening(_) | State::Unconnected => {}
        }
        Ok(())
    }

    /// The result of `FIONREAD`.
    pub fn readable_bytes(&self) -> usize {
        match self.state() {
            State::Connected(stream) => stream.unread_bytes(),
            _ => self.datagrams.next_len(),
        }
    }

    /// The result of `SIOCOUTQ`: the bytes that wait for the peer's window.
    pub fn unsent_bytes(&self) -> usize {
        let State::Connected(stream) = self.state() else { return 0 };
        stream.unsent_bytes()
    }

    pub fn readiness(&self) -> Events {
        let has_error = self.error.get().is_some();
        let events = match self.state() {
            _ if self.is_datagram() => self.datagram_readiness(),
            State::Unconnected => {
                Events::EPOLLOUT
                    | Events::EPOLLHUP
                    | (Events::EPOLLIN | Events::EPOLLRDHUP).when(has_error)
            }
            State::Connecting { .. } => Events::empty(),
            State::Listening(queue) => Events::EPOLLIN.when(!queue.is_empty()),
            State::Connected(stream) => stream.readiness(),
        };
        events | Events::EPOLLERR.when(has_error)
    }

    /// Makes the close of a connection a reset.
    pub(super) fn abort(&self) {
        if let State::Connected(stream) = self.state() {
            stream.close(true);
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        match self.state() {
            State::Listening(_) => self.stop_listening(),
            State::Connected(stream) => {
                stream.close(self.options.borrow().resets_on_close());
                if stream.enters_time_wait() {
                    self.network.ports.enter_time_wait(self);
                }
            }
            State::Unconnected | State::Connecting { .. } => {}
        }
        self.network.ports.release(self);
        if self.is_datagram() {
            self.close_datagrams();
        }
    }
}
