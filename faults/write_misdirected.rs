//! Sends writes to the wrong location: the start of a sector somewhere in the host's files under
//! the same prefix. The intended location keeps its old data, and the other location is
//! overwritten. Fsyncs succeed, and the page cache serves the correct data until the cached pages
//! are dropped (`shows`).
//!
//! The intended location may be the end of a log, so this fault counts against the `forgets` budget
//! of `[tolerates]`. Hosts over the budget are skipped. Each corrupt range that becomes visible
//! counts as an effect, so one write can have two.
//!
//! Not modelled: misdirected reads. A write that lands outside every file is a `write_lost`.
//! Source: Bairavasundaram et al., FAST 2008 (0.023% of SSDs a year, 0.466% of nearline disks).

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, IoEffect};

use crate::{CorruptionOnset, format_to_path_phrase, io_fault};

host::settings! {
    /// The parameters of `write_misdirected`.
    pub struct WriteMisdirectedParams {
        /// Affects only files whose names start with this prefix. Empty means all files.
        under: Text = "";
        /// The fraction of writes that are misdirected.
        share: Ratio = "5%";
        /// When the corruption becomes visible: after a power loss, or when the process next
        /// starts.
        shows: CorruptionOnset = "power_loss", "power_loss|restart";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    A fraction of writes goes to the wrong location in the host's files, although every fsync \
    succeeds. The corruption becomes visible when the page cache is dropped.";

pub fn make_fault(p: WriteMisdirectedParams) -> impl Fault {
    let detail = format!(", {} of writes{}", show_ratio(p.share), format_to_path_phrase(&p.under));
    io_fault(
        "write_misdirected",
        detail,
        &p.under,
        IoEffect::StrayWrite {
            share: p.share,
            onset: p.shows.to_damage_visibility(),
            is_misdirected: true,
        },
    )
}
