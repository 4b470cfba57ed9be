//! Gives the hosts their addresses in madsim's network, and mirrors partitions to it.
//!
//! Loss and delay are not mirrored. madsim has one setting of each for the whole network, loopback
//! included, whereas a fault affects only the links between two sides.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use madsim::net::NetSim;
use madsim::task::NodeId;

use crate::world::World;

/// The executor's only reference to madsim's network. It is not `Clone`, because
/// [`Self::has_sockets`] counts references.
pub(super) struct MadsimNet(Arc<NetSim>);

impl MadsimNet {
    /// Sets the latency and the host names in the network of the current runtime.
    pub fn configure(world: &World) -> MadsimNet {
        let net = NetSim::current();
        for (host, name) in world.env.hosts.names().enumerate() {
            net.add_dns_record(name, ip_of_host(world, host));
        }
        // madsim samples uniformly, so including the profile's tail would make it the typical case.
        let latency = &world.env.profile.hardware.link_latency;
        let p10 = Duration::from_nanos(latency.sample_ns(u64::MAX / 10));
        let p90 = Duration::from_nanos(latency.sample_ns(u64::MAX / 10 * 9));
        net.update_config(|config| config.send_latency = p10..p90 + Duration::from_nanos(1));
        MadsimNet(net)
    }

    /// Whether node code has a socket or is opening one. `bind` and `connect` take a reference to
    /// the network and then sleep, so this is true before they need their node's address.
    #[inline(always)]
    pub(crate) fn has_sockets(&self) -> bool {
        // The runtime has the other one.
        Arc::strong_count(&self.0) > 2
    }

    pub(crate) fn assign_addresses(&self, world: &World) {
        for (host, node) in world.madsim_usage.host_nodes.iter().enumerate() {
            self.0.set_ip(*node, ip_of_host(world, host));
        }
    }

    pub(crate) fn close_sockets(&self, node: NodeId) {
        self.0.reset_node(node);
    }

    pub fn message_count(&self) -> u64 {
        self.0.stat().msg_count
    }
}

/// The address that programs see too: `n3` is 10.0.0.3, and `c3` is 10.1.0.3.
fn ip_of_host(world: &World, host: usize) -> IpAddr {
    let (subnet, index) = match host.checked_sub(world.env.hosts.client_indices().start) {
        None => (Ipv4Addr::new(10, 0, 0, 0), host),
        Some(client) => (Ipv4Addr::new(10, 1, 0, 0), client),
    };
    Ipv4Addr::from_bits(subnet.to_bits() + index as u32 + 1).into()
}

/// Clogs the links of madsim's network that are cut in the world.
#[derive(Default)]
pub(super) struct PartitionMirror {
    /// The clogged links that count as effects as soon as the network is in use.
    uncounted_links: BTreeSet<(usize, usize)>,
}

impl PartitionMirror {
    pub fn sync(&mut self, net: &MadsimNet, world: &mut World) {
        while let Some(link @ (from, to)) = world.network.pop_repartitioned_link() {
            let nodes = &world.madsim_usage.host_nodes;
            if world.network.link_model(link).is_cut() {
                net.0.clog_link(nodes[from], nodes[to]);
                self.uncounted_links.insert(link);
            } else {
                net.0.unclog_link(nodes[from], nodes[to]);
                self.uncounted_links.remove(&link);
            }
        }
        world.madsim_usage.is_net_used |= net.has_sockets();
        // madsim does not count the messages that it blocks, so each link is one effect.
        while world.madsim_usage.is_net_used
            && let Some(link) = self.uncounted_links.pop_first()
        {
            world.network.count_partition_effect(&mut world.env, link);
        }
    }
}
