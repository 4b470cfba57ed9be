//! Makes each of the host's timers fire late by a random time of up to `by`, as with timer slack,
//! timer coalescing or a lagging event loop. Clocks stay correct, and other wake-ups are on time. A
//! node must treat a timer as a lower bound and read the clock when it fires.
//!
//! The delay is sampled when the timer is set, keyed by host, virtual millisecond and order. Timers
//! set before the fault started are on time. If faults overlap, the largest `by` applies. Each late
//! timer counts as an effect.
//!
//! Not modelled: timers that fire early, which the host interface rules out. Source:
//! prctl(PR_SET_TIMERSLACK).

use std::time::Duration;

use host::unit::{nanos, show_duration};
use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `timers_late`.
    pub struct TimersLateParams {
        /// The maximum delay of a timer.
        by: Duration = "20ms", "1us..1min";
    }
}

pub const FAULT_DESCRIPTION: &str =
    "For `lasts`, each timer that the host sets fires late by a random time of up to `by`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: TimersLateParams) -> impl Fault {
    let detail = format!(", by up to {}", show_duration(p.by));
    let by = nanos(p.by);
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.delay_timers(h, by),
        |c, h| c.undelay_timers(h),
    )
    .with_end_event("timers_late")
}
