//! The host's clocks show multiples of `step` only, rounded down, and its timers ring on that grid: a
//! clock of jiffies, or Windows' of 15.6 ms. Things that happened one after the other happened at the
//! same time, elapsed times are zero, and two hosts disagree by a step however well they are set.
//!
//! The monotonic clock never shows less than it has shown. Where such faults overlap the greatest step
//! counts. An effect is a reading of the monotonic clock. A bound on drift, such as a lease's, has to
//! be larger than the step for as long as what it protects is short.
//!
//! Left out: clocks of which only one is coarse. Source: GetTickCount; CLOCK_MONOTONIC_COARSE.

use std::time::Duration;

use host::unit::{nanos, show};
use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// The parameters of `clock_coarse`.
    pub struct Params {
        /// What readings are multiples of.
        step: Duration = "15ms", "1us..10s";
    }
}

pub const ABOUT: &str = "For `lasts` the host's clocks show multiples of `step`, rounded down, and \
                         its timers ring on that grid.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", steps of {}", show(p.step));
    let step = nanos(p.step);
    each(Selected, told, move |c, h| c.coarsen_clock(h, step), |c, h| c.uncoarsen_clock(h))
        .over("clock_coarse")
}
