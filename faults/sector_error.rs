//! Sectors that held durable bytes can no longer be read: every read that touches one fails with an
//! input/output error, until the range is written anew. `places` sectors of the files under a
//! prefix are drawn. The page cache still serves what was written; the errors begin when the pages
//! are gone (`shows`).
//!
//! This draws on the budget `damages` of `[tolerates]`: a minority of hosts by default, for a node may refuse
//! to serve from such a disk, and stays down then; a host beyond it is spared. With `end =
//! "spared"` only bytes are hit that several later syncs of the same file have followed, because
//! damage to the last record of a log looks like the torn end of one. Files that are verified as a
//! whole may be hit anywhere (`end = "hit"`). The damage is done at once and for good, so `lasts`
//! means nothing here. An effect is a place that came out, or a read that failed.
//!
//! Left out: whole regions of a device at once. Source: Bairavasundaram et al., SIGMETRICS 2007
//! (latent sector errors).

use seed::fault::Fault;

use crate::bit_rot::{Params, damaged};

pub const ABOUT: &str = "Sectors of the host's files can no longer be read until they are written \
                         anew; it shows when the page cache is gone.";

pub fn make(p: Params) -> impl Fault {
    damaged(p, true)
}
