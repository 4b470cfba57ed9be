//! Drops the fraction `loss` of the messages between the selected hosts (`on`) and the others, as a
//! bad cable or an overloaded port does. A stream retransmits after a timeout that doubles each
//! time, so a loss delays that message and all later ones. A datagram is lost permanently.
//!
//! If faults overlap on a link, or the link is already lossy, the highest loss rate applies, and
//! each fault removes only its own. As in `network_partition`, clients are unaffected, unless
//! `others` includes them. Each message lost at least once counts as an effect.
//!
//! Not modelled: bursts, and the loss of connection requests, resets, or messages already in flight
//! when the fault starts. Sources: `tc netem loss`, RFC 6298.

use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `link_lossy`.
    pub struct Params {
        /// The fraction of messages that are lost.
        loss: Ratio = "5%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Drops a fraction of the messages between the selected hosts and the others for `lasts`. \
    Streams retransmit them, and datagrams are lost.";

pub fn make_fault(p: Params) -> impl Fault {
    let detail = format!(", {} lost", show_ratio(p.loss));
    let inject = move |c: &mut FaultControl<'_>, (a, b)| c.lose_frames(a, b, p.loss);
    per_target_fault(p.sides(), detail, inject, |c, (a, b)| c.undo_lose_frames(a, b))
        .with_end_event("link_lossy")
}
