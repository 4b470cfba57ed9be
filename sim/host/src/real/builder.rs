//! What a machine is before it starts: its name, its folder, and the bounds of its network, which are the
//! operator's and not the node's. Who measures a node may listen to its events, and give it a slower disk.
//!
//! Left out: bounds on files and memory, which the operating system has.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use super::Machine;
use crate::{Addr, Event};

/// Bounds of one machine's network.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The longest frame that is sent.
    pub(super) max_frame: u64,
    /// The longest that is received.
    pub(super) max_received: u64,
    pub(super) frame_within: Duration,
    pub(super) window: u64,
    pub(super) connections: usize,
}

/// What those who connect to one listener may cost.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// How many connections it keeps.
    pub connections: usize,
    /// The longest frame that it receives, bytes.
    pub frame: u64,
    /// Bytes of frames that are not whole yet, over all its connections; a connection that holds at most
    /// 64 KiB of one is left alone. Those who have sent no whole frame may hold a quarter of it, and at
    /// least one frame. Frames of more than 4 MiB are not among them: they take turns, so that half as much
    /// again, and at least one frame, is held by them and the node until it asks for the next.
    pub unfinished: u64,
    /// Bytes that one connection queues before `send` waits. One frame always fits; each counts 256
    /// bytes more than it has.
    pub window: u64,
}

/// Describes a machine before it starts.
#[derive(Clone, Debug)]
pub struct Builder {
    pub(super) name: String,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) limits: Limits,
    pub(super) bounds: Vec<(Addr, Bounds)>,
    pub(super) hears: Option<fn(&dyn Event)>,
    pub(super) sync_adds: Duration,
}

impl Builder {
    /// The longest frame that is sent or received; default 64 MiB. A longer one is refused by its
    /// length alone, and the connection that announced it is broken.
    ///
    /// # Panics
    /// If the length does not fit the 31 bits in front of a frame.
    pub fn max_frame(mut self, bytes: u64) -> Builder {
        assert!(i32::try_from(bytes).is_ok(), "a frame's length has 31 bits");
        (self.limits.max_frame, self.limits.max_received) = (bytes, bytes);
        self
    }

    /// How long a reader waits for the rest of a frame whose first byte has come; default 30 s. Then
    /// the connection is broken.
    pub fn frame_within(mut self, time: Duration) -> Builder {
        self.limits.frame_within = time;
        self
    }

    /// Narrower bounds for the connections that come in at one address.
    pub fn bounds(mut self, addr: &Addr, bounds: Bounds) -> Builder {
        self.bounds.push((addr.clone(), bounds));
        self
    }

    /// How many bytes a connection queues before `send` waits; default 4 MiB. One frame always
    /// fits.
    pub fn window(mut self, bytes: u64) -> Builder {
        self.limits.window = bytes;
        self
    }

    /// How many connections each listener keeps at a time, and how many the machine dials; default
    /// 1024, and at most a quarter of the descriptors that the process may have. When a listener
    /// has so many, the oldest that has sent no whole frame yet gives way to a newcomer; if there
    /// is none, the newcomer is closed.
    pub fn max_connections(mut self, count: usize) -> Builder {
        self.limits.connections = count;
        self
    }

    /// Each event that is recorded on the machine is shown to this function, on the thread that records it.
    pub fn hears(mut self, listener: fn(&dyn Event)) -> Builder {
        self.hears = Some(listener);
        self
    }

    /// Each sync holds its thread so much longer than the device does.
    pub fn slower_syncs(mut self, by: Duration) -> Builder {
        self.sync_adds = by;
        self
    }

    /// Boots the machine; its folder is created if missing and belongs to it alone until it ends.
    ///
    /// # Errors
    /// Those of the operating system, with the folder's path; `ResourceBusy` if another machine has
    /// the folder.
    pub fn start(self) -> io::Result<Machine> {
        Machine::boot(self)
    }
}
