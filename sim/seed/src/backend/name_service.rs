//! The names and addresses that a simulated host offers to the kernel of its Linux programs.

use host::internal::services::{DnsFault, NameService};

use super::SimBackend;

impl NameService for SimBackend {
    fn resolve(&self, name: &str) -> Vec<String> {
        self.with_world(|world| world.names.resolve(&world.env, name)).unwrap_or_default()
    }

    fn address_change_count(&self, host: &str) -> u32 {
        self.with_world(|w| Some(w.names.address_change_count(w.env.hosts.index_of(host)?)))
            .flatten()
            .unwrap_or_default()
    }

    fn apply_dns_fault(&self) -> Option<DnsFault> {
        self.with_world(|world| world.names.apply_fault(&mut world.env, self.host_index))?
    }

    fn has_name_faults(&self) -> bool {
        self.with_world(|world| world.names.has_faults) == Some(true)
    }
}
