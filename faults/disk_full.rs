//! Somebody else fills the host's disk: `leaves` bytes are free when it begins and no more come from
//! outside. A write that needs more room is refused as a whole with `StorageFull` and leaves nothing;
//! overwriting in place needs none, and what the node removes or cuts makes room that it may use.
//! After `lasts` the room is there again.
//!
//! Where such faults overlap, the lowest limit counts; each takes back only its own. An effect is a
//! write that was refused.
//!
//! Left out: names and empty files, which need no room here; write-back that fails long after the
//! write was taken (delayed allocation); quotas.

use host::unit::{Size, show_size};
use seed::fault::Fault;

use crate::{Selected, each};

host::settings! {
    /// The parameters of `disk_full`.
    pub struct Params {
        /// How much room is left when it begins.
        leaves: Size = "0B";
    }
}

pub const ABOUT: &str = "The host's disk has no room beyond `leaves` for `lasts`: writes that need \
                         more are refused and leave nothing; removing files makes room.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} left", show_size(p.leaves));
    each(Selected, told, move |c, h| c.fill_disk(h, p.leaves), |c, h| c.unfill_disk(h))
        .over("disk_full")
}
