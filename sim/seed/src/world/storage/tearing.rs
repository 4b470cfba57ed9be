//! Torn writes: after a power loss, some sectors of the surviving data have their old contents or
//! contain garbage.
//!
//! An artifact does not record the outcome for each sector. The samples are keyed by the plan
//! entry, the host, the file and the sector, so a replay gets the same outcomes.

use filesystem::PersistenceModel;
use hardware::draw::{RandomStreams, hash_pair};
use hardware::files::{FileNo, SectorInFlight, SectorOutcome};
use host::Rng;
use host::unit::Ratio;
use xxhash_rust::xxh3::xxh3_64;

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
    /// Returns a function that samples the outcome of each sector.
    pub(super) fn sector_sampler(
        self,
        streams: RandomStreams,
        host: u64,
        model: PersistenceModel,
    ) -> impl FnMut(SectorInFlight<'_>) -> SectorOutcome {
        let stream = move |key| streams.stream("torn", self.rng_key, hash_pair(host, key));
        let mut current: Option<(FileNo, Rng)> = None;
        // Saved plans depend on both keys: a stream for each sector, or one for each name.
        move |SectorInFlight { name, inode, number }| {
            if !model.is_strict() {
                return self.sample_from(&mut stream(hash_pair(inode, number)));
            }
            current.take_if(|(file, _)| *file != inode);
            let (_, rng) = current.get_or_insert_with(|| (inode, stream(xxh3_64(name.as_bytes()))));
            self.sample_from(rng)
        }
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
