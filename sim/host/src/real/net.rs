//! Connections of a real machine: TCP. A frame is its length (i32, big-endian, never negative) and its
//! bytes: Kafka's own framing, so that a node which speaks Kafka's protocol serves real clients.
//!
//! Sending: frames go into a queue that one writer task per connection empties with vectored
//! writes; the queue is the window (bytes in it count until the kernel took them). `send` waits for
//! room, first come first served. Receiving: whoever calls `recv` reads the socket; what was read
//! of a frame stays with the connection if the call is dropped. Memory for a frame grows as its
//! bytes arrive ([`inbox`]); a frame that has begun must be whole in time.
//!
//! `Style::Datagram` is a TCP stream too, whose dialling end drops what does not fit the window
//! instead of waiting: frames may be lost, never damaged. The accepting end cannot know the style
//! and waits.
//!
//! A listener keeps so many connections and no more ([`room`]); those that a node dials itself are
//! counted apart, so that strangers at its ports cannot keep it from its peers.
//!
//! Closing: half-close is a FIN after the queue; abort is a reset. A connection given up at both
//! ends with unread input is read on for a while: closing it at once would reset it and destroy the
//! last answers. Where it is this machine that breaks a connection, over what its peer sent or did
//! not send, the log says why (`info`): the node only learns that it is gone.
//!
//! A cut swallows frames without a word. Whoever dialled may say for how long that is borne: Linux then gives
//! the connection up (TCP_USER_TIMEOUT), which its own back-off would only do after a quarter of an hour.
//!
//! Left out: TCP keep-alive (nodes have heartbeats), TLS, and addresses other than TCP ones.

mod inbox;
mod newcomer;
mod outbox;
mod room;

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

use super::{Bounds, Limits, Step, boot_over, locked};
use crate::backend::{Close, ConnId, Done, ListenerId, Op, Style, TrySendError};
use crate::{Addr, Chunks};
use inbox::Inbox;
use newcomer::is_over_newcomer;
use outbox::{Next, Outbox, Waiting, write_all};
use room::{Occupant, Room, Seat, Share, Turn};

/// How long unread input of a finished connection is read on.
const LINGER: Duration = Duration::from_secs(5);
/// How much of such input is read at once.
const WASTE: usize = 16 << 10;

#[derive(Default)]
struct Table {
    next: u64,
    conns: HashMap<ConnId, Arc<Conn>>,
    listeners: HashMap<ListenerId, Arc<Listening>>,
}

struct Listening {
    addr: Addr,
    socket: TcpListener,
    limits: Limits,
    room: Room<Conn>,
}

pub(super) struct Sockets {
    limits: Limits,
    /// Bounds of single listeners.
    bounds: Vec<(Addr, Bounds)>,
    io: Handle,
    table: Mutex<Table>,
    /// For the connections that this machine dials.
    dialled: Room<Conn>,
}

impl Sockets {
    pub(super) fn new(limits: Limits, bounds: Vec<(Addr, Bounds)>, io: Handle) -> Arc<Sockets> {
        let share = Share { strangers: 0, all: u64::MAX, turns: None };
        let dialled = Room::new(limits.connections, share);
        Arc::new(Sockets { limits, bounds, io, table: Mutex::default(), dialled })
    }

    pub(super) fn start(self: &Arc<Sockets>, op: Op) -> Step {
        let sockets = self.clone();
        match op {
            Op::Listen { addr } => Step::Running(Box::pin(sockets.listen(addr))),
            Op::Dial { addr, within, style } => {
                Step::Running(Box::pin(sockets.dial(addr, within, style)))
            }
            Op::Accept { listener } => match locked(&self.table).listeners.get(&listener) {
                Some(listener) => Step::Running(Box::pin(sockets.accept(listener.clone()))),
                None => Step::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            Op::Send { conn, frame, .. } => match self.conn(conn) {
                Some(conn) => conn.send(frame),
                None => Step::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            Op::Recv { conn } => match self.conn(conn) {
                Some(conn) => Step::Running(Box::pin(conn.recv())),
                None => Step::Ready(Err(io::ErrorKind::NotConnected.into())),
            },
            other => Step::Ready(Err(io::Error::other(format!("not for the net: {other:?}")))),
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

    /// Linux's TCP_USER_TIMEOUT, which counts milliseconds.
    pub(super) fn give_up_after(&self, id: ConnId, silence: Duration) {
        let Some(read) = self.conn(id).and_then(|conn| locked(&conn.read).clone()) else { return };
        let millis = silence.as_millis().clamp(1, i32::MAX as u128) as u32;
        // It refuses nothing else than a value out of range.
        let _ = set_tcp_user_timeout(AsRef::<TcpStream>::as_ref(&*read), millis);
    }

    pub(super) fn close_listener(&self, id: ListenerId) {
        let closed = locked(&self.table).listeners.remove(&id);
        drop(closed);
    }

    pub(super) fn listens_at(&self, addr: &Addr) -> bool {
        locked(&self.table).listeners.values().any(|listening| listening.addr == *addr)
    }

    /// Whether any connection still has frames that the kernel did not take.
    pub(super) fn queued(&self) -> bool {
        locked(&self.table).conns.values().any(|conn| locked(&conn.out).queued > 0)
    }

    pub(super) fn end(&self) {
        let table = std::mem::take(&mut *locked(&self.table));
        drop(table);
    }

    fn conn(&self, id: ConnId) -> Option<Arc<Conn>> {
        locked(&self.table).conns.get(&id).cloned()
    }

    async fn listen(self: Arc<Sockets>, addr: Addr) -> io::Result<Done> {
        let socket = TcpListener::bind(&*addr.0)
            .await
            .map_err(|why| io::Error::new(why.kind(), format!("cannot listen at {addr}: {why}")))?;
        let bounds = self.bounds.iter().find(|(at, _)| *at == addr).map(|(_, bounds)| *bounds);
        let mut limits = self.limits;
        // Among strangers' unfinished frames one of the greatest length finds room.
        let mut share = Share { strangers: 4 + limits.max_received, all: u64::MAX, turns: None };
        if let Some(bounds) = bounds {
            limits.connections = limits.connections.min(bounds.connections);
            limits.max_received = limits.max_received.min(bounds.frame);
            limits.window = limits.window.min(bounds.window);
            let greatest = 4 + limits.max_received;
            let all = bounds.unfinished.max(greatest);
            let turns = Some((all / 2).max(greatest));
            share = Share { strangers: (all / 4).max(greatest), all, turns };
        }
        let room = Room::new(limits.connections, share);
        let mut table = locked(&self.table);
        table.next += 1;
        let id = table.next;
        table.listeners.insert(id, Arc::new(Listening { addr, socket, room, limits }));
        Ok(Done::Number(id))
    }

    async fn accept(self: Arc<Sockets>, listening: Arc<Listening>) -> io::Result<Done> {
        loop {
            match listening.socket.accept().await {
                Ok((stream, peer)) => {
                    if let Some(seat) = listening.room.stranger() {
                        let style = Style::Stream;
                        let limits = listening.limits;
                        let (done, conn) = self.adopt((stream, peer), style, limits, seat);
                        listening.room.took(&conn);
                        return Ok(done);
                    }
                    if let Some(refused) = listening.room.refuse() {
                        tracing::warn!(
                            target: "wavetank",
                            %peer, refused, "too many connections; a newcomer is refused"
                        );
                    }
                }
                Err(why) if is_over_newcomer(&why) => {}
                Err(why) => {
                    // Out of descriptors, for instance: a caller that retries at once must not
                    // spin.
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
        let Some(seat) = self.dialled.invited() else {
            return Err(io::Error::new(io::ErrorKind::QuotaExceeded, "too many connections"));
        };
        let stream = timeout(within, TcpStream::connect(&*addr.0)).await.map_err(|_| {
            let text = format!("{addr} did not answer within {}", crate::unit::show(within));
            io::Error::new(io::ErrorKind::TimedOut, text)
        })?;
        let unreachable =
            |why: io::Error| io::Error::new(why.kind(), format!("cannot reach {addr}: {why}"));
        let stream = stream.map_err(unreachable)?;
        let peer = stream.peer_addr().map_err(unreachable)?;
        Ok(self.adopt((stream, peer), style, self.limits, seat).0)
    }

    /// Takes a connection in. One that is broken already is one like any other: its first use tells.
    fn adopt(
        &self,
        (stream, peer): (TcpStream, SocketAddr),
        style: Style,
        limits: Limits,
        seat: Seat,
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
            seat,
        });
        self.io.spawn(conn.clone().write_out(write));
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
    seat: Seat,
}

impl Occupant for Conn {
    fn seat(&self) -> &Seat {
        &self.seat
    }

    fn evict(&self) {
        let text = "it has sent no whole frame, and there are too many connections";
        drop(self.cut(io::ErrorKind::ConnectionAborted, text));
    }
}

impl Conn {
    fn send(&self, frame: Chunks) -> Step {
        if frame.len() > self.limits.max_frame {
            let text =
                format!("a frame of {} bytes; at most {}", frame.len(), self.limits.max_frame);
            return Step::Ready(Err(io::Error::new(io::ErrorKind::InvalidInput, text)));
        }
        let mut out = locked(&self.out);
        if let Some(kind) = out.failed {
            return Step::Ready(Err(kind.into()));
        }
        if out.half_closed {
            return Step::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let Err(frame) = out.offer(frame, self.limits.window) else {
            self.wake.notify_one();
            return Step::Ready(Ok(Done::Unit));
        };
        if self.style == Style::Datagram {
            return Step::Ready(Ok(Done::Unit));
        }
        let (taken, answer) = oneshot::channel();
        out.waiting.push_back(Waiting { frame, taken });
        Step::Running(Box::pin(async move { answer.await.unwrap_or_else(|_| Err(boot_over())) }))
    }

    fn try_send(&self, frame: Chunks) -> Result<(), TrySendError> {
        if frame.len() > self.limits.max_frame {
            // It would never fit, and the peer would break the connection over it.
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

    /// True when neither end is of use any more.
    fn close(&self, how: Close) -> bool {
        match how {
            Close::Abort => self.abort(io::ErrorKind::ConnectionAborted),
            Close::Half => locked(&self.out).half_closed = true,
            Close::Reader => locked(&self.out).reader_gone = true,
        }
        // Nobody asks for more.
        if how != Close::Half
            && let Ok(mut inbox) = self.inbox.try_lock()
        {
            inbox.turn = None;
        }
        self.wake.notify_one();
        let out = locked(&self.out);
        out.half_closed && out.reader_gone
    }

    /// Closing a socket with a linger time of zero sends a reset. It closes once the last reader
    /// and the writer, both woken here, let go of it.
    fn abort(&self, kind: io::ErrorKind) {
        if let Some(read) = locked(&self.read).take() {
            let _ = AsRef::<TcpStream>::as_ref(&*read).set_zero_linger();
        }
        let mut out = locked(&self.out);
        out.half_closed = true;
        out.fail(kind);
        drop(out);
        self.aborted.send_replace(true);
        self.seat.leave();
    }

    /// Breaks the connection over its peer, and says so.
    fn cut(&self, kind: io::ErrorKind, why: &str) -> io::Error {
        tracing::info!(target: "wavetank", peer = %self.peer, "breaks a connection: {why}");
        self.abort(kind);
        io::Error::new(kind, why)
    }

    async fn recv(self: Arc<Conn>) -> io::Result<Done> {
        let mut inbox = self.inbox.lock().await;
        if inbox.whole() == 0 {
            inbox.turn = None;
        }
        loop {
            match inbox.frame(self.limits.max_received) {
                Ok(Some(frame)) => {
                    self.seat.has_spoken();
                    return Ok(Done::Frame(Some(frame)));
                }
                Ok(None) if inbox.ended => return Ok(Done::Frame(None)),
                Ok(None) => {}
                Err(why) => return Err(self.cut(why.kind(), &why.to_string())),
            }
            let read = locked(&self.read).clone();
            let Some(read) = read else { return Err(self.failure()) };
            let left = inbox.left(self.limits.frame_within);
            if inbox.turn.is_none()
                && let Some(turn) = self.seat.turn(inbox.whole())
            {
                inbox.turn = self.await_turn(turn, left.unwrap_or_default()).await?;
            }
            let left = inbox.left(self.limits.frame_within);
            let waits = inbox.waits();
            tokio_real::select! {
                biased;
                () = self.raised() => return Err(self.failure()),
                ready = read.readable() => drop(ready?),
                () = sleep(left.unwrap_or_default()), if left.is_some() => {
                    let text = "a frame that had begun was not whole in time";
                    return Err(self.cut(io::ErrorKind::TimedOut, text));
                }
            }
            drop(waits);
            inbox.make_room();
            match read.try_read_buf(&mut inbox.bytes) {
                Ok(0) => self.at_end(&mut inbox)?,
                Ok(_) if inbox.turn.is_some() => {}
                Ok(read) if self.seat.hold(read) => {}
                Ok(_) => {
                    let text = "unfinished frames hold too many bytes together";
                    return Err(self.cut(io::ErrorKind::QuotaExceeded, text));
                }
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return Err(why),
            }
        }
    }

    /// Waits for the turn of a great frame that has begun.
    async fn await_turn(
        &self,
        turn: impl Future<Output = Option<Turn>>,
        within: Duration,
    ) -> io::Result<Option<Turn>> {
        tokio_real::select! {
            biased;
            () = self.raised() => Err(self.failure()),
            turn = turn => Ok(turn),
            () = sleep(within) => {
                let text = "a great frame had no turn in time: too many wait";
                Err(self.cut(io::ErrorKind::TimedOut, text))
            }
        }
    }

    fn at_end(&self, inbox: &mut Inbox) -> io::Result<()> {
        // What broke a connection is reported by the kernel once; if the writer heard of it, it is no orderly
        // end. A broken pipe is: the peer had closed before.
        let failed = locked(&self.out).failed;
        if let Some(kind) = failed.filter(|kind| *kind != io::ErrorKind::BrokenPipe) {
            return Err(kind.into());
        }
        if !inbox.bytes.is_empty() {
            let text = "the connection ended within a frame";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
        }
        inbox.ended = true;
        Ok(())
    }

    fn failure(&self) -> io::Error {
        locked(&self.out).failed.unwrap_or(io::ErrorKind::ConnectionAborted).into()
    }

    async fn raised(&self) {
        let mut aborted = self.aborted.subscribe();
        let _ = aborted.wait_for(|aborted| *aborted).await;
    }

    /// The writer task: lives until the connection is finished or broken.
    async fn write_out(self: Arc<Conn>, mut write: OwnedWriteHalf) {
        let outcome = tokio_real::select! {
            biased;
            () = self.raised() => Ok(()),
            outcome = self.pump(&mut write) => outcome,
        };
        if let Err(why) = outcome {
            locked(&self.out).fail(why.kind());
        }
        // Dropping the half would send a FIN; by now one was sent, or a reset is to come.
        write.forget();
    }

    async fn pump(&self, write: &mut OwnedWriteHalf) -> io::Result<()> {
        loop {
            let next = locked(&self.out).next();
            match next {
                Next::Write(parts, frames_bytes) => {
                    write_all(write, parts).await?;
                    let mut out = locked(&self.out);
                    out.queued = out.queued.saturating_sub(frames_bytes);
                    out.admit(self.limits.window);
                }
                Next::Wait => self.wake.notified().await,
                Next::Finish => break,
            }
        }
        write.shutdown().await?;
        while !locked(&self.out).reader_gone {
            self.wake.notified().await;
        }
        let _ = timeout(LINGER, self.discard()).await;
        Ok(())
    }

    /// Reads to the end and keeps nothing.
    async fn discard(&self) -> io::Result<()> {
        let read = locked(&self.read).clone();
        let Some(read) = read else { return Ok(()) };
        let mut waste = vec![0; WASTE];
        loop {
            read.readable().await?;
            match read.try_read(&mut waste) {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return Err(why),
            }
        }
    }
}
