//! Divides a limited number of tries, so that nothing frequent crowds out something rare.

use host::Rng;

/// Divides `limit` tries among `items`, each of which has a key and can use a number of tries.
///
/// The keys form a trie, and the branches of each node get equal shares. What a branch cannot use
/// goes to the others, so an item that differs from the frequent ones anywhere in its key gets all
/// that it can use.
pub fn share_evenly<T: Ord>(items: &[(&[T], u64)], limit: u64, rng: &mut Rng) -> Vec<u64> {
    let capacity = |branch: &[usize]| branch.iter().map(|index| items[*index].1).sum::<u64>();
    let mut order: Vec<usize> = (0..items.len()).filter(|index| items[*index].1 > 0).collect();
    order.sort_by_key(|index| items[*index].0);
    let mut shares = vec![0; items.len()];
    let mut nodes = vec![(&order[..], 0, limit)];
    while let Some((node, depth, mut left)) = nodes.pop() {
        if left >= capacity(node) || node.len() == 1 {
            node.iter().for_each(|index| shares[*index] = items[*index].1.min(left));
            continue;
        }
        // Below a complete key, each item is a branch.
        let is_leaf = node.iter().all(|index| items[*index].0.len() <= depth);
        let is_same = |a: &usize, b: &usize| items[*a].0.get(depth) == items[*b].0.get(depth);
        let mut branches: Vec<&[usize]> = node.chunk_by(|a, b| !is_leaf && is_same(a, b)).collect();
        // The smallest come first, so that the others get their surplus. If not even each of several
        // equal items gets a try, that order would only bias the sample.
        let is_by_chance = is_leaf && left < branches.len() as u64;
        branches.sort_by_cached_key(|branch| {
            (if is_by_chance { 0 } else { capacity(branch) }, rng.below(u64::MAX))
        });
        for (branch, remaining) in branches.iter().zip((1..=branches.len() as u64).rev()) {
            let share = left.div_ceil(remaining).min(capacity(branch));
            left -= share;
            nodes.extend((share > 0).then_some((*branch, depth + 1, share)));
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Rng, share_evenly};

    #[test]
    fn a_rare_key_is_tried_among_many_equal_or_similar_ones() {
        let names: Vec<String> = (0..1000).map(|number| format!("tmp{number}")).collect();
        let mut items: Vec<(&[u8], u64)> = names.iter().map(|it| (it.as_bytes(), 1)).collect();
        items.extend([(&b"log"[..], 1); 1000]);
        items.extend([(&b"db"[..], 3), (b"lock", 1)]);
        for seed in 0..20 {
            let shares = share_evenly(&items, 12, &mut Rng::from_key([seed; 32]));
            assert_eq!(shares[2000..], [3, 1]);
        }
    }

    proptest! {
        #[test]
        fn every_try_is_used(
            items in prop::collection::vec((prop::collection::vec(0..3u8, 0..4), 0..9u64), 0..30),
            limit in 0..150u64,
        ) {
            let items: Vec<(&[u8], u64)> = items.iter().map(|(key, count)| (&key[..], *count)).collect();
            let shares = share_evenly(&items, limit, &mut Rng::from_key([0; 32]));
            prop_assert!(shares.iter().zip(&items).all(|(share, item)| *share <= item.1));
            prop_assert_eq!(shares.iter().sum::<u64>(), limit.min(items.iter().map(|it| it.1).sum()));
        }
    }
}
