//! Applies disk faults to a Linux file system. `io_faults` decides which operations they hit.

use std::ops::Range;

use filesystem::latent::{DeviceContents, flip_bits};
use filesystem::{InodeNumber, SECTOR_BYTES, SyncRequest, SyncScope};

use super::{FSYNCS_TO_RULE_OUT_TEAR, FakedSync, LinuxDisk, file_of};
use crate::Time;
use crate::model::files::{DamageReport, FileNo};
use crate::model::latent::{DamageCause, DamageKind, DamageOnset};
use crate::world::env::Env;
use crate::world::storage::io_faults::{FsyncFate, IoFaults, StrayWrite, sample_sector};

impl LinuxDisk {
    /// Completes a sync that the device has finished, and returns whether it reports success. Only a
    /// sync that a program waits for (`is_awaited`) can fail.
    pub(in crate::world::storage) fn finish_sync(
        &mut self,
        env: &mut Env,
        io_faults: &mut IoFaults,
        request: SyncRequest,
        is_awaited: bool,
    ) -> bool {
        let fate = match request.scope {
            SyncScope::Data { inode, .. } if is_awaited => {
                io_faults.sample_fsync_fate(env, file_of(inode), || self.path_of(inode))
            }
            _ => io_faults.background_sync_fate(env, || {
                request.scope.inode().map(|inode| self.path_of(inode)).unwrap_or_default()
            }),
        };
        let mut files = self.shared.borrow();
        let mut fake = |durable_at| {
            let request = request.clone();
            self.faked_syncs.push(FakedSync { request, durable_at, was_reported: is_awaited });
        };
        match fate {
            FsyncFate::Fails { reverts, .. } => files.fail_sync(&request, reverts),
            FsyncFate::KeepsFailing => {
                request.scope.inode().into_iter().for_each(|it| files.add_write_error(it))
            }
            FsyncFate::Lies { durable_at } => fake(durable_at),
            FsyncFate::Durable => match io_faults.fault_faking_dir_fsyncs() {
                Some(plan_entry) => {
                    files.complete_sync(&request.without_names());
                    let has_effect =
                        files.persistence().is_some_and(|it| it.has_pending_metadata());
                    env.faults.add_effects(plan_entry, u64::from(has_effect && is_awaited));
                    fake(Time::MAX);
                }
                None => files.complete_sync(&request),
            },
        }
        if files.persistence().is_none_or(|it| !it.has_pending_metadata()) {
            self.commit_due = None;
        }
        if let Some(inode) = request.scope.inode().filter(|_| is_awaited) {
            let size = files.durable().get(inode).map_or(0, |file| file.size());
            let sizes = self.synced_sizes.entry(inode).or_default();
            *sizes = sizes.map(|earlier| earlier.min(size));
            if size > sizes[FSYNCS_TO_RULE_OUT_TEAR - 1] {
                sizes[0] = size;
                sizes.rotate_left(1);
            }
        }
        matches!(fate, FsyncFate::Durable | FsyncFate::Lies { .. })
    }

    /// Really does the faked syncs that are due at `now`.
    pub(in crate::world::storage) fn complete_faked_syncs(&mut self, now: Time) {
        for faked in self.faked_syncs.extract_if(.., |faked| faked.durable_at <= now) {
            self.shared.borrow().complete_sync(&faked.request);
        }
    }

    /// Keeps a write from reaching its place on the disk, and perhaps puts it somewhere else.
    pub(in crate::world::storage) fn lose_write(
        &self,
        inode: InodeNumber,
        range: Range<u64>,
        stray: StrayWrite,
    ) {
        let StrayWrite { cause, misdirected_below, mut rng } = stray;
        let data = self.files().contents(inode).read(range.clone()).to_bytes();
        let old = DeviceContents::Bytes(self.files().durable_extents(inode, range.clone()));
        self.files().add_damage(inode, range, old, cause);
        let Some(prefix) = misdirected_below else { return };
        let sectors = |inode| self.files().tree()[inode].size().div_ceil(SECTOR_BYTES);
        let targets: Vec<(InodeNumber, u64)> =
            self.files_below(&prefix).map(|inode| (inode, sectors(inode))).collect();
        if let Some((target, sector)) = sample_sector(&targets, &mut rng) {
            let offset = sector * SECTOR_BYTES;
            let range = offset..offset + data.len() as u64;
            self.files().add_damage(
                target,
                range,
                DeviceContents::Bytes(vec![(offset, data)]),
                cause,
            );
        }
    }

    /// The files under `prefix` that have durable sectors, each with their number. With
    /// `exclude_tail`, only sectors that were followed by several fsyncs count.
    pub(in crate::world::storage) fn corruptible_files(
        &self,
        prefix: &str,
        exclude_tail: bool,
    ) -> Vec<(FileNo, u64)> {
        let sectors = |inode| {
            let sealed = self.synced_sizes.get(&inode).map_or(0, |sizes| sizes[0]);
            let len = self.durable_len(inode).min(if exclude_tail { sealed } else { u64::MAX });
            (len >= SECTOR_BYTES).then_some((file_of(inode), len / SECTOR_BYTES))
        };
        self.files_below(prefix).filter_map(sectors).collect()
    }

    /// Makes a sector unreadable, or flips the bits that `flip_seed` selects.
    pub(in crate::world::storage) fn corrupt_sector(
        &self,
        inode: InodeNumber,
        sector: u64,
        flip_seed: Option<u64>,
        cause: DamageCause,
    ) {
        let range = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
        let mut files = self.files();
        let contents = flip_seed.map_or(DeviceContents::Unreadable, |seed| {
            let flipped = flip_bits(&files.contents(inode).read(range.clone()).to_bytes(), seed);
            DeviceContents::Bytes(vec![(range.start, flipped)])
        });
        files.add_damage(inode, range, contents, cause);
    }

    /// Exposes the latent damage that becomes visible by `onset`.
    pub(in crate::world::storage) fn reveal_damage(&self, onset: DamageOnset) -> DamageReport {
        let causes = self.files().reveal_damage(onset);
        DamageReport {
            damaged: causes.iter().any(|cause| cause.counts == DamageKind::Damaged),
            forgot: causes.iter().any(|cause| cause.counts == DamageKind::Forgot),
            gone: false,
            lines: causes.iter().map(|cause| cause.line).collect(),
        }
    }
}
