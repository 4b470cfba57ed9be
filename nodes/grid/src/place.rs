//! Which nodes hold which partition, and by which Raft process. Partition p has its replicas on
//! consecutive nodes, from the one of its number on, so that each node leads and stores as much as every
//! other. Groups with the same nodes whose logs go through the same stripe share one driver: one log, one
//! connection per peer.
//!
//! The stripes are threads that write logs and apply commands; partitions are dealt out over them. Left
//! out: rebalancing; who has a partition never changes.

use host::{Addr, Member, Members};

/// Threads of each kind; as many as cores where the report measured.
pub(crate) const STRIPES: usize = 4;
/// The group that knows leases and tables.
pub const META: u32 = 1;
/// Ports of drivers, counted from here.
const PORT: u64 = 7_100;

/// The group of a partition.
pub(crate) fn group(partition: u32) -> u32 {
    partition + META + 1
}

/// The partition of a group other than the metastorage's.
pub fn partition(group: u32) -> Option<u32> {
    group.checked_sub(META + 1)
}

/// The stripe that serves a partition.
pub(crate) fn stripe(partition: u32) -> usize {
    partition as usize % STRIPES
}

/// How partitions lie on nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) nodes: u64,
    pub(crate) partitions: u32,
    pub(crate) replicas: u64,
}

/// Groups that one driver serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    /// The first of its nodes, counted from 0, and its stripe: its name among all.
    pub(crate) first: u64,
    pub(crate) stripe: usize,
    pub(crate) partitions: Vec<u32>,
}

impl Layout {
    /// Ids of the nodes that hold a partition; the first is to lead it.
    pub(crate) fn replicas(&self, partition: u32) -> impl Iterator<Item = u64> + use<> {
        let nodes = self.nodes;
        let first = u64::from(partition) % self.nodes;
        (first..first + self.replicas).map(move |n| n % nodes + 1)
    }

    /// What a node serves.
    pub(crate) fn shares(&self, me: u64) -> Vec<Share> {
        let mut shares: Vec<Share> = Vec::new();
        for partition in (0..self.partitions).filter(|p| self.replicas(*p).any(|n| n == me)) {
            // All nodes have everything: then it matters to nobody who is first.
            let first =
                if self.replicas == self.nodes { 0 } else { u64::from(partition) % self.nodes };
            let stripe = stripe(partition);
            match shares.iter_mut().find(|s| (s.first, s.stripe) == (first, stripe)) {
                Some(share) => share.partitions.push(partition),
                None => shares.push(Share { first, stripe, partitions: vec![partition] }),
            }
        }
        shares
    }
}

impl Share {
    /// The members of its groups, with ports of its own.
    pub(crate) fn members(&self, layout: Layout, members: &Members) -> Members {
        let port = PORT + self.first * STRIPES as u64 + self.stripe as u64;
        let holds = |m: &&Member| layout.replicas(self.partitions[0]).any(|id| id == m.id);
        let at = |m: &Member| {
            let peer_addr = Addr(format!("{}:{port}", m.name));
            Member { peer_addr, ..m.clone() }
        };
        Members { me: members.me, all: members.all.iter().filter(holds).map(at).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_as_much_as_every_other() {
        for replicas in [1, 3, 5] {
            let layout = Layout { nodes: 5, partitions: 25, replicas };
            for me in 1..=5 {
                let shares = layout.shares(me);
                let held: usize = shares.iter().map(|s| s.partitions.len()).sum();
                assert_eq!(held as u64, 5 * replicas);
                assert_eq!(shares.len(), if replicas == 3 { 12 } else { 4 });
                for share in shares {
                    let of = |p: &u32| {
                        let mut ids: Vec<u64> = layout.replicas(*p).collect();
                        ids.sort_unstable();
                        ids
                    };
                    assert!(share.partitions.iter().all(|p| of(p) == of(&share.partitions[0])));
                }
            }
        }
    }
}
