//! Delays messages between the selected hosts (`on`) and the others, as a longer route, a full
//! switch buffer or a low-bandwidth tunnel does. `adds` is added to every message's latency.
//! `bandwidth`, if set, limits each link in each direction. Nothing is lost, and a stream stays in
//! order even when the fault ends and later messages travel faster.
//!
//! If faults overlap on a link, their delays add up and the lowest bandwidth applies. Each fault
//! removes only its own. As in `network_partition`, clients are unaffected, unless `others`
//! includes them. Each message sent over a slowed link counts as an effect.
//!
//! Not modelled: extra jitter, and changes to messages already in flight when the fault starts or
//! ends. Source: `tc netem delay` and `rate`.

use std::time::Duration;

use host::unit::{Rate, nanos, show_duration, show_rate};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `link_slow`.
    pub struct Params {
        /// The latency added to each message.
        adds: Duration = "20ms", "0ns..1min";
        /// The bandwidth limit of each link. Zero leaves it unchanged.
        bandwidth: Rate = "0B/s";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Delays messages between the selected hosts and the others for `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: Params) -> impl Fault {
    let limit = match p.bandwidth {
        Rate(0) => String::new(),
        rate => format!(", at most {}", show_rate(rate)),
    };
    let detail = format!(", {} more{limit}", show_duration(p.adds));
    let inject =
        move |c: &mut FaultControl<'_>, (a, b)| c.slow_link(a, b, nanos(p.adds), p.bandwidth);
    per_target_fault(p.sides(), detail, inject, |c, (a, b)| c.unslow_link(a, b))
        .with_end_event("link_slow")
}
