//! Memory reservations on the real backend. They are only counted, so that a node can read back the
//! usage that it declared. There is no limit and no garbage collector. Actual allocations are left
//! to the allocator and the operating system, and are not counted here.

use std::collections::HashMap;
use std::io;

use crate::backend::MemoryOp;

/// The sizes of the current reservations, by id.
#[derive(Default)]
pub(super) struct MemoryReservations {
    total_bytes: u64,
    last_id: u64,
    bytes_by_id: HashMap<u64, u64>,
}

impl MemoryReservations {
    /// Handles a [`MemoryOp`].
    pub(super) fn handle_op(&mut self, op: MemoryOp) -> io::Result<u64> {
        let (claim, bytes) = match op {
            MemoryOp::Claim { bytes, .. } => {
                self.last_id += 1;
                (self.last_id, bytes)
            }
            MemoryOp::Resize { claim, bytes } => (claim, bytes),
            MemoryOp::Release { claim } => {
                self.total_bytes -= self.bytes_by_id.remove(&claim).unwrap_or_default();
                return Ok(0);
            }
            MemoryOp::Allocate { .. } => return Ok(0),
            MemoryOp::Used => return Ok(self.total_bytes),
        };
        self.total_bytes += bytes;
        self.total_bytes -= self.bytes_by_id.insert(claim, bytes).unwrap_or_default();
        Ok(claim)
    }
}
