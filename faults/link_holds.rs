//! What is sent between the selected hosts (`on`) and the others is kept on the way and arrives when the
//! fault ends, all at once and in order: a switch that buffers while its routes are recomputed, a virtual
//! machine's network during migration. Nothing is lost. Connections that were given up meanwhile have
//! their frames delivered all the same, beside those that followed them.
//!
//! Requests to connect are repeated, as if the link were cut. An effect is a frame that was kept, or a
//! request that was not let through. Left out: that a sender gives up what is kept too long, buffers that
//! overflow. Source: turmoil's `hold` and `release`; the pause of a live migration.

use seed::fault::Fault;

use crate::each;

crate::link_settings! {
    /// The parameters of `link_holds`.
    pub struct Params {
    }
}

pub const ABOUT: &str = "Frames between the selected hosts and the others are kept on the way for \
                         `lasts`, and then arrive all at once.";

pub fn make(p: Params) -> impl Fault {
    each(p.sides(), ", kept", |c, (a, b)| c.hold_link(a, b), |c, (a, b)| c.release_link(a, b))
        .over("link_holds")
}
