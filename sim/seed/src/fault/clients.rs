//! Fault actions on clients. A fault can request a change in a client's behaviour (an urge). Faults
//! are independent of workloads, so the workload decides whether and how to follow it
//! (`workload::Client::urge`). Each request is recorded under its plan entry and withdrawn under
//! the same entry.

use host::unit::Ratio;

use super::control::Control;
use crate::world::RetryHint;

impl Control<'_> {
    /// Samples client hosts, each independently with the given probability.
    pub fn some_clients(&mut self, probability: Ratio) -> Vec<usize> {
        let clients = self.world.env.hosts.clients();
        clients.filter(|_| self.action_rng.chance(probability.0)).collect()
    }

    /// Requests the behaviour `urge` from the client on `host`, from now on.
    pub fn urge(&mut self, host: usize, urge: RetryHint) {
        self.world.env.faults.begin_retry_hint(host, self.plan_entry, urge);
    }

    /// Withdraws this fault's `urge` requests from all clients.
    pub fn calm(&mut self) {
        for host in self.world.env.hosts.clients() {
            self.world.env.faults.end_retry_hint(host, self.plan_entry);
        }
    }
}
