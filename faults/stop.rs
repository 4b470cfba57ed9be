//! Somebody restarts the process in an orderly way: the node is asked to stop, as by SIGTERM, and may
//! finish what it does, hand on what it leads and close its files before it returns. After `lasts`
//! it is started again; if it has not ended by then, as soon as it has. A node that returns without
//! error after it was asked has not failed.
//!
//! Stops, crashes and power losses nest: whoever of them wants the host down keeps it down, and the
//! last that ends starts it. A host that is down already is not asked. An effect is a stop that came
//! to its end by itself.
//!
//! Left out: a supervisor that loses patience and kills (that is `crash` on top).

use seed::fault::{Changes, Control, Fault};

use crate::{Selected, each};

host::settings! {
    /// The parameters of `stop`.
    pub struct Params {
        /// Settings with which the node comes back, and stays: "pre_vote=on heartbeat=50ms".
        set: Changes = "";
    }
}

pub const ABOUT: &str = "The node is asked to stop gracefully and is started again after `lasts`, or \
                         as soon as it has ended if that takes longer.";

pub fn make(p: Params) -> impl Fault {
    let told = p.set.told();
    let stop = move |c: &mut Control<'_>, h| {
        c.change(h, &p.set);
        c.stop(h);
    };
    each(Selected, told, stop, |c, h| c.boot(h))
}
