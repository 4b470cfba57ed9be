//! Corrupts durable data at rest, as when charge leaks or a head touches the platter. Some bits
//! change in `places` random sectors of the files under a prefix. The page cache still serves the
//! original data, so the corruption becomes visible only when the cached pages are dropped
//! (`shows`). Rewriting a range repairs it.
//!
//! A node may refuse to serve from a corrupt disk and stay down, so this fault counts against the
//! `damages` budget of `[tolerates]` (a minority of hosts by default). Hosts over the budget are
//! skipped. With `end = "spared"`, only bytes followed by several later fsyncs of the same file are
//! corrupted, because a corrupt last log record looks like a torn write. Files that are verified as
//! a whole can be corrupted anywhere (`end = "hit"`). The corruption is immediate and permanent, so
//! `lasts` is ignored. Each corrupt range that becomes visible counts as an effect.
//!
//! Not modelled: corruption of whole regions of a device. Sources: TigerBeetle's field figures
//! (0.031% of SSDs a year); CTRL (Alagappan et al., FAST 2018) for the end of a log.

use host::settings::Text;
use seed::fault::{CorruptionSpec, Fault, FaultControl};

use crate::{CorruptionOnset, SelectedHosts, format_of_path_phrase, per_target_fault};

host::settings! {
    /// Whether the end of a file can be corrupted.
    pub enum TailCorruptionPolicy { Spared = "spared", Corruptible = "hit" }

    /// The parameters of `bit_rot`.
    pub struct SectorDamageParams {
        /// Affects only files whose names start with this prefix. Empty means all files.
        under: Text = "";
        /// The number of sectors to corrupt.
        places: u64 = "1", "1..1000";
        /// Whether the end of a file can be corrupted.
        end: TailCorruptionPolicy = "spared";
        /// When the corruption becomes visible: at the next read, at the next boot, or after a
        /// power loss.
        shows: CorruptionOnset = "restart";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Corrupts durable data in `places` sectors of the host's files. The corruption becomes visible \
    when the page cache is dropped.";

pub fn make_fault(p: SectorDamageParams) -> impl Fault {
    damage_sectors(p, false)
}

/// Returns a fault that permanently corrupts sectors or, if `unreadable`, makes reads of them fail.
pub fn damage_sectors(p: SectorDamageParams, unreadable: bool) -> impl Fault {
    let detail = format!(", {} places{}", p.places, format_of_path_phrase(&p.under));
    let damage = CorruptionSpec {
        unreadable,
        spares_end: p.end == TailCorruptionPolicy::Spared,
        shows: p.shows.to_damage_visibility(),
    };
    let inject = move |c: &mut FaultControl<'_>, host| {
        c.corrupt_files(host, &p.under.0, p.places, damage) > 0
    };
    per_target_fault(SelectedHosts, detail, inject, |_, _| {})
}
