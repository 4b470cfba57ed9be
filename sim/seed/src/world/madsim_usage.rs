//! Whether node code uses `madsim::net` and `madsim::fs`, and which faults miss it there. Both bypass
//! the modelled links and disks. The executor applies the faults that madsim can express.

use std::collections::BTreeSet;

use madsim::task::NodeId;

use crate::Time;

/// A part of madsim that replaces a modelled resource.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MadsimApi {
    Net,
    Fs,
}

impl MadsimApi {
    pub fn path(self) -> &'static str {
        match self {
            MadsimApi::Net => "madsim::net",
            MadsimApi::Fs => "madsim::fs",
        }
    }
}

/// madsim has no hook that shows a use of its files, and in direct mode all hosts would share them.
/// So the first use panics, and the seed starts again, this time knowing when that use comes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MadsimFsState {
    /// `madsim::fs` panics.
    #[default]
    Disabled,
    /// It has panicked, so this attempt is discarded.
    Requested { first_use_at: Time },
    /// This is the second attempt. It equals the first until `first_use_at`.
    Enabled { first_use_at: Time },
}

#[derive(Default)]
pub(crate) struct MadsimUsage {
    /// The madsim node of each host. Empty in direct mode.
    pub host_nodes: Vec<NodeId>,
    pub is_net_used: bool,
    pub fs: MadsimFsState,
    /// The hosts whose `madsim::fs` files the executor has yet to delete.
    pub pending_wipes: Vec<usize>,
    /// The plan entries with an action that the API cannot express, whether or not the run uses it.
    unmapped_faults: BTreeSet<(usize, MadsimApi)>,
}

impl MadsimUsage {
    /// Whether node code has used `api` before `now`.
    pub fn is_used(&self, api: MadsimApi, now: Time) -> bool {
        match api {
            MadsimApi::Net => self.is_net_used,
            MadsimApi::Fs => self.fs_enabled_at().is_some_and(|at| at < now),
        }
    }

    /// The time of the first use of `madsim::fs`, if it works in this attempt.
    pub fn fs_enabled_at(&self) -> Option<Time> {
        match self.fs {
            MadsimFsState::Enabled { first_use_at } => Some(first_use_at),
            _ => None,
        }
    }

    pub fn record_unmapped_fault(&mut self, plan_entry: usize, api: MadsimApi) {
        self.unmapped_faults.insert((plan_entry, api));
    }

    /// The plan entries that could not reach an API that is in use, each with that API.
    pub fn missed_faults(&self, now: Time) -> impl Iterator<Item = (usize, MadsimApi)> {
        self.unmapped_faults.iter().copied().filter(move |(_, api)| self.is_used(*api, now))
    }
}
