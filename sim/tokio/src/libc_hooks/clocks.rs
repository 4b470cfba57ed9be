//! `clock_gettime`, and so `Instant`, `SystemTime` and the timers of tokio.

use std::cell::Cell;
use std::ffi::c_int;
use std::time::{Duration, Instant, UNIX_EPOCH};

use host::NoteKind;
use madsim::time::TimeHandle;
use seed::panics::is_madsim_task_running;
use seed::std_clocks::{StdClock, true_realtime};

use super::caller::{caller, is_simulated};
use crate::machine::Machine;

thread_local! {
    /// Whether a call of simulated code has arrived here.
    static IS_LINKED: Cell<bool> = const { Cell::new(false) };
}

/// Returns `None` outside madsim, where the real clock applies.
#[inline]
pub(super) fn read(id: c_int) -> Option<Duration> {
    let clock = match id {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI => StdClock::Realtime,
        libc::CLOCK_BOOTTIME => StdClock::Boottime,
        _ => StdClock::Monotonic,
    };
    if clock == StdClock::Monotonic
        && let Some(time) = Machine::unchanged_monotonic_time()
    {
        return Some(time);
    }
    if is_simulated()
        && let Some(time) = read_in_run(clock)
    {
        return Some(time);
    }
    // This is what madsim's own function does.
    let time = TimeHandle::try_current()?;
    match clock {
        StdClock::Realtime => time.now_time().duration_since(UNIX_EPOCH).ok(),
        StdClock::Monotonic | StdClock::Boottime => Some(time.elapsed()),
    }
}

#[inline]
fn read_in_run(clock: StdClock) -> Option<Duration> {
    IS_LINKED.set(true);
    if let Some(time) = Machine::with_entered(|machine| machine.read_clock(clock)) {
        return time;
    }
    match is_madsim_task_running().then(caller).flatten() {
        Some(machine) => {
            machine.clocks.follow_madsim();
            machine.clocks.read(clock)
        }
        None => (clock == StdClock::Realtime).then(true_realtime)?,
    }
}

/// With a linker that has kept madsim's function, all hosts are on madsim's clock.
pub(super) fn check_linked(machine: &Machine) {
    _ = std::hint::black_box(Instant::now());
    if !IS_LINKED.get() {
        machine.clocks.follow_madsim();
        let text = "the linker has ignored the script that gives each host its own clocks; use lld or GNU ld";
        machine.host.note(NoteKind::Warning, text);
    }
}
