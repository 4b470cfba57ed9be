//! The Raft log's in-memory buffer (memtable). The log storage keeps recent writes in a buffer as
//! well as in its log file. A dedicated thread sorts, compresses, writes and fsyncs a full buffer.
//! This does not affect durability, but it competes for the device.
//!
//! Not modelled: write stalls when several buffers are full, the fsync of the log file before a
//! flush, and compaction of flushed files. The defaults (64 MiB, LZ4) are those that Apache Ignite
//! 3's `DefaultLogStorageFactory` sets first. Except on Windows it then overrides them with
//! RocksDB's `optimizeLevelStyleCompaction`, which flushes 256 MiB at a time, uncompressed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use host::unit::Ratio;
use host::{Host, IoClass, OpenMode, Work};

use crate::Config;
use crate::PAGE_BYTES;
use crate::event::GridEvent;
use crate::page_contents::zero_pages;

const FLUSH_IO_CLASS: IoClass = IoClass("log_flush");

/// The log buffer shared by a node's partitions.
pub(crate) struct SharedLogBuffer {
    host: Host,
    flush_threshold_bytes: u64,
    compression_ratio: Ratio,
    buffered_bytes: AtomicU64,
    flush_count: AtomicU64,
}

impl SharedLogBuffer {
    pub(crate) fn new(host: &Host, config: &Config) -> Arc<SharedLogBuffer> {
        Arc::new(SharedLogBuffer {
            host: host.clone(),
            flush_threshold_bytes: config.log_buffer.0,
            compression_ratio: config.log_compressed,
            buffered_bytes: AtomicU64::new(0),
            flush_count: AtomicU64::new(0),
        })
    }

    /// Accounts for `bytes` appended to the log, and starts a flush if the buffer is full.
    pub(crate) fn record_append(self: &Arc<Self>, bytes: u64) {
        let buffered = self.buffered_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if buffered < self.flush_threshold_bytes {
            return;
        }
        self.buffered_bytes.store(0, Ordering::Relaxed);
        let this = self.clone();
        let thread = self.host.thread("log_flush");
        let sorting = thread.clone();
        drop(thread.spawn("grid_log_flush", async move {
            sorting.run_job(Work { kind: "log_flush", bytes: buffered }, || ()).await;
            // Errors are ignored because nothing depends on this file.
            if this.write_sorted_file(buffered).await.is_ok() {
                this.host.emit(GridEvent::LogFlushed { bytes: buffered });
            }
        }));
    }

    async fn write_sorted_file(&self, buffered: u64) -> io::Result<()> {
        let number = self.flush_count.fetch_add(1, Ordering::Relaxed);
        let disk = self.host.disk();
        let file = disk.open(&format!("sorted/{number:06}"), OpenMode::Fresh).await?;
        let pages =
            (buffered * u64::from(self.compression_ratio.0) / 1_000_000).div_ceil(PAGE_BYTES);
        for from in (0..pages).step_by(64) {
            file.append(FLUSH_IO_CLASS, zero_pages((pages - from).min(64) as usize)).await?;
        }
        file.sync(FLUSH_IO_CLASS).await
    }
}
