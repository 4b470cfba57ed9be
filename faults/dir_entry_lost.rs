//! The next power loss while this acts undoes the latest creates, renames and removes of names.
//! With `reach = "unsynced"` those that no sync of the folder has covered: at least one of them, if
//! there are any, while a plain `power_loss` often leaves all. With `synced` the folder's syncs lie
//! meanwhile, so that names go that somebody had made durable; when the fault ends without a power
//! loss they are durable after all. Data is as durable as it was: a synced file may have lost its
//! name, and an old name may be back.
//!
//! It loses no power itself. `synced` draws on the budget `forgets` of `[tolerates]`, and a host beyond it is
//! spared. An effect is an operation that was undone, or a sync of the folder that lied.
//!
//! Left out: names that are lost out of order. Source: ALICE (Pillai et al., OSDI 2014).

use host::settings::Text;
use seed::fault::{Fault, Trouble};

use crate::troubled;

host::settings! {
    /// Which names go.
    pub enum Reach { Unsynced = "unsynced", Synced = "synced" }

    /// The parameters of `dir_entry_lost`.
    pub struct Params {
        /// Only operations that were not synced, or synced ones as well.
        reach: Reach = "unsynced";
    }
}

pub const ABOUT: &str = "The next power loss undoes the host's latest creates, renames and removes \
                         of files, `synced` ones too if it says so.";

pub fn make(p: Params) -> impl Fault {
    let synced = p.reach == Reach::Synced;
    let told = if synced { ", synced names too" } else { "" };
    troubled("dir_entry_lost", told, &Text::default(), Trouble::NamesLost { synced })
}
