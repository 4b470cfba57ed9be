//! Tests whether one sample of a metric is higher than another. The values are logarithms, so a
//! difference is a ratio.
//!
//! Significance comes from ranks, because one fault more or less changes a latency a hundredfold. A seed
//! keeps its faults and its load in another build, even where the runs diverge, so seeds that both sweeps
//! have are compared in pairs. That needs a tenth of the seeds, and is valid however much the runs move.

/// The half-width of a 95% confidence interval, in standard errors.
const INTERVAL_ERRORS: f64 = 1.96;

/// How much higher the second sample is.
#[derive(Clone, Copy, Debug)]
pub struct Shift {
    pub mean: f64,
    standard_error: f64,
    /// The rank statistic, in standard deviations above what chance gives.
    z: f64,
}

impl Shift {
    /// Wilcoxon's signed-rank test of the differences of pairs. Equal pairs say nothing.
    pub fn of_pairs(differences: &[f64]) -> Shift {
        let unequal: Vec<f64> = differences.iter().copied().filter(|it| *it != 0.0).collect();
        let ranks = ranks(&unequal.iter().map(|it| it.abs()).collect::<Vec<_>>());
        let signed_sum: f64 = ranks.iter().zip(&unequal).map(|(rank, it)| rank.copysign(*it)).sum();
        let deviation = ranks.iter().map(|rank| rank * rank).sum::<f64>().sqrt();
        let (mean, variance) = mean_and_its_variance(differences);
        Shift { mean, standard_error: variance.sqrt(), z: signed_sum / deviation }
    }

    /// The Mann-Whitney test of two independent samples, corrected for ties.
    pub fn of_samples(before: &[f64], after: &[f64]) -> Shift {
        let ranks = ranks(&[before, after].concat());
        let total = ranks.len() as f64;
        let centred = |rank: &f64| rank - (total + 1.0) / 2.0;
        let spread: f64 = ranks.iter().map(|rank| centred(rank).powi(2)).sum();
        let variance = (before.len() * after.len()) as f64 / (total * (total - 1.0)) * spread;
        let z = ranks[before.len()..].iter().map(centred).sum::<f64>() / variance.sqrt();
        let [before, after] = [before, after].map(mean_and_its_variance);
        Shift { mean: after.0 - before.0, standard_error: (before.1 + after.1).sqrt(), z }
    }

    /// The 95% confidence interval of the mean.
    pub fn interval(self) -> [f64; 2] {
        [-1.0, 1.0].map(|sign| self.mean + sign * INTERVAL_ERRORS * self.standard_error)
    }

    /// Whether chance gives such a rise at most with the probability `level`.
    pub fn is_significant(self, level: f64) -> bool {
        // Mills' inequality bounds the normal tail, which at such levels is above that of a sum of ranks.
        // Without any difference `z` is not a number.
        let tail = (-self.z * self.z / 2.0).exp() / (self.z * std::f64::consts::TAU.sqrt());
        self.z > 0.0 && tail <= level
    }
}

/// The ranks from 1. Equal values share the mean of theirs.
fn ranks(values: &[f64]) -> Vec<f64> {
    let mut order: Vec<usize> = (0..values.len()).collect();
    order.sort_by(|a, b| values[*a].total_cmp(&values[*b]));
    let mut ranks = vec![0.0; values.len()];
    let mut below = 0;
    for equal in order.chunk_by(|a, b| values[*a] == values[*b]) {
        equal
            .iter()
            .for_each(|index| ranks[*index] = below as f64 + (equal.len() + 1) as f64 / 2.0);
        below += equal.len();
    }
    ranks
}

fn mean_and_its_variance(values: &[f64]) -> (f64, f64) {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    (mean, values.iter().map(|it| (it - mean).powi(2)).sum::<f64>() / (count - 1.0) / count)
}

#[cfg(test)]
mod tests {
    use hardware::draw::RandomStreams;

    use super::*;

    /// The examples of Wikipedia's articles on both tests: W = 9 of 9 unequal pairs, and U = 25 of 36.
    #[test]
    fn statistics_are_those_of_the_textbook() {
        let pairs = Shift::of_pairs(&[15.0, -7.0, 5.0, 20.0, 0.0, -9.0, 17.0, -12.0, 5.0, -10.0]);
        assert!((pairs.z - 9.0 / 284.5_f64.sqrt()).abs() < 1e-9, "{pairs:?}");
        let samples =
            Shift::of_samples(&[12.0, 6.0, 5.0, 4.0, 3.0, 2.0], &[11.0, 10.0, 9.0, 8.0, 7.0, 1.0]);
        assert!((samples.z - (25.0 - 18.0) / 39_f64.sqrt()).abs() < 1e-9, "{samples:?}");
    }

    #[test]
    fn chance_is_significant_no_more_often_than_the_level() {
        let mut rng = RandomStreams::new(1).stream("samples", 0, 0);
        let mut alarms = [0, 0];
        for _ in 0..4_000 {
            // Ties, and a heavy tail.
            let mut draw = || (1_000 / rng.between(1, 100)) as f64;
            let [before, after] = [(); 2].map(|()| [(); 25].map(|()| draw()));
            let differences: Vec<f64> = before.iter().zip(after).map(|(a, b)| b - a).collect();
            alarms[0] += u32::from(Shift::of_pairs(&differences).is_significant(0.01));
            alarms[1] += u32::from(Shift::of_samples(&before, &after).is_significant(0.01));
        }
        assert!(alarms.iter().all(|count| (1..=40).contains(count)), "{alarms:?}");
    }
}
