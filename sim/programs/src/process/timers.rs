//! Timers that send signals: the three of `setitimer`, and those of `timer_create`. Source:
//! setitimer(2), timer_create(2).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use host::Mono;

use super::{Process, signal};
use crate::abi::{ClockId, Errno, IntervalTimerKind, Pid, SigInfo, Signal, SysResult};
use crate::context::Context;
use crate::machine::Machine;
use crate::sched::{Clocks, Deadline, Schedule, Timer, TimerClock};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerId {
    Interval(IntervalTimerKind),
    Posix(i32),
}

/// What an expiration of a timer sends.
#[derive(Clone, Copy)]
pub struct Notification {
    pub info: SigInfo,
    /// The receiving thread, for `SIGEV_THREAD_ID`.
    pub thread: Option<Pid>,
}

/// The setting of a timer. A `value` of zero means that it is disarmed.
#[derive(Clone, Copy, Default)]
pub struct TimerSetting {
    pub value: Duration,
    pub interval: Duration,
}

impl TimerSetting {
    /// The first expiration of a timer on `clock`, unless this setting disarms it.
    pub fn deadline(
        self,
        clocks: &Clocks,
        clock: ClockId,
        is_absolute: bool,
    ) -> SysResult<Option<Deadline>> {
        let clock = TimerClock::of(clock, is_absolute)?;
        Ok((!self.value.is_zero()).then(|| clocks.deadline(clock, self.value, is_absolute)))
    }
}

pub struct ProcessTimer {
    pub clock: ClockId,
    notification: Notification,
    timer: Timer,
    /// The expirations that the last signal stood for, less one.
    pub overrun: Cell<u32>,
}

/// The timers of a process.
#[derive(Default)]
pub struct Timers(RefCell<BTreeMap<TimerId, Rc<ProcessTimer>>>);

impl Timers {
    /// Creates a timer, and returns its id.
    pub fn create(&self, clock: ClockId, notification: impl FnOnce(i32) -> Notification) -> i32 {
        let id = match self.0.borrow().last_key_value() {
            Some((TimerId::Posix(last), _)) => last + 1,
            _ => 0,
        };
        self.insert(TimerId::Posix(id), clock, notification(id));
        id
    }

    fn insert(&self, id: TimerId, clock: ClockId, notification: Notification) -> Rc<ProcessTimer> {
        let timer =
            ProcessTimer { clock, notification, timer: Timer::default(), overrun: Cell::new(0) };
        self.0.borrow_mut().entry(id).or_insert(Rc::new(timer)).clone()
    }

    pub fn get(&self, id: TimerId) -> SysResult<Rc<ProcessTimer>> {
        let (clock, signal) = match id {
            TimerId::Posix(_) => return self.0.borrow().get(&id).cloned().ok_or(Errno::EINVAL),
            TimerId::Interval(kind) => match kind {
                IntervalTimerKind::ITIMER_REAL => (ClockId::CLOCK_MONOTONIC, Signal::SIGALRM),
                IntervalTimerKind::ITIMER_VIRTUAL => {
                    (ClockId::CLOCK_PROCESS_CPUTIME_ID, Signal::SIGVTALRM)
                }
                IntervalTimerKind::ITIMER_PROF => {
                    (ClockId::CLOCK_PROCESS_CPUTIME_ID, Signal::SIGPROF)
                }
                _ => return Err(Errno::EINVAL),
            },
        };
        Ok(self.insert(
            id,
            clock,
            Notification { info: SigInfo::from_kernel(signal), thread: None },
        ))
    }

    pub fn delete(&self, id: TimerId) -> SysResult {
        self.0.borrow_mut().remove(&id).map(drop).ok_or(Errno::EINVAL)
    }

    pub fn delete_posix_timers(&self) {
        self.0.borrow_mut().retain(|id, _| matches!(id, TimerId::Interval(_)));
    }

    pub fn delete_all(&self) {
        self.0.take();
    }

    pub fn any_armed(&self) -> bool {
        self.0.borrow().values().any(|timer| timer.timer.schedule().next.is_some())
    }

    /// Sends the signals of the timers on CPU clocks that have expired.
    pub fn expire_cpu_timers(&self, ctx: &Context) {
        let timers: Vec<_> =
            self.0.borrow().values().filter(|t| t.counts_cpu_time()).cloned().collect();
        for timer in timers {
            let count = timer.timer.take_expirations(timer.now(ctx));
            timer.notify(&ctx.machine, ctx.process(), count);
        }
    }
}

impl ProcessTimer {
    fn counts_cpu_time(&self) -> bool {
        self.clock.0 < 0 || self.clock == ClockId::CLOCK_PROCESS_CPUTIME_ID
    }

    /// The present, in the terms of the timer's schedule.
    fn now(&self, ctx: &Context) -> Mono {
        if self.counts_cpu_time() {
            Mono(0) + ctx.read_clock(self.clock).unwrap_or_default()
        } else {
            self.timer.now(&ctx.machine.clocks)
        }
    }

    pub fn setting(&self, ctx: &Context) -> TimerSetting {
        let schedule = self.timer.schedule();
        TimerSetting { value: schedule.remaining(self.now(ctx)), interval: schedule.interval }
    }

    /// Arms or disarms the timer, and returns its previous setting.
    pub fn set(
        self: &Rc<Self>,
        ctx: &Context,
        setting: TimerSetting,
        is_absolute: bool,
    ) -> SysResult<TimerSetting> {
        let previous = self.setting(ctx);
        if self.counts_cpu_time() {
            let origin = if is_absolute { Mono(0) } else { self.now(ctx) };
            let next = (!setting.value.is_zero()).then_some(origin + setting.value);
            self.timer.set(Schedule { next, interval: setting.interval });
            return Ok(previous);
        }
        let timer = Rc::downgrade(self);
        let machine = ctx.machine.clone();
        let process = ctx.process().clone();
        let first = setting.deadline(&ctx.machine.clocks, self.clock, is_absolute)?;
        self.timer.start(&ctx.machine, first, setting.interval, move |count| {
            timer.upgrade().inspect(|timer| timer.notify(&machine, &process, count));
        });
        Ok(previous)
    }

    /// Sends the signal for `count` expirations.
    fn notify(&self, machine: &Rc<Machine>, process: &Rc<Process>, count: u64) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let Notification { mut info, thread } = self.notification;
        if count == 0 {
            return;
        }
        if info.si_code == libc::SI_TIMER {
            if let Some(overrun) = process.signals.add_timer_overrun(info.si_timerid(), count) {
                return self.overrun.set(overrun);
            }
            self.overrun.set(info.add_overrun(count - 1));
        }
        match thread.map(|tid| machine.scheduler.thread(tid)) {
            None => signal::send_to_process(machine, process, info),
            Some(Some(thread)) => signal::send_to_thread(machine, &thread, info),
            Some(None) => {}
        }
    }
}
