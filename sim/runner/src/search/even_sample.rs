//! Chooses among the known visits of one run, for a search that needs no feedback.

use std::collections::{BTreeMap, BTreeSet};

use host::Rng;

/// Returns up to `limit` indices of `visits`. Each next one is a random visit of a site that has had
/// the fewest tries.
pub(crate) fn sample_evenly(visits: &[impl Ord], limit: u64, rng: &mut Rng) -> BTreeSet<usize> {
    let mut shuffled: Vec<_> =
        (0..visits.len()).map(|index| (rng.below(u64::MAX), index)).collect();
    shuffled.sort_unstable();
    let mut tries = BTreeMap::<_, u64>::new();
    let mut order: Vec<_> = shuffled.into_iter().map(|(_, index)| index).collect();
    order.sort_by_cached_key(|index| {
        *tries.entry(&visits[*index]).and_modify(|count| *count += 1).or_default()
    });
    order.into_iter().take(limit.try_into().unwrap_or(usize::MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_sites_are_tried_before_a_frequent_one_is_repeated() {
        let mut visits = vec!["append"; 1_000];
        visits[17] = "rename";
        visits[400..402].fill("snapshot");
        for seed in 0..20 {
            let sample = sample_evenly(&visits, 6, &mut Rng::from_key([seed; 32]));
            assert_eq!(sample.len(), 6);
            assert!([17, 400, 401].iter().all(|index| sample.contains(index)), "{sample:?}");
        }
        assert_eq!(sample_evenly(&visits, 5_000, &mut Rng::from_key([0; 32])).len(), 1_000);
    }
}
