//! Clock and sleep syscalls, based on the host's simulated clocks, which drift and step. CPU time
//! is reported as elapsed monotonic time.
//!
//! Not supported: setting a clock.

use std::time::Duration;

use host::Mono;

use crate::call::{Call, Fields, calls};
use crate::descriptor::Object;
use crate::errno::{INVALID, Outcome};
use crate::objects::Timer;

calls! {
    SYS_clock_gettime => clock_gettime,
    SYS_clock_getres => clock_getres,
    SYS_gettimeofday => gettimeofday,
    SYS_time => time,
    SYS_times => times,
    SYS_nanosleep => nanosleep,
    SYS_clock_nanosleep => clock_nanosleep,
    SYS_timerfd_create => timerfd_create,
    SYS_timerfd_settime => timerfd_settime,
    SYS_timerfd_gettime => timerfd_gettime,
}

/// A span in the program's memory, as seconds and nanoseconds.
pub fn timespec(call: &Call, at: u64) -> Outcome<Duration> {
    let [seconds, nanos] = call.numbers(at)?;
    if nanos >= 1_000_000_000 || seconds > i64::MAX as u64 {
        return Err(INVALID);
    }
    Ok(Duration::new(seconds, nanos as u32))
}

/// The same where none is said by 0.
pub fn timespec_if(call: &Call, at: u64) -> Outcome<Option<Duration>> {
    if at == 0 { Ok(None) } else { timespec(call, at).map(Some) }
}

/// One as seconds and microseconds.
pub fn timeval(call: &Call, at: u64) -> Outcome<Duration> {
    let [seconds, micros] = call.numbers(at)?;
    if micros >= 1_000_000 || seconds > i64::MAX as u64 {
        return Err(INVALID);
    }
    Ok(Duration::new(seconds, micros as u32 * 1000))
}

/// What a clock shows, in nanoseconds.
pub fn read(call: &Call, clock: i32) -> Outcome<u64> {
    let clocks = call.machine.host.clock();
    match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI => Ok(clocks.wall().0),
        // The clocks of other processes and threads are negative numbers.
        other if other <= libc::CLOCK_BOOTTIME => Ok(clocks.now().0),
        _ => Err(INVALID),
    }
}

/// When a moment of a clock comes, by the host's monotonic clock.
pub fn moment(call: &Call, clock: i32, at: Duration) -> Outcome<Mono> {
    let left = (at.as_nanos() as u64).saturating_sub(read(call, clock)?);
    Ok(call.machine.host.clock().now() + Duration::from_nanos(left))
}

/// When a timer that a call sets goes off first: after a span, or at a moment of its clock. Zero is never.
pub fn first_time(call: &Call, clock: i32, at: Duration) -> Outcome<Option<Mono>> {
    match call.int(1) & libc::TIMER_ABSTIME {
        _ if at.is_zero() => Ok(None),
        0 => Ok(Some(call.machine.host.clock().now() + at)),
        _ => moment(call, clock, at).map(Some),
    }
}

pub fn span(span: Duration) -> Vec<u8> {
    Fields::default().long(span.as_secs()).long(span.subsec_nanos()).0
}

async fn clock_gettime(call: Call) -> Outcome {
    call.looked(false).await;
    let now = read(&call, call.int(0))?;
    call.write(call.args[1], &span(Duration::from_nanos(now))).map(|()| 0)
}

async fn clock_getres(call: Call) -> Outcome {
    read(&call, call.int(0))?;
    call.fill(call.args[1], &span(Duration::from_nanos(1)))
}

async fn gettimeofday(call: Call) -> Outcome {
    call.looked(false).await;
    let micros = call.machine.host.clock().wall().0 / 1000;
    let fields = Fields::default().long(micros / 1_000_000).long(micros % 1_000_000);
    call.fill(call.args[0], &fields.0)
}

async fn time(call: Call) -> Outcome {
    call.looked(false).await;
    let seconds = call.machine.host.clock().wall().0 / 1_000_000_000;
    call.fill(call.args[0], &seconds.to_le_bytes())?;
    Ok(seconds as i64)
}

async fn times(call: Call) -> Outcome {
    let ticks = call.machine.host.clock().now().0 / 10_000_000;
    call.fill(call.args[0], &Fields::default().long(ticks).to(32).0)?;
    Ok(ticks as i64)
}

/// Tells who was woken by a signal how much of its sleep is left.
struct Rest<'a>(&'a Call, Mono, u64);

impl Drop for Rest<'_> {
    fn drop(&mut self) {
        let left = self.1.since(self.0.machine.host.clock().now());
        if self.2 != 0 && !left.is_zero() {
            let _ = self.0.write(self.2, &span(left));
        }
    }
}

async fn nanosleep(call: Call) -> Outcome {
    let clock = call.machine.host.clock();
    let until = clock.now() + timespec(&call, call.args[0])?;
    let _rest = Rest(&call, until, call.args[1]);
    clock.sleep_until(until).await;
    Ok(0)
}

async fn clock_nanosleep(call: Call) -> Outcome {
    let clock = call.machine.host.clock();
    let span = timespec(&call, call.args[2])?;
    let (until, rest) = match call.int(1) & libc::TIMER_ABSTIME {
        0 => (clock.now() + span, call.args[3]),
        _ => (moment(&call, call.int(0), span)?, 0),
    };
    let _rest = Rest(&call, until, rest);
    clock.sleep_until(until).await;
    Ok(0)
}

async fn timerfd_create(call: Call) -> Outcome {
    let timer = Object::Timer(Timer::new(call.machine.host.clone(), call.int(0)));
    call.give(timer, call.int(1) | libc::O_RDWR)
}

async fn timerfd_settime(call: Call) -> Outcome {
    let open = call.open(0)?;
    let Object::Timer(timer) = &open.object else { return Err(INVALID) };
    let every = timespec(&call, call.args[2])?;
    let first = timespec(&call, call.args[2] + 16)?;
    let (left, was) = timer.left();
    timer.set(first_time(&call, timer.clock, first)?, every);
    call.fill(call.args[3], &[span(was), span(left)].concat())
}

async fn timerfd_gettime(call: Call) -> Outcome {
    let open = call.open(0)?;
    let Object::Timer(timer) = &open.object else { return Err(INVALID) };
    let (left, every) = timer.left();
    call.write(call.args[1], &[span(every), span(left)].concat()).map(|()| 0)
}
