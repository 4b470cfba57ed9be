//! Clocks and alarms. Every host has its own: a monotonic clock with an arbitrary origin, which may drift,
//! and a wall clock, which may be wrong and may step. Node code has no other; `std::time` is banned there.
//! A sleep is never early; how late it may be is the backend's business and the conformance suite's.
//!
//! The monotonic clock goes on while a machine is suspended, so a lease or a session that is counted on
//! it ends when it ends for everybody else. Timers stand still meanwhile, as Linux's do: after the
//! machine wakes, a sleep lasts for what was left of it. Whoever wakes for another reason reads the clock
//! and sees what has passed.

use std::future::Future;
use std::ops::{Add, Sub};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::backend::{Backend, Op, OpFuture, ask};

/// A point on a host's monotonic clock, in nanoseconds since an arbitrary origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mono(pub u64);

impl Mono {
    /// A point that is never reached.
    pub const NEVER: Mono = Mono(u64::MAX);

    /// Time from `earlier` to here; zero if it lies later.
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

/// A point on a host's wall clock, in nanoseconds since 1970 as this host believes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Wall(pub u64);

impl Wall {
    /// Year, month and day in UTC. Source: Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms",
    /// `civil_from_days`.
    pub fn date(self) -> (u64, u64, u64) {
        let shifted = self.0 / 86_400_000_000_000 + 719_468;
        let era = shifted / 146_097;
        let day = shifted % 146_097;
        let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
        let day = day - (365 * year + year / 4 - year / 100);
        let month = (5 * day + 2) / 153;
        let of_month = day - (153 * month + 2) / 5 + 1;
        let month = if month < 10 { month + 3 } else { month - 9 };
        (year + era * 400 + u64::from(month <= 2), month, of_month)
    }
}

/// The host's clocks.
#[derive(Clone)]
pub struct Clock {
    pub(crate) backend: Arc<dyn Backend>,
}

impl Clock {
    /// The monotonic clock. It goes on while the machine sleeps.
    #[inline]
    pub fn now(&self) -> Mono {
        self.backend.now()
    }

    /// The same without the time that the machine has slept: how long it has had for its work. No lease is
    /// counted on it.
    pub fn awake(&self) -> Mono {
        self.backend.awake()
    }

    /// The wall clock.
    pub fn wall(&self) -> Wall {
        self.backend.wall()
    }

    /// Sleeps until `until`, never less.
    pub async fn sleep_until(&self, until: Mono) {
        if until > self.now() {
            let _ = ask(&self.backend, Op::Sleep { until }).await;
        }
    }

    /// Sleeps for `span`, never less.
    pub async fn sleep(&self, span: Duration) {
        self.sleep_until(self.now() + span).await;
    }

    /// The outcome of `work`, or `None` once `span` has passed. `work` is dropped then.
    pub async fn within<T>(&self, span: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        let sleep = ask(&self.backend, Op::Sleep { until: self.now() + span });
        let mut sleep = std::pin::pin!(sleep);
        std::future::poll_fn(|cx| {
            if let Poll::Ready(out) = work.as_mut().poll(cx) {
                return Poll::Ready(Some(out));
            }
            sleep.as_mut().poll(cx).map(|_| None)
        })
        .await
    }

    /// An alarm, not set.
    pub fn alarm(&self) -> Alarm {
        Alarm { backend: self.backend.clone(), wanted: Mono::NEVER, armed: None }
    }
}

/// A clock alarm that can be set again and again. Setting it later than it is armed costs nothing: it wakes
/// once at the earlier time and sleeps on.
pub struct Alarm {
    backend: Arc<dyn Backend>,
    wanted: Mono,
    armed: Option<(Mono, OpFuture)>,
}

impl Alarm {
    /// The alarm goes off at `when`; replaces what was set before.
    #[inline]
    pub fn set(&mut self, when: Mono) {
        self.wanted = when;
        if self.armed.as_ref().is_some_and(|(at, _)| when < *at) {
            self.armed = None;
        }
    }

    /// The alarm does not go off.
    pub fn clear(&mut self) {
        self.set(Mono::NEVER);
    }

    /// Completes when the alarm goes off, and clears it.
    #[inline]
    pub fn poll_ring(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.wanted == Mono::NEVER {
                return Poll::Pending;
            }
            if self.backend.now() >= self.wanted {
                self.wanted = Mono::NEVER;
                return Poll::Ready(());
            }
            let until = self.wanted;
            let (_, sleep) = self.armed.get_or_insert_with(|| {
                (until, OpFuture::new(self.backend.clone(), Op::Sleep { until }))
            });
            match Pin::new(sleep).poll(cx) {
                Poll::Ready(_) => self.armed = None,
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Completes when the alarm goes off, and clears it.
    pub async fn ring(&mut self) {
        std::future::poll_fn(|cx| self.poll_ring(cx)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        let of = |day: u64| Wall(day * 86_400_000_000_000 + 86_399_999_999_999).date();
        assert_eq!(of(0), (1970, 1, 1));
        assert_eq!(of(11_016), (2000, 2, 29));
        assert_eq!(of(20_453), (2025, 12, 31));
        assert_eq!(of(20_454), (2026, 1, 1));
        assert_eq!(Wall(u64::MAX).date(), (2554, 7, 21));
    }
}
