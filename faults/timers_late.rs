//! Timers of the host ring late, each by its own draw between nothing and `by`: timer slack, a
//! coalescing kernel, an event loop that is behind. Clocks are right and whatever else wakes a task
//! does so in time. A node must take a timer for "not before" and look at the clock when it rings.
//!
//! A timer has its lateness from when it is set, drawn by host, virtual millisecond and order; one that
//! was set before the fault began is not late. Where such faults overlap the greatest `by` counts.
//! An effect is a timer that is late.
//!
//! Left out: timers that ring early, which the seam rules out. Source: prctl(PR_SET_TIMERSLACK).

use std::time::Duration;

use host::unit::{nanos, show};
use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// The parameters of `timers_late`.
    pub struct Params {
        /// How late a timer rings at most.
        by: Duration = "20ms", "1us..1min";
    }
}

pub const ABOUT: &str =
    "For `lasts` timers that the host sets ring late, each by a drawn time of up to `by`.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", by up to {}", show(p.by));
    let by = nanos(p.by);
    each(Selected, told, move |c, h| c.delay_timers(h, by), |c, h| c.undelay_timers(h))
        .over("timers_late")
}
