//! Cuts the host's power. Each file randomly keeps none, all or a prefix of its unsynced writes.
//! Unsynced creates, renames and unlinks may be undone. Peers receive nothing, not even a reset,
//! and their connections stay half-open until they send.
//!
//! After `lasts`, power returns and the process restarts. The plan records which data survived, so
//! a saved plan replays the same loss. If several crashes or power losses overlap on one host, the
//! process restarts when the last one ends.
//!
//! See `sync_lies` for fsyncs that do not persist data, and `bit_rot` for corruption of durable
//! data.

use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str =
    "The host loses power for `lasts`. Unsynced writes are randomly lost, kept or torn.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::PowerLoss).outage();

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(SelectedHosts, "", |c, h| c.power_loss(h), |c, h| c.boot(h))
}
