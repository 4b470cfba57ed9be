//! Splits the nodes into two halves that are connected only through the selected hosts (`on`), the
//! bridge. The bridge reaches every node, and the others reach only their own half and the bridge.
//! To a protocol that does not forward messages, this partial partition looks like two overlapping
//! clusters. With five nodes and one bridge, each half forms a majority with the bridge, and both
//! may elect a leader.
//!
//! The halves are chosen randomly, keyed by the scenario's fault entry. Clients reach every node.
//! Partitions nest, and the fault removes only its own. Each dropped message or connection request
//! counts as an effect.
//!
//! Not modelled: bridges that forward traffic. Sources: Jepsen's `bridge`; Alfatafta et al.,
//! "Toward a generic fault tolerance technique for partial network partitioning" (OSDI 2020).

use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};
use seed::registry::NoParams;

use crate::{FaultTargets, join_host_names, link_partition_fault, shuffle};

pub const FAULT_DESCRIPTION: &str = "\
    Splits the unselected nodes into two halves for `lasts`. Both halves reach the selected hosts, \
    but not each other.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Partition);

pub fn make_fault(_: NoParams) -> impl Fault {
    link_partition_fault(BridgePartition)
}

struct BridgePartition;

/// Splits the nodes outside `bridge` into two halves. The result is the same at the fault's start
/// and end.
fn split_into_halves(control: &FaultControl<'_>, bridge: &[usize]) -> (Vec<usize>, Vec<usize>) {
    let mut rest: Vec<usize> = (0..control.node_count()).filter(|h| !bridge.contains(h)).collect();
    shuffle(&mut rest, &mut control.repeatable_rng("network_bridge"));
    let mut other = rest.split_off(rest.len() / 2);
    rest.sort_unstable();
    other.sort_unstable();
    (rest, other)
}

impl FaultTargets for BridgePartition {
    type Target = (usize, usize);

    /// Both directions of each link between the halves.
    fn resolve(&self, control: &FaultControl<'_>, bridge: &[usize]) -> Vec<(usize, usize)> {
        let (one, other) = split_into_halves(control, bridge);
        let pairs = one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b)));
        pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
    }

    fn describe(&self, control: &FaultControl<'_>, bridge: &[usize]) -> String {
        let (one, other) = split_into_halves(control, bridge);
        [&one, bridge, &other].map(|hosts| join_host_names(control, hosts)).join(" - ")
    }
}
