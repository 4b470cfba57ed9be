//! The Raft log's in-memory buffer (memtable). The log storage keeps recent writes in a buffer as
//! well as in its log file. A dedicated thread sorts, compresses, writes and fsyncs a full buffer.
//! This does not affect durability, but it competes for the device.
//!
//! Not modelled: write stalls when several buffers are full, and compaction of flushed files.
//! Source: RocksDB's memtables as configured by Apache Ignite 3 (64 MiB, LZ4).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use host::unit::Ratio;
use host::{Class, Host, OpenMode, Work};

use crate::Config;
use crate::PAGE;
use crate::event::GridEvent;
use crate::page_contents::zeroes;

const FLUSH: Class = Class("log_flush");

/// The log buffer shared by a node's partitions.
pub(crate) struct LogBuffer {
    host: Host,
    limit: u64,
    compressed: Ratio,
    bytes: AtomicU64,
    flush_count: AtomicU64,
}

impl LogBuffer {
    pub(crate) fn new(host: &Host, config: &Config) -> Arc<LogBuffer> {
        let limit = config.log_buffer.0;
        let compressed = config.log_compressed;
        let bytes = AtomicU64::new(0);
        let flushed = AtomicU64::new(0);
        Arc::new(LogBuffer { host: host.clone(), limit, compressed, bytes, flush_count: flushed })
    }

    /// Accounts for `bytes` appended to the log, and starts a flush if the buffer is full.
    pub(crate) fn record_append(self: &Arc<Self>, bytes: u64) {
        let buffered = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if buffered < self.limit {
            return;
        }
        self.bytes.store(0, Ordering::Relaxed);
        let this = self.clone();
        let thread = self.host.thread("log_flush");
        let sorting = thread.clone();
        drop(thread.spawn("grid_log_flush", async move {
            sorting.run(Work { kind: "log_flush", bytes: buffered }, || ()).await;
            // Errors are ignored because nothing depends on this file.
            if this.write(buffered).await.is_ok() {
                this.host.emit(GridEvent::LogFlushed { bytes: buffered });
            }
        }));
    }

    async fn write(&self, buffered: u64) -> io::Result<()> {
        let number = self.flush_count.fetch_add(1, Ordering::Relaxed);
        let disk = self.host.disk();
        let file = disk.open(&format!("sorted/{number:06}"), OpenMode::Fresh).await?;
        let pages = (buffered * u64::from(self.compressed.0) / 1_000_000).div_ceil(PAGE);
        for from in (0..pages).step_by(64) {
            file.append(FLUSH, zeroes((pages - from).min(64) as usize)).await?;
        }
        file.sync(FLUSH).await
    }
}
