//! Fails a fraction of the host's writes with an I/O error. A failed write changes nothing. Earlier
//! data is intact, and the next write may succeed.
//!
//! A node that exits because of such an error does not fail the run, and its supervisor restarts
//! it. Each failed write counts as an effect.
//!
//! Not modelled: partial writes. See `sync_error` for write-back that fails later, and `disk_full`
//! for a full disk. Source: CORDS (Ganesan et al., FAST 2017).

use host::unit::show_ratio;
use seed::fault::{Fault, Trouble};

use crate::read_error::Params;
use crate::{of, troubled};

pub const ABOUT: &str =
    "Fails a fraction of the host's writes for `lasts`. A failed write changes nothing.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} of writes{}", show_ratio(p.share), of(&p.under));
    troubled("write_error", told, &p.under, Trouble::WriteError(p.share))
}
