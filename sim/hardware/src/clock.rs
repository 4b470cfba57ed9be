//! A host's clocks as functions of virtual time. The monotonic clock has an arbitrary origin and
//! may run fast or slow. The wall clock uses the same oscillator, and may also be offset or
//! stepped.
//!
//! A change of drift is continuous: both clocks continue from their current reading. Fractions of a
//! nanosecond are carried over, so frequent changes lose no time. `mono` rounds down and its
//! inverse rounds up, so a timer set with `true_time` never fires early by the host's own clock. A
//! stopped clock never catches up on the time that it missed.
//!
//! Timers use the monotonic clock minus the time spent suspended. During a suspend the clocks keep
//! running, like `CLOCK_BOOTTIME`, but the timers do not.
//!
//! Not modelled: NTP slewing, leap seconds, clock skew between cores.

use host::{Mono, Wall};
use util::Time;

use super::PPM_SCALE;

/// The allowed drift in parts per million: from almost stopped to a thousand times too fast, but
/// never backwards.
const DRIFT_RANGE_PPM: std::ops::RangeInclusive<i64> = -999_999..=1_000_000_000;

/// The clocks of one host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostClock {
    /// The wall clock's current error in nanoseconds, excluding drift.
    wall_offset_ns: i64,
    drift_ppm: i64,
    /// The monotonic clock's reading at virtual time zero.
    mono_at_start_ns: u64,
    /// A correct wall clock's reading at virtual time zero.
    wall_at_start_ns: u64,
    /// The virtual time of the last change of drift. `anchor_mono_ns` and `anchor_mono_fraction`
    /// (in millionths of a nanosecond) are the monotonic clock's reading at that time.
    anchor_time: Time,
    anchor_mono_ns: u64,
    anchor_mono_fraction: u64,
    /// Whether the oscillator is stopped.
    is_stopped: bool,
    /// The total monotonic time spent in completed suspends. `suspend_start_mono` is the monotonic
    /// reading at the start of the current suspend, if any.
    suspended_ns: u64,
    suspend_start_mono: Option<u64>,
}

impl HostClock {
    /// Creates clocks without drift, with the wall clock `offset` nanoseconds ahead.
    pub fn new(mono_at_start_ns: u64, wall_at_start_ns: u64, offset: i64) -> HostClock {
        let anchor_mono_ns = mono_at_start_ns;
        HostClock {
            wall_offset_ns: offset,
            mono_at_start_ns,
            wall_at_start_ns,
            anchor_mono_ns,
            ..HostClock::default()
        }
    }

    /// The monotonic clock's reading at `now`.
    #[inline]
    pub fn mono(&self, now: Time) -> Mono {
        // Nodes read this clock all the time, so the usual case avoids 128-bit arithmetic.
        if !self.is_stopped
            && let Some(elapsed) = now.checked_sub(self.anchor_time)
            && let Some(millionths) =
                elapsed.checked_mul(PPM_SCALE.wrapping_add_signed(self.drift_ppm))
            && let Some(millionths) = millionths.checked_add(self.anchor_mono_fraction)
        {
            return Mono(self.anchor_mono_ns.saturating_add(millionths / PPM_SCALE));
        }
        Mono(self.mono_with_fraction(now).0)
    }

    /// The wall clock's reading at `now`, never before 1970.
    pub fn wall(&self, now: Time) -> Wall {
        let correct = u128::from(self.wall_at_start_ns)
            + u128::from(self.mono_with_fraction(now).0 - self.mono_at_start_ns);
        let reading = correct as i128 + i128::from(self.wall_offset_ns);
        Wall(u64::try_from(reading.max(0)).unwrap_or(u64::MAX))
    }

    /// Returns the first virtual time at which the monotonic clock reads at least `mono`. For a
    /// reading before the last change of drift, returns the time of that change. For a reading that
    /// a stopped clock has not reached, returns `Time::MAX`.
    pub fn true_time(&self, mono: Mono) -> Time {
        if mono == Mono::NEVER {
            return Time::MAX;
        }
        let Some(ahead) = mono.0.checked_sub(self.anchor_mono_ns) else { return self.anchor_time };
        if self.is_stopped {
            return if ahead == 0 { self.anchor_time } else { Time::MAX };
        }
        let millionths = u128::from(ahead) * u128::from(PPM_SCALE);
        let millionths = millionths.saturating_sub(u128::from(self.anchor_mono_fraction));
        let ns = match u64::try_from(millionths) {
            Ok(millionths) => millionths.div_ceil(self.tick_rate_ppm() as u64),
            Err(_) => u64::try_from(millionths.div_ceil(self.tick_rate_ppm())).unwrap_or(u64::MAX),
        };
        self.anchor_time.saturating_add(ns)
    }

    /// How much the clocks run fast, in parts per million.
    pub fn drift_ppm(&self) -> i64 {
        self.drift_ppm
    }

    /// Sets the drift from `now` on. Deadlines obtained from `true_time` must be recomputed.
    pub fn set_drift(&mut self, now: Time, ppm: i64) {
        (self.anchor_mono_ns, self.anchor_mono_fraction) = self.mono_with_fraction(now);
        self.anchor_time = now;
        self.drift_ppm = ppm.clamp(*DRIFT_RANGE_PPM.start(), *DRIFT_RANGE_PPM.end());
    }

    /// Stops both clocks at `now`. Deadlines obtained from `true_time` must be recomputed.
    pub fn stop(&mut self, now: Time) {
        (self.anchor_mono_ns, self.anchor_mono_fraction) = self.mono_with_fraction(now);
        (self.anchor_time, self.is_stopped) = (now, true);
    }

    /// Restarts stopped clocks from their last reading. Timer deadlines must be recomputed.
    pub fn unstop(&mut self, now: Time) {
        if std::mem::replace(&mut self.is_stopped, false) {
            self.anchor_time = now;
        }
    }

    /// Suspends the host. Timer deadlines must be recomputed.
    pub fn suspend(&mut self, now: Time) {
        let mono = self.mono_with_fraction(now).0;
        self.suspend_start_mono.get_or_insert(mono);
    }

    /// Resumes the host from a suspend. Timer deadlines must be recomputed.
    pub fn resume_from_suspend(&mut self, now: Time) {
        self.suspended_ns = self.total_suspended_ns(now);
        self.suspend_start_mono = None;
    }

    /// The total monotonic time that the host has spent suspended, in nanoseconds.
    pub fn total_suspended_ns(&self, now: Time) -> u64 {
        self.suspended_ns
            + self.suspend_start_mono.map_or(0, |since| self.mono_with_fraction(now).0 - since)
    }

    /// Whether the host is suspended.
    pub fn is_suspended(&self) -> bool {
        self.suspend_start_mono.is_some()
    }

    /// Steps the wall clock by `delta` nanoseconds.
    pub fn step_wall(&mut self, delta: i64) {
        self.wall_offset_ns = self.wall_offset_ns.saturating_add(delta);
    }

    fn tick_rate_ppm(&self) -> u128 {
        u128::from(PPM_SCALE.saturating_add_signed(self.drift_ppm))
    }

    /// Returns the monotonic clock's reading as nanoseconds and millionths of a nanosecond. A time
    /// before the last change of drift is treated as the time of that change.
    #[inline(never)]
    fn mono_with_fraction(&self, now: Time) -> (u64, u64) {
        let elapsed =
            if self.is_stopped { 0 } else { u128::from(now.saturating_sub(self.anchor_time)) };
        let millionths = elapsed * self.tick_rate_ppm() + u128::from(self.anchor_mono_fraction);
        // For the first five hours the value fits in 64 bits, which avoids a 128-bit division.
        if let Ok(millionths) = u64::try_from(millionths) {
            return (
                self.anchor_mono_ns.saturating_add(millionths / PPM_SCALE),
                millionths % PPM_SCALE,
            );
        }
        let ns = u64::try_from(millionths / u128::from(PPM_SCALE)).unwrap_or(u64::MAX);
        (self.anchor_mono_ns.saturating_add(ns), (millionths % u128::from(PPM_SCALE)) as u64)
    }
}
