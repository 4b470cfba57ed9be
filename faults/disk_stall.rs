//! Stalls the host's device, which later completes all pending I/O. Models firmware garbage
//! collection, controller retries or a cloud volume out of credits. Nothing fails or is lost, but
//! fsyncs block. Reads served from the page cache are not delayed.
//!
//! All hosts that share the device are affected. If stalls overlap, the device resumes when the
//! last one ends.
//!
//! See `disk_slow` for a slow device, and `disk_full` for a full one.

use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str =
    "The host's device makes no progress for `lasts`, then catches up; nothing is lost.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::DiskStall);

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(SelectedHosts, "", |c, h| c.stall_disk(h), |c, h| c.unstall_disk(h))
}
