//! A deadline timer that backs both process timers and `timerfd`. Each alarm uses one task, however
//! often it is rearmed.
//!
//! Not modelled: setting a clock while an alarm on that clock is pending.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use host::{Clock, Host, Mono};

use crate::bell::{Bell, any_until, lock};

/// When something goes off next, and how often after that: not again if that is zero.
#[derive(Clone, Copy, Default)]
pub struct Times {
    pub next: Option<Mono>,
    pub every: Duration,
}

impl Times {
    /// How long until it goes off, and how often it does.
    pub fn left(&self, now: Mono) -> (Duration, Duration) {
        (self.next.map_or(Duration::ZERO, |next| next.since(now)), self.every)
    }

    /// When it goes off after this time.
    pub fn after(&self, at: Mono) -> Option<Mono> {
        (!self.every.is_zero()).then(|| at + self.every)
    }
}

/// An alarm.
pub struct Alarm {
    next: Mutex<Option<Mono>>,
    changed: Arc<Bell>,
}

impl Alarm {
    /// Has `goes_off` called at each time for which it is set, with that time; it says when the next one is.
    pub fn begin(
        host: &Host,
        goes_off: impl Fn(Mono) -> Option<Mono> + Send + 'static,
    ) -> Arc<Alarm> {
        let alarm = Arc::new(Alarm { next: Mutex::default(), changed: Arc::default() });
        let runs = run(Arc::downgrade(&alarm), alarm.changed.clone(), host.clock(), goes_off);
        host.thread("main").spawn("timer", runs);
        alarm
    }

    /// Sets it to another time, or to none.
    pub fn set(&self, next: Option<Mono>) {
        *lock(&self.next) = next;
        self.changed.ring();
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.changed.ring();
    }
}

async fn run(
    alarm: Weak<Alarm>,
    changed: Arc<Bell>,
    clock: Clock,
    goes_off: impl Fn(Mono) -> Option<Mono>,
) {
    let next = || alarm.upgrade().map(|alarm| *lock(&alarm.next));
    while let Some(next) = next() {
        let set_anew = any_until(&clock, vec![changed.clone()], next).await;
        // It may have been set anew at this very time.
        if let (false, Some(at)) = (set_anew, next)
            && alarm.upgrade().is_some_and(|alarm| *lock(&alarm.next) == Some(at))
        {
            let next = goes_off(at);
            if let Some(alarm) = alarm.upgrade() {
                *lock(&alarm.next) = next;
            }
        }
    }
}
