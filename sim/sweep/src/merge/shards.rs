//! Reads the envelopes of the directories to merge, and checks that they belong to one sweep.

use std::ops::Range;
use std::path::{Path, PathBuf};

use runner::error::Error;
use runner::seeds::{SeedSet, Shard, parse_seed_range, parse_shard};

use crate::directory::read_envelope;
use crate::envelope::{SweepManifest, TimeBudget};

/// A directory with results.
pub(super) struct ShardDirectory {
    pub dir: PathBuf,
    /// The seeds that it was asked for.
    pub seeds: SeedSet,
    pub budget: Option<TimeBudget>,
}

/// The directories of one merge.
pub(super) struct Shards {
    /// The envelope of the merged sweep.
    pub envelope: SweepManifest,
    /// From the lowest seed that any was asked for to the highest.
    pub range: Range<u64>,
    /// Never empty.
    pub all: Vec<ShardDirectory>,
    pub dirs_without_sweep: Vec<PathBuf>,
}

pub(super) fn has_sweep(dir: &Path) -> bool {
    dir.join("envelope.json").exists() || dir.join("results.jsonl").exists()
}

impl Shards {
    pub fn read(dirs: &[PathBuf]) -> Result<Shards, Error> {
        // If no directory has a sweep, reading the first gives the error.
        let has_any = dirs.iter().any(|dir| has_sweep(dir));
        let (with_sweep, dirs_without_sweep): (Vec<_>, Vec<_>) =
            dirs.iter().cloned().partition(|dir| !has_any || has_sweep(dir));
        let mut envelope: Option<SweepManifest> = None;
        let mut all: Vec<ShardDirectory> = Vec::new();
        for dir in with_sweep {
            let manifest = SweepManifest { search_from: None, ..read_envelope(&dir)? };
            if manifest.listed.is_some() {
                let text = "a sweep that used --seeds-from cannot be merged, because its seeds are \
                            not a range";
                return Err(Error::invalid_at(&dir, text));
            }
            let merged = envelope.get_or_insert_with(|| manifest.clone());
            if !merged.same_inputs(&manifest) {
                let first = all[0].dir.display();
                let text = format!(
                    "cannot be merged with {first}, because the build, scenario or options differ"
                );
                return Err(Error::invalid_at(&dir, text));
            }
            let range = parse_seed_range(&manifest.sweep.seeds)
                .map_err(|why| Error::invalid_at(&dir, format!("invalid envelope.json: {why}")))?;
            let shard = parse_shard(&manifest.sweep.shard).unwrap_or_default();
            merged.sweep.inputs.retain(|name, it| manifest.sweep.inputs.get(name) == Some(it));
            let budget = manifest.sweep.budget;
            merged.sweep.budget = merged.sweep.budget.take().or(budget.clone());
            all.push(ShardDirectory { dir, seeds: SeedSet::from_range(range, shard), budget });
        }
        let mut envelope = envelope.ok_or_else(|| Error::usage("no directories to merge"))?;
        let ranges = || all.iter().map(|it| &it.seeds.range);
        let start = ranges().map(|it| it.start).min().unwrap_or_default();
        let range = start..ranges().map(|it| it.end).max().unwrap_or_default();
        envelope.sweep.seeds = format!("{range:?}");
        envelope.sweep.shard = Shard::default().to_string();
        Ok(Shards { envelope, range, all, dirs_without_sweep })
    }
}
