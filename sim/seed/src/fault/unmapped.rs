//! Accounts for the fault actions that cannot reach `madsim::net`, `madsim::fs` or `madsim::time`.

use super::control::FaultControl;
use crate::world::MadsimApi;

impl FaultControl<'_> {
    /// Records that this action leaves the traffic or the files of `api` untouched.
    pub(super) fn cannot_reach(&mut self, api: MadsimApi) {
        self.world.madsim_usage.record_unmapped_fault(self.plan_entry_index, api);
    }

    /// Records that this action changes a clock, which code that uses madsim's timers does not read.
    pub(super) fn may_miss_clock(&mut self, host: usize) {
        self.world.madsim_usage.record_clock_fault(self.plan_entry_index, host);
    }

    /// Whether all files of the host are in `madsim::fs`. A fault that damages files during a
    /// reboot must then do nothing, or the reboot alone would count as that damage.
    pub(super) fn has_only_madsim_files(&self, host: usize) -> bool {
        self.world.uses(MadsimApi::Fs) && self.world.storage.disk(host).files().used_bytes() == 0
    }
}
