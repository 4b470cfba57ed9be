//! Connections that carry frames. A frame is a rope with a length in front; the receiver bounds that length
//! before it allocates. Each frame has a class word chosen by the node (`vote`, `append`), so that a fault
//! can select traffic without knowing the protocol.

use std::fmt;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::Chunks;
use crate::backend::{
    Backend, Class, Close, ConnId, Done, ListenerId, Op, OpFuture, Style, TrySendError, answered,
    ask,
};

/// Where to dial or listen: `n3:7000` in simulation, `127.0.0.1:7000` in reality. Simulated machines have
/// ports for datagrams besides, `n3:53/udp`.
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
    /// Listens; `AddrInUse` if somebody does already.
    pub async fn listen(&self, addr: &Addr) -> io::Result<Listener> {
        let listen = Op::Listen { addr: addr.clone() };
        let done = ask(&self.backend, listen).await?;
        answered!(done, Number(id) => Listener { backend: self.backend.clone(), id })
    }

    /// Dials. `TimedOut` after `within`, `ConnectionRefused` if the host lives and nobody listens.
    pub async fn dial(&self, addr: &Addr, within: Duration, style: Style) -> io::Result<Conn> {
        let op = Op::Dial { addr: addr.clone(), within, style };
        conn(&self.backend, ask(&self.backend, op).await?)
    }
}

fn conn(backend: &Arc<dyn Backend>, done: Done) -> io::Result<Conn> {
    answered!(done, Conn(id, peer) => Conn {
        peer,
        tx: Sender { backend: backend.clone(), id, closed: false },
        rx: Receiver { backend: backend.clone(), id },
    })
}

/// A place where connections arrive. Dropping it stops listening.
pub struct Listener {
    backend: Arc<dyn Backend>,
    id: ListenerId,
}

impl Listener {
    /// The next connection.
    pub async fn accept(&self) -> io::Result<Conn> {
        let op = Op::Accept { listener: self.id };
        conn(&self.backend, ask(&self.backend, op).await?)
    }

    /// Stops listening at once, also while somebody waits for a connection.
    pub fn close(&self) {
        self.backend.close_listener(self.id);
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.backend.close_listener(self.id);
    }
}

/// A connection: two ends that can be split.
pub struct Conn {
    peer: String,
    tx: Sender,
    rx: Receiver,
}

impl Conn {
    /// The name of the other end.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    /// The sending and the receiving end.
    pub fn split(self) -> (Sender, Receiver) {
        (self.tx, self.rx)
    }
}

/// The sending end. Dropping it half-closes: what was sent before still arrives.
pub struct Sender {
    backend: Arc<dyn Backend>,
    id: ConnId,
    closed: bool,
}

impl Sender {
    /// Sends a frame once the window has room for it. Frames are sent in the order of the calls.
    #[inline]
    pub fn send(
        &mut self,
        class: Class,
        frame: Chunks,
    ) -> impl Future<Output = io::Result<()>> + Send + use<> {
        let op = OpFuture::started(self.backend.clone(), Op::Send { conn: self.id, class, frame });
        async move { op.await.map(drop) }
    }

    /// Sends a frame if the window has room for it now.
    #[inline]
    pub fn try_send(&mut self, class: Class, frame: Chunks) -> Result<(), TrySendError> {
        self.backend.try_send(self.id, class, frame)
    }

    /// Has the connection break, with `TimedOut`, once the other machine has for so long confirmed nothing of
    /// what was sent, or had no room for more. Otherwise the operating system tries again for a quarter of an
    /// hour, ever less often, and a cut that heals is noticed late. Where nothing is sent nothing breaks.
    pub fn give_up_after(&self, silence: Duration) {
        self.backend.give_up_after(self.id, silence);
    }

    /// Half-close: the peer's `recv` ends after the frames sent so far.
    pub fn close(mut self) {
        self.closed = true;
        self.backend.close(self.id, Close::Half);
    }

    /// Breaks the connection in both directions; the peer sees a reset.
    pub fn abort(mut self) {
        self.closed = true;
        self.backend.close(self.id, Close::Abort);
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        if !self.closed {
            self.backend.close(self.id, Close::Half);
        }
    }
}

/// The receiving end.
pub struct Receiver {
    backend: Arc<dyn Backend>,
    id: ConnId,
}

impl Receiver {
    /// The next frame; `None` after an orderly close, an error after a reset.
    pub async fn recv(&mut self) -> io::Result<Option<Chunks>> {
        let done = ask(&self.backend, Op::Recv { conn: self.id }).await?;
        answered!(done, Frame(frame) => frame)
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.backend.close(self.id, Close::Reader);
    }
}
