//! Torn writes: a power loss leaves some sectors of what survives as they were, or as garbage.
//!
//! The fates of the sectors are not recorded in an artifact. They are keyed by the line of the plan, the host,
//! the file and the sector, so a replay samples the same again.

use host::Rng;
use host::unit::Ratio;
use xxhash_rust::xxh3::xxh3_64;

use crate::draw::{Draws, mix};
use crate::model::files::Sector;

/// How a power loss tears what was on its way to the device.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tearing {
    /// Bytes of a sector.
    pub sector: u64,
    /// The share of sectors that are not there.
    pub missing: Ratio,
    /// The share of sectors that are neither the old nor the new.
    pub garbage: Ratio,
    /// What the fates are keyed by.
    pub key: u64,
}

impl Tearing {
    /// The fate of each sector of each file of a host, asked file by file in ascending order.
    pub(super) fn fates(
        self,
        draws: Draws,
        host: u64,
        torn: &mut u64,
    ) -> impl FnMut(&str, u64) -> Sector {
        let mut at: Option<(String, Rng)> = None;
        move |path, _| {
            let rng = match &mut at {
                Some((last, rng)) if last == path => rng,
                _ => {
                    let key = mix(host, xxh3_64(path.as_bytes()));
                    let rng = draws.stream("torn", self.key, key);
                    &mut at.insert((path.to_string(), rng)).1
                }
            };
            let draw = rng.below(1_000_000) as u32;
            let seed = rng.bits();
            let fate = match draw.checked_sub(self.missing.0) {
                None => Sector::Missing,
                Some(rest) if rest < self.garbage.0 => Sector::Garbage(seed),
                Some(_) => Sector::There,
            };
            *torn += u64::from(fate != Sector::There);
            fate
        }
    }
}
