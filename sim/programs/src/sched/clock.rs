//! The system clocks, derived from the host's simulated clocks, which drift and step.
//!
//! `CLOCK_MONOTONIC` and `CLOCK_BOOTTIME` restart when the host powers on, and keep running when a
//! process restarts. Only `CLOCK_BOOTTIME` counts the time that the host was suspended.
//!
//! Reading a clock takes time, but virtual time cannot advance while a thread runs. The clocks
//! therefore *lead* the host's until virtual time catches up: by up to about 50 us, or 1 ms for .NET.
//!
//! Not supported: setting a clock.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

use host::backend::OpFuture;
use host::{Clock, Host, Mono};

use super::{Tasks, WaitQueue, any_notified};
use crate::abi::{ClockId, Errno, SysResult};
use crate::tracer::SharedPages;

/// The host's clocks when its first program started after it was powered on.
#[derive(Clone, Copy)]
pub struct BootTime {
    now: Mono,
    awake: Mono,
    uptime: Duration,
}

impl BootTime {
    pub fn now(clock: &Clock, uptime: Duration) -> BootTime {
        BootTime { now: clock.now(), awake: clock.awake(), uptime }
    }
}

/// A clock on which a deadline can be set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimerClock {
    #[default]
    Monotonic,
    Boottime,
    Realtime,
}

impl TimerClock {
    /// The clock that a timer on `clock` follows. A step does not affect a relative one. Source:
    /// `__hrtimer_init` in kernel/time/hrtimer.c.
    pub fn of(clock: ClockId, is_absolute: bool) -> SysResult<TimerClock> {
        match clock {
            ClockId::CLOCK_REALTIME if !is_absolute => Ok(TimerClock::Monotonic),
            ClockId::CLOCK_REALTIME | ClockId::CLOCK_TAI => Ok(TimerClock::Realtime),
            ClockId::CLOCK_MONOTONIC => Ok(TimerClock::Monotonic),
            ClockId::CLOCK_BOOTTIME => Ok(TimerClock::Boottime),
            ClockId(0..=9) => Err(Errno::EOPNOTSUPP),
            _ => Err(Errno::EINVAL),
        }
    }
}

/// A reading of a clock. It is due whenever the clock shows it, however the clock gets there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    pub clock: TimerClock,
    pub time: Duration,
}

pub struct Clocks {
    pub host: Clock,
    pub boot_time: BootTime,
    /// The resolution of the coarse clocks.
    pub tick: Duration,
    owner: Host,
    tasks: Rc<Tasks>,
    /// The host's time at the last update of the shared pages, unless a clock has jumped since.
    published_at: Cell<Option<Mono>>,
    /// The awake time that this update showed, and the latest that a process has read.
    published_awake: Cell<Mono>,
    read_until: Cell<Mono>,
    jumps: OnceCell<Rc<WaitQueue>>,
}

/// Readings.
impl Clocks {
    pub fn new(host: &Host, tasks: Rc<Tasks>, boot_time: BootTime, tick: Duration) -> Rc<Clocks> {
        Rc::new(Clocks {
            host: host.clock(),
            boot_time,
            tick,
            owner: host.clone(),
            tasks,
            published_at: Cell::new(None),
            published_awake: Cell::default(),
            read_until: Cell::default(),
            jumps: OnceCell::new(),
        })
    }

    /// The host's own time, which programs do not see.
    pub fn now(&self) -> Mono {
        self.host.now()
    }

    /// How far the reads of programs have taken the clocks ahead of the host's.
    pub fn lead(&self) -> Duration {
        self.read_until.get().since(self.host.awake())
    }

    fn time_without_lead(&self, clock: TimerClock) -> Duration {
        let BootTime { now, awake, uptime } = self.boot_time;
        match clock {
            TimerClock::Monotonic => self.host.awake().since(awake) + uptime,
            TimerClock::Boottime => self.host.now().since(now) + uptime,
            TimerClock::Realtime => Duration::from_nanos(self.host.wall().0),
        }
    }

    pub fn time(&self, clock: TimerClock) -> Duration {
        self.time_without_lead(clock) + self.lead()
    }

    pub fn realtime(&self) -> Duration {
        self.time(TimerClock::Realtime)
    }

    pub fn uptime(&self) -> Duration {
        self.time(TimerClock::Boottime)
    }

    /// Reads a clock other than a CPU clock.
    pub fn read(&self, clock: ClockId) -> SysResult<Duration> {
        let coarse = |clock| round_down(self.time_without_lead(clock), self.tick);
        match clock {
            ClockId::CLOCK_REALTIME_COARSE => Ok(coarse(TimerClock::Realtime)),
            ClockId::CLOCK_MONOTONIC_COARSE => Ok(coarse(TimerClock::Monotonic)),
            ClockId::CLOCK_MONOTONIC_RAW => Ok(self.time(TimerClock::Monotonic)),
            _ => Ok(self.time(TimerClock::of(clock, true).map_err(|_| Errno::EINVAL)?)),
        }
    }

    /// Updates the times that processes read without a syscall, before a turn.
    pub fn publish(&self, pages: &SharedPages) {
        let now = Some(self.now());
        if self.published_at.replace(now) == now {
            return;
        }
        let lead = self.lead();
        self.published_awake.set(self.host.awake() + lead);
        let [realtime, monotonic, uptime] =
            [TimerClock::Realtime, TimerClock::Monotonic, TimerClock::Boottime]
                .map(|clock| self.time_without_lead(clock));
        let fine = |time: Duration| (time + lead).as_nanos() as u64;
        let coarse = |time| round_down(time, self.tick).as_nanos() as u64;
        // By clock id. The two CPU clocks need a syscall.
        let now_ns = [
            fine(realtime),
            fine(monotonic),
            0,
            0,
            fine(monotonic),
            coarse(realtime),
            coarse(monotonic),
            fine(uptime),
        ];
        // Without new reads until the host has caught up, the lead stays bounded.
        pages.publish_time(now_ns, lead.is_zero());
    }

    /// Accounts for the reads of a turn.
    pub fn count_reads(&self, pages: &SharedPages) {
        self.read_until.set(self.published_awake.get() + pages.time_spent_on_reads());
    }
}

/// Deadlines.
impl Clocks {
    /// The deadline for a relative timeout.
    pub fn after(&self, timeout: Duration) -> Deadline {
        self.deadline(TimerClock::Monotonic, timeout, false)
    }

    pub fn deadline(&self, clock: TimerClock, time: Duration, is_absolute: bool) -> Deadline {
        Deadline {
            clock,
            time: if is_absolute { time } else { self.time(clock).saturating_add(time) },
        }
    }

    pub fn remaining(&self, deadline: Deadline) -> Duration {
        deadline.time.saturating_sub(self.time(deadline.clock))
    }

    pub fn is_due(&self, deadline: Deadline) -> bool {
        self.remaining(deadline).is_zero()
    }

    /// Waits until `deadline` is due, and returns `true`. Returns `false` if one of `queues` is
    /// notified first, or the deadline's clock jumps.
    pub async fn wait_until(
        self: &Rc<Self>,
        deadline: Deadline,
        queues: impl IntoIterator<Item = Rc<WaitQueue>>,
    ) -> bool {
        let timeout = deadline.time.saturating_sub(self.time_without_lead(deadline.clock));
        if timeout <= self.lead() {
            return true;
        }
        // The host's timers follow the monotonic clock.
        let can_jump = deadline.clock != TimerClock::Monotonic;
        let notified = any_notified(queues.into_iter().chain(can_jump.then(|| self.jumps())));
        self.host.timeout(timeout, notified).await.is_none() && (!can_jump || self.is_due(deadline))
    }

    /// The queue that is notified when the wall clock is stepped, or a suspend ends.
    pub fn jumps(self: &Rc<Self>) -> Rc<WaitQueue> {
        let start_watching = || {
            let clocks = self.clone();
            let mut jump = self.next_jump();
            self.tasks.spawn_detached(async move {
                while jump.await.is_ok() {
                    jump = clocks.next_jump();
                    clocks.published_at.take();
                    clocks.jumps().notify();
                }
            });
            Rc::default()
        };
        self.jumps.get_or_init(start_watching).clone()
    }

    fn next_jump(&self) -> OpFuture {
        let backend = self.owner.raw_backend();
        OpFuture::from_ticket(backend.clone(), backend.submit_wait_for_clock_jump())
    }
}

/// What a clock with the given resolution shows at `time`.
pub fn round_down(time: Duration, resolution: Duration) -> Duration {
    time - Duration::from_nanos(time.as_nanos() as u64 % resolution.as_nanos() as u64)
}
