//! Bytes that were durable change at rest: charge leaks, a head brushes the platter. In `places`
//! drawn sectors of the files under a prefix some bits differ. The page cache still serves what was
//! written; the damage comes out when the pages are gone (`shows`). What is written anew is sound
//! again.
//!
//! This draws on the budget `damages` of `[tolerates]`: a minority of hosts by default, for a node may refuse
//! to serve from such a disk, and stays down then; a host beyond it is spared. With `end =
//! "spared"` only bytes are hit that several later syncs of the same file have followed, because
//! damage to the last record of a log looks like the torn end of one. Files that are verified as a
//! whole may be hit anywhere (`end = "hit"`). The damage is done at once and for good, so `lasts`
//! means nothing here. An effect is a place that came out.
//!
//! Left out: whole regions of a device at once. Source: TigerBeetle's figures from the field (0.031
//! % of SSDs a year); CTRL (Alagappan et al., FAST 2018) for the end of a log.

use host::settings::Text;
use seed::fault::{Control, Damage, Fault};

use crate::{Selected, Shown, each, of};

host::settings! {
    /// Whether the last bytes of a file may be hit.
    pub enum End { Spared = "spared", Hit = "hit" }

    /// The parameters of `bit_rot`.
    pub struct Params {
        /// Only files whose names begin so; nothing means all of them.
        under: Text = "";
        /// In how many sectors.
        places: u64 = "1", "1..1000";
        /// Whether the last bytes of a file may be hit.
        end: End = "spared";
        /// When it shows: at the next read, at the next boot, or after a power loss.
        shows: Shown = "restart";
    }
}

pub const ABOUT: &str = "Durable bytes of the host's files change at rest, in so many places; it \
                         shows when the page cache is gone.";

pub fn make(p: Params) -> impl Fault {
    damaged(p, false)
}

/// Damage of either kind, done at once and for good.
pub fn damaged(p: Params, unreadable: bool) -> impl Fault {
    let told = format!(", {} places{}", p.places, of(&p.under));
    let how = Damage { unreadable, spares_end: p.end == End::Spared, shows: p.shows.when() };
    let hit = move |c: &mut Control<'_>, host| c.damage(host, &p.under.0, p.places, how) > 0;
    each(Selected, told, hit, |_, _| {})
}
