//! How a metric is distributed over the seeds of a sweep.

use std::ops::Range;

use util::statistics::quantile;

const HISTOGRAM_BINS: usize = 24;
/// The lowest value of a metric is its worst if one of these is a word of its name.
const MORE_IS_BETTER: [&str; 10] = [
    "throughput",
    "goodput",
    "rate",
    "acks",
    "acked",
    "loaded",
    "consumed",
    "speed",
    "health",
    "idle",
];
/// The other such metrics.
const ALSO_BETTER_IF_MORE: [&str; 3] = ["records_read", "lease_reads", "log_ratio"];

/// A summary of one metric over the seeds.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricSummary<'a> {
    /// The minimum.
    pub min: f64,
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The maximum.
    pub max: f64,
    /// The name of the unit in JSON output.
    pub unit: &'a str,
    /// The number of seeds that have the metric.
    pub seed_count: usize,
    /// For a count, the number of seeds in which it was at least 1. `None` for other units.
    pub nonzero_seed_count: Option<usize>,
    /// The lowest seed among those with the highest value, or with the lowest value if the metric
    /// counts useful work.
    pub worst_seed: u64,
    /// The number of seeds in each of some bins of equal width, from `min` to `max`.
    pub histogram: Vec<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct MetricSamples {
    unit: String,
    values: Vec<f64>,
    /// Their seeds. A merged sweep has millions, nearly all consecutive.
    seeds: Vec<Range<u64>>,
}

impl MetricSamples {
    pub fn new(unit: String) -> MetricSamples {
        MetricSamples { unit, values: Vec::new(), seeds: Vec::new() }
    }

    pub fn add(&mut self, value: f64, seed: u64) {
        self.values.push(value);
        match self.seeds.last_mut().filter(|range| range.end == seed) {
            Some(range) => range.end += 1,
            None => self.seeds.push(seed..seed.saturating_add(1)),
        }
    }

    pub(crate) fn by_seed(&self) -> impl Iterator<Item = (u64, f64)> {
        self.seeds.iter().cloned().flatten().zip(self.values.iter().copied())
    }

    pub fn summarise(&self, name: &str) -> Option<MetricSummary<'_>> {
        let mut sorted: Vec<_> = self.by_seed().map(|(seed, value)| (value, seed)).collect();
        sorted.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        let at = |ppm| quantile(&sorted, ppm).map(|(value, _)| *value);
        let [min, max] = [at(0)?, at(1_000_000)?];
        let is_more_better = name.split('_').any(|word| MORE_IS_BETTER.contains(&word))
            || ALSO_BETTER_IF_MORE.contains(&name);
        let worst = if is_more_better { min } else { max };
        let mut histogram = vec![0; HISTOGRAM_BINS];
        for (value, _) in &sorted {
            // If all values are equal, the quotient is not a number and the bin is 0.
            let bin = ((value - min) / (max - min) * HISTOGRAM_BINS as f64) as usize;
            histogram[bin.min(HISTOGRAM_BINS - 1)] += 1;
        }
        let nonzero = sorted.iter().filter(|(value, _)| *value >= 1.0).count();
        Some(MetricSummary {
            min,
            p50: at(500_000)?,
            p99: at(990_000)?,
            max,
            unit: &self.unit,
            seed_count: sorted.len(),
            nonzero_seed_count: (self.unit == "count").then_some(nonzero),
            worst_seed: sorted.iter().find(|(value, _)| *value == worst)?.1,
            histogram,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_seed_depends_on_the_metric_but_not_on_the_order_of_results() {
        let mut samples = MetricSamples::new("ms".into());
        for (value, seed) in [(9.0, 7), (1.0, 5), (9.0, 3), (2.0, 4), (1.0, 6)] {
            samples.add(value, seed);
        }
        let latency = samples.summarise("write_p99").unwrap();
        assert_eq!((latency.min, latency.p50, latency.max, latency.worst_seed), (1.0, 2.0, 9.0, 3));
        assert_eq!([latency.histogram[0], latency.histogram[3], latency.histogram[23]], [2, 1, 2]);
        for name in ["throughput", "health", "log_ratio"] {
            assert_eq!(samples.summarise(name).unwrap().worst_seed, 5);
        }
        assert_eq!(samples.summarise("rows_unacked").unwrap().worst_seed, 3);
    }
}
