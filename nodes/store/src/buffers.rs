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

use crate::config::{self, Own};

/// A node's buffers. Clones share them.
#[derive(Clone)]
pub(crate) struct Buffers(Arc<Inner>);

struct Inner {
    memory: Memory,
    fresh: bool,
    /// Bytes of memory per byte of text: 2 for UTF-16, otherwise 1.
    width: u64,
    /// The size of the pooled buffer.
    largest: AtomicU64,
    pool: Mutex<Option<Reservation>>,
}

impl Buffers {
    /// Creates pooled or fresh buffers, depending on the settings.
    pub(crate) fn new(host: &Host, settings: &Own) -> Buffers {
        let largest = AtomicU64::new(0);
        let pool = Mutex::new(None);
        let memory = host.memory();
        let fresh = settings.buffers == config::Buffers::Fresh;
        let width = if settings.strings == config::Strings::Utf16 { 2 } else { 1 };
        Buffers(Arc::new(Inner { memory, fresh, width, largest, pool }))
    }

    /// Accounts for a temporary string that holds a value of `bytes` bytes.
    pub(crate) fn allocate_text(&self, what: &'static str, bytes: u64) -> io::Result<()> {
        self.allocate(what, bytes.saturating_mul(self.0.width))
    }

    /// Reserves memory for a value loaded as a string, until the reservation is dropped.
    pub(crate) fn reserve_text(&self, what: &'static str, bytes: u64) -> io::Result<Reservation> {
        self.0.memory.claim(what, bytes.saturating_mul(self.0.width))
    }

    /// Whether each use allocates a new buffer.
    pub(crate) fn are_fresh(&self) -> bool {
        self.0.fresh
    }

    /// Accounts for a temporary buffer of `bytes` bytes: allocates it, or grows the pooled buffer
    /// if needed.
    pub(crate) fn allocate(&self, what: &'static str, bytes: u64) -> io::Result<()> {
        let inner = &*self.0;
        if inner.fresh {
            return inner.memory.allocate(what, bytes);
        }
        if bytes <= inner.largest.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut pool = inner.pool.lock();
        match &mut *pool {
            Some(reservation) => reservation.set(bytes)?,
            none => *none = Some(inner.memory.claim("buffer", bytes)?),
        }
        inner.largest.store(bytes, Ordering::Relaxed);
        Ok(())
    }
}
