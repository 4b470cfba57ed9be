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
//! `DeliveryMode::Datagram` also uses TCP, but the connecting side drops frames that do not fit in
//! the window instead of waiting. Frames may be lost, but are never corrupted. The accepting side
//! does not know the style, so it waits.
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
//! Not supported: TLS, and non-TCP addresses.

mod accept_error;
mod admission;
mod inbox;
mod mapped_buffer;
mod outbox;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::net::sockopt;
use tokio_real::io::AsyncWriteExt;
use tokio_real::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_real::net::{TcpListener, TcpStream};
use tokio_real::runtime::Handle;
use tokio_real::sync::{Mutex as AsyncMutex, Notify, oneshot, watch};
use tokio_real::time::{sleep, timeout};

use super::{ListenerLimits, NetLimits, OpStatus, boot_ended_error, lock_ignoring_poison};
use crate::backend::{CloseMode, ConnId, DeliveryMode, ListenerId, Op, OpOutput, TrySendError};
use crate::tcp::Keepalive;
use crate::{Addr, Chunks};
use accept_error::is_per_connection_error;
use admission::{ConnLimiter, ConnSlot, EvictableConn, LargeFramePermit, PartialFrameLimits};
use inbox::Inbox;
use outbox::{BlockedSend, Outbox, WriterAction, write_all};

/// How long to drain the unread input of a closed connection.
const INPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The buffer size for draining unread input.
const DRAIN_BUFFER_LEN: usize = 16 << 10;

#[derive(Default)]
struct SocketTable {
    last_id: u64,
    conns: HashMap<ConnId, Arc<TcpConn>>,
    listeners: HashMap<ListenerId, Arc<ListenerState>>,
}

struct ListenerState {
    addr: Addr,
    socket: TcpListener,
    limits: NetLimits,
    limiter: ConnLimiter<TcpConn>,
}

pub(super) struct NetBackend {
    limits: NetLimits,
    /// The limits of individual listeners.
    listener_limits: Vec<(Addr, ListenerLimits)>,
    io_runtime: Handle,
    socket_table: Mutex<SocketTable>,
    /// Limits the number of outgoing connections.
    outgoing_conn_limiter: ConnLimiter<TcpConn>,
}

impl NetBackend {
    pub(super) fn new(
        limits: NetLimits,
        listener_limits: Vec<(Addr, ListenerLimits)>,
        io_runtime: Handle,
    ) -> Arc<NetBackend> {
        let buffer_limits = PartialFrameLimits {
            unverified_conn_total_bytes: 0,
            verified_conn_total_bytes: u64::MAX,
            large_frame_total_bytes: None,
        };
        let outgoing_conn_limiter = ConnLimiter::new(limits.max_connections, buffer_limits);
        Arc::new(NetBackend {
            limits,
            listener_limits,
            io_runtime,
            socket_table: Mutex::default(),
            outgoing_conn_limiter,
        })
    }

    pub(super) fn start_op(self: &Arc<NetBackend>, op: Op) -> OpStatus {
        let sockets = self.clone();
        match op {
            Op::Listen { addr } => OpStatus::Running(Box::pin(sockets.listen(addr))),
            Op::Dial { addr, within, style } => {
                OpStatus::Running(Box::pin(sockets.dial(addr, within, style)))
            }
            Op::Accept { listener } => {
                match lock_ignoring_poison(&self.socket_table).listeners.get(&listener) {
                    Some(listener) => OpStatus::Running(Box::pin(sockets.accept(listener.clone()))),
                    None => OpStatus::Ready(Err(io::ErrorKind::NotConnected.into())),
                }
            }
            Op::Send { conn, frame, .. } => match self.get_conn(conn) {
                Some(conn) => conn.send(frame),
                None => OpStatus::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            Op::Recv { conn } => match self.get_conn(conn) {
                Some(conn) => OpStatus::Running(Box::pin(conn.recv())),
                None => OpStatus::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            other => OpStatus::Ready(Err(io::Error::other(format!(
                "not a network operation: {other:?}"
            )))),
        }
    }

    pub(super) fn try_send(&self, conn: ConnId, frame: Chunks) -> Result<(), TrySendError> {
        self.get_conn(conn).ok_or(TrySendError::Closed)?.try_send(frame)
    }

    pub(super) fn close_conn(&self, id: ConnId, mode: CloseMode) {
        let Some(conn) = self.get_conn(id) else { return };
        if conn.close(mode) {
            lock_ignoring_poison(&self.socket_table).conns.remove(&id);
        }
    }

    /// Sets options of a connection's socket, if it is still open.
    fn set_options(&self, id: ConnId, set: impl FnOnce(&TcpStream) -> rustix::io::Result<()>) {
        let conn = self.get_conn(id);
        if let Some(read) = conn.and_then(|conn| lock_ignoring_poison(&conn.read_half).clone()) {
            // This can only fail for a value that is out of range.
            let _ = set((*read).as_ref());
        }
    }

    /// Sets Linux's `TCP_USER_TIMEOUT`, which is in milliseconds.
    pub(super) fn set_tcp_user_timeout(&self, id: ConnId, timeout_after: Duration) {
        let millis = timeout_after.as_millis().clamp(1, i32::MAX as u128) as u32;
        self.set_options(id, |socket| sockopt::set_tcp_user_timeout(socket, millis));
    }

    pub(super) fn set_keepalive(&self, id: ConnId, timing: Option<Keepalive>) {
        self.set_options(id, |socket| {
            if let Some(Keepalive { idle, interval, probes }) = timing {
                sockopt::set_tcp_keepidle(socket, idle)?;
                sockopt::set_tcp_keepintvl(socket, interval)?;
                sockopt::set_tcp_keepcnt(socket, probes)?;
            }
            sockopt::set_socket_keepalive(socket, timing.is_some())
        });
    }

    pub(super) fn close_listener(&self, id: ListenerId) {
        let closed = lock_ignoring_poison(&self.socket_table).listeners.remove(&id);
        drop(closed);
    }

    pub(super) fn listens_at(&self, addr: &Addr) -> bool {
        lock_ignoring_poison(&self.socket_table)
            .listeners
            .values()
            .any(|listening| listening.addr == *addr)
    }

    /// Returns whether any connection has frames that the kernel has not yet accepted.
    pub(super) fn has_unsent_frames(&self) -> bool {
        lock_ignoring_poison(&self.socket_table)
            .conns
            .values()
            .any(|conn| lock_ignoring_poison(&conn.outbox).queued_bytes > 0)
    }

    pub(super) fn close_all(&self) {
        let table = std::mem::take(&mut *lock_ignoring_poison(&self.socket_table));
        drop(table);
    }

    fn get_conn(&self, id: ConnId) -> Option<Arc<TcpConn>> {
        lock_ignoring_poison(&self.socket_table).conns.get(&id).cloned()
    }

    async fn listen(self: Arc<NetBackend>, addr: Addr) -> io::Result<OpOutput> {
        let socket = TcpListener::bind(&*addr.0)
            .await
            .map_err(|why| io::Error::new(why.kind(), format!("cannot listen on {addr}: {why}")))?;
        let bounds =
            self.listener_limits.iter().find(|(at, _)| *at == addr).map(|(_, bounds)| *bounds);
        let mut limits = self.limits;
        // The buffer limit for connections that have not yet sent a complete frame fits one frame
        // of the maximum length.
        let mut buffer_limits = PartialFrameLimits {
            unverified_conn_total_bytes: 4 + limits.max_received_frame_len,
            verified_conn_total_bytes: u64::MAX,
            large_frame_total_bytes: None,
        };
        if let Some(bounds) = bounds {
            limits.max_connections = limits.max_connections.min(bounds.connections);
            limits.max_received_frame_len = limits.max_received_frame_len.min(bounds.frame);
            limits.send_window_bytes = limits.send_window_bytes.min(bounds.window);
            let max_wire_len = 4 + limits.max_received_frame_len;
            let all = bounds.unfinished.max(max_wire_len);
            let large_frame_total_bytes = Some((all / 2).max(max_wire_len));
            buffer_limits = PartialFrameLimits {
                unverified_conn_total_bytes: (all / 4).max(max_wire_len),
                verified_conn_total_bytes: all,
                large_frame_total_bytes,
            };
        }
        let limiter = ConnLimiter::new(limits.max_connections, buffer_limits);
        let mut table = lock_ignoring_poison(&self.socket_table);
        table.last_id += 1;
        let id = table.last_id;
        table.listeners.insert(id, Arc::new(ListenerState { addr, socket, limiter, limits }));
        Ok(OpOutput::Number(id))
    }

    async fn accept(self: Arc<NetBackend>, listening: Arc<ListenerState>) -> io::Result<OpOutput> {
        loop {
            match listening.socket.accept().await {
                Ok((stream, peer)) => {
                    if let Some(slot) = listening.limiter.admit_incoming() {
                        let mode = DeliveryMode::Stream;
                        let limits = listening.limits;
                        let (done, conn) = self.register_conn((stream, peer), mode, limits, slot);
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
        self: Arc<NetBackend>,
        addr: Addr,
        within: Duration,
        mode: DeliveryMode,
    ) -> io::Result<OpOutput> {
        let Some(slot) = self.outgoing_conn_limiter.admit_outgoing() else {
            return Err(io::Error::new(
                io::ErrorKind::QuotaExceeded,
                "too many outgoing connections",
            ));
        };
        let stream = timeout(within, TcpStream::connect(&*addr.0)).await.map_err(|_| {
            let text = format!(
                "connecting to {addr} timed out after {}",
                crate::unit::show_duration(within)
            );
            io::Error::new(io::ErrorKind::TimedOut, text)
        })?;
        let unreachable =
            |why: io::Error| io::Error::new(why.kind(), format!("cannot reach {addr}: {why}"));
        let stream = stream.map_err(unreachable)?;
        let peer = stream.peer_addr().map_err(unreachable)?;
        Ok(self.register_conn((stream, peer), mode, self.limits, slot).0)
    }

    /// Registers a connection and starts its writer task. If the connection is already broken, its
    /// first use reports the error.
    fn register_conn(
        &self,
        (stream, peer): (TcpStream, SocketAddr),
        delivery_mode: DeliveryMode,
        net_limits: NetLimits,
        limiter_slot: ConnSlot,
    ) -> (OpOutput, Arc<TcpConn>) {
        let _ = stream.set_nodelay(true);
        let (read, write) = stream.into_split();
        let conn = Arc::new(TcpConn {
            peer,
            delivery_mode,
            net_limits,
            read_half: Mutex::new(Some(Arc::new(read))),
            inbox: AsyncMutex::default(),
            outbox: Mutex::default(),
            wake_writer: Notify::new(),
            aborted_tx: watch::channel(false).0,
            limiter_slot,
        });
        self.io_runtime.spawn(conn.clone().run_writer(write));
        let mut table = lock_ignoring_poison(&self.socket_table);
        table.last_id += 1;
        let id = table.last_id;
        table.conns.insert(id, conn.clone());
        (OpOutput::Conn(id, peer.to_string()), conn)
    }
}

struct TcpConn {
    peer: SocketAddr,
    delivery_mode: DeliveryMode,
    net_limits: NetLimits,
    read_half: Mutex<Option<Arc<OwnedReadHalf>>>,
    inbox: AsyncMutex<Inbox>,
    outbox: Mutex<Outbox>,
    /// Wakes the writer task.
    wake_writer: Notify,
    aborted_tx: watch::Sender<bool>,
    limiter_slot: ConnSlot,
}

impl EvictableConn for TcpConn {
    fn limiter_slot(&self) -> &ConnSlot {
        &self.limiter_slot
    }

    fn evict(&self) {
        let text =
            "evicted because there are too many connections and it has not sent a complete frame";
        drop(self.abort_misbehaving_peer(io::ErrorKind::ConnectionAborted, text));
    }
}

impl TcpConn {
    fn send(&self, frame: Chunks) -> OpStatus {
        if frame.len() > self.net_limits.max_sent_frame_len {
            let text = format!(
                "a frame of {} bytes exceeds the limit of {}",
                frame.len(),
                self.net_limits.max_sent_frame_len
            );
            return OpStatus::Ready(Err(io::Error::new(io::ErrorKind::InvalidInput, text)));
        }
        let mut out = lock_ignoring_poison(&self.outbox);
        if let Some(kind) = out.error_kind {
            return OpStatus::Ready(Err(kind.into()));
        }
        if out.half_closed {
            return OpStatus::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let Err(frame) = out.try_enqueue(frame, self.net_limits.send_window_bytes) else {
            self.wake_writer.notify_one();
            return OpStatus::Ready(Ok(OpOutput::Unit));
        };
        if self.delivery_mode == DeliveryMode::Datagram {
            return OpStatus::Ready(Ok(OpOutput::Unit));
        }
        let (result_tx, accepted_rx) = oneshot::channel();
        out.blocked_sends.push_back(BlockedSend { frame, result_tx });
        OpStatus::Running(Box::pin(async move {
            accepted_rx.await.unwrap_or_else(|_| Err(boot_ended_error()))
        }))
    }

    fn try_send(&self, frame: Chunks) -> Result<(), TrySendError> {
        if frame.len() > self.net_limits.max_sent_frame_len {
            // The frame can never be sent, because the peer would reset the connection on receiving
            // it.
            self.abort(io::ErrorKind::InvalidInput);
            return Err(TrySendError::Closed);
        }
        let mut out = lock_ignoring_poison(&self.outbox);
        if out.error_kind.is_some() || out.half_closed {
            return Err(TrySendError::Closed);
        }
        out.try_enqueue(frame, self.net_limits.send_window_bytes)
            .map_err(|_| TrySendError::Full)?;
        self.wake_writer.notify_one();
        Ok(())
    }

    /// Closes one or both halves. Returns true once both are closed.
    fn close(&self, mode: CloseMode) -> bool {
        match mode {
            CloseMode::Abort => self.abort(io::ErrorKind::ConnectionAborted),
            CloseMode::Half => lock_ignoring_poison(&self.outbox).half_closed = true,
            CloseMode::Reader => lock_ignoring_poison(&self.outbox).local_reader_closed = true,
        }
        // No more frames will be read, so release any large-frame permit.
        if mode != CloseMode::Half
            && let Ok(mut inbox) = self.inbox.try_lock()
        {
            inbox.large_frame_permit = None;
        }
        self.wake_writer.notify_one();
        let out = lock_ignoring_poison(&self.outbox);
        out.half_closed && out.local_reader_closed
    }

    /// Resets the connection by closing its socket with a linger time of zero. The socket closes
    /// once the reader and the writer, which are both woken here, have dropped it.
    fn abort(&self, kind: io::ErrorKind) {
        if let Some(read) = lock_ignoring_poison(&self.read_half).take() {
            let _ = AsRef::<TcpStream>::as_ref(&*read).set_zero_linger();
        }
        let mut out = lock_ignoring_poison(&self.outbox);
        out.half_closed = true;
        out.fail(kind);
        drop(out);
        self.aborted_tx.send_replace(true);
        self.limiter_slot.release();
    }

    /// Resets the connection because of the peer's behaviour, logs the reason, and returns it as an
    /// error.
    fn abort_misbehaving_peer(&self, kind: io::ErrorKind, why: &str) -> io::Error {
        tracing::info!(target: "wavetank", peer = %self.peer, "closing connection: {why}");
        self.abort(kind);
        io::Error::new(kind, why)
    }

    async fn recv(self: Arc<TcpConn>) -> io::Result<OpOutput> {
        let mut inbox = self.inbox.lock().await;
        if inbox.next_frame_len() == 0 {
            inbox.large_frame_permit = None;
        }
        loop {
            match inbox.take_frame(self.net_limits.max_received_frame_len) {
                Ok(Some(frame)) => {
                    self.limiter_slot.on_complete_frame();
                    return Ok(OpOutput::Frame(Some(frame)));
                }
                Ok(None) if inbox.reached_eof => return Ok(OpOutput::Frame(None)),
                Ok(None) => {}
                Err(why) => return Err(self.abort_misbehaving_peer(why.kind(), &why.to_string())),
            }
            let read = lock_ignoring_poison(&self.read_half).clone();
            let Some(read) = read else { return Err(self.failure_error()) };
            let time_left = inbox.frame_time_left(self.net_limits.frame_timeout);
            if inbox.large_frame_permit.is_none()
                && let Some(permit) =
                    self.limiter_slot.acquire_large_frame_permit(inbox.next_frame_len())
            {
                inbox.large_frame_permit =
                    self.await_large_frame_permit(permit, time_left.unwrap_or_default()).await?;
            }
            let time_left = inbox.frame_time_left(self.net_limits.frame_timeout);
            let wait_timer = inbox.start_frame_wait_timer();
            tokio_real::select! {
                biased;
                () = self.wait_for_abort() => return Err(self.failure_error()),
                ready = read.readable() => drop(ready?),
                () = sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
                    let text = "timed out waiting for the rest of a frame";
                    return Err(self.abort_misbehaving_peer(io::ErrorKind::TimedOut, text));
                }
            }
            drop(wait_timer);
            match inbox.read_from(|mut space| read.try_read_buf(&mut space)) {
                Ok(0) => self.handle_eof(&mut inbox)?,
                Ok(_) if inbox.large_frame_permit.is_some() => {}
                Ok(read) if self.limiter_slot.charge_buffered_bytes(read) => {}
                Ok(_) => {
                    let text = "the listener's buffer limit for incomplete frames was exceeded";
                    return Err(self.abort_misbehaving_peer(io::ErrorKind::QuotaExceeded, text));
                }
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return Err(why),
            }
        }
    }

    /// Waits for a permit to receive the rest of a large frame.
    async fn await_large_frame_permit(
        &self,
        permit: impl Future<Output = Option<LargeFramePermit>>,
        within: Duration,
    ) -> io::Result<Option<LargeFramePermit>> {
        tokio_real::select! {
            biased;
            () = self.wait_for_abort() => Err(self.failure_error()),
            permit = permit => Ok(permit),
            () = sleep(within) => {
                let text = "timed out waiting for buffer space for a large frame: too many are queued";
                Err(self.abort_misbehaving_peer(io::ErrorKind::TimedOut, text))
            }
        }
    }

    fn handle_eof(&self, inbox: &mut Inbox) -> io::Result<()> {
        // The kernel reports a connection error only once. If the writer received it, this EOF is
        // not a graceful close. A broken pipe is the exception, because it means that the peer had
        // already closed.
        let failed = lock_ignoring_poison(&self.outbox).error_kind;
        if let Some(kind) = failed.filter(|kind| *kind != io::ErrorKind::BrokenPipe) {
            return Err(kind.into());
        }
        if inbox.has_partial_frame() {
            let text = "the connection closed in the middle of a frame";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
        }
        inbox.reached_eof = true;
        Ok(())
    }

    fn failure_error(&self) -> io::Error {
        lock_ignoring_poison(&self.outbox)
            .error_kind
            .unwrap_or(io::ErrorKind::ConnectionAborted)
            .into()
    }

    async fn wait_for_abort(&self) {
        let mut aborted = self.aborted_tx.subscribe();
        let _ = aborted.wait_for(|aborted| *aborted).await;
    }

    /// The writer task, which runs until the connection is closed or broken.
    async fn run_writer(self: Arc<TcpConn>, mut write: OwnedWriteHalf) {
        let outcome = tokio_real::select! {
            biased;
            () = self.wait_for_abort() => Ok(()),
            outcome = self.write_until_closed(&mut write) => outcome,
        };
        if let Err(why) = outcome {
            lock_ignoring_poison(&self.outbox).fail(why.kind());
        }
        // Dropping the write half would send a FIN. By now, either a FIN has been sent or a reset
        // will follow.
        write.forget();
    }

    async fn write_until_closed(&self, write: &mut OwnedWriteHalf) -> io::Result<()> {
        loop {
            let next = lock_ignoring_poison(&self.outbox).next_action();
            match next {
                WriterAction::Write(parts, frames_bytes) => {
                    write_all(write, parts).await?;
                    let mut out = lock_ignoring_poison(&self.outbox);
                    out.queued_bytes = out.queued_bytes.saturating_sub(frames_bytes);
                    out.admit_blocked_sends(self.net_limits.send_window_bytes);
                }
                WriterAction::Wait => self.wake_writer.notified().await,
                WriterAction::HalfClose => break,
            }
        }
        write.shutdown().await?;
        while !lock_ignoring_poison(&self.outbox).local_reader_closed {
            self.wake_writer.notified().await;
        }
        let _ = timeout(INPUT_DRAIN_TIMEOUT, self.drain_input()).await;
        Ok(())
    }

    /// Reads and discards input until EOF.
    async fn drain_input(&self) -> io::Result<()> {
        let read = lock_ignoring_poison(&self.read_half).clone();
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
