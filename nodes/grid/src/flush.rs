//! The part of the Raft log that is in memory. The log's storage keeps what was written last in a buffer
//! besides its own log file; a full buffer is sorted, compressed, written out and synced by a thread of
//! its own. That says nothing about durability; it is one more who writes to the device.
//!
//! Left out: writers that stall because several buffers are full, and merging what was written out.
//! Source: RocksDB's memtables as Apache Ignite 3 sets them: 64 MiB, LZ4.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use host::unit::Ratio;
use host::{Class, Host, OpenMode, Work};

use crate::Config;
use crate::PAGE;
use crate::event::GridEvent;
use crate::shelf::zeroes;

const FLUSH: Class = Class("log_flush");

/// The buffer of a node's partitions.
pub(crate) struct LogBuffer {
    host: Host,
    limit: u64,
    compressed: Ratio,
    bytes: AtomicU64,
    flushed: AtomicU64,
}

impl LogBuffer {
    pub(crate) fn new(host: &Host, config: &Config) -> Arc<LogBuffer> {
        let limit = config.log_buffer.0;
        let compressed = config.log_compressed;
        let bytes = AtomicU64::new(0);
        let flushed = AtomicU64::new(0);
        Arc::new(LogBuffer { host: host.clone(), limit, compressed, bytes, flushed })
    }

    /// So many bytes came to the log.
    pub(crate) fn grew(self: &Arc<Self>, bytes: u64) {
        let held = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if held < self.limit {
            return;
        }
        self.bytes.store(0, Ordering::Relaxed);
        let own = self.clone();
        let thread = self.host.thread("log_flush");
        let sorting = thread.clone();
        drop(thread.spawn("grid_log_flush", async move {
            sorting.run(Work { kind: "log_flush", bytes: held }, || ()).await;
            // Nothing rests on what is written here.
            if own.write(held).await.is_ok() {
                own.host.emit(GridEvent::LogFlushed { bytes: held });
            }
        }));
    }

    async fn write(&self, held: u64) -> io::Result<()> {
        let number = self.flushed.fetch_add(1, Ordering::Relaxed);
        let disk = self.host.disk();
        let file = disk.open(&format!("sorted/{number:06}"), OpenMode::Fresh).await?;
        let pages = (held * u64::from(self.compressed.0) / 1_000_000).div_ceil(PAGE);
        for from in (0..pages).step_by(64) {
            file.append(FLUSH, zeroes((pages - from).min(64) as usize)).await?;
        }
        file.sync(FLUSH).await
    }
}
