//! Makes the drive acknowledge cache flushes that it has not performed. Every fsync of a file or
//! directory succeeds after its usual time, but the data becomes durable only when the fault ends
//! or, if set, `delay` after the fsync. A power loss before then can lose everything since the last
//! real fsync. A process crash loses nothing. The simulator counts the acknowledged data as
//! durable, so the node is not blamed.
//!
//! A node that loses fsynced data loses state that it has acknowledged, so this fault counts
//! against the `forgets` budget of `[tolerates]`. Hosts over the budget are skipped. Each falsely
//! acknowledged fsync counts as an effect.
//!
//! Not modelled: drives that reorder writes. Source: warnings about drive caches in Rebello et al.
//! (ATC 2020) and in database manuals.

use std::time::Duration;

use host::settings::Text;
use host::unit::nanos;
use seed::fault::{Fault, IoEffect};

use crate::{format_of_path_phrase, io_fault};

host::settings! {
    /// The parameters of `sync_lies`.
    pub struct SyncLiesParams {
        /// Affects only files whose names start with this prefix. Empty means all files.
        under: Text = "";
        /// The time from an fsync until its data is durable. Zero, the default, means when the
        /// fault ends.
        delay: Duration = "0ns", "0ns..24h";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    The host's fsyncs succeed, but the data becomes durable only when the fault ends, or `delay` \
    after the fsync. A power loss before then can lose the data.";

pub fn make_fault(p: SyncLiesParams) -> impl Fault {
    let detail = format_of_path_phrase(&p.under).replacen(' ', ", ", 1);
    let delay = (!p.delay.is_zero()).then(|| nanos(p.delay));
    io_fault("sync_lies", detail, &p.under, IoEffect::FsyncLies(delay))
}
