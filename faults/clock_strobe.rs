//! Repeatedly steps the host's wall clock forwards by `by` and back again after `period`, as when
//! two daemons compete to set the time. The monotonic clock is unaffected. This exposes code that
//! subtracts two wall clock readings far more often than a single step does, because every other
//! interval has the wrong sign.
//!
//! When the fault ends, the clock has no remaining offset. Steps of overlapping faults add up, and
//! each fault removes only its own. Each read of the wall clock while it is offset counts as an
//! effect.
//!
//! Not modelled: steps of varying size. Source: Jepsen's `strobe` (4 ms to 262 s, every 1 ms to 1
//! s).

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::properties::{Facility, FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::join_host_names;

host::settings! {
    /// The parameters of `clock_strobe`.
    pub struct ClockStrobeParams {
        /// How far the wall clock jumps.
        by: Duration = "200ms", "1us..24h";
        /// The interval between jumps.
        period: Duration = "10ms", "1ms..1h";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    For `lasts`, the host's wall clock alternately jumps forwards by `by` and back, once every \
    `period`. The monotonic clock is unaffected.";
pub const PROPERTIES: FaultProperties =
    FaultProperties::of(Onset::Ambient).acting_on(Facility::WallClock);

pub fn make_fault(p: ClockStrobeParams) -> impl Fault {
    p
}

impl Fault for ClockStrobeParams {
    fn begin(&self, control: &mut FaultControl<'_>, hosts: &[usize]) -> String {
        self.again(control, hosts, 0);
        let by = show_duration(self.by);
        let period = show_duration(self.period);
        format!("{}, {by} every {period}", join_host_names(control, hosts))
    }

    fn again(&self, control: &mut FaultControl<'_>, hosts: &[usize], number: u64) {
        let ns = i64::try_from(nanos(self.by)).unwrap_or(i64::MAX);
        for host in hosts {
            control.strobe_clock(*host, ns);
        }
        control.schedule_follow_up(nanos(self.period), number + 1);
    }

    fn end(&self, control: &mut FaultControl<'_>, hosts: &[usize]) {
        for host in hosts {
            control.unstep_clock(*host);
        }
        control.emit_fault_ended("clock_strobe", hosts);
    }
}
