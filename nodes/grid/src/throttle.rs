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
/// `DIRTY_SOFT_LIMIT_PERMILLE`.
pub(crate) const DIRTY_HARD_LIMIT_PERMILLE: u64 = 900;
pub(crate) const DIRTY_SOFT_LIMIT_PERMILLE: u64 = 750;
/// The window over which rates are measured.
const RATE_WINDOW: Duration = Duration::from_millis(250);
/// The fraction of a page's progress that writing accounts for (the rest is fsync), until a
/// checkpoint has measured it.
const DEFAULT_PAGE_WRITE_SHARE: f64 = 5.0 / 6.0;
/// The initial park time when the checkpoint buffer is nearly full. It grows by
/// `PARK_GROWTH_FACTOR` per page.
const INITIAL_PARK_NS: f64 = 4_000.0;
const PARK_GROWTH_FACTOR: f64 = 1.05;
/// The maximum park time per page, in nanoseconds.
const PARK_NS_MAX: f64 = 1e9;

/// Returns whether the checkpoint buffer is so full that its pages must be written first.
pub(crate) fn is_buffer_nearly_full(buffered: u32, buffer: u32) -> bool {
    buffered > buffer / 3 * 2
}

/// The progress of the running checkpoint.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckpointProgress {
    pub(crate) started_at: Mono,
    pub(crate) total_pages: u32,
    pub(crate) written_pages: u32,
    pub(crate) synced_pages: u32,
    /// The dirty pages allowed at the checkpoint's start, as a fraction of the hard limit.
    initial_allowed_dirty_ratio: f64,
    /// The fraction of a page's progress that counts once it is written but not yet fsynced.
    write_weight: f64,
}

impl CheckpointProgress {
    /// Starts tracking a checkpoint of `pages` pages. `ratio` is the fraction of memory that was
    /// dirty.
    pub(crate) fn new(started_at: Mono, pages: u32, ratio: f64) -> CheckpointProgress {
        CheckpointProgress {
            started_at,
            total_pages: pages,
            written_pages: 0,
            synced_pages: 0,
            initial_allowed_dirty_ratio: ratio.max(0.5),
            write_weight: DEFAULT_PAGE_WRITE_SHARE,
        }
    }

    fn weighted_pages_done(&self) -> f64 {
        f64::from(self.written_pages) * self.write_weight
            + f64::from(self.synced_pages) * (1.0 - self.write_weight)
    }
}

/// The page memory's usage, as input to the throttle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThrottleInputs {
    pub(crate) dirty_pages: u32,
    pub(crate) capacity_pages: u32,
    pub(crate) copied_pages: u32,
    pub(crate) checkpoint_buffer_pages: u32,
    /// The number of concurrent writers.
    pub(crate) writer_count: u32,
}

/// The throttling policy and its measurements.
#[derive(Debug)]
pub(crate) struct WriteThrottle {
    policy: Throttling,
    window_start: Mono,
    dirtied_in_window: u32,
    /// Pages dirtied per second.
    dirtied_per_sec: f64,
    /// The number of consecutive pages dirtied while the checkpoint buffer was nearly full.
    backoff_page_streak: u32,
    /// The fraction of the last checkpoint's time spent writing rather than fsyncing.
    write_time_fraction: f64,
    /// The last checkpoint's rate in pages per second, or 0 before the first.
    checkpoint_pages_per_sec: f64,
}

impl WriteThrottle {
    pub(crate) fn new(rule: Throttling) -> WriteThrottle {
        WriteThrottle {
            policy: rule,
            window_start: Mono(0),
            dirtied_in_window: 0,
            dirtied_per_sec: 0.0,
            backoff_page_streak: 0,
            write_time_fraction: DEFAULT_PAGE_WRITE_SHARE,
            checkpoint_pages_per_sec: 0.0,
        }
    }

    /// Returns the initial progress of a checkpoint of `pages` pages. `ratio` is the fraction of
    /// memory that was dirty.
    pub(crate) fn begin_checkpoint(&self, now: Mono, pages: u32, ratio: f64) -> CheckpointProgress {
        CheckpointProgress {
            write_weight: self.write_time_fraction,
            ..CheckpointProgress::new(now, pages, ratio)
        }
    }

    /// Records a finished checkpoint's page count, write time and fsync time.
    pub(crate) fn record_checkpoint(&mut self, pages: u32, writing: Duration, syncing: Duration) {
        let writing = writing.as_secs_f64();
        let syncing = syncing.as_secs_f64();
        if writing + syncing > 0.0 && pages > 0 {
            self.write_time_fraction = writing / (writing + syncing);
            self.checkpoint_pages_per_sec = f64::from(pages) / (writing + syncing);
        }
    }

    /// Records that `pages` pages became dirty.
    fn record_dirtied(&mut self, now: Mono, pages: u32) {
        let elapsed = now.since(self.window_start);
        if elapsed >= RATE_WINDOW {
            self.dirtied_per_sec = f64::from(self.dirtied_in_window) / elapsed.as_secs_f64();
            (self.window_start, self.dirtied_in_window) = (now, 0);
        }
        self.dirtied_in_window += pages;
    }

    /// Returns how long a writer must park after dirtying `pages` pages.
    pub(crate) fn park_duration(
        &mut self,
        now: Mono,
        pages: u32,
        state: ThrottleInputs,
        running: Option<&CheckpointProgress>,
    ) -> Duration {
        self.record_dirtied(now, pages);
        let Some(running) = running else {
            self.backoff_page_streak = 0;
            return Duration::ZERO;
        };
        let ns = match is_buffer_nearly_full(state.copied_pages, state.checkpoint_buffer_pages) {
            true => {
                self.backoff_page_streak += pages;
                INITIAL_PARK_NS * PARK_GROWTH_FACTOR.powi(self.backoff_page_streak.min(500) as i32)
            }
            false => {
                self.backoff_page_streak = 0;
                if self.policy == Throttling::Off {
                    0.0
                } else {
                    self.park_ns_per_page(now, state, running)
                }
            }
        };
        Duration::from_nanos((ns.min(PARK_NS_MAX) * f64::from(pages)) as u64)
    }

    /// Returns the park time per page due to the fraction of dirty pages.
    fn park_ns_per_page(
        &self,
        now: Mono,
        state: ThrottleInputs,
        running: &CheckpointProgress,
    ) -> f64 {
        let capacity = f64::from(state.capacity_pages);
        let dirty = f64::from(state.dirty_pages) / capacity;
        let hard = DIRTY_HARD_LIMIT_PERMILLE as f64 / 1e3;
        let progress = running.weighted_pages_done() / f64::from(running.total_pages.max(1));
        let allowed = (progress * (1.0 - running.initial_allowed_dirty_ratio)
            + running.initial_allowed_dirty_ratio)
            * hard;
        if dirty <= allowed {
            return 0.0;
        }
        if self.policy == Throttling::Ratio {
            return INITIAL_PARK_NS * PARK_GROWTH_FACTOR.powf((dirty - allowed) * 1e3);
        }
        let elapsed = now.since(running.started_at).as_secs_f64().max(1e-3);
        let left = (f64::from(running.total_pages) - running.weighted_pages_done()).max(1.0);
        let pace = if self.checkpoint_pages_per_sec > 0.0 {
            self.checkpoint_pages_per_sec
        } else {
            running.weighted_pages_done() / elapsed
        };
        if pace == 0.0 {
            return 0.0;
        }
        let ends_in = left / pace;
        let target = ((hard - dirty).max(0.0) * capacity / ends_in).max(1.0);
        let near_limit = dirty + 0.05 > hard;
        let (threshold, factor) = if near_limit { (target * 0.8, 3.0) } else { (target, 1.0) };
        if self.dirtied_per_sec <= threshold {
            return 0.0;
        }
        factor * 1e9 * f64::from(state.writer_count) / target
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND_NS: u64 = 1_000_000;

    fn usage_with_dirty(dirty_pages: u32) -> ThrottleInputs {
        ThrottleInputs {
            dirty_pages,
            capacity_pages: 1_000,
            copied_pages: 0,
            checkpoint_buffer_pages: 300,
            writer_count: 4,
        }
    }

    /// Returns a throttle that has measured `speed` dirtied pages per second.
    fn throttle_with_dirty_rate(rule: Throttling, speed: u32) -> WriteThrottle {
        let mut throttle = WriteThrottle::new(rule);
        for quarter in 0..4 {
            throttle.record_dirtied(Mono(250 * MILLISECOND_NS * quarter), speed / 4);
        }
        throttle
    }

    #[test]
    fn no_throttling_without_a_checkpoint_or_below_the_threshold() {
        let mut throttle = throttle_with_dirty_rate(Throttling::Speed, 1_000);
        let now = Mono(1_000 * MILLISECOND_NS);
        assert_eq!(throttle.park_duration(now, 10, usage_with_dirty(890), None), Duration::ZERO);
        let running =
            CheckpointProgress { written_pages: 100, ..CheckpointProgress::new(Mono(0), 700, 0.7) };
        assert_eq!(
            throttle.park_duration(now, 10, usage_with_dirty(600), Some(&running)),
            Duration::ZERO
        );
        assert!(
            throttle.park_duration(now, 10, usage_with_dirty(700), Some(&running)) > Duration::ZERO
        );
        assert_eq!(
            throttle_with_dirty_rate(Throttling::Off, 9_999)
                .park_duration(now, 9, usage_with_dirty(890), Some(&running))
                .as_nanos(),
            0
        );
    }

    #[test]
    fn fast_writers_are_throttled_so_the_checkpoint_finishes_first() {
        // 83 of 750 pages are done after 1 s, so the rest takes 8 s. Another 100 pages may become
        // dirty.
        let running = CheckpointProgress {
            written_pages: 100,
            ..CheckpointProgress::new(Mono(0), 750, 0.75)
        };
        let mut throttle = throttle_with_dirty_rate(Throttling::Speed, 1_000);
        let waits = throttle.park_duration(
            Mono(1_000 * MILLISECOND_NS),
            1,
            usage_with_dirty(800),
            Some(&running),
        );
        // Four writers at one page per 320 ms each make about 12 pages per second.
        assert!((300..340).contains(&waits.as_millis()), "{waits:?}");
        let mut slow = throttle_with_dirty_rate(Throttling::Speed, 8);
        assert_eq!(
            slow.park_duration(
                Mono(1_000 * MILLISECOND_NS),
                1,
                usage_with_dirty(800),
                Some(&running)
            ),
            Duration::ZERO
        );
    }

    #[test]
    fn writes_count_as_little_progress_when_fsync_dominates() {
        let mut throttle = throttle_with_dirty_rate(Throttling::Speed, 1_000);
        let now = Mono(1_000 * MILLISECOND_NS);
        let begins = |throttle: &WriteThrottle| throttle.begin_checkpoint(Mono(0), 750, 0.75);
        // After 1 s all pages are written but none is fsynced.
        let running = CheckpointProgress { written_pages: 750, ..begins(&throttle) };
        assert_eq!(
            throttle.park_duration(now, 1, usage_with_dirty(800), Some(&running)),
            Duration::ZERO
        );
        throttle.record_checkpoint(750, Duration::from_secs(1), Duration::from_secs(49));
        let running = CheckpointProgress { written_pages: 750, ..begins(&throttle) };
        assert!(
            throttle.park_duration(now, 1, usage_with_dirty(800), Some(&running)) > Duration::ZERO
        );
    }

    #[test]
    fn park_time_grows_while_the_buffer_is_nearly_full() {
        let running = CheckpointProgress::new(Mono(0), 750, 0.75);
        let mut throttle = WriteThrottle::new(Throttling::Speed);
        let full = ThrottleInputs { copied_pages: 250, ..usage_with_dirty(10) };
        let first = throttle.park_duration(Mono(MILLISECOND_NS), 1, full, Some(&running));
        let later = (0..50)
            .map(|_| throttle.park_duration(Mono(MILLISECOND_NS), 1, full, Some(&running)))
            .last();
        assert!(first.as_nanos() < 5_000 && later.unwrap().as_nanos() > 40_000);
        assert_eq!(
            throttle.park_duration(Mono(MILLISECOND_NS), 1, usage_with_dirty(10), Some(&running)),
            Duration::ZERO
        );
    }
}
