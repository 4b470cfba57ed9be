//! Torn writes: after a power loss, some sectors of the surviving data have their old contents or
//! contain garbage.
//!
//! An artifact does not record the outcome for each sector. The samples are keyed by the plan
//! entry, the host, the file and the sector, so a replay gets the same outcomes.

use host::Rng;
use host::unit::Ratio;
use xxhash_rust::xxh3::xxh3_64;

use crate::draw::{RandomStreams, hash_pair};
use crate::model::files::SectorOutcome;

/// The parameters for tearing the writes that were in progress at a power loss.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TornWriteParams {
    /// The sector size in bytes.
    pub sector_bytes: u64,
    /// The fraction of sectors that were not written.
    pub missing_ratio: Ratio,
    /// The fraction of sectors that hold neither the old nor the new data.
    pub garbage_ratio: Ratio,
    /// The key of the random streams for the sector outcomes.
    pub rng_key: u64,
}

impl TornWriteParams {
    /// Returns a function that samples the outcome of each sector. Call it file by file, in
    /// ascending sector order.
    pub(super) fn sector_sampler(
        self,
        streams: RandomStreams,
        host: u64,
        torn: &mut u64,
    ) -> impl FnMut(&str, u64) -> SectorOutcome {
        let mut current: Option<(String, Rng)> = None;
        move |path, _| {
            let rng = match &mut current {
                Some((last, rng)) if last == path => rng,
                _ => {
                    let key = hash_pair(host, xxh3_64(path.as_bytes()));
                    let rng = streams.stream("torn", self.rng_key, key);
                    &mut current.insert((path.to_string(), rng)).1
                }
            };
            let outcome = self.sample_from(rng);
            *torn += u64::from(outcome != SectorOutcome::There);
            outcome
        }
    }

    /// Samples the outcome of the sector that `key` identifies.
    pub(super) fn sample_sector(self, streams: RandomStreams, key: u64) -> SectorOutcome {
        self.sample_from(&mut streams.stream("torn", self.rng_key, key))
    }

    fn sample_from(self, rng: &mut Rng) -> SectorOutcome {
        let sample = rng.below(1_000_000) as u32;
        let seed = rng.bits();
        match sample.checked_sub(self.missing_ratio.0) {
            None => SectorOutcome::Missing,
            Some(rest) if rest < self.garbage_ratio.0 => SectorOutcome::Garbage(seed),
            Some(_) => SectorOutcome::There,
        }
    }
}
