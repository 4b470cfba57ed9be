//! Fault actions on the lookups and addresses of hosts that run programs.

use host::simulated::addresses::DnsFault;

use super::control::FaultControl;

impl FaultControl<'_> {
    /// Applies `fault` to every DNS query of the host.
    pub fn begin_dns_fault(&mut self, host: usize, fault: DnsFault) {
        self.world.names.begin_fault(host, self.plan_entry_index, fault);
    }

    /// Undoes this fault's `begin_dns_fault`.
    pub fn end_dns_fault(&mut self, host: usize) {
        self.world.names.end_fault(host, self.plan_entry_index);
    }

    /// Like [`Self::crash`], and gives the host another address for good.
    pub fn crash_and_change_address(&mut self, host: usize) {
        self.crash(host);
        self.world.names.change_address(&self.world.env, host);
    }
}
