//! Rolls the host's disk back by `lasts`, as when a snapshot of the volume or virtual machine is
//! restored. The durable data is snapshotted when the fault starts (its bytes are shared, not
//! copied). When the fault ends, the host loses power and restarts from that snapshot.
//!
//! Everything acknowledged in between is lost, including votes, so this fault counts against the
//! `forgets` budget of `[tolerates]`. Hosts over the budget are skipped. Each restored disk counts
//! as an effect.
//!
//! Not modelled: restoring only some files, or restoring onto another host. Sources: Jepsen's file
//! snapshot and restore; etcd issues about restored members.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str = "\
    After `lasts`, the host loses power and restarts with its disk as it was when the fault \
    started.";

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(
        SelectedHosts,
        "",
        |c, h| c.snapshot_disk(h),
        |c, h| c.restore_disk_snapshot(h),
    )
    .with_end_event("disk_restored")
}
