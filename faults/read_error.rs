//! Fails a fraction of the host's reads with an I/O error, even reads that the page cache could
//! serve. Models a bad cable or controller, or a file system that has shut down. No data is lost,
//! and the next read may succeed.
//!
//! A node that exits because of such an error does not fail the run, and its supervisor restarts
//! it. Each failed read counts as an effect.
//!
//! Not modelled: short reads, and errors when opening or listing files. See `sector_error` for
//! permanently unreadable sectors. Source: CORDS (Ganesan et al., FAST 2017).

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, IoEffect};

use crate::{format_of_path_phrase, io_fault};

host::settings! {
    /// The parameters of `read_error`.
    pub struct IoErrorParams {
        /// Affects only files whose names start with this prefix. Empty means all files.
        under: Text = "";
        /// The fraction of operations that fail.
        share: Ratio = "10%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Fails a fraction of the host's reads for `lasts`. No data is lost.";

pub fn make_fault(p: IoErrorParams) -> impl Fault {
    let detail = format!(", {} of reads{}", show_ratio(p.share), format_of_path_phrase(&p.under));
    io_fault("read_error", detail, &p.under, IoEffect::ReadError(p.share))
}
