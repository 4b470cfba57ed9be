//! What faults may do to clients: urge them to behave otherwise than they would. A fault knows no load;
//! whether and how an urge is followed is the load's business (`workload::Client::urge`).
//! Urges are put under the plan's line and taken back under it.

use host::unit::Ratio;

use super::control::Control;
use crate::world::Urge;

impl Control<'_> {
    /// A share of the clients' hosts, each by its own draw.
    pub fn some_clients(&mut self, share: Ratio) -> Vec<usize> {
        let clients = self.world.env.hosts.clients();
        clients.filter(|_| self.own.chance(share.0)).collect()
    }

    /// The client on this host is urged to that from now on.
    pub fn urge(&mut self, host: usize, urge: Urge) {
        self.world.env.faults.urge(host, self.line, urge);
    }

    /// No client is urged by this line any more.
    pub fn calm(&mut self) {
        for host in self.world.env.hosts.clients() {
            self.world.env.faults.end_urge(host, self.line);
        }
    }
}
