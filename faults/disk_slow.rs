//! Slows the host's device, as with a RAID rebuild, a neighbour on the same volume or thermal
//! throttling. Every device job takes `factor` times as long, including jobs in progress. Copies to
//! the page cache are unaffected.
//!
//! All hosts that share the device are affected. If faults overlap, the largest factor applies, and
//! each fault removes only its own. Each device job in progress at the start or submitted during
//! the fault counts as an effect.
//!
//! This fault causes no I/O errors. See `disk_stall` for a device that stops responding.

use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `disk_slow`.
    pub struct DiskSlowParams {
        /// How many times slower the device is.
        factor: u64 = "10", "2..10000";
    }
}

pub const FAULT_DESCRIPTION: &str = "The host's device is `factor` times slower for `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Ambient);

pub fn make_fault(p: DiskSlowParams) -> impl Fault {
    let detail = format!(", {} times slower", p.factor);
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| c.slow_disk(h, p.factor),
        |c, h| c.unslow_disk(h),
    )
    .with_end_event("disk_slow")
}
