//! Frames between the selected hosts (`on`) and the others are damaged: a switch with bad memory, a
//! broken offload. Of the damaged ones the share `caught` is found by the layers below (Ethernet's and
//! TCP's checksums): a stream sends them again after its retransmission timeout, a datagram is lost. The
//! rest arrive with one byte changed, anywhere in the frame, and whoever receives them has to notice.
//!
//! An effect is a damaged frame, caught or not. Left out: bursts longer than a byte, frames cut short or
//! glued together, damage to requests to connect and to resets. Source: Stone and Partridge, "When the
//! CRC and TCP checksum disagree" (2000); `tc netem corrupt`.

use host::unit::{Ratio, show_ratio};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `frames_corrupted`.
    pub struct Params {
        /// The share of frames that are damaged.
        share: Ratio = "1%";
        /// The share of these that the layers below catch.
        caught: Ratio = "50%";
    }
}

pub const ABOUT: &str = "A share of the frames between the selected hosts and the others is damaged \
                         for `lasts`: caught below and sent again, or delivered with a byte changed.";

pub fn make(p: Params) -> impl Fault {
    let sides = p.sides();
    let told = format!(", {} damaged", show_ratio(p.share));
    let hit = move |c: &mut Control<'_>, (a, b)| c.damage_frames(a, b, p.share, p.caught);
    each(sides, told, hit, |c, (a, b)| c.spare_frames(a, b)).over("frames_corrupted")
}
