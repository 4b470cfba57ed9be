//! Frames between the selected hosts (`on`) and the others overtake each other: there are several ways
//! through the network, and some take up to `by` longer. Each datagram takes one of them, so datagrams
//! change places. A stream takes one as a whole, as routers send all packets of a connection the same
//! way: its frames stay in order, and what an old connection still had to say, its end included, may
//! arrive after the first words of the next.
//!
//! `share` is that of the datagrams, and of the connections, that take a longer way. An effect is a frame
//! that did. Left out: ways that change during a connection. Source: `tc netem reorder`, RFC 2992.

use std::time::Duration;

use host::unit::{Ratio, nanos, show, show_ratio};
use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `frames_reordered`.
    pub struct Params {
        /// The share of datagrams, and of connections, that take a longer way.
        share: Ratio = "20%";
        /// How much longer, at most.
        by: Duration = "50ms", "1us..1min";
    }
}

pub const ABOUT: &str = "A share of the datagrams, and of the connections as a whole, between the \
                         selected hosts and the others takes longer and is overtaken, for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} up to {} late", show_ratio(p.share), show(p.by));
    let hit = move |c: &mut Control<'_>, (a, b)| c.delay_frames(a, b, p.share, nanos(p.by));
    each(p.sides(), told, hit, |c, (a, b)| c.spare_frames(a, b)).over("frames_reordered")
}
