//! Estimates how slow fsyncs cluster, from the autocorrelation of the slowest 1% of the samples.
//!
//! The density of a burst is the probability that a slow fsync is followed by another. Its length
//! follows from how many more slow fsyncs surround a slow one than chance would put there: in the
//! simulator's model, that excess is `density * (length - 1)`.

use hardware::profile::FsyncBursts;
use host::unit::Ratio;

use super::samples::LatencySamples;
use crate::machine::shape::P99_PPM;

/// The largest distance, in samples, at which two slow fsyncs are attributed to the same burst.
const LAG_MAX: usize = 100;
/// With fewer adjacent slow fsyncs, or a lower density, the samples count as independent.
const ADJACENT_PAIRS_MIN: usize = 3;
const DENSITY_MIN: f64 = 0.1;

/// Returns the bursts in latencies that are in the order of measurement, or `None` if they show
/// none.
pub(crate) fn estimate_bursts(latencies_ns: &[u64]) -> Option<FsyncBursts> {
    let threshold = LatencySamples::new(latencies_ns)?.quantile(P99_PPM);
    let is_slow = |index: usize| latencies_ns.get(index).is_some_and(|ns| *ns > threshold);
    let slow: Vec<usize> = (0..latencies_ns.len()).filter(|index| is_slow(*index)).collect();
    let pairs_at = |lag: usize| slow.iter().filter(|index| is_slow(**index + lag)).count();
    let slow_count = slow.len() as f64;
    let density = pairs_at(1) as f64 / slow_count;
    if pairs_at(1) < ADJACENT_PAIRS_MIN || density < DENSITY_MIN {
        return None;
    }
    let following = (1..=LAG_MAX).map(pairs_at).sum::<usize>() as f64 / slow_count;
    let by_chance = LAG_MAX as f64 * slow_count / latencies_ns.len() as f64;
    let length = 1.0 + 2.0 * (following - by_chance) / density;
    Some(FsyncBursts {
        disk_burst_length: length.round().max(2.0) as u64,
        disk_burst_density: Ratio((density * 100.0).round() as u32 * 10_000),
    })
}

#[cfg(test)]
mod tests {
    use host::Rng;

    use super::*;

    #[test]
    fn estimate_recovers_the_simulators_constants() {
        let bursts = FsyncBursts { disk_burst_length: 30, disk_burst_density: Ratio(500_000) };
        let mut rng = Rng::from_key([5; 32]);
        let mut samples = Vec::new();
        for _ in 0..10_000 {
            let period = rng.bits();
            samples.extend((0..30).map(|_| bursts.correlate(period, rng.bits())));
        }
        let estimate = estimate_bursts(&samples).unwrap();
        assert!((25..=36).contains(&estimate.disk_burst_length), "{estimate:?}");
        assert!((450_000..=550_000).contains(&estimate.disk_burst_density.0), "{estimate:?}");
    }

    #[test]
    fn independent_constant_or_missing_samples_have_no_bursts() {
        let mut rng = Rng::from_key([5; 32]);
        let independent: Vec<u64> = (0..6_000).map(|_| rng.bits()).collect();
        for samples in [&independent[..], &[7; 500], &[]] {
            assert!(estimate_bursts(samples).is_none());
        }
    }
}
