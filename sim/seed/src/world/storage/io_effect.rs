//! The kinds of fault on individual file operations.

use hardware::latent::DamageOnset;
use host::unit::Ratio;

use crate::Time;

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
    /// The device alternates between slow and normal periods. Each period lasts between a tenth of
    /// its maximum duration and the maximum.
    SlowEpisodes {
        /// The minimum and maximum slowdown factor.
        factor: (u64, u64),
        /// The maximum duration of a slow period.
        slow_ns: Time,
        /// The maximum duration of a normal period.
        normal_ns: Time,
    },
}

host::settings! {
    /// What becomes of the pages that a failed fsync did not write: they are marked clean and stay in the
    /// cache, the cache loses them too, or they stay dirty and every fsync fails until the next boot.
    pub enum AfterFailedFsync { Clean = "clean", Reverted = "reverts", KeepsFailing = "stays" }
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
