//! The connections that there are between the selected hosts (`on`) and the others carry nothing any
//! more, and nobody is told: the firewall or the address translation between them lost its table. Frames
//! and resets vanish, the sending kernels repeat them with growing delay and give up in the end; whoever
//! only listens waits for as long as its own time limits say. New connections work at once.
//!
//! With `direction = "out"` or `"in"` one way of each connection is dead: one side goes on in good faith.
//! When the fault ends the connections are known again, if they still exist, and what was repeated gets
//! through. An effect is a frame that vanished. Source: RFC 1122 section 4.2.3.6 on half-open
//! connections; conntrack tables that overflow.

use seed::fault::{Control, Fault};

use crate::each;

crate::link_settings! {
    /// The parameters of `link_half_open`.
    pub struct Params {
    }
}

pub const ABOUT: &str = "Connections that exist between the selected hosts and the others silently \
                         carry nothing for `lasts`; new ones do.";

pub fn make(p: Params) -> impl Fault {
    let forget = |c: &mut Control<'_>, (a, b)| c.forget_connections(a, b);
    each(p.sides(), ", connections forgotten", forget, |c, (a, b)| c.know_connections(a, b))
        .over("link_half_open")
}
