//! A power loss on a Linux file system.
//!
//! A saved plan records how much of each file survived, but not which parts. The loss is therefore
//! sampled from a stream whose key is what was pending, so that a replay samples it again. If the
//! numbers in the plan differ from the sample's, the oldest operations survive up to those numbers.

use filesystem::crash::RecordedPowerLoss;
use filesystem::latent::garbage_bytes;
use filesystem::{FileSystem, Loss, LossSummary, Persistence, SectorFate, Share};

use super::{LinuxDisk, probe};
use crate::draw::hash_pair;
use crate::model::files::{DamageReport, SectorOutcome, Survivor};
use crate::model::latent::DamageOnset;
use crate::world::env::Env;
use crate::world::storage::io_faults::IoFaults;
use crate::world::storage::tearing::TornWriteParams;

/// The result of a power loss on a Linux file system.
pub(in crate::world::storage) struct LinuxPowerLoss {
    pub survivors: Vec<Survivor>,
    pub torn_sectors: u64,
    pub damage: DamageReport,
}

fn persistence(files: &FileSystem) -> &Persistence {
    files.persistence().expect("the file system is on a disk")
}

impl LinuxDisk {
    /// Replaces the file system by what survives. `exact` is the record in a replayed plan.
    pub(in crate::world::storage) fn lose_power(
        &mut self,
        env: &Env,
        host: usize,
        io_faults: &mut IoFaults,
        exact: Option<&[Survivor]>,
        tearing: Option<TornWriteParams>,
    ) -> LinuxPowerLoss {
        self.complete_faked_syncs(env.now());
        let identity = env.hosts.rng_key(host);
        let mut files = self.files();
        let mut loss = sample_loss(env, identity, &files, io_faults, tearing.is_some());
        if let Some(record) = exact.filter(|record| *record != survivors(&files, &loss)) {
            loss = persistence(&files).loss_keeping(summary_of(&files, record));
        }
        let probe = probe(env);
        let forced = probe.as_ref().and_then(|probe| probe.next_forced_loss());
        let tearing = tearing.filter(|_| forced.is_none());
        let mut loss = forced.map_or(loss, |forced| persistence(&files).complete(&forced));
        let survivors = survivors(&files, &loss);
        let has_lost_synced_data = self.has_lost_synced_data(&files, &loss);

        let mut torn_sectors = 0;
        let mut garbage = Vec::new();
        if let Some(params) = tearing {
            loss = persistence(&files).with_torn_sectors(
                &loss,
                params.sector_bytes,
                |inode, range| {
                    let sector = hash_pair(inode, range.start / params.sector_bytes);
                    let outcome =
                        params.sample_sector(env.rng_streams, hash_pair(identity, sector));
                    torn_sectors += u64::from(outcome != SectorOutcome::There);
                    if let SectorOutcome::Garbage(seed) = outcome {
                        garbage.push((
                            inode,
                            range.start,
                            garbage_bytes(seed, range.end - range.start),
                        ));
                    }
                    if outcome == SectorOutcome::Missing {
                        SectorFate::Missing
                    } else {
                        SectorFate::Written
                    }
                },
            );
        }
        let mut surviving = files.after_power_loss(&loss);
        for (inode, offset, data) in garbage {
            surviving.replace_everywhere(
                inode,
                offset..offset + data.len() as u64,
                &vec![(offset, data)],
            );
        }
        let model = persistence(&files).model();
        if let Some((probe, recording)) = probe.zip(files.recording_mut().cloned()) {
            let host = env.hosts[host].name().to_string();
            let recorded = RecordedPowerLoss { host, at_ns: env.now(), model, recording, loss };
            probe.observed().power_losses.push(recorded);
        }
        drop(files);

        let synced_sizes = std::mem::take(&mut self.synced_sizes);
        *self = LinuxDisk { synced_sizes, ..LinuxDisk::new(env, surviving) };
        let mut damage = self.reveal_damage(DamageOnset::PowerLoss);
        damage.forgot |= has_lost_synced_data;
        damage.gone |= has_lost_synced_data;
        LinuxPowerLoss { survivors, torn_sectors, damage }
    }

    /// Whether `loss` drops something that a faked sync has reported as durable.
    fn has_lost_synced_data(&self, files: &FileSystem, loss: &Loss) -> bool {
        let mut reported = self.faked_syncs.iter().filter(|faked| faked.was_reported).peekable();
        if reported.peek().is_none() {
            return false;
        }
        let mut honest = files.clone();
        reported.for_each(|faked| honest.complete_sync(&faked.request));
        let lost = |files: &FileSystem| -> u64 {
            let LossSummary { names, files } = persistence(files).summarise(loss);
            files.into_values().chain([names]).map(|it| it.pending.saturating_sub(it.kept)).sum()
        };
        lost(&honest) < lost(files)
    }
}

fn sample_loss(
    env: &Env,
    identity: u64,
    files: &FileSystem,
    io_faults: &mut IoFaults,
    will_be_torn: bool,
) -> Loss {
    let pending = persistence(files).summarise(&Loss::default());
    let sizes = pending.files.iter().map(|(inode, share)| hash_pair(*inode, share.pending));
    let key = sizes.fold(hash_pair(files.next_operation(), pending.names.pending), hash_pair);
    let mut rng = env.rng_streams.stream("power_loss", identity, key);
    // Only surviving data can be torn.
    let keeps_all = will_be_torn && rng.below(4) != 0;
    let loss = if keeps_all { Loss::default() } else { persistence(files).sample_loss(&mut rng) };
    match io_faults.sample_dir_ops_kept(pending.names.pending) {
        Some(kept) => persistence(files).with_names_kept(&loss, kept),
        None => loss,
    }
}

/// The path of a file in a saved plan: without the leading `/`.
fn recorded_path(files: &FileSystem, inode: u64) -> Option<String> {
    let path = files.tree().path_of(inode).or_else(|| files.durable().path_of(inode))?;
    Some(path.display().to_string().split_off(1))
}

/// Summarises `loss` for a saved plan.
fn survivors(files: &FileSystem, loss: &Loss) -> Vec<Survivor> {
    let summary = persistence(files).summarise(loss);
    let survivor =
        |path, Share { pending, kept }| Survivor { path, dirty_bytes: pending, kept_bytes: kept };
    let names = (summary.names.pending > 0).then(|| survivor(String::new(), summary.names));
    let after = persistence(files).state_after(loss);
    let data = summary.files.into_iter().filter_map(|(inode, mut share)| {
        if after.get(inode).is_none() {
            // A file that has lost its name has lost its data too, unless it was deleted.
            files.tree().path_of(inode)?;
            share.kept = 0;
        }
        Some(survivor(recorded_path(files, inode)?, share))
    });
    names.into_iter().chain(data).collect()
}

/// The inverse of [`survivors`]. A file that is not in the record loses all that is pending.
fn summary_of(files: &FileSystem, record: &[Survivor]) -> LossSummary {
    let kept = |path: &str| {
        // Older plans have a file's permissions after a semicolon.
        let is_same = |it: &&Survivor| {
            it.path == path || it.path.rsplit_once(';').is_some_and(|it| it.0 == path)
        };
        record.iter().find(is_same).map_or(0, |survivor| survivor.kept_bytes)
    };
    let mut summary = persistence(files).summarise(&Loss::default());
    summary.names.kept = kept("");
    for (inode, share) in &mut summary.files {
        share.kept = recorded_path(files, *inode).map_or(0, |path| kept(&path));
    }
    summary
}
