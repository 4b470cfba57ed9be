//! The host's device makes no progress for a while and then does all that it was asked: firmware
//! that collects garbage, a controller that retries, a cloud volume out of credits. Nothing fails
//! and nothing is lost; syncs just do not return. Reads that the page cache serves are not held up.
//!
//! Where several hosts share a device, all of them stall. Stalls nest: the device works again when
//! the last of them has ended.
//!
//! Left out: devices that are merely slow (`disk_slow`) or full (`disk_full`), and errors.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{Selected, each};

pub const ABOUT: &str =
    "The host's device makes no progress for `lasts`, then catches up; nothing is lost.";

pub fn make(_: NoParams) -> impl Fault {
    each(Selected, "", |c, h| c.stall_disk(h), |c, h| c.unstall_disk(h))
}
