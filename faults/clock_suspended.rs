//! Stops both of the host's clocks, as when a virtual machine is suspended without notice or its
//! clock source stops during migration. Afterwards the clocks show that no time has passed. With
//! `process = "stops"` the process is paused too. With `"runs"` it keeps running, but its timers do
//! not fire.
//!
//! No drift bound covers this fault. A correct leader that measures its lease on such a clock keeps
//! serving reads after the lease has expired on all other hosts. A scenario with leases must expect
//! that or omit this fault. The clocks never regain the lost time. Overlapping suspensions nest.
//! Each read of a stopped clock, timer that waits for it, or delayed task counts as an effect.
//!
//! See `clock_step` for a wall clock that the hypervisor corrects afterwards, and `suspend` for a
//! host whose clocks count the suspended time.

use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// Whether the process runs while the clocks are stopped.
    pub enum ProcessDuringSuspend { Paused = "stops", Running = "runs" }

    /// The parameters of `clock_suspended`.
    pub struct ClockSuspendedParams {
        /// Whether the process is paused while the clocks are stopped.
        process: ProcessDuringSuspend = "stops";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Stops the host's clocks for `lasts`, and by default its process too. Afterwards the clocks \
    stay behind by that time.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: ClockSuspendedParams) -> impl Fault {
    let stops = p.process == ProcessDuringSuspend::Paused;
    let detail = if stops { " with its process" } else { " while its process runs" };
    let stop = move |c: &mut FaultControl<'_>, host| {
        c.stop_clock(host);
        if stops {
            c.pause(host);
        }
    };
    let resume = move |c: &mut FaultControl<'_>, host| {
        c.unstop_clock(host);
        if stops {
            c.resume(host);
        }
    };
    per_target_fault(SelectedHosts, detail, stop, resume).with_end_event("clock_suspended")
}
