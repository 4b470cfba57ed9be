//! What replays have shown about the cause of one failure. It names nothing that differs between
//! seeds or builds, so known failures and plans store it.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::properties::{Facility, FaultProperties, Onset};

/// Faults that can stand in for each other as the trigger of one bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultFamily {
    /// Unsynced data is lost. It implies a restart.
    PowerLoss,
    /// A process loses its memory.
    Restart,
    /// A write or an fsync fails.
    DiskError,
    /// A wall clock is wrong.
    Clock,
    /// Something is late or unreachable for a while.
    Delay,
    /// Any other fault, such as corruption.
    Other,
}

impl FaultFamily {
    /// All families.
    pub const ALL: [FaultFamily; 6] =
        [Self::PowerLoss, Self::Restart, Self::DiskError, Self::Clock, Self::Delay, Self::Other];

    /// The family of a kind of fault.
    pub fn of(properties: FaultProperties) -> FaultFamily {
        match properties.onset {
            _ if properties.acts_on == Some(Facility::WallClock) => Self::Clock,
            Onset::PowerLoss | Onset::TornWrite => Self::PowerLoss,
            Onset::Crash | Onset::Stop => Self::Restart,
            Onset::FailedWrite | Onset::FailedFsync => Self::DiskError,
            Onset::Pause
            | Onset::Partition
            | Onset::ConnectionReset
            | Onset::DiskStall
            | Onset::Ambient => Self::Delay,
            Onset::Other => Self::Other,
        }
    }

    /// Its name in files.
    pub fn name(self) -> &'static str {
        ["power_loss", "restart", "disk_error", "clock", "delay", "other"][self as usize]
    }

    fn phrase(self) -> &'static str {
        ["a power loss", "a restart", "a disk error", "a clock fault", "a delay", "another fault"]
            [self as usize]
    }
}

/// The cause of a failure. A family that is in neither set is not needed: a replay failed without it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct FailureCause {
    /// The families that decide the failure in several continuations of the run.
    pub needs: BTreeSet<FaultFamily>,
    /// Those without which it did not recur, perhaps only because the run then went differently.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub may_need: BTreeSet<FaultFamily>,
    /// The operation that a power loss must drop, such as `write wal/#.log`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped: Option<String>,
    /// The stem of the site that the fault must closely follow, such as `truncate log`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The clients' operation that was lost, such as `delete`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<String>,
    /// The program's innermost own function when a signal killed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crashed_in: Option<String>,
}

impl FailureCause {
    /// Whether the run has also failed without any fault.
    pub fn needs_no_fault(&self) -> bool {
        self.needs.is_empty() && self.may_need.is_empty()
    }
}

/// Such as ``needs a power loss that drops `write log` ``.
impl fmt::Display for FailureCause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |families: &BTreeSet<FaultFamily>| {
            let is_implied = |it: &&FaultFamily| {
                **it == FaultFamily::Restart && families.contains(&FaultFamily::PowerLoss)
            };
            let phrases = families.iter().filter(|it| !is_implied(it)).map(|it| it.phrase());
            phrases.collect::<Vec<_>>().join(" and ")
        };
        match (self.needs.is_empty(), self.may_need.is_empty()) {
            (true, true) => write!(formatter, "needs no fault")?,
            (true, false) => write!(formatter, "may need {}", list(&self.may_need))?,
            (false, _) => write!(formatter, "needs {}", list(&self.needs))?,
        }
        if let Some(site) = &self.site {
            write!(formatter, ", right after `{site}`")?;
        }
        if let Some(dropped) = &self.dropped {
            write!(formatter, "; the disk loses `{dropped}`")?;
        }
        if let Some(function) = &self.crashed_in {
            write!(formatter, "; the program crashes in `{function}`")?;
        }
        self.lost.iter().try_for_each(|lost| write!(formatter, "; a client's `{lost}` is lost"))
    }
}
