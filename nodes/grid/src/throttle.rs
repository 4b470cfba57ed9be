//! How long a writer is held up before it changes more pages, so that the running checkpoint ends before
//! memory is full of dirty pages. While none runs nobody waits.
//!
//! Each checkpoint begins with a share of the memory allowed to be dirty, at least half, and lets that
//! rise with its progress to nine tenths. Above that line pages may be dirtied as fast as would just
//! reach the limit when the checkpoint ends, which is expected to keep the pace of the one before; who is
//! faster parks for each page as long as one page takes at that speed. Where a buffer holds old contents
//! of pages and fills, parks grow with every page until it empties.
//!
//! Left out: the measurement of speeds over three intervals; here one quarter of a second follows the
//! other. Source: Apache Ignite 3, `PagesWriteSpeedBasedThrottle` and the exponential back-off of its
//! checkpoint buffer; `ratio` is the older rule, which knows no speeds.

use std::time::Duration;

use host::Mono;

use crate::config::Throttling;

/// The share of dirty pages at which writers stop, in thousandths, and at which a checkpoint begins.
pub(crate) const HARD: u64 = 900;
pub(crate) const SOFT: u64 = 750;
/// Over what time speeds are measured.
const WINDOW: Duration = Duration::from_millis(250);
/// Of a page that is written and not yet synced so much is done, until a checkpoint shows how much it is.
const WRITTEN: f64 = 5.0 / 6.0;
/// The first park for the checkpoint buffer, and by how much each is longer than the one before.
const BACKOFF_NS: f64 = 4_000.0;
const GROWTH: f64 = 1.05;
/// No single page is worth more.
const PARK_MAX: f64 = 1e9;

/// Whether a checkpoint buffer is so full that its pages are to be written before others.
pub(crate) fn is_scarce(buffered: u32, buffer: u32) -> bool {
    buffered > buffer / 3 * 2
}

/// How far a checkpoint is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) began: Mono,
    pub(crate) pages: u32,
    pub(crate) written: u32,
    pub(crate) synced: u32,
    /// The share of dirty pages that was allowed at its beginning.
    floor: f64,
    /// So much of a page is done when it is written.
    worth: f64,
}

impl Progress {
    /// A checkpoint of so many pages; `ratio` is the share of the memory that was dirty.
    pub(crate) fn new(began: Mono, pages: u32, ratio: f64) -> Progress {
        let floor = ratio.max(0.5);
        let worth = WRITTEN;
        Progress { began, pages, written: 0, synced: 0, floor, worth }
    }

    fn done(&self) -> f64 {
        f64::from(self.written) * self.worth + f64::from(self.synced) * (1.0 - self.worth)
    }
}

/// What the memory looks like to somebody who wants to change it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    pub(crate) dirty: u32,
    pub(crate) capacity: u32,
    pub(crate) buffered: u32,
    pub(crate) buffer: u32,
    /// How many write at a time.
    pub(crate) writers: u32,
}

/// The rule and what it has measured.
#[derive(Debug)]
pub(crate) struct Throttle {
    rule: Throttling,
    window: Mono,
    count: u32,
    /// Pages that are dirtied in a second.
    speed: f64,
    /// Pages in a row that found the buffer nearly full.
    backed_off: u32,
    /// What writing was of the last checkpoint's time.
    worth: f64,
    /// Pages that it had on disk a second; 0 before the first.
    pace: f64,
}

impl Throttle {
    pub(crate) fn new(rule: Throttling) -> Throttle {
        let window = Mono(0);
        let worth = WRITTEN;
        Throttle { rule, window, count: 0, speed: 0.0, backed_off: 0, worth, pace: 0.0 }
    }

    /// A checkpoint begins: so many pages, and the share of the memory that was dirty.
    pub(crate) fn begins(&self, now: Mono, pages: u32, ratio: f64) -> Progress {
        Progress { worth: self.worth, ..Progress::new(now, pages, ratio) }
    }

    /// A checkpoint of so many pages took so long to write, and then to sync.
    pub(crate) fn learns(&mut self, pages: u32, writing: Duration, syncing: Duration) {
        let writing = writing.as_secs_f64();
        let syncing = syncing.as_secs_f64();
        if writing + syncing > 0.0 && pages > 0 {
            self.worth = writing / (writing + syncing);
            self.pace = f64::from(pages) / (writing + syncing);
        }
    }

    /// So many pages became dirty.
    fn dirtied(&mut self, now: Mono, pages: u32) {
        let passed = now.since(self.window);
        if passed >= WINDOW {
            self.speed = f64::from(self.count) / passed.as_secs_f64();
            (self.window, self.count) = (now, 0);
        }
        self.count += pages;
    }

    /// How long to wait after having dirtied so many pages.
    pub(crate) fn park(
        &mut self,
        now: Mono,
        pages: u32,
        state: State,
        running: Option<&Progress>,
    ) -> Duration {
        self.dirtied(now, pages);
        let Some(running) = running else {
            self.backed_off = 0;
            return Duration::ZERO;
        };
        let ns = match is_scarce(state.buffered, state.buffer) {
            true => {
                self.backed_off += pages;
                BACKOFF_NS * GROWTH.powi(self.backed_off.min(500) as i32)
            }
            false => {
                self.backed_off = 0;
                if self.rule == Throttling::Off { 0.0 } else { self.page_ns(now, state, running) }
            }
        };
        Duration::from_nanos((ns.min(PARK_MAX) * f64::from(pages)) as u64)
    }

    /// The wait for one page because too many are dirty.
    fn page_ns(&self, now: Mono, state: State, running: &Progress) -> f64 {
        let capacity = f64::from(state.capacity);
        let dirty = f64::from(state.dirty) / capacity;
        let hard = HARD as f64 / 1e3;
        let progress = running.done() / f64::from(running.pages.max(1));
        let allowed = (progress * (1.0 - running.floor) + running.floor) * hard;
        if dirty <= allowed {
            return 0.0;
        }
        if self.rule == Throttling::Ratio {
            return BACKOFF_NS * GROWTH.powf((dirty - allowed) * 1e3);
        }
        let passed = now.since(running.began).as_secs_f64().max(1e-3);
        let left = (f64::from(running.pages) - running.done()).max(1.0);
        let pace = if self.pace > 0.0 { self.pace } else { running.done() / passed };
        if pace == 0.0 {
            return 0.0;
        }
        let ends_in = left / pace;
        let target = ((hard - dirty).max(0.0) * capacity / ends_in).max(1.0);
        let close = dirty + 0.05 > hard;
        let (compared, factor) = if close { (target * 0.8, 3.0) } else { (target, 1.0) };
        if self.speed <= compared {
            return 0.0;
        }
        factor * 1e9 * f64::from(state.writers) / target
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn state(dirty: u32) -> State {
        State { dirty, capacity: 1_000, buffered: 0, buffer: 300, writers: 4 }
    }

    /// A throttle that has seen so many pages a second.
    fn after(rule: Throttling, speed: u32) -> Throttle {
        let mut throttle = Throttle::new(rule);
        for quarter in 0..4 {
            throttle.dirtied(Mono(250 * MS * quarter), speed / 4);
        }
        throttle
    }

    #[test]
    fn nobody_waits_without_a_checkpoint_or_below_the_line() {
        let mut throttle = after(Throttling::Speed, 1_000);
        let now = Mono(1_000 * MS);
        assert_eq!(throttle.park(now, 10, state(890), None), Duration::ZERO);
        let running = Progress { written: 100, ..Progress::new(Mono(0), 700, 0.7) };
        assert_eq!(throttle.park(now, 10, state(600), Some(&running)), Duration::ZERO);
        assert!(throttle.park(now, 10, state(700), Some(&running)) > Duration::ZERO);
        assert_eq!(
            after(Throttling::Off, 9_999).park(now, 9, state(890), Some(&running)).as_nanos(),
            0
        );
    }

    #[test]
    fn who_is_faster_than_the_checkpoint_waits_so_that_it_ends_first() {
        // 83 of 750 pages are done in a second, so the rest takes eight; 100 pages may become dirty.
        let running = Progress { written: 100, ..Progress::new(Mono(0), 750, 0.75) };
        let mut throttle = after(Throttling::Speed, 1_000);
        let waits = throttle.park(Mono(1_000 * MS), 1, state(800), Some(&running));
        // Four writers, each one page in 320 ms: some 12 pages a second.
        assert!((300..340).contains(&waits.as_millis()), "{waits:?}");
        let mut slow = after(Throttling::Speed, 8);
        assert_eq!(slow.park(Mono(1_000 * MS), 1, state(800), Some(&running)), Duration::ZERO);
    }

    #[test]
    fn where_syncs_take_the_time_writing_counts_for_little() {
        let mut throttle = after(Throttling::Speed, 1_000);
        let now = Mono(1_000 * MS);
        let begins = |throttle: &Throttle| throttle.begins(Mono(0), 750, 0.75);
        // All pages are written after a second, and none is synced.
        let running = Progress { written: 750, ..begins(&throttle) };
        assert_eq!(throttle.park(now, 1, state(800), Some(&running)), Duration::ZERO);
        throttle.learns(750, Duration::from_secs(1), Duration::from_secs(49));
        let running = Progress { written: 750, ..begins(&throttle) };
        assert!(throttle.park(now, 1, state(800), Some(&running)) > Duration::ZERO);
    }

    #[test]
    fn parks_grow_while_the_buffer_is_full() {
        let running = Progress::new(Mono(0), 750, 0.75);
        let mut throttle = Throttle::new(Throttling::Speed);
        let full = State { buffered: 250, ..state(10) };
        let first = throttle.park(Mono(MS), 1, full, Some(&running));
        let later = (0..50).map(|_| throttle.park(Mono(MS), 1, full, Some(&running))).last();
        assert!(first.as_nanos() < 5_000 && later.unwrap().as_nanos() > 40_000);
        assert_eq!(throttle.park(Mono(MS), 1, state(10), Some(&running)), Duration::ZERO);
    }
}
