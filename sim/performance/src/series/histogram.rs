//! A histogram of latencies that can be merged with another. Quantiles are within about 3%, and the
//! maximum is exact.

use util::Time;
use util::statistics::nearest_rank;

use super::track::Bucket;

/// Each doubling of the latency has `2^this` bins.
const BIN_BITS: u32 = 4;

#[derive(Clone, Debug, Default)]
pub(super) struct Histogram {
    /// The bins that are not empty, in ascending order, with their counts.
    bins: Vec<(u16, u32)>,
    max_ns: Time,
}

fn bin_of(ns: Time) -> u16 {
    let dropped_bits = (Time::BITS - ns.leading_zeros()).saturating_sub(BIN_BITS + 1);
    ((dropped_bits << BIN_BITS) + (ns >> dropped_bits) as u32) as u16
}

fn middle_of(bin: u16) -> Time {
    let dropped_bits = (u32::from(bin) >> BIN_BITS).saturating_sub(1);
    let leading = Time::from(u32::from(bin) - (dropped_bits << BIN_BITS));
    (leading << dropped_bits) + (1 << dropped_bits) / 2
}

impl Histogram {
    pub fn add(&mut self, ns: Time) {
        self.add_to_bin(bin_of(ns), 1);
        self.max_ns = self.max_ns.max(ns);
    }

    fn add_to_bin(&mut self, bin: u16, count: u32) {
        match self.bins.binary_search_by_key(&bin, |(bin, _)| *bin) {
            Ok(index) => self.bins[index].1 = self.bins[index].1.saturating_add(count),
            Err(index) => self.bins.insert(index, (bin, count)),
        }
    }

    /// `None` if the histogram is empty.
    pub fn quantile(&self, ppm: u64) -> Option<Time> {
        let total: u64 = self.bins.iter().map(|(_, count)| u64::from(*count)).sum();
        let rank = nearest_rank(total, ppm);
        let mut seen = 0;
        let (bin, _) = self.bins.iter().find(|(_, count)| {
            seen += u64::from(*count);
            seen >= rank
        })?;
        Some(if rank >= total { self.max_ns } else { middle_of(*bin).min(self.max_ns) })
    }
}

impl Bucket for Histogram {
    fn merge(&mut self, next: &Histogram) {
        next.bins.iter().for_each(|(bin, count)| self.add_to_bin(*bin, *count));
        self.max_ns = self.max_ns.max(next.max_ns);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use util::statistics::quantile;

    use super::*;

    proptest! {
        #[test]
        fn merged_quantiles_are_close_and_the_maximum_is_exact(
            samples in prop::collection::vec((0_u32..50, 1_u64..2_000), 1..300),
        ) {
            let mut samples: Vec<Time> = samples.iter().map(|(bits, ns)| ns << bits).collect();
            let mut halves = [Histogram::default(), Histogram::default()];
            samples.iter().enumerate().for_each(|(index, ns)| halves[index % 2].add(*ns));
            let [mut all, other] = halves;
            all.merge(&other);
            samples.sort_unstable();
            prop_assert_eq!(all.quantile(1_000_000), samples.last().copied());
            for ppm in [500_000, 990_000] {
                let exact = *quantile(&samples, ppm).unwrap();
                prop_assert!(all.quantile(ppm).unwrap().abs_diff(exact) <= exact / 32);
            }
        }
    }
}
