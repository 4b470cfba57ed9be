//! Corrupts messages between the selected hosts (`on`) and the others, as a switch with bad memory
//! or a broken offload does. Ethernet and TCP checksums detect the fraction `caught` of them: a
//! stream retransmits these after its retransmission timeout, and a datagram is lost. The rest
//! arrive with one byte changed at any position, which the receiver must detect.
//!
//! Each corrupted message counts as an effect, whether or not it is caught.
//!
//! Not modelled: bursts longer than a byte, truncated or merged messages, and corruption of
//! connection requests and resets. Sources: Stone and Partridge, "When the CRC and TCP checksum
//! disagree" (2000); `tc netem corrupt`.

use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, FaultControl};

use crate::per_target_fault;

crate::link_settings! {
    /// The parameters of `frames_corrupted`.
    pub struct Params {
        /// The fraction of messages that are corrupted.
        share: Ratio = "1%";
        /// The fraction of corrupted messages that network checksums detect.
        caught: Ratio = "50%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Corrupts a fraction of the messages between the selected hosts and the others for `lasts`. \
    Each is either caught by a network checksum and treated as a lost packet, or delivered with \
    one byte changed.";

pub fn make_fault(p: Params) -> impl Fault {
    let sides = p.sides();
    let detail = format!(", {} damaged", show_ratio(p.share));
    let inject = move |c: &mut FaultControl<'_>, (a, b)| c.damage_frames(a, b, p.share, p.caught);
    per_target_fault(sides, detail, inject, |c, (a, b)| c.end_message_fault(a, b))
        .with_end_event("frames_corrupted")
}
