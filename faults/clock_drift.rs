//! Makes the host's oscillator run fast or slow, as with a hot crystal or a virtual machine that
//! misses ticks. Both clocks continue from their current values at the new rate. Timers follow the
//! drifting clocks, so they fire early or late as seen from other hosts.
//!
//! Overlapping drifts add to each other and to the profile's drift, and each fault removes only its
//! own. When the fault ends the rate is restored, but the accumulated offset remains. Each read of
//! a drifting clock, and each timer that is set on it or was already pending, counts as an effect.
//!
//! Not modelled: NTP slewing, and cores whose counters disagree. Sources: Jepsen's `clock-skew`;
//! the drift bounds that leases assume.

use host::unit::{Ratio, show_ratio};
use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// Whether a clock runs fast or slow.
    pub enum DriftDirection { Fast = "fast", Slow = "slow" }

    /// The parameters of `clock_drift`.
    pub struct ClockDriftParams {
        /// The drift, as a fraction of the normal rate.
        by: Ratio = "0.1%", "0%..50%";
        /// Whether the clocks run fast or slow.
        direction: DriftDirection = "fast";
    }
}

pub const FAULT_DESCRIPTION: &str = "The host's clocks run fast or slow by `by` for `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: ClockDriftParams) -> impl Fault {
    let detail = format!(", {} {}", show_ratio(p.by), p.direction.word());
    let ppm = i64::from(p.by.0);
    let ppm = if p.direction == DriftDirection::Slow { -ppm } else { ppm };
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.drift_clock(h, ppm),
        |c, h| c.undrift_clock(h),
    )
    .with_end_event("clock_drift")
}
