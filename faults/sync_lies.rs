//! The drive says that its cache is flushed, and it is not: every sync of a file or of the folder
//! says Ok after its usual time, and what it covered is durable only when the fault ends or, with
//! `delay`, so long after it. A power loss before takes it, down to what an honest sync had made
//! durable; a crash of the process takes nothing. The kernel counts what was promised as durable:
//! the node is not to blame.
//!
//! Whoever loses what was synced has forgotten what it promised; this draws on the budget
//! `forgets` of `[tolerates]`, and a host beyond it is spared. An effect is a sync that lied.
//!
//! Left out: drives that write in another order than they were told. Source: the drive caches that
//! Rebello et al. (ATC 2020) and the manuals of databases warn of.

use std::time::Duration;

use host::settings::Text;
use host::unit::nanos;
use seed::fault::{Fault, Trouble};

use crate::{of, troubled};

host::settings! {
    /// The parameters of `sync_lies`.
    pub struct Params {
        /// Only files whose names begin so; nothing means all of them.
        under: Text = "";
        /// When a sync comes true; the default, zero, is the end of the fault.
        delay: Duration = "0ns", "0ns..24h";
    }
}

pub const ABOUT: &str = "The host's syncs say Ok and come true only when the fault ends, or `delay` \
                         later; a power loss before takes what they covered.";

pub fn make(p: Params) -> impl Fault {
    let told = of(&p.under).replacen(' ', ", ", 1);
    let delay = (!p.delay.is_zero()).then(|| nanos(p.delay));
    troubled("sync_lies", told, &p.under, Trouble::SyncLies(delay))
}
