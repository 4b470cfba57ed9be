//! Applies a power loss to a host's [`FileSystem`], and records the result for a saved plan.
//!
//! A plan records how much of each file survived, but not which parts. Under the strict model that
//! is enough, because a prefix survives.

use std::collections::BTreeMap;

use filesystem::latent::garbage_bytes;
use filesystem::{FileSystem, InodeNumber, Loss, Persistence, SectorFate, Share};

use super::latent::{DamageCause, DamageKind, DamageOnset};

/// An inode number. It identifies a file for its whole lifetime, is shared by all open handles and
/// is never reused.
pub type FileNo = u64;

/// How much of one file's unsynced data survived a power loss. An empty path stands for the
/// directory, and the counts are then operations instead of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// The file's name: for a Rust node after the power loss, and for a program before it.
    pub path: String,
    /// The number of bytes that were not durable. A change of length counts as one byte.
    pub dirty_bytes: u64,
    /// How many of the dirty bytes survived, oldest first.
    pub kept_bytes: u64,
}

/// What survived a power loss, by the name of the host.
pub type SurvivorsByHost = Vec<(String, Vec<Survivor>)>;

/// A host that `record` does not list had nothing to lose.
pub fn survivors_on<'a>(record: &'a SurvivorsByHost, host: &str) -> &'a [Survivor] {
    record.iter().find(|(name, _)| name == host).map_or(&[], |(_, survivors)| survivors)
}

/// The outcome of a sector that was in flight at a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectorOutcome {
    /// The sector was written.
    There,
    /// The sector was not written and keeps its old contents.
    Missing,
    /// The sector was written partly or wrongly. It holds pseudo-random bytes generated from this
    /// seed.
    Garbage(u64),
}

/// A summary of the damage that became visible in a host's files when their cached pages were
/// dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DamageReport {
    /// Durable bytes changed in a way that checksums can detect.
    pub damaged: bool,
    /// Durable bytes or directory entries were lost silently.
    pub forgot: bool,
    /// Some of the silent loss left nothing for a read to hit: directory entries, or bytes beyond
    /// the end of a file.
    pub gone: bool,
    /// The plan entries whose damage became visible, once for each damaged range.
    pub lines: Vec<usize>,
}

/// Exposes the latent damage that becomes visible by `onset`.
pub fn reveal_damage(files: &mut FileSystem, onset: DamageOnset) -> DamageReport {
    let mut causes = files.reveal_damage(onset);
    causes.retain(|cause| cause.counts != DamageKind::Told);
    let has = |kind| causes.iter().any(|cause: &DamageCause| cause.counts == kind);
    DamageReport {
        damaged: has(DamageKind::Damaged),
        forgot: has(DamageKind::Forgot),
        gone: false,
        lines: causes.iter().map(|cause| cause.line).collect(),
    }
}

pub fn persistence(files: &FileSystem) -> &Persistence {
    files.persistence().expect("the file system is on a disk")
}

/// A sector of a file that a power loss may tear.
pub struct SectorInFlight<'a> {
    pub name: &'a str,
    pub inode: InodeNumber,
    pub number: u64,
}

/// How a faulty device tears the writes that survive a power loss.
pub struct Tearing<'a> {
    pub sector_bytes: u64,
    /// It is called once for each sector, in the order of names and numbers.
    pub outcome_of: &'a mut dyn FnMut(SectorInFlight<'_>) -> SectorOutcome,
}

/// The result of [`lose_power`].
pub struct AfterPowerLoss {
    pub files: FileSystem,
    /// What was dropped, including torn sectors.
    pub loss: Loss,
    pub torn_sectors: u64,
    pub damage: DamageReport,
}

/// Returns the file system that the next boot finds.
pub fn lose_power(
    files: &FileSystem,
    mut loss: Loss,
    tearing: Option<Tearing<'_>>,
) -> AfterPowerLoss {
    let has_lost_synced_data = files.loses_synced_data(&loss);
    let mut torn_sectors = 0;
    let mut garbage = Vec::new();
    if let Some(mut tearing) = tearing {
        let outcomes = sample_sectors(files, &loss, &mut tearing);
        torn_sectors = outcomes.values().filter(|it| **it != SectorOutcome::There).count() as u64;
        loss = persistence(files).with_torn_sectors(&loss, tearing.sector_bytes, |inode, range| {
            match outcomes.get(&(inode, range.start / tearing.sector_bytes)) {
                Some(SectorOutcome::Missing) => return SectorFate::Missing,
                Some(SectorOutcome::Garbage(seed)) => garbage.push((inode, range, *seed)),
                Some(SectorOutcome::There) | None => {}
            }
            SectorFate::Written
        });
    }
    let mut files = files.after_power_loss(&loss);
    for (inode, range, seed) in garbage {
        let data = vec![(range.start, garbage_bytes(seed, range.end - range.start))];
        files.replace_everywhere(inode, range, &data);
    }
    let mut damage = reveal_damage(&mut files, DamageOnset::PowerLoss);
    damage.forgot |= has_lost_synced_data;
    damage.gone |= has_lost_synced_data;
    AfterPowerLoss { files, loss, torn_sectors, damage }
}

/// Decides the outcome of each unsynced sector that `loss` keeps, by file and number.
fn sample_sectors(
    files: &FileSystem,
    loss: &Loss,
    tearing: &mut Tearing<'_>,
) -> BTreeMap<(InodeNumber, u64), SectorOutcome> {
    let mut outcomes = BTreeMap::new();
    persistence(files).with_torn_sectors(loss, tearing.sector_bytes, |inode, range| {
        outcomes.insert((inode, range.start / tearing.sector_bytes), SectorOutcome::There);
        SectorFate::Written
    });
    let names = persistence(files).names_after(loss);
    for inode in names.files_with_prefix("") {
        let name = &names.name_of(inode).unwrap_or_default();
        for ((_, number), outcome) in outcomes.range_mut((inode, 0)..=(inode, u64::MAX)) {
            *outcome = (tearing.outcome_of)(SectorInFlight { name, inode, number: *number });
        }
    }
    outcomes
}

/// The name that a file had before a power loss, or before its unlink.
fn name_before(files: &FileSystem, inode: InodeNumber) -> Option<String> {
    files.tree().name_of(inode).or_else(|| files.durable().name_of(inode))
}

/// Summarises `loss` for a saved plan.
pub fn survivors(files: &FileSystem, loss: &Loss) -> Vec<Survivor> {
    let summary = persistence(files).summarise(loss);
    let survivor =
        |path, Share { pending, kept }| Survivor { path, dirty_bytes: pending, kept_bytes: kept };
    let after = persistence(files).names_after(loss);
    let is_strict = files.model().is_strict();
    let mut data = Vec::new();
    for (inode, share) in summary.files {
        let entry = match after.name_of(inode) {
            Some(name) if is_strict => Some((true, survivor(name, share))),
            Some(_) => name_before(files, inode).map(|name| (true, survivor(name, share))),
            // A file that has lost its name has lost its data too, unless it was deleted.
            None => {
                let lost = |name| (false, survivor(name, Share { kept: 0, ..share }));
                files.tree().name_of(inode).map(lost)
            }
        };
        data.extend(entry);
    }
    if is_strict {
        // If two files have had a name, the one that keeps it comes last, and a replay uses that.
        data.sort_by(|a, b| (a.0, &a.1.path).cmp(&(b.0, &b.1.path)));
    }
    let names = (summary.names.pending > 0).then(|| survivor(String::new(), summary.names));
    names.into_iter().chain(data.into_iter().map(|(_, survivor)| survivor)).collect()
}

/// The inverse of [`survivors`], as far as the oldest operations are those that survive. A file that
/// is not in the record loses all that is pending.
pub fn recorded_loss(files: &FileSystem, record: &[Survivor]) -> Loss {
    let is_strict = files.model().is_strict();
    let mut by_name = BTreeMap::new();
    for Survivor { path, kept_bytes, .. } in record {
        // If two files have had a name, the one that counts is the last or the first.
        if is_strict {
            by_name.insert(path.as_str(), *kept_bytes);
            continue;
        }
        // Older plans have a file's permissions after a semicolon.
        for name in path.rsplit_once(';').map(|it| it.0).into_iter().chain([path.as_str()]) {
            by_name.entry(name).or_insert(*kept_bytes);
        }
    }
    let kept = |name: &str| by_name.get(name).copied().unwrap_or(0);
    if is_strict {
        return persistence(files).loss_keeping_prefixes(|name, _| kept(name));
    }
    let mut summary = persistence(files).summarise(&Loss::default());
    summary.names.kept = kept("");
    for (inode, share) in &mut summary.files {
        share.kept = name_before(files, *inode).map_or(0, |name| kept(&name));
    }
    persistence(files).loss_keeping(summary)
}

#[cfg(test)]
mod tests;
