//! The process dies and the machine lives on, as after a panic, an abort or the kernel's OOM
//! killer. What the node had written is in the page cache and will be on disk; what it held in
//! memory is gone. The machine answers the dead process's peers with resets.
//!
//! After `lasts` the process is started again. Such faults nest: if several overlap on one host, be
//! they crashes or power losses, the last that ends starts it.
//!
//! Left out: hangs without death (`pause`), and everything that a disk forgets (`power_loss`).

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{Selected, each};

pub const ABOUT: &str =
    "The process dies and is started again after `lasts`; its page cache survives.";

pub fn make(_: NoParams) -> impl Fault {
    each(Selected, "", |c, h| c.crash(h), |c, h| c.boot(h))
}
