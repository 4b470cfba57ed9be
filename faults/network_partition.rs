//! Partitions the selected hosts (`on`) from all other nodes. They still reach each other. Messages
//! are dropped without a reset, and senders retransmit with growing delay. With `direction = "out"`
//! or `"in"` the partition is one-way, which is harder to handle: a leader can receive but not
//! send, or a follower campaigns because it receives nothing.
//!
//! `between` lists the sides explicitly. Hosts that it does not name reach every host.
//!
//! Clients reach both sides, as when a switch between racks fails, so a stale leader has requests
//! that it might wrongly serve. Partitions may overlap, and each fault removes only its own.
//!
//! See `link_lossy` and `link_slow` for degraded links, and `network_bridge` for two halves that
//! share a host. The topologies follow Jepsen's partitioner and madsim's `clog`.

use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};
use seed::plan::HostGroups;

use crate::{Direction, FaultTargets, LinkPeers, LinkSides, link_partition_fault};

host::settings! {
    /// The parameters of `network_partition`.
    pub struct NetworkPartitionParams {
        /// The dropped messages: all between the two sides, those sent by the selected hosts, or
        /// those sent to them.
        direction: Direction = "both";
        /// Instead of `on`: one link, `["n1", "n3"]`, or all links between groups, `[["n1", "n2"],
        /// ["n3"]]`. Other links are unaffected. `leader` and `follower` may replace a name, and
        /// `direction = "out"` means left to right.
        between: HostGroups = "";
    }
}

pub const FAULT_DESCRIPTION: &str = "\
    Partitions the selected hosts from all other nodes for `lasts`. `direction` makes the \
    partition one-way.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Partition);

pub fn make_fault(p: NetworkPartitionParams) -> impl Fault {
    link_partition_fault(p)
}

impl NetworkPartitionParams {
    fn sides(&self) -> LinkSides {
        LinkSides {
            direction: self.direction,
            others: LinkPeers::Nodes,
            host_groups: self.between.clone(),
        }
    }
}

impl FaultTargets for NetworkPartitionParams {
    type Target = (usize, usize);

    fn resolve(&self, control: &FaultControl<'_>, hosts: &[usize]) -> Vec<(usize, usize)> {
        self.sides().resolve(control, hosts)
    }

    fn describe(&self, control: &FaultControl<'_>, hosts: &[usize]) -> String {
        self.sides().describe_with_arrows(control, hosts, ["|", "-/->", "<-/-"])
    }
}
