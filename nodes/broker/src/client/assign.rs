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

use crate::Place;

/// A member's subscription, as the group leader sees it.
#[derive(Clone, Debug, Default)]
pub(super) struct Wish {
    /// The member id.
    pub(super) id: Arc<str>,
    /// The subscribed topics.
    pub(super) topics: Vec<Arc<str>>,
    /// The partitions that the member currently owns.
    pub(super) owned: Vec<Place>,
}

/// The assigned partitions, by member id.
pub(super) type Parts = BTreeMap<Arc<str>, Vec<Place>>;

/// Distributes `partitions` among the members.
pub(super) fn assign(wishes: &[Wish], places: &BTreeSet<Place>, cooperative: bool) -> Parts {
    let mut parts: Vec<Vec<Place>> = vec![Vec::new(); wishes.len()];
    if wishes.is_empty() {
        return Parts::new();
    }
    let mut owners: BTreeMap<&Place, Vec<usize>> = BTreeMap::new();
    for (at, wish) in wishes.iter().enumerate() {
        for place in wish.owned.iter().filter(|place| places.contains(place)) {
            owners.entry(place).or_default().push(at);
        }
    }
    let mut claims: Vec<Vec<&Place>> = vec![Vec::new(); wishes.len()];
    for (place, owners) in &owners {
        // If two members report the same partition, one of them has lost it without noticing.
        if let [owner] = owners[..] {
            claims[owner].push(place);
        }
    }
    let least = places.len() / wishes.len();
    let mut more = places.len() % wishes.len();
    let mut order: Vec<usize> = (0..wishes.len()).collect();
    order.sort_by_key(|at| (std::cmp::Reverse(claims[*at].len()), &wishes[*at].id));
    let mut kept = BTreeSet::new();
    for at in order {
        let one_more = more > 0 && claims[at].len() > least;
        more -= usize::from(one_more);
        for place in claims[at].iter().take(least + usize::from(one_more)) {
            kept.insert(*place);
            parts[at].push((*place).clone());
        }
    }
    let mut sizes: Vec<usize> = parts.iter().map(Vec::len).collect();
    for place in places.iter().filter(|place| !kept.contains(place)) {
        let reads = |at: &usize| wishes[*at].topics.contains(&place.topic);
        let to = (0..wishes.len()).filter(reads).min_by_key(|at| (sizes[*at], &wishes[*at].id));
        let Some(to) = to else { continue };
        sizes[to] += 1;
        let is_read = owners.get(place).is_some_and(|owners| owners.iter().any(|at| *at != to));
        if !(cooperative && is_read) {
            parts[to].push(place.clone());
        }
    }
    parts.iter_mut().for_each(|part| part.sort_unstable());
    wishes.iter().map(|wish| wish.id.clone()).zip(parts).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn wish(id: usize, owned: Vec<Place>) -> Wish {
        Wish { id: format!("m{id}").into(), topics: vec!["t".into()], owned }
    }

    proptest! {
        #[test]
        fn each_partition_has_one_owner_and_assignment_converges_to_balance(
            count in 0..30u32, owners in prop::collection::vec(0..7usize, 30), members in 1..6usize,
            cooperative in any::<bool>(),
        ) {
            let places: BTreeSet<Place> = (0..count).map(|at| Place::new("t", at)).collect();
            let owns = |member: usize| {
                places.iter().filter(|p| owners[p.partition as usize] == member).cloned().collect()
            };
            let mut wishes: Vec<Wish> = (0..members).map(|at| wish(at, owns(at))).collect();
            for round in 0..2 {
                let parts = assign(&wishes, &places, cooperative);
                let all: Vec<&Place> = parts.values().flatten().collect();
                prop_assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len(), "one owner");
                for wish in &mut wishes {
                    let part = parts[&wish.id].clone();
                    for other in places.iter().filter(|p| part.contains(p) && !wish.owned.contains(p)) {
                        let was_read = owners[other.partition as usize] < members;
                        prop_assert!(!cooperative || round > 0 || !was_read, "{other} is still owned by another member");
                    }
                    wish.owned = part;
                }
            }
            let sizes: Vec<usize> = wishes.iter().map(|wish| wish.owned.len()).collect();
            prop_assert_eq!(sizes.iter().sum::<usize>(), places.len());
            prop_assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{:?}", sizes);
            let again = assign(&wishes, &places, cooperative);
            prop_assert!(wishes.iter().all(|wish| again[&wish.id] == wish.owned), "a balanced assignment must not change");
        }
    }
}
