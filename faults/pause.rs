//! The process stands still and then goes on as if nothing had happened: SIGSTOP, a stop-the-world
//! collection, a virtual machine that is migrated. Its connections stay open, its disk finishes
//! what was asked, frames pile up in its windows, and when it runs again all its deadlines have
//! passed at once.
//!
//! Pauses nest: if several overlap on one host, the last that ends lets it run.
//!
//! Left out: a machine whose clock stands still with it.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{Selected, each};

pub const ABOUT: &str = "The process stands still for `lasts`; its connections and its disk go on.";

pub fn make(_: NoParams) -> impl Fault {
    each(Selected, "", |c, h| c.pause(h), |c, h| c.resume(h))
}
