//! The host's oscillator runs fast or slow for a while: a crystal that is hot, a virtual machine that
//! is starved of ticks. Both of its clocks go on from where they stood, at another rate, and what
//! waits for a time on them waits for that time on them: longer or shorter than the others believe.
//!
//! Drifts that overlap on a host add up with each other and with the clock's own from the profile;
//! each takes back only its own. What was gained or lost stays: only the rate returns to what it was.
//! An effect is a reading of a clock that drifts, a timer that is set on it, or one that waited already.
//!
//! Left out: slewing by NTP, and cores whose counters disagree. Source: Jepsen's `clock-skew`, and
//! the drift bounds that leases are reckoned with.

use host::unit::{Ratio, show_ratio};
use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// How a clock goes.
    pub enum Pace { Fast = "fast", Slow = "slow" }

    /// The parameters of `clock_drift`.
    pub struct Params {
        /// By how much the clocks run fast or slow.
        by: Ratio = "0.1%", "0%..50%";
        /// Which of the two.
        direction: Pace = "fast";
    }
}

pub const ABOUT: &str = "The host's clocks run fast or slow by `by` for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} {}", show_ratio(p.by), p.direction.word());
    let ppm = i64::from(p.by.0);
    let ppm = if p.direction == Pace::Slow { -ppm } else { ppm };
    each(Selected, told, move |c, h| c.drift_clock(h, ppm), |c, h| c.undrift_clock(h))
        .over("clock_drift")
}
