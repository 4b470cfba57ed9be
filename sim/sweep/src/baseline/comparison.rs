//! Decides which metrics of a sweep are clearly worse than in its baseline.

use std::collections::BTreeMap;

use serde::Serialize;
use statistics::shift::Shift;
use util::statistics::quantile;

use super::Baseline;
use super::TracedOperations::{self, SlowestReads, SlowestWrites, TypicalReads, TypicalWrites};

/// The probability that an unchanged build fails, over all metrics and scenarios of a file.
const FALSE_ALARM_RATE_MAX: f64 = 0.01;
/// With very many seeds any change is significant, so a metric must also be worse by this factor.
const RATIO_MIN: f64 = 1.1;
/// With fewer seeds, not even a metric that is worse in every one would be significant.
pub(super) const SEEDS_MIN: usize = 25;
/// A metric that is worse by this factor gets a warning if it is significant by itself, at this level.
const SUSPECTED_RATIO_MIN: f64 = 1.5;
const SUSPECTED_LEVEL: f64 = 0.01;
pub(super) const ACKS: &str = "acks";

/// How a metric gets worse.
#[derive(Clone, Copy)]
enum Kind {
    Latency(TracedOperations),
    /// The lower, the worse.
    Rate,
    /// It is often zero, so it is compared after adding this much.
    Loss(f64),
    /// More work done would raise it too, so it must also rise for each acknowledged operation. It is
    /// compared after adding this much, so that one more small file or message is no regression.
    Cost(f64),
}

const TIME: Kind = Kind::Loss(20.0);
const COUNT: Kind = Kind::Loss(1.0);
const ITEMS: Kind = Kind::Cost(20.0);
const BYTES: Kind = Kind::Cost(4_096.0);
/// Bytes that come in whole blocks.
const BLOCKS: Kind = Kind::Cost(16.0 * 4_096.0);

/// Other metrics count what is neither good nor bad, or repeat one of these.
#[rustfmt::skip]
const METRICS: &[(&str, Kind)] = &[
    ("write_p50", Kind::Latency(TypicalWrites)), ("write_p99", Kind::Latency(SlowestWrites)),
    ("write_mean", Kind::Latency(TypicalWrites)),
    ("read_p50", Kind::Latency(TypicalReads)), ("read_p99", Kind::Latency(SlowestReads)),
    ("record_p50", Kind::Latency(TypicalWrites)), ("record_p99", Kind::Latency(SlowestWrites)),
    ("calm_write_p99", Kind::Latency(SlowestWrites)), ("calm_read_p99", Kind::Latency(SlowestReads)),
    ("throughput", Kind::Rate), ("record_rate", Kind::Rate), ("row_rate", Kind::Rate),
    ("no_ack_max", TIME), ("no_leader_total", TIME), ("lease_gap_total", TIME),
    ("outage_after_fault_max", Kind::Loss(200.0)), ("recovery_time", Kind::Loss(1.0)),
    ("snapshot_max", Kind::Loss(1.0)), ("thread_late_max", TIME),
    ("catch_up_max", TIME), ("isr_rejoin_max", TIME), ("recovery_batches", Kind::Loss(10.0)),
    ("consumer_lag_p50", Kind::Loss(0.1)), ("consumer_lag_p99", Kind::Loss(1.0)),
    ("reelections", COUNT), ("generations", COUNT), ("snapshots_installed", COUNT),
    ("failures", COUNT), ("unknowns", COUNT), ("records_failed", COUNT),
    ("open_files_max", Kind::Loss(10.0)), ("connections_max", Kind::Loss(10.0)),
    ("disk_used_max", BLOCKS), ("written_bytes", BLOCKS), ("file_written_bytes", BYTES),
    ("wal_bytes_max", BYTES), ("heap_max", BYTES), ("frame_bytes", BYTES),
    ("device_syncs", ITEMS), ("frames", ITEMS), ("files_max", ITEMS), ("snapshots", Kind::Cost(1.0)),
];

pub(super) fn stored_metrics() -> impl Iterator<Item = &'static str> {
    METRICS.iter().map(|(name, _)| *name).chain([ACKS])
}

/// A metric that is clearly worse than in the baseline.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Regression {
    /// Its name.
    pub metric: &'static str,
    /// Its geometric mean over the seeds, divided by that of the baseline.
    pub ratio: f64,
    /// The 95% confidence interval of the ratio.
    pub interval: [f64; 2],
    /// A seed that shows it, neither the most nor the least.
    pub seed: u64,
    /// That seed's value.
    pub value: f64,
    /// The same seed's value in the baseline, or the baseline's median if it has other seeds.
    pub baseline_value: f64,
    /// The operations whose waits may explain it.
    #[serde(skip)]
    pub explained_by: Option<TracedOperations>,
    /// The share of their time that has grown most, if it is known.
    pub grown_share: Option<String>,
}

/// The result of comparing a sweep with its baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct BaselineComparison {
    /// The number of metrics that were compared.
    pub metrics: usize,
    /// The most seeds that a metric had on both sides.
    pub seeds: usize,
    /// The worst first.
    pub regressions: Vec<Regression>,
    /// The metrics that are much worse, but in too few seeds to rule out chance.
    pub suspected: Vec<Regression>,
    /// The metrics that the baseline has, and most seeds now lack.
    pub missing: Vec<&'static str>,
    /// Why nothing was compared or remembered, if so.
    pub not_compared: Option<String>,
}

impl BaselineComparison {
    /// A comparison that could not be made.
    pub fn not_made(why: String) -> BaselineComparison {
        BaselineComparison { not_compared: Some(why), ..BaselineComparison::default() }
    }
}

type Values = BTreeMap<u64, f64>;

/// One metric in the baseline and now, as logarithms that rise if it gets worse.
struct Badness([Values; 2]);

impl Badness {
    fn of(values: &[Values; 2], kind: Kind) -> Badness {
        let badness = |value: f64| match kind {
            Kind::Latency(_) => value.max(1e-6).ln(),
            Kind::Rate => -(value + 1e-3).ln(),
            Kind::Loss(offset) | Kind::Cost(offset) => (value + offset).ln(),
        };
        Badness(
            values
                .each_ref()
                .map(|side| side.iter().map(|(seed, it)| (*seed, badness(*it))).collect()),
        )
    }

    /// Each seed that both sides have, with its difference. `None` if those are a minority.
    fn pairs(&self) -> Option<Vec<(u64, f64)>> {
        let [before, after] = &self.0;
        let pairs: Vec<_> =
            after.iter().filter_map(|(seed, it)| Some((*seed, it - before.get(seed)?))).collect();
        (pairs.len() >= SEEDS_MIN.max(before.len().min(after.len()) / 2)).then_some(pairs)
    }

    fn shift(&self) -> Shift {
        let Some(pairs) = self.pairs() else {
            let [before, after] =
                self.0.each_ref().map(|side| side.values().copied().collect::<Vec<_>>());
            return Shift::of_samples(&before, &after);
        };
        Shift::of_pairs(&pairs.iter().map(|(_, difference)| *difference).collect::<Vec<_>>())
    }

    fn per_acknowledgement(mut self, acks: &[Values; 2]) -> Badness {
        for (side, acks) in self.0.iter_mut().zip(acks) {
            side.iter_mut()
                .for_each(|(seed, it)| *it -= (acks.get(seed).unwrap_or(&0.0) + 1.0).ln());
        }
        self
    }
}

fn median_entry(mut entries: Vec<(u64, f64)>) -> Option<(u64, f64)> {
    entries.sort_by(|a, b| a.1.total_cmp(&b.1));
    quantile(&entries, 500_000).copied()
}

fn regression(
    metric: &'static str,
    kind: Kind,
    values: &[Values; 2],
    acks: &[Values; 2],
    level: f64,
) -> Option<Regression> {
    let is_worse =
        |it: Shift| it.is_significant(level) && it.mean >= RATIO_MIN.ln() && it.interval()[0] > 0.0;
    let badness = Badness::of(values, kind);
    let shift = Some(badness.shift()).filter(|it| is_worse(*it))?;
    let [before, after] = values;
    let median_of = |side: &Values| median_entry(side.clone().into_iter().collect());
    let (seed, baseline_value) = match badness.pairs() {
        Some(pairs) => {
            let (seed, _) =
                median_entry(pairs.into_iter().filter(|(_, it)| *it >= RATIO_MIN.ln()).collect())?;
            (seed, before[&seed])
        }
        None => (median_of(after)?.0, median_of(before)?.1),
    };
    if matches!(kind, Kind::Cost(_)) && !is_worse(badness.per_acknowledgement(acks).shift()) {
        return None;
    }
    let ratio = |log: f64| if matches!(kind, Kind::Rate) { (-log).exp() } else { log.exp() };
    let mut interval = shift.interval().map(ratio);
    interval.sort_by(f64::total_cmp);
    let explained_by = match kind {
        Kind::Latency(operations) => Some(operations),
        Kind::Rate => Some(TypicalWrites),
        Kind::Loss(_) | Kind::Cost(_) => None,
    };
    Some(Regression {
        metric,
        ratio: ratio(shift.mean),
        interval,
        seed,
        value: after[&seed],
        baseline_value,
        explained_by,
        grown_share: None,
    })
}

/// `scenario_count` is the number of such comparisons, among which the false alarms are divided.
pub(super) fn compare(
    before: &Baseline,
    after: &Baseline,
    scenario_count: usize,
) -> BaselineComparison {
    let values_of = |name: &str| {
        [before, after]
            .map(|side| side.metrics.get(name).into_iter().flatten().copied().collect::<Values>())
    };
    let seed_count = |values: &[Values; 2]| values[0].len().min(values[1].len());
    let all: Vec<_> = METRICS.iter().map(|(name, kind)| (*name, *kind, values_of(name))).collect();
    let seeds = all.iter().map(|(.., values)| seed_count(values)).max().unwrap_or(0);
    if seeds < SEEDS_MIN {
        return BaselineComparison::not_made(format!(
            "not compared with the baseline: each side needs {SEEDS_MIN} seeds that did not fail and were not \
             aimed, and one has {seeds}"
        ));
    }
    let compared: Vec<_> =
        all.iter().filter(|(.., values)| seed_count(values) >= SEEDS_MIN).collect();
    // Bonferroni's correction holds however the metrics depend on each other.
    let level = FALSE_ALARM_RATE_MAX / (compared.len() * scenario_count) as f64;
    let acks = values_of(ACKS);
    let worse_at = |level| {
        let mut worse: Vec<_> = compared
            .iter()
            .filter_map(|(name, kind, values)| regression(name, *kind, values, &acks, level))
            .collect();
        worse.sort_by(|a, b| b.ratio.ln().abs().total_cmp(&a.ratio.ln().abs()));
        worse
    };
    let regressions = worse_at(level);
    let mut suspected = worse_at(SUSPECTED_LEVEL);
    suspected
        .retain(|it| it.ratio.ln().abs() >= SUSPECTED_RATIO_MIN.ln() && !regressions.contains(it));
    // Two small samples of other seeds differ that much by their faults alone.
    suspected.retain(|it| Badness::of(&values_of(it.metric), COUNT).pairs().is_some());
    // A sweep with fewer seeds has fewer values of every metric.
    let sizes =
        [0, 1].map(|side| all.iter().map(|(.., values)| values[side].len()).max().unwrap_or(0));
    let is_missing = |[before, after]: &[Values; 2]| {
        before.len() >= SEEDS_MIN && 2 * after.len() * sizes[0] < before.len() * sizes[1]
    };
    let missing =
        all.iter().filter(|(.., values)| is_missing(values)).map(|(name, ..)| *name).collect();
    BaselineComparison {
        metrics: compared.len(),
        seeds,
        regressions,
        suspected,
        missing,
        not_compared: None,
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Each metric is its factor times a value that differs tenfold between seeds.
    fn baseline(seeds: Range<u64>, factors: &[(&str, f64)]) -> Baseline {
        let values = |factor: f64| {
            seeds.clone().map(|seed| (seed, factor * (100 + seed * 37 % 900) as f64)).collect()
        };
        let metrics =
            factors.iter().map(|(name, factor)| (name.to_string(), values(*factor))).collect();
        Baseline {
            format: 1,
            scenario: "s".into(),
            test: String::new(),
            metrics,
            traced_seeds: Vec::new(),
            waits: Vec::new(),
        }
    }

    fn worse(seeds: Range<u64>, factors: &[(&str, f64)]) -> Vec<&'static str> {
        let unchanged: Vec<_> = factors.iter().map(|(name, _)| (*name, 1.0)).collect();
        let before = baseline(0..seeds.end - seeds.start, &unchanged);
        compare(&before, &baseline(seeds, factors), 20)
            .regressions
            .iter()
            .map(|it| it.metric)
            .collect()
    }

    #[test]
    fn a_fifth_slower_is_found_with_the_fewest_seeds() {
        assert_eq!(
            worse(0..25, &[("write_p50", 1.2), ("read_p50", 1.05), ("throughput", 0.7)]),
            ["throughput", "write_p50"]
        );
    }

    #[test]
    fn other_seeds_need_more_of_them() {
        assert!(worse(100..125, &[("write_p50", 1.2)]).is_empty());
        assert_eq!(worse(1_000..1_600, &[("write_p50", 1.2)]), ["write_p50"]);
    }

    #[test]
    fn doing_more_work_is_no_regression() {
        assert!(
            worse(
                0..50,
                &[("acks", 2.0), ("throughput", 2.0), ("frames", 2.0), ("write_p50", 0.5)]
            )
            .is_empty()
        );
        assert_eq!(worse(0..50, &[("acks", 1.0), ("frames", 2.0)]), ["frames"]);
    }

    #[test]
    fn one_more_small_file_is_no_regression() {
        let with_files = |count: f64| {
            let mut side = baseline(0..30, &[]);
            for (name, each) in
                [("files_max", 1.0), ("disk_used_max", 4_096.0), ("file_written_bytes", 40.0)]
            {
                side.metrics.insert(name.into(), (0..30).map(|it| (it, count * each)).collect());
            }
            side
        };
        assert_eq!(compare(&with_files(3.0), &with_files(4.0), 1).regressions, []);
        assert_eq!(compare(&with_files(3.0), &with_files(40.0), 1).regressions.len(), 3);
    }

    #[test]
    fn a_few_much_worse_seeds_and_a_lost_metric_are_named() {
        let before = baseline(0..30, &[("write_p50", 1.0), ("read_p50", 1.0)]);
        let mut after = baseline(0..30, &[("write_p50", 1.0)]);
        after.metrics.get_mut("write_p50").unwrap()[..10]
            .iter_mut()
            .for_each(|(_, value)| *value *= 100.0);
        let comparison = compare(&before, &after, 20);
        assert_eq!(
            (comparison.suspected[0].metric, comparison.missing),
            ("write_p50", vec!["read_p50"])
        );
    }
}
