//! One end of a connection: its receive buffer, and which directions are still open. The same state
//! machine serves TCP, Unix stream sockets and Unix sequenced packets. Source: `tcp_recvmsg`,
//! `tcp_poll`, `tcp_close` and `tcp_reset` in net/ipv4; `unix_release_sock` in net/unix/af_unix.c.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use bytes::{Buf, BufMut, Bytes};
use host::simulated::causes::{self, Cause};
use host::simulated::nagle::Coalescing;
use host::tcp::TcpSetting;

use super::datagram::true_size;
use super::loopback::LoopbackSender;
use super::options::TcpState;
use super::tcp::TcpConnection;
use super::{Incoming, Preview, Socket};
use crate::abi::{Errno, Events, SocketType, SysResult};
use crate::fd::OpenFile;
use crate::sched::WaitQueue;

/// Data that arrived together, with the files that were passed with its first byte.
struct Segment {
    data: Bytes,
    files: Vec<Rc<OpenFile>>,
    cause: Cause,
}

/// How data reaches the other end.
pub(super) enum Transport {
    /// The peer is on this host. It is gone once its socket is closed. Only TCP has a sender.
    Local(Weak<Stream>, Option<Rc<LoopbackSender>>),
    Remote(TcpConnection),
}

#[derive(Default)]
pub(super) struct Stream {
    /// The socket's queue.
    pub waiters: Rc<WaitQueue>,
    /// Notified when the program has read data.
    pub drained: Rc<WaitQueue>,
    pub transport: OnceCell<Transport>,
    is_tcp: bool,
    keeps_boundaries: bool,
    pub send_buffer_bytes: Cell<usize>,
    pub receive_buffer_bytes: Cell<usize>,
    /// `SO_RCVLOWAT`.
    pub low_water_bytes: Cell<usize>,
    /// `TCP_NOTSENT_LOWAT`, or 0.
    pub unsent_bytes_max: Cell<usize>,
    /// The transport's current mode, once it has been set.
    coalescing: Cell<Option<Coalescing>>,

    received: RefCell<VecDeque<Segment>>,
    unread_bytes: Cell<usize>,
    /// Whether a writer has found no room since it was last notified.
    has_blocked_writer: Cell<bool>,

    /// Whether the peer has shut down its sending side.
    peer_finished: Cell<bool>,
    read_shut_down: Cell<bool>,
    write_shut_down: Cell<bool>,
    /// Whether this end sent its FIN before it received the peer's.
    finished_first: Cell<bool>,
    /// Whether the connection was reset or timed out.
    is_broken: Cell<bool>,
    error: Cell<Option<Errno>>,
}

impl Stream {
    pub fn new(socket: &Socket) -> Rc<Stream> {
        let options = socket.options.borrow();
        Rc::new(Stream {
            waiters: socket.waiters.clone(),
            is_tcp: !socket.is_unix(),
            keeps_boundaries: socket.kind == SocketType::SOCK_SEQPACKET,
            send_buffer_bytes: Cell::new(options.send_buffer_bytes()),
            receive_buffer_bytes: Cell::new(options.receive_buffer_bytes()),
            low_water_bytes: Cell::new(1),
            ..Stream::default()
        })
    }

    /// Creates the two ends of a connection within the host.
    pub fn pair(sockets: [&Socket; 2]) -> [Rc<Stream>; 2] {
        let [one, other] = sockets.map(Stream::new);
        for (end, peer) in [(&one, &other), (&other, &one)] {
            let sender = end.is_tcp.then(|| LoopbackSender::new(&sockets[0].network, peer));
            end.transport.get_or_init(|| Transport::Local(Rc::downgrade(peer), sender));
        }
        [one, other]
    }

    fn local_peer(&self) -> Option<Rc<Stream>> {
        if let Some(Transport::Local(peer, _)) = self.transport.get() {
            peer.upgrade()
        } else {
            None
        }
    }

    pub fn loopback(&self) -> Option<&Rc<LoopbackSender>> {
        if let Some(Transport::Local(_, sender)) = self.transport.get() {
            sender.as_ref()
        } else {
            None
        }
    }

    pub fn remote(&self) -> Option<&TcpConnection> {
        if let Some(Transport::Remote(tcp)) = self.transport.get() { Some(tcp) } else { None }
    }

    pub fn set_coalescing(&self, mode: Coalescing) {
        if self.coalescing.replace(Some(mode)) == Some(mode) {
            return;
        }
        self.loopback().inspect(|sender| sender.update(|coalescer, _| coalescer.mode = mode));
        // The messages of a framed connection must stay apart.
        if let Some(tcp) = self.remote().filter(|tcp| !tcp.is_framed()) {
            tcp.socket.set(TcpSetting::Coalescing(mode));
        }
    }

    /// `TCP_QUICKACK`.
    pub fn stop_delaying_acks(&self) {
        self.remote().inspect(|tcp| tcp.socket.set(TcpSetting::QuickAck));
        if let Some(peer) = self.local_peer() {
            peer.loopback().inspect(|sender| sender.update(|it, _| it.stop_delaying_acks()));
        }
    }

    /// Whether a blocking read of `limit` bytes has to wait for more than has arrived.
    pub fn is_below_low_water(&self, limit: usize) -> bool {
        let wanted = limit.min(self.low_water_bytes.get());
        (1..wanted).contains(&self.unread_bytes.get())
            && !self.keeps_boundaries
            && !self.is_at_end()
    }

    pub fn unread_bytes(&self) -> usize {
        self.unread_bytes.get()
    }

    pub fn has_error(&self) -> bool {
        self.error.get().is_some()
    }

    /// The state for `TCP_INFO`. Every segment is taken to have been acknowledged.
    pub fn tcp_state(&self) -> TcpState {
        match (self.write_shut_down.get(), self.peer_finished.get()) {
            _ if self.is_closed() => TcpState::Close,
            (true, _) => TcpState::FinWait2,
            (false, true) => TcpState::CloseWait,
            (false, false) => TcpState::Established,
        }
    }

    pub fn take_error(&self) -> Option<Errno> {
        self.error.take()
    }

    /// Whether this is a TCP connection in the state CLOSE.
    pub fn is_closed(&self) -> bool {
        self.is_tcp
            && (self.is_broken.get() || self.write_shut_down.get() && self.peer_finished.get())
    }

    pub fn enters_time_wait(&self) -> bool {
        self.is_tcp && self.finished_first.get() && !self.is_broken.get()
    }

    pub fn is_at_end(&self) -> bool {
        self.peer_finished.get() || self.read_shut_down.get()
    }

    /// Reads up to `limit` bytes. Data that arrived before an error is read first.
    pub fn read(&self, limit: usize, peek: bool) -> SysResult<Incoming> {
        let hides_error = self.is_tcp && self.peer_finished.get();
        if self.received.borrow().is_empty() && !hides_error {
            self.error.take().map_or(Ok(()), Err)?;
        }
        self.read_keeping_error(limit, peek)
    }

    /// Like [`Stream::read`], but a pending error reads as the end of the stream.
    pub fn read_keeping_error(&self, limit: usize, peek: bool) -> SysResult<Incoming> {
        let mut received = self.received.borrow_mut();
        let mut incoming = Incoming::default();
        if received.is_empty() {
            return if self.is_at_end() { Ok(incoming) } else { Err(Errno::EAGAIN) };
        }
        let mut finished_segments = 0;
        for segment in received.iter_mut() {
            let len = segment.data.len().min(limit - incoming.data.len());
            incoming.data.extend_from_slice(&segment.data[..len]);
            incoming.files.clone_from(&segment.files);
            if self.keeps_boundaries {
                incoming.truncated_bytes = segment.data.len() - len;
            }
            if !peek {
                segment.files.clear();
                causes::consume(segment.cause);
                segment.data.advance(len + incoming.truncated_bytes);
                finished_segments += usize::from(segment.data.is_empty());
            }
            // Passed files end a read. Source: unix(7).
            if self.keeps_boundaries || !incoming.files.is_empty() || incoming.data.len() == limit {
                break;
            }
        }
        received.drain(..finished_segments);
        drop(received);
        if !peek {
            self.on_read(incoming.data.len() + incoming.truncated_bytes);
        }
        Ok(incoming)
    }

    /// Undoes the read of `data`, unless it was a message.
    pub fn put_back(&self, data: &[u8], files: &[Rc<OpenFile>]) {
        if !self.keeps_boundaries && !data.is_empty() {
            self.unread_bytes.update(|unread| unread + data.len());
            let data = Bytes::copy_from_slice(data);
            let segment = Segment { data, files: files.to_vec(), cause: causes::current() };
            self.received.borrow_mut().push_front(segment);
        }
    }

    /// See [`Socket::preview`].
    pub fn preview(&self, buffer: &mut [u8]) -> Option<Preview> {
        let is_open = !self.is_at_end() && !self.write_shut_down.get() && !self.has_error();
        let has_low_water_mark = self.low_water_bytes.get() > 1 || self.unsent_bytes_max.get() > 0;
        let tcp = self.remote().filter(|_| is_open && !has_low_water_mark)?;
        if tcp.is_framed() || self.has_blocked_writer.get() || tcp.socket.may_reset_at_write() {
            return None;
        }
        let unread_len = Some(self.unread_bytes.get()).filter(|len| *len <= buffer.len());
        if unread_len.is_some_and(|len| len > 0) {
            let mut rest = buffer;
            self.received.borrow().iter().for_each(|segment| rest.put_slice(&segment.data));
        }
        Some(Preview { unread_len, send_room: self.send_room() })
    }

    fn on_read(&self, len: usize) {
        self.unread_bytes.update(|unread| unread - len);
        self.drained.notify();
        self.local_peer().inspect(|peer| peer.on_send_room());
        if let Some(tcp) = self.remote().filter(|_| self.unread_bytes.get() == 0) {
            tcp.socket.set(TcpSetting::AllRead);
        }
    }

    /// The number of bytes in the send buffer.
    pub fn unsent_bytes(&self) -> usize {
        match (self.local_peer(), self.remote()) {
            (Some(peer), _) => {
                let window = if self.is_tcp { peer.receive_buffer_bytes.get() } else { 0 };
                peer.unread_bytes.get().saturating_sub(window)
            }
            (None, tcp) => tcp.map_or(0, TcpConnection::queued_bytes),
        }
    }

    /// The number of bytes that a write would accept now.
    fn send_room(&self) -> usize {
        let limit = self.unsent_bytes_max.get();
        if limit > 0 && self.unsent_bytes() >= limit {
            return 0;
        }
        let capacity = self.send_buffer_bytes.get();
        match (self.local_peer(), self.remote()) {
            (Some(peer), _) if !self.is_tcp => {
                // Each write has its own overhead, and a small one is never split.
                let used =
                    peer.unread_bytes.get() + peer.received.borrow().len() * (true_size(1) - 1);
                if used < capacity { (capacity - used).max(capacity / 8) } else { 0 }
            }
            (Some(peer), _) => {
                (capacity + peer.receive_buffer_bytes.get()).saturating_sub(peer.unread_bytes.get())
            }
            (None, Some(tcp)) => capacity.saturating_sub(tcp.queued_bytes()),
            (None, None) => capacity,
        }
    }

    /// Whether `poll` reports the socket as writable: a third of its send buffer is free.
    fn is_writable(&self) -> bool {
        let is_writable = self.send_room() >= self.send_buffer_bytes.get() / 3;
        self.has_blocked_writer.update(|has_blocked| has_blocked || !is_writable);
        is_writable
    }

    /// Wakes a blocked writer if enough room has become free.
    pub fn on_send_room(&self) {
        if self.has_blocked_writer.get() && self.is_writable() {
            self.has_blocked_writer.set(false);
            self.waiters.notify();
        }
    }

    /// Writes as much of `data` as fits in the send buffer. `files` go with the first byte.
    pub fn write(&self, data: &[u8], files: &mut Vec<Rc<OpenFile>>) -> SysResult<usize> {
        if self.remote().is_some_and(|tcp| tcp.socket.reset_at_write()) {
            self.on_failure(Errno::ECONNRESET);
        }
        if self.write_shut_down.get() {
            return Err(self.error.take().filter(|_| self.is_tcp).unwrap_or(Errno::EPIPE));
        }
        if self.keeps_boundaries && data.len() > self.send_buffer_bytes.get() {
            return Err(Errno::EMSGSIZE);
        }
        if data.is_empty() && !self.keeps_boundaries {
            return Ok(0);
        }
        let room = self.send_room();
        let len = if self.keeps_boundaries { data.len() } else { data.len().min(room) };
        if room < data.len() {
            self.has_blocked_writer.set(true);
        }
        if room == 0 {
            return Err(Errno::EAGAIN);
        }
        let data = Bytes::copy_from_slice(&data[..len]);
        match (self.local_peer(), self.remote()) {
            (Some(_), _) if let Some(sender) = self.loopback() => sender.send(data),
            (Some(peer), _) => peer.on_data(data, std::mem::take(files)),
            (None, Some(tcp)) => tcp.send(data),
            // The peer has closed its socket, and responds with a reset.
            (None, None) => self.on_failure(Errno::ECONNRESET),
        }
        // An edge-triggered poller waits for a notification after a short write.
        self.on_send_room();
        Ok(len)
    }

    pub fn shutdown(&self, reading: bool, writing: bool) -> SysResult {
        if self.is_closed() {
            return Err(Errno::ENOTCONN);
        }
        if reading {
            self.read_shut_down.set(true);
            // A TCP peer is not told, and may keep writing.
            self.local_peer().filter(|_| !self.is_tcp).inspect(|peer| peer.on_peer_stops_reading());
        }
        if writing {
            self.finish_writing();
        }
        self.waiters.notify();
        Ok(())
    }

    /// Sends a FIN, once.
    fn finish_writing(&self) {
        self.loopback().inspect(|sender| sender.flush());
        if !self.write_shut_down.replace(true) {
            self.finished_first.set(!self.peer_finished.get());
            self.remote().inspect(|tcp| tcp.finish());
        }
        self.local_peer().inspect(|peer| peer.on_fin());
    }

    /// Closes this end. Unread data makes that a reset. Source: RFC 1122, section 4.2.2.13.
    pub fn close(&self, abort: bool) {
        let resets = abort || self.unread_bytes.get() > 0;
        let peer = self.local_peer();
        if self.is_broken.get() {
            return;
        }
        if resets && self.is_tcp {
            self.is_broken.set(true);
            self.remote().inspect(|tcp| tcp.socket.abort());
            peer.inspect(|peer| peer.on_failure(Errno::ECONNRESET));
            return;
        }
        self.finish_writing();
        if let Some(peer) = peer {
            if resets {
                peer.error.set(Some(Errno::ECONNRESET));
            }
            if !self.is_tcp {
                peer.on_peer_stops_reading();
            }
        }
    }

    pub fn on_data(&self, data: Bytes, files: Vec<Rc<OpenFile>>) {
        self.unread_bytes.update(|unread| unread + data.len());
        self.received.borrow_mut().push_back(Segment { data, files, cause: causes::current() });
        self.waiters.notify();
    }

    pub fn on_fin(&self) {
        if !self.peer_finished.replace(true) {
            self.waiters.notify();
        }
    }

    fn on_peer_stops_reading(&self) {
        self.write_shut_down.set(true);
        self.waiters.notify();
    }

    /// Handles a reset or a timeout.
    pub fn on_failure(&self, errno: Errno) {
        if self.is_closed() {
            return;
        }
        let is_close_wait = self.peer_finished.get() && errno == Errno::ECONNRESET;
        self.error.set(Some(if is_close_wait { Errno::EPIPE } else { errno }));
        self.is_broken.set(true);
        self.read_shut_down.set(true);
        self.write_shut_down.set(true);
        self.waiters.notify();
    }

    pub fn readiness(&self) -> Events {
        let is_write_shut_down = self.write_shut_down.get();
        let has_too_little =
            self.received.borrow().is_empty() || self.is_tcp && self.is_below_low_water(usize::MAX);
        Events::EPOLLIN.when(self.is_at_end() || !has_too_little)
            | Events::EPOLLRDHUP.when(self.is_at_end())
            | Events::EPOLLOUT.when(is_write_shut_down || self.is_writable())
            | Events::EPOLLHUP.when(self.is_at_end() && is_write_shut_down)
            | Events::EPOLLERR.when(self.error.get().is_some())
    }
}
