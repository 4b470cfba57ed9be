//! The host's wall clock jumps by `by`, forwards or backwards, and when the fault ends it jumps back
//! by as much: somebody sets the time, and NTP or somebody else sets it right. The monotonic clock
//! does not notice. A node that reckons leases or timeouts with the wall clock is found out.
//!
//! Jepsen's `bump` never jumps back; with `lasts` at zero this one does so only at the heal. Jumps
//! that overlap add up, and each takes back only its own. An effect is a reading of the wall clock
//! while it is off; on a node that never reads it there is none.
//!
//! Left out: slewing, leap seconds, clocks that are set by small steps.

use std::time::Duration;

use host::unit::{nanos, show};
use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// Where a clock jumps to.
    pub enum Way { Forwards = "forwards", Backwards = "backwards" }

    /// The parameters of `clock_step`.
    pub struct Params {
        /// How far the wall clock jumps.
        by: Duration = "1s", "0ns..24h";
        /// Where to.
        direction: Way = "forwards";
    }
}

pub const ABOUT: &str = "The host's wall clock jumps by `by`, and back after `lasts`; its monotonic \
                         clock does not notice.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} {}", show(p.by), p.direction.word());
    let ns = i64::try_from(nanos(p.by)).unwrap_or(i64::MAX);
    let ns = if p.direction == Way::Backwards { -ns } else { ns };
    each(Selected, told, move |c, h| c.step_clock(h, ns), |c, h| c.unstep_clock(h))
        .over("clock_step")
}
