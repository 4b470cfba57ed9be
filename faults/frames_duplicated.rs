//! Frames between the selected hosts (`on`) and the others arrive twice, the second time up to `within`
//! later. A datagram does so by itself. Inside a stream nothing is ever doubled, for sequence numbers see
//! to that; what comes again is the beginning of a connection that ended without an answer, up to `within`
//! after its end and as a connection of its own: a proxy that tries once more, early data of TCP Fast Open
//! or TLS 1.3. The listener hears somebody whom it heard before, out of date by then, and what it answers
//! meets nobody. What was answered is not repeated: nobody has a reason to.
//!
//! `share` is that of the datagrams, and of the streams that are dialled while the fault lasts. A copy
//! that has not come when the fault ends never comes. An effect is a frame that came again.
//!
//! Left out: what a listener sends on a stream is never doubled. Source: `tc netem duplicate`, RFC 7413
//! section 6.3, RFC 8446 section 8, VOPR's packet replay.

use std::time::Duration;

use host::unit::{Ratio, nanos, show_ratio};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `frames_duplicated`.
    pub struct Params {
        /// The share of datagrams, and of dialled streams, that arrive again.
        share: Ratio = "20%";
        /// How much later the copy comes, at most.
        within: Duration = "200ms", "1us..1min";
    }
}

pub const ABOUT: &str = "A share of the datagrams, and of the streams that are dialled, between the \
                         selected hosts and the others arrives a second time for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let sides = p.sides();
    let told = format!(", {} twice", show_ratio(p.share));
    let hit = move |c: &mut Control<'_>, (a, b)| c.duplicate_frames(a, b, p.share, nanos(p.within));
    each(sides, told, hit, |c, (a, b)| c.spare_frames(a, b)).over("frames_duplicated")
}
