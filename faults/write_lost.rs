//! Makes the device acknowledge writes that it never performs, as when firmware drops a command or
//! a cache loses data. The page cache serves the correct data, fsyncs succeed, and no error is
//! reported. Once the cached pages are dropped (`shows`), the range reads as before the write: old
//! data, or zeroes where the file had grown. A later write to the range repairs it.
//!
//! A node that loses the end of its log this way loses acknowledged state, and no checksum detects
//! it. The fault therefore counts against the `forgets` budget of `[tolerates]`, which is 0 by
//! default. Hosts over the budget are skipped. Each lost range that becomes visible counts as an
//! effect.
//!
//! See `dir_entry_lost` for lost directory updates. Source: Bairavasundaram et al., FAST 2008.

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, IoEffect};

use crate::{CorruptionOnset, format_to_path_phrase, io_fault};

host::settings! {
    /// The parameters of `write_lost`.
    pub struct WriteLostParams {
        /// Affects only files whose names start with this prefix. Empty means all files.
        under: Text = "";
        /// The fraction of writes that are lost.
        share: Ratio = "10%";
        /// When the loss becomes visible: after a power loss, or when the process next starts.
        shows: CorruptionOnset = "power_loss", "power_loss|restart";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    A fraction of writes never reaches the device, although every fsync succeeds. The loss becomes \
    visible when the page cache is dropped.";

pub fn make_fault(p: WriteLostParams) -> impl Fault {
    let detail = format!(", {} of writes{}", show_ratio(p.share), format_to_path_phrase(&p.under));
    io_fault(
        "write_lost",
        detail,
        &p.under,
        IoEffect::StrayWrite {
            share: p.share,
            onset: p.shows.to_damage_visibility(),
            is_misdirected: false,
        },
    )
}
