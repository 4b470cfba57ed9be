//! The machine loses power while sectors are on their way to the device. As with `power_loss` a
//! prefix of the unsynced changes of each file survives, here mostly all of them; but of these each
//! sector is there, missing (as it was before: zeroes where a file grew), or garbage, each by
//! itself. So there may be holes in front of what arrived, which no prefix has.
//!
//! What was durable is not touched, not even the bytes that a file's last sector had before:
//! nothing here needs a budget. The sectors' fates are keyed by the line of the plan, the host and
//! the file, and how much survived is recorded, so an artifact replays the same loss. Effects are the
//! sectors that are not there, and one for a process that ended or bytes that were lost. After `lasts`
//! power returns and the process is started.
//!
//! Left out: order among files, and sectors that tear inside (garbage stands for those). Source:
//! FoundationDB's AsyncFileNonDurable; TigerBeetle's VOPR corrupts sectors of pending writes.

use host::unit::Ratio;
use seed::fault::{Control, Fault};

use crate::{Selected, each};

host::settings! {
    /// What a device writes whole.
    pub enum Sector { Short = "512B", Long = "4KiB" }

    /// The parameters of `write_torn`.
    pub struct Params {
        /// What the device writes whole or not at all.
        sector: Sector = "512B";
        /// The share of sectors that did not arrive.
        missing: Ratio = "20%";
        /// The share of sectors that hold garbage; with the former at most everything.
        garbage: Ratio = "10%";
    }
}

pub const ABOUT: &str = "The host loses power while it writes: of what was not synced each sector is \
                         there, missing or garbage; power returns after `lasts`.";

pub fn make(p: Params) -> impl Fault {
    let sector = if p.sector == Sector::Long { 4096 } else { 512 };
    let tear = move |c: &mut Control<'_>, h| c.torn_power_loss(h, sector, p.missing, p.garbage);
    each(Selected, format!(", sectors of {sector} B"), tear, |c, h| c.boot(h))
}
