//! Rounds the host's clocks down to multiples of `step` and fires its timers only at those
//! multiples, like a jiffies clock or the 15.6 ms clock of Windows. Consecutive events get equal
//! timestamps, elapsed times are zero, and two hosts can differ by one step however well they are
//! synchronised.
//!
//! The monotonic clock never goes backwards. If faults overlap, the largest step applies. Each read
//! of the monotonic clock counts as an effect. A drift bound that protects a short interval, such
//! as a lease, must be larger than the step.
//!
//! Not modelled: making only one of the two clocks coarse. Sources: GetTickCount;
//! CLOCK_MONOTONIC_COARSE.

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `clock_coarse`.
    pub struct ClockCoarseParams {
        /// The resolution of the clocks.
        step: Duration = "15ms", "1us..10s";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Rounds the host's clocks down to multiples of `step` for `lasts`. Its timers fire only at \
    those multiples.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: ClockCoarseParams) -> impl Fault {
    let detail = format!(", steps of {}", show_duration(p.step));
    let step = nanos(p.step);
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.coarsen_clock(h, step),
        |c, h| c.uncoarsen_clock(h),
    )
    .with_end_event("clock_coarse")
}
