//! Faults on individual file operations: errors, fsyncs that falsely report success, lost and
//! misdirected writes, and slow periods.
//!
//! Each fault has a separate random stream. Its key is the fault's entry in the scenario, the host,
//! and the operation's millisecond and ordinal within that millisecond. So one fault does not
//! change another's samples, and an extra operation does not change the samples of the next
//! millisecond. An operation checks the faults on its file in the order in which they began, and
//! the first hit applies. An injected error excuses a node that exits within a second.
//!
//! Not modelled: errors from open, list, rename and directory fsync; the time that a device spends
//! on retries.

use std::collections::BTreeMap;
use std::io::{Error, Result};

use host::unit::Ratio;
use host::{Chunks, Rng};

use super::losses::Losses;
use crate::Time;
use crate::draw::mix;
use crate::model::files::{FileNo, Files, SyncMark};
use crate::model::latent::{Cause, DamageKind, DamageVisibility};
use crate::world::env::Env;

/// The unit of corruption and of misdirected writes, in bytes.
pub(super) const SECTOR: u64 = 512;

/// A kind of fault on individual file operations. Each `Ratio` is the fraction of operations
/// affected.
///
/// This enum is released and exhaustive, so a new kind of fault needs a separate method on
/// `Control`.
#[derive(Clone, Copy, Debug)]
pub enum IoFaultKind {
    /// Reads fail.
    ReadError(Ratio),
    /// Writes fail without writing anything.
    WriteError(Ratio),
    /// Fsyncs fail. The pages are marked clean although they never reached the device.
    SyncErrorClean(Ratio),
    /// Fsyncs fail, and the file reverts to its contents before the writes.
    SyncErrorReverts(Ratio),
    /// Fsyncs fail, and so does every later fsync of that file until the next boot.
    SyncErrorStays(Ratio),
    /// Fsyncs report success, but the data becomes durable only after this delay (ns), or when the
    /// fault ends.
    SyncLies(Option<Time>),
    /// The next power loss undoes the most recent directory operations.
    NamesLost {
        /// If true, directory fsyncs falsely report success, so fsynced operations can be lost too.
        synced: bool,
    },
    /// Writes never reach the device.
    LoseWrite(Ratio, DamageVisibility),
    /// Writes go to the wrong location.
    Misdirect(Ratio, DamageVisibility),
    /// The device alternates between slow and normal periods. Each period lasts between a tenth of
    /// its maximum duration and the maximum.
    Episodes {
        /// The minimum and maximum slowdown factor.
        factor: (u64, u64),
        /// The maximum duration of a slow period.
        slow_ns: Time,
        /// The maximum duration of a normal period.
        well_ns: Time,
    },
}

impl IoFaultKind {
    /// Whether this fault can make the host lose durable data without a trace.
    pub(crate) fn loses_data_silently(self) -> bool {
        use IoFaultKind::{LoseWrite, Misdirect, NamesLost, SyncLies};
        matches!(self, SyncLies(_) | NamesLost { synced: true } | LoseWrite(..) | Misdirect(..))
    }

    fn fakes_dir_fsync(self) -> bool {
        matches!(self, IoFaultKind::SyncLies(_) | IoFaultKind::NamesLost { synced: true })
    }
}

/// One planned fault on operations on paths that begin with `prefix`.
struct IoFault {
    plan_entry: usize,
    /// The key of the fault's per-operation samples.
    key: u64,
    /// The random stream for sequential samples: slow periods, and the directory operations that
    /// survive a power loss.
    rng: Rng,
    prefix: String,
    kind: IoFaultKind,
    /// For `Episodes`: when the current period ends, and its slowdown factor.
    period: (Time, u64),
}

impl IoFault {
    /// Returns the slowdown factor of a job that begins now. The factor depends only on the time,
    /// not on the workload.
    fn factor_at(&mut self, now: Time) -> u64 {
        let IoFaultKind::Episodes { factor, slow_ns, well_ns } = self.kind else { return 1 };
        while self.period.0 <= now {
            let slow = self.period.1 == 1;
            let slowdown = if slow { self.rng.between(factor.0, factor.1) } else { 1 };
            let max_ns = if slow { slow_ns } else { well_ns };
            self.period = (self.period.0 + self.rng.between(max_ns / 10, max_ns).max(1), slowdown);
        }
        self.period.1
    }
}

/// `EIO`.
pub(super) fn io_error() -> Error {
    Error::other("input/output error")
}

/// The faults on the file operations of one host.
#[derive(Default)]
pub(super) struct IoFaults {
    host: usize,
    faults: Vec<IoFault>,
    /// The millisecond and the ordinal of the last operation that was checked against the faults.
    last_operation: (Time, u64),
    /// The files on which every fsync fails, each with the affected boot and the plan entry that
    /// caused it.
    broken: BTreeMap<FileNo, (u32, usize)>,
}

impl IoFaults {
    pub fn new(host: usize) -> IoFaults {
        IoFaults { host, ..IoFaults::default() }
    }

    pub fn begin(
        &mut self,
        env: &Env,
        plan_entry: usize,
        key: u64,
        prefix: &str,
        kind: IoFaultKind,
    ) {
        let rng = env.draws.stream("astray", key, env.hosts.identity(self.host));
        // A normal period ends now, so `Episodes` begins with a slow one.
        let period = (env.now(), 1);
        self.faults.push(IoFault {
            plan_entry,
            key,
            rng,
            prefix: prefix.to_string(),
            kind,
            period,
        });
    }

    /// Ends a plan entry's fault. Data whose fsync was faked becomes durable, unless another fault
    /// still fakes fsyncs.
    pub fn end(&mut self, files: &mut Files, plan_entry: usize) {
        let Some(index) = self.faults.iter().position(|fault| fault.plan_entry == plan_entry)
        else {
            return;
        };
        self.faults.remove(index);
        if !self.faults.iter().any(|fault| matches!(fault.kind, IoFaultKind::SyncLies(_))) {
            files.settle(Time::MAX);
        }
        if !self.faults.iter().any(|fault| fault.kind.fakes_dir_fsync()) {
            files.settle_dir();
        }
    }

    /// Returns the first fault that hits this operation, as (plan entry, kind, random stream).
    /// `fraction` returns the probability for the kinds that apply.
    #[inline]
    fn hit(
        &mut self,
        env: &Env,
        files: &Files,
        file: FileNo,
        fraction: impl Fn(IoFaultKind) -> Option<Ratio>,
    ) -> Option<(usize, IoFaultKind, Rng)> {
        if self.faults.is_empty() && self.broken.is_empty() {
            return None;
        }
        let identity = env.hosts.identity(self.host);
        let ms = env.now() / 1_000_000;
        let ordinal = if self.last_operation.0 == ms { self.last_operation.1 + 1 } else { 0 };
        self.last_operation = (ms, ordinal);
        let path = files.name(file).unwrap_or("");
        self.faults.iter().filter(|fault| path.starts_with(&fault.prefix)).find_map(|fault| {
            let fraction = fraction(fault.kind)?;
            let mut rng =
                env.draws.stream("astray_io", mix(fault.key, identity), ms << 24 | ordinal);
            rng.chance(fraction.0).then_some((fault.plan_entry, fault.kind, rng))
        })
    }

    /// Counts an injected error, adds it to the digest under `name`, and returns it.
    fn fail(&self, env: &mut Env, plan_entry: usize, name: &str, file: FileNo) -> Result<()> {
        let now = env.now();
        env.faults.add_effects(plan_entry, 1);
        env.hosts[self.host].note_error(now);
        env.note(name, env.hosts.identity(self.host), file);
        Err(io_error())
    }

    pub fn check_read(&mut self, env: &mut Env, files: &Files, file: FileNo) -> Result<()> {
        let fraction =
            |kind| if let IoFaultKind::ReadError(fraction) = kind { Some(fraction) } else { None };
        match self.hit(env, files, file, fraction) {
            Some((plan_entry, ..)) => self.fail(env, plan_entry, "read_error", file),
            None => Ok(()),
        }
    }

    pub fn check_write(&mut self, env: &mut Env, files: &Files, file: FileNo) -> Result<()> {
        let fraction =
            |kind| if let IoFaultKind::WriteError(fraction) = kind { Some(fraction) } else { None };
        match self.hit(env, files, file, fraction) {
            Some((plan_entry, ..)) => self.fail(env, plan_entry, "write_error", file),
            None => Ok(()),
        }
    }

    /// May lose or misdirect the `changes` extents that were just written to the file.
    pub fn divert_write(&mut self, env: &mut Env, files: &mut Files, file: FileNo, changes: usize) {
        if changes == 0 {
            return;
        }
        let fraction = |kind| match kind {
            IoFaultKind::LoseWrite(fraction, _) | IoFaultKind::Misdirect(fraction, _) => {
                Some(fraction)
            }
            _ => None,
        };
        let Some((plan_entry, kind, mut rng)) = self.hit(env, files, file, fraction) else {
            return;
        };
        let (IoFaultKind::LoseWrite(_, shows) | IoFaultKind::Misdirect(_, shows)) = kind else {
            return;
        };
        let cause = Cause { line: plan_entry, shows, counts: DamageKind::Forgot };
        env.note("astray", env.hosts.identity(self.host), file);
        let written = files.last_write(file).map(|(at, len)| files.read_at(file, at, len));
        files.lose_last(file, changes, cause);
        if let (IoFaultKind::Misdirect(..), Some(data)) = (kind, written) {
            self.misdirect(files, &data, cause, &mut rng);
        }
    }

    /// Writes the data at a random sector of the files that the fault applies to.
    fn misdirect(&self, files: &mut Files, data: &Chunks, cause: Cause, rng: &mut Rng) {
        let Some(fault) = self.faults.iter().find(|fault| fault.plan_entry == cause.line) else {
            return;
        };
        let paths = files.list(&fault.prefix);
        let found: Vec<FileNo> = paths.iter().filter_map(|path| files.find(path)).collect();
        let total: u64 = found.iter().map(|file| files.len(*file).div_ceil(SECTOR)).sum();
        if total == 0 {
            return;
        }
        let mut sector = rng.below(total);
        for file in found {
            let sectors = files.len(file).div_ceil(SECTOR);
            if sector < sectors {
                files.overlay(file, sector * SECTOR, data, cause);
                return;
            }
            sector -= sectors;
        }
    }

    /// Decides whether an fsync that the device has finished succeeds, and which data is durable.
    pub fn end_fsync(
        &mut self,
        env: &mut Env,
        files: &mut Files,
        losses: &mut Losses,
        file: FileNo,
        mark: SyncMark,
    ) -> Result<()> {
        let boot = env.hosts[self.host].boot();
        if let Some(&(since, plan_entry)) = self.broken.get(&file)
            && since == boot
        {
            return self.fail(env, plan_entry, "sync_error", file);
        }
        let fraction = |kind| match kind {
            IoFaultKind::SyncErrorClean(fraction)
            | IoFaultKind::SyncErrorReverts(fraction)
            | IoFaultKind::SyncErrorStays(fraction) => Some(fraction),
            IoFaultKind::SyncLies(_) => Some(Ratio(1_000_000)),
            _ => None,
        };
        let Some((plan_entry, kind, _)) = self.hit(env, files, file, fraction) else {
            files.sync_end(mark);
            return Ok(());
        };
        match kind {
            IoFaultKind::SyncLies(delay) => {
                env.faults.add_effects(plan_entry, 1);
                env.note("sync_lies", env.hosts.identity(self.host), file);
                files.sync_lies(mark, delay.map_or(Time::MAX, |ns| env.now() + ns));
                return Ok(());
            }
            IoFaultKind::SyncErrorClean(_) | IoFaultKind::SyncErrorReverts(_) => {
                let reverts = matches!(kind, IoFaultKind::SyncErrorReverts(_));
                let shows =
                    if reverts { DamageVisibility::Now } else { DamageVisibility::PowerLoss };
                files
                    .sync_failed(mark, Cause { line: plan_entry, shows, counts: DamageKind::Told });
                losses.collect(env, self.host, files);
            }
            _ => _ = self.broken.insert(file, (boot, plan_entry)),
        }
        self.fail(env, plan_entry, "sync_error", file)
    }

    /// Handles a directory fsync that the device has finished.
    pub fn end_dir_fsync(&self, env: &mut Env, files: &mut Files, mark: SyncMark) {
        match self.faults.iter().find(|fault| fault.kind.fakes_dir_fsync()) {
            None => files.sync_end(mark),
            Some(fault) => {
                files.sync_lies(mark, Time::MAX);
                env.faults.add_effects(fault.plan_entry, u64::from(files.believed_names() > 0));
            }
        }
    }

    fn dir_ops_fault(&mut self) -> Option<&mut IoFault> {
        self.faults.iter_mut().find(|fault| matches!(fault.kind, IoFaultKind::NamesLost { .. }))
    }

    /// Returns how many of `n` directory operations survive a power loss, or `None` if no
    /// `NamesLost` fault is active.
    pub fn dir_ops_kept(&mut self, n: u64) -> Option<u64> {
        Some(self.dir_ops_fault()?.rng.below(n.max(1)))
    }

    /// Counts the directory operations that a power loss has undone as effects of the `NamesLost`
    /// fault.
    pub fn count_lost_dir_ops(&mut self, env: &mut Env, count: u64) {
        if let Some(fault) = self.dir_ops_fault() {
            env.faults.add_effects(fault.plan_entry, count);
        }
    }

    /// Returns the duration of a device job that would take `demand_ns` without faults.
    pub fn apply_slowdown(&mut self, env: &mut Env, demand_ns: Time) -> Time {
        let mut worst = (1, None);
        for fault in &mut self.faults {
            let factor = fault.factor_at(env.now());
            if factor > worst.0 {
                worst = (factor, Some(fault.plan_entry));
            }
        }
        env.faults.count_effect(worst.1);
        demand_ns.saturating_mul(worst.0)
    }
}
