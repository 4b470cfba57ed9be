//! Restarts the process gracefully, as with SIGTERM. The node may finish its work, transfer
//! leadership and close its files before it returns. It restarts after `lasts`, or as soon as it
//! exits if that takes longer. Returning without an error after a stop request is not a failure.
//!
//! Stops, crashes and power losses nest: the process stays down until the last one ends. A host
//! that is already down gets no stop request. Each graceful shutdown that completes counts as an
//! effect.
//!
//! To model a supervisor that kills the process after a timeout, add a `crash`.

use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl, NodeSettingOverrides};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `stop`.
    pub struct StopFaultParams {
        /// Settings that apply from the restart onwards, such as "pre_vote=on heartbeat=50ms".
        set: NodeSettingOverrides = "";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Stops the node gracefully and restarts it after `lasts`, or as soon as it exits if that takes \
    longer.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Stop).outage();

pub fn make_fault(p: StopFaultParams) -> impl Fault {
    let detail = p.set.timeline_suffix();
    let stop = move |c: &mut FaultControl<'_>, h| {
        c.override_settings(h, &p.set);
        c.stop(h);
    };
    per_target_fault(SelectedHosts, detail, stop, |c, h| c.boot(h))
}
