//! Silently blocks the existing connections between the selected hosts (`on`) and the others, as
//! when a firewall or NAT loses its connection table. Messages and resets are dropped. The sender's
//! kernel retransmits with growing delay and eventually gives up. A side that only receives waits
//! until its own timeout. New connections work immediately.
//!
//! With `direction = "out"` or `"in"` only one direction of each connection is blocked, so one side
//! notices nothing. When the fault ends, connections that are still open work again and
//! retransmissions arrive. Each dropped message counts as an effect.
//!
//! Sources: RFC 1122 section 4.2.3.6 on half-open connections; conntrack table overflows.

use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `link_half_open`.
    pub struct Params {
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Existing connections between the selected hosts and the others silently drop all traffic for \
    `lasts`. New connections work.";

pub fn make_fault(p: Params) -> impl Fault {
    let forget = |c: &mut FaultControl<'_>, (a, b)| c.blackhole_connections(a, b);
    per_target_fault(p.sides(), ", connections forgotten", forget, |c, (a, b)| {
        c.unblackhole_connections(a, b)
    })
    .with_end_event("link_half_open")
}
