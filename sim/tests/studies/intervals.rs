//! Measures how often the 95% confidence intervals of studies contain the true mean. A population
//! is a list of values, each "study" draws its seeds from that list with replacement, and the
//! list's mean is the truth. `results/measured/interval_coverage.md` has the printed tables.

use std::fs;

use hardware::draw::RandomStreams;
use host::Rng;
use statistics::summary::{SummaryStatistics, paired_mean_difference, percent_reduction};

use crate::program::{parse_json_lines, run_json, scratch_dir};

const SEED_COUNTS: [usize; 5] = [3, 5, 10, 20, 60];
const STUDIES: usize = 400;

/// How many studies had an interval, and how many of those intervals contained the truth.
#[derive(Default)]
struct Coverage {
    shown: usize,
    covered: usize,
}

impl Coverage {
    fn measure<T: Copy>(
        population: &[T],
        truth: f64,
        seeds: usize,
        interval: impl Fn(&[T]) -> Option<[f64; 2]>,
    ) -> Coverage {
        let mut rng = seeded_rng(seeds as u64);
        let mut coverage = Coverage::default();
        for _ in 0..STUDIES {
            if let Some([low, high]) = interval(&draw(population, seeds, &mut rng)) {
                coverage.shown += 1;
                coverage.covered += usize::from(low <= truth && truth <= high);
            }
        }
        coverage
    }

    fn is_at_least_90_percent(&self) -> bool {
        10 * self.covered >= 9 * self.shown
    }

    fn format(&self) -> String {
        (100 * self.covered).checked_div(self.shown).map_or("none".to_string(), |p| p.to_string())
    }
}

fn seeded_rng(key: u64) -> Rng {
    RandomStreams::new(1).stream("coverage", key, 0)
}

fn draw<T: Copy>(population: &[T], count: usize, rng: &mut Rng) -> Vec<T> {
    (0..count).map(|_| population[rng.below(population.len() as u64) as usize]).collect()
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// The percentile bootstrap, for comparison. It is slow in an unoptimised test.
fn bootstrap(values: &[f64]) -> Option<[f64; 2]> {
    let mut rng = seeded_rng(0);
    let mut means: Vec<f64> =
        (0..1_000).map(|_| mean(&draw(values, values.len(), &mut rng))).collect();
    means.sort_by(f64::total_cmp);
    Some([means[24], means[974]])
}

/// Whether to print the full tables, which takes minutes.
fn is_full_measurement() -> bool {
    std::env::var_os("FULL_COVERAGE").is_some()
}

/// Prints a population's row, and returns the numbers of seeds at which coverage is below 90%.
fn report_coverage(name: &str, population: &[f64]) -> Vec<usize> {
    let truth = mean(population);
    let zeros = 100 * population.iter().filter(|value| **value == 0.0).count() / population.len();
    let mut row = format!("| {name} | {zeros} |");
    let mut misses = Vec::new();
    for seeds in SEED_COUNTS {
        let coverage = Coverage::measure(population, truth, seeds, |values| {
            SummaryStatistics::of(values)?.interval()
        });
        if is_full_measurement() {
            row +=
                &format!(" {} /", Coverage::measure(population, truth, seeds, bootstrap).format());
        }
        row += &format!(" {} |", coverage.format());
        misses.extend((!coverage.is_at_least_90_percent()).then_some(seeds));
        let is_rare = zeros > 95;
        assert!(
            seeds < 60 || is_rare || coverage.shown > STUDIES * 9 / 10,
            "{name}: too few intervals"
        );
    }
    println!("{row}");
    misses
}

/// Returns 1,000 evenly spaced quantiles of a distribution.
fn population(quantile: fn(f64) -> f64) -> Vec<f64> {
    (0..1_000).map(|i| quantile((f64::from(i) + 0.5) / 1_000.0)).collect()
}

#[test]
#[ignore = "slow tier"]
fn intervals_cover_the_means_of_rare_and_skewed_distributions() {
    let populations = [
        ("uniform", population(|p| 100.0 + p)),
        ("exponential", population(|p| -p.ln())),
        ("1 in 2% of seeds", population(|p| f64::from(p < 0.02))),
        ("1 in 10% of seeds", population(|p| f64::from(p < 0.1))),
        ("1 in 50% of seeds", population(|p| f64::from(p < 0.5))),
        ("bursts in 15% of seeds", population(|p| (-3.0 * (p / 0.15).ln()).ceil().max(0.0))),
    ];
    for (name, values) in populations {
        assert_eq!(report_coverage(name, &values), [0; 0], "{name}");
    }
}

#[test]
fn intervals_of_many_seeds_are_not_much_wider_than_necessary() {
    let values = draw(&population(|p| p), 100, &mut seeded_rng(1));
    let [low, high] = SummaryStatistics::of(&values).unwrap().ci;
    let normal_width = 2.0 * 1.96 * (1.0 / 12.0 / 100.0_f64).sqrt();
    assert!(high - low < 1.3 * normal_width, "[{low}, {high}]");
}

#[test]
#[ignore = "slow tier"]
fn bounded_intervals_always_exist_and_cover_the_mean() {
    // The monthly elections that `tune` estimates: one disruption always causes one, another rarely.
    let values = population(|p| 30.0 + 30.0 * f64::from(p < 0.03));
    for seeds in SEED_COUNTS {
        let coverage = Coverage::measure(&values, mean(&values), seeds, |values| {
            SummaryStatistics::of_bounded(values, 60.0)?.interval()
        });
        assert!(coverage.shown == STUDIES && coverage.is_at_least_90_percent(), "{seeds}");
    }
}

#[test]
#[ignore = "slow tier"]
fn paired_intervals_cover_the_difference_and_the_reduction() {
    let mut rng = seeded_rng(2);
    let before = draw(&population(|p| (-3.0 * p.ln()).floor()), 1_000, &mut rng);
    let after = draw(&population(|p| f64::from(p < 0.2)), 1_000, &mut rng);
    let change = mean(&after) - mean(&before);
    let pairs: Vec<(f64, f64)> = before.iter().copied().zip(after).collect();
    let estimators = [
        ("paired difference", paired_mean_difference as fn(&[_]) -> _, change),
        ("percent reduction", percent_reduction, -100.0 * change / mean(&before)),
    ];
    for (name, estimate, truth) in estimators {
        for seeds in SEED_COUNTS {
            let coverage = Coverage::measure(&pairs, truth, seeds, |pairs| {
                estimate(pairs).filter(|e| e.has_interval()).map(|e| [e.low, e.high])
            });
            println!("{name}, {seeds} seeds: {}", coverage.format());
            assert!(coverage.is_at_least_90_percent(), "{name}, {seeds} seeds");
            assert!(seeds < 60 || coverage.shown == STUDIES, "{name}");
        }
    }
}

/// Runs 400 seeds of a scenario, and returns the values of each metric.
fn simulate(scenario: &str, setting: &str, metrics: &[&str]) -> Vec<Vec<f64>> {
    let out = scratch_dir(&format!("study-coverage-{scenario}"));
    run_json(&format!(
        "study {scenario} --vary {setting} --measure {} --seeds 0..400 --jobs 1 --out {}",
        metrics.join(","),
        out.display()
    ));
    let runs = parse_json_lines(&fs::read(out.join("results.jsonl")).unwrap());
    let column = |i: usize| runs.iter().filter_map(|run| run["values"][i].as_f64()).collect();
    (0..metrics.len()).map(column).collect()
}

#[test]
#[ignore = "slow tier"]
fn intervals_cover_the_means_of_simulated_metrics() {
    let elections = &["election_won", "elections_split"][..];
    let outages = &["needless_elections", "no_leader_max", "no_ack_max", "write_p99"][..];
    let mut cases = vec![("leader_crash_elects", "election_timeout=150ms..175ms", elections)];
    let required = cases.len();
    if is_full_measurement() {
        cases.extend([
            ("slow_links_tempt_voters", "election_timeout=400ms..800ms", outages),
            ("cold_start_elects", "min_acks=0", elections),
            ("swarm_elections", "min_acks=0", outages),
            ("swarm_three", "min_acks=0", outages),
            ("swarm_small", "min_acks=0", outages),
        ]);
    }
    for (index, (scenario, setting, metrics)) in cases.into_iter().enumerate() {
        for (metric, values) in metrics.iter().zip(simulate(scenario, setting, metrics)) {
            if values.iter().all(|value| *value == values[0]) {
                continue;
            }
            let misses = report_coverage(&format!("`{scenario}`: `{metric}`"), &values);
            // The other cases are measured for the published table, which reports their misses.
            assert!(misses.is_empty() || index >= required, "{scenario}, {metric}: {misses:?}");
        }
    }
}
