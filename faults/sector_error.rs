//! Makes sectors with durable data unreadable. Every read that touches one fails with an I/O error
//! until the range is rewritten. `places` random sectors of the files under a prefix are affected.
//! The page cache still serves the original data, so errors start only when the cached pages are
//! dropped (`shows`).
//!
//! A node may refuse to serve from such a disk and stay down, so this fault counts against the
//! `damages` budget of `[tolerates]` (a minority of hosts by default). Hosts over the budget are
//! skipped. With `end = "spared"`, only bytes followed by several later fsyncs of the same file are
//! affected, because a damaged last log record looks like a torn write. Files that are verified as
//! a whole can be damaged anywhere (`end = "hit"`). The damage is immediate and permanent, so
//! `lasts` is ignored. Each damaged range that becomes visible, and each failed read, counts as an
//! effect.
//!
//! Not modelled: failure of whole regions of a device. Source: Bairavasundaram et al., SIGMETRICS
//! 2007 (latent sector errors).

use seed::fault::Fault;

use crate::bit_rot::{SectorDamageParams, damage_sectors};

pub const FAULT_DESCRIPTION: &str = "\
    Makes sectors of the host's files unreadable until they are rewritten. The errors start when \
    the page cache is dropped.";

pub fn make_fault(p: SectorDamageParams) -> impl Fault {
    damage_sectors(p, true)
}
