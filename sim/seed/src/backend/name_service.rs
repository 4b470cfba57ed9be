//! The names and addresses that a simulated host offers to the kernel of its Linux programs.

use std::net::Ipv4Addr;

use host::simulated::addresses::{DnsFault, NameService, Route, dynamic_address};

use super::SimBackend;

impl NameService for SimBackend {
    fn resolve(&self, name: &str) -> Vec<String> {
        self.with_world(|w| w.names.resolve(&w.env, self.host_index, name)).unwrap_or_default()
    }

    fn address_of(&self, host: &str) -> Ipv4Addr {
        let address = self.with_world(|w| {
            Some(w.names.address_of(&w.env, self.host_index, w.env.hosts.index_of(host)?))
        });
        address.flatten().unwrap_or_else(|| dynamic_address(host, 0))
    }

    fn route(&self, address: Ipv4Addr) -> Route {
        self.with_world_in_any_boot(|w| w.names.route(&w.env, self.host_index, address))
            .unwrap_or(Route::Unreachable)
    }

    fn apply_dns_fault(&self) -> Option<DnsFault> {
        self.with_world(|world| world.names.apply_fault(&mut world.env, self.host_index))?
    }

    fn requires_dns(&self) -> bool {
        self.with_world(|world| world.names.requires_dns(self.host_index)) == Some(true)
    }
}
