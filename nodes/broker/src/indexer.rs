//! The full-text index that some brokers extend with what is produced, at once: documents of a topic wait
//! until there are 1,000 of them or a second has passed, and are then added under the index's lock and
//! synced. Who finds the lock taken tries again, three times, and then drops the batch, as who steps back
//! for the log does. The lock is a file that the operating system lets one writer have; brokers whose
//! folder is the same (`shared`) get into each other's way there, and so does nobody else: it is no lock
//! of the log's.
//!
//! What the index asks of its machine is real: work for each document on the thread `index`, bytes in
//! segments, a sync for each batch, on the log's device or on one of its own. Left out: searching,
//! merging of segments, and the inverted lists themselves: a segment holds as many bytes as they would.
//! Source: the brokers of report `chronik_backpressure` and the writer of Tantivy, which they use.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, Class, Disk, File, Host, Mono, Mutex, OpenMode, Thread, Work};
use tokio::sync::Notify;

use crate::config::{Index, IndexDevice, IndexPriority, Own};
use crate::event::BrokerEvent;

/// What the bytes are for.
const CLASS: Class = Class("index");
/// Documents of a topic that make a batch.
const BATCH: u64 = 1_000;
/// The longest that the first of them waits.
const WAIT: Duration = Duration::from_secs(1);
/// How often a batch is tried.
const TRIES: u32 = 3;
/// How long who finds the lock taken waits, and how long who steps back for the log.
const LOCK_WAIT: Duration = Duration::from_millis(50);
const STEP_BACK: Duration = Duration::from_millis(100);
/// What the index of so many bytes of documents takes, in percent.
const INDEX_PERCENT: u64 = 30;

/// Documents of a topic that wait.
struct Waiting {
    since: Mono,
    records: u64,
    bytes: u64,
}

type Topics = BTreeMap<Arc<str>, Waiting>;

/// How many writes wait for the log's sync, and how many may: for who steps back when it is half full.
pub(crate) type Pressure = Arc<dyn Fn() -> (u64, u64) + Send + Sync>;

struct Inner {
    host: Host,
    disk: Disk,
    thread: Thread,
    /// Where segments lie, and where locks.
    folder: &'static str,
    locks: &'static str,
    pressure: Option<Pressure>,
    topics: Mutex<Topics>,
    /// Something came for a topic that had nothing, or filled a batch.
    came: Notify,
}

/// The index of a broker, or of none. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Indexer(Option<Arc<Inner>>);

/// A topic whose batch is due, its records and their bytes.
type Ripe = (Arc<str>, u64, u64);

impl Indexer {
    /// As configured; starts its task.
    pub(crate) fn start(host: &Host, own: &Own, pressure: Pressure) -> Indexer {
        if own.indexer == Index::Off {
            return Indexer(None);
        }
        let folder = if own.indexer_device == IndexDevice::Own { "volumes/index" } else { "index" };
        let inner = Arc::new(Inner {
            host: host.clone(),
            disk: host.disk(),
            thread: host.thread("index"),
            folder,
            locks: if own.indexer == Index::Shared { "common/index" } else { folder },
            pressure: (own.indexer_priority == IndexPriority::Dynamic).then_some(pressure),
            topics: Mutex::default(),
            came: Notify::new(),
        });
        inner.thread.spawn("indexer", inner.clone().work());
        Indexer(Some(inner))
    }

    /// So many records of `topic` came, with values of so many bytes together. Never waits.
    pub(crate) fn add(&self, topic: &Arc<str>, records: u64, bytes: u64) {
        let Some(inner) = &self.0 else { return };
        let mut topics = inner.topics.lock();
        let now = inner.host.now();
        let new = || Waiting { since: now, records: 0, bytes: 0 };
        let waiting = topics.entry(topic.clone()).or_insert_with(new);
        let first = waiting.records == 0;
        let short = waiting.records < BATCH;
        waiting.records += records;
        waiting.bytes += bytes;
        if first || (short && waiting.records >= BATCH) {
            inner.came.notify_one();
        }
    }
}

impl Inner {
    /// Takes one batch after another.
    async fn work(self: Arc<Self>) {
        let mut segments: BTreeMap<Arc<str>, File> = BTreeMap::new();
        loop {
            let now = self.host.now();
            let (batch, next) = self.due(now);
            if let Some((topic, records, bytes)) = batch {
                if self.batch(&mut segments, &topic, records, bytes).await.is_err() {
                    // The next batch begins with files that are opened anew.
                    segments.remove(&topic);
                }
                continue;
            }
            let came = self.came.notified();
            match next {
                Some(at) => {
                    self.host.clock().within(at.since(now), came).await;
                }
                None => came.await,
            }
        }
    }

    /// A batch that is full or has waited, else when the next one has.
    fn due(&self, now: Mono) -> (Option<Ripe>, Option<Mono>) {
        let mut topics = self.topics.lock();
        let ready = |w: &Waiting| w.records >= BATCH || now >= w.since + WAIT;
        let Some(topic) = topics.iter().find(|(_, w)| ready(w)).map(|(t, _)| t.clone()) else {
            return (None, topics.values().map(|w| w.since + WAIT).min());
        };
        let waiting = topics.get_mut(&topic).expect("found");
        let records = waiting.records.min(BATCH);
        let bytes = waiting.bytes * records / waiting.records;
        waiting.records -= records;
        waiting.bytes -= bytes;
        waiting.since = now;
        if waiting.records == 0 {
            topics.remove(&topic);
        }
        (Some((topic, records, bytes)), None)
    }

    /// Adds a batch, or drops it once it was tried often enough.
    async fn batch(
        &self,
        segments: &mut BTreeMap<Arc<str>, File>,
        topic: &Arc<str>,
        records: u64,
        bytes: u64,
    ) -> io::Result<()> {
        let mut tries = 0;
        while self.pressed() && tries < TRIES {
            tries += 1;
            self.host.clock().sleep(STEP_BACK).await;
        }
        let mut tries = 0;
        let lock = loop {
            match self.disk.open(&self.lock(topic), OpenMode::Locked).await {
                Ok(lock) => break lock,
                Err(why) if why.kind() == io::ErrorKind::ResourceBusy => {
                    self.host.emit(BrokerEvent::IndexLockBusy { topic: topic.clone() });
                    tries += 1;
                    if tries == TRIES {
                        return Ok(());
                    }
                    self.host.clock().sleep(LOCK_WAIT).await;
                }
                Err(why) => return Err(why),
            }
        };
        for _ in 0..records {
            let work = Work { kind: "index_document", bytes: bytes / records };
            self.thread.run(work, || ()).await;
        }
        let written = (bytes * INDEX_PERCENT / 100).max(1);
        let segment = self.segment(segments, topic).await?;
        segment.append(CLASS, lists(written)).await?;
        segment.sync(CLASS).await?;
        drop(lock);
        self.host.emit(BrokerEvent::Indexed { records, bytes: written });
        Ok(())
    }

    fn lock(&self, topic: &str) -> String {
        format!("{}/{topic}/.writer.lock", self.locks)
    }

    /// Whether the log has more to do than the index should add to.
    fn pressed(&self) -> bool {
        let load = self.pressure.as_ref().map(|pressure| pressure());
        load.is_some_and(|(waiting, room)| waiting > room / 2)
    }

    async fn segment(
        &self,
        segments: &mut BTreeMap<Arc<str>, File>,
        topic: &Arc<str>,
    ) -> io::Result<File> {
        if let Some(file) = segments.get(topic) {
            return Ok(file.clone());
        }
        let name = format!("{}/{topic}/segment", self.folder);
        let file = self.disk.open(&name, OpenMode::CreateIfMissing).await?;
        self.disk.sync_dir().await?;
        segments.insert(topic.clone(), file.clone());
        Ok(file)
    }
}

/// As many bytes as the inverted lists of a batch would have.
fn lists(bytes: u64) -> Chunks {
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
