//! The page memory at work: who changes pages does so under a lock that a checkpoint takes whole when it
//! begins, pays for pages that had to be read or written, and waits if too many are dirty. Nothing here
//! knows what lies on a page.
//!
//! Left out: waits for a frame that somebody else is writing, and a lock for each page. Pages that are read
//! come from the system's cache, which has room for all that a node writes.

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

/// Pages that a row dirties at most: the last one of the table, and in three trees a leaf and its new half.
const ROW_PAGES: u32 = 7;

/// Shorter waits are not worth a system call.
const PARK_LEAST: Duration = Duration::from_micros(10);
/// How often throttling is looked at, and stated at most.
const LOOK: Duration = Duration::from_secs(1);
const STATED: Duration = Duration::from_secs(10);
/// Throttling is stated if writers were held up for more than this share of the time, in thousandths.
const NOTABLE: u64 = 200;
/// What is left of work that was paid for.
const PAID: Work = Work { kind: "paid", bytes: 0 };
/// Pause between two attempts to write to a full disk.
const ROOM_PAUSE: Duration = Duration::from_millis(100);

/// The file of a partition's pages.
pub(crate) fn page_file(partition: u32) -> String {
    format!("pages/{partition:04}")
}

struct Inner {
    region: Region,
    throttle: Throttle,
    running: Option<Progress>,
    replaces: bool,
    /// How long writers were held up since throttling was last looked at, when that was, and when it was
    /// last stated.
    parked: Duration,
    looked: Mono,
    stated: Option<Mono>,
    /// Pages that were read back otherwise than they were written.
    harmed: u64,
}

/// The page memory of one node.
pub(crate) struct Memory {
    pub(crate) host: Host,
    /// By number the files of this node's partitions.
    pub(crate) partitions: Vec<u32>,
    files: Vec<File>,
    pub(crate) capacity: u32,
    buffer: u32,
    /// Dirty pages at which writers stop.
    limit: u32,
    inner: Mutex<Inner>,
    gate: RwLock<()>,
    /// Dirty pages were marked, so that there is room for more.
    room: Notify,
    /// Too many are dirty.
    pub(crate) needed: Notify,
    /// There is no reason any more to hold writers up.
    relief: Notify,
    /// What pages, their copies and the log's buffer take of the machine's memory.
    _claims: [Reservation; 3],
}

impl Memory {
    /// The memory of a node that holds these partitions.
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

    /// Dirty pages at which a checkpoint is due.
    fn soft(&self) -> u32 {
        (u64::from(self.capacity) * SOFT / 1_000) as u32
    }

    /// Lets `job` use pages of a file as the boot finds them, which costs nothing.
    pub(crate) fn recall(&self, file: usize, job: impl FnOnce(&mut Pages<'_>)) {
        let region = &mut self.inner.lock().region;
        let mut touched = Touched::default();
        job(&mut Pages { region, file, way: Way::Recalled, touched: &mut touched });
    }

    /// Has `job` do the steps of a piece of work, of which each changes the pages of one row at most.
    /// They are paid for together; where memory is full of dirty pages, the rest waits for the next
    /// checkpoint.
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

    /// Whether one more row could dirty too many pages, or copy more than the checkpoint buffer holds.
    fn is_full(&self, inner: &Inner) -> bool {
        inner.region.dirty() + ROW_PAGES > self.limit
            || inner.region.buffered() + ROW_PAGES > self.buffer
    }

    /// What a checkpoint writes for pages of a file.
    pub(crate) fn contents(&self, file: usize, pages: &[u32]) -> Chunks {
        self.inner.lock().region.shelf(file).contents(pages)
    }

    /// Compares pages of a file, as read from the disk, with what was written.
    pub(crate) fn compare(&self, file: usize, read: &Chunks) {
        let mut inner = self.inner.lock();
        inner.harmed += inner.region.shelf(file).harmed(read);
    }

    /// What `job` finds amiss on the pages of a file, and what was on the disk.
    pub(crate) fn amiss(&self, file: usize, job: impl FnOnce(&Shelf) -> u64) -> u64 {
        let inner = self.inner.lock();
        job(inner.region.shelf(file)) + inner.harmed
    }

    /// Reads and writes what a piece of work owes the disk, and waits as long as it has to.
    async fn pay(&self, file: usize, touched: &Touched) -> io::Result<()> {
        // What relieves writers from here on does so also while they read and write.
        let relieved = self.relief.notified();
        let wait = self.settle(touched);
        for (file, page) in &touched.wrote {
            let file = *file as usize;
            let at = u64::from(*page) * PAGE;
            let said = self.contents(file, &[*page]);
            match self.files[file].write_at(Class("replace"), vec![(at, said)]).await {
                // The checkpoint writes the page, too, and waits for room.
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

    /// Notes what a piece of work did, and says how long it has to wait.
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

    /// Keeps everybody from changing pages.
    pub(crate) async fn close(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().await
    }

    /// Marks the dirty pages of each file for a checkpoint. The memory is closed meanwhile.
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

    /// Takes the next pages of a file to write: those that wait in the checkpoint buffer first if that is
    /// scarce, else in their order.
    pub(crate) fn next_pages(&self, file: usize, left: &mut Vec<u32>, most: usize) -> Vec<u32> {
        let region = &self.inner.lock().region;
        let most = most.min(left.len());
        if is_scarce(region.buffered(), self.buffer) {
            left.sort_by_key(|page| !region.is_copied(file, *page));
        }
        left.drain(..most).collect()
    }

    /// The checkpoint has written these pages of a file.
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

    /// So many of them are on the device.
    pub(crate) fn synced(&self, pages: usize) {
        if let Some(running) = &mut self.inner.lock().running {
            running.synced += pages as u32;
        }
    }

    /// The checkpoint is over; so long it wrote, and then synced.
    pub(crate) fn end_checkpoint(&self, writing: Duration, syncing: Duration) {
        let mut inner = self.inner.lock();
        let pages = inner.running.take().map_or(0, |running| running.pages);
        inner.throttle.learns(pages, writing, syncing);
        self.relief.notify_waiters();
    }

    /// Whether so many pages are dirty that a checkpoint has to begin.
    pub(crate) fn is_needy(&self) -> bool {
        self.inner.lock().region.dirty() >= self.soft()
    }

    /// Whether a checkpoint runs.
    pub(crate) fn is_busy(&self) -> bool {
        self.inner.lock().running.is_some()
    }

    /// The open file of a partition's pages.
    pub(crate) fn file(&self, file: usize) -> &File {
        &self.files[file]
    }

    /// Tries until there is room on the disk.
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
