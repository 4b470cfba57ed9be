//! A share of the host's syncs of files fails with an input/output error. What the file holds
//! afterwards nobody can know; file systems differ, and `after` says which one this is. `clean`:
//! the pages count as clean and are served still, the next sync says Ok, and the device does not
//! have them; what is written anew reaches it. `reverts`: the contents are at once as they were
//! before the writes; lengths stay. `stays`: every later sync of that file fails too, until the
//! next boot.
//!
//! The kernel's word about what is durable is the device's: whoever takes the next Ok for a yes is
//! found out. A node that ends over the error is excused: its supervisor starts it again, on the
//! same page cache. An effect is a sync that failed.
//!
//! Left out: syncs of the folder. Source: Rebello et al., USENIX ATC 2020 (ext4 and XFS: clean;
//! Btrfs: reverts).

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, Trouble};

use crate::{of, troubled};

host::settings! {
    /// What becomes of the pages.
    pub enum After { Clean = "clean", Reverts = "reverts", Stays = "stays" }

    /// The parameters of `sync_error`.
    pub struct Params {
        /// Only files whose names begin so; nothing means all of them.
        under: Text = "";
        /// The share of syncs that fail.
        share: Ratio = "10%";
        /// What becomes of the pages: clean, as before, or dirty for good.
        after: After = "clean";
    }
}

pub const ABOUT: &str =
    "A share of the host's syncs fails for `lasts`; what the file holds then, `after` says.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} of syncs{}, {}", show_ratio(p.share), of(&p.under), p.after.word());
    let trouble = match p.after {
        After::Clean => Trouble::SyncErrorClean(p.share),
        After::Reverts => Trouble::SyncErrorReverts(p.share),
        After::Stays => Trouble::SyncErrorStays(p.share),
    };
    troubled("sync_error", told, &p.under, trouble)
}
