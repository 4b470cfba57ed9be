//! The one definition of a quantile: the nearest rank, which is always a value that occurred.

/// The 1-based rank, among `count` sorted values, of the quantile at `ppm` parts per million: the smallest
/// value that at least that share of the values does not exceed.
pub fn nearest_rank(count: u64, ppm: u64) -> u64 {
    (u128::from(count) * u128::from(ppm)).div_ceil(1_000_000).max(1) as u64
}

/// The quantile at `ppm` parts per million of sorted values; `None` if there are none.
pub fn quantile<T>(sorted: &[T], ppm: u64) -> Option<&T> {
    sorted.get(nearest_rank(sorted.len() as u64, ppm) as usize - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_a_value_that_occurred() {
        let sorted: Vec<u64> = (1..=200).collect();
        let at = |ppm| *quantile(&sorted, ppm).unwrap();
        assert_eq!([0, 500_000, 500_001, 990_000, 1_000_000].map(at), [1, 100, 101, 198, 200]);
        assert_eq!(quantile(&[7], 500_000), Some(&7));
        assert_eq!(quantile::<u64>(&[], 500_000), None);
    }
}
