//! Whether node code uses `madsim::net` and `madsim::fs`, and which faults miss it there. Both bypass
//! the modelled links and disks, as `madsim::time` does the hosts' clocks. The executor applies the faults that madsim can express.

use std::collections::BTreeSet;

use madsim::task::NodeId;

use crate::Time;

/// A part of madsim that replaces a modelled resource.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MadsimApi {
    Net,
    Fs,
    Time,
}

impl MadsimApi {
    pub fn path(self) -> &'static str {
        match self {
            MadsimApi::Net => "madsim::net",
            MadsimApi::Fs => "madsim::fs",
            MadsimApi::Time => "madsim::time",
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

/// How the clocks of the standard library behave on one host. See `crate::std_clocks`.
#[derive(Clone, Copy, Default)]
pub(crate) struct ClockUsage {
    pub follows_madsim: bool,
    /// The most that a reading has been ahead of the true time.
    pub lead_ns: u64,
}

#[derive(Default)]
pub(crate) struct MadsimUsage {
    /// Whether the test may call `Handle::create_node`. The hosts then have no addresses.
    pub allows_created_nodes: bool,
    /// By host, as far as one has read a clock.
    clocks: Vec<ClockUsage>,
    /// The plan entries that have changed a clock, each with the host.
    clock_faults: BTreeSet<(usize, usize)>,
    /// The plan entries of the faults of scripts.
    pub scripted_faults: BTreeSet<usize>,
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
            MadsimApi::Time => self.clocks.iter().any(|clock| clock.follows_madsim),
        }
    }

    /// The time of the first use of `madsim::fs`, if it works in this attempt.
    pub(crate) fn fs_enabled_at(&self) -> Option<Time> {
        match self.fs {
            MadsimFsState::Enabled { first_use_at } => Some(first_use_at),
            _ => None,
        }
    }

    pub(crate) fn record_unmapped_fault(&mut self, plan_entry: usize, api: MadsimApi) {
        self.unmapped_faults.insert((plan_entry, api));
    }

    /// The plan entries that could not reach an API that is in use, each with that API.
    pub(crate) fn missed_faults(&self, now: Time) -> impl Iterator<Item = (usize, MadsimApi)> {
        let unmapped = self.unmapped_faults.iter().copied();
        let missed_clocks = self.missed_clock_faults().map(|entry| (entry, MadsimApi::Time));
        missed_clocks.chain(unmapped.filter(move |(_, api)| self.is_used(*api, now)))
    }

    pub(crate) fn clock_mut(&mut self, host: usize) -> &mut ClockUsage {
        if self.clocks.len() <= host {
            self.clocks.resize(host + 1, ClockUsage::default());
        }
        &mut self.clocks[host]
    }

    pub fn follows_madsim(&self, host: usize) -> bool {
        self.clocks.get(host).is_some_and(|clock| clock.follows_madsim)
    }

    pub(crate) fn record_clock_fault(&mut self, plan_entry: usize, host: usize) {
        self.clock_faults.insert((plan_entry, host));
    }

    fn missed_clock_faults(&self) -> impl Iterator<Item = usize> {
        let missed = self.clock_faults.iter().filter(|(_, host)| self.follows_madsim(*host));
        missed.map(|(plan_entry, _)| *plan_entry)
    }

    pub(crate) fn has_missed_scripted_fault(&self) -> bool {
        self.missed_clock_faults().any(|plan_entry| self.scripted_faults.contains(&plan_entry))
    }
}
