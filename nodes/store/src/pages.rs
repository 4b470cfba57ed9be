//! Models the on-disk table of an embedded document database: a data file of 8 KiB pages, and a
//! write-ahead journal. Every applied value is written to the journal in whole pages. At 1,000
//! pages, a checkpoint fsyncs the journal, writes each dirty page to the data file once, and
//! truncates the journal. A value replaced by one with the same page count is overwritten in place.
//! Freed pages are reused, and the data file never shrinks.
//!
//! The sizes and the order of the operations are realistic, but the bytes are zeroes, because
//! values are never read from these files. The Raft log and its snapshots are the source of truth,
//! so a crash loses nothing. At boot, and when a peer's snapshot is installed, both files are
//! truncated and refilled with the restored state. On a full disk, the table waits for space, as
//! the log does, and clients get no replies meanwhile. A shutdown ends that wait, since the files
//! are rebuilt anyway.
//!
//! Not modelled: index and free-list pages, several values per page, a page cache. Source: LiteDB 5
//! in direct mode (8 KiB pages, a checkpoint every 1,000 pages).

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, File, Host, IoClass, Mutex, OpenMode};

use crate::event::StoreEvent;

const TABLE_IO_CLASS: IoClass = IoClass("table");
/// The page size in bytes.
const PAGE_SIZE: u64 = 8192;
/// The number of bytes in a page that hold value data.
const PAGE_PAYLOAD_BYTES: u64 = PAGE_SIZE - 32;
/// The journal size, in pages, that triggers a checkpoint.
const CHECKPOINT_TRIGGER_PAGES: u64 = 1000;
/// The shared contents of all pages.
static ZEROES: [u8; 1 << 20] = [0; 1 << 20];
/// How long to wait before retrying a write to a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The size of each read, in bytes.
const READ_SIZE: u64 = 4 << 20;

/// Consecutive pages of the data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PageRun {
    first_page: u64,
    page_count: u64,
}

/// The allocation of the data file's pages to keys.
#[derive(Debug, Default)]
struct PageAllocator {
    runs_by_key: BTreeMap<Bytes, Vec<PageRun>>,
    free_runs: Vec<PageRun>,
    /// The number of pages in the data file.
    data_pages: u64,
    /// The number of pages in the journal.
    journal_pages: u64,
    /// The data file's pages that have a newer version in the journal.
    dirty_pages: BTreeSet<u64>,
}

impl PageAllocator {
    /// Returns the number of pages needed for a value of `bytes` bytes.
    fn pages_needed(bytes: u64) -> u64 {
        bytes.div_ceil(PAGE_PAYLOAD_BYTES).max(1)
    }

    /// Allocates pages for a key's value. Returns the number of pages to write to the journal.
    fn allocate_pages_for(&mut self, key: &Bytes, bytes: u64) -> u64 {
        let count = PageAllocator::pages_needed(bytes);
        let current_count =
            self.runs_by_key.get(key).map(|runs| runs.iter().map(|r| r.page_count).sum());
        if current_count != Some(count) {
            self.free_pages_of_key(key);
            let runs = self.allocate(count);
            self.runs_by_key.insert(key.clone(), runs);
        }
        for run in &self.runs_by_key[key] {
            self.dirty_pages.extend(run.first_page..run.first_page + run.page_count);
        }
        self.journal_pages += count;
        count
    }

    /// Frees a key's pages. Returns the number of pages to write to the journal: 1, or 0 if the key
    /// does not exist.
    fn remove(&mut self, key: &Bytes) -> u64 {
        let Some(first) = self.runs_by_key.get(key).map(|runs| runs[0].first_page) else {
            return 0;
        };
        self.dirty_pages.insert(first);
        self.free_pages_of_key(key);
        self.journal_pages += 1;
        1
    }

    fn free_pages_of_key(&mut self, key: &Bytes) {
        self.free_runs.extend(self.runs_by_key.remove(key).unwrap_or_default());
    }

    /// Allocates `count` pages, reusing freed pages before growing the file.
    fn allocate(&mut self, mut count: u64) -> Vec<PageRun> {
        let mut runs = Vec::new();
        while count > 0 {
            let mut run = self.free_runs.pop().unwrap_or_else(|| {
                self.data_pages += count;
                PageRun { first_page: self.data_pages - count, page_count: count }
            });
            if run.page_count > count {
                self.free_runs.push(PageRun {
                    first_page: run.first_page + count,
                    page_count: run.page_count - count,
                });
                run.page_count = count;
            }
            count -= run.page_count;
            runs.push(run);
        }
        runs
    }

    /// If the journal is full, marks it as empty and returns the pages to write to the data file.
    fn take_checkpoint_pages(&mut self) -> Option<Vec<PageRun>> {
        if self.journal_pages < CHECKPOINT_TRIGGER_PAGES {
            return None;
        }
        self.journal_pages = 0;
        let mut runs: Vec<PageRun> = Vec::new();
        for page in std::mem::take(&mut self.dirty_pages) {
            match runs.last_mut().filter(|run| run.first_page + run.page_count == page) {
                Some(run) => run.page_count += 1,
                None => runs.push(PageRun { first_page: page, page_count: 1 }),
            }
        }
        Some(runs)
    }
}

fn zeroed_pages(pages: u64) -> Chunks {
    let mut out = Chunks::new();
    let mut left = pages * PAGE_SIZE;
    while left > 0 {
        let piece = left.min(ZEROES.len() as u64);
        out.push(Bytes::from_static(&ZEROES[..piece as usize]));
        left -= piece;
    }
    out
}

/// The data file and the journal. Clones share them.
#[derive(Clone)]
pub(crate) struct TableFiles {
    host: Host,
    data_file: File,
    journal_file: File,
    allocator: Arc<Mutex<PageAllocator>>,
}

impl TableFiles {
    /// Creates or truncates both files.
    pub(crate) async fn create(host: &Host) -> io::Result<TableFiles> {
        let disk = host.disk();
        let data_file = disk.open("table/data", OpenMode::Fresh).await?;
        let journal_file = disk.open("table/journal", OpenMode::Fresh).await?;
        Ok(TableFiles { host: host.clone(), data_file, journal_file, allocator: Arc::default() })
    }

    /// Truncates both files.
    pub(crate) async fn truncate(&self) -> io::Result<()> {
        *self.allocator.lock() = PageAllocator::default();
        self.journal_file.truncate(0).await?;
        self.data_file.truncate(0).await
    }

    /// Writes a value of `bytes` bytes.
    pub(crate) async fn put_key(&self, key: &Bytes, bytes: u64) -> io::Result<()> {
        let pages = self.allocator.lock().allocate_pages_for(key, bytes);
        self.write_journal(pages).await
    }

    /// Removes a key.
    pub(crate) async fn remove_key(&self, key: &Bytes) -> io::Result<()> {
        let pages = self.allocator.lock().remove(key);
        self.write_journal(pages).await
    }

    async fn write_journal(&self, pages: u64) -> io::Result<()> {
        if pages > 0 {
            self.retry_while_disk_full(|| async {
                self.journal_file.append(TABLE_IO_CLASS, zeroed_pages(pages)).await.map(drop)
            })
            .await?;
        }
        let Some(runs) = self.allocator.lock().take_checkpoint_pages() else { return Ok(()) };
        // Retrying a failed fsync is safe here, because recovery does not use these files.
        self.retry_while_disk_full(|| self.journal_file.sync(TABLE_IO_CLASS)).await?;
        let extent = |run: &PageRun| (run.first_page * PAGE_SIZE, zeroed_pages(run.page_count));
        let extents = || runs.iter().map(extent).collect::<Vec<_>>();
        self.retry_while_disk_full(|| self.data_file.write_at(TABLE_IO_CLASS, extents())).await?;
        self.journal_file.truncate(0).await
    }

    /// Retries `attempt` while the disk is full, until the node starts shutting down.
    async fn retry_while_disk_full<F>(&self, attempt: impl Fn() -> F) -> io::Result<()>
    where
        F: Future<Output = io::Result<()>>,
    {
        let mut is_waiting = false;
        loop {
            match attempt().await {
                Err(error) if host::is_disk_full(&error) => {}
                done => return done,
            }
            if !std::mem::replace(&mut is_waiting, true) {
                self.host.emit(StoreEvent::TableWaits);
            }
            if self.sleep_or_shutdown(DISK_FULL_RETRY_DELAY).await {
                return Ok(());
            }
        }
    }

    async fn sleep_or_shutdown(&self, pause: Duration) -> bool {
        let clock = self.host.clock();
        let mut stopping = pin!(self.host.stopping());
        let mut pause = pin!(clock.sleep(pause));
        poll_fn(|cx| match stopping.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(true),
            Poll::Pending => pause.as_mut().poll(cx).map(|_| false),
        })
        .await
    }

    /// Reads the whole data file, as taking a snapshot would.
    pub(crate) async fn read_data_file(&self) -> io::Result<()> {
        let mut at = 0;
        let end = self.data_file.len().await?;
        while at < end {
            let piece = self.data_file.read_at(at, READ_SIZE.min(end - at)).await?;
            if piece.is_empty() {
                break;
            }
            at += piece.len();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn total_pages(runs: &[PageRun]) -> u64 {
        runs.iter().map(|run| run.page_count).sum()
    }

    #[test]
    fn values_take_whole_pages() {
        assert_eq!(
            [0, 1, PAGE_PAYLOAD_BYTES, PAGE_PAYLOAD_BYTES + 1, 1_000_000]
                .map(PageAllocator::pages_needed),
            [1, 1, 1, 2, 123]
        );
        assert_eq!(zeroed_pages(300).len(), 300 * PAGE_SIZE);
    }

    #[test]
    fn checkpoint_writes_each_dirty_page_once() {
        let mut layout = PageAllocator::default();
        let key = Bytes::from_static(b"a");
        for _ in 0..8 {
            assert_eq!(layout.allocate_pages_for(&key, 1_000_000), 123);
            assert_eq!(layout.take_checkpoint_pages(), None);
        }
        layout.allocate_pages_for(&key, 1_000_000);
        assert_eq!(
            layout.take_checkpoint_pages(),
            Some(vec![PageRun { first_page: 0, page_count: 123 }])
        );
        assert_eq!((layout.journal_pages, layout.data_pages), (0, 123));
    }

    proptest! {
        /// Keys never share a page, no page leaks, and each key has as many pages as its value
        /// needs.
        #[test]
        fn every_page_has_one_owner(
            steps in prop::collection::vec((0u8..6, 0u64..60_000, any::<bool>()), 0..80),
        ) {
            let mut layout = PageAllocator::default();
            let mut sizes = BTreeMap::new();
            for (key, bytes, put) in steps {
                let key = Bytes::from(vec![key]);
                if put {
                    prop_assert_eq!(layout.allocate_pages_for(&key, bytes), PageAllocator::pages_needed(bytes));
                    sizes.insert(key, PageAllocator::pages_needed(bytes));
                } else {
                    prop_assert_eq!(layout.remove(&key), u64::from(sizes.remove(&key).is_some()));
                }
                let mut seen = BTreeSet::new();
                let owned = layout.runs_by_key.values().flatten().chain(&layout.free_runs);
                for page in owned.flat_map(|run| run.first_page..run.first_page + run.page_count) {
                    prop_assert!(page < layout.data_pages && seen.insert(page), "page {}", page);
                }
                prop_assert_eq!(seen.len() as u64, layout.data_pages);
                for (key, pages) in &sizes {
                    prop_assert_eq!(total_pages(&layout.runs_by_key[key]), *pages);
                }
            }
        }
    }
}
