//! The configuration of a real machine: its name, data directory and network limits. The operator
//! sets the limits, not the node. For benchmarking, a caller can also subscribe to events and slow
//! down fsync.
//!
//! Limits on files and memory are left to the operating system.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use super::Machine;
use crate::{Addr, Event};

/// The network limits of a machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct NetLimits {
    /// The maximum length of a sent frame, in bytes.
    pub(super) max_sent_frame_len: u64,
    /// The maximum length of a received frame, in bytes.
    pub(super) max_received_frame_len: u64,
    pub(super) frame_timeout: Duration,
    pub(super) send_window_bytes: u64,
    pub(super) max_connections: usize,
}

/// Resource limits for the incoming connections of one listener.
#[derive(Clone, Copy, Debug)]
pub struct ListenerLimits {
    /// The maximum number of open connections.
    pub connections: usize,
    /// The maximum length of a received frame, in bytes.
    pub frame: u64,
    /// The maximum bytes of partially received frames, summed over all connections. A connection
    /// that buffers at most 64 KiB is exempt. Connections that have not yet sent a complete frame
    /// share a quarter of this limit, or one frame if that is more.
    ///
    /// Frames over 4 MiB are counted separately. They queue for an additional budget of half this
    /// limit, or one frame if that is more. Such a frame uses that budget until the node requests
    /// the connection's next frame.
    pub unfinished: u64,
    /// The number of bytes that a connection queues before `send` waits. One frame always fits.
    /// Each frame counts as its length plus 256 bytes.
    pub window: u64,
}

/// Configures and starts a [`Machine`].
#[derive(Clone, Debug)]
pub struct MachineBuilder {
    pub(super) name: String,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) limits: NetLimits,
    pub(super) listener_limits: Vec<(Addr, ListenerLimits)>,
    pub(super) event_listener: Option<fn(&dyn Event)>,
    pub(super) fsync_delay: Duration,
}

impl MachineBuilder {
    /// Sets the maximum length of a sent or received frame. The default is 64 MiB. A longer frame
    /// is rejected based on its length prefix, and the connection that it arrived on is reset.
    ///
    /// # Panics
    /// If `bytes` does not fit in the 31 bits of the length prefix.
    pub fn max_frame(mut self, bytes: u64) -> MachineBuilder {
        assert!(i32::try_from(bytes).is_ok(), "the maximum frame length must fit in 31 bits");
        (self.limits.max_sent_frame_len, self.limits.max_received_frame_len) = (bytes, bytes);
        self
    }

    /// Sets how long a reader waits for the rest of a frame after its first byte, before it resets
    /// the connection. The default is 30 s.
    pub fn frame_timeout(mut self, time: Duration) -> MachineBuilder {
        self.limits.frame_timeout = time;
        self
    }

    /// Sets stricter limits for incoming connections on `addr`.
    pub fn listener_limits(mut self, addr: &Addr, bounds: ListenerLimits) -> MachineBuilder {
        self.listener_limits.push((addr.clone(), bounds));
        self
    }

    /// Sets the number of bytes that a connection queues before `send` waits. The default is 4 MiB.
    /// One frame always fits.
    pub fn window(mut self, bytes: u64) -> MachineBuilder {
        self.limits.send_window_bytes = bytes;
        self
    }

    /// Sets the maximum number of connections per listener, and separately of outgoing connections.
    /// The default is 1024. The limit is capped at a quarter of the process's file descriptor
    /// limit.
    ///
    /// When a listener is full, a new connection evicts the oldest one that has not yet sent a
    /// complete frame. If there is none, the new connection is closed.
    pub fn max_connections(mut self, count: usize) -> MachineBuilder {
        self.limits.max_connections = count;
        self
    }

    /// Calls `listener` for every event, on the thread that emits it.
    pub fn on_event(mut self, listener: fn(&dyn Event)) -> MachineBuilder {
        self.event_listener = Some(listener);
        self
    }

    /// Adds the delay `by` to every fsync. The delay blocks the thread that performs the fsync.
    pub fn fsync_delay(mut self, by: Duration) -> MachineBuilder {
        self.fsync_delay = by;
        self
    }

    /// Boots the machine. Creates its data directory if necessary, and locks it until shutdown.
    ///
    /// # Errors
    /// Any operating system error, with the directory's path. `ResourceBusy` if another machine has
    /// locked the directory.
    pub fn start(self) -> io::Result<Machine> {
        Machine::boot(self)
    }
}
