//! Kills the process while the host keeps running, as a panic, an abort or the OOM killer does.
//! Written data stays in the page cache and will reach the disk. The process's memory is lost. The
//! host resets a node's connections, and closes a program's as Linux does.
//!
//! The process restarts after `lasts`. If several crashes or power losses overlap on one host, it
//! restarts when the last one ends.
//!
//! See `pause` for a process that hangs, and `power_loss` for the loss of unsynced data.

use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str = "\
    Kills the process and restarts it after `lasts`. The page cache survives.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Crash).outage();

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(SelectedHosts, "", |c, h| c.crash(h), |c, h| c.boot(h))
}
