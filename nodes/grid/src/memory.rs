//! Locking, I/O and throttling for the page memory. Writers hold a shared lock, which a checkpoint
//! takes exclusively when it starts. They perform the page reads and evictions that they cause, and
//! wait if too many pages are dirty. This module does not interpret page contents.
//!
//! Not modelled: per-page locks, and waiting for a frame that another thread is writing. Page reads
//! hit the OS page cache, which is large enough for everything a node writes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{
    Chunks, File, Host, InjectedBug, IoClass, Mono, Mutex, OpenMode, Reservation, Thread, Work,
    is_disk_full,
};
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};

use crate::Config;
use crate::PAGE_BYTES;
use crate::event::GridEvent;
use crate::page_contents::FilePageContents;
use crate::placement::THREADS_PER_POOL;
use crate::region::{PageCache, PageEffects};
use crate::store::{NewOrReplay, PageAccessor};
use crate::throttle::{
    CheckpointProgress, DIRTY_HARD_LIMIT_PERMILLE, DIRTY_SOFT_LIMIT_PERMILLE, ThrottleInputs,
    WriteThrottle, is_buffer_nearly_full,
};

/// The maximum number of pages that one row dirties: the table's last page, plus a leaf and its new
/// sibling in each of three trees.
const DIRTY_PAGES_PER_ROW_MAX: u32 = 7;

/// The minimum park time. Shorter waits are not worth a syscall.
const MIN_PARK_TIME: Duration = Duration::from_micros(10);
/// How often the time spent throttled is measured.
const THROTTLED_TIME_SAMPLE_PERIOD: Duration = Duration::from_secs(1);
const THROTTLE_EVENT_INTERVAL: Duration = Duration::from_secs(10);
/// `Throttled` is emitted if writers were parked for more than this fraction of the time, in
/// thousandths.
const THROTTLE_EVENT_PERMILLE: u64 = 200;
/// Stands for the remaining steps of work whose CPU time has already been charged.
const ALREADY_CHARGED_WORK: Work = Work { kind: "paid", bytes: 0 };
/// The delay between attempts to write to a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns the path of a partition's main page file.
pub(crate) fn page_file_path(partition: u32) -> String {
    format!("pages/{partition:04}")
}

struct PageMemoryState {
    cache: PageCache,
    throttle: WriteThrottle,
    running_checkpoint: Option<CheckpointProgress>,
    eviction_started: bool,
    /// The total time that writers were parked since `last_throttle_check`.
    writers_parked_time: Duration,
    last_throttle_check: Mono,
    last_throttle_event: Option<Mono>,
    /// The number of pages that were corrupt when read back.
    corrupt_page_count: u64,
}

/// The page memory of one node.
pub(crate) struct PageMemory {
    pub(crate) host: Host,
    /// The partitions stored on this node, in the same order as `files`.
    pub(crate) partition_numbers: Vec<u32>,
    files: Vec<File>,
    pub(crate) capacity_pages: u32,
    checkpoint_buffer_pages: u32,
    /// The number of dirty pages at which writers block.
    dirty_hard_limit: u32,
    state: Mutex<PageMemoryState>,
    checkpoint_lock: RwLock<()>,
    /// Notified when a checkpoint makes room for more dirty pages.
    space_notify: Notify,
    /// Notified when the dirty page count requires a checkpoint.
    pub(crate) checkpoint_due_notify: Notify,
    /// Notified when throttled writers can resume.
    unthrottle_notify: Notify,
    /// The host memory reserved for pages, the checkpoint buffer and the log buffer.
    _reservations: [Reservation; 3],
}

impl PageMemory {
    /// Opens the page files of `partitions` and reserves memory.
    pub(crate) async fn open(
        host: &Host,
        config: &Config,
        partitions: Vec<u32>,
    ) -> io::Result<Arc<PageMemory>> {
        let mut files = Vec::new();
        for partition in &partitions {
            let mode = OpenMode::CreateIfMissing;
            files.push(host.disk().open(&page_file_path(*partition), mode).await?);
        }
        let claim = |what, bytes| host.memory().reserve(what, bytes);
        let claims = [
            claim("pages", config.pages * PAGE_BYTES)?,
            claim("checkpoint buffer", config.checkpoint_buffer.0)?,
            claim("log buffer", config.log_buffer.0)?,
        ];
        let capacity_pages = config.pages as u32;
        let limit = if host.is_bug_enabled(InjectedBug("dirty_limit_passed")) {
            970
        } else {
            DIRTY_HARD_LIMIT_PERMILLE
        };
        let inner = PageMemoryState {
            cache: PageCache::new(capacity_pages, partitions.len()),
            throttle: WriteThrottle::new(config.throttling),
            running_checkpoint: None,
            eviction_started: false,
            writers_parked_time: Duration::ZERO,
            last_throttle_check: host.now(),
            last_throttle_event: None,
            corrupt_page_count: 0,
        };
        Ok(Arc::new(PageMemory {
            host: host.clone(),
            partition_numbers: partitions,
            files,
            capacity_pages,
            checkpoint_buffer_pages: (config.checkpoint_buffer.0 / PAGE_BYTES) as u32,
            dirty_hard_limit: (u64::from(capacity_pages) * limit / 1_000) as u32,
            state: Mutex::new(inner),
            checkpoint_lock: RwLock::new(()),
            space_notify: Notify::new(),
            checkpoint_due_notify: Notify::new(),
            unthrottle_notify: Notify::new(),
            _reservations: claims,
        }))
    }

    /// The number of dirty pages at which a checkpoint is due.
    fn dirty_soft_limit(&self) -> u32 {
        (u64::from(self.capacity_pages) * DIRTY_SOFT_LIMIT_PERMILLE / 1_000) as u32
    }

    /// Runs `job` in replay mode: the file's pages are already on disk, so using them costs
    /// nothing.
    pub(crate) fn run_in_replay_mode(
        &self,
        file_index: usize,
        job: impl FnOnce(&mut PageAccessor<'_>),
    ) {
        let cache = &mut self.state.lock().cache;
        let mut effects = PageEffects::default();
        job(&mut PageAccessor {
            cache,
            file_index,
            apply_mode: NewOrReplay::Replay,
            effects: &mut effects,
        });
    }

    /// Calls `job` for each of `steps` steps, each of which changes the pages of at most one row.
    /// `work` is charged once for all steps. If too many pages are dirty, the remaining steps wait
    /// for the next checkpoint.
    pub(crate) async fn modify_pages(
        &self,
        thread: &Thread,
        mut work: Work,
        (file_index, steps): (usize, usize),
        mut job: impl FnMut(usize, &mut PageAccessor<'_>),
    ) -> io::Result<()> {
        let mut step = 0;
        while step < steps {
            let guard = self.checkpoint_lock.read().await;
            let space_freed = self.space_notify.notified();
            if self.must_block_writers(&self.state.lock()) {
                drop(guard);
                self.checkpoint_due_notify.notify_one();
                space_freed.await;
                continue;
            }
            let effects = thread.run_job(work, || {
                let mut inner = self.state.lock();
                let mut effects = PageEffects::default();
                while step < steps && !self.must_block_writers(&inner) {
                    let cache = &mut inner.cache;
                    job(
                        step,
                        &mut PageAccessor {
                            cache,
                            file_index,
                            apply_mode: NewOrReplay::New,
                            effects: &mut effects,
                        },
                    );
                    step += 1;
                }
                effects
            });
            let effects = effects.await;
            drop(guard);
            if effects != PageEffects::default() {
                self.do_io_and_throttle(file_index, &effects).await?;
            }
            work = ALREADY_CHARGED_WORK;
        }
        Ok(())
    }

    /// Returns whether one more row could exceed the dirty limit or overflow the checkpoint buffer.
    fn must_block_writers(&self, inner: &PageMemoryState) -> bool {
        inner.cache.dirty_count() + DIRTY_PAGES_PER_ROW_MAX > self.dirty_hard_limit
            || inner.cache.checkpoint_buffer_pages() + DIRTY_PAGES_PER_ROW_MAX
                > self.checkpoint_buffer_pages
    }

    /// Returns the bytes that a checkpoint writes for `pages`.
    pub(crate) fn checkpoint_page_images(&self, file: usize, pages: &[u32]) -> Chunks {
        self.state.lock().cache.file_contents(file).checkpoint_page_images(pages)
    }

    /// Verifies the checksums of pages read from disk and counts the failures.
    pub(crate) fn verify_checksums(&self, file: usize, read: &Chunks) {
        let mut inner = self.state.lock();
        inner.corrupt_page_count += inner.cache.file_contents(file).count_corrupt(read);
    }

    /// Returns the mismatches that `job` finds in a file's pages, plus the corrupt pages read from
    /// disk.
    pub(crate) fn count_content_errors(
        &self,
        file: usize,
        job: impl FnOnce(&FilePageContents) -> u64,
    ) -> u64 {
        let inner = self.state.lock();
        job(inner.cache.file_contents(file)) + inner.corrupt_page_count
    }

    /// Performs the page reads and eviction writes in `effects`, then parks the writer if it is
    /// throttled.
    async fn do_io_and_throttle(&self, file: usize, effects: &PageEffects) -> io::Result<()> {
        // Subscribe first, so that a notification during the I/O is not missed.
        let unthrottled = self.unthrottle_notify.notified();
        let wait = self.account_page_effects(effects);
        for (file, page) in &effects.evicted_pages_to_write {
            let file = *file as usize;
            let at = u64::from(*page) * PAGE_BYTES;
            let contents = self.checkpoint_page_images(file, &[*page]);
            match self.files[file].write_at(IoClass("replace"), vec![(at, contents)]).await {
                // A full disk is ignored: the checkpoint also writes this page, and waits for
                // space.
                Err(error) if !is_disk_full(&error) => return Err(error),
                _ => {}
            }
        }
        for _ in 0..effects.pages_to_read {
            self.files[file].read_at(0, PAGE_BYTES).await?;
        }
        if wait >= MIN_PARK_TIME {
            let clock = self.host.clock();
            let began = clock.now();
            let _ = clock.timeout(wait, unthrottled).await;
            self.state.lock().writers_parked_time += clock.now().since(began);
        }
        Ok(())
    }

    /// Updates the checkpoint and throttling state for `effects`, and returns how long the writer
    /// must park.
    fn account_page_effects(&self, effects: &PageEffects) -> Duration {
        let now = self.host.now();
        let mut inner = self.state.lock();
        let inner = &mut *inner;
        if effects.evicted_any && !std::mem::replace(&mut inner.eviction_started, true) {
            self.host.emit(GridEvent::ReplacementStarted);
        }
        let dirty_pages = inner.cache.dirty_count();
        if dirty_pages >= self.dirty_soft_limit() && inner.running_checkpoint.is_none() {
            self.checkpoint_due_notify.notify_one();
        }
        let state = ThrottleInputs {
            dirty_pages,
            capacity_pages: self.capacity_pages,
            copied_pages: inner.cache.checkpoint_buffer_pages(),
            checkpoint_buffer_pages: self.checkpoint_buffer_pages,
            writer_count: THREADS_PER_POOL as u32,
        };
        let wait = inner.throttle.park_duration(
            now,
            effects.pages_dirtied,
            state,
            inner.running_checkpoint.as_ref(),
        );
        let elapsed = now.since(inner.last_throttle_check);
        let event_allowed = inner
            .last_throttle_event
            .is_none_or(|stated| now.since(stated) >= THROTTLE_EVENT_INTERVAL);
        if elapsed >= THROTTLED_TIME_SAMPLE_PERIOD && event_allowed {
            let fraction = inner.writers_parked_time.as_micros() * 1_000
                / (elapsed.as_micros() * THREADS_PER_POOL as u128);
            (inner.writers_parked_time, inner.last_throttle_check) = (Duration::ZERO, now);
            if fraction as u64 > THROTTLE_EVENT_PERMILLE {
                inner.last_throttle_event = Some(now);
                let parked = (fraction as u64).min(1_000);
                self.host.emit(GridEvent::Throttled { parked, dirty: dirty_pages.into() });
            }
        }
        wait
    }

    /// Takes the checkpoint lock exclusively, blocking all page changes.
    pub(crate) async fn block_writers(&self) -> RwLockWriteGuard<'_, ()> {
        self.checkpoint_lock.write().await
    }

    /// Marks each file's dirty pages for a checkpoint and returns them. The caller must have
    /// blocked writers.
    pub(crate) fn begin_checkpoint(&self, began: Mono) -> Vec<Vec<u32>> {
        let mut inner = self.state.lock();
        let ratio = f64::from(inner.cache.dirty_count()) / f64::from(self.capacity_pages);
        let pages = inner.cache.begin_checkpoint();
        let count = pages.iter().map(|file| file.len() as u32).sum();
        inner.running_checkpoint = Some(inner.throttle.begin_checkpoint(began, count, ratio));
        if !self.host.is_bug_enabled(InjectedBug("room_untold")) {
            self.space_notify.notify_waiters();
        }
        pages
    }

    /// Takes up to `limit` pages to write next, in order. If the checkpoint buffer is nearly full,
    /// pages copied there come first.
    pub(crate) fn take_pages_to_write(
        &self,
        file: usize,
        left: &mut Vec<u32>,
        limit: usize,
    ) -> Vec<u32> {
        let region = &self.state.lock().cache;
        let limit = limit.min(left.len());
        if is_buffer_nearly_full(region.checkpoint_buffer_pages(), self.checkpoint_buffer_pages) {
            left.sort_by_key(|page| !region.is_in_checkpoint_buffer(file, *page));
        }
        left.drain(..limit).collect()
    }

    /// Records that the checkpoint has written `pages`.
    pub(crate) fn record_written(&self, file: usize, pages: &[u32]) {
        let mut inner = self.state.lock();
        let was_nearly_full = is_buffer_nearly_full(
            inner.cache.checkpoint_buffer_pages(),
            self.checkpoint_buffer_pages,
        );
        let full = self.must_block_writers(&inner);
        inner.cache.record_written(file, pages);
        if was_nearly_full
            && !is_buffer_nearly_full(
                inner.cache.checkpoint_buffer_pages(),
                self.checkpoint_buffer_pages,
            )
        {
            self.unthrottle_notify.notify_waiters();
        }
        if full && !self.must_block_writers(&inner) {
            self.space_notify.notify_waiters();
        }
        if let Some(running) = &mut inner.running_checkpoint {
            running.written_pages += pages.len() as u32;
        }
    }

    /// Records that the checkpoint has fsynced `pages` more pages.
    pub(crate) fn record_synced(&self, pages: usize) {
        if let Some(running) = &mut self.state.lock().running_checkpoint {
            running.synced_pages += pages as u32;
        }
    }

    /// Ends the checkpoint, given the time it spent writing and fsyncing.
    pub(crate) fn end_checkpoint(&self, writing: Duration, syncing: Duration) {
        let mut inner = self.state.lock();
        let pages = inner.running_checkpoint.take().map_or(0, |running| running.total_pages);
        inner.throttle.record_checkpoint(pages, writing, syncing);
        self.unthrottle_notify.notify_waiters();
    }

    /// Whether the dirty page count requires a checkpoint.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.state.lock().cache.dirty_count() >= self.dirty_soft_limit()
    }

    /// Whether a checkpoint is in progress.
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.state.lock().running_checkpoint.is_some()
    }

    /// The open file of a partition's pages.
    pub(crate) fn file(&self, file: usize) -> &File {
        &self.files[file]
    }

    /// Retries `attempt` for as long as it fails because the disk is full.
    pub(crate) async fn retry_while_disk_full<T, F>(&self, attempt: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        let mut waiting = false;
        loop {
            match attempt().await {
                Err(error) if is_disk_full(&error) => {}
                done => {
                    if waiting {
                        self.host.emit(GridEvent::PagesRoom);
                    }
                    return done;
                }
            }
            if !std::mem::replace(&mut waiting, true) {
                self.host.emit(GridEvent::PagesWait);
            }
            self.host.clock().sleep(DISK_FULL_RETRY_DELAY).await;
        }
    }
}
