//! The host gets its disk back as it was `lasts` ago: somebody restores a snapshot of the volume,
//! or a virtual machine. What is durable when the fault begins is kept aside (its bytes are shared,
//! not copied); when it ends the host loses power, gets that disk and is started.
//!
//! What was promised in between is forgotten, votes included, so this draws on the budget
//! `forgets` of `[tolerates]`; a host beyond it is spared. An effect is a disk that was put back. Left out: a
//! restore of some files only, and one onto another host. Source: Jepsen's snapshot and restore of
//! files; issues of etcd after restored members.

use seed::fault::Fault;
use seed::registry::NoParams;

use crate::{Selected, each};

pub const ABOUT: &str = "After `lasts` the host loses power and comes back with its disk as it was \
                         when the fault began.";

pub fn make(_: NoParams) -> impl Fault {
    each(Selected, "", |c, h| c.copy_disk(h), |c, h| c.restore_disk(h)).over("disk_restored")
}
