//! Restarts the process gracefully, as with SIGTERM. The node may finish its work, transfer
//! leadership and close its files before it returns. It restarts after `lasts`, or as soon as it
//! exits if that takes longer. Returning without an error after a stop request is not a failure.
//!
//! Stops, crashes and power losses nest: the process stays down until the last one ends. A host
//! that is already down gets no stop request. Each graceful shutdown that completes counts as an
//! effect.
//!
//! To model a supervisor that kills the process after a timeout, add a `crash`.

use seed::fault::{Changes, Control, Fault};

use crate::{SelectedHosts, per_target};

host::settings! {
    /// The parameters of `stop`.
    pub struct Params {
        /// Settings that apply from the restart onwards, such as "pre_vote=on heartbeat=50ms".
        set: Changes = "";
    }
}

pub const ABOUT: &str = "Stops the node gracefully and restarts it after `lasts`, or as soon as it exits if that \
     takes longer.";

pub fn make(p: Params) -> impl Fault {
    let detail = p.set.told();
    let stop = move |c: &mut Control<'_>, h| {
        c.change(h, &p.set);
        c.stop(h);
    };
    per_target(SelectedHosts, detail, stop, |c, h| c.boot(h))
}
