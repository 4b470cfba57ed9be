//! Buffers messages between the selected hosts (`on`) and the others, and delivers them together
//! and in order when the fault ends. Models a switch that buffers while routes are recomputed, or a
//! virtual machine's network during migration. Nothing is lost. Messages of connections abandoned
//! in the meantime are still delivered, alongside those of newer connections.
//!
//! Connection requests are retransmitted, as during a partition. Each buffered message or blocked
//! connection request counts as an effect.
//!
//! Not modelled: senders that time out on buffered data, and buffer overflow. Sources: turmoil's
//! `hold` and `release`; the pause of a live migration.

use seed::fault::Fault;

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `link_holds`.
    pub struct Params {
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Holds messages between the selected hosts and the others in the network for `lasts`, then \
    delivers them all together.";

pub fn make_fault(p: Params) -> impl Fault {
    per_target_fault(
        p.sides(),
        ", kept",
        |c, (a, b)| c.hold_link(a, b),
        |c, (a, b)| c.release_link(a, b),
    )
    .with_end_event("link_holds")
}
