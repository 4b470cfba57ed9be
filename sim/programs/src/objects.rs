//! `eventfd` counters and `timerfd` timers. Each is plain state, and a blocked thread waits for its
//! readiness notification.
//!
//! Not modelled: timers that adjust when their clock is set.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::{Host, Mono};

use crate::alarm::{Alarm, Times};
use crate::bell::{Bell, lock};
use crate::errno::{AGAIN, Outcome};

/// `eventfd`.
#[derive(Default)]
pub struct Counter {
    pub bell: Arc<Bell>,
    count: Mutex<u64>,
    /// Each read takes one.
    single: bool,
}

impl Counter {
    pub fn new(count: u64, single: bool) -> Counter {
        Counter { bell: Arc::default(), count: Mutex::new(count), single }
    }

    pub fn take(&self) -> Outcome<u64> {
        let mut count = lock(&self.count);
        match *count {
            0 => Err(AGAIN),
            _ if self.single => {
                *count -= 1;
                Ok(1)
            }
            _ => Ok(std::mem::take(&mut count)),
        }
    }

    pub fn add(&self, more: u64) -> Outcome<()> {
        {
            let mut count = lock(&self.count);
            // The largest value is never reached. Source: eventfd(2).
            *count = count.checked_add(more).filter(|sum| *sum < u64::MAX).ok_or(AGAIN)?;
        }
        self.bell.ring();
        Ok(())
    }

    pub fn ready(&self) -> u32 {
        let readable = if *lock(&self.count) > 0 { libc::EPOLLIN } else { 0 };
        (readable | libc::EPOLLOUT) as u32
    }
}

/// `timerfd`.
pub struct Timer {
    pub bell: Arc<Bell>,
    /// By which clock it is set.
    pub clock: i32,
    host: Host,
    set: Arc<Mutex<Times>>,
    alarm: OnceLock<Arc<Alarm>>,
}

impl Timer {
    pub fn new(host: Host, clock: i32) -> Timer {
        Timer { bell: Arc::default(), clock, host, set: Arc::default(), alarm: OnceLock::new() }
    }

    /// Goes off at `next`, and then `every` so often unless that is zero.
    pub fn set(&self, next: Option<Mono>, every: Duration) {
        *lock(&self.set) = Times { next, every };
        let alarm = self.alarm.get_or_init(|| {
            let bell = self.bell.clone();
            let set = Arc::downgrade(&self.set);
            Alarm::begin(&self.host, move |at| {
                bell.ring();
                lock(&*set.upgrade()?).after(at)
            })
        });
        alarm.set(next);
    }

    /// When it goes off next, counted from now, and how often.
    pub fn left(&self) -> (Duration, Duration) {
        lock(&self.set).left(self.host.clock().now())
    }

    /// How often it has gone off since it was last asked.
    pub fn take(&self) -> Outcome<u64> {
        let now = self.host.clock().now();
        let mut set = lock(&self.set);
        let Some(next) = set.next.filter(|next| *next <= now) else { return Err(AGAIN) };
        if set.every.is_zero() {
            set.next = None;
            return Ok(1);
        }
        let times = now.since(next).as_nanos() / set.every.as_nanos() + 1;
        let times = u32::try_from(times).unwrap_or(u32::MAX);
        set.next = Some(next + set.every * times);
        Ok(u64::from(times))
    }

    pub fn ready(&self) -> u32 {
        let now = self.host.clock().now();
        if lock(&self.set).next.is_some_and(|next| next <= now) { libc::EPOLLIN as u32 } else { 0 }
    }
}
