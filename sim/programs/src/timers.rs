//! Timers that send signals to a process: the one shared by `alarm` and `setitimer`, and those from
//! `timer_create`. Source: timer_create(2), setitimer(2).
//!
//! Not supported: CPU-time timers, since CPU time does not elapse on its own here, and signals that
//! carry a program-defined value. Such timers are rejected.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::Mono;

use crate::alarm::{Alarm, Times};
use crate::bell::lock;
use crate::call::{Call, Fields, calls};
use crate::clock::{first_time, moment, span, timespec, timeval};
use crate::errno::{Errno, INVALID, Outcome};
use crate::machine::Machine;
use crate::process::Process;
use crate::signals;
use crate::told;

calls! {
    SYS_alarm => alarm,
    SYS_setitimer => setitimer,
    SYS_getitimer => getitimer,
    SYS_timer_create => create,
    SYS_timer_settime => settime,
    SYS_timer_gettime => gettime,
    SYS_timer_getoverrun => getoverrun,
    SYS_timer_delete => delete,
}

/// The number of the timer that every process has.
const ALARM: i32 = -1;

/// A timer of a process.
pub struct Ticker {
    clock: i32,
    /// 0: none.
    signal: i32,
    /// What the signal brings.
    value: u64,
    times: Times,
    alarm: Option<Arc<Alarm>>,
}

impl Ticker {
    fn new(clock: i32, signal: i32, value: u64) -> Ticker {
        Ticker { clock, signal, value, times: Times::default(), alarm: None }
    }
}

/// Sets a timer; a new request replaces the last one, and what was left of that is returned.
fn set(call: &Call, id: i32, next: Option<Mono>, every: Duration) -> Outcome<(Duration, Duration)> {
    let machine = &call.machine;
    let process = call.process();
    let (before, alarm) = {
        let mut timers = lock(&process.timers);
        if id == ALARM {
            let alarm = || Ticker::new(libc::CLOCK_MONOTONIC, libc::SIGALRM, 0);
            timers.entry(ALARM).or_insert_with(alarm);
        }
        let timer = timers.get_mut(&id).ok_or(INVALID)?;
        let before = timer.times.left(machine.host.clock().now());
        timer.times = Times { next, every };
        let alarm = timer.alarm.get_or_insert_with(|| {
            let machine = Arc::downgrade(machine);
            let process = Arc::downgrade(process);
            Alarm::begin(&call.machine.host, move |at| goes_off(&machine, &process, id, at))
        });
        (before, alarm.clone())
    };
    alarm.set(next);
    Ok(before)
}

/// A timer has come to its time; when is the next?
fn goes_off(machine: &Weak<Machine>, process: &Weak<Process>, id: i32, at: Mono) -> Option<Mono> {
    let machine = machine.upgrade()?;
    let process = process.upgrade()?;
    let (signal, value, next) = {
        let mut timers = lock(&process.timers);
        // A process that has ended has none.
        let timer = timers.get_mut(&id)?;
        timer.times.next = timer.times.after(at);
        (timer.signal, timer.value, timer.times.next)
    };
    if signal != 0 {
        signals::post(&machine, &process, signal, told::timer(signal, id, value));
        machine.turns.wake();
    }
    next
}

/// A moment from now on; none if the span is zero.
fn after(call: &Call, span: Duration) -> Option<Mono> {
    (!span.is_zero()).then(|| call.machine.host.clock().now() + span)
}

async fn alarm(call: Call) -> Outcome {
    let span = Duration::from_secs(u64::from(call.args[0] as u32));
    let (left, _) = set(&call, ALARM, after(&call, span), Duration::ZERO)?;
    Ok(left.as_millis().div_ceil(1000) as i64)
}

/// A `struct itimerval`.
fn micros(every: Duration, left: Duration) -> Vec<u8> {
    let fields = Fields::default().long(every.as_secs()).long(every.subsec_micros());
    fields.long(left.as_secs()).long(left.subsec_micros()).0
}

async fn setitimer(call: Call) -> Outcome {
    if call.int(0) != libc::ITIMER_REAL {
        // Processor time does not run out by itself here.
        return Ok(0);
    }
    let every = timeval(&call, call.args[1])?;
    let first = timeval(&call, call.args[1] + 16)?;
    let (left, every) = set(&call, ALARM, after(&call, first), every)?;
    call.fill(call.args[2], &micros(every, left))
}

fn left(call: &Call, id: i32) -> Option<(Duration, Duration)> {
    let now = call.machine.host.clock().now();
    lock(&call.process().timers).get(&id).map(|timer| timer.times.left(now))
}

async fn getitimer(call: Call) -> Outcome {
    let (left, every) = left(&call, ALARM).unwrap_or_default();
    call.write(call.args[1], &micros(every, left)).map(|()| 0)
}

async fn create(call: Call) -> Outcome {
    let signal = match call.args[1] {
        0 => libc::SIGALRM,
        event => match [call.word(event + 8)?, call.word(event + 12)?].map(|word| word as i32) {
            [signal, libc::SIGEV_SIGNAL] => signal,
            [_, libc::SIGEV_NONE] => 0,
            _ => return Err(Errno(libc::ENOTSUP)),
        },
    };
    moment(&call, call.int(0), Duration::ZERO)?;
    let value = if call.args[1] == 0 { None } else { Some(call.long(call.args[1])?) };
    let id = {
        let mut timers = lock(&call.process().timers);
        let id = timers.last_key_value().map_or(0, |(id, _)| id + 1);
        // Who says nothing gets the timer's number.
        let value = value.unwrap_or(id as u64);
        timers.insert(id, Ticker::new(call.int(0), signal, value));
        id
    };
    call.write(call.args[2], &id.to_le_bytes()).map(|()| 0)
}

async fn settime(call: Call) -> Outcome {
    let every = timespec(&call, call.args[2])?;
    let first = timespec(&call, call.args[2] + 16)?;
    let clock = lock(&call.process().timers).get(&call.int(0)).map(|timer| timer.clock);
    let next = first_time(&call, clock.ok_or(INVALID)?, first)?;
    let (left, was) = set(&call, call.int(0), next, every)?;
    call.fill(call.args[3], &[span(was), span(left)].concat())
}

async fn gettime(call: Call) -> Outcome {
    let (left, every) = left(&call, call.int(0)).ok_or(INVALID)?;
    call.write(call.args[1], &[span(every), span(left)].concat()).map(|()| 0)
}

async fn getoverrun(call: Call) -> Outcome {
    left(&call, call.int(0)).map(|_| 0).ok_or(INVALID)
}

async fn delete(call: Call) -> Outcome {
    lock(&call.process().timers).remove(&call.int(0)).map(|_| 0).ok_or(INVALID)
}
