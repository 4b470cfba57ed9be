//! Fails a fraction of the host's writes with an I/O error. A failed write changes nothing. Earlier
//! data is intact, and the next write may succeed.
//!
//! A node that exits because of such an error does not fail the run, and its supervisor restarts
//! it. Each failed write counts as an effect.
//!
//! Not modelled: partial writes. See `sync_error` for write-back that fails later, and `disk_full`
//! for a full disk. Source: CORDS (Ganesan et al., FAST 2017).

use host::unit::show_ratio;
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, IoEffect};

use crate::read_error::IoErrorParams;
use crate::{format_of_path_phrase, io_fault};

pub const FAULT_DESCRIPTION: &str =
    "Fails a fraction of the host's writes for `lasts`. A failed write changes nothing.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::FailedWrite);

pub fn make_fault(p: IoErrorParams) -> impl Fault {
    let detail = format!(", {} of writes{}", show_ratio(p.share), format_of_path_phrase(&p.under));
    io_fault("write_error", detail, &p.under, IoEffect::WriteError(p.share))
}
