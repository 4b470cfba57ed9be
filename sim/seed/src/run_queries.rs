//! What the code that drives a `Sim` asks about the run on its thread.

use crate::shared::world_if_available;

/// Whether a fault has asked the host `name` of this thread's run to stop.
pub fn is_host_stopping(name: &str) -> bool {
    world_if_available().is_some_and(|world| {
        world.env.hosts.index_of(name).is_some_and(|host| world.env.hosts[host].is_stopping())
    })
}

/// Whether any host of this thread's run has had a socket of `madsim::net`.
pub fn is_madsim_net_used() -> bool {
    world_if_available().is_some_and(|world| world.madsim_usage.is_net_used)
}
