//! Faults on individual file operations: errors, fsyncs that falsely report success, lost and
//! misdirected writes, and slow periods.
//!
//! Each fault has a separate random stream. Its key is the fault's entry in the scenario, the host,
//! and the operation's millisecond and ordinal within that millisecond. So one fault does not
//! change another's samples, and an extra operation does not change the samples of the next
//! millisecond. An operation checks the faults on its file in the order in which they began, and
//! the first hit applies. An injected error excuses a node that exits within a second.
//!
//! Not modelled: errors from open, list and rename; the time that a device spends on retries.

use std::collections::BTreeMap;
use std::io::{Error, Result};

use hardware::draw::hash_pair;
use hardware::files::FileNo;
use hardware::latent::{DamageCause, DamageKind};
use host::Rng;
use host::unit::Ratio;

use super::io_effect::{AfterFailedFsync, IoEffect};
use crate::Time;
use crate::world::env::Env;

/// One planned fault on operations on paths that begin with `path_prefix`.
struct IoFault {
    plan_entry: usize,
    /// The key of the fault's per-operation samples.
    rng_key: u64,
    /// The random stream for sequential samples: slow periods, and the directory operations that
    /// survive a power loss.
    rng: Rng,
    path_prefix: String,
    kind: IoEffect,
    /// For `SlowEpisodes`: when the current period ends, and its slowdown factor.
    episode_end_and_factor: (Time, u64),
}

impl IoFault {
    /// Returns the slowdown factor of a job that begins now. The factor depends only on the time,
    /// not on the workload.
    fn slowdown_at(&mut self, now: Time) -> u64 {
        let IoEffect::SlowEpisodes { factor, slow_ns, normal_ns } = self.kind else { return 1 };
        while self.episode_end_and_factor.0 <= now {
            let slow = self.episode_end_and_factor.1 == 1;
            let slowdown = if slow { self.rng.between(factor.0, factor.1) } else { 1 };
            let max_ns = if slow { slow_ns } else { normal_ns };
            self.episode_end_and_factor = (
                self.episode_end_and_factor.0 + self.rng.between(max_ns / 10, max_ns).max(1),
                slowdown,
            );
        }
        self.episode_end_and_factor.1
    }
}

/// `EIO`.
pub(super) fn eio_error() -> Error {
    Error::other("input/output error")
}

/// Whether a fault's `prefix` selects the file called `name`. A leading `/` is optional in both.
fn has_prefix(name: &str, prefix: &str) -> bool {
    name.trim_start_matches('/').starts_with(prefix.trim_start_matches('/'))
}

/// The outcome of an fsync.
#[derive(Clone, Copy)]
pub(super) enum FsyncFate {
    Durable,
    /// It reports success, but its data becomes durable only later.
    Lies {
        durable_at: Time,
    },
    /// It fails, and its pages count as clean. With `reverts`, the cache loses them too.
    Fails {
        reverts: bool,
    },
    /// It fails, and its pages stay dirty.
    KeepsFailing,
}

impl FsyncFate {
    fn lie(env: &Env, delay: Option<Time>) -> FsyncFate {
        FsyncFate::Lies { durable_at: delay.map_or(Time::MAX, |ns| env.now() + ns) }
    }
}

/// A write that does not reach its place on the device.
pub(super) struct StrayWrite {
    pub cause: DamageCause,
    /// The prefix of the files among which it lands, unless it is simply lost.
    pub misdirected_below: Option<String>,
    pub rng: Rng,
}

/// Samples one sector from files that are given with their numbers of sectors.
pub(super) fn sample_sector<F: Copy>(files: &[(F, u64)], rng: &mut Rng) -> Option<(F, u64)> {
    let total: u64 = files.iter().map(|(_, sectors)| sectors).sum();
    let mut sector = (total > 0).then(|| rng.below(total))?;
    for (file, sectors) in files {
        if sector < *sectors {
            return Some((*file, sector));
        }
        sector -= sectors;
    }
    None
}

/// The faults on the file operations of one host.
#[derive(Default)]
pub(super) struct IoFaults {
    host: usize,
    faults: Vec<IoFault>,
    /// The millisecond and the ordinal of the last operation that was checked against the faults.
    last_op_ms_and_ordinal: (Time, u64),
    /// The files on which every fsync fails, each with the affected boot and the plan entry that
    /// caused it.
    failing_fsync_files: BTreeMap<FileNo, (u32, usize)>,
}

impl IoFaults {
    pub fn new(host: usize) -> IoFaults {
        IoFaults { host, ..IoFaults::default() }
    }

    pub fn begin(
        &mut self,
        env: &Env,
        plan_entry: usize,
        rng_key: u64,
        prefix: &str,
        kind: IoEffect,
    ) {
        let rng = env.rng_streams.stream("astray", rng_key, env.hosts.rng_key(self.host));
        // A normal period ends now, so `SlowEpisodes` begins with a slow one.
        let episode_end_and_factor = (env.now(), 1);
        self.faults.push(IoFault {
            plan_entry,
            rng_key,
            rng,
            path_prefix: prefix.to_string(),
            kind,
            episode_end_and_factor,
        });
    }

    /// Ends a plan entry's fault. Returns whether there was one.
    pub fn end(&mut self, plan_entry: usize) -> bool {
        let index = self.faults.iter().position(|fault| fault.plan_entry == plan_entry);
        index.map(|index| self.faults.remove(index)).is_some()
    }

    pub(crate) fn fakes_file_fsyncs(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, IoEffect::FsyncLies(_)))
    }

    /// The plan entry that makes directory fsyncs report success without an effect.
    pub(crate) fn fault_faking_dir_fsyncs(&self) -> Option<usize> {
        self.faults.iter().find(|fault| fault.kind.fakes_dir_fsync()).map(|fault| fault.plan_entry)
    }

    /// Returns the first fault that hits an operation on the file at `path`, with its random stream.
    /// `fraction` returns the probability for the kinds that apply.
    #[inline]
    fn sample_fault_for_op(
        &mut self,
        env: &Env,
        path: impl FnOnce() -> String,
        fraction: impl Fn(IoEffect) -> Option<Ratio>,
    ) -> Option<(usize, IoEffect, Rng)> {
        if self.faults.is_empty() && self.failing_fsync_files.is_empty() {
            return None;
        }
        let identity = env.hosts.rng_key(self.host);
        let ms = env.now() / 1_000_000;
        let ordinal =
            if self.last_op_ms_and_ordinal.0 == ms { self.last_op_ms_and_ordinal.1 + 1 } else { 0 };
        self.last_op_ms_and_ordinal = (ms, ordinal);
        let path = path();
        self.faults.iter().filter(|fault| has_prefix(&path, &fault.path_prefix)).find_map(|fault| {
            let fraction = fraction(fault.kind)?;
            let mut rng = env.rng_streams.stream(
                "astray_io",
                hash_pair(fault.rng_key, identity),
                ms << 24 | ordinal,
            );
            rng.chance(fraction.0).then_some((fault.plan_entry, fault.kind, rng))
        })
    }

    /// Counts an injected error, and adds it to the digest under `name`.
    fn count_error(&self, env: &mut Env, plan_entry: usize, name: &str, file: FileNo) -> Error {
        let now = env.now();
        env.faults.add_effects(plan_entry, 1);
        env.hosts[self.host].note_induced_error(now);
        env.add_to_digest(name, env.hosts.rng_key(self.host), file);
        eio_error()
    }

    pub fn check_read(
        &mut self,
        env: &mut Env,
        file: FileNo,
        path: impl FnOnce() -> String,
    ) -> Result<()> {
        let fraction =
            |kind| if let IoEffect::ReadError(fraction) = kind { Some(fraction) } else { None };
        match self.sample_fault_for_op(env, path, fraction) {
            Some((plan_entry, ..)) => Err(self.count_error(env, plan_entry, "read_error", file)),
            None => Ok(()),
        }
    }

    pub fn check_write(
        &mut self,
        env: &mut Env,
        file: FileNo,
        path: impl FnOnce() -> String,
    ) -> Result<()> {
        let fraction =
            |kind| if let IoEffect::WriteError(fraction) = kind { Some(fraction) } else { None };
        match self.sample_fault_for_op(env, path, fraction) {
            Some((plan_entry, ..)) => Err(self.count_error(env, plan_entry, "write_error", file)),
            None => Ok(()),
        }
    }

    /// Decides whether a write that was just made is lost or misdirected.
    pub(crate) fn sample_stray_write(
        &mut self,
        env: &mut Env,
        file: FileNo,
        path: impl FnOnce() -> String,
    ) -> Option<StrayWrite> {
        let fraction =
            |kind| if let IoEffect::StrayWrite { share, .. } = kind { Some(share) } else { None };
        let (plan_entry, kind, rng) = self.sample_fault_for_op(env, path, fraction)?;
        let IoEffect::StrayWrite { onset, is_misdirected, .. } = kind else { return None };
        env.add_to_digest("astray", env.hosts.rng_key(self.host), file);
        let fault = self.faults.iter().find(|fault| fault.plan_entry == plan_entry)?;
        Some(StrayWrite {
            cause: DamageCause { line: plan_entry, shows: onset, counts: DamageKind::Forgot },
            misdirected_below: is_misdirected.then(|| fault.path_prefix.clone()),
            rng,
        })
    }

    /// Decides the outcome of a sync that the device has finished. A lie is an effect only if a caller
    /// waits for the sync (`is_awaited`).
    pub(crate) fn sample_fsync_fate(
        &mut self,
        env: &mut Env,
        file: FileNo,
        is_awaited: bool,
        path: impl FnOnce() -> String,
    ) -> FsyncFate {
        let boot = env.hosts[self.host].boot_number();
        if let Some(&(since, plan_entry)) = self.failing_fsync_files.get(&file)
            && since == boot
        {
            self.count_error(env, plan_entry, "sync_error", file);
            return FsyncFate::KeepsFailing;
        }
        let fraction = |kind| match kind {
            IoEffect::FsyncError(fraction, _) => Some(fraction),
            IoEffect::FsyncLies(_) => Some(Ratio(1_000_000)),
            _ => None,
        };
        let Some((plan_entry, kind, _)) = self.sample_fault_for_op(env, path, fraction) else {
            return FsyncFate::Durable;
        };
        if let IoEffect::FsyncLies(delay) = kind {
            env.faults.add_effects(plan_entry, u64::from(is_awaited));
            env.add_to_digest("sync_lies", env.hosts.rng_key(self.host), file);
            return FsyncFate::lie(env, delay);
        }
        self.count_error(env, plan_entry, "sync_error", file);
        if let IoEffect::FsyncError(_, AfterFailedFsync::KeepsFailing) = kind {
            self.failing_fsync_files.insert(file, (boot, plan_entry));
            return FsyncFate::KeepsFailing;
        }
        FsyncFate::Fails {
            reverts: matches!(kind, IoEffect::FsyncError(_, AfterFailedFsync::Reverted)),
        }
    }

    /// The outcome of a sync that cannot fail. It can still be faked.
    pub(crate) fn infallible_sync_fate(&self, env: &Env, path: impl Fn() -> String) -> FsyncFate {
        let lie = |fault: &IoFault| match fault.kind {
            IoEffect::FsyncLies(delay) if has_prefix(&path(), &fault.path_prefix) => {
                Some(FsyncFate::lie(env, delay))
            }
            _ => None,
        };
        self.faults.iter().find_map(lie).unwrap_or(FsyncFate::Durable)
    }

    fn dir_ops_fault(&mut self) -> Option<&mut IoFault> {
        self.faults.iter_mut().find(|fault| matches!(fault.kind, IoEffect::DirOpsLost { .. }))
    }

    /// Returns how many of `n` directory operations survive a power loss, or `None` if no
    /// `DirOpsLost` fault is active.
    pub(crate) fn sample_dir_ops_kept(&mut self, n: u64) -> Option<u64> {
        Some(self.dir_ops_fault()?.rng.below(n.max(1)))
    }

    /// Counts the directory operations that a power loss has undone as effects of the `DirOpsLost`
    /// fault.
    pub(crate) fn count_lost_dir_ops(&mut self, env: &mut Env, count: u64) {
        if let Some(fault) = self.dir_ops_fault() {
            env.faults.add_effects(fault.plan_entry, count);
        }
    }

    /// Returns the duration of a device job that would take `demand_ns` without faults.
    pub(crate) fn apply_slowdown(&mut self, env: &mut Env, demand_ns: Time) -> Time {
        let mut worst = (1, None);
        for fault in &mut self.faults {
            let factor = fault.slowdown_at(env.now());
            if factor > worst.0 {
                worst = (factor, Some(fault.plan_entry));
            }
        }
        env.faults.count_effect(worst.1);
        demand_ns.saturating_mul(worst.0)
    }
}
