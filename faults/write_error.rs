//! A share of the host's writes fails with an input/output error as a whole and leaves nothing.
//! What was written before is sound, and the next write may succeed.
//!
//! A node that ends over such an error is excused: its supervisor starts it again. An effect is a
//! write that failed. Left out: writes that fail half way, write-back that fails after the write
//! was taken (`sync_error`), and a disk without room (`disk_full`). Source: CORDS (Ganesan et al.,
//! FAST 2017).

use host::unit::show_ratio;
use seed::fault::{Fault, Trouble};

use crate::read_error::Params;
use crate::{of, troubled};

pub const ABOUT: &str = "A share of the host's writes fails for `lasts` and leaves nothing.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} of writes{}", show_ratio(p.share), of(&p.under));
    troubled("write_error", told, &p.under, Trouble::WriteError(p.share))
}
