//! The sticky assignor that a group's leader runs. Assignment sizes differ by at most one, and
//! members keep their current partitions where possible.
//!
//! With cooperative rebalancing (KIP-429), a partition that has to move stays unassigned for one
//! round. Its owner sees that it is no longer assigned, revokes it and rejoins. The next round
//! assigns it to the new owner.
//!
//! Not supported: racks, and subscriptions that differ so much that a balanced assignment is
//! impossible.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::PartitionId;

/// A member's subscription, as the group leader sees it.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscription {
    /// The member id.
    pub(super) member_id: Arc<str>,
    /// The subscribed topics.
    pub(super) topics: Vec<Arc<str>>,
    /// The partitions that the member currently owns.
    pub(super) owned_partitions: Vec<PartitionId>,
}

/// The assigned partitions, by member id.
pub(super) type Assignments = BTreeMap<Arc<str>, Vec<PartitionId>>;

/// Distributes `partitions` among the members.
pub(super) fn assign_partitions(
    subscriptions: &[Subscription],
    partitions: &BTreeSet<PartitionId>,
    cooperative: bool,
) -> Assignments {
    let mut assignments: Vec<Vec<PartitionId>> = vec![Vec::new(); subscriptions.len()];
    if subscriptions.is_empty() {
        return Assignments::new();
    }
    let mut owners: BTreeMap<&PartitionId, Vec<usize>> = BTreeMap::new();
    for (member, subscription) in subscriptions.iter().enumerate() {
        for partition_id in subscription
            .owned_partitions
            .iter()
            .filter(|partition_id| partitions.contains(partition_id))
        {
            owners.entry(partition_id).or_default().push(member);
        }
    }
    let mut sole_owned: Vec<Vec<&PartitionId>> = vec![Vec::new(); subscriptions.len()];
    for (partition_id, owners) in &owners {
        // If two members report the same partition, one of them has lost it without noticing.
        if let [owner] = owners[..] {
            sole_owned[owner].push(partition_id);
        }
    }
    let min_quota = partitions.len() / subscriptions.len();
    let mut remainder = partitions.len() % subscriptions.len();
    let mut order: Vec<usize> = (0..subscriptions.len()).collect();
    order.sort_by_key(|member| {
        (std::cmp::Reverse(sole_owned[*member].len()), &subscriptions[*member].member_id)
    });
    let mut kept = BTreeSet::new();
    for member in order {
        let one_more = remainder > 0 && sole_owned[member].len() > min_quota;
        remainder -= usize::from(one_more);
        for partition_id in sole_owned[member].iter().take(min_quota + usize::from(one_more)) {
            kept.insert(*partition_id);
            assignments[member].push((*partition_id).clone());
        }
    }
    let mut sizes: Vec<usize> = assignments.iter().map(Vec::len).collect();
    for partition_id in partitions.iter().filter(|partition_id| !kept.contains(partition_id)) {
        let is_subscribed =
            |member: &usize| subscriptions[*member].topics.contains(&partition_id.topic);
        let to = (0..subscriptions.len())
            .filter(is_subscribed)
            .min_by_key(|member| (sizes[*member], &subscriptions[*member].member_id));
        let Some(to) = to else { continue };
        sizes[to] += 1;
        let owned_by_other = owners
            .get(partition_id)
            .is_some_and(|owners| owners.iter().any(|member| *member != to));
        if !(cooperative && owned_by_other) {
            assignments[to].push(partition_id.clone());
        }
    }
    assignments.iter_mut().for_each(|assignment| assignment.sort_unstable());
    subscriptions
        .iter()
        .map(|subscription| subscription.member_id.clone())
        .zip(assignments)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn make_subscription(id: usize, owned_partitions: Vec<PartitionId>) -> Subscription {
        Subscription {
            member_id: format!("m{id}").into(),
            topics: vec!["t".into()],
            owned_partitions,
        }
    }

    proptest! {
        #[test]
        fn each_partition_has_one_owner_and_assignment_converges_to_balance(
            count in 0..30u32, owners in prop::collection::vec(0..7usize, 30), members in 1..6usize,
            cooperative in any::<bool>(),
        ) {
            let partitions: BTreeSet<PartitionId> = (0..count).map(|at| PartitionId::new("t", at)).collect();
            let owns = |member: usize| {
                partitions.iter().filter(|p| owners[p.partition as usize] == member).cloned().collect()
            };
            let mut subscriptions: Vec<Subscription> = (0..members).map(|at| make_subscription(at, owns(at))).collect();
            for round in 0..2 {
                let assignments = assign_partitions(&subscriptions, &partitions, cooperative);
                let all: Vec<&PartitionId> = assignments.values().flatten().collect();
                prop_assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len(), "one owner");
                for subscription in &mut subscriptions {
                    let assignment = assignments[&subscription.member_id].clone();
                    for other in partitions.iter().filter(|p| assignment.contains(p) && !subscription.owned_partitions.contains(p)) {
                        let was_read = owners[other.partition as usize] < members;
                        prop_assert!(!cooperative || round > 0 || !was_read, "{other} is still owned by another member");
                    }
                    subscription.owned_partitions = assignment;
                }
            }
            let sizes: Vec<usize> = subscriptions.iter().map(|subscription| subscription.owned_partitions.len()).collect();
            prop_assert_eq!(sizes.iter().sum::<usize>(), partitions.len());
            prop_assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{:?}", sizes);
            let again = assign_partitions(&subscriptions, &partitions, cooperative);
            prop_assert!(subscriptions.iter().all(|subscription| again[&subscription.member_id] == subscription.owned_partitions), "a balanced assignment must not change");
        }
    }
}
