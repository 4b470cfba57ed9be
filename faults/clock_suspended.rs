//! Both of the host's clocks stand still for a while, as in a virtual machine that is put aside without
//! being told, or whose clock source stops while it is migrated: afterwards the machine believes that no
//! time has passed. With `process = "stops"` nothing runs on it meanwhile, with `"runs"` everything does but
//! what waits for a time.
//!
//! No bound on drift covers that: a leader that counts a lease on such a clock reads under it after it
//! has ended for everybody else, and is right to believe in it. A scenario with leases has to show
//! that, or leave this fault out. What the clocks lacked they lack for good. Stops nest.
//! An effect is a reading of a clock that stands, a timer that waits for it, or a task that is held up.
//!
//! Left out: a wall clock that the hypervisor sets right afterwards (`clock_step`), and a machine that
//! knows how long it slept (`suspend`).

use seed::fault::{Control, Fault};

use crate::{Selected, each};

host::settings! {
    /// What the process does meanwhile.
    pub enum Process { Stops = "stops", Runs = "runs" }

    /// The parameters of `clock_suspended`.
    pub struct Params {
        /// Whether the node stands still with the clocks.
        process: Process = "stops";
    }
}

pub const ABOUT: &str = "The host's clocks stand still for `lasts`, and by default its process with \
                         them; afterwards they lack that time.";

pub fn make(p: Params) -> impl Fault {
    let stops = p.process == Process::Stops;
    let told = if stops { " with its process" } else { " while its process runs" };
    let stop = move |c: &mut Control<'_>, host| {
        c.stop_clock(host);
        if stops {
            c.pause(host);
        }
    };
    let go_on = move |c: &mut Control<'_>, host| {
        c.unstop_clock(host);
        if stops {
            c.resume(host);
        }
    };
    each(Selected, told, stop, go_on).over("clock_suspended")
}
