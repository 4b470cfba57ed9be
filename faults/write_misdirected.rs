//! A write lands at another place than it was meant for: at a sector's beginning somewhere in the
//! host's files under the same prefix. Both sides are hit: the place that was meant keeps what it
//! had, and the other place gets bytes that do not belong there. The page cache serves the right
//! bytes until the pages are gone (`shows`); syncs say Ok.
//!
//! The place that was meant may be the end of a log, so this draws on the budget `forgets` of `[tolerates]`;
//! a host beyond it is spared. An effect is a range that came out, so a write may have two.
//!
//! Left out: reads that go astray; writes that land outside of every file, which are `write_lost`.
//! Source: Bairavasundaram et al., FAST 2008 (0.023 % of SSDs a year, 0.466 % of nearline disks).

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, Trouble};

use crate::{Shown, to, troubled};

host::settings! {
    /// The parameters of `write_misdirected`.
    pub struct Params {
        /// Only files whose names begin so; nothing means all of them.
        under: Text = "";
        /// The share of writes that go astray.
        share: Ratio = "5%";
        /// When it shows: after a power loss, or at the next boot of the process.
        shows: Shown = "power_loss", "power_loss|restart";
    }
}

pub const ABOUT: &str = "A share of writes lands elsewhere in the host's files, though every sync \
                         says Ok; it shows when the page cache is gone.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} of writes{}", show_ratio(p.share), to(&p.under));
    troubled("write_misdirected", told, &p.under, Trouble::Misdirect(p.share, p.shows.when()))
}
