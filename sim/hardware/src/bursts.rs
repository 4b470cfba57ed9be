//! Bursts of slow fsyncs. On a real device, one slow fsync is usually followed by more, so most
//! seconds have none and a few have many. Independent samples would put some in every second, and
//! overstate the tail latency of a typical run.
//!
//! A host's fsyncs are divided into periods of `disk_burst_length`. The slowest tenth of
//! `disk_sync` occurs only in the periods that are bursts. A burst has one latency from that tenth,
//! which each of its fsyncs takes with probability `disk_burst_density`. Bursts are as frequent as
//! is needed to leave the overall distribution unchanged, at any fsync rate.
//!
//! Not modelled: bursts that hit several hosts at the same time.

use host::unit::Ratio;

use super::PPM_SCALE;

/// The fraction of fsyncs that count as slow, in parts per million.
const SLOW_PPM: u64 = 100_000;

host::settings! {
    /// The constants of a profile that group slow fsyncs into bursts. Both are optional.
    pub struct FsyncBursts {
        /// The number of consecutive fsyncs in a burst of slow ones. With 1, every fsync's latency
        /// is independent.
        disk_burst_length: u64 = "1", "1..100000";
        /// The fraction of a burst's fsyncs that are slow.
        disk_burst_density: Ratio = "100%", "10%..100%";
    }
}

impl FsyncBursts {
    /// Returns the period that contains a host's fsync number `ordinal`, or `None` if fsyncs are
    /// independent.
    pub fn period_of(&self, ordinal: u64) -> Option<u64> {
        (self.disk_burst_length > 1).then(|| ordinal / self.disk_burst_length)
    }

    /// Combines the random bits of a period and of one of its fsyncs into a sample for
    /// [`Quantiles::sample_ns`](host::unit::Quantiles::sample_ns). The result is uniformly
    /// distributed, but correlated within a period.
    pub fn correlate(&self, period_bits: u64, fsync_bits: u64) -> u64 {
        let density_ppm = u64::from(self.disk_burst_density.0);
        let scale = |bits: u64, ppm: u64| (u128::from(bits) * u128::from(ppm) / 1_000_000) as u64;
        let slow_from = scale(u64::MAX, PPM_SCALE - SLOW_PPM);
        let burst_sample = u64::MAX - scale(period_bits, density_ppm);
        // The low bits decide whether the fsync is slow, and the high bits its latency otherwise.
        if burst_sample > slow_from && fsync_bits % PPM_SCALE < density_ppm {
            burst_sample
        } else {
            scale(fsync_bits, PPM_SCALE - SLOW_PPM)
        }
    }
}

#[cfg(test)]
mod tests {
    use host::Rng;

    use super::*;

    #[test]
    fn bursts_cluster_slow_fsyncs_and_keep_their_distribution() {
        let bursts = FsyncBursts { disk_burst_length: 20, disk_burst_density: Ratio(600_000) };
        let mut rng = Rng::from_key([3; 32]);
        let mut ranks = Vec::new();
        for _ in 0..100_000 {
            let period = rng.bits();
            ranks.extend(
                (0..20).map(|_| bursts.correlate(period, rng.bits()) as f64 / u64::MAX as f64),
            );
        }
        let count_above = |rank: f64| ranks.iter().filter(|r| **r > rank).count() as f64;
        for tail in [0.9, 0.5, 0.1, 0.05, 0.01] {
            let fraction = count_above(1.0 - tail) / ranks.len() as f64;
            assert!((fraction / tail - 1.0).abs() < 0.1, "{fraction} instead of {tail}");
        }
        let pairs = ranks.windows(2).filter(|pair| pair.iter().all(|r| *r > 0.99)).count();
        // One fsync in 20 is the last of its burst.
        let repeat_chance = pairs as f64 / count_above(0.99);
        assert!((repeat_chance - 0.6 * 0.95).abs() < 0.02, "{repeat_chance}");
    }
}
