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
    Chunks, Class, File, Host, Mono, Mutex, OpenMode, Plant, Reservation, Thread, Work, is_full,
};
use tokio::sync::{Notify, RwLock, RwLockWriteGuard};

use crate::Config;
use crate::PAGE;
use crate::event::GridEvent;
use crate::page_contents::PageContents;
use crate::placement::STRIPES;
use crate::region::{PageEffects, Region};
use crate::store::{ApplyMode, Pages};
use crate::throttle::{
    HARD_LIMIT, MemoryUsage, Progress, SOFT_LIMIT, Throttle, is_buffer_nearly_full,
};

/// The maximum number of pages that one row dirties: the table's last page, plus a leaf and its new
/// sibling in each of three trees.
const ROW_PAGES: u32 = 7;

/// The minimum park time. Shorter waits are not worth a syscall.
const MIN_PARK: Duration = Duration::from_micros(10);
/// How often the time spent throttled is measured.
const THROTTLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const THROTTLE_EVENT_INTERVAL: Duration = Duration::from_secs(10);
/// `Throttled` is emitted if writers were parked for more than this fraction of the time, in
/// thousandths.
const THROTTLE_EVENT_THRESHOLD: u64 = 200;
/// Stands for the remaining steps of work whose CPU time has already been charged.
const ALREADY_CHARGED: Work = Work { kind: "paid", bytes: 0 };
/// The delay between attempts to write to a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns the path of a partition's main page file.
pub(crate) fn page_file(partition: u32) -> String {
    format!("pages/{partition:04}")
}

struct Inner {
    region: Region,
    throttle: Throttle,
    running: Option<Progress>,
    eviction_started: bool,
    /// The total time that writers were parked since `last_check`.
    parked: Duration,
    last_check: Mono,
    last_event: Option<Mono>,
    /// The number of pages that were corrupt when read back.
    corrupt_pages: u64,
}

/// The page memory of one node.
pub(crate) struct PageMemory {
    pub(crate) host: Host,
    /// The partitions stored on this node, in the same order as `files`.
    pub(crate) partitions: Vec<u32>,
    files: Vec<File>,
    pub(crate) capacity: u32,
    buffer_capacity: u32,
    /// The number of dirty pages at which writers block.
    limit: u32,
    inner: Mutex<Inner>,
    checkpoint_lock: RwLock<()>,
    /// Notified when a checkpoint makes room for more dirty pages.
    space_available: Notify,
    /// Notified when the dirty page count requires a checkpoint.
    pub(crate) checkpoint_needed: Notify,
    /// Notified when throttled writers can resume.
    unthrottled: Notify,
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
            files.push(host.disk().open(&page_file(*partition), mode).await?);
        }
        let claim = |what, bytes| host.memory().claim(what, bytes);
        let claims = [
            claim("pages", config.pages * PAGE)?,
            claim("checkpoint buffer", config.checkpoint_buffer.0)?,
            claim("log buffer", config.log_buffer.0)?,
        ];
        let capacity = config.pages as u32;
        let limit = if host.planted(Plant("dirty_limit_passed")) { 970 } else { HARD_LIMIT };
        let inner = Inner {
            region: Region::new(capacity, partitions.len()),
            throttle: Throttle::new(config.throttling),
            running: None,
            eviction_started: false,
            parked: Duration::ZERO,
            last_check: host.now(),
            last_event: None,
            corrupt_pages: 0,
        };
        Ok(Arc::new(PageMemory {
            host: host.clone(),
            partitions,
            files,
            capacity,
            buffer_capacity: (config.checkpoint_buffer.0 / PAGE) as u32,
            limit: (u64::from(capacity) * limit / 1_000) as u32,
            inner: Mutex::new(inner),
            checkpoint_lock: RwLock::new(()),
            space_available: Notify::new(),
            checkpoint_needed: Notify::new(),
            unthrottled: Notify::new(),
            _reservations: claims,
        }))
    }

    /// The number of dirty pages at which a checkpoint is due.
    fn soft_limit(&self) -> u32 {
        (u64::from(self.capacity) * SOFT_LIMIT / 1_000) as u32
    }

    /// Runs `job` in replay mode: the file's pages are already on disk, so using them costs
    /// nothing.
    pub(crate) fn replay(&self, file: usize, job: impl FnOnce(&mut Pages<'_>)) {
        let region = &mut self.inner.lock().region;
        let mut effects = PageEffects::default();
        job(&mut Pages { region, file, mode: ApplyMode::Replay, effects: &mut effects });
    }

    /// Calls `job` for each of `steps` steps, each of which changes the pages of at most one row.
    /// `work` is charged once for all steps. If too many pages are dirty, the remaining steps wait
    /// for the next checkpoint.
    pub(crate) async fn change(
        &self,
        thread: &Thread,
        mut work: Work,
        (file, steps): (usize, usize),
        mut job: impl FnMut(usize, &mut Pages<'_>),
    ) -> io::Result<()> {
        let mut step = 0;
        while step < steps {
            let guard = self.checkpoint_lock.read().await;
            let room = self.space_available.notified();
            if self.is_full(&self.inner.lock()) {
                drop(guard);
                self.checkpoint_needed.notify_one();
                room.await;
                continue;
            }
            let effects = thread.run(work, || {
                let mut inner = self.inner.lock();
                let mut effects = PageEffects::default();
                while step < steps && !self.is_full(&inner) {
                    let region = &mut inner.region;
                    job(
                        step,
                        &mut Pages { region, file, mode: ApplyMode::New, effects: &mut effects },
                    );
                    step += 1;
                }
                effects
            });
            let effects = effects.await;
            drop(guard);
            if effects != PageEffects::default() {
                self.do_io_and_throttle(file, &effects).await?;
            }
            work = ALREADY_CHARGED;
        }
        Ok(())
    }

    /// Returns whether one more row could exceed the dirty limit or overflow the checkpoint buffer.
    fn is_full(&self, inner: &Inner) -> bool {
        inner.region.dirty() + ROW_PAGES > self.limit
            || inner.region.buffered() + ROW_PAGES > self.buffer_capacity
    }

    /// Returns the bytes that a checkpoint writes for `pages`.
    pub(crate) fn contents(&self, file: usize, pages: &[u32]) -> Chunks {
        self.inner.lock().region.contents(file).checkpoint_bytes(pages)
    }

    /// Verifies the checksums of pages read from disk and counts the failures.
    pub(crate) fn verify(&self, file: usize, read: &Chunks) {
        let mut inner = self.inner.lock();
        inner.corrupt_pages += inner.region.contents(file).count_corrupt(read);
    }

    /// Returns the mismatches that `job` finds in a file's pages, plus the corrupt pages read from
    /// disk.
    pub(crate) fn count_mismatches(
        &self,
        file: usize,
        job: impl FnOnce(&PageContents) -> u64,
    ) -> u64 {
        let inner = self.inner.lock();
        job(inner.region.contents(file)) + inner.corrupt_pages
    }

    /// Performs the page reads and eviction writes in `effects`, then parks the writer if it is
    /// throttled.
    async fn do_io_and_throttle(&self, file: usize, effects: &PageEffects) -> io::Result<()> {
        // Subscribe first, so that a notification during the I/O is not missed.
        let unthrottled = self.unthrottled.notified();
        let wait = self.account_for(effects);
        for (file, page) in &effects.write_backs {
            let file = *file as usize;
            let at = u64::from(*page) * PAGE;
            let contents = self.contents(file, &[*page]);
            match self.files[file].write_at(Class("replace"), vec![(at, contents)]).await {
                // A full disk is ignored: the checkpoint also writes this page, and waits for
                // space.
                Err(error) if !is_full(&error) => return Err(error),
                _ => {}
            }
        }
        for _ in 0..effects.read {
            self.files[file].read_at(0, PAGE).await?;
        }
        if wait >= MIN_PARK {
            let clock = self.host.clock();
            let began = clock.now();
            let _ = clock.within(wait, unthrottled).await;
            self.inner.lock().parked += clock.now().since(began);
        }
        Ok(())
    }

    /// Updates the checkpoint and throttling state for `effects`, and returns how long the writer
    /// must park.
    fn account_for(&self, effects: &PageEffects) -> Duration {
        let now = self.host.now();
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if effects.evicted && !std::mem::replace(&mut inner.eviction_started, true) {
            self.host.emit(GridEvent::ReplacementStarted);
        }
        let dirty = inner.region.dirty();
        if dirty >= self.soft_limit() && inner.running.is_none() {
            self.checkpoint_needed.notify_one();
        }
        let state = MemoryUsage {
            dirty,
            capacity: self.capacity,
            buffered: inner.region.buffered(),
            buffer_capacity: self.buffer_capacity,
            writers: STRIPES as u32,
        };
        let wait = inner.throttle.park(now, effects.dirtied, state, inner.running.as_ref());
        let elapsed = now.since(inner.last_check);
        let event_allowed =
            inner.last_event.is_none_or(|stated| now.since(stated) >= THROTTLE_EVENT_INTERVAL);
        if elapsed >= THROTTLE_CHECK_INTERVAL && event_allowed {
            let fraction =
                inner.parked.as_micros() * 1_000 / (elapsed.as_micros() * STRIPES as u128);
            (inner.parked, inner.last_check) = (Duration::ZERO, now);
            if fraction as u64 > THROTTLE_EVENT_THRESHOLD {
                inner.last_event = Some(now);
                let parked = (fraction as u64).min(1_000);
                self.host.emit(GridEvent::Throttled { parked, dirty: dirty.into() });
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
        let mut inner = self.inner.lock();
        let ratio = f64::from(inner.region.dirty()) / f64::from(self.capacity);
        let pages = inner.region.begin_checkpoint();
        let count = pages.iter().map(|file| file.len() as u32).sum();
        inner.running = Some(inner.throttle.begin_checkpoint(began, count, ratio));
        if !self.host.planted(Plant("room_untold")) {
            self.space_available.notify_waiters();
        }
        pages
    }

    /// Takes up to `limit` pages to write next, in order. If the checkpoint buffer is nearly full,
    /// pages copied there come first.
    pub(crate) fn next_pages(&self, file: usize, left: &mut Vec<u32>, limit: usize) -> Vec<u32> {
        let region = &self.inner.lock().region;
        let limit = limit.min(left.len());
        if is_buffer_nearly_full(region.buffered(), self.buffer_capacity) {
            left.sort_by_key(|page| !region.is_copied(file, *page));
        }
        left.drain(..limit).collect()
    }

    /// Records that the checkpoint has written `pages`.
    pub(crate) fn record_written(&self, file: usize, pages: &[u32]) {
        let mut inner = self.inner.lock();
        let was_nearly_full = is_buffer_nearly_full(inner.region.buffered(), self.buffer_capacity);
        let full = self.is_full(&inner);
        inner.region.record_written(file, pages);
        if was_nearly_full && !is_buffer_nearly_full(inner.region.buffered(), self.buffer_capacity)
        {
            self.unthrottled.notify_waiters();
        }
        if full && !self.is_full(&inner) {
            self.space_available.notify_waiters();
        }
        if let Some(running) = &mut inner.running {
            running.written += pages.len() as u32;
        }
    }

    /// Records that the checkpoint has fsynced `pages` more pages.
    pub(crate) fn record_synced(&self, pages: usize) {
        if let Some(running) = &mut self.inner.lock().running {
            running.synced += pages as u32;
        }
    }

    /// Ends the checkpoint, given the time it spent writing and fsyncing.
    pub(crate) fn end_checkpoint(&self, writing: Duration, syncing: Duration) {
        let mut inner = self.inner.lock();
        let pages = inner.running.take().map_or(0, |running| running.pages);
        inner.throttle.record_checkpoint(pages, writing, syncing);
        self.unthrottled.notify_waiters();
    }

    /// Whether the dirty page count requires a checkpoint.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.inner.lock().region.dirty() >= self.soft_limit()
    }

    /// Whether a checkpoint is in progress.
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.inner.lock().running.is_some()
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
                Err(error) if is_full(&error) => {}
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
