//! The host's device works at a fraction of its speed: a RAID that rebuilds, a neighbour on the same
//! volume, a drive that throttles when it is hot. Everything that reaches the device takes `factor`
//! times as long, what is under way as well; copies to the page cache do not.
//!
//! Where several hosts share a device, all of them are slow. Where such faults overlap, the slowest
//! counts; each takes back only its own. An effect is a device job that was under way when it began
//! or was submitted meanwhile.
//!
//! Left out: a device that does not answer at all (`disk_stall`), and errors.

use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// The parameters of `disk_slow`.
    pub struct Params {
        /// How many times slower the device is.
        factor: u64 = "10", "2..10000";
    }
}

pub const ABOUT: &str = "The host's device is `factor` times slower for `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} times slower", p.factor);
    each(Selected, told, move |c, h| c.slow_disk(h, p.factor), |c, h| c.unslow_disk(h))
        .over("disk_slow")
}
