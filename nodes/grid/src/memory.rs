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
use crate::place::STRIPES;
use crate::region::{Region, Touched};
use crate::shelf::Shelf;
use crate::store::{Pages, Way};
use crate::throttle::{HARD, Progress, SOFT, State, Throttle, is_scarce};

/// The maximum number of pages that one row dirties: the table's last page, plus a leaf and its new
/// sibling in each of three trees.
const ROW_PAGES: u32 = 7;

/// The minimum park time. Shorter waits are not worth a syscall.
const PARK_LEAST: Duration = Duration::from_micros(10);
/// How often the time spent throttled is measured.
const LOOK: Duration = Duration::from_secs(1);
const STATED: Duration = Duration::from_secs(10);
/// `Throttled` is emitted if writers were parked for more than this fraction of the time, in
/// thousandths.
const NOTABLE: u64 = 200;
/// Stands for the remaining steps of work whose CPU time has already been charged.
const PAID: Work = Work { kind: "paid", bytes: 0 };
/// The delay between attempts to write to a full disk.
const ROOM_PAUSE: Duration = Duration::from_millis(100);

/// Returns the path of a partition's main page file.
pub(crate) fn page_file(partition: u32) -> String {
    format!("pages/{partition:04}")
}

struct Inner {
    region: Region,
    throttle: Throttle,
    running: Option<Progress>,
    replaces: bool,
    /// The total time that writers were parked since `last_check`.
    parked: Duration,
    looked: Mono,
    stated: Option<Mono>,
    /// The number of pages that were corrupt when read back.
    harmed: u64,
}

/// The page memory of one node.
pub(crate) struct Memory {
    pub(crate) host: Host,
    /// The partitions stored on this node, in the same order as `files`.
    pub(crate) partitions: Vec<u32>,
    files: Vec<File>,
    pub(crate) capacity: u32,
    buffer: u32,
    /// The number of dirty pages at which writers block.
    limit: u32,
    inner: Mutex<Inner>,
    gate: RwLock<()>,
    /// Notified when a checkpoint makes room for more dirty pages.
    room: Notify,
    /// Notified when the dirty page count requires a checkpoint.
    pub(crate) needed: Notify,
    /// Notified when throttled writers can resume.
    relief: Notify,
    /// The host memory reserved for pages, the checkpoint buffer and the log buffer.
    _claims: [Reservation; 3],
}

impl Memory {
    /// Opens the page files of `partitions` and reserves memory.
    pub(crate) async fn open(
        host: &Host,
        config: &Config,
        partitions: Vec<u32>,
    ) -> io::Result<Arc<Memory>> {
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
        let limit = if host.planted(Plant("dirty_limit_passed")) { 970 } else { HARD };
        let inner = Inner {
            region: Region::new(capacity, partitions.len()),
            throttle: Throttle::new(config.throttling),
            running: None,
            replaces: false,
            parked: Duration::ZERO,
            looked: host.now(),
            stated: None,
            harmed: 0,
        };
        Ok(Arc::new(Memory {
            host: host.clone(),
            partitions,
            files,
            capacity,
            buffer: (config.checkpoint_buffer.0 / PAGE) as u32,
            limit: (u64::from(capacity) * limit / 1_000) as u32,
            inner: Mutex::new(inner),
            gate: RwLock::new(()),
            room: Notify::new(),
            needed: Notify::new(),
            relief: Notify::new(),
            _claims: claims,
        }))
    }

    /// The number of dirty pages at which a checkpoint is due.
    fn soft(&self) -> u32 {
        (u64::from(self.capacity) * SOFT / 1_000) as u32
    }

    /// Runs `job` in replay mode: the file's pages are already on disk, so using them costs
    /// nothing.
    pub(crate) fn recall(&self, file: usize, job: impl FnOnce(&mut Pages<'_>)) {
        let region = &mut self.inner.lock().region;
        let mut touched = Touched::default();
        job(&mut Pages { region, file, way: Way::Recalled, touched: &mut touched });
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
            let guard = self.gate.read().await;
            let room = self.room.notified();
            if self.is_full(&self.inner.lock()) {
                drop(guard);
                self.needed.notify_one();
                room.await;
                continue;
            }
            let touched = thread.run(work, || {
                let mut inner = self.inner.lock();
                let mut touched = Touched::default();
                while step < steps && !self.is_full(&inner) {
                    let region = &mut inner.region;
                    job(step, &mut Pages { region, file, way: Way::New, touched: &mut touched });
                    step += 1;
                }
                touched
            });
            let touched = touched.await;
            drop(guard);
            if touched != Touched::default() {
                self.pay(file, &touched).await?;
            }
            work = PAID;
        }
        Ok(())
    }

    /// Returns whether one more row could exceed the dirty limit or overflow the checkpoint buffer.
    fn is_full(&self, inner: &Inner) -> bool {
        inner.region.dirty() + ROW_PAGES > self.limit
            || inner.region.buffered() + ROW_PAGES > self.buffer
    }

    /// Returns the bytes that a checkpoint writes for `pages`.
    pub(crate) fn contents(&self, file: usize, pages: &[u32]) -> Chunks {
        self.inner.lock().region.shelf(file).contents(pages)
    }

    /// Verifies the checksums of pages read from disk and counts the failures.
    pub(crate) fn compare(&self, file: usize, read: &Chunks) {
        let mut inner = self.inner.lock();
        inner.harmed += inner.region.shelf(file).harmed(read);
    }

    /// Returns the mismatches that `job` finds in a file's pages, plus the corrupt pages read from
    /// disk.
    pub(crate) fn amiss(&self, file: usize, job: impl FnOnce(&Shelf) -> u64) -> u64 {
        let inner = self.inner.lock();
        job(inner.region.shelf(file)) + inner.harmed
    }

    /// Performs the page reads and eviction writes in `effects`, then parks the writer if it is
    /// throttled.
    async fn pay(&self, file: usize, touched: &Touched) -> io::Result<()> {
        // Subscribe first, so that a notification during the I/O is not missed.
        let relieved = self.relief.notified();
        let wait = self.settle(touched);
        for (file, page) in &touched.wrote {
            let file = *file as usize;
            let at = u64::from(*page) * PAGE;
            let said = self.contents(file, &[*page]);
            match self.files[file].write_at(Class("replace"), vec![(at, said)]).await {
                // A full disk is ignored: the checkpoint also writes this page, and waits for
                // space.
                Err(error) if !is_full(&error) => return Err(error),
                _ => {}
            }
        }
        for _ in 0..touched.read {
            self.files[file].read_at(0, PAGE).await?;
        }
        if wait >= PARK_LEAST {
            let clock = self.host.clock();
            let began = clock.now();
            let _ = clock.within(wait, relieved).await;
            self.inner.lock().parked += clock.now().since(began);
        }
        Ok(())
    }

    /// Updates the checkpoint and throttling state for `effects`, and returns how long the writer
    /// must park.
    fn settle(&self, touched: &Touched) -> Duration {
        let now = self.host.now();
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if touched.replaced && !std::mem::replace(&mut inner.replaces, true) {
            self.host.emit(GridEvent::ReplacementStarted);
        }
        let dirty = inner.region.dirty();
        if dirty >= self.soft() && inner.running.is_none() {
            self.needed.notify_one();
        }
        let state = State {
            dirty,
            capacity: self.capacity,
            buffered: inner.region.buffered(),
            buffer: self.buffer,
            writers: STRIPES as u32,
        };
        let wait = inner.throttle.park(now, touched.dirtied, state, inner.running.as_ref());
        let passed = now.since(inner.looked);
        let silent = inner.stated.is_none_or(|stated| now.since(stated) >= STATED);
        if passed >= LOOK && silent {
            let share = inner.parked.as_micros() * 1_000 / (passed.as_micros() * STRIPES as u128);
            (inner.parked, inner.looked) = (Duration::ZERO, now);
            if share as u64 > NOTABLE {
                inner.stated = Some(now);
                let parked = (share as u64).min(1_000);
                self.host.emit(GridEvent::Throttled { parked, dirty: dirty.into() });
            }
        }
        wait
    }

    /// Takes the checkpoint lock exclusively, blocking all page changes.
    pub(crate) async fn close(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().await
    }

    /// Marks each file's dirty pages for a checkpoint and returns them. The caller must have
    /// blocked writers.
    pub(crate) fn begin_checkpoint(&self, began: Mono) -> Vec<Vec<u32>> {
        let mut inner = self.inner.lock();
        let ratio = f64::from(inner.region.dirty()) / f64::from(self.capacity);
        let pages = inner.region.begin_checkpoint();
        let count = pages.iter().map(|file| file.len() as u32).sum();
        inner.running = Some(inner.throttle.begins(began, count, ratio));
        if !self.host.planted(Plant("room_untold")) {
            self.room.notify_waiters();
        }
        pages
    }

    /// Takes up to `limit` pages to write next, in order. If the checkpoint buffer is nearly full,
    /// pages copied there come first.
    pub(crate) fn next_pages(&self, file: usize, left: &mut Vec<u32>, most: usize) -> Vec<u32> {
        let region = &self.inner.lock().region;
        let most = most.min(left.len());
        if is_scarce(region.buffered(), self.buffer) {
            left.sort_by_key(|page| !region.is_copied(file, *page));
        }
        left.drain(..most).collect()
    }

    /// Records that the checkpoint has written `pages`.
    pub(crate) fn written(&self, file: usize, pages: &[u32]) {
        let mut inner = self.inner.lock();
        let was = is_scarce(inner.region.buffered(), self.buffer);
        let full = self.is_full(&inner);
        inner.region.written(file, pages);
        if was && !is_scarce(inner.region.buffered(), self.buffer) {
            self.relief.notify_waiters();
        }
        if full && !self.is_full(&inner) {
            self.room.notify_waiters();
        }
        if let Some(running) = &mut inner.running {
            running.written += pages.len() as u32;
        }
    }

    /// Records that the checkpoint has fsynced `pages` more pages.
    pub(crate) fn synced(&self, pages: usize) {
        if let Some(running) = &mut self.inner.lock().running {
            running.synced += pages as u32;
        }
    }

    /// Ends the checkpoint, given the time it spent writing and fsyncing.
    pub(crate) fn end_checkpoint(&self, writing: Duration, syncing: Duration) {
        let mut inner = self.inner.lock();
        let pages = inner.running.take().map_or(0, |running| running.pages);
        inner.throttle.learns(pages, writing, syncing);
        self.relief.notify_waiters();
    }

    /// Whether the dirty page count requires a checkpoint.
    pub(crate) fn is_needy(&self) -> bool {
        self.inner.lock().region.dirty() >= self.soft()
    }

    /// Whether a checkpoint is in progress.
    pub(crate) fn is_busy(&self) -> bool {
        self.inner.lock().running.is_some()
    }

    /// The open file of a partition's pages.
    pub(crate) fn file(&self, file: usize) -> &File {
        &self.files[file]
    }

    /// Retries `attempt` for as long as it fails because the disk is full.
    pub(crate) async fn with_room<T, F>(&self, attempt: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        let mut waits = false;
        loop {
            match attempt().await {
                Err(error) if is_full(&error) => {}
                done => {
                    if waits {
                        self.host.emit(GridEvent::PagesRoom);
                    }
                    return done;
                }
            }
            if !std::mem::replace(&mut waits, true) {
                self.host.emit(GridEvent::PagesWait);
            }
            self.host.clock().sleep(ROOM_PAUSE).await;
        }
    }
}
