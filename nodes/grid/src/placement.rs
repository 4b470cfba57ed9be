//! Assigns partitions to nodes and Raft drivers. A partition's replicas are on consecutive nodes,
//! starting at the partition number modulo the node count, so all nodes lead and store equal
//! amounts. Groups with the same nodes and the same stripe share one driver, with one log and one
//! connection per peer.
//!
//! A stripe is a set of threads that write logs and apply commands. Partitions are assigned to
//! stripes round-robin. Not modelled: rebalancing. The placement never changes.

use host::{Addr, Member, Members};

/// The number of threads of each kind. It equals the core count of the hosts in the `datastreamer`
/// report.
pub(crate) const THREADS_PER_POOL: usize = 4;
/// The id of the metastorage's Raft group, which stores leases and table metadata.
pub const META_GROUP_ID: u32 = 1;
/// The first port used by Raft drivers.
const RAFT_BASE_PORT: u64 = 7_100;

/// Returns the Raft group id of a partition.
pub(crate) fn group_of_partition(partition: u32) -> u32 {
    partition + META_GROUP_ID + 1
}

/// Returns the partition of a Raft group, or `None` for the metastorage.
pub fn partition_of_group(group: u32) -> Option<u32> {
    group.checked_sub(META_GROUP_ID + 1)
}

/// The stripe that serves a partition.
pub(crate) fn stripe_of_partition(partition: u32) -> usize {
    partition as usize % THREADS_PER_POOL
}

/// The placement of partitions on nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionLayout {
    pub(crate) node_count: u64,
    pub(crate) partition_count: u32,
    pub(crate) replication_factor: u64,
}

/// The partitions that one Raft driver serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RaftDriverAssignment {
    /// The first replica node, counted from 0. Together with `stripe`, it identifies the driver.
    pub(crate) first_node_index: u64,
    pub(crate) stripe: usize,
    pub(crate) partitions: Vec<u32>,
}

impl PartitionLayout {
    /// Returns the ids of a partition's replicas, the preferred leader first.
    pub(crate) fn replicas_of(&self, partition: u32) -> impl Iterator<Item = u64> + use<> {
        let nodes = self.node_count;
        let first = u64::from(partition) % self.node_count;
        (first..first + self.replication_factor).map(move |n| n % nodes + 1)
    }

    /// Returns node `me`'s partitions, grouped by Raft driver.
    pub(crate) fn driver_assignments(&self, me: u64) -> Vec<RaftDriverAssignment> {
        let mut assignments: Vec<RaftDriverAssignment> = Vec::new();
        for partition in (0..self.partition_count).filter(|p| self.replicas_of(*p).any(|n| n == me))
        {
            // If every node holds every partition, the first node is irrelevant.
            let first_node_index = if self.replication_factor == self.node_count {
                0
            } else {
                u64::from(partition) % self.node_count
            };
            let stripe = stripe_of_partition(partition);
            match assignments
                .iter_mut()
                .find(|s| (s.first_node_index, s.stripe) == (first_node_index, stripe))
            {
                Some(assignment) => assignment.partitions.push(partition),
                None => assignments.push(RaftDriverAssignment {
                    first_node_index,
                    stripe,
                    partitions: vec![partition],
                }),
            }
        }
        assignments
    }
}

impl RaftDriverAssignment {
    /// Returns the members of this driver's groups, addressed at the driver's port.
    pub(crate) fn members(&self, layout: PartitionLayout, members: &Members) -> Members {
        let port =
            RAFT_BASE_PORT + self.first_node_index * THREADS_PER_POOL as u64 + self.stripe as u64;
        let holds = |m: &&Member| layout.replicas_of(self.partitions[0]).any(|id| id == m.id);
        let with_port = |m: &Member| {
            let peer_addr = Addr(format!("{}:{port}", m.name));
            Member { peer_addr, ..m.clone() }
        };
        Members { me: members.me, all: members.all.iter().filter(holds).map(with_port).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_spread_evenly() {
        for replication_factor in [1, 3, 5] {
            let layout = PartitionLayout { node_count: 5, partition_count: 25, replication_factor };
            for me in 1..=5 {
                let assignments = layout.driver_assignments(me);
                let held: usize = assignments.iter().map(|s| s.partitions.len()).sum();
                assert_eq!(held as u64, 5 * replication_factor);
                assert_eq!(assignments.len(), if replication_factor == 3 { 12 } else { 4 });
                for assignment in assignments {
                    let sorted_replicas = |p: &u32| {
                        let mut ids: Vec<u64> = layout.replicas_of(*p).collect();
                        ids.sort_unstable();
                        ids
                    };
                    assert!(
                        assignment
                            .partitions
                            .iter()
                            .all(|p| sorted_replicas(p)
                                == sorted_replicas(&assignment.partitions[0]))
                    );
                }
            }
        }
    }
}
