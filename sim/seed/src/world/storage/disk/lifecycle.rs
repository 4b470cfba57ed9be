//! What boots, crashes and power losses do to a disk.

use filesystem::crash::RecordedPowerLoss;
use filesystem::{CrashModel, FileSystem, Loss, Tree, flat};
use hardware::draw::hash_pair;
use hardware::files::{self, Survivor, Tearing, persistence};
use hardware::latent::DamageOnset;
use host::Rng;
use record::event::KernelEvent;
use record::evidence::NoteKind;

use super::{DiskImage, HostDisk, mount, probe};
use crate::world::env::Env;
use crate::world::storage::tearing::TornWriteParams;

/// How a power loss decides what survives.
#[derive(Clone, Copy, Default)]
pub(crate) struct PowerLossSpec<'a> {
    /// What survived in the run that a plan replays. Without it, the loss is sampled.
    pub recorded: Option<&'a [Survivor]>,
    pub tearing: Option<TornWriteParams>,
    /// The key of the fault's random streams.
    pub stream_key: u64,
}

/// The result of a power loss on one disk.
pub(crate) struct PowerLossOutcome {
    pub survivors: Vec<Survivor>,
    pub lost_bytes: u64,
    pub torn_sectors: u64,
}

impl HostDisk {
    /// Puts a program's directories on the disk. The files of a Rust node that starts the program
    /// stay, and become durable.
    pub fn format(&mut self, env: &Env, mut tree: Tree, model: CrashModel) {
        let old = self.shared.clone();
        let old = old.borrow();
        let numbers = flat::copy_into(&old, &mut tree);
        let mut files = FileSystem::on_disk(tree, model, self.capacity_bytes());
        files.skip_inode_numbers_of(&old);
        self.open_files.retain(|_, file| numbers.contains_key(file));
        for file in self.open_files.values_mut() {
            *file = numbers[file];
            files.acquire(*file);
        }
        self.shared = mount(env, self.host, files);
        self.has_linux_tree = true;
    }

    pub(in crate::world) fn on_process_start(&mut self) {
        self.losses.clear_corrupt_read();
    }

    pub(in crate::world::storage) fn close_all_files(&mut self) {
        for file in std::mem::take(&mut self.open_files).into_values() {
            flat::close(&mut self.files(), file);
        }
    }

    /// Handles a process crash. The page cache survives.
    pub(in crate::world) fn handle_process_crash(&mut self, env: &mut Env) {
        self.reveal_damage(env, DamageOnset::Restart);
    }

    pub(super) fn reveal_damage(&mut self, env: &mut Env, onset: DamageOnset) {
        let damage = files::reveal_damage(&mut self.files(), onset);
        self.losses.add_damage(env, self.host, damage);
    }

    /// Discards the page cache, which exposes any latent damage.
    pub(in crate::world) fn lose_power(
        &mut self,
        env: &mut Env,
        rng: &mut Rng,
        spec: PowerLossSpec<'_>,
    ) -> PowerLossOutcome {
        self.dirty_pages.clear();
        self.cached_files.clear();
        self.commit_due = None;
        let shared = self.shared.clone();
        let mut before = shared.borrow();
        before.complete_faked_syncs(env.now());
        let loss = if before.model().is_strict() {
            self.choose_strict_loss(&before, rng, spec.recorded, spec.tearing.is_some())
        } else {
            self.choose_linux_loss(env, &before, spec)
        };
        let probe = probe(env);
        let forced = probe.as_ref().and_then(|probe| probe.next_forced_loss());
        let tearing = spec.tearing.filter(|_| forced.is_none());
        let loss = forced.map_or(loss, |forced| persistence(&before).complete(&forced));
        let survivors = files::survivors(&before, &loss);

        let model = before.model();
        let identity = env.hosts.rng_key(self.host);
        let mut sampler = tearing
            .map(|it| (it.sector_bytes, it.sector_sampler(env.rng_streams, identity, model)));
        let tearing = sampler
            .as_mut()
            .map(|(bytes, outcome_of)| Tearing { sector_bytes: *bytes, outcome_of });
        let after = files::lose_power(&before, loss, tearing);
        if !after.loss.is_empty() {
            let now = env.now();
            env.stats.record_lossy_power_loss(now);
        }
        if let Some((probe, recording)) = probe.zip(before.recording_mut().cloned()) {
            let host = env.hosts[self.host].name().to_string();
            let loss = after.loss;
            let recorded = RecordedPowerLoss { host, at_ns: env.now(), model, recording, loss };
            probe.observed().power_losses.push(recorded);
        }
        self.shared = mount(env, self.host, after.files);

        // The survivor without a path counts directory operations instead of bytes.
        let directory = survivors.iter().filter(|s| s.path.is_empty());
        let lost_dir_ops = directory.map(|s| s.dirty_bytes - s.kept_bytes).sum();
        self.io_faults.count_lost_dir_ops(env, lost_dir_ops);
        self.losses.add_damage(env, self.host, after.damage);
        let files = || survivors.iter().filter(|s| !s.path.is_empty());
        let unsynced: u64 = files().map(|s| s.dirty_bytes).sum();
        let lost = unsynced - files().map(|s| s.kept_bytes).sum::<u64>();
        env.event_outbox
            .push(self.host, KernelEvent::PowerLost { unsynced, lost, names: lost_dir_ops });
        PowerLossOutcome { survivors, lost_bytes: lost, torn_sectors: after.torn_sectors }
    }

    /// Gives `directories` what a power loss would leave of them, apart from what spared hosts use. The
    /// rest stays mounted, and is synced.
    pub(in crate::world) fn lose_power_in(
        &mut self,
        env: &mut Env,
        directories: &[std::path::PathBuf],
        rng: &mut Rng,
        spec: PowerLossSpec<'_>,
    ) -> PowerLossOutcome {
        let mounted = self.shared.clone();
        let find = |path: &std::path::PathBuf| mounted.borrow().durable().find(path);
        let tops: Vec<_> = directories.iter().filter_map(find).collect();
        let saved = mounted.borrow().sync_spared(&tops);
        if let Some(path) = saved.first() {
            let text = format!(
                "missing fsyncs of {}{}, because a power loss had to keep the files that a \
                 `fault_free` or `battery_backed` host uses",
                path.display(),
                if saved.len() > 1 { " and other files" } else { "" }
            );
            env.add_note("", NoteKind::Unchecked, &text, None);
        }
        // The writes of the hosts that keep running are still on their way.
        let dirty_pages = self.dirty_pages.clone();
        let outcome = self.lose_power(env, rng, spec);
        self.dirty_pages = dirty_pages;
        let after = std::mem::replace(&mut self.shared, mounted);
        let after = after.borrow();
        let mut files = self.files();
        tops.into_iter().for_each(|top| files.revert_below(top, &after));
        outcome
    }

    fn choose_strict_loss(
        &mut self,
        files: &FileSystem,
        rng: &mut Rng,
        exact: Option<&[Survivor]>,
        will_be_torn: bool,
    ) -> Loss {
        if let Some(record) = exact {
            return files::recorded_loss(files, record);
        }
        // Keeping nothing and keeping everything each find more bugs than keeping a uniformly
        // random fraction.
        persistence(files).loss_keeping_prefixes(|name, pending| {
            let kept = match rng.below(4) {
                // Only surviving data can be torn.
                0 | 1 if will_be_torn => pending,
                0 | 1 => 0,
                2 => pending,
                _ => rng.between(0, pending),
            };
            let by_fault = name.is_empty().then(|| self.io_faults.sample_dir_ops_kept(pending));
            by_fault.flatten().unwrap_or(kept)
        })
    }

    /// A plan does not record which parts of a file survived. The loss is therefore sampled from
    /// streams whose key is what was pending, so that a replay samples it again. If the numbers in
    /// the plan fit no sample, the oldest operations survive up to those numbers.
    fn choose_linux_loss(
        &mut self,
        env: &Env,
        files: &FileSystem,
        spec: PowerLossSpec<'_>,
    ) -> Loss {
        let pending = persistence(files);
        let summary = pending.summarise(&Loss::default());
        let sizes = summary.files.iter().map(|(inode, share)| hash_pair(*inode, share.pending));
        let key = sizes.fold(hash_pair(files.next_operation(), summary.names.pending), hash_pair);
        let host_key = env.hosts.rng_key(self.host);
        let mut rng = env.rng_streams.stream("power_loss", host_key, key);
        // Only surviving data can be torn.
        let keeps_all = spec.tearing.is_some() && rng.below(4) != 0;
        let scattered = if keeps_all { Loss::default() } else { pending.sample_loss(&mut rng) };
        // The scattered loss stays a candidate, because stored plans replay it.
        let mut samples = vec![scattered];
        let mut rng =
            env.rng_streams.stream("crash state", host_key, hash_pair(key, spec.stream_key));
        if spec.tearing.is_none() && rng.below(4) != 0 {
            samples.insert(0, pending.sample_crash_state(&mut rng));
        }
        if let Some(kept) = self.io_faults.sample_dir_ops_kept(summary.names.pending) {
            samples.iter_mut().for_each(|loss| *loss = pending.with_names_kept(loss, kept));
        }
        let Some(record) = spec.recorded else { return samples.swap_remove(0) };
        let fitting = samples.into_iter().find(|loss| record == files::survivors(files, loss));
        fitting.unwrap_or_else(|| files::recorded_loss(files, record))
    }

    /// Replaces all files with `image`, or wipes the disk if it is `None`.
    pub(in crate::world) fn replace_files_or_wipe(
        &mut self,
        env: &mut Env,
        image: Option<DiskImage>,
    ) {
        self.losses.note_disk_replaced();
        let empty = || DiskImage { files: flat::format(env.disk_model, 0), has_linux_tree: false };
        let DiskImage { mut files, has_linux_tree } = image.unwrap_or_else(empty);
        files.skip_inode_numbers_of(&self.files());
        env.add_to_digest("disk_changed", env.hosts.rng_key(self.host), files.used_bytes());
        self.shared = mount(env, self.host, files);
        self.has_linux_tree = has_linux_tree;
        self.apply_capacity_limits();
        self.report_usage(env);
    }
}
