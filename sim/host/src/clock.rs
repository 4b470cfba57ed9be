//! Clocks and timers. Each host has a monotonic clock, which has an arbitrary origin and may drift,
//! and a wall clock, which may be wrong and may jump. Node code must use these instead of the
//! clocks in `std::time`. A sleep never ends early. How late it can end depends on the backend,
//! within the limits of the conformance suite.
//!
//! The monotonic clock keeps running while a host is suspended, so a lease or session expires there
//! at the same time as on other hosts. Timers are paused during suspension, as on Linux: after the
//! host resumes, a sleep continues for its remaining time. A task that is woken for another reason
//! can read the clock to see the elapsed time.

use std::future::Future;
use std::ops::{Add, Sub};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::backend::{Backend, Submitted};

/// A point on a host's monotonic clock, in nanoseconds since an arbitrary origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mono(pub u64);

impl Mono {
    /// An instant that is never reached.
    pub const NEVER: Mono = Mono(u64::MAX);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    #[inline]
    pub fn since(self, earlier: Mono) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Mono {
    type Output = Mono;
    #[inline]
    fn add(self, d: Duration) -> Mono {
        Mono(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Mono {
    type Output = Mono;
    #[inline]
    fn sub(self, d: Duration) -> Mono {
        Mono(self.0.saturating_sub(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A reading of a host's wall clock, in nanoseconds since the Unix epoch. It may differ from the
/// true time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Wall(pub u64);

impl Wall {
    /// Year, month and day in UTC.
    pub fn date(self) -> (u64, u64, u64) {
        let time = jiff::Timestamp::from_nanosecond(self.0.into()).expect("a u64 ends in 2554");
        let date = jiff::tz::Offset::UTC.to_datetime(time);
        (date.year() as u64, date.month() as u64, date.day() as u64)
    }
}

/// The host's clocks.
#[derive(Clone)]
pub struct Clock {
    pub(crate) backend: Arc<dyn Backend>,
}

impl Clock {
    /// Reads the monotonic clock, which keeps running while the host is suspended.
    #[inline]
    pub fn now(&self) -> Mono {
        self.backend.now()
    }

    /// Reads the monotonic time excluding time spent suspended, which is the time that the host has
    /// had for its work. Do not use it for leases.
    pub fn awake(&self) -> Mono {
        self.backend.awake()
    }

    /// The wall clock.
    pub fn wall(&self) -> Wall {
        self.backend.wall()
    }

    /// Sleeps until at least `until`.
    pub async fn sleep_until(&self, until: Mono) {
        if until > self.now() {
            let _ = self.submit_sleep(until).await;
        }
    }

    #[inline]
    fn submit_sleep(&self, until: Mono) -> Submitted<&dyn Backend> {
        Submitted::new(&*self.backend, self.backend.submit_sleep(until))
    }

    /// Sleeps for at least `span`.
    pub async fn sleep(&self, span: Duration) {
        if !span.is_zero() {
            let _ = self.submit_sleep(self.now() + span).await;
        }
    }

    /// Runs `work` with a timeout. If `span` elapses first, drops `work` and returns `None`.
    pub async fn timeout<T>(&self, span: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        let until = self.now() + span;
        let mut sleep = None;
        std::future::poll_fn(|cx| {
            if let Poll::Ready(out) = work.as_mut().poll(cx) {
                return Poll::Ready(Some(out));
            }
            Pin::new(sleep.get_or_insert_with(|| self.submit_sleep(until))).poll(cx).map(|_| None)
        })
        .await
    }

    /// Creates an alarm that is not set.
    pub fn alarm(&self) -> Alarm {
        Alarm { backend: self.backend.clone(), deadline: Mono::NEVER, pending_sleep: None }
    }
}

/// A resettable timer. Postponing it is free: the underlying sleep wakes once at the earlier
/// deadline, and then sleeps again.
pub struct Alarm {
    backend: Arc<dyn Backend>,
    deadline: Mono,
    pending_sleep: Option<(Mono, Submitted<Arc<dyn Backend>>)>,
}

impl Alarm {
    /// Sets the alarm to fire at `when`, replacing any previous deadline.
    #[inline]
    pub fn set(&mut self, when: Mono) {
        self.deadline = when;
        if self.pending_sleep.as_ref().is_some_and(|(at, _)| when < *at) {
            self.pending_sleep = None;
        }
    }

    /// Cancels the alarm.
    pub fn clear(&mut self) {
        self.set(Mono::NEVER);
    }

    /// Polls the alarm. When it fires, clears it and returns `Ready`.
    #[inline]
    pub fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.deadline == Mono::NEVER {
                return Poll::Pending;
            }
            if self.backend.now() >= self.deadline {
                self.deadline = Mono::NEVER;
                return Poll::Ready(());
            }
            let until = self.deadline;
            let (_, sleep) = self.pending_sleep.get_or_insert_with(|| {
                (until, Submitted::new(self.backend.clone(), self.backend.submit_sleep(until)))
            });
            match Pin::new(sleep).poll(cx) {
                Poll::Ready(_) => self.pending_sleep = None,
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Waits until the alarm fires, and clears it.
    pub async fn wait(&mut self) {
        std::future::poll_fn(|cx| self.poll_wait(cx)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_match_the_calendar() {
        let date_of = |day: u64| Wall(day * 86_400_000_000_000 + 86_399_999_999_999).date();
        assert_eq!(date_of(0), (1970, 1, 1));
        assert_eq!(date_of(11_016), (2000, 2, 29));
        assert_eq!(date_of(20_453), (2025, 12, 31));
        assert_eq!(date_of(20_454), (2026, 1, 1));
        assert_eq!(Wall(u64::MAX).date(), (2554, 7, 21));
    }
}
