//! The host dies and comes back after `lasts` under the same name with an empty disk: a volume that
//! was replaced, a container that was scheduled anew without its data. To its node it is a first
//! start, and yet others remember what it promised.
//!
//! It has forgotten everything, so this draws on the budget `forgets` of `[tolerates]`; a host beyond it is
//! spared, and does not even go down. An effect is a host whose process ended or whose disk had
//! something on it. Left out: a disk that comes back old (`disk_restored`), and one that is never
//! replaced. Source: FoundationDB's RebootAndDelete.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{Selected, each};

pub const ABOUT: &str =
    "The host goes down and comes back after `lasts` with an empty disk and the same name.";

pub fn make(_: NoParams) -> impl Fault {
    each(Selected, "", |c, h| c.wipe_disk(h), |c, h| c.unwipe(h))
}
