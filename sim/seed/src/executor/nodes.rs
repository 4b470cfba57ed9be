//! Creates and kills the madsim nodes that tasks run on.

use std::net::Ipv4Addr;

use madsim::fs::FsSim;
use madsim::net::NetSim;
use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::NodeId;

use crate::shared::RunHandle;

/// Creates a madsim node. All nodes have the same name, because madsim returns it from
/// `gethostname` and the first node exists before its host is known.
pub(super) fn create_madsim_node(runtime: &Runtime) -> NodeHandle {
    runtime.create_node().name("wavetank").build()
}

/// Kills the tasks of a madsim node and leaves the node usable.
pub(super) fn kill_node_tasks(handle: &Handle, node: NodeId) {
    // madsim would drop paused tasks under a lock that their `Drop` may need.
    handle.resume(node);
    // Unlike `kill`, this does not consult madsim's network, which does not know the node.
    handle.restart(node);
}

/// Makes `madsim::net` and `madsim::fs` panic on every node that exists now.
pub(super) fn disable_net_and_fs(runtime: &Runtime, shared: RunHandle) {
    runtime.add_simulator::<FsSim>();
    runtime.add_simulator::<NetSim>();
    // Without these records `connect("n2:7000")` would return a lookup error, which nodes retry
    // forever.
    runtime.block_on(async {
        let net = NetSim::current();
        let world = shared.world();
        for host in world.env.hosts.node_indices() {
            net.add_dns_record(world.env.hosts[host].name(), Ipv4Addr::LOCALHOST.into());
        }
    });
}
