//! The real-time full-text index that some brokers build from produced records. A topic's documents
//! are buffered until there are 1,000 or a second has passed, then added under the index lock and
//! fsynced. If the lock is busy, the indexer makes three attempts and then drops the batch. Backing
//! off for a busy log is also limited to three times. The lock is an exclusive OS file lock,
//! independent of the log's locks. Only brokers that use the same directory (`shared`) contend for
//! it.
//!
//! The load on the host is real: CPU work per document on the `index` thread, bytes written to
//! segments, and one fsync per batch, on the log's device or a separate one.
//!
//! Not modelled: searching, segment merges, and the contents of the posting lists (a segment only
//! has their size).
//!
//! Source: the brokers in the report `chronik_backpressure`, and Tantivy's index writer, which they
//! use.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, Disk, File, Host, IoClass, Mono, Mutex, OpenMode, Thread, Work};
use tokio::sync::Notify;

use crate::config::{BrokerSettings, FullTextIndexMode, IndexDevice, IndexPriority};
use crate::event::BrokerEvent;

/// The I/O class of index writes.
const INDEX_IO_CLASS: IoClass = IoClass("index");
/// The number of a topic's documents that fill a batch.
const DOCUMENTS_PER_BATCH: u64 = 1_000;
/// The maximum time that a document waits for its batch to fill.
const MAX_BATCH_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of attempts per batch.
const MAX_ATTEMPTS_PER_BATCH: u32 = 3;
/// The backoff when the index lock is busy.
const LOCK_BACKOFF: Duration = Duration::from_millis(50);
/// The backoff when the log is busy.
const BUSY_LOG_BACKOFF: Duration = Duration::from_millis(100);
/// The index size as a percentage of the documents' size.
const INDEX_SIZE_PERCENT: u64 = 30;

/// A topic's documents that are waiting to be indexed.
struct PendingDocuments {
    waiting_since: Mono,
    record_count: u64,
    total_bytes: u64,
}

type PendingByTopic = BTreeMap<Arc<str>, PendingDocuments>;

/// Returns the length and capacity of the log's group commit queue. The indexer backs off when it
/// is more than half full.
pub(crate) type LogQueueFillFn = Arc<dyn Fn() -> (u64, u64) + Send + Sync>;

struct IndexerShared {
    host: Host,
    disk: Disk,
    thread: Thread,
    /// The directory for index segments.
    segment_dir: &'static str,
    /// The directory for lock files.
    lock_dir: &'static str,
    log_queue_fill_fn: Option<LogQueueFillFn>,
    pending_by_topic: Mutex<PendingByTopic>,
    /// Notified when a topic gets its first pending documents or fills a batch.
    documents_notify: Notify,
}

/// A broker's indexer, or `None` if indexing is off. Cheap to clone.
#[derive(Clone)]
pub(crate) struct FullTextIndexer(Option<Arc<IndexerShared>>);

/// A batch that is ready to index: topic, record count and bytes.
type ReadyIndexBatch = (Arc<str>, u64, u64);

impl FullTextIndexer {
    /// Creates the indexer and, if indexing is enabled, spawns its task.
    pub(crate) fn start(
        host: &Host,
        settings: &BrokerSettings,
        pressure: LogQueueFillFn,
    ) -> FullTextIndexer {
        if settings.indexer == FullTextIndexMode::Off {
            return FullTextIndexer(None);
        }
        let segment_dir =
            if settings.indexer_device == IndexDevice::Own { "volumes/index" } else { "index" };
        let inner = Arc::new(IndexerShared {
            host: host.clone(),
            disk: host.disk(),
            thread: host.thread("index"),
            segment_dir,
            lock_dir: if settings.indexer == FullTextIndexMode::Shared {
                "common/index"
            } else {
                segment_dir
            },
            log_queue_fill_fn: (settings.indexer_priority == IndexPriority::Dynamic)
                .then_some(pressure),
            pending_by_topic: Mutex::default(),
            documents_notify: Notify::new(),
        });
        inner.thread.spawn("indexer", inner.clone().run());
        FullTextIndexer(Some(inner))
    }

    /// Queues `records` records of `topic` whose values total `bytes` bytes. Never blocks.
    pub(crate) fn queue_records(&self, topic: &Arc<str>, records: u64, bytes: u64) {
        let Some(inner) = &self.0 else { return };
        let mut topics = inner.pending_by_topic.lock();
        let now = inner.host.now();
        let new = || PendingDocuments { waiting_since: now, record_count: 0, total_bytes: 0 };
        let waiting = topics.entry(topic.clone()).or_insert_with(new);
        let first = waiting.record_count == 0;
        let was_partial = waiting.record_count < DOCUMENTS_PER_BATCH;
        waiting.record_count += records;
        waiting.total_bytes += bytes;
        if first || (was_partial && waiting.record_count >= DOCUMENTS_PER_BATCH) {
            inner.documents_notify.notify_one();
        }
    }
}

impl IndexerShared {
    /// Indexes batches as they become ready.
    async fn run(self: Arc<Self>) {
        let mut segments: BTreeMap<Arc<str>, File> = BTreeMap::new();
        loop {
            let now = self.host.now();
            let (batch, next) = self.take_ready_batch(now);
            if let Some((topic, records, bytes)) = batch {
                if self.index_batch(&mut segments, &topic, records, bytes).await.is_err() {
                    // Reopen the files for the next batch.
                    segments.remove(&topic);
                }
                continue;
            }
            let documents_added = self.documents_notify.notified();
            match next {
                Some(at) => {
                    self.host.clock().timeout(at.since(now), documents_added).await;
                }
                None => documents_added.await,
            }
        }
    }

    /// Takes a batch that is full or has waited long enough. If there is none, returns when the
    /// next one will be ready.
    fn take_ready_batch(&self, now: Mono) -> (Option<ReadyIndexBatch>, Option<Mono>) {
        let mut topics = self.pending_by_topic.lock();
        let ready = |w: &PendingDocuments| {
            w.record_count >= DOCUMENTS_PER_BATCH || now >= w.waiting_since + MAX_BATCH_WAIT
        };
        let Some(topic) = topics.iter().find(|(_, w)| ready(w)).map(|(t, _)| t.clone()) else {
            return (None, topics.values().map(|w| w.waiting_since + MAX_BATCH_WAIT).min());
        };
        let waiting = topics.get_mut(&topic).expect("the topic was just found in the map");
        let records = waiting.record_count.min(DOCUMENTS_PER_BATCH);
        let bytes = waiting.total_bytes * records / waiting.record_count;
        waiting.record_count -= records;
        waiting.total_bytes -= bytes;
        waiting.waiting_since = now;
        if waiting.record_count == 0 {
            topics.remove(&topic);
        }
        (Some((topic, records, bytes)), None)
    }

    /// Indexes a batch, or drops it if the lock is still busy after the last attempt.
    async fn index_batch(
        &self,
        segments: &mut BTreeMap<Arc<str>, File>,
        topic: &Arc<str>,
        records: u64,
        bytes: u64,
    ) -> io::Result<()> {
        let mut tries = 0;
        while self.is_log_busy() && tries < MAX_ATTEMPTS_PER_BATCH {
            tries += 1;
            self.host.clock().sleep(BUSY_LOG_BACKOFF).await;
        }
        let mut tries = 0;
        let lock = loop {
            match self.disk.open(&self.lock_path(topic), OpenMode::Locked).await {
                Ok(lock) => break lock,
                Err(why) if why.kind() == io::ErrorKind::ResourceBusy => {
                    self.host.emit(BrokerEvent::IndexLockBusy { topic: topic.clone() });
                    tries += 1;
                    if tries == MAX_ATTEMPTS_PER_BATCH {
                        return Ok(());
                    }
                    self.host.clock().sleep(LOCK_BACKOFF).await;
                }
                Err(why) => return Err(why),
            }
        };
        for _ in 0..records {
            let work = Work { kind: "index_document", bytes: bytes / records };
            self.thread.run_job(work, || ()).await;
        }
        let written = (bytes * INDEX_SIZE_PERCENT / 100).max(1);
        let segment = self.get_or_open_segment(segments, topic).await?;
        segment.append(INDEX_IO_CLASS, fake_posting_lists(written)).await?;
        segment.sync(INDEX_IO_CLASS).await?;
        drop(lock);
        self.host.emit(BrokerEvent::Indexed { records, bytes: written });
        Ok(())
    }

    fn lock_path(&self, topic: &str) -> String {
        format!("{}/{topic}/.writer.lock", self.lock_dir)
    }

    /// Whether the log's queue is so full that indexing should back off.
    fn is_log_busy(&self) -> bool {
        let load = self.log_queue_fill_fn.as_ref().map(|pressure| pressure());
        load.is_some_and(|(waiting, capacity)| waiting > capacity / 2)
    }

    async fn get_or_open_segment(
        &self,
        segments: &mut BTreeMap<Arc<str>, File>,
        topic: &Arc<str>,
    ) -> io::Result<File> {
        if let Some(file) = segments.get(topic) {
            return Ok(file.clone());
        }
        let name = format!("{}/{topic}/segment", self.segment_dir);
        let file = self.disk.open(&name, OpenMode::CreateIfMissing).await?;
        self.disk.sync_dir().await?;
        segments.insert(topic.clone(), file.clone());
        Ok(file)
    }
}

/// Returns `bytes` zero bytes that stand in for a batch's posting lists.
fn fake_posting_lists(bytes: u64) -> Chunks {
    static ZEROES: [u8; 1 << 16] = [0; 1 << 16];
    let mut left = bytes as usize;
    let mut out = Chunks::new();
    while left > 0 {
        let part = left.min(ZEROES.len());
        out.push(Bytes::from_static(&ZEROES[..part]));
        left -= part;
    }
    out
}

#[cfg(test)]
#[path = "indexer_tests.rs"]
mod tests;
