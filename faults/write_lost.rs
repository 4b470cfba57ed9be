//! The device acknowledges writes that it never does: firmware that drops a command, a cache that
//! forgets. The page cache serves the right bytes, syncs say Ok, and nobody is told. When the pages
//! are gone (`shows`) the range is as it was before the write: old bytes, or zeroes where the file
//! had grown. A later write to the same place mends it.
//!
//! Whoever lost the end of its log this way has forgotten what it promised, and no checksum tells:
//! this draws on the budget `forgets` of `[tolerates]`, which is 0 unless a scenario says otherwise; a host
//! beyond it is spared. An effect is a range that came out.
//!
//! Left out: lost writes of names (`dir_entry_lost`). Source: Bairavasundaram et al., FAST 2008.

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, Trouble};

use crate::{Shown, to, troubled};

host::settings! {
    /// The parameters of `write_lost`.
    pub struct Params {
        /// Only files whose names begin so; nothing means all of them.
        under: Text = "";
        /// The share of writes that are lost.
        share: Ratio = "10%";
        /// When it shows: after a power loss, or at the next boot of the process.
        shows: Shown = "power_loss", "power_loss|restart";
    }
}

pub const ABOUT: &str = "A share of writes never reaches the device, though every sync says Ok; it \
                         shows when the page cache is gone.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} of writes{}", show_ratio(p.share), to(&p.under));
    troubled("write_lost", told, &p.under, Trouble::LoseWrite(p.share, p.shows.when()))
}
