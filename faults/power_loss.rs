//! The machine loses power. Of what was written and not synced, each file keeps nothing, all, or a
//! prefix, by a draw; created, renamed and removed names that were not synced may be as before. Its
//! peers hear nothing, not even a reset, and stay half-open until they send.
//!
//! After `lasts` power returns and the process is started. What survived is recorded in the plan,
//! so an artifact replays the very same loss. Such faults nest: if several overlap on one host, be
//! they crashes or power losses, the last that ends starts it.
//!
//! Left out: disks that lie about a completed sync, damage to bytes that were durable.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{Selected, each};

pub const ABOUT: &str = "The host loses power and gets it back after `lasts`; what was not synced is \
                         lost, kept or torn by a draw.";

pub fn make(_: NoParams) -> impl Fault {
    each(Selected, "", |c, h| c.power_loss(h), |c, h| c.boot(h))
}
