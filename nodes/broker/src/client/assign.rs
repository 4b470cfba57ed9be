//! How the leader of a group shares out partitions: everybody gets as many as the others, give or take one,
//! and keeps what he has as far as that goes. Where members go on reading during a rebalance (KIP-429), a
//! partition that is to change hands is given to nobody until its owner has let go of it, which he does when
//! he sees it is no longer his; he then joins again, and the next round gives it away.
//!
//! Left out: racks; members whose wishes differ so much that equal shares are impossible.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::Place;

/// A member as its leader knows it.
#[derive(Clone, Debug, Default)]
pub(super) struct Wish {
    /// Its id.
    pub(super) id: Arc<str>,
    /// The topics that it reads.
    pub(super) topics: Vec<Arc<str>>,
    /// What it reads now.
    pub(super) owned: Vec<Place>,
}

/// Who reads what.
pub(super) type Parts = BTreeMap<Arc<str>, Vec<Place>>;

/// Shares out these partitions.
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
        // What two say they have, one of them has lost without knowing it.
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
        fn each_partition_has_one_owner_and_shares_are_equal_in_the_end(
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
                        prop_assert!(!cooperative || round > 0 || !was_read, "{other} is still read");
                    }
                    wish.owned = part;
                }
            }
            let sizes: Vec<usize> = wishes.iter().map(|wish| wish.owned.len()).collect();
            prop_assert_eq!(sizes.iter().sum::<usize>(), places.len());
            prop_assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{:?}", sizes);
            let again = assign(&wishes, &places, cooperative);
            prop_assert!(wishes.iter().all(|wish| again[&wish.id] == wish.owned), "nothing moves in vain");
        }
    }
}
