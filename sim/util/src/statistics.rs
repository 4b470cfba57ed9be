//! The project's single definition of a quantile: the nearest-rank method, which always yields an
//! observed value.

/// Returns the 1-based rank, among `count` sorted values, of the quantile at `ppm` parts per
/// million. This is the smallest value that is greater than or equal to at least that fraction of
/// the values.
pub fn nearest_rank(count: u64, ppm: u64) -> u64 {
    (u128::from(count) * u128::from(ppm)).div_ceil(1_000_000).max(1) as u64
}

/// Returns the quantile of `sorted` at `ppm` parts per million, or `None` if `sorted` is empty.
pub fn quantile<T>(sorted: &[T], ppm: u64) -> Option<&T> {
    sorted.get(nearest_rank(sorted.len() as u64, ppm) as usize - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantile_is_an_observed_value() {
        let sorted: Vec<u64> = (1..=200).collect();
        let at = |ppm| *quantile(&sorted, ppm).unwrap();
        assert_eq!([0, 500_000, 500_001, 990_000, 1_000_000].map(at), [1, 100, 101, 198, 200]);
        assert_eq!(quantile(&[7], 500_000), Some(&7));
        assert_eq!(quantile::<u64>(&[], 500_000), None);
    }
}
