//! Creates and kills the madsim nodes that tasks run on.

use std::hash::RandomState;

use madsim::fs::FsSim;
use madsim::plugin::{Simulator, simulator};
use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::NodeId;

use super::madsim_net::MadsimNet;
use crate::shared::RunHandle;

/// The number of hash keys that [`finish_node_creation`] consumes. Changing it would change the
/// iteration order of every later `HashMap`, and with it stored results.
const NODE_CREATION_HASH_KEYS: usize = 12;
/// The number of hash keys that a new `FsSim` consumes.
const FS_SIM_HASH_KEYS: usize = 2;

/// Creates a madsim node. All nodes have the same name, because madsim returns it from
/// `gethostname` and the first node exists before its host is known.
pub(super) fn create_madsim_node(runtime: &Runtime) -> NodeHandle {
    crate::created_nodes::exclude(|| runtime.create_node().name("wavetank").build())
}

/// Kills the tasks of a madsim node and closes its sockets. It stays usable, and keeps its files.
pub(super) fn kill_node_process(handle: &Handle, net: &MadsimNet, node: NodeId) {
    // madsim would drop paused tasks under a lock that their `Drop` may need.
    handle.resume(node);
    // Unlike `kill`, this does not consult madsim's file system, which may not know the node.
    handle.restart(node);
    // The sockets of a killed task do not release their ports.
    net.close_sockets(node);
}

/// Gives a madsim node an empty file system.
pub(super) fn wipe_node_files(node: NodeId) {
    simulator::<FsSim>().create_node(node);
}

/// Makes `madsim::fs` panic on every node that exists now, unless this attempt has it enabled. Then
/// calls `configure` inside the runtime. Either way, the schedule and the hash keys are the same.
pub(super) fn finish_node_creation<T>(
    runtime: &Runtime,
    shared: RunHandle,
    configure: impl FnOnce() -> T,
) -> T {
    let mut hash_keys = NODE_CREATION_HASH_KEYS;
    if shared.world().madsim_usage.fs_enabled_at().is_none() {
        // The new instance knows none of the nodes.
        runtime.add_simulator::<FsSim>();
        hash_keys -= FS_SIM_HASH_KEYS;
    }
    (0..hash_keys).for_each(|_| _ = RandomState::new());
    runtime.block_on(async { configure() })
}
