//! Reorders messages between the selected hosts (`on`) and the others by sending some over a route
//! that takes up to `by` longer. Each datagram is routed separately, so datagrams overtake each
//! other. A stream uses one route, as routers send all packets of a connection the same way. Its
//! messages stay in order, but an old connection's last messages and its close may arrive after the
//! first messages of the next connection.
//!
//! `share` is the fraction of datagrams, and of connections, that take a slower route. Each delayed
//! message counts as an effect.
//!
//! Not modelled: route changes during a connection. Sources: `tc netem reorder`, RFC 2992.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_duration, show_ratio};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `frames_reordered`.
    pub struct Params {
        /// The fraction of datagrams, and of connections, that take a slower route.
        share: Ratio = "20%";
        /// The maximum extra delay.
        by: Duration = "50ms", "1us..1min";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Delays a fraction of the datagrams, and of whole connections, between the selected hosts and \
    the others for `lasts`, so that later ones overtake them.";

pub fn make_fault(p: Params) -> impl Fault {
    let detail = format!(", {} up to {} late", show_ratio(p.share), show_duration(p.by));
    let inject = move |c: &mut FaultControl<'_>, (a, b)| c.delay_frames(a, b, p.share, nanos(p.by));
    per_target_fault(p.sides(), detail, inject, |c, (a, b)| c.end_message_fault(a, b))
        .with_end_event("frames_reordered")
}
