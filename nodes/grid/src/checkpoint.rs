//! Checkpoints, which write dirty pages to disk. One starts when three quarters of all pages are
//! dirty, or when the interval elapses. Writers are locked out briefly while the dirty pages are
//! marked. Then the Raft logs are fsynced, four threads write each partition's changed pages to a
//! delta file, and those files are fsynced. Compactor threads later merge the delta files into the
//! partition's main file. They pause during a checkpoint unless they lag far behind.
//!
//! Each checkpoint durably records the last log index that it covers in each partition. After a
//! boot, commands up to that index are replayed at no cost. Not modelled: the index pages of a
//! delta file. Source: Apache Ignite 3, `Checkpointer` and `Compactor`.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use host::unit::nanos;
use host::{Class, Host, Mono, Mutex, OpenMode, Work};
use raft_driver::rope::Numbers;
use raft_driver::rope::Reader;
use tokio::sync::Notify;

use crate::PAGE;
use crate::event::GridEvent;
use crate::memory::{Memory, page_file};

const CHECKPOINT: Class = Class("checkpoint");
const COMPACTION: Class = Class("compaction");
/// The file that records the log indices covered by the last checkpoint.
const MARK: &str = "pages/mark";
const MARK_BEGUN: &str = "pages/mark.begun";
/// The number of pages per write.
const CHUNK: usize = 64;
/// The names of the checkpoint writer threads.
const WRITERS: [&str; 4] = ["checkpoint1", "checkpoint2", "checkpoint3", "checkpoint4"];
const COMPACTORS: [&str; 4] = ["compact1", "compact2", "compact3", "compact4"];
/// Compaction continues during a checkpoint if the backlog exceeds this many delta files per
/// partition.
const LAG: usize = 3;
/// How often a paused compactor checks whether the checkpoint has finished.
const LOOK: Duration = Duration::from_millis(100);

/// For each partition, the last log index whose page changes are complete. Checkpoints persist
/// these.
#[derive(Debug, Default)]
pub(crate) struct Marks(Mutex<BTreeMap<u32, u64>>);

impl Marks {
    /// Records that the page changes of all commands up to `index` are complete.
    pub(crate) fn set(&self, partition: u32, index: u64) {
        self.0.lock().insert(partition, index);
    }

    /// Returns the last recorded index of `partition`, or 0.
    pub(crate) fn get(&self, partition: u32) -> u64 {
        self.0.lock().get(&partition).copied().unwrap_or(0)
    }

    /// Reads the indices saved by the last checkpoint before this boot.
    pub(crate) async fn read(host: &Host) -> io::Result<Marks> {
        let file = match host.disk().open(MARK, OpenMode::Existing).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Marks::default()),
            opened => opened?,
        };
        let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
        let mut numbers = Numbers(&bytes);
        let mut marks = BTreeMap::new();
        while let (Some(partition), Some(index)) = (numbers.u32(), numbers.u64()) {
            marks.insert(partition, index);
        }
        Ok(Marks(Mutex::new(marks)))
    }
}

/// A delta file: changed pages not yet merged into their partition's main file.
struct Delta {
    file: usize,
    path: String,
    pages: Vec<u32>,
}

/// The checkpointer and compactor of one node.
pub(crate) struct Checkpoints {
    memory: Arc<Memory>,
    marks: Arc<Marks>,
    interval: Duration,
    /// The directories of the Raft logs to fsync before pages are written.
    logs: Vec<Host>,
    deltas: Mutex<VecDeque<Delta>>,
    arrived: Notify,
}

impl Checkpoints {
    pub(crate) fn new(
        memory: &Arc<Memory>,
        marks: &Arc<Marks>,
        interval: Duration,
        logs: Vec<Host>,
    ) -> Arc<Checkpoints> {
        let memory = memory.clone();
        let marks = marks.clone();
        let deltas = Mutex::default();
        let arrived = Notify::new();
        Arc::new(Checkpoints { memory, marks, interval, logs, deltas, arrived })
    }

    /// Runs checkpoints in a loop. Returns only on a disk error.
    pub(crate) async fn run(self: Arc<Self>) -> io::Result<()> {
        self.leave_old().await?;
        for name in COMPACTORS {
            let thread = self.memory.host.thread(name);
            let own = self.clone();
            drop(thread.spawn("grid_compact", async move { own.compact().await }));
        }
        for number in 0.. {
            let reason = self.wait(number).await;
            self.checkpoint(number, reason).await?;
        }
        Ok(())
    }

    /// Removes delta files from before the boot. Their pages are derived from the log, so they need
    /// no merging.
    async fn leave_old(&self) -> io::Result<()> {
        let disk = self.memory.host.disk();
        for name in disk.list("pages/").await?.iter().filter(|name| name.contains(".delta")) {
            disk.remove(name).await?;
        }
        Ok(())
    }

    /// Waits until a checkpoint is due and returns the reason.
    async fn wait(&self, number: u64) -> &'static str {
        let host = &self.memory.host;
        let fifth = nanos(self.interval) / 5;
        let more = host.rng("checkpoint", number).between(0, 2 * fifth);
        let interval = Duration::from_nanos(nanos(self.interval) - fifth + more);
        let clock = host.clock();
        let needed = async {
            // The notification may be stale: a checkpoint that began since may have handled it.
            while !self.memory.is_needy() {
                self.memory.needed.notified().await;
            }
        };
        let mut needed = pin!(needed);
        let mut timer = pin!(clock.sleep(interval));
        poll_fn(|cx| match needed.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready("too many dirty pages"),
            Poll::Pending => timer.as_mut().poll(cx).map(|()| "timeout"),
        })
        .await
    }

    async fn checkpoint(self: &Arc<Self>, number: u64, reason: &'static str) -> io::Result<()> {
        let memory = &self.memory;
        let host = &self.memory.host;
        let clock = host.clock();
        let thread = host.thread("checkpoint");
        let began = clock.now();
        let since = |mark: Mono| nanos(clock.now().since(mark));
        let (files, marks) = {
            let _closed = memory.close().await;
            (memory.begin_checkpoint(began), self.marks.0.lock().clone())
        };
        let pages = files.iter().map(Vec::len).sum::<usize>() as u64;
        let capacity = memory.capacity.into();
        host.emit(GridEvent::CheckpointStarted { pages, memory: capacity, reason });
        thread.run(Work { kind: "checkpoint_sort", bytes: pages * PAGE }, || ()).await;
        let mark_ns = since(began);
        let marked = clock.now();
        self.sync_logs().await?;
        let log_ns = since(marked);
        let synced = clock.now();
        let deltas = self.write(number, files).await?;
        let write_ns = since(synced);
        let written = clock.now();
        self.sync(&deltas).await?;
        let sync_ns = since(written);
        self.keep(&marks).await?;
        memory.end_checkpoint(Duration::from_nanos(write_ns), Duration::from_nanos(sync_ns));
        let total_ns = since(began);
        let done =
            GridEvent::CheckpointFinished { pages, mark_ns, log_ns, write_ns, sync_ns, total_ns };
        host.emit(done);
        self.deltas.lock().extend(deltas);
        self.arrived.notify_waiters();
        Ok(())
    }

    /// Fsyncs the last segment of each Raft log.
    async fn sync_logs(&self) -> io::Result<()> {
        for log in &self.logs {
            let names = log.disk().list("wal/").await?;
            if let Some(last) =
                names.iter().rfind(|name| name.ends_with(|c: char| c.is_ascii_digit()))
            {
                log.disk().open(last, OpenMode::Existing).await?.sync(CHECKPOINT).await?;
            }
        }
        Ok(())
    }

    /// Runs `work` on every item, spread across the writer threads.
    async fn share<T: Send + 'static, U: Send + 'static, F>(
        &self,
        items: Vec<T>,
        work: impl Fn(T) -> F + Clone + Send + Sync + 'static,
    ) -> io::Result<Vec<U>>
    where
        F: Future<Output = io::Result<U>> + Send + 'static,
    {
        let items = Arc::new(Mutex::new(VecDeque::from(items)));
        let done = Arc::new(Mutex::new(Ok(Vec::new())));
        let lock = |items: &Mutex<VecDeque<T>>| items.lock().pop_front();
        let writer = |name: &&'static str| {
            let items = items.clone();
            let done = done.clone();
            let work = work.clone();
            self.memory.host.thread(name).spawn("grid_checkpoint", async move {
                while let Some(item) = lock(&items) {
                    let outcome = work(item).await;
                    let mut done = done.lock();
                    match (outcome, &mut *done) {
                        (Ok(one), Ok(all)) => all.push(one),
                        (Err(error), _) => *done = Err(error),
                        (Ok(_), Err(_)) => {}
                    }
                }
            })
        };
        let tasks: Vec<_> = WRITERS.iter().map(writer).collect();
        for task in tasks {
            task.join().await;
        }
        let mut done = done.lock();
        std::mem::replace(&mut *done, Ok(Vec::new()))
    }

    async fn write(&self, number: u64, files: Vec<Vec<u32>>) -> io::Result<Vec<Delta>> {
        let dirty = files.into_iter().enumerate().filter(|(_, pages)| !pages.is_empty());
        let memory = self.memory.clone();
        self.share(dirty.collect(), move |(file, mut left): (usize, Vec<u32>)| {
            let memory = memory.clone();
            async move {
                let path = format!("{}.delta{number}", page_file(memory.partitions[file]));
                let delta = memory.host.disk().open(&path, OpenMode::Fresh).await?;
                let mut pages = Vec::with_capacity(left.len());
                while !left.is_empty() {
                    let chunk = memory.next_pages(file, &mut left, CHUNK);
                    let said = memory.contents(file, &chunk);
                    memory.with_room(|| delta.append(CHECKPOINT, said.clone())).await?;
                    memory.written(file, &chunk);
                    pages.extend(chunk);
                }
                Ok(Delta { file, path, pages })
            }
        })
        .await
    }

    async fn sync(&self, deltas: &[Delta]) -> io::Result<()> {
        let files = deltas.iter().map(|delta| (delta.path.clone(), delta.pages.len())).collect();
        let memory = self.memory.clone();
        let synced = self.share(files, move |(path, pages): (String, usize)| {
            let memory = memory.clone();
            async move {
                let delta = memory.host.disk().open(&path, OpenMode::Existing).await?;
                delta.sync(CHECKPOINT).await?;
                memory.synced(pages);
                Ok(())
            }
        });
        synced.await.map(drop)
    }

    /// Durably records the log indices that the checkpoint covers.
    async fn keep(&self, marks: &BTreeMap<u32, u64>) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        for (partition, index) in marks {
            bytes.put_u32_le(*partition);
            bytes.put_u64_le(*index);
        }
        let disk = self.memory.host.disk();
        let bytes = bytes.freeze();
        let file = disk.open(MARK_BEGUN, OpenMode::Fresh).await?;
        self.memory.with_room(|| file.append(CHECKPOINT, bytes.clone().into())).await?;
        file.sync(CHECKPOINT).await?;
        disk.rename(MARK_BEGUN, MARK).await?;
        disk.sync_dir().await
    }

    /// Merges delta files into the main files for as long as the node runs.
    async fn compact(&self) {
        let clock = self.memory.host.clock();
        loop {
            let arrived = self.arrived.notified();
            let lags = self.deltas.lock().len() > LAG * self.memory.partitions.len();
            if self.memory.is_busy() && !lags {
                clock.sleep(LOOK).await;
                continue;
            }
            let next = self.deltas.lock().pop_front();
            match next {
                // A disk error is ignored here. It stops the node at the next checkpoint.
                Some(delta) => drop(self.bring(&delta).await),
                None => arrived.await,
            }
        }
    }

    async fn bring(&self, delta: &Delta) -> io::Result<()> {
        let disk = self.memory.host.disk();
        let main = self.memory.file(delta.file);
        let from = disk.open(&delta.path, OpenMode::Existing).await?;
        for (at, chunk) in delta.pages.chunks(CHUNK).enumerate() {
            let bytes = chunk.len() as u64 * PAGE;
            let said = from.read_at((at * CHUNK) as u64 * PAGE, bytes).await?;
            self.memory.compare(delta.file, &said);
            let runs = || {
                let mut said = Reader::new(&said);
                let run = |run: &[u32]| {
                    let pages = said
                        .rope(run.len() as u64 * PAGE)
                        .expect("the delta file contains all its pages");
                    (u64::from(run[0]) * PAGE, pages)
                };
                chunk.chunk_by(|a, b| a + 1 == *b).map(run).collect()
            };
            self.memory.with_room(|| main.write_at(COMPACTION, runs())).await?;
        }
        main.sync(COMPACTION).await?;
        disk.remove(&delta.path).await?;
        self.memory.host.emit(GridEvent::Compacted { pages: delta.pages.len() as u64 });
        Ok(())
    }
}
