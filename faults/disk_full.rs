//! Fills the host's disk, as another process might, leaving `leaves` bytes free. A write that needs
//! more space fails with `StorageFull` and writes nothing. Overwriting in place needs no space
//! without `copy_on_write`, and the node can free space by removing or truncating files. The space is
//! restored after `lasts`.
//!
//! If faults overlap, the lowest limit applies, and each fault removes only its own. Each rejected
//! write counts as an effect. So does each query of the free space that finds the disk more than half
//! full or less than 1 MiB free, because a node may then stop writing.
//!
//! A program also gets SIGBUS for a store to a hole in a mapping, and may fail to create a file.
//!
//! Not modelled: write-back that runs out of space (delayed allocation), and quotas.

use host::unit::{Size, show_size};
use seed::fault::Fault;
use seed::fault::properties::{FaultProperties, Onset};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The parameters of `disk_full`.
    pub struct DiskFullParams {
        /// The free space when the fault starts.
        leaves: Size = "0B";
        /// Whether a node may exit because a write fails. Its supervisor then restarts it.
        may_exit: bool = "off";
        /// Whether the node is killed and restarted when the space returns, if it has used the
        /// full disk, and so are the containers that share a volume with it. An operator does that for a
        /// server that stops serving but does not exit. With `may_exit`, what the node prints about the
        /// error is then exempt from `never_printed`.
        then_restart: bool = "off";
        /// Whether every write needs a free block, as on Btrfs and ZFS. Otherwise a small append
        /// succeeds as long as it fits into the last block of its file.
        copy_on_write: bool = "off";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Limits the free space on the host's disk to `leaves` for `lasts`. Writes that need more fail \
    and write nothing. Removing files frees space.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::FailedWrite);

pub fn make_fault(p: DiskFullParams) -> impl Fault {
    let detail = format!(", {} left", show_size(p.leaves));
    per_target_fault(
        SelectedHosts,
        detail,
        move |c, h| {
            c.fill_disk(h, p.leaves);
            if p.copy_on_write {
                c.require_space_for_all_writes(h);
            }
            if p.may_exit {
                c.excuse_exit_on_full_disk(h);
            }
            if p.then_restart {
                c.announce_restart_after_full_disk(h);
            }
        },
        move |c, h| {
            c.unfill_disk(h);
            if p.then_restart {
                c.restart_if_affected(h);
            }
        },
    )
    .with_end_event("disk_full")
}
