//! Tests of a Rust node's files, without time. [`Files`] drives the strict `filesystem` model and
//! the parent module's power loss, as `world::storage` does in a run.

mod damage;
mod naive_model;
mod power_loss;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use filesystem::latent::DeviceContents;
use filesystem::{FileSystem, Loss, PersistenceModel, ROOT, SyncScope, flat};
use host::unit::Size;
use host::{Chunks, OpenMode};
use util::Time;

use crate::files::{
    self, DamageReport, FileNo, SectorInFlight, SectorOutcome, Survivor, Tearing, persistence,
};
use crate::latent::{DamageCause, DamageKind, DamageOnset};

/// An fsync in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SyncMark {
    /// The file, or `None` for the directory.
    file: Option<FileNo>,
    /// The first operation that it does not cover.
    end: u64,
}

/// Decides the outcome of a sector, given its file's name and its number.
type SectorOutcomeFn<'a> = dyn FnMut(&str, u64) -> SectorOutcome + 'a;

/// The files of one host.
#[derive(Clone, Debug)]
struct Files {
    files: FileSystem,
    capacity_bytes: u64,
    open_counts: BTreeMap<FileNo, u32>,
    /// The damage that has become visible since the last `take_damage_report`.
    report: DamageReport,
    /// The operation up to which directory fsyncs have falsely reported success.
    falsely_acked_dir_end: u64,
}

impl Default for Files {
    fn default() -> Files {
        Files::new(Size(0))
    }
}

fn range((at, len): (u64, u64)) -> Range<u64> {
    at..at.saturating_add(len)
}

impl Files {
    fn new(capacity: Size) -> Files {
        Files {
            files: flat::format(PersistenceModel::Strict, capacity.0),
            capacity_bytes: capacity.0,
            open_counts: BTreeMap::new(),
            report: DamageReport::default(),
            falsely_acked_dir_end: 0,
        }
    }

    fn existing(&self, file: FileNo) -> io::Result<FileNo> {
        let contents = self.files.tree().get(file).and_then(|inode| inode.contents());
        let missing =
            || io::Error::new(io::ErrorKind::NotFound, format!("file {file} does not exist"));
        contents.map(|_| file).ok_or_else(missing)
    }

    fn open(&mut self, path: &str, mode: OpenMode) -> io::Result<FileNo> {
        let file = flat::open(&mut self.files, path, mode)?;
        *self.open_counts.entry(file).or_default() += 1;
        Ok(file)
    }

    fn close(&mut self, file: FileNo) {
        if let Some(count) = self.open_counts.get_mut(&file).filter(|count| **count > 0) {
            *count -= 1;
            self.files.release(file);
        }
    }

    fn append(&mut self, file: FileNo, data: Chunks) -> io::Result<u64> {
        let at = self.len(file);
        self.write_at(file, &[(at, data)]).map(|()| at)
    }

    fn write_at(&mut self, file: FileNo, extents: &[(u64, Chunks)]) -> io::Result<()> {
        self.existing(file)?;
        flat::write(&mut self.files, file, extents)
    }

    fn read_at(&self, file: FileNo, offset: u64, len: u64) -> Chunks {
        flat::read(&self.files, file, range((offset, len)))
    }

    fn len(&self, file: FileNo) -> u64 {
        self.existing(file).map_or(0, |file| self.files.contents(file).size())
    }

    fn truncate(&mut self, file: FileNo, len: u64) -> io::Result<()> {
        self.existing(file)?;
        flat::truncate(&mut self.files, file, len)
    }

    fn remove(&mut self, path: &str) -> io::Result<()> {
        flat::remove(&mut self.files, path)
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        flat::rename(&mut self.files, from, to)
    }

    fn list(&self, prefix: &str) -> Vec<String> {
        flat::list(&self.files, prefix).map(|(name, _)| name.to_string()).collect()
    }

    fn name(&self, file: FileNo) -> Option<&str> {
        self.files.tree().get(file)?.links().first()?.name.to_str()
    }

    fn find(&self, path: &str) -> Option<FileNo> {
        flat::find(&self.files, path)
    }

    fn sync_begin(&self, file: FileNo) -> SyncMark {
        SyncMark { file: Some(file), end: self.files.next_operation() }
    }

    fn sync_dir_begin(&self) -> SyncMark {
        SyncMark { file: None, end: self.files.next_operation() }
    }

    fn request(&self, mark: SyncMark) -> filesystem::SyncRequest {
        let scope = mark.file.map_or(SyncScope::Directory(ROOT), SyncScope::fsync);
        self.files.begin_sync(scope).begun_before(mark.end)
    }

    fn sync_end(&mut self, mark: SyncMark) {
        self.files.complete_sync(&self.request(mark));
        mark.file.into_iter().for_each(|file| self.files.note_fsync(file));
    }

    fn sync_dir(&mut self) {
        self.sync_end(self.sync_dir_begin());
    }

    fn durable_len(&self, path: &str) -> u64 {
        self.find(path).map_or(0, |file| self.files.acknowledged_len(file))
    }

    fn dirty_bytes(&self, file: FileNo) -> u64 {
        let pending = persistence(&self.files).summarise(&Loss::default());
        pending.files.get(&file).map_or(0, |share| share.pending)
    }

    fn memory_bytes(&self) -> u64 {
        self.files.memory_bytes()
    }

    fn space_left(&self) -> u64 {
        self.files.free_bytes()
    }

    fn used(&self) -> u64 {
        self.files.used_bytes()
    }

    fn set_limit(&mut self, limit: Option<u64>) {
        self.files.set_capacity(self.capacity_bytes.min(limit.unwrap_or(u64::MAX)));
    }

    fn process_crash(&mut self) {
        self.open_counts.clear();
        self.files.release_all();
        self.reveal(DamageOnset::Restart);
    }

    fn power_loss(
        &mut self,
        sample: &mut impl FnMut(&str, u64) -> u64,
        tear: Option<(u64, &mut SectorOutcomeFn<'_>)>,
    ) -> Vec<Survivor> {
        let loss = persistence(&self.files).loss_keeping_prefixes(sample);
        let survivors = files::survivors(&self.files, &loss);
        let mut tear =
            tear.map(|(bytes, of)| (bytes, move |it: SectorInFlight<'_>| of(it.name, it.number)));
        let tearing =
            tear.as_mut().map(|(bytes, outcome_of)| Tearing { sector_bytes: *bytes, outcome_of });
        let after = files::lose_power(&self.files, loss, tearing);
        self.files = after.files;
        self.open_counts.clear();
        self.add_to_report(after.damage);
        survivors
    }

    fn power_loss_exact(
        &mut self,
        record: &[Survivor],
        tear: Option<(u64, &mut SectorOutcomeFn<'_>)>,
    ) -> Vec<Survivor> {
        let kept =
            |path: &str| record.iter().rfind(|it| it.path == path).map_or(0, |it| it.kept_bytes);
        self.power_loss(&mut |path, _| kept(path), tear)
    }

    fn reveal(&mut self, onset: DamageOnset) {
        let damage = files::reveal_damage(&mut self.files, onset);
        self.add_to_report(damage);
    }

    fn add_to_report(&mut self, damage: DamageReport) {
        self.report.damaged |= damage.damaged;
        self.report.forgot |= damage.forgot;
        self.report.gone |= damage.gone;
        self.report.lines.extend(damage.lines);
    }

    fn take_damage_report(&mut self) -> DamageReport {
        std::mem::take(&mut self.report)
    }

    fn ack_lying_fsync(&mut self, mark: SyncMark, at: Time) {
        if mark.file.is_none() {
            self.falsely_acked_dir_end = self.falsely_acked_dir_end.max(mark.end);
        }
        // Only `complete_lying_dir_fsyncs` completes that of the directory.
        let at = mark.file.map_or(Time::MAX, |_| at.min(Time::MAX - 1));
        self.files.fake_sync(self.request(mark), at, true);
    }

    fn persist_due_lying_fsyncs(&mut self, now: Time) {
        self.files.complete_faked_syncs(now.min(Time::MAX - 1));
    }

    fn complete_lying_dir_fsyncs(&mut self) {
        self.sync_end(SyncMark { file: None, end: self.falsely_acked_dir_end });
    }

    fn falsely_acked_dir_ops(&self) -> u64 {
        let pending = |it: &Files| persistence(&it.files).summarise(&Loss::default()).names.pending;
        let mut honest = self.clone();
        honest.complete_lying_dir_fsyncs();
        pending(self) - pending(&honest)
    }

    fn fail_sync(&mut self, mark: SyncMark, cause: DamageCause) {
        let Some(file) = mark.file else { return };
        let failed = self.files.fail_sync(&self.request(mark), cause.shows == DamageOnset::Now);
        if cause.counts != DamageKind::Told || cause.shows == DamageOnset::Restart {
            for range in failed.iter() {
                let old = DeviceContents::Bytes(self.files.durable_extents(file, range.clone()));
                self.files.add_damage(file, range, old, cause);
            }
            self.reveal(DamageOnset::Now);
        }
    }

    fn lose_last_writes(&mut self, file: FileNo, count: usize, cause: DamageCause) {
        let writes = persistence(&self.files).pending_writes_to(file);
        for range in writes.into_iter().rev().take(count).rev() {
            self.files.lose_write(file, range, cause);
        }
    }

    fn flip_bits(&mut self, file: FileNo, place: (u64, u64), seed: u64, cause: DamageCause) {
        self.corrupt(file, range(place), Some(seed), cause);
    }

    fn make_unreadable(&mut self, file: FileNo, place: (u64, u64), cause: DamageCause) {
        self.corrupt(file, range(place), None, cause);
    }

    fn corrupt(&mut self, file: FileNo, range: Range<u64>, seed: Option<u64>, cause: DamageCause) {
        if self.existing(file).is_ok() {
            self.files.corrupt(file, range, seed, cause);
            self.reveal(DamageOnset::Now);
        }
    }

    fn unreadable_cause(&self, file: FileNo, at: u64, len: u64) -> Option<usize> {
        self.files.unreadable_cause(file, range((at, len)))
    }

    fn overlaps_corruption(&self, file: FileNo, at: u64, len: u64) -> bool {
        self.files.was_corrupted(file, range((at, len)))
    }

    fn corruptible_len(&self, path: &str, spare_end: bool) -> u64 {
        self.find(path).map_or(0, |file| self.files.corruptible_len(file, spare_end))
    }

    fn durable_copy(&self) -> Files {
        let mut copy = self.clone();
        copy.power_loss(&mut |_, _| 0, None);
        copy.report = DamageReport::default();
        copy
    }

    fn replace_all_files(&mut self, mut with: Files) {
        with.files.skip_inode_numbers_of(&self.files);
        let capacity = self.files.capacity_bytes();
        with.set_limit(Some(capacity).filter(|limit| *limit < self.capacity_bytes));
        *self = with;
    }

    fn wipe(&mut self) {
        self.replace_all_files(Files::new(Size(self.capacity_bytes)));
    }
}
