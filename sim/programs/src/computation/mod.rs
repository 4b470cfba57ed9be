//! The CPU time that threads use between their syscalls.
//!
//! Without a performance counter, a thread cannot be stopped at the same instruction in every run. So a
//! burst always runs to its end while virtual time stands still. Afterwards, `charge` makes the thread
//! wait for a simulated core, as if it had been preempted just before its next syscall. By default that
//! is off, and `ignored` only warns of a long burst of a thread that is `serving`.

pub mod charge;
pub mod ignored;
pub mod serving;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use host::simulated::computation::ComputationService;
use host::{Host, Mono};

use crate::abi::Pid;
use crate::context::Context;
use crate::launch::Launch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// The program is a client, or prepares a disk. Its speed is not under test.
    Unwatched,
    Ignored,
    Charged,
}

/// The state of a host.
pub struct HostComputation {
    mode: Mode,
    lanes: charge::Lanes,
    stop_overhead: charge::StopOverhead,
    /// The real CPU time that threads did not pay for before they exited.
    debt_of_exited: Cell<Duration>,
    serving: serving::HostActivity,
    /// The longest burst of this boot that was ignored with a warning.
    longest_ignored: Cell<Duration>,
}

impl HostComputation {
    pub fn new(host: &Host, launch: &Launch) -> HostComputation {
        let service = host.raw_backend().computation().filter(|_| launch.scratch_disk.is_none());
        HostComputation {
            mode: match service {
                None => Mode::Unwatched,
                Some(service) if service.is_charged() => Mode::Charged,
                Some(_) => Mode::Ignored,
            },
            lanes: charge::Lanes::default(),
            stop_overhead: charge::StopOverhead::default(),
            debt_of_exited: Cell::default(),
            serving: serving::HostActivity::default(),
            longest_ignored: Cell::default(),
        }
    }

    pub fn is_charged(&self) -> bool {
        self.mode == Mode::Charged
    }
}

/// The state of a process.
#[derive(Default)]
pub struct ProcessComputation {
    /// Its real CPU time at the last stop of any of its threads.
    measured_until: Cell<Duration>,
    /// The number of its syscalls.
    syscall_count: Cell<u64>,
    /// The thread that made the last one, and when that thread last changed.
    last_caller: Cell<Option<Pid>>,
    last_switch_at: Cell<Option<Mono>>,
}

/// The state of a thread.
#[derive(Default)]
pub struct ThreadComputation {
    /// The real CPU time that has not been charged yet.
    unpaid: Cell<Duration>,
    /// Whether it has read a clock without paying for a long part of that.
    has_skipped_clock_read: Cell<bool>,
    burst: RefCell<Option<ignored::Burst>>,
    serving: serving::ThreadActivity,
}

fn service(ctx: &Context) -> Option<&dyn ComputationService> {
    ctx.machine.host.raw_backend().computation()
}
