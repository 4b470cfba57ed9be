//! Write throttling: delays writers so that the running checkpoint finishes before memory fills
//! with dirty pages. Writers are never delayed between checkpoints.
//!
//! Each checkpoint starts with an allowed fraction of dirty pages (at least half of the hard
//! limit), which rises with its progress to 90% of memory. Above that threshold, the target rate is
//! the one that would just reach the hard limit when the checkpoint ends. The checkpoint is assumed
//! to be as fast as the previous one. Faster writers park, for each page, for the time that one
//! page takes at the target rate. While the checkpoint buffer is nearly full, the park time grows
//! with every page.
//!
//! Not modelled: averaging rates over three intervals. This uses consecutive 250 ms windows.
//! Source: Apache Ignite 3, `PagesWriteSpeedBasedThrottle` and the exponential backoff of its
//! checkpoint buffer. `ratio` is the older policy, which ignores rates.

use std::time::Duration;

use host::Mono;

use crate::config::Throttling;

/// The fraction of dirty pages at which writers block, in thousandths. A checkpoint starts at
/// `SOFT_LIMIT`.
pub(crate) const HARD_LIMIT: u64 = 900;
pub(crate) const SOFT_LIMIT: u64 = 750;
/// The window over which rates are measured.
const WINDOW: Duration = Duration::from_millis(250);
/// The fraction of a page's progress that writing accounts for (the rest is fsync), until a
/// checkpoint has measured it.
const DEFAULT_WRITE_WEIGHT: f64 = 5.0 / 6.0;
/// The initial park time when the checkpoint buffer is nearly full. It grows by `GROWTH` per page.
const BACKOFF_NS: f64 = 4_000.0;
const GROWTH: f64 = 1.05;
/// The maximum park time per page, in nanoseconds.
const PARK_MAX: f64 = 1e9;

/// Returns whether the checkpoint buffer is so full that its pages must be written first.
pub(crate) fn is_buffer_nearly_full(buffered: u32, buffer: u32) -> bool {
    buffered > buffer / 3 * 2
}

/// The progress of the running checkpoint.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) began: Mono,
    pub(crate) pages: u32,
    pub(crate) written: u32,
    pub(crate) synced: u32,
    /// The allowed fraction of dirty pages at the checkpoint's start.
    floor: f64,
    /// The fraction of a page's progress that counts once it is written but not yet fsynced.
    write_weight: f64,
}

impl Progress {
    /// Starts tracking a checkpoint of `pages` pages. `ratio` is the fraction of memory that was
    /// dirty.
    pub(crate) fn new(began: Mono, pages: u32, ratio: f64) -> Progress {
        let floor = ratio.max(0.5);
        let write_weight = DEFAULT_WRITE_WEIGHT;
        Progress { began, pages, written: 0, synced: 0, floor, write_weight }
    }

    fn done(&self) -> f64 {
        f64::from(self.written) * self.write_weight
            + f64::from(self.synced) * (1.0 - self.write_weight)
    }
}

/// The page memory's usage, as input to the throttle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryUsage {
    pub(crate) dirty: u32,
    pub(crate) capacity: u32,
    pub(crate) buffered: u32,
    pub(crate) buffer_capacity: u32,
    /// The number of concurrent writers.
    pub(crate) writers: u32,
}

/// The throttling policy and its measurements.
#[derive(Debug)]
pub(crate) struct Throttle {
    policy: Throttling,
    window_start: Mono,
    count: u32,
    /// Pages dirtied per second.
    speed: f64,
    /// The number of consecutive pages dirtied while the checkpoint buffer was nearly full.
    backed_off: u32,
    /// The fraction of the last checkpoint's time spent writing rather than fsyncing.
    write_weight: f64,
    /// The last checkpoint's rate in pages per second, or 0 before the first.
    checkpoint_rate: f64,
}

impl Throttle {
    pub(crate) fn new(rule: Throttling) -> Throttle {
        let window = Mono(0);
        let write_weight = DEFAULT_WRITE_WEIGHT;
        Throttle {
            policy: rule,
            window_start: window,
            count: 0,
            speed: 0.0,
            backed_off: 0,
            write_weight,
            checkpoint_rate: 0.0,
        }
    }

    /// Returns the initial progress of a checkpoint of `pages` pages. `ratio` is the fraction of
    /// memory that was dirty.
    pub(crate) fn begin_checkpoint(&self, now: Mono, pages: u32, ratio: f64) -> Progress {
        Progress { write_weight: self.write_weight, ..Progress::new(now, pages, ratio) }
    }

    /// Records a finished checkpoint's page count, write time and fsync time.
    pub(crate) fn record_checkpoint(&mut self, pages: u32, writing: Duration, syncing: Duration) {
        let writing = writing.as_secs_f64();
        let syncing = syncing.as_secs_f64();
        if writing + syncing > 0.0 && pages > 0 {
            self.write_weight = writing / (writing + syncing);
            self.checkpoint_rate = f64::from(pages) / (writing + syncing);
        }
    }

    /// Records that `pages` pages became dirty.
    fn record_dirtied(&mut self, now: Mono, pages: u32) {
        let elapsed = now.since(self.window_start);
        if elapsed >= WINDOW {
            self.speed = f64::from(self.count) / elapsed.as_secs_f64();
            (self.window_start, self.count) = (now, 0);
        }
        self.count += pages;
    }

    /// Returns how long a writer must park after dirtying `pages` pages.
    pub(crate) fn park(
        &mut self,
        now: Mono,
        pages: u32,
        state: MemoryUsage,
        running: Option<&Progress>,
    ) -> Duration {
        self.record_dirtied(now, pages);
        let Some(running) = running else {
            self.backed_off = 0;
            return Duration::ZERO;
        };
        let ns = match is_buffer_nearly_full(state.buffered, state.buffer_capacity) {
            true => {
                self.backed_off += pages;
                BACKOFF_NS * GROWTH.powi(self.backed_off.min(500) as i32)
            }
            false => {
                self.backed_off = 0;
                if self.policy == Throttling::Off { 0.0 } else { self.page_ns(now, state, running) }
            }
        };
        Duration::from_nanos((ns.min(PARK_MAX) * f64::from(pages)) as u64)
    }

    /// Returns the park time per page due to the fraction of dirty pages.
    fn page_ns(&self, now: Mono, state: MemoryUsage, running: &Progress) -> f64 {
        let capacity = f64::from(state.capacity);
        let dirty = f64::from(state.dirty) / capacity;
        let hard = HARD_LIMIT as f64 / 1e3;
        let progress = running.done() / f64::from(running.pages.max(1));
        let allowed = (progress * (1.0 - running.floor) + running.floor) * hard;
        if dirty <= allowed {
            return 0.0;
        }
        if self.policy == Throttling::Ratio {
            return BACKOFF_NS * GROWTH.powf((dirty - allowed) * 1e3);
        }
        let elapsed = now.since(running.began).as_secs_f64().max(1e-3);
        let left = (f64::from(running.pages) - running.done()).max(1.0);
        let pace = if self.checkpoint_rate > 0.0 {
            self.checkpoint_rate
        } else {
            running.done() / elapsed
        };
        if pace == 0.0 {
            return 0.0;
        }
        let ends_in = left / pace;
        let target = ((hard - dirty).max(0.0) * capacity / ends_in).max(1.0);
        let near_limit = dirty + 0.05 > hard;
        let (threshold, factor) = if near_limit { (target * 0.8, 3.0) } else { (target, 1.0) };
        if self.speed <= threshold {
            return 0.0;
        }
        factor * 1e9 * f64::from(state.writers) / target
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn state(dirty: u32) -> MemoryUsage {
        MemoryUsage { dirty, capacity: 1_000, buffered: 0, buffer_capacity: 300, writers: 4 }
    }

    /// Returns a throttle that has measured `speed` dirtied pages per second.
    fn throttle_at_speed(rule: Throttling, speed: u32) -> Throttle {
        let mut throttle = Throttle::new(rule);
        for quarter in 0..4 {
            throttle.record_dirtied(Mono(250 * MS * quarter), speed / 4);
        }
        throttle
    }

    #[test]
    fn no_throttling_without_a_checkpoint_or_below_the_threshold() {
        let mut throttle = throttle_at_speed(Throttling::Speed, 1_000);
        let now = Mono(1_000 * MS);
        assert_eq!(throttle.park(now, 10, state(890), None), Duration::ZERO);
        let running = Progress { written: 100, ..Progress::new(Mono(0), 700, 0.7) };
        assert_eq!(throttle.park(now, 10, state(600), Some(&running)), Duration::ZERO);
        assert!(throttle.park(now, 10, state(700), Some(&running)) > Duration::ZERO);
        assert_eq!(
            throttle_at_speed(Throttling::Off, 9_999)
                .park(now, 9, state(890), Some(&running))
                .as_nanos(),
            0
        );
    }

    #[test]
    fn fast_writers_are_throttled_so_the_checkpoint_finishes_first() {
        // 83 of 750 pages are done after 1 s, so the rest takes 8 s. Another 100 pages may become
        // dirty.
        let running = Progress { written: 100, ..Progress::new(Mono(0), 750, 0.75) };
        let mut throttle = throttle_at_speed(Throttling::Speed, 1_000);
        let waits = throttle.park(Mono(1_000 * MS), 1, state(800), Some(&running));
        // Four writers at one page per 320 ms each make about 12 pages per second.
        assert!((300..340).contains(&waits.as_millis()), "{waits:?}");
        let mut slow = throttle_at_speed(Throttling::Speed, 8);
        assert_eq!(slow.park(Mono(1_000 * MS), 1, state(800), Some(&running)), Duration::ZERO);
    }

    #[test]
    fn writes_count_as_little_progress_when_fsync_dominates() {
        let mut throttle = throttle_at_speed(Throttling::Speed, 1_000);
        let now = Mono(1_000 * MS);
        let begins = |throttle: &Throttle| throttle.begin_checkpoint(Mono(0), 750, 0.75);
        // After 1 s all pages are written but none is fsynced.
        let running = Progress { written: 750, ..begins(&throttle) };
        assert_eq!(throttle.park(now, 1, state(800), Some(&running)), Duration::ZERO);
        throttle.record_checkpoint(750, Duration::from_secs(1), Duration::from_secs(49));
        let running = Progress { written: 750, ..begins(&throttle) };
        assert!(throttle.park(now, 1, state(800), Some(&running)) > Duration::ZERO);
    }

    #[test]
    fn park_time_grows_while_the_buffer_is_nearly_full() {
        let running = Progress::new(Mono(0), 750, 0.75);
        let mut throttle = Throttle::new(Throttling::Speed);
        let full = MemoryUsage { buffered: 250, ..state(10) };
        let first = throttle.park(Mono(MS), 1, full, Some(&running));
        let later = (0..50).map(|_| throttle.park(Mono(MS), 1, full, Some(&running))).last();
        assert!(first.as_nanos() < 5_000 && later.unwrap().as_nanos() > 40_000);
        assert_eq!(throttle.park(Mono(MS), 1, state(10), Some(&running)), Duration::ZERO);
    }
}
