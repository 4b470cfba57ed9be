//! Pauses the process and later resumes it, as SIGSTOP, a stop-the-world garbage collection or a
//! virtual machine migration does. Its connections stay open, its disk completes pending I/O, and
//! messages accumulate in its receive windows. When it resumes, all its deadlines have passed
//! together.
//!
//! If pauses overlap on one host, the process resumes when the last one ends.
//!
//! See `clock_suspended` for a pause that also stops the clocks.

use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str =
    "Pauses the process for `lasts`. Its connections stay open and its disk keeps working.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Pause);

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(SelectedHosts, "", |c, h| c.pause(h), |c, h| c.resume(h))
}
