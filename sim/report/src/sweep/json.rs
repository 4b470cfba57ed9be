//! The summary of a sweep as JSON. `sim/docs/output.md` describes every field.

use std::collections::BTreeMap;

use kernel::origin::Origin;
use kernel::outcome::{FaultTally, exit};
use kernel::result::Checked;
use kernel::saved_plans::Replayed;
use kernel::sweep::coverage::Coverage;
use kernel::sweep::{SweepResult, Tally};
use serde::Serialize;

#[derive(Serialize)]
struct SummaryLine<'a> {
    summary: Summary<'a>,
}

#[derive(Serialize)]
struct Summary<'a> {
    scenario: &'a str,
    seeds: u64,
    passed: u64,
    failed: u64,
    shown: u64,
    vacuous: u64,
    unknown: u64,
    flaky: u64,
    again: u64,
    branches: u64,
    checked: &'a [Checked],
    kinds: Vec<FailureKind<'a>>,
    sometimes: Vec<Sometimes<'a>>,
    faults: Vec<FaultTally>,
    idle: Vec<IneffectiveFaults<'a>>,
    measures: BTreeMap<&'a str, Metric<'a>>,
    coverage: Option<CoverageJson<'a>>,
    kept: &'a [Replayed],
    origin: Option<&'a Origin>,
    other_build: bool,
    differs: Option<&'a [String]>,
    upper_bound_95: Option<f64>,
    seconds: f64,
    cut_short: bool,
    interrupted: bool,
    exit: i32,
}

#[derive(Serialize)]
struct FailureKind<'a> {
    class: &'a str,
    check: &'a str,
    place: &'a str,
    seeds: usize,
    first_seed: u64,
    seen_before: bool,
}

#[derive(Serialize)]
struct Sometimes<'a> {
    name: &'a str,
    count: u64,
    seeds: u64,
}

#[derive(Serialize)]
struct IneffectiveFaults<'a> {
    kind: &'a str,
    why: &'a str,
    count: u64,
}

#[derive(Serialize)]
struct Metric<'a> {
    unit: &'a str,
    p50: f64,
    max: f64,
    seeds_nonzero: Option<usize>,
}

#[derive(Serialize)]
struct CoverageJson<'a> {
    seeds: u64,
    growth: &'a [(u64, usize)],
    pairs: Vec<CoveredPair<'a>>,
}

#[derive(Serialize)]
struct CoveredPair<'a> {
    state: &'a str,
    fault: &'a str,
    seeds: u64,
    first_seed: u64,
}

/// The last line of `sweep --format json`.
pub fn summary_json(result: &SweepResult) -> String {
    let tally = &*result.tally;
    let sometimes = tally.sometimes.iter().map(|(name, reached)| Sometimes {
        name,
        count: reached.count,
        seeds: reached.seeds,
    });
    let faults = tally.faults.iter().map(|(kind, &[drawn, fired, effects])| FaultTally {
        kind: kind.clone(),
        drawn,
        fired,
        effects,
    });
    let idle = tally.idle_faults.iter().flat_map(|(kind, reasons)| {
        reasons.iter().map(move |(why, &count)| IneffectiveFaults { kind, why, count })
    });
    let summary = Summary {
        scenario: &result.scenario.name,
        seeds: tally.seeds,
        passed: tally.passed(),
        failed: tally.failed,
        shown: tally.shown,
        vacuous: tally.vacuous,
        unknown: tally.unknown.seeds,
        flaky: tally.flaky,
        again: tally.reruns,
        branches: tally.branches.0,
        checked: &tally.checked,
        kinds: kinds(tally),
        sometimes: sometimes.collect(),
        faults: faults.collect(),
        idle: idle.collect(),
        measures: tally
            .metric_names()
            .filter_map(|name| Some((name, metric(tally, name)?)))
            .collect(),
        coverage: covered(&tally.coverage),
        kept: &result.replayed_plans,
        origin: result.origin.as_ref(),
        other_build: result.other_build.is_some(),
        differs: result
            .other_build
            .as_ref()
            .map_or(Some(&[]), |other| other.changed_tables.as_deref()),
        upper_bound_95: tally.failure_rate_bound(),
        seconds: result.elapsed.as_secs_f64(),
        cut_short: tally.cut_short,
        interrupted: result.exit_code() == exit::INTERRUPTED,
        exit: result.exit_code(),
    };
    kernel::json::line(&SummaryLine { summary })
}

fn kinds(tally: &Tally) -> Vec<FailureKind<'_>> {
    let kinds = tally.kinds.iter().map(|(kind, alike)| FailureKind {
        class: &kind.class,
        check: &kind.check,
        place: &kind.place,
        seeds: alike.seeds.len(),
        first_seed: alike.seeds[0],
        seen_before: tally.known.contains(kind),
    });
    kinds.collect()
}

fn metric<'a>(tally: &'a Tally, name: &str) -> Option<Metric<'a>> {
    let spread = tally.metric(name)?;
    Some(Metric {
        unit: spread.unit,
        p50: spread.p50,
        max: spread.max,
        seeds_nonzero: spread.seeds_nonzero,
    })
}

fn covered(coverage: &Coverage) -> Option<CoverageJson<'_>> {
    let pairs = coverage.pairs.iter().map(|((state, fault), &(seeds, first_seed))| CoveredPair {
        state,
        fault,
        seeds,
        first_seed,
    });
    (coverage.seeds > 0).then(|| CoverageJson {
        seeds: coverage.seeds,
        growth: &coverage.growth,
        pairs: pairs.collect(),
    })
}
