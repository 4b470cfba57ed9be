//! Frames between the selected hosts (`on`) and the others are lost with the share `loss`: a bad
//! cable, a port that drops under load. A stream's frame is sent again after a timeout that doubles,
//! so loss is delay, and those behind it wait; a datagram is gone.
//!
//! Where such faults overlap on a link, or the link is lossy by itself, the highest share counts;
//! each takes back only its own. Clients are spared unless `others` says otherwise, as in
//! `network_partition`. An effect is a frame that was lost at least once.
//!
//! Left out: bursts, loss of requests to connect and of resets, frames under way when it begins.
//! Source: `tc netem loss`, RFC 6298.

use host::unit::{Ratio, show_ratio};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `link_lossy`.
    pub struct Params {
        /// The share of frames that are lost.
        loss: Ratio = "5%";
    }
}

pub const ABOUT: &str = "A share of the frames between the selected hosts and the others is lost for \
                         `lasts`: streams send them again, datagrams are gone.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} lost", show_ratio(p.loss));
    let hit = move |c: &mut Control<'_>, (a, b)| c.lose_frames(a, b, p.loss);
    each(p.sides(), told, hit, |c, (a, b)| c.keep_frames(a, b)).over("link_lossy")
}
