//! Connections on a real machine, over TCP. A frame is a length (big-endian, non-negative `i32`)
//! followed by that many bytes. This is Kafka's framing, so a node that implements the Kafka
//! protocol can serve real clients.
//!
//! Sending: each connection has a queue, which a writer task drains with vectored writes. The queue
//! is the send window, and bytes count against it until the kernel accepts them. `send` waits for
//! space, in FIFO order.
//!
//! Receiving: the caller of `recv` reads from the socket. If the call is dropped, the connection
//! keeps any partial frame. A frame's buffer grows as its bytes arrive ([`inbox`]), and a started
//! frame must be complete within a timeout.
//!
//! `Style::Datagram` also uses TCP, but the connecting side drops frames that do not fit in the
//! window instead of waiting. Frames may be lost, but are never corrupted. The accepting side does
//! not know the style, so it waits.
//!
//! Each listener has a connection limit ([`admission`]). Outgoing connections are counted
//! separately, so that incoming ones cannot stop a node from reaching its peers.
//!
//! Closing: a half-close sends a FIN after the queued frames, and an abort sends a reset. When both
//! halves of a connection are closed, unread input is drained for a while. Closing immediately
//! would send a reset, which would destroy the last responses. If this machine resets a connection
//! because of the peer's behaviour, it logs the reason at `info` level. The node only sees that the
//! connection is gone.
//!
//! A partition drops frames silently. The connecting side can set a timeout (`TCP_USER_TIMEOUT`),
//! after which Linux fails the connection. Without one, Linux retransmits for about 15 minutes.
//!
//! Not supported: TCP keep-alive (nodes have heartbeats), TLS, and non-TCP addresses.

mod accept_error;
mod admission;
mod inbox;
mod outbox;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::net::sockopt::set_tcp_user_timeout;
use tokio_real::io::AsyncWriteExt;
use tokio_real::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_real::net::{TcpListener, TcpStream};
use tokio_real::runtime::Handle;
use tokio_real::sync::{Mutex as AsyncMutex, Notify, oneshot, watch};
use tokio_real::time::{sleep, timeout};

use super::{Bounds, Limits, OpStatus, boot_ended_error, locked};
use crate::backend::{Close, ConnId, Done, ListenerId, Op, Style, TrySendError};
use crate::{Addr, Chunks};
use accept_error::is_per_connection_error;
use admission::{BufferLimits, ConnLimiter, ConnSlot, Evictable, LargeFramePermit};
use inbox::Inbox;
use outbox::{BlockedSend, Outbox, WriterAction, write_all};

/// How long to drain the unread input of a closed connection.
const LINGER: Duration = Duration::from_secs(5);
/// The buffer size for draining unread input.
const DRAIN_BUFFER_LEN: usize = 16 << 10;

#[derive(Default)]
struct Table {
    next: u64,
    conns: HashMap<ConnId, Arc<Conn>>,
    listeners: HashMap<ListenerId, Arc<ListenerState>>,
}

struct ListenerState {
    addr: Addr,
    socket: TcpListener,
    limits: Limits,
    limiter: ConnLimiter<Conn>,
}

pub(super) struct Sockets {
    limits: Limits,
    /// The limits of individual listeners.
    bounds: Vec<(Addr, Bounds)>,
    io: Handle,
    table: Mutex<Table>,
    /// Limits the number of outgoing connections.
    outgoing: ConnLimiter<Conn>,
}

impl Sockets {
    pub(super) fn new(limits: Limits, bounds: Vec<(Addr, Bounds)>, io: Handle) -> Arc<Sockets> {
        let buffer_limits = BufferLimits { unverified: 0, verified: u64::MAX, large_frames: None };
        let outgoing = ConnLimiter::new(limits.connections, buffer_limits);
        Arc::new(Sockets { limits, bounds, io, table: Mutex::default(), outgoing })
    }

    pub(super) fn start(self: &Arc<Sockets>, op: Op) -> OpStatus {
        let sockets = self.clone();
        match op {
            Op::Listen { addr } => OpStatus::Running(Box::pin(sockets.listen(addr))),
            Op::Dial { addr, within, style } => {
                OpStatus::Running(Box::pin(sockets.dial(addr, within, style)))
            }
            Op::Accept { listener } => match locked(&self.table).listeners.get(&listener) {
                Some(listener) => OpStatus::Running(Box::pin(sockets.accept(listener.clone()))),
                None => OpStatus::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            Op::Send { conn, frame, .. } => match self.conn(conn) {
                Some(conn) => conn.send(frame),
                None => OpStatus::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            Op::Recv { conn } => match self.conn(conn) {
                Some(conn) => OpStatus::Running(Box::pin(conn.recv())),
                None => OpStatus::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            other => OpStatus::Ready(Err(io::Error::other(format!(
                "not a network operation: {other:?}"
            )))),
        }
    }

    pub(super) fn try_send(&self, conn: ConnId, frame: Chunks) -> Result<(), TrySendError> {
        self.conn(conn).ok_or(TrySendError::Closed)?.try_send(frame)
    }

    pub(super) fn close(&self, id: ConnId, how: Close) {
        let Some(conn) = self.conn(id) else { return };
        if conn.close(how) {
            locked(&self.table).conns.remove(&id);
        }
    }

    /// Sets Linux's `TCP_USER_TIMEOUT`, which is in milliseconds.
    pub(super) fn give_up_after(&self, id: ConnId, timeout_after: Duration) {
        let Some(read) = self.conn(id).and_then(|conn| locked(&conn.read).clone()) else { return };
        let millis = timeout_after.as_millis().clamp(1, i32::MAX as u128) as u32;
        // This can only fail for a value that is out of range.
        let _ = set_tcp_user_timeout(AsRef::<TcpStream>::as_ref(&*read), millis);
    }

    pub(super) fn close_listener(&self, id: ListenerId) {
        let closed = locked(&self.table).listeners.remove(&id);
        drop(closed);
    }

    pub(super) fn listens_at(&self, addr: &Addr) -> bool {
        locked(&self.table).listeners.values().any(|listening| listening.addr == *addr)
    }

    /// Returns whether any connection has frames that the kernel has not yet accepted.
    pub(super) fn has_unsent_frames(&self) -> bool {
        locked(&self.table).conns.values().any(|conn| locked(&conn.out).queued > 0)
    }

    pub(super) fn close_all(&self) {
        let table = std::mem::take(&mut *locked(&self.table));
        drop(table);
    }

    fn conn(&self, id: ConnId) -> Option<Arc<Conn>> {
        locked(&self.table).conns.get(&id).cloned()
    }

    async fn listen(self: Arc<Sockets>, addr: Addr) -> io::Result<Done> {
        let socket = TcpListener::bind(&*addr.0)
            .await
            .map_err(|why| io::Error::new(why.kind(), format!("cannot listen on {addr}: {why}")))?;
        let bounds = self.bounds.iter().find(|(at, _)| *at == addr).map(|(_, bounds)| *bounds);
        let mut limits = self.limits;
        // The buffer limit for connections that have not yet sent a complete frame fits one frame
        // of the maximum length.
        let mut buffer_limits = BufferLimits {
            unverified: 4 + limits.max_received,
            verified: u64::MAX,
            large_frames: None,
        };
        if let Some(bounds) = bounds {
            limits.connections = limits.connections.min(bounds.connections);
            limits.max_received = limits.max_received.min(bounds.frame);
            limits.window = limits.window.min(bounds.window);
            let max_wire_len = 4 + limits.max_received;
            let all = bounds.unfinished.max(max_wire_len);
            let large_frames = Some((all / 2).max(max_wire_len));
            buffer_limits = BufferLimits {
                unverified: (all / 4).max(max_wire_len),
                verified: all,
                large_frames,
            };
        }
        let limiter = ConnLimiter::new(limits.connections, buffer_limits);
        let mut table = locked(&self.table);
        table.next += 1;
        let id = table.next;
        table.listeners.insert(id, Arc::new(ListenerState { addr, socket, limiter, limits }));
        Ok(Done::Number(id))
    }

    async fn accept(self: Arc<Sockets>, listening: Arc<ListenerState>) -> io::Result<Done> {
        loop {
            match listening.socket.accept().await {
                Ok((stream, peer)) => {
                    if let Some(slot) = listening.limiter.admit_incoming() {
                        let style = Style::Stream;
                        let limits = listening.limits;
                        let (done, conn) = self.register((stream, peer), style, limits, slot);
                        listening.limiter.track_unverified(&conn);
                        return Ok(done);
                    }
                    if let Some(refused) = listening.limiter.count_rejection() {
                        tracing::warn!(
                            target: "wavetank",
                            %peer, refused, "too many connections; rejected a new connection"
                        );
                    }
                }
                Err(why) if is_per_connection_error(&why) => {}
                Err(why) => {
                    // The process may be out of file descriptors, for example. Sleep, so that a
                    // caller that retries immediately does not spin.
                    sleep(Duration::from_millis(50)).await;
                    return Err(why);
                }
            }
        }
    }

    async fn dial(
        self: Arc<Sockets>,
        addr: Addr,
        within: Duration,
        style: Style,
    ) -> io::Result<Done> {
        let Some(slot) = self.outgoing.admit_outgoing() else {
            return Err(io::Error::new(
                io::ErrorKind::QuotaExceeded,
                "too many outgoing connections",
            ));
        };
        let stream = timeout(within, TcpStream::connect(&*addr.0)).await.map_err(|_| {
            let text =
                format!("connecting to {addr} timed out after {}", crate::unit::show(within));
            io::Error::new(io::ErrorKind::TimedOut, text)
        })?;
        let unreachable =
            |why: io::Error| io::Error::new(why.kind(), format!("cannot reach {addr}: {why}"));
        let stream = stream.map_err(unreachable)?;
        let peer = stream.peer_addr().map_err(unreachable)?;
        Ok(self.register((stream, peer), style, self.limits, slot).0)
    }

    /// Registers a connection and starts its writer task. If the connection is already broken, its
    /// first use reports the error.
    fn register(
        &self,
        (stream, peer): (TcpStream, SocketAddr),
        style: Style,
        limits: Limits,
        slot: ConnSlot,
    ) -> (Done, Arc<Conn>) {
        let _ = stream.set_nodelay(true);
        let (read, write) = stream.into_split();
        let conn = Arc::new(Conn {
            peer,
            style,
            limits,
            read: Mutex::new(Some(Arc::new(read))),
            inbox: AsyncMutex::default(),
            out: Mutex::default(),
            wake: Notify::new(),
            aborted: watch::channel(false).0,
            slot,
        });
        self.io.spawn(conn.clone().run_writer(write));
        let mut table = locked(&self.table);
        table.next += 1;
        let id = table.next;
        table.conns.insert(id, conn.clone());
        (Done::Conn(id, peer.to_string()), conn)
    }
}

struct Conn {
    peer: SocketAddr,
    style: Style,
    limits: Limits,
    read: Mutex<Option<Arc<OwnedReadHalf>>>,
    inbox: AsyncMutex<Inbox>,
    out: Mutex<Outbox>,
    /// Wakes the writer task.
    wake: Notify,
    aborted: watch::Sender<bool>,
    slot: ConnSlot,
}

impl Evictable for Conn {
    fn slot(&self) -> &ConnSlot {
        &self.slot
    }

    fn evict(&self) {
        let text =
            "evicted because there are too many connections and it has not sent a complete frame";
        drop(self.disconnect_peer(io::ErrorKind::ConnectionAborted, text));
    }
}

impl Conn {
    fn send(&self, frame: Chunks) -> OpStatus {
        if frame.len() > self.limits.max_frame {
            let text = format!(
                "a frame of {} bytes exceeds the limit of {}",
                frame.len(),
                self.limits.max_frame
            );
            return OpStatus::Ready(Err(io::Error::new(io::ErrorKind::InvalidInput, text)));
        }
        let mut out = locked(&self.out);
        if let Some(kind) = out.failed {
            return OpStatus::Ready(Err(kind.into()));
        }
        if out.half_closed {
            return OpStatus::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let Err(frame) = out.offer(frame, self.limits.window) else {
            self.wake.notify_one();
            return OpStatus::Ready(Ok(Done::Unit));
        };
        if self.style == Style::Datagram {
            return OpStatus::Ready(Ok(Done::Unit));
        }
        let (accepted, accepted_rx) = oneshot::channel();
        out.waiting.push_back(BlockedSend { frame, accepted });
        OpStatus::Running(Box::pin(async move {
            accepted_rx.await.unwrap_or_else(|_| Err(boot_ended_error()))
        }))
    }

    fn try_send(&self, frame: Chunks) -> Result<(), TrySendError> {
        if frame.len() > self.limits.max_frame {
            // The frame can never be sent, because the peer would reset the connection on receiving
            // it.
            self.abort(io::ErrorKind::InvalidInput);
            return Err(TrySendError::Closed);
        }
        let mut out = locked(&self.out);
        if out.failed.is_some() || out.half_closed {
            return Err(TrySendError::Closed);
        }
        out.offer(frame, self.limits.window).map_err(|_| TrySendError::Full)?;
        self.wake.notify_one();
        Ok(())
    }

    /// Closes one or both halves. Returns true once both are closed.
    fn close(&self, how: Close) -> bool {
        match how {
            Close::Abort => self.abort(io::ErrorKind::ConnectionAborted),
            Close::Half => locked(&self.out).half_closed = true,
            Close::Reader => locked(&self.out).reader_closed = true,
        }
        // No more frames will be read, so release any large-frame permit.
        if how != Close::Half
            && let Ok(mut inbox) = self.inbox.try_lock()
        {
            inbox.permit = None;
        }
        self.wake.notify_one();
        let out = locked(&self.out);
        out.half_closed && out.reader_closed
    }

    /// Resets the connection by closing its socket with a linger time of zero. The socket closes
    /// once the reader and the writer, which are both woken here, have dropped it.
    fn abort(&self, kind: io::ErrorKind) {
        if let Some(read) = locked(&self.read).take() {
            let _ = AsRef::<TcpStream>::as_ref(&*read).set_zero_linger();
        }
        let mut out = locked(&self.out);
        out.half_closed = true;
        out.fail(kind);
        drop(out);
        self.aborted.send_replace(true);
        self.slot.release();
    }

    /// Resets the connection because of the peer's behaviour, logs the reason, and returns it as an
    /// error.
    fn disconnect_peer(&self, kind: io::ErrorKind, why: &str) -> io::Error {
        tracing::info!(target: "wavetank", peer = %self.peer, "closing connection: {why}");
        self.abort(kind);
        io::Error::new(kind, why)
    }

    async fn recv(self: Arc<Conn>) -> io::Result<Done> {
        let mut inbox = self.inbox.lock().await;
        if inbox.frame_len() == 0 {
            inbox.permit = None;
        }
        loop {
            match inbox.take_frame(self.limits.max_received) {
                Ok(Some(frame)) => {
                    self.slot.on_complete_frame();
                    return Ok(Done::Frame(Some(frame)));
                }
                Ok(None) if inbox.ended => return Ok(Done::Frame(None)),
                Ok(None) => {}
                Err(why) => return Err(self.disconnect_peer(why.kind(), &why.to_string())),
            }
            let read = locked(&self.read).clone();
            let Some(read) = read else { return Err(self.failure()) };
            let time_left = inbox.time_left(self.limits.frame_timeout);
            if inbox.permit.is_none()
                && let Some(permit) = self.slot.acquire_permit(inbox.frame_len())
            {
                inbox.permit = self.await_permit(permit, time_left.unwrap_or_default()).await?;
            }
            let time_left = inbox.time_left(self.limits.frame_timeout);
            let wait_timer = inbox.start_wait_timer();
            tokio_real::select! {
                biased;
                () = self.wait_for_abort() => return Err(self.failure()),
                ready = read.readable() => drop(ready?),
                () = sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
                    let text = "timed out waiting for the rest of a frame";
                    return Err(self.disconnect_peer(io::ErrorKind::TimedOut, text));
                }
            }
            drop(wait_timer);
            inbox.reserve_for_read();
            match read.try_read_buf(&mut inbox.bytes) {
                Ok(0) => self.handle_eof(&mut inbox)?,
                Ok(_) if inbox.permit.is_some() => {}
                Ok(read) if self.slot.add_buffered(read) => {}
                Ok(_) => {
                    let text = "the listener's buffer limit for incomplete frames was exceeded";
                    return Err(self.disconnect_peer(io::ErrorKind::QuotaExceeded, text));
                }
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return Err(why),
            }
        }
    }

    /// Waits for a permit to receive the rest of a large frame.
    async fn await_permit(
        &self,
        permit: impl Future<Output = Option<LargeFramePermit>>,
        within: Duration,
    ) -> io::Result<Option<LargeFramePermit>> {
        tokio_real::select! {
            biased;
            () = self.wait_for_abort() => Err(self.failure()),
            permit = permit => Ok(permit),
            () = sleep(within) => {
                let text = "timed out waiting for buffer space for a large frame: too many are queued";
                Err(self.disconnect_peer(io::ErrorKind::TimedOut, text))
            }
        }
    }

    fn handle_eof(&self, inbox: &mut Inbox) -> io::Result<()> {
        // The kernel reports a connection error only once. If the writer received it, this EOF is
        // not a graceful close. A broken pipe is the exception, because it means that the peer had
        // already closed.
        let failed = locked(&self.out).failed;
        if let Some(kind) = failed.filter(|kind| *kind != io::ErrorKind::BrokenPipe) {
            return Err(kind.into());
        }
        if !inbox.bytes.is_empty() {
            let text = "the connection closed in the middle of a frame";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
        }
        inbox.ended = true;
        Ok(())
    }

    fn failure(&self) -> io::Error {
        locked(&self.out).failed.unwrap_or(io::ErrorKind::ConnectionAborted).into()
    }

    async fn wait_for_abort(&self) {
        let mut aborted = self.aborted.subscribe();
        let _ = aborted.wait_for(|aborted| *aborted).await;
    }

    /// The writer task, which runs until the connection is closed or broken.
    async fn run_writer(self: Arc<Conn>, mut write: OwnedWriteHalf) {
        let outcome = tokio_real::select! {
            biased;
            () = self.wait_for_abort() => Ok(()),
            outcome = self.pump(&mut write) => outcome,
        };
        if let Err(why) = outcome {
            locked(&self.out).fail(why.kind());
        }
        // Dropping the write half would send a FIN. By now, either a FIN has been sent or a reset
        // will follow.
        write.forget();
    }

    async fn pump(&self, write: &mut OwnedWriteHalf) -> io::Result<()> {
        loop {
            let next = locked(&self.out).next_action();
            match next {
                WriterAction::Write(parts, frames_bytes) => {
                    write_all(write, parts).await?;
                    let mut out = locked(&self.out);
                    out.queued = out.queued.saturating_sub(frames_bytes);
                    out.admit(self.limits.window);
                }
                WriterAction::Wait => self.wake.notified().await,
                WriterAction::Finish => break,
            }
        }
        write.shutdown().await?;
        while !locked(&self.out).reader_closed {
            self.wake.notified().await;
        }
        let _ = timeout(LINGER, self.discard()).await;
        Ok(())
    }

    /// Reads and discards input until EOF.
    async fn discard(&self) -> io::Result<()> {
        let read = locked(&self.read).clone();
        let Some(read) = read else { return Ok(()) };
        let mut buffer = vec![0; DRAIN_BUFFER_LEN];
        loop {
            read.readable().await?;
            match read.try_read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return Err(why),
            }
        }
    }
}
