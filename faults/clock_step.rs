//! Steps the host's wall clock forwards or backwards by `by`, and steps it back when the fault
//! ends, as when the time is set wrongly and NTP or an operator corrects it. The monotonic clock is
//! unaffected. This exposes nodes that measure leases or timeouts with the wall clock.
//!
//! Jepsen's `bump` never steps back. With `lasts` set to zero, this fault steps back only at the
//! heal. Overlapping steps add up, and each fault removes only its own. Each read of the wall clock
//! while it is offset counts as an effect, so a node that never reads it has none.
//!
//! Not modelled: slewing, leap seconds, and adjustment in small steps.

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::Fault;
use seed::fault::properties::{Facility, FaultProperties, Onset};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The direction of a clock step.
    pub enum StepDirection { Forwards = "forwards", Backwards = "backwards" }

    /// The parameters of `clock_step`.
    pub struct ClockStepParams {
        /// How far the wall clock jumps.
        by: Duration = "1s", "0ns..24h";
        /// The direction of the jump.
        direction: StepDirection = "forwards";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    The host's wall clock jumps by `by`, and jumps back after `lasts`. The monotonic clock is \
    unaffected.";
pub const PROPERTIES: FaultProperties =
    FaultProperties::of(Onset::Ambient).acting_on(Facility::WallClock);

pub fn make_fault(p: ClockStepParams) -> impl Fault {
    let detail = format!(", {} {}", show_duration(p.by), p.direction.word());
    let ns = i64::try_from(nanos(p.by)).unwrap_or(i64::MAX);
    let ns = if p.direction == StepDirection::Backwards { -ns } else { ns };
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.step_clock(h, ns),
        |c, h| c.unstep_clock(h),
    )
    .with_end_event("clock_step")
}
