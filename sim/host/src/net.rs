//! Message-based connections. Each message is sent as a *frame*: a rope of bytes with a length
//! prefix. The receiver checks the length against a limit before it allocates. The node labels each
//! message with a class (`vote`, `append`), so that a fault can target traffic without parsing the
//! protocol.

use std::fmt;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::Chunks;
use crate::backend::{
    Backend, CloseMode, ConnId, DeliveryMode, IoClass, ListenerId, Op, OpOutput, Submitted,
    TrySendError, expect_done, submit_on_poll,
};
use crate::tcp::TcpSocket;

/// An address to connect to or listen on: `n3:7000` in simulation, or `127.0.0.1:7000` on a real
/// machine. Simulated hosts also have UDP ports, such as `n3:53/udp`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Addr(pub String);

impl fmt::Display for Addr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<&str> for Addr {
    fn from(s: &str) -> Addr {
        Addr(s.to_string())
    }
}

/// The host's network.
#[derive(Clone)]
pub struct Net {
    pub(crate) backend: Arc<dyn Backend>,
}

impl Net {
    /// Listens on `addr`. Fails with `AddrInUse` if it already has a listener.
    pub async fn listen(&self, addr: &Addr) -> io::Result<Listener> {
        let listen = Op::Listen { addr: addr.clone() };
        let done = submit_on_poll(&self.backend, listen).await?;
        expect_done!(done, Number(id) => Listener { backend: self.backend.clone(), id })
    }

    /// Connects to `addr`. Fails with `TimedOut` after `within`, or with `ConnectionRefused` if the
    /// host is up but has no listener.
    pub async fn dial(
        &self,
        addr: &Addr,
        within: Duration,
        mode: DeliveryMode,
    ) -> io::Result<Conn> {
        let op = Op::Dial { addr: addr.clone(), within, style: mode };
        expect_conn(&self.backend, submit_on_poll(&self.backend, op).await?)
    }
}

pub(crate) fn expect_conn(backend: &Arc<dyn Backend>, done: OpOutput) -> io::Result<Conn> {
    expect_done!(done, Conn(id, peer) => Conn {
        peer,
        tx: Sender { backend: backend.clone(), id, closed: false },
        rx: Receiver { backend: backend.clone(), id },
    })
}

/// A listener for incoming connections. Dropping it stops listening.
pub struct Listener {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) id: ListenerId,
}

impl Listener {
    /// Waits for the next incoming connection.
    pub async fn accept(&self) -> io::Result<Conn> {
        let op = Op::Accept { listener: self.id };
        expect_conn(&self.backend, submit_on_poll(&self.backend, op).await?)
    }

    /// Stops listening immediately, even while an `accept` is pending.
    pub fn close(&self) {
        self.backend.close_listener(self.id);
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.backend.close_listener(self.id);
    }
}

/// A connection, which can be split into a sending and a receiving half.
pub struct Conn {
    peer: String,
    tx: Sender,
    rx: Receiver,
}

impl Conn {
    /// The name of the peer.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    /// Returns a handle for socket-level control.
    pub fn tcp_socket(&self) -> TcpSocket {
        TcpSocket { backend: self.tx.backend.clone(), id: self.tx.id }
    }

    /// Splits the connection into its sending and receiving halves.
    pub fn split(self) -> (Sender, Receiver) {
        (self.tx, self.rx)
    }
}

/// The sending half of a connection. Dropping it half-closes the connection. Messages that were
/// already sent still arrive.
pub struct Sender {
    backend: Arc<dyn Backend>,
    id: ConnId,
    closed: bool,
}

impl Sender {
    /// Sends a message, waiting until it fits in the send window. Messages are sent in call order.
    #[inline]
    pub fn send(
        &mut self,
        class: IoClass,
        frame: Chunks,
    ) -> impl Future<Output = io::Result<()>> + Send + use<> {
        let ticket = self.backend.submit_send(self.id, class, frame);
        let pending = ticket.map(|ticket| Submitted::new(self.backend.clone(), ticket));
        async move {
            match pending {
                Some(send) => send.await.map(drop),
                None => Ok(()),
            }
        }
    }

    /// Sends a message if it fits in the send window now.
    #[inline]
    pub fn try_send(&mut self, class: IoClass, frame: Chunks) -> Result<(), TrySendError> {
        self.backend.try_send(self.id, class, frame)
    }

    /// Sets a send timeout, like `TCP_USER_TIMEOUT`. The connection fails with `TimedOut` if, for
    /// the duration `silence`, the peer acknowledges no sent data or has no buffer space for more.
    /// An idle connection never times out.
    ///
    /// Without a timeout, the operating system retransmits with backoff for about 15 minutes, so it
    /// is slow to notice that a partition has healed.
    pub fn give_up_after(&self, silence: Duration) {
        self.backend.give_up_after(self.id, silence);
    }

    /// Half-closes the connection. The peer's `recv` returns `None` after the messages sent so far.
    pub fn close(mut self) {
        self.closed = true;
        self.backend.close(self.id, CloseMode::Half);
    }

    /// Closes both directions immediately. The peer sees a reset.
    pub fn abort(mut self) {
        self.closed = true;
        self.backend.close(self.id, CloseMode::Abort);
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        if !self.closed {
            self.backend.close(self.id, CloseMode::Half);
        }
    }
}

/// The receiving half of a connection.
pub struct Receiver {
    backend: Arc<dyn Backend>,
    id: ConnId,
}

impl Receiver {
    /// Receives the next message. Returns `None` after a graceful close, and an error after a
    /// reset.
    #[inline]
    pub async fn recv(&mut self) -> io::Result<Option<Chunks>> {
        let done = Submitted::new(&*self.backend, self.backend.submit_recv(self.id)).await?;
        expect_done!(done, Frame(frame) => frame)
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.backend.close(self.id, CloseMode::Reader);
    }
}
