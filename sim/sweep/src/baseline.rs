//! The baseline: the metrics of each seed of an earlier sweep, with which a later one is compared. Its
//! file has one JSON object per line and scenario, in format 1:
//! `{format, scenario, test, metrics: {NAME: [[seed, value], ...]}, traced_seeds, waits}`.

mod comparison;

use std::collections::BTreeMap;
use std::path::Path;

use performance::series::OperationClass;
use runner::error::Error;
use runner::hash::{short_hash, without_hash};
use runner::json::to_json_line;
use runner::stored_text;
use seed::scenario::Scenario;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use util::{Invalid, invalid};

use super::tally::SweepTally;
pub use comparison::{BaselineComparison, Regression};

const FORMAT: u64 = 1;
/// The runs that a comparison needs, with room for some that fail. Half of those of a search are aimed.
pub fn run_count_min(is_search: bool) -> u64 {
    if is_search { 60 } else { 30 }
}

/// Tracing costs twice a seed's time, and the shares of a latency vary little between seeds.
const TRACED_SEEDS_MAX: usize = 5;

/// The operations whose critical paths explain a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TracedOperations {
    /// The writes around the median.
    TypicalWrites,
    /// The slowest 1% of them.
    SlowestWrites,
    /// The reads around the median.
    TypicalReads,
    /// The slowest 1% of them.
    SlowestReads,
}

impl TracedOperations {
    /// The typical and the slowest operations of a class.
    pub fn of(class: OperationClass) -> Option<[TracedOperations; 2]> {
        match class {
            OperationClass::Write => Some([Self::TypicalWrites, Self::SlowestWrites]),
            OperationClass::Read => Some([Self::TypicalReads, Self::SlowestReads]),
            OperationClass::Other => None,
        }
    }
}

/// One share of a latency.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TracedWait {
    /// Whose latency it is a share of.
    pub operations: TracedOperations,
    /// Identifies it across builds. It names no host, because another may lead.
    pub key: String,
    /// Its median over the traced seeds, in milliseconds.
    pub ms: f64,
}

/// What a sweep of one scenario measured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Baseline {
    format: u64,
    scenario: String,
    /// A hash of the load and the faults. With others, the same system has other metrics.
    test: String,
    /// The seeds and their values, for each metric that is compared.
    metrics: BTreeMap<String, Vec<(u64, f64)>>,
    /// The seeds that `waits` is from.
    pub traced_seeds: Vec<u64>,
    /// Where the time of their operations went.
    pub waits: Vec<TracedWait>,
}

fn hash_of_test(scenario: &Scenario) -> String {
    let is_test = |key: &str| {
        let table = key.split('.').next().unwrap_or(key);
        // Paths depend on the machine.
        ["duration", "recovery", "workload", "fault", "swarm"].contains(&table)
            && ![".project", ".run", ".files"].iter().any(|name| key.ends_with(name))
    };
    let settings = scenario.explicit_settings().filter(|it| is_test(&it.key));
    short_hash(
        settings.map(|it| format!("{}={}\n", it.key, it.value)).collect::<String>().as_bytes(),
    )
}

impl Baseline {
    /// The metrics of a sweep, without `waits`. An aimed run has no counterpart in another build, and a
    /// seed that failed may have ended early, so neither counts.
    pub fn of(scenario: &Scenario, tally: &SweepTally) -> Baseline {
        let failed: std::collections::BTreeSet<u64> =
            tally.failures_by_kind.values().flat_map(|it| &it.seeds).copied().collect();
        let counts = |(seed, _): &(u64, f64)| {
            !failed.contains(seed) && tally.search.aimed_run(*seed).is_none()
        };
        let values_of = |name: &str| {
            let mut values: Vec<_> = tally.metric_values(name).filter(counts).collect();
            values.sort_by_key(|(seed, _)| *seed);
            (!values.is_empty()).then(|| (name.to_string(), values))
        };
        let metrics: BTreeMap<_, _> = comparison::stored_metrics().filter_map(values_of).collect();
        let seeds = metrics.get(comparison::ACKS).into_iter().flatten();
        Baseline {
            format: FORMAT,
            scenario: without_hash(&scenario.name).to_string(),
            test: hash_of_test(scenario),
            traced_seeds: seeds
                .filter(|(_, acks)| *acks > 0.0)
                .map(|(seed, _)| *seed)
                .take(TRACED_SEEDS_MAX)
                .collect(),
            metrics,
            waits: Vec::new(),
        }
    }

    /// Says why no later sweep could be compared with it, if so.
    pub fn shortcoming(&self) -> Option<String> {
        let seeds = self.metrics.values().map(Vec::len).max().unwrap_or(0);
        let least = comparison::SEEDS_MIN;
        (seeds < least).then(|| format!("not remembered: a baseline needs {least} seeds that did not fail and were not aimed, and this sweep has {seeds}"))
    }
}

/// The contents of a baseline file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BaselineFile {
    by_scenario: BTreeMap<String, Baseline>,
}

impl BaselineFile {
    /// Reads a file, which must exist.
    pub fn read(path: &Path) -> Result<BaselineFile, Error> {
        let mut file = BaselineFile::default();
        stored_text::for_each_line(path, |line| {
            if !line.trim().is_empty() {
                file.insert(parse_line(line)?);
            }
            Ok(())
        })?;
        Ok(file)
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        self.by_scenario.values().map(to_json_line).collect()
    }

    /// Replaces the baseline of its scenario.
    pub fn insert(&mut self, baseline: Baseline) {
        self.by_scenario.insert(baseline.scenario.clone(), baseline);
    }

    /// The baseline of the same scenario as `current`.
    pub fn counterpart(&self, current: &Baseline) -> Option<&Baseline> {
        self.by_scenario.get(&current.scenario)
    }

    /// Whether any baseline was measured with the load and the faults of `scenario`.
    pub fn has_test_of(&self, scenario: &Scenario) -> bool {
        let test = hash_of_test(scenario);
        self.by_scenario.values().any(|baseline| baseline.test == test)
    }

    /// Finds the metrics in which `current` is clearly worse.
    pub fn compare(&self, current: &Baseline) -> BaselineComparison {
        match self.counterpart(current) {
            Some(before) if before.test != current.test => BaselineComparison::not_made(format!(
                "not compared: the baseline of `{}` has another duration, workload or faults; give each test its \
                 own file, and remember it again when it changes",
                current.scenario
            )),
            Some(before) => comparison::compare(before, current, self.by_scenario.len()),
            None => BaselineComparison::not_made(format!(
                "not compared: the file has no baseline of `{}`",
                current.scenario
            )),
        }
    }
}

fn parse_line(line: &str) -> Result<Baseline, Invalid> {
    // A `Value` of a million seeds would take gigabytes.
    #[derive(Deserialize)]
    struct Header {
        format: u64,
        #[serde(rename = "metrics")]
        _metrics: IgnoredAny,
    }
    if let Ok(Header { format, .. }) = serde_json::from_str(line)
        && format != FORMAT
    {
        return Err(invalid!(
            "unsupported format {format}; this version reads format {FORMAT}, so use a newer version"
        ));
    }
    let baseline: Baseline = serde_json::from_str(line).map_err(|error| {
        invalid!("not {}: {error}", if error.is_data() { "a baseline" } else { "JSON" })
    })?;
    if baseline.metrics.values().flatten().any(|(_, value)| *value < 0.0) {
        return Err("a metric is negative".into());
    }
    Ok(baseline)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LINE: &str = r#"{"format":1,"scenario":"s","test":"t","metrics":{"acks":[[0,9.0],[1,8.0]],"write_p50":[[0,1.5]]},"traced_seeds":[0],"waits":[{"operations":"typical_writes","key":"fsync","ms":1.0}]}"#;

    proptest! {
        #[test]
        fn a_damaged_line_is_compared_or_rejected(at in 0..LINE.len(), len in 0..9usize, insert in "[ -~]{0,4}") {
            let line = format!("{}{insert}{}", &LINE[..at], &LINE[(at + len).min(LINE.len())..]);
            if let Ok(baseline) = parse_line(&line) {
                let comparison = comparison::compare(&baseline, &parse_line(LINE).unwrap(), 1);
                prop_assert!(comparison.regressions.is_empty());
            }
        }
    }

    #[test]
    fn only_the_hash_of_a_storm_is_dropped() {
        assert_eq!(
            ["kv-6988a873", "my-service", "kv"].map(without_hash),
            ["kv", "my-service", "kv"]
        );
    }
}
