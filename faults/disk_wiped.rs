//! Takes the host down and restarts it after `lasts` with the same name and an empty disk, as when
//! a volume is replaced or a container is rescheduled without its data. The node starts as if for
//! the first time, but its peers still rely on what it acknowledged.
//!
//! All of the node's state is lost, so this fault counts against the `forgets` budget of
//! `[tolerates]`. Hosts over the budget are skipped and stay up. Each host whose process was killed
//! or whose disk held data counts as an effect.
//!
//! Not modelled: a disk that is never replaced. See `disk_restored` for a disk with old contents.
//! Source: FoundationDB's RebootAndDelete.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{SelectedHosts, per_target_fault};

pub const FAULT_DESCRIPTION: &str =
    "The host goes down and comes back after `lasts` with an empty disk and the same name.";

pub fn make_fault(_: NoParams) -> impl Fault {
    per_target_fault(SelectedHosts, "", |c, h| c.wipe_disk(h), |c, h| c.boot_after_wipe(h))
}
