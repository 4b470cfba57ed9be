//! Fault actions on clients. A fault can request a change in a client's behaviour (a retry hint).
//! Faults are independent of workloads, so the workload decides whether and how to follow it
//! (`workload::Client::read_retry_overrides`). Each request is recorded under its plan entry and
//! withdrawn under the same entry.

use host::unit::Ratio;

use super::control::FaultControl;
use crate::world::RetryOverride;

impl FaultControl<'_> {
    /// Samples client hosts, each independently with the given probability.
    pub fn sample_clients(&mut self, probability: Ratio) -> Vec<usize> {
        let clients = self.world.env.hosts.client_indices();
        clients.filter(|_| self.action_rng.chance(probability.0)).collect()
    }

    /// Requests the behaviour `retry_override` from the client on `host`, from now on.
    pub fn set_retry_override(&mut self, host: usize, retry_override: RetryOverride) {
        self.world.env.faults.add_retry_hint(host, self.plan_entry_index, retry_override);
    }

    /// Withdraws this fault's `set_retry_override` requests from all clients.
    pub fn clear_retry_overrides(&mut self) {
        for host in self.world.env.hosts.client_indices() {
            self.world.env.faults.remove_retry_hint(host, self.plan_entry_index);
        }
    }
}
