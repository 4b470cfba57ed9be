//! One-shot and periodic timers, for timerfd and for the timers of a process.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use host::Mono;

use super::{Clocks, Deadline, TaskGuard, TimerClock};
use crate::machine::Machine;

/// When a timer expires. `Mono` holds a reading of the timer's clock.
#[derive(Clone, Copy, Default)]
pub struct Schedule {
    /// The next expiration, or `None` if the timer is disarmed.
    pub next: Option<Mono>,
    /// The period, or zero for a one-shot timer.
    pub interval: Duration,
}

impl Schedule {
    /// The time until the next expiration. It is zero only if the timer is disarmed.
    pub fn remaining(self, now: Mono) -> Duration {
        self.next.map_or(Duration::ZERO, |next| next.since(now).max(Duration::from_micros(1)))
    }

    /// Moves the schedule past `now`, and returns the number of expirations.
    fn advance_to(&mut self, now: Mono) -> u64 {
        let Some(due) = self.next.take_if(|next| *next <= now) else { return 0 };
        let interval_ns = u64::try_from(self.interval.as_nanos()).unwrap_or(u64::MAX);
        let Some(missed) = (now.0 - due.0).checked_div(interval_ns) else { return 1 };
        self.next = Some(Mono(due.0.saturating_add((missed + 1).saturating_mul(interval_ns))));
        missed + 1
    }
}

#[derive(Default)]
pub struct Timer {
    schedule: Rc<Cell<Schedule>>,
    /// The clock of the last [`Timer::start`].
    clock: Cell<TimerClock>,
    task: RefCell<Option<TaskGuard>>,
}

impl Timer {
    pub fn schedule(&self) -> Schedule {
        self.schedule.get()
    }

    /// Replaces the schedule. The caller finds expirations with [`Timer::take_expirations`].
    pub fn set(&self, schedule: Schedule) {
        self.schedule.set(schedule);
        self.task.take();
    }

    pub fn take_expirations(&self, now: Mono) -> u64 {
        take_expirations(&self.schedule, now)
    }

    /// Reads the clock of a timer that was started.
    pub fn now(&self, clocks: &Clocks) -> Mono {
        Mono(0) + clocks.time(self.clock.get())
    }

    /// Arms the timer for `first`, or disarms it. Calls `on_expiry` with the number of expirations when
    /// any are due.
    pub fn start(
        &self,
        machine: &Machine,
        first: Option<Deadline>,
        interval: Duration,
        on_expiry: impl Fn(u64) + 'static,
    ) {
        self.set(Schedule { next: first.map(|first| Mono(0) + first.time), interval });
        let Some(Deadline { clock, .. }) = first else { return };
        self.clock.set(clock);
        let schedule = self.schedule.clone();
        let clocks = machine.clocks.clone();
        let run = async move {
            while let Some(next) = schedule.get().next {
                if clocks.wait_until(Deadline { clock, time: next.since(Mono(0)) }, []).await {
                    // A coarse clock may still show a time before the deadline.
                    on_expiry(take_expirations(&schedule, next.max(Mono(0) + clocks.time(clock))));
                }
            }
        };
        self.task.replace(Some(machine.tasks.spawn(run)));
    }
}

fn take_expirations(schedule: &Cell<Schedule>, now: Mono) -> u64 {
    let mut advanced = schedule.get();
    let count = advanced.advance_to(now);
    schedule.set(advanced);
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periodic_timer_counts_missed_expirations_and_keeps_its_phase() {
        let mut schedule = Schedule { next: Some(Mono(100)), interval: Duration::from_nanos(30) };
        assert_eq!(schedule.advance_to(Mono(99)), 0);
        assert_eq!(schedule.advance_to(Mono(165)), 3);
        assert_eq!(schedule.next, Some(Mono(190)));
        schedule.interval = Duration::ZERO;
        assert_eq!(schedule.advance_to(Mono(500)), 1);
        assert_eq!(schedule.next, None);
    }
}
