//! Models the memory that values use as they pass through a node. With `buffers = "pooled"`, one
//! buffer as large as the largest value so far is reused. With `fresh`, each step allocates: the
//! request body, the encoded command, one append message per peer, the decoded command and the
//! document for the table's pages on every node, and the reply. These allocations become garbage
//! immediately, which loads the garbage collector. In both modes, a snapshot of an on-disk table
//! loads all values. With UTF-16 strings, a value takes twice its size.
//!
//! An in-memory table is counted in addition, and an on-disk table is not. Not modelled: the memory
//! of the table's page cache, connections, sessions and the Raft log. Source: the report
//! `confman_insights`, insight 13.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use host::{Host, Memory, Mutex, Reservation};

use crate::config::{self, StoreSettings};

/// A node's buffers. Clones share them.
#[derive(Clone)]
pub(crate) struct BufferMemoryModel(Arc<BufferMemoryState>);

struct BufferMemoryState {
    host_memory: Memory,
    allocates_per_use: bool,
    /// Bytes of memory per byte of text: 2 for UTF-16, otherwise 1.
    bytes_per_text_byte: u64,
    /// The size of the pooled buffer.
    pooled_buffer_bytes: AtomicU64,
    pooled_reservation: Mutex<Option<Reservation>>,
}

impl BufferMemoryModel {
    /// Creates pooled or fresh buffers, depending on the settings.
    pub(crate) fn new(host: &Host, settings: &StoreSettings) -> BufferMemoryModel {
        let bytes_per_text_byte =
            if settings.strings == config::StringEncoding::Utf16 { 2 } else { 1 };
        BufferMemoryModel(Arc::new(BufferMemoryState {
            host_memory: host.memory(),
            allocates_per_use: settings.buffers == config::BufferAllocation::Fresh,
            bytes_per_text_byte,
            pooled_buffer_bytes: AtomicU64::new(0),
            pooled_reservation: Mutex::new(None),
        }))
    }

    /// Accounts for a temporary string that holds a value of `bytes` bytes.
    pub(crate) fn account_temp_string(&self, what: &'static str, bytes: u64) -> io::Result<()> {
        self.account_temp_buffer(what, bytes.saturating_mul(self.0.bytes_per_text_byte))
    }

    /// Reserves memory for a value loaded as a string, until the reservation is dropped.
    pub(crate) fn reserve_string(&self, what: &'static str, bytes: u64) -> io::Result<Reservation> {
        self.0.host_memory.reserve(what, bytes.saturating_mul(self.0.bytes_per_text_byte))
    }

    /// Whether each use allocates a new buffer.
    pub(crate) fn allocates_per_use(&self) -> bool {
        self.0.allocates_per_use
    }

    /// Accounts for a temporary buffer of `bytes` bytes: allocates it, or grows the pooled buffer
    /// if needed.
    pub(crate) fn account_temp_buffer(&self, what: &'static str, bytes: u64) -> io::Result<()> {
        let inner = &*self.0;
        if inner.allocates_per_use {
            return inner.host_memory.allocate_transient(what, bytes);
        }
        if bytes <= inner.pooled_buffer_bytes.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut pool = inner.pooled_reservation.lock();
        match &mut *pool {
            Some(reservation) => reservation.resize(bytes)?,
            none => *none = Some(inner.host_memory.reserve("buffer", bytes)?),
        }
        inner.pooled_buffer_bytes.store(bytes, Ordering::Relaxed);
        Ok(())
    }
}
