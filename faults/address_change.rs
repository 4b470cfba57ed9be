//! Kills the process, and restarts it with another IP address, as when a container is recreated or a
//! pod is rescheduled. The host keeps its names and its disk. This finds programs that resolve a name
//! only once.
//!
//! A connection to the old address fails with `EHOSTUNREACH` after 3 s, and datagrams are lost. The
//! heal does not bring that address back. Built-in nodes connect by name, and see only the crash.

use seed::fault::Fault;
use seed::fault::properties::{Facility, FaultProperties};
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str =
    "Kills the process, and restarts it after `lasts` with another IP address.";
pub const PROPERTIES: FaultProperties = FaultProperties::NONE.acting_on(Facility::Names);

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(SelectedHosts, "", |c, h| c.crash_and_change_address(h), |c, h| c.boot(h))
}
