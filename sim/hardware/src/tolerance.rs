//! Limits on how many hosts a run may corrupt permanently, so that a check never reports a data
//! loss that the system could not have prevented.
//!
//! A cluster survives corruption only while some replicas stay intact. There are two budgets, both
//! counted in hosts:
//!
//! - `damages`: hosts whose durable data may be corrupted in a way that checksums detect. A node
//!   may refuse to serve from such a disk, so the default is a minority.
//! - `forgets`: hosts that may lose durable data undetectably, through lost or misdirected writes,
//!   fsynced directory entries that vanish, lying fsyncs, or wiped and restored disks. The default
//!   is 0, because plain Raft does not survive even one such voter: it may vote twice, or
//!   acknowledge an entry that is then not on a majority. A scenario must opt in.
//!
//! A host is charged to a budget when a fault fires on it, first come first served, and stays
//! charged. Once the budget is used up, faults skip other hosts and no effect is counted.
//!
//! Source: TigerBeetle's ClusterFaultAtlas, which counts blocks. Here the unit is a whole host,
//! because one durability guarantee may span several files.

use std::collections::BTreeSet;

/// One of the two budgets of `[tolerates]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// Hosts whose durable data may be corrupted detectably.
    Damages,
    /// Hosts that may lose durable data undetectably.
    Forgets,
}

/// The two corruption budgets and the hosts charged to each.
#[derive(Clone, Debug, Default)]
pub struct CorruptionBudgets {
    max_damaged_hosts: usize,
    max_silent_loss_hosts: usize,
    damaged_hosts: BTreeSet<usize>,
    silent_loss_hosts: BTreeSet<usize>,
}

impl CorruptionBudgets {
    /// Creates budgets that allow detectable corruption on `damages` hosts and undetectable data
    /// loss on `forgets` hosts.
    pub fn new(damages: usize, forgets: usize) -> CorruptionBudgets {
        CorruptionBudgets {
            max_damaged_hosts: damages,
            max_silent_loss_hosts: forgets,
            ..CorruptionBudgets::default()
        }
    }

    /// Returns the largest number of hosts that can fail while a majority remains.
    pub fn largest_minority(nodes: usize) -> usize {
        nodes.saturating_sub(1) / 2
    }

    /// Returns whether this host's durable data may be corrupted detectably, and charges the host
    /// to the budget if so.
    pub fn try_admit_damage(&mut self, host: usize) -> bool {
        try_admit_host(&mut self.damaged_hosts, self.max_damaged_hosts, host)
    }

    /// Returns whether this host may lose durable data undetectably, and charges the host to the
    /// budget if so.
    pub fn try_admit_silent_loss(&mut self, host: usize) -> bool {
        try_admit_host(&mut self.silent_loss_hosts, self.max_silent_loss_hosts, host)
    }

    /// Formats a budget as it is written in a scenario, such as `damages = 2`.
    pub fn show(&self, budget: Budget) -> String {
        match budget {
            Budget::Damages => format!("damages = {}", self.max_damaged_hosts),
            Budget::Forgets => format!("forgets = {}", self.max_silent_loss_hosts),
        }
    }
}

fn try_admit_host(admitted: &mut BTreeSet<usize>, budget: usize, host: usize) -> bool {
    if !admitted.contains(&host) && admitted.len() >= budget {
        return false;
    }
    admitted.insert(host);
    true
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn losing_a_minority_leaves_a_majority() {
        for nodes in 1..20 {
            let left = nodes - CorruptionBudgets::largest_minority(nodes);
            assert!(2 * left > nodes, "{nodes}");
            assert!(2 * (left - 1) <= nodes, "{nodes}: the minority could be one larger");
        }
    }

    proptest! {
        #[test]
        fn budget_is_never_exceeded_and_admission_is_permanent(
            damages in 0usize..4, forgets in 0usize..4,
            requests in prop::collection::vec((any::<bool>(), 0usize..7), 0..60),
        ) {
            let mut tolerance = CorruptionBudgets::new(damages, forgets);
            let mut admitted = [BTreeSet::new(), BTreeSet::new()];
            for (forgetting, host) in requests {
                let is_admitted = if forgetting {
                    tolerance.try_admit_silent_loss(host)
                } else {
                    tolerance.try_admit_damage(host)
                };
                let hosts = &mut admitted[usize::from(forgetting)];
                let budget = [damages, forgets][usize::from(forgetting)];
                prop_assert!(is_admitted || !hosts.contains(&host), "an admitted host must stay admitted");
                prop_assert!(is_admitted || hosts.len() == budget, "rejected although the budget had room");
                if is_admitted {
                    hosts.insert(host);
                }
                prop_assert!(hosts.len() <= budget);
            }
        }
    }
}
