//! Makes messages between the selected hosts (`on`) and the others take `factor` times as long, and
//! drops a fraction of them. The link is neither up nor down, and health checks pass
//! intermittently. With `direction = "out"` or `"in"` only one direction is degraded, so requests
//! are on time and responses late, or the reverse.
//!
//! The latency is a multiple of the link's median, so the fault is as severe within a rack as
//! between continents. If faults overlap, delays add up and the highest loss rate applies (as in
//! `link_slow` and `link_lossy`). A delayed message counts as one effect, and as another if it is
//! lost.
//!
//! Sources: Huang et al., "Gray failure" (HotOS 2017); Gunawi et al., "Fail-slow at scale" (FAST
//! 2018).

use host::unit::{Rate, Ratio, show_ratio};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `link_grey`.
    pub struct Params {
        /// The factor by which latency is multiplied.
        factor: u64 = "100", "2..100000";
        /// The fraction of messages that are lost.
        loss: Ratio = "5%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    For `lasts`, messages between the selected hosts and the others take `factor` times as long, \
    and some are lost.";

pub fn make_fault(p: Params) -> impl Fault {
    let detail = format!(", {} times slower, {} lost", p.factor, show_ratio(p.loss));
    let slow = move |c: &mut FaultControl<'_>, (a, b)| {
        let adds = c.usual_latency(a, b).saturating_mul(p.factor - 1);
        c.slow_link(a, b, adds, Rate(0));
        c.lose_frames(a, b, p.loss);
    };
    let restore = |c: &mut FaultControl<'_>, (a, b)| {
        c.unslow_link(a, b);
        c.undo_lose_frames(a, b);
    };
    per_target_fault(p.sides(), detail, slow, restore).with_end_event("link_grey")
}
