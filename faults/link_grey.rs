//! Frames between the selected hosts (`on`) and the others take `factor` times as long as usual, and a
//! share of them is lost: a link that is neither up nor down. With `direction = "out"` or `"in"` only one
//! way is grey, so requests arrive and answers are late, or the other way round. Health checks pass now
//! and then.
//!
//! Latency is a multiple of the link's median, so the same fault is as grey in a rack as between
//! continents. Overlapping delays add up, and of losses the highest counts (`link_slow`, `link_lossy`).
//! An effect is a frame that was delayed, and another if it was lost. Source: Huang et al., "Gray
//! failure" (HotOS 2017); Gunawi et al., "Fail-slow at scale" (FAST 2018).

use host::unit::{Rate, Ratio, show_ratio};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `link_grey`.
    pub struct Params {
        /// How many times longer than usual a frame takes.
        factor: u64 = "100", "2..100000";
        /// The share of frames that are lost.
        loss: Ratio = "5%";
    }
}

pub const ABOUT: &str = "Frames between the selected hosts and the others take many times as long \
                         for `lasts`, and some are lost.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} times slower, {} lost", p.factor, show_ratio(p.loss));
    let slow = move |c: &mut Control<'_>, (a, b)| {
        let adds = c.usual_latency(a, b).saturating_mul(p.factor - 1);
        c.slow_link(a, b, adds, Rate(0));
        c.lose_frames(a, b, p.loss);
    };
    let as_before = |c: &mut Control<'_>, (a, b)| {
        c.unslow_link(a, b);
        c.keep_frames(a, b);
    };
    each(p.sides(), told, slow, as_before).over("link_grey")
}
