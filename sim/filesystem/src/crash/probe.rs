//! Lets the caller of a simulated run observe the file systems of its hosts, and decide the
//! outcome of their power losses. Attach it with `Hooks::attach`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::reads::Reads;
use crate::device::SharedFileSystem;
use crate::loss::Loss;
use crate::operation::OperationId;
use crate::ordering::PersistenceModel;
use crate::recording::Recording;
use crate::tree::Tree;

/// A power loss on a host, and what preceded it since the one before.
#[derive(Clone, Debug)]
pub struct RecordedPowerLoss {
    /// The host's name.
    pub host: String,
    /// The virtual time, in nanoseconds.
    pub at_ns: u64,
    /// The host's crash model.
    pub model: PersistenceModel,
    /// The history of the file system.
    pub recording: Recording,
    /// What was lost.
    pub loss: Loss,
}

/// What to observe and to change in a run. The default changes nothing.
#[derive(Default)]
pub struct Probe {
    /// Whether the file systems are recorded.
    pub records: bool,
    /// Whether the reads of programs are collected. The run must have only one disk in use.
    pub collects_reads: bool,
    /// The number of a power loss in the run, from 0, and what it drops. Later ones drop nothing.
    pub forced_loss: Option<(usize, Loss)>,
    /// The operations whose callers are looked up, by host.
    pub wanted_callers: BTreeMap<String, BTreeSet<OperationId>>,
    /// What has been observed.
    pub observations: Mutex<Observations>,
}

/// The results of a [`Probe`].
#[derive(Default)]
pub struct Observations {
    /// The number of power losses so far.
    pub power_loss_count: usize,
    /// The power losses in order, if the probe records.
    pub power_losses: Vec<RecordedPowerLoss>,
    /// The callers that were found, by host and operation.
    pub callers: BTreeMap<(String, OperationId), String>,
    /// What programs have read, if the probe collects that.
    pub reads: Reads,
    /// The files of each host when the run took its snapshot.
    pub host_files: BTreeMap<String, HostFiles>,
}

/// The files of a host at one instant.
pub struct HostFiles {
    /// What programs see. It has the last stores to mappings once the run has ended.
    pub cached: SharedFileSystem,
    /// What any power loss would leave.
    pub durable: Tree,
}

impl Probe {
    /// What has been observed so far.
    pub fn observed(&self) -> MutexGuard<'_, Observations> {
        self.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a power loss, and returns what it must drop if that is forced.
    pub fn next_forced_loss(&self) -> Option<Loss> {
        let mut observed = self.observed();
        let number = observed.power_loss_count;
        observed.power_loss_count += 1;
        let (forced, loss) = self.forced_loss.as_ref().filter(|(forced, _)| *forced <= number)?;
        Some(if *forced == number { loss.clone() } else { Loss::default() })
    }
}
