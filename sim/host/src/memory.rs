//! Memory accounting. A node declares its large memory uses: a reservation for long-lived data, or
//! an allocation for data that becomes garbage right after use. The host's profile determines their
//! cost. With a garbage collector, released memory stays in use until the next collection, which
//! pauses all threads.
//!
//! Sizes are those that the modelled runtime would allocate. This module allocates nothing itself,
//! and does not count memory that a node has not declared. The real backend counts reservations but
//! never rejects one, because the operating system and the allocator enforce the limits there.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::backend::{Backend, MemoryOp, Op, ReservationId, submit_on_poll};

/// A host's memory accounting. Cheap to clone.
#[derive(Clone)]
pub struct Memory {
    pub(crate) backend: Arc<dyn Backend>,
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Memory")
    }
}

impl Memory {
    /// Reserves `bytes` bytes for one live object. `what` is a human-readable label.
    ///
    /// # Errors
    /// `OutOfMemory` if the size exceeds the limit for one object, or the available memory.
    pub fn reserve(&self, what: &'static str, bytes: u64) -> io::Result<Reservation> {
        let id = self.backend.memory(MemoryOp::Claim { what, bytes })?;
        Ok(Reservation { backend: self.backend.clone(), id, bytes })
    }

    /// Accounts for a short-lived object of `bytes` bytes, which immediately becomes garbage.
    ///
    /// # Errors
    /// The same as for [`Memory::reserve`].
    pub fn allocate_transient(&self, what: &'static str, bytes: u64) -> io::Result<()> {
        self.backend.memory(MemoryOp::Allocate { what, bytes }).map(drop)
    }

    /// Returns the process's memory usage in bytes: reservations plus uncollected garbage. In
    /// simulation, this includes the runtime's overhead.
    pub fn used(&self) -> u64 {
        self.backend.memory(MemoryOp::Used).unwrap_or(0)
    }

    /// Returns a buffer with the same contents as `bytes`. All simulated hosts share one real
    /// machine's memory, so equal buffers, such as a value that each host decodes, are stored only
    /// once. Nodes cannot observe the difference.
    pub fn intern_bytes(&self, bytes: Bytes) -> Bytes {
        self.backend.share(bytes)
    }

    /// Runs a full, compacting garbage collection, which pauses all threads of the host. Does
    /// nothing if the host has no garbage collector.
    pub async fn collect(&self) {
        let _ = submit_on_poll(&self.backend, Op::Collect).await;
    }
}

/// Memory that is reserved for a live object or a group of objects. Dropping it releases the
/// memory.
pub struct Reservation {
    backend: Arc<dyn Backend>,
    id: ReservationId,
    bytes: u64,
}

impl Reservation {
    /// Resizes the reservation to `bytes`. Growth counts as one additional object, and shrinking
    /// releases the difference.
    ///
    /// # Errors
    /// The same as for [`Memory::reserve`], applied to the added bytes. On error, the reservation
    /// is unchanged.
    pub fn resize(&mut self, bytes: u64) -> io::Result<()> {
        if bytes != self.bytes {
            self.backend.memory(MemoryOp::Resize { claim: self.id, bytes })?;
            self.bytes = bytes;
        }
        Ok(())
    }

    /// The reservation's size in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let _ = self.backend.memory(MemoryOp::Release { claim: self.id });
    }
}
