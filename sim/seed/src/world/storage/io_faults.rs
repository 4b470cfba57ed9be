//! Faults on single file operations: errors, fsyncs that lie, lost and misdirected writes, and slow episodes.
//!
//! Each fault has its own random stream, keyed by its line in the scenario, the host, and the operation's
//! millisecond and ordinal in it. So one fault shifts no sample of another, and one more operation none of the
//! next millisecond. An operation asks the faults on its file in the order in which they began, and the first
//! that hits decides. An injected error excuses a node that exits within a second.
//!
//! Not modelled: errors of open, list, rename and the fsync of a directory; the time that a device spends on retries.

use std::collections::BTreeMap;
use std::io::{Error, Result};

use host::unit::Ratio;
use host::{Chunks, Rng};

use super::losses::Losses;
use crate::Time;
use crate::draw::mix;
use crate::model::files::{FileNo, Files, SyncMark};
use crate::model::latent::{Cause, Counts, Shows};
use crate::world::env::Env;

/// The unit of corruption and of misdirected writes, in bytes.
pub(super) const SECTOR: u64 = 512;

/// What befalls single operations; shares are of operations.
///
/// This enum is released and exhaustive, so another kind of fault needs a method of its own on `Control`.
#[derive(Clone, Copy, Debug)]
pub enum Trouble {
    /// Reads fail.
    ReadError(Ratio),
    /// Writes fail and leave nothing.
    WriteError(Ratio),
    /// Syncs fail. The pages count as clean; the device does not have them.
    SyncErrorClean(Ratio),
    /// Syncs fail, and the contents are as before the writes.
    SyncErrorReverts(Ratio),
    /// Syncs fail, and every later one of that file until the next boot.
    SyncErrorStays(Ratio),
    /// Syncs say Ok and come true after so long (ns), or at the end.
    SyncLies(Option<Time>),
    /// The next power loss undoes the latest operations on names; `synced` ones as well.
    NamesLost {
        /// Syncs of the folder lie meanwhile.
        synced: bool,
    },
    /// The device never sees a write.
    LoseWrite(Ratio, Shows),
    /// A write lands at another place.
    Misdirect(Ratio, Shows),
    /// The device is slow by episodes: how many times at least and at most, how long an episode and how
    /// long a good time take at most (ns; a tenth of it at least).
    Episodes {
        /// Times slower.
        factor: (u64, u64),
        /// An episode.
        slow_ns: Time,
        /// Between two.
        well_ns: Time,
    },
}

impl Trouble {
    /// Whether the host may lose durable bytes over it without a trace.
    pub(crate) fn forgets(self) -> bool {
        use Trouble::{LoseWrite, Misdirect, NamesLost, SyncLies};
        matches!(self, SyncLies(_) | NamesLost { synced: true } | LoseWrite(..) | Misdirect(..))
    }

    fn lies_about_directory(self) -> bool {
        matches!(self, Trouble::SyncLies(_) | Trouble::NamesLost { synced: true })
    }
}

/// What one line of the plan does to operations on paths that begin with `prefix`.
struct IoFault {
    line: usize,
    /// The key of its samples for single operations.
    key: u64,
    /// For what is sampled in sequence: episodes, and directory operations at power losses.
    rng: Rng,
    prefix: String,
    kind: Trouble,
    /// For `Episodes`: when the current period ends, and its slowdown factor.
    period: (Time, u64),
}

impl IoFault {
    /// The slowdown factor of a job that begins now. It depends only on the time, not on the load.
    fn factor_at(&mut self, now: Time) -> u64 {
        let Trouble::Episodes { factor, slow_ns, well_ns } = self.kind else { return 1 };
        while self.period.0 <= now {
            let slow = self.period.1 == 1;
            let times = if slow { self.rng.between(factor.0, factor.1) } else { 1 };
            let most = if slow { slow_ns } else { well_ns };
            self.period = (self.period.0 + self.rng.between(most / 10, most).max(1), times);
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
    /// The millisecond and the ordinal of the last operation that a fault was asked about.
    last_operation: (Time, u64),
    /// Files whose every fsync fails, with the boot for which that holds and the line that caused it.
    broken: BTreeMap<FileNo, (u32, usize)>,
}

impl IoFaults {
    pub fn new(host: usize) -> IoFaults {
        IoFaults { host, ..IoFaults::default() }
    }

    pub fn begin(&mut self, env: &Env, line: usize, key: u64, prefix: &str, kind: Trouble) {
        let rng = env.draws.stream("astray", key, env.hosts.identity(self.host));
        // A normal period ends now, so `Episodes` begins with a slow one.
        let period = (env.now(), 1);
        self.faults.push(IoFault { line, key, rng, prefix: prefix.to_string(), kind, period });
    }

    /// Ends a line's fault. What its fsyncs lied about becomes durable, unless another fault still lies.
    pub fn end(&mut self, files: &mut Files, line: usize) {
        let Some(index) = self.faults.iter().position(|fault| fault.line == line) else { return };
        self.faults.remove(index);
        if !self.faults.iter().any(|fault| matches!(fault.kind, Trouble::SyncLies(_))) {
            files.settle(Time::MAX);
        }
        if !self.faults.iter().any(|fault| fault.kind.lies_about_directory()) {
            files.settle_dir();
        }
    }

    /// The first fault that hits this operation: its line, its kind, and its random stream. `share` gives the
    /// probability for the kinds that apply.
    #[inline]
    fn hit(
        &mut self,
        env: &Env,
        files: &Files,
        file: FileNo,
        share: impl Fn(Trouble) -> Option<Ratio>,
    ) -> Option<(usize, Trouble, Rng)> {
        if self.faults.is_empty() && self.broken.is_empty() {
            return None;
        }
        let identity = env.hosts.identity(self.host);
        let ms = env.now() / 1_000_000;
        let ordinal = if self.last_operation.0 == ms { self.last_operation.1 + 1 } else { 0 };
        self.last_operation = (ms, ordinal);
        let path = files.name(file).unwrap_or("");
        self.faults.iter().filter(|fault| path.starts_with(&fault.prefix)).find_map(|fault| {
            let share = share(fault.kind)?;
            let mut rng =
                env.draws.stream("astray_io", mix(fault.key, identity), ms << 24 | ordinal);
            rng.chance(share.0).then_some((fault.line, fault.kind, rng))
        })
    }

    /// Counts an injected error, adds it to the digest as `what`, and returns it.
    fn fail(&self, env: &mut Env, line: usize, what: &str, file: FileNo) -> Result<()> {
        let now = env.now();
        env.faults.add_effects(line, 1);
        env.hosts[self.host].note_error(now);
        env.note(what, env.hosts.identity(self.host), file);
        Err(io_error())
    }

    pub fn check_read(&mut self, env: &mut Env, files: &Files, file: FileNo) -> Result<()> {
        let share = |kind| if let Trouble::ReadError(share) = kind { Some(share) } else { None };
        match self.hit(env, files, file, share) {
            Some((line, ..)) => self.fail(env, line, "read_error", file),
            None => Ok(()),
        }
    }

    pub fn check_write(&mut self, env: &mut Env, files: &Files, file: FileNo) -> Result<()> {
        let share = |kind| if let Trouble::WriteError(share) = kind { Some(share) } else { None };
        match self.hit(env, files, file, share) {
            Some((line, ..)) => self.fail(env, line, "write_error", file),
            None => Ok(()),
        }
    }

    /// May lose or misdirect the `changes` extents that were just written to the file.
    pub fn divert_write(&mut self, env: &mut Env, files: &mut Files, file: FileNo, changes: usize) {
        if changes == 0 {
            return;
        }
        let share = |kind| match kind {
            Trouble::LoseWrite(share, _) | Trouble::Misdirect(share, _) => Some(share),
            _ => None,
        };
        let Some((line, kind, mut rng)) = self.hit(env, files, file, share) else { return };
        let (Trouble::LoseWrite(_, shows) | Trouble::Misdirect(_, shows)) = kind else { return };
        let cause = Cause { line, shows, counts: Counts::Forgot };
        env.note("astray", env.hosts.identity(self.host), file);
        let written = files.last_write(file).map(|(at, len)| files.read_at(file, at, len));
        files.lose_last(file, changes, cause);
        if let (Trouble::Misdirect(..), Some(data)) = (kind, written) {
            self.misdirect(files, &data, cause, &mut rng);
        }
    }

    /// Writes the data at a random sector of the files that the fault applies to.
    fn misdirect(&self, files: &mut Files, data: &Chunks, cause: Cause, rng: &mut Rng) {
        let Some(fault) = self.faults.iter().find(|fault| fault.line == cause.line) else { return };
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

    /// The device has finished an fsync: decides whether it succeeds, and what is durable.
    pub fn end_fsync(
        &mut self,
        env: &mut Env,
        files: &mut Files,
        losses: &mut Losses,
        file: FileNo,
        mark: SyncMark,
    ) -> Result<()> {
        let boot = env.hosts[self.host].boot();
        if let Some(&(since, line)) = self.broken.get(&file)
            && since == boot
        {
            return self.fail(env, line, "sync_error", file);
        }
        let share = |kind| match kind {
            Trouble::SyncErrorClean(share)
            | Trouble::SyncErrorReverts(share)
            | Trouble::SyncErrorStays(share) => Some(share),
            Trouble::SyncLies(_) => Some(Ratio(1_000_000)),
            _ => None,
        };
        let Some((line, kind, _)) = self.hit(env, files, file, share) else {
            files.sync_end(mark);
            return Ok(());
        };
        match kind {
            Trouble::SyncLies(delay) => {
                env.faults.add_effects(line, 1);
                env.note("sync_lies", env.hosts.identity(self.host), file);
                files.sync_lies(mark, delay.map_or(Time::MAX, |ns| env.now() + ns));
                return Ok(());
            }
            Trouble::SyncErrorClean(_) | Trouble::SyncErrorReverts(_) => {
                let reverts = matches!(kind, Trouble::SyncErrorReverts(_));
                let shows = if reverts { Shows::Now } else { Shows::PowerLoss };
                files.sync_failed(mark, Cause { line, shows, counts: Counts::Told });
                losses.collect(env, self.host, files);
            }
            _ => _ = self.broken.insert(file, (boot, line)),
        }
        self.fail(env, line, "sync_error", file)
    }

    /// The device has finished an fsync of the directory.
    pub fn end_dir_fsync(&self, env: &mut Env, files: &mut Files, mark: SyncMark) {
        match self.faults.iter().find(|fault| fault.kind.lies_about_directory()) {
            None => files.sync_end(mark),
            Some(fault) => {
                files.sync_lies(mark, Time::MAX);
                env.faults.add_effects(fault.line, u64::from(files.believed_names() > 0));
            }
        }
    }

    fn names_lost(&mut self) -> Option<&mut IoFault> {
        self.faults.iter_mut().find(|fault| matches!(fault.kind, Trouble::NamesLost { .. }))
    }

    /// How many of `n` directory operations survive a power loss, if a fault makes it lose some.
    pub fn dir_ops_kept(&mut self, n: u64) -> Option<u64> {
        Some(self.names_lost()?.rng.below(n.max(1)))
    }

    /// Counts the directory operations that a power loss has undone as effects of that fault.
    pub fn count_lost_dir_ops(&mut self, env: &mut Env, count: u64) {
        if let Some(fault) = self.names_lost() {
            env.faults.add_effects(fault.line, count);
        }
    }

    /// How long a device job takes that would take `demand_ns` without faults.
    pub fn prolong(&mut self, env: &mut Env, demand_ns: Time) -> Time {
        let mut worst = (1, None);
        for fault in &mut self.faults {
            let factor = fault.factor_at(env.now());
            if factor > worst.0 {
                worst = (factor, Some(fault.line));
            }
        }
        env.faults.count_effect(worst.1);
        demand_ns.saturating_mul(worst.0)
    }
}
