//! Makes the next power loss during this fault undo the latest creates, renames and unlinks. With
//! `reach = "unsynced"`, it undoes operations not covered by a directory fsync: at least one if
//! there are any, whereas a plain `power_loss` often keeps them all. With `synced`, directory
//! fsyncs also succeed without persisting anything, so fsynced operations can be lost too. They
//! become durable if the fault ends without a power loss. File data is as durable as before, but an
//! fsynced file may lose its name, and an old name may reappear.
//!
//! This fault does not cause a power loss itself. `synced` counts against the `forgets` budget of
//! `[tolerates]`, and hosts over the budget are skipped. Each undone operation or ineffective
//! directory fsync counts as an effect.
//!
//! Not modelled: directory operations lost out of order. Source: ALICE (Pillai et al., OSDI 2014).

use host::settings::Text;
use seed::fault::{Fault, IoEffect};

use crate::io_fault;

host::settings! {
    /// The directory operations that can be lost.
    pub enum LosableDirOps { UnsyncedOnly = "unsynced", IncludingSynced = "synced" }

    /// The parameters of `dir_entry_lost`.
    pub struct DirEntryLostParams {
        /// Whether only unsynced directory operations are lost, or fsynced ones too.
        reach: LosableDirOps = "unsynced";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    The next power loss undoes the host's latest file creates, renames and unlinks. If `reach` is \
    `synced`, this includes fsynced ones.";

pub fn make_fault(p: DirEntryLostParams) -> impl Fault {
    let synced = p.reach == LosableDirOps::IncludingSynced;
    let detail = if synced { ", synced names too" } else { "" };
    io_fault(
        "dir_entry_lost",
        detail,
        &Text::default(),
        IoEffect::DirOpsLost { fakes_fsync: synced },
    )
}
