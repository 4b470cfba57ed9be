//! Fails a fraction of the host's file fsyncs with an I/O error. The file's state afterwards
//! depends on the file system, which `after` selects:
//!
//! - `clean`: the pages are marked clean and still served, and the next fsync succeeds, but the
//!   data is not on the device. Later writes do reach it.
//! - `reverts`: the contents immediately revert to their state before the writes. The length is
//!   unchanged.
//! - `stays`: every later fsync of the file fails too, until the next boot.
//!
//! The simulator treats only data on the device as durable, which exposes nodes that trust a
//! retried fsync. A node that exits because of the error does not fail the run, and its supervisor
//! restarts it with the same page cache. Each failed fsync counts as an effect.
//!
//! For programs and tokio tests, background write-back, `sync` and `syncfs` fail in the same way,
//! and the file's next fsync reports it. A directory's fsync can fail too, and its changes then stay
//! pending.
//!
//! Source: Rebello et al., USENIX ATC 2020 (ext4 and XFS: `clean`; Btrfs: `reverts`).

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{AfterFailedFsync, Fault, IoEffect};

use crate::{format_of_path_phrase, io_fault};

host::settings! {
    /// The parameters of `sync_error`.
    pub struct SyncErrorParams {
        /// Affects only files whose names start with this prefix. Empty means all files.
        under: Text = "";
        /// The fraction of fsyncs that fail.
        share: Ratio = "10%";
        /// What follows a failed fsync: the dirty pages are marked clean (`clean`) or reverted
        /// (`reverts`), or every fsync of the file fails until the next boot (`stays`).
        after: AfterFailedFsync = "clean";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Fails a fraction of the host's fsyncs for `lasts`. `after` selects what happens to the \
    unsynced data.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::FailedFsync);

pub fn make_fault(p: SyncErrorParams) -> impl Fault {
    let detail = format!(
        ", {} of syncs{}, {}",
        show_ratio(p.share),
        format_of_path_phrase(&p.under),
        p.after.word()
    );
    io_fault("sync_error", detail, &p.under, IoEffect::FsyncError(p.share, p.after))
}
