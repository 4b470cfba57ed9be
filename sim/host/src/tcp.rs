//! Socket-level control of a connection, for code that presents it to a program as a TCP socket.
//! Nodes that exchange messages need at most [`TcpSetting::Keepalive`]. On the real backend,
//! nothing else here has an effect.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::{Backend, CloseMode, ConnId, OpFuture};
use crate::net::expect_conn;
use crate::simulated::nagle::Coalescing;
use crate::{Addr, Conn, Listener, Net};

/// The timing of keepalive probes. Source: tcp(7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keepalive {
    /// How long the connection is idle before the first probe (`TCP_KEEPIDLE`).
    pub idle: Duration,
    /// The time between unanswered probes (`TCP_KEEPINTVL`).
    pub interval: Duration,
    /// The number of unanswered probes that break the connection (`TCP_KEEPCNT`).
    pub probes: u32,
}

impl Keepalive {
    /// Creates the timing from its three socket options.
    pub fn new(idle: Duration, interval: Duration, probes: u32) -> Keepalive {
        Keepalive { idle, interval, probes }
    }
}

/// A change to the state that the kernel keeps for a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TcpSetting {
    /// Enables or disables keepalive probes.
    Keepalive(Option<Keepalive>),
    /// Sets or clears `TCP_USER_TIMEOUT`.
    UserTimeout(Option<Duration>),
    /// Whether the kernel delivers the queued data and a FIN if the process is killed, provided
    /// that no received data is unread. By default it sends a reset.
    GracefulOnKill(bool),
    /// The program has read all data that `recv` has returned so far.
    AllRead,
    /// The most bytes that the peer may send ahead of `recv`, if that is less than the link's window.
    ReceiveWindow(u64),
    /// When partial segments wait for more data.
    Coalescing(Coalescing),
    /// `TCP_QUICKACK`.
    QuickAck,
}

/// A handle to the socket of a connection. It does not keep the connection open.
#[derive(Clone)]
pub struct TcpSocket {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) id: ConnId,
}

impl TcpSocket {
    /// Applies a setting.
    pub fn set(&self, setting: TcpSetting) {
        self.backend.set_tcp(self.id, setting);
    }

    /// Resets the connection, even after its sending half has been closed.
    pub fn abort(&self) {
        self.backend.close(self.id, CloseMode::Abort);
    }

    /// The port from which the peer connected, if it named one.
    pub fn peer_port(&self) -> Option<u16> {
        self.backend.peer_port(self.id)
    }

    /// Returns how many of the `remaining` bytes of a write arrive together. Send each such burst
    /// as one message.
    pub fn next_burst_len(&self, remaining: usize) -> usize {
        self.backend.next_burst_len(self.id, remaining)
    }

    /// Whether [`Self::reset_at_write`] can return `true` now.
    pub fn may_reset_at_write(&self) -> bool {
        self.backend.may_reset_at_write(self.id)
    }

    /// Lets a fault reset the connection just before a write, and returns whether one did.
    pub fn reset_at_write(&self) -> bool {
        self.backend.reset_at_write(self.id)
    }

    /// Waits until the connection is reset or times out, and returns the error. Unlike `recv`, this
    /// also works after the peer's FIN.
    pub async fn failure(&self) -> io::Error {
        let ticket = self.backend.submit_wait_for_failure(self.id);
        if let Some(ticket) = ticket
            && let Err(error) = OpFuture::from_ticket(self.backend.clone(), ticket).await
        {
            return error;
        }
        std::future::pending().await
    }
}

impl Net {
    /// Like [`Net::dial`] for a stream, from `source_port`.
    pub async fn dial_from(
        &self,
        source_port: u16,
        addr: &Addr,
        timeout: Duration,
    ) -> io::Result<Conn> {
        let ticket = self.backend.submit_dial_from(source_port, addr, timeout);
        expect_conn(&self.backend, OpFuture::from_ticket(self.backend.clone(), ticket).await?)
    }
}

impl Listener {
    /// Ignores SYNs once `total` connections have been established since the listener was created.
    /// Raise the limit as the accept queue drains.
    pub fn limit_connections(&self, total: u64) {
        self.backend.limit_connections(self.id, total);
    }
}
