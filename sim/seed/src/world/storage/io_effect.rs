//! The kinds of fault on individual file operations: the engine's [`IoEffect`], and the released
//! [`IoFaultKind`], which converts into it.

use host::unit::Ratio;

use crate::Time;
use crate::model::latent::DamageOnset;

/// What a fault does to file operations. Each `Ratio` is the fraction of operations affected.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum IoEffect {
    /// Reads fail.
    ReadError(Ratio),
    /// Writes fail without writing anything.
    WriteError(Ratio),
    /// Fsyncs fail.
    FsyncError(Ratio, AfterFailedFsync),
    /// Fsyncs report success, but take effect only after this delay, or when the fault ends.
    FsyncLies(Option<Time>),
    /// The next power loss undoes the most recent directory operations.
    DirOpsLost {
        /// Whether directory fsyncs falsely report success, so that they protect nothing.
        fakes_fsync: bool,
    },
    /// Writes do not reach their place on the device.
    StrayWrite {
        /// The fraction of writes.
        share: Ratio,
        /// When reads see the damage.
        onset: DamageOnset,
        /// Whether they land somewhere else, instead of nowhere.
        is_misdirected: bool,
    },
    /// See [`IoFaultKind::Episodes`].
    SlowEpisodes {
        /// The minimum and maximum slowdown factor.
        factor: (u64, u64),
        /// The maximum duration of a slow period.
        slow_ns: Time,
        /// The maximum duration of a normal period.
        normal_ns: Time,
    },
}

/// What becomes of the pages that a failed fsync did not write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterFailedFsync {
    /// They are marked clean, and stay in the cache.
    Clean,
    /// The cache loses them too.
    Reverted,
    /// They stay dirty, and every later fsync of the file fails until the next boot.
    KeepsFailing,
}

impl IoEffect {
    /// Whether this fault can make the host lose durable data without a trace.
    pub(crate) fn loses_data_silently(self) -> bool {
        self.fakes_dir_fsync() || matches!(self, IoEffect::StrayWrite { .. })
    }

    pub(super) fn fakes_dir_fsync(self) -> bool {
        matches!(self, IoEffect::FsyncLies(_) | IoEffect::DirOpsLost { fakes_fsync: true })
    }
}

/// A kind of fault on individual file operations. Each `Ratio` is the fraction of operations
/// affected.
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
    LoseWrite(Ratio, DamageOnset),
    /// Writes go to the wrong location.
    Misdirect(Ratio, DamageOnset),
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

impl From<IoFaultKind> for IoEffect {
    fn from(kind: IoFaultKind) -> IoEffect {
        use AfterFailedFsync::{Clean, KeepsFailing, Reverted};
        match kind {
            IoFaultKind::ReadError(share) => IoEffect::ReadError(share),
            IoFaultKind::WriteError(share) => IoEffect::WriteError(share),
            IoFaultKind::SyncErrorClean(share) => IoEffect::FsyncError(share, Clean),
            IoFaultKind::SyncErrorReverts(share) => IoEffect::FsyncError(share, Reverted),
            IoFaultKind::SyncErrorStays(share) => IoEffect::FsyncError(share, KeepsFailing),
            IoFaultKind::SyncLies(delay) => IoEffect::FsyncLies(delay),
            IoFaultKind::NamesLost { synced } => IoEffect::DirOpsLost { fakes_fsync: synced },
            IoFaultKind::LoseWrite(share, onset) => {
                IoEffect::StrayWrite { share, onset, is_misdirected: false }
            }
            IoFaultKind::Misdirect(share, onset) => {
                IoEffect::StrayWrite { share, onset, is_misdirected: true }
            }
            IoFaultKind::Episodes { factor, slow_ns, well_ns } => {
                IoEffect::SlowEpisodes { factor, slow_ns, normal_ns: well_ns }
            }
        }
    }
}
