//! The host interface: all that a node may ask of its machine.
//!
//! A node is an async function of its [`Host`]. It has no other way to the world: time, randomness,
//! threads, files, connections and the record of what it did all pass through here. Two backends answer:
//! [`real`] on tokio and the operating system, and the simulated one in the crate `kernel`. The suite in
//! [`conformance`] is run against both, so the fake is tested against the truth.
//!
//! Every request is a [`backend::Op`] that is submitted, yields a ticket and is polled until it completes;
//! the typed handles in this crate are thin clothes over that. Handles belong to one boot of one host:
//! after a crash those of the old boot do nothing, also in `Drop`.
//!
//! Left out on purpose: anything that only one backend could offer.

/// The former name of [`backend`].
#[doc(hidden)]
pub mod arm {
    pub use crate::backend::Backend as Arm;
    pub use crate::backend::*;
}
pub mod backend;
mod calibration;
mod chunks;
mod clock;
pub mod conformance;
pub mod crc;
mod disk;
pub mod doc;
mod event;
#[doc(hidden)]
pub mod human;
mod lock;
mod members;
mod memory;
mod net;
mod plants;
mod problem;
pub mod real;
mod rng;
pub mod settings;
pub mod statistics;
pub mod text;
mod thread;
pub mod unit;

use std::any::Any;
use std::future::Future;
use std::sync::Arc;

pub use backend::{Class, OpenMode, Style, TrySendError};
pub use calibration::{Calibration, Job};
pub use chunks::Chunks;
pub use clock::{Alarm, Clock, Mono, Wall};
pub use disk::{Disk, File, is_full};
pub use event::{Event, Fact, Facts, Role, Weight};
pub use lock::Mutex;
pub use members::{Member, Members};
#[doc(hidden)]
pub use memory::Reservation as Claim;
pub use memory::{Memory, Reservation};
pub use net::{Addr, Conn, Listener, Net, Receiver, Sender};
pub use plants::{Plant, joined};
pub use rng::Rng;
pub use thread::{Task, Thread, Until, Work};

use backend::{Backend, Done, Op, OpFuture};

/// A machine as one boot of a node sees it. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    backend: Arc<dyn Backend>,
    /// What stands in front of every file's name.
    folder: Arc<str>,
}

impl Host {
    /// Wraps a backend; called by the backends themselves, once per boot.
    pub fn new(backend: Arc<dyn Backend>) -> Host {
        Host { backend, folder: "".into() }
    }

    /// The same machine for a part of a node that keeps its files apart: their names lie below `folder`,
    /// which ends in `/`. Everything else is shared.
    pub fn below(&self, folder: &str) -> Host {
        debug_assert!(folder.ends_with('/'));
        Host { backend: self.backend.clone(), folder: format!("{}{folder}", self.folder).into() }
    }

    /// The host's name, as peers dial it (`n3`).
    pub fn name(&self) -> &str {
        self.backend.name()
    }

    /// A named thread of this host. The same name is the same thread.
    pub fn thread(&self, name: &'static str) -> Thread {
        Thread { backend: self.backend.clone(), id: self.backend.thread(name) }
    }

    /// The host's network.
    pub fn net(&self) -> Net {
        Net { backend: self.backend.clone() }
    }

    /// The host's disk: one flat folder whose names may contain `/`.
    pub fn disk(&self) -> Disk {
        Disk { backend: self.backend.clone(), folder: self.folder.clone() }
    }

    /// The host's clocks.
    pub fn clock(&self) -> Clock {
        Clock { backend: self.backend.clone() }
    }

    /// The monotonic clock, as [`Clock::now`] reads it.
    #[inline]
    pub fn now(&self) -> Mono {
        self.backend.now()
    }

    /// The host's memory.
    pub fn memory(&self) -> Memory {
        Memory { backend: self.backend.clone() }
    }

    /// A stream of random numbers. Simulated: a pure function of (seed, stream, host, boot, key), so one
    /// more draw here shifts nothing elsewhere. Real: seeded from the operating system.
    pub fn rng(&self, stream: &'static str, key: u64) -> Rng {
        Rng::from_key(self.backend.draw_key(stream, key))
    }

    /// Records a fact. Simulated: fed to the checks, the digest and the trace; real: `tracing`.
    pub fn emit<E: Event>(&self, event: E) {
        self.backend.emit(&event);
    }

    /// Completes when a graceful stop was asked for; at once if it was asked for earlier.
    pub async fn stopping(&self) {
        let _ = self.op(Op::Stopping).await;
    }

    /// Leaves something in the machine's memory for the next boot, as a page cache is left; also while this
    /// boot ends. Real: nothing is kept, for the operating system does that.
    pub fn leave<T: Any + Send>(&self, remains: T) {
        self.backend.leave(Box::new(remains));
    }

    /// Takes what the last boot left, unless the machine has lost its power since.
    pub fn inherit<T: Any + Send>(&self) -> Option<T> {
        Some(*self.backend.inherit()?.downcast().ok()?)
    }

    /// Whether this defect is planted. Always false outside simulation.
    pub fn planted(&self, plant: Plant) -> bool {
        cfg!(madsim) && self.backend.planted(plant.0)
    }

    fn op(&self, op: Op) -> impl Future<Output = std::io::Result<Done>> + Send + use<> {
        OpFuture::new(self.backend.clone(), op)
    }
}
