//! Arranges the nodes in a ring in which each reaches only its nearest neighbours, just enough on
//! each side to form a majority. Every node sees a majority, and no two see the same one. With five
//! nodes, each reaches one neighbour on either side.
//!
//! The ring order is random, keyed by the scenario's fault entry. `on` only determines which hosts
//! the timeline attributes the fault to. With three nodes no link is blocked, because all are
//! neighbours. With an even number, each node reaches one more than it needs. Clients reach every
//! node. Partitions nest, and the fault removes only its own. Each dropped message or connection
//! request counts as an effect.
//!
//! Source: Jepsen's `majorities-ring`.

use seed::fault::properties::{FaultProperties, Onset};
use seed::fault::{Fault, FaultControl};
use seed::registry::NoParams;

use crate::{FaultTargets, link_partition_fault, shuffle};

pub const FAULT_DESCRIPTION: &str = "\
    Arranges all nodes in a ring for `lasts`, in which each reaches only its neighbours. Every \
    node sees a majority, and no two see the same one.";
pub const PROPERTIES: FaultProperties = FaultProperties::of(Onset::Partition);

pub fn make_fault(_: NoParams) -> impl Fault {
    link_partition_fault(RingPartition)
}

struct RingPartition;

/// Returns the directed links between nodes that are not neighbours in `ring`.
fn non_neighbour_links(ring: &[usize]) -> Vec<(usize, usize)> {
    let nodes = ring.len();
    let max_distance = (nodes / 2).div_ceil(2);
    let mut links = Vec::new();
    for (i, from) in ring.iter().enumerate() {
        for (j, to) in ring.iter().enumerate() {
            let distance = i.abs_diff(j);
            if distance.min(nodes - distance) > max_distance {
                links.push((*from, *to));
            }
        }
    }
    links
}

/// Returns the ring order, which is the same at the fault's start and end.
fn ring_order(control: &FaultControl<'_>) -> Vec<usize> {
    let mut ring: Vec<usize> = (0..control.node_count()).collect();
    shuffle(&mut ring, &mut control.repeatable_rng("network_ring"));
    ring
}

impl FaultTargets for RingPartition {
    type Target = (usize, usize);

    fn resolve(&self, control: &FaultControl<'_>, _: &[usize]) -> Vec<(usize, usize)> {
        non_neighbour_links(&ring_order(control))
    }

    fn describe(&self, control: &FaultControl<'_>, _: &[usize]) -> String {
        let names: Vec<String> =
            ring_order(control).iter().map(|h| control.host_name(*h)).collect();
        format!("{} - {}", names.join(" - "), names[0])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::non_neighbour_links;

    #[test]
    fn each_node_sees_a_different_majority() {
        for nodes in [5, 7, 9, 11] {
            let ring: Vec<usize> = (0..nodes).rev().collect();
            let cut: BTreeSet<(usize, usize)> = non_neighbour_links(&ring).into_iter().collect();
            assert!(cut.iter().all(|(a, b)| cut.contains(&(*b, *a))));
            let visible_from = |a: usize| -> Vec<usize> {
                (0..nodes).filter(|b| !cut.contains(&(a, *b))).collect()
            };
            let seen: BTreeSet<Vec<usize>> = (0..nodes).map(visible_from).collect();
            assert_eq!(seen.len(), nodes);
            assert!(seen.iter().all(|s| s.len() > nodes / 2 && s.len() < nodes), "{seen:?}");
        }
        assert!(non_neighbour_links(&[0, 1, 2]).is_empty());
        assert_eq!(non_neighbour_links(&[0, 2, 1, 3]).len(), 4);
    }
}
