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
use host::{Host, IoClass, Mono, Mutex, OpenMode, Work};
use raft_driver::rope::LittleEndianReader;
use raft_driver::rope::RopeReader;
use tokio::sync::Notify;

use crate::PAGE_BYTES;
use crate::event::GridEvent;
use crate::memory::{PageMemory, page_file_path};

const CHECKPOINT_IO_CLASS: IoClass = IoClass("checkpoint");
const COMPACTION_IO_CLASS: IoClass = IoClass("compaction");
/// The file that records the log indices covered by the last checkpoint.
const CHECKPOINT_MARKER_FILE: &str = "pages/mark";
const CHECKPOINT_MARKER_TEMP_FILE: &str = "pages/mark.begun";
/// The number of pages per write.
const PAGES_PER_WRITE: usize = 64;
/// The names of the checkpoint writer threads.
const WRITER_THREAD_NAMES: [&str; 4] = ["checkpoint1", "checkpoint2", "checkpoint3", "checkpoint4"];
const COMPACTOR_THREAD_NAMES: [&str; 4] = ["compact1", "compact2", "compact3", "compact4"];
/// Compaction continues during a checkpoint if the backlog exceeds this many delta files per
/// partition.
const MAX_DELTA_BACKLOG: usize = 3;
/// How often a paused compactor checks whether the checkpoint has finished.
const COMPACTOR_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// For each partition, the last log index whose page changes are complete. Checkpoints persist
/// these.
#[derive(Debug, Default)]
pub(crate) struct AppliedIndices(Mutex<BTreeMap<u32, u64>>);

impl AppliedIndices {
    /// Records that the page changes of all commands up to `index` are complete.
    pub(crate) fn set(&self, partition: u32, index: u64) {
        self.0.lock().insert(partition, index);
    }

    /// Returns the last recorded index of `partition`, or 0.
    pub(crate) fn get(&self, partition: u32) -> u64 {
        self.0.lock().get(&partition).copied().unwrap_or(0)
    }

    /// Reads the indices saved by the last checkpoint before this boot.
    pub(crate) async fn read_from_marker(host: &Host) -> io::Result<AppliedIndices> {
        let file = match host.disk().open(CHECKPOINT_MARKER_FILE, OpenMode::Existing).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(AppliedIndices::default());
            }
            opened => opened?,
        };
        let bytes = file.read_at(0, file.len().await?).await?.to_bytes();
        let mut numbers = LittleEndianReader(&bytes);
        let mut applied = BTreeMap::new();
        while let (Some(partition), Some(index)) = (numbers.u32(), numbers.u64()) {
            applied.insert(partition, index);
        }
        Ok(AppliedIndices(Mutex::new(applied)))
    }
}

/// A delta file: changed pages not yet merged into their partition's main file.
struct DeltaFile {
    file_index: usize,
    path: String,
    page_numbers: Vec<u32>,
}

/// The checkpointer and compactor of one node.
pub(crate) struct Checkpointer {
    page_memory: Arc<PageMemory>,
    applied_indices: Arc<AppliedIndices>,
    interval: Duration,
    /// The directories of the Raft logs to fsync before pages are written.
    raft_log_dirs: Vec<Host>,
    unmerged_deltas: Mutex<VecDeque<DeltaFile>>,
    new_delta_notify: Notify,
}

impl Checkpointer {
    pub(crate) fn new(
        memory: &Arc<PageMemory>,
        applied: &Arc<AppliedIndices>,
        interval: Duration,
        raft_log_dirs: Vec<Host>,
    ) -> Arc<Checkpointer> {
        Arc::new(Checkpointer {
            page_memory: memory.clone(),
            applied_indices: applied.clone(),
            interval,
            raft_log_dirs,
            unmerged_deltas: Mutex::default(),
            new_delta_notify: Notify::new(),
        })
    }

    /// Runs checkpoints in a loop. Returns only on a disk error.
    pub(crate) async fn run(self: Arc<Self>) -> io::Result<()> {
        self.remove_old_deltas().await?;
        for name in COMPACTOR_THREAD_NAMES {
            let thread = self.page_memory.host.thread(name);
            let this = self.clone();
            drop(thread.spawn("grid_compact", async move { this.run_compactor().await }));
        }
        for number in 0.. {
            let reason = self.wait_until_due(number).await;
            self.checkpoint(number, reason).await?;
        }
        Ok(())
    }

    /// Removes delta files from before the boot. Their pages are derived from the log, so they need
    /// no merging.
    async fn remove_old_deltas(&self) -> io::Result<()> {
        let disk = self.page_memory.host.disk();
        for name in disk.list("pages/").await?.iter().filter(|name| name.contains(".delta")) {
            disk.remove(name).await?;
        }
        Ok(())
    }

    /// Waits until a checkpoint is due and returns the reason.
    async fn wait_until_due(&self, number: u64) -> &'static str {
        let host = &self.page_memory.host;
        let fifth = nanos(self.interval) / 5;
        let jitter = host.rng("checkpoint", number).between(0, 2 * fifth);
        let interval = Duration::from_nanos(nanos(self.interval) - fifth + jitter);
        let clock = host.clock();
        let needed = async {
            // The notification may be stale: a checkpoint that began since may have handled it.
            while !self.page_memory.needs_checkpoint() {
                self.page_memory.checkpoint_due_notify.notified().await;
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
        let memory = &self.page_memory;
        let host = &self.page_memory.host;
        let clock = host.clock();
        let thread = host.thread("checkpoint");
        let began = clock.now();
        let since = |mark: Mono| nanos(clock.now().since(mark));
        let (files, applied) = {
            let _closed = memory.block_writers().await;
            (memory.begin_checkpoint(began), self.applied_indices.0.lock().clone())
        };
        let pages = files.iter().map(Vec::len).sum::<usize>() as u64;
        let capacity = memory.capacity_pages.into();
        host.emit(GridEvent::CheckpointStarted { pages, memory: capacity, reason });
        thread.run_job(Work { kind: "checkpoint_sort", bytes: pages * PAGE_BYTES }, || ()).await;
        let mark_ns = since(began);
        let marked = clock.now();
        self.fsync_raft_logs().await?;
        let log_ns = since(marked);
        let synced = clock.now();
        let deltas = self.write_deltas(number, files).await?;
        let write_ns = since(synced);
        let written = clock.now();
        self.fsync_deltas(&deltas).await?;
        let sync_ns = since(written);
        self.write_marker(&applied).await?;
        memory.end_checkpoint(Duration::from_nanos(write_ns), Duration::from_nanos(sync_ns));
        let total_ns = since(began);
        let done =
            GridEvent::CheckpointFinished { pages, mark_ns, log_ns, write_ns, sync_ns, total_ns };
        host.emit(done);
        self.unmerged_deltas.lock().extend(deltas);
        self.new_delta_notify.notify_waiters();
        Ok(())
    }

    /// Fsyncs the last segment of each Raft log.
    async fn fsync_raft_logs(&self) -> io::Result<()> {
        for log in &self.raft_log_dirs {
            let names = log.disk().list("wal/").await?;
            if let Some(last) =
                names.iter().rfind(|name| name.ends_with(|c: char| c.is_ascii_digit()))
            {
                log.disk().open(last, OpenMode::Existing).await?.sync(CHECKPOINT_IO_CLASS).await?;
            }
        }
        Ok(())
    }

    /// Runs `work` on every item, spread across the writer threads.
    async fn run_on_writers<T: Send + 'static, U: Send + 'static, F>(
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
            self.page_memory.host.thread(name).spawn("grid_checkpoint", async move {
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
        let tasks: Vec<_> = WRITER_THREAD_NAMES.iter().map(writer).collect();
        for task in tasks {
            task.join().await;
        }
        let mut done = done.lock();
        std::mem::replace(&mut *done, Ok(Vec::new()))
    }

    async fn write_deltas(&self, number: u64, files: Vec<Vec<u32>>) -> io::Result<Vec<DeltaFile>> {
        let dirty = files.into_iter().enumerate().filter(|(_, pages)| !pages.is_empty());
        let memory = self.page_memory.clone();
        self.run_on_writers(dirty.collect(), move |(file_index, mut left): (usize, Vec<u32>)| {
            let memory = memory.clone();
            async move {
                let path = format!(
                    "{}.delta{number}",
                    page_file_path(memory.partition_numbers[file_index])
                );
                let delta = memory.host.disk().open(&path, OpenMode::Fresh).await?;
                let mut page_numbers = Vec::with_capacity(left.len());
                while !left.is_empty() {
                    let chunk = memory.take_pages_to_write(file_index, &mut left, PAGES_PER_WRITE);
                    let contents = memory.checkpoint_page_images(file_index, &chunk);
                    memory
                        .retry_while_disk_full(|| {
                            delta.append(CHECKPOINT_IO_CLASS, contents.clone())
                        })
                        .await?;
                    memory.record_written(file_index, &chunk);
                    page_numbers.extend(chunk);
                }
                Ok(DeltaFile { file_index, path, page_numbers })
            }
        })
        .await
    }

    async fn fsync_deltas(&self, deltas: &[DeltaFile]) -> io::Result<()> {
        let files =
            deltas.iter().map(|delta| (delta.path.clone(), delta.page_numbers.len())).collect();
        let memory = self.page_memory.clone();
        let synced = self.run_on_writers(files, move |(path, pages): (String, usize)| {
            let memory = memory.clone();
            async move {
                let delta = memory.host.disk().open(&path, OpenMode::Existing).await?;
                delta.sync(CHECKPOINT_IO_CLASS).await?;
                memory.record_synced(pages);
                Ok(())
            }
        });
        synced.await.map(drop)
    }

    /// Durably records the log indices that the checkpoint covers.
    async fn write_marker(&self, applied: &BTreeMap<u32, u64>) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        for (partition, index) in applied {
            bytes.put_u32_le(*partition);
            bytes.put_u64_le(*index);
        }
        let disk = self.page_memory.host.disk();
        let bytes = bytes.freeze();
        let file = disk.open(CHECKPOINT_MARKER_TEMP_FILE, OpenMode::Fresh).await?;
        self.page_memory
            .retry_while_disk_full(|| file.append(CHECKPOINT_IO_CLASS, bytes.clone().into()))
            .await?;
        file.sync(CHECKPOINT_IO_CLASS).await?;
        disk.rename(CHECKPOINT_MARKER_TEMP_FILE, CHECKPOINT_MARKER_FILE).await?;
        disk.sync_dir().await
    }

    /// Merges delta files into the main files for as long as the node runs.
    async fn run_compactor(&self) {
        let clock = self.page_memory.host.clock();
        loop {
            let arrived = self.new_delta_notify.notified();
            let lags = self.unmerged_deltas.lock().len()
                > MAX_DELTA_BACKLOG * self.page_memory.partition_numbers.len();
            if self.page_memory.is_checkpointing() && !lags {
                clock.sleep(COMPACTOR_POLL_INTERVAL).await;
                continue;
            }
            let next = self.unmerged_deltas.lock().pop_front();
            match next {
                // A disk error is ignored here. It stops the node at the next checkpoint.
                Some(delta) => drop(self.merge_delta(&delta).await),
                None => arrived.await,
            }
        }
    }

    async fn merge_delta(&self, delta: &DeltaFile) -> io::Result<()> {
        let disk = self.page_memory.host.disk();
        let main = self.page_memory.file(delta.file_index);
        let from = disk.open(&delta.path, OpenMode::Existing).await?;
        for (at, chunk) in delta.page_numbers.chunks(PAGES_PER_WRITE).enumerate() {
            let bytes = chunk.len() as u64 * PAGE_BYTES;
            let contents = from.read_at((at * PAGES_PER_WRITE) as u64 * PAGE_BYTES, bytes).await?;
            self.page_memory.verify_checksums(delta.file_index, &contents);
            let runs = || {
                let mut contents = RopeReader::new(&contents);
                let run = |run: &[u32]| {
                    let pages = contents
                        .take_rope(run.len() as u64 * PAGE_BYTES)
                        .expect("the delta file contains all its pages");
                    (u64::from(run[0]) * PAGE_BYTES, pages)
                };
                chunk.chunk_by(|a, b| a + 1 == *b).map(run).collect()
            };
            self.page_memory
                .retry_while_disk_full(|| main.write_at(COMPACTION_IO_CLASS, runs()))
                .await?;
        }
        main.sync(COMPACTION_IO_CLASS).await?;
        disk.remove(&delta.path).await?;
        self.page_memory.host.emit(GridEvent::Compacted { pages: delta.page_numbers.len() as u64 });
        Ok(())
    }
}
