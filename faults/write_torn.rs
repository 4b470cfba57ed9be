//! Cuts the host's power while sectors are being written. As with `power_loss`, a prefix of each
//! file's unsynced changes survives, here usually all of them. Within that prefix, each sector is
//! independently written, missing (old data, or zeroes where the file grew) or garbage. Unlike with
//! a plain prefix, there can be holes before data that was written.
//!
//! Durable data is never affected, even in a file's partly filled last sector, so this fault needs
//! no `[tolerates]` budget. Each sector's outcome is keyed by plan entry, host and file, and the
//! surviving length is recorded, so a saved plan replays the same loss. Each missing or garbage
//! sector counts as an effect, plus one if a process was killed or data was lost. After `lasts`,
//! power returns and the process restarts.
//!
//! Not modelled: ordering between files, and tearing within a sector (garbage approximates it).
//! Sources: FoundationDB's AsyncFileNonDurable; TigerBeetle's VOPR, which corrupts sectors of
//! pending writes.

use host::unit::Ratio;
use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};

use crate::{SelectedHosts, per_target_fault};

host::settings! {
    /// The size of a device's atomic write unit.
    pub enum SectorSize { Bytes512 = "512B", Bytes4096 = "4KiB" }

    /// The parameters of `write_torn`.
    pub struct WriteTornParams {
        /// The sector size: the unit that the device writes atomically.
        sector: SectorSize = "512B";
        /// The fraction of sectors that are not written.
        missing: Ratio = "20%";
        /// The fraction of sectors that hold garbage. Together with `missing`, at most 100%.
        garbage: Ratio = "10%";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    The host loses power while writing. Each unsynced sector is written, missing or garbage. Power \
    returns after `lasts`.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::TornWrite);

pub fn make_fault(p: WriteTornParams) -> impl Fault {
    let sector = if p.sector == SectorSize::Bytes4096 { 4096 } else { 512 };
    let tear =
        move |c: &mut FaultControl<'_>, h| c.torn_power_loss(h, sector, p.missing, p.garbage);
    per_target_fault(SelectedHosts, format!(", sectors of {sector} B"), tear, |c, h| c.boot(h))
}
