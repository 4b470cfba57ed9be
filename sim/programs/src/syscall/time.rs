//! Syscalls that read clocks, sleep and set timers.
//!
//! A clock read reaches here only after the vDSO's budget is spent, or for a CPU clock. The thread
//! is then probably waiting for time to pass, so the read takes some.

use std::time::Duration;

use super::argument::Out;
use crate::abi::structs::{SigEvent, itimerspec, itimerval, timespec, timeval};
use crate::abi::time::TimeValue;
use crate::abi::{
    ClockId, Errno, Fd, FdFlags, IntervalTimerKind, OpenFlags, Pid, Ptr, SigInfo, Signal,
    SysResult, TimerFlags,
};
use crate::context::{BACK_OFF_MAX, Context, Wakeup};
use crate::fd::{FileKind, OpenFile, TimerFd};
use crate::process::timers::{Notification, TimerId, TimerSetting};
use crate::sched::TimerClock;

/// The unit of `times`. `sysconf(_SC_CLK_TCK)` is 100.
const CLOCK_TICK: Duration = Duration::from_millis(10);
/// Linux lets a sleep end this much late, so a shorter one is rare. Source: PR_SET_TIMERSLACK(2const).
const TIMER_SLACK: Duration = Duration::from_micros(50);
const ALARM: TimerId = TimerId::Interval(IntervalTimerKind::ITIMER_REAL);

/// Reads a timeout. A null pointer means none.
pub(super) fn read_timeout(ctx: &Context, timeout: Ptr<timespec>) -> SysResult<Option<Duration>> {
    ctx.memory().read_if_not_null(timeout)?.map(timespec::to_duration).transpose()
}

pub async fn clock_gettime(ctx: &Context, clockid: ClockId, tp: Out<timespec>) -> SysResult {
    ctx.back_off().await;
    ctx.memory().write(tp.0, timespec::from_duration(ctx.read_clock(clockid)?))
}

pub fn clock_getres(ctx: &Context, clockid: ClockId, res: Out<timespec>) -> SysResult {
    ctx.read_clock(clockid)?;
    let is_coarse =
        matches!(clockid, ClockId::CLOCK_REALTIME_COARSE | ClockId::CLOCK_MONOTONIC_COARSE);
    let resolution = if is_coarse { ctx.machine.clocks.tick } else { Duration::from_nanos(1) };
    ctx.memory().write_if_not_null(res.0, timespec::from_duration(resolution))
}

/// The time zone is UTC.
pub async fn gettimeofday(ctx: &Context, tv: Out<timeval>, tz: Out<[i32; 2]>) -> SysResult {
    ctx.back_off().await;
    ctx.memory().write_if_not_null(tv.0, timeval::from_duration(ctx.machine.clocks.realtime()))?;
    ctx.memory().write_if_not_null(tz.0, [0; 2])
}

pub async fn time(ctx: &Context, tloc: Out<i64>) -> SysResult<i64> {
    ctx.back_off().await;
    let seconds = ctx.machine.clocks.read(ClockId::CLOCK_REALTIME_COARSE)?.as_secs() as i64;
    ctx.memory().write_if_not_null(tloc.0, seconds)?;
    Ok(seconds)
}

/// `buf` is a `struct tms`: the user and system time of the process, and those of its children.
pub async fn times(ctx: &Context, buf: Out<[i64; 4]>) -> SysResult<i64> {
    ctx.back_off().await;
    let ticks = |time: Duration| (time.as_nanos() / CLOCK_TICK.as_nanos()) as i64;
    let process = ctx.process();
    ctx.memory().write_if_not_null(
        buf.0,
        [ticks(process.cpu_time.get()), 0, ticks(process.children_cpu_time.get()), 0],
    )?;
    Ok(ticks(ctx.machine.clocks.uptime()))
}

pub async fn nanosleep(ctx: &Context, duration: Ptr<timespec>, rem: Out<timespec>) -> SysResult {
    clock_nanosleep(ctx, ClockId::CLOCK_MONOTONIC, TimerFlags::empty(), duration, rem).await
}

pub async fn clock_nanosleep(
    ctx: &Context,
    clockid: ClockId,
    flags: TimerFlags,
    t: Ptr<timespec>,
    remain: Out<timespec>,
) -> SysResult {
    let clocks = &ctx.machine.clocks;
    let time = ctx.memory().read(t)?.to_duration()?;
    let is_absolute = flags.contains(TimerFlags::TIMER_ABSTIME);
    let clock = TimerClock::of(clockid, is_absolute)
        .map_err(|errno| ctx.refuse(format_args!("clock_nanosleep({clockid})"), errno))?;
    let mut deadline = clocks.deadline(clock, time, is_absolute);
    let requested = if is_absolute { clocks.remaining(deadline) } else { time };
    if !is_absolute || !requested.is_zero() {
        deadline.time += shortest_sleep(ctx, requested).saturating_sub(requested);
    }
    loop {
        match ctx.wait([], Some(deadline)).await {
            Ok(Wakeup::Notified) => {}
            Ok(Wakeup::TimedOut) => return Ok(()),
            Err(_) if clocks.is_due(deadline) => return Ok(()),
            Err(_) if is_absolute => return Err(Errno::EINTR),
            Err(_) => {
                ctx.memory().write_if_not_null(
                    remain.0,
                    timespec::from_duration(clocks.remaining(deadline).min(time)),
                )?;
                return Err(Errno::EINTR);
            }
        }
    }
}

/// The least time that a sleep takes. Go's monitor thread polls with sleeps of 20 us, for a millisecond
/// before most timers. As with other polls, the pauses grow while nothing else on the host runs.
/// Goroutines do not notice, because they sleep with other syscalls.
fn shortest_sleep(ctx: &Context, requested: Duration) -> Duration {
    if requested >= TIMER_SLACK || !ctx.process().address_space().has_go_runtime.get() {
        return TIMER_SLACK;
    }
    let turn = ctx.machine.turns.get();
    let (last_turn, last_sleep) = ctx.thread.last_short_sleep.get();
    let is_repeated = turn == last_turn + 1;
    let sleep =
        if is_repeated { (2 * last_sleep).clamp(TIMER_SLACK, BACK_OFF_MAX) } else { TIMER_SLACK };
    ctx.thread.last_short_sleep.set((turn, sleep));
    sleep
}

impl TimerSetting {
    fn parse<T: TimeValue>(it_value: T, it_interval: T) -> SysResult<TimerSetting> {
        Ok(TimerSetting { value: it_value.to_duration()?, interval: it_interval.to_duration()? })
    }

    fn to_itimerspec(self) -> itimerspec {
        itimerspec {
            it_value: timespec::from_duration(self.value),
            it_interval: timespec::from_duration(self.interval),
        }
    }

    fn to_itimerval(self) -> itimerval {
        itimerval {
            it_value: timeval::from_duration(self.value),
            it_interval: timeval::from_duration(self.interval),
        }
    }
}

pub fn alarm(ctx: &Context, seconds: u32) -> SysResult<u64> {
    let setting =
        TimerSetting { value: Duration::from_secs(seconds.into()), interval: Duration::ZERO };
    let remaining = ctx.process().timers.get(ALARM)?.set(ctx, setting, false)?.value;
    // Linux rounds to the nearest second, but never reports a pending alarm as 0.
    Ok((remaining + Duration::from_millis(500)).as_secs().max(u64::from(!remaining.is_zero())))
}

pub async fn getitimer(
    ctx: &Context,
    which: IntervalTimerKind,
    curr_value: Out<itimerval>,
) -> SysResult {
    ctx.back_off().await;
    let timer = ctx.process().timers.get(TimerId::Interval(which))?;
    ctx.memory().write(curr_value.0, timer.setting(ctx).to_itimerval())
}

pub fn setitimer(
    ctx: &Context,
    which: IntervalTimerKind,
    new_value: Ptr<itimerval>,
    old_value: Out<itimerval>,
) -> SysResult {
    let timer = ctx.process().timers.get(TimerId::Interval(which))?;
    let new = ctx.memory().read_if_not_null(new_value)?;
    let setting = new.map_or(Ok(TimerSetting::default()), |new| {
        TimerSetting::parse(new.it_value, new.it_interval)
    })?;
    ctx.memory().write_if_not_null(old_value.0, timer.set(ctx, setting, false)?.to_itimerval())
}

pub fn timer_create(
    ctx: &Context,
    clockid: ClockId,
    sevp: Ptr<SigEvent>,
    timerid: Out<i32>,
) -> SysResult {
    ctx.read_clock(clockid)?;
    if clockid > ClockId::CLOCK_THREAD_CPUTIME_ID {
        TimerClock::of(clockid, true)?;
    }
    let event = ctx.memory().read_if_not_null(sevp)?;
    let (signal, thread) =
        event.map_or(Ok((Signal::SIGALRM, None)), |event| timer_target(ctx, event))?;
    // Another thread may be running when the timer expires, so the clock must name this one.
    let own_clock = ClockId(!(ctx.thread.tid as i32) << 3 | 6);
    let clock = if clockid == ClockId::CLOCK_THREAD_CPUTIME_ID { own_clock } else { clockid };
    let id = ctx.process().timers.create(clock, |id| {
        let value = event.map_or(id as u64, |event| event.sigev_value);
        Notification { info: SigInfo::from_timer(signal, id, value), thread }
    });
    ctx.memory().write(timerid.0, id)
}

/// The signal of a timer, and the thread that receives it. The C library implements `SIGEV_THREAD`
/// with `SIGEV_THREAD_ID`.
fn timer_target(ctx: &Context, event: SigEvent) -> SysResult<(Signal, Option<Pid>)> {
    let signal = Signal(event.sigev_signo);
    let tid = event.sigev_notify_thread_id as Pid;
    match event.sigev_notify {
        libc::SIGEV_NONE => Ok((Signal::NONE, None)),
        _ if signal == Signal::NONE || signal.validate().is_err() => Err(Errno::EINVAL),
        libc::SIGEV_SIGNAL | libc::SIGEV_THREAD => Ok((signal, None)),
        libc::SIGEV_THREAD_ID if ctx.process().threads.borrow().contains_key(&tid) => {
            Ok((signal, Some(tid)))
        }
        _ => Err(Errno::EINVAL),
    }
}

pub fn timer_settime(
    ctx: &Context,
    timerid: i32,
    flags: TimerFlags,
    new_value: Ptr<itimerspec>,
    old_value: Out<itimerspec>,
) -> SysResult {
    let timer = ctx.process().timers.get(TimerId::Posix(timerid))?;
    let new = ctx.memory().read(new_value)?;
    let setting = TimerSetting::parse(new.it_value, new.it_interval)?;
    let old = timer.set(ctx, setting, flags.contains(TimerFlags::TIMER_ABSTIME))?;
    ctx.memory().write_if_not_null(old_value.0, old.to_itimerspec())
}

pub async fn timer_gettime(ctx: &Context, timerid: i32, curr_value: Out<itimerspec>) -> SysResult {
    ctx.back_off().await;
    let timer = ctx.process().timers.get(TimerId::Posix(timerid))?;
    ctx.memory().write(curr_value.0, timer.setting(ctx).to_itimerspec())
}

pub fn timer_getoverrun(ctx: &Context, timerid: i32) -> SysResult<u32> {
    Ok(ctx.process().timers.get(TimerId::Posix(timerid))?.overrun.get())
}

pub fn timer_delete(ctx: &Context, timerid: i32) -> SysResult {
    ctx.process().timers.delete(TimerId::Posix(timerid))
}

pub fn timerfd_create(ctx: &Context, clockid: ClockId, flags: FdFlags) -> SysResult<Fd> {
    flags.validate()?;
    TimerClock::of(clockid, true).map_err(|_| Errno::EINVAL)?;
    ctx.process()
        .open(FileKind::TimerFd(TimerFd::new(clockid)), flags.with_access(OpenFlags::O_RDWR))
}

fn as_timerfd(file: &OpenFile) -> SysResult<&TimerFd> {
    if let FileKind::TimerFd(timerfd) = &file.kind { Ok(timerfd) } else { Err(Errno::EINVAL) }
}

fn timerfd_setting(ctx: &Context, timerfd: &TimerFd) -> itimerspec {
    let schedule = timerfd.timer.schedule();
    TimerSetting {
        value: schedule.remaining(timerfd.timer.now(&ctx.machine.clocks)),
        interval: schedule.interval,
    }
    .to_itimerspec()
}

pub fn timerfd_settime(
    ctx: &Context,
    fd: Fd,
    flags: TimerFlags,
    new_value: Ptr<itimerspec>,
    old_value: Out<itimerspec>,
) -> SysResult {
    let file = ctx.file(fd)?;
    let timerfd = as_timerfd(&file)?;
    let new = ctx.memory().read(new_value)?;
    let setting = TimerSetting::parse(new.it_value, new.it_interval)?;
    if !TimerFlags::all().contains(flags) {
        return Err(Errno::EINVAL);
    }
    let first = setting.deadline(
        &ctx.machine.clocks,
        timerfd.clock,
        flags.contains(TimerFlags::TIMER_ABSTIME),
    )?;
    let old = timerfd_setting(ctx, timerfd);
    timerfd.set(&ctx.machine, first, setting.interval);
    if timerfd.clock == ClockId::CLOCK_REALTIME
        && flags.contains(TimerFlags::TIMER_ABSTIME | TimerFlags::TFD_TIMER_CANCEL_ON_SET)
    {
        timerfd.cancel_when_clock_is_set(&ctx.machine);
    }
    ctx.memory().write_if_not_null(old_value.0, old)
}

pub fn timerfd_gettime(ctx: &Context, fd: Fd, curr_value: Out<itimerspec>) -> SysResult {
    ctx.memory().write(curr_value.0, timerfd_setting(ctx, as_timerfd(&*ctx.file(fd)?)?))
}
