//! The summary of a sweep as JSON. `sim/docs/output.md` describes every field.

use std::collections::{BTreeMap, BTreeSet};

use explain::result::CheckedItemCount;
use explain::root_cause::FailureCause;
use explain::saved_plans::PlanReplayReport;
use record::evidence::NoteKind;
use runner::origin::RunProvenance;
use seed::outcome::{FaultTally, exit};
use serde::Serialize;
use sweep::baseline::BaselineComparison;
use sweep::coverage::StateFaultCoverage;
use sweep::known::FailureKindKey;
use sweep::search::SiteTotals;
use sweep::tally::{RecurringNote, SurvivedCrashes};
use sweep::{SweepResult, SweepTally};

#[derive(Serialize)]
struct SummaryLineJson<'a> {
    summary: SweepSummaryJson<'a>,
}

#[derive(Serialize)]
struct SweepSummaryJson<'a> {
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
    checked: &'a [CheckedItemCount],
    kinds: Vec<FailureKindJson<'a>>,
    causes: Vec<CauseJson<'a>>,
    replay_risks: &'a BTreeSet<String>,
    survived_crashes: Option<&'a SurvivedCrashes>,
    warnings: Vec<&'a RecurringNote>,
    unchecked: Vec<&'a RecurringNote>,
    not_exercised: Vec<&'a String>,
    hidden_by_known: u64,
    sometimes: Vec<SometimesCheckJson<'a>>,
    faults: Vec<FaultTally>,
    idle: Vec<IneffectiveFaultsJson<'a>>,
    idle_share: Option<f64>,
    ineffective_fault_share: Option<f64>,
    aimed: u64,
    sites: &'a BTreeMap<String, SiteTotals>,
    measures: BTreeMap<&'a str, MetricSummaryJson<'a>>,
    coverage: Option<CoverageJson<'a>>,
    kept: &'a [PlanReplayReport],
    baseline: Option<&'a BaselineComparison>,
    origin: Option<&'a RunProvenance>,
    other_build: bool,
    differs: Option<&'a [String]>,
    upper_bound_95: Option<f64>,
    seconds: f64,
    cut_short: bool,
    interrupted: bool,
    exit: i32,
}

#[derive(Serialize)]
struct FailureKindJson<'a> {
    class: &'a str,
    check: &'a str,
    code: &'a str,
    place: &'a str,
    seeds: usize,
    first_seed: u64,
    seen_before: bool,
    more_frequent: bool,
}

#[derive(Serialize)]
struct CauseJson<'a> {
    kinds: Vec<&'a FailureKindKey>,
    cause: Option<&'a FailureCause>,
    seeds: usize,
    example_seed: u64,
    seen_before: bool,
}

#[derive(Serialize)]
struct SometimesCheckJson<'a> {
    name: &'a str,
    count: u64,
    seeds: u64,
}

#[derive(Serialize)]
struct IneffectiveFaultsJson<'a> {
    kind: &'a str,
    why: &'a str,
    count: u64,
}

#[derive(Serialize)]
struct MetricSummaryJson<'a> {
    unit: &'a str,
    p50: f64,
    max: f64,
    seeds_nonzero: Option<usize>,
    min: f64,
    p99: f64,
    worst_seed: u64,
}

#[derive(Serialize)]
struct CoverageJson<'a> {
    seeds: u64,
    growth: &'a [(u64, usize)],
    pairs: Vec<StateFaultCoverageJson<'a>>,
}

#[derive(Serialize)]
struct StateFaultCoverageJson<'a> {
    state: &'a str,
    fault: &'a str,
    seeds: u64,
    first_seed: u64,
}

/// The last line of `sweep --format json`.
pub fn render_summary_json_line(result: &SweepResult) -> String {
    let tally = &*result.tally;
    let sometimes = tally.sometimes_counts.iter().map(|(name, reached)| SometimesCheckJson {
        name,
        count: reached.times_reached,
        seeds: reached.seed_count,
    });
    let faults = tally.fault_counts.iter().map(|(kind, &[sampled, fired, effects])| FaultTally {
        kind: kind.clone(),
        drawn: sampled,
        fired,
        effects,
    });
    let idle = tally.no_effect_faults.iter().flat_map(|(kind, reasons)| {
        reasons.iter().map(move |(why, &count)| IneffectiveFaultsJson { kind, why, count })
    });
    let summary = SweepSummaryJson {
        scenario: &result.scenario.name,
        seeds: tally.seed_count,
        passed: tally.passed_count(),
        failed: tally.failed_count,
        shown: tally.symptomatic_seed_count,
        vacuous: tally.vacuous_count,
        unknown: tally.unknown_verdict_seeds.count,
        flaky: tally.flaky_count,
        again: tally.rerun_count,
        branches: tally.branches_and_branched_seeds.0,
        checked: &tally.checked_item_totals,
        kinds: failure_kinds_json(tally),
        causes: causes_json(tally),
        replay_risks: &tally.replay_risks,
        survived_crashes: tally.survived_crashes.as_ref(),
        warnings: tally.recurring_notes(NoteKind::Warning).collect(),
        unchecked: tally.recurring_notes(NoteKind::Unchecked).collect(),
        not_exercised: tally.unexercised_checks.iter().flatten().collect(),
        hidden_by_known: tally.hidden_by_known_count,
        sometimes: sometimes.collect(),
        faults: faults.collect(),
        idle: idle.collect(),
        idle_share: tally.idle_share(),
        ineffective_fault_share: tally.ineffective_fault_share(),
        aimed: tally.search.aimed_count(),
        sites: &tally.search.sites,
        measures: tally
            .metric_names()
            .filter_map(|name| Some((name, metric_json(tally, name)?)))
            .collect(),
        coverage: coverage_json(&tally.coverage),
        kept: &result.replayed_plans,
        baseline: result.baseline.as_ref(),
        origin: result.build_origin.as_ref(),
        other_build: result.build_mismatch.is_some(),
        differs: result
            .build_mismatch
            .as_ref()
            .map_or(Some(&[]), |other| other.changed_scenario_tables.as_deref()),
        upper_bound_95: tally.failure_rate_bound(),
        seconds: result.elapsed.as_secs_f64(),
        cut_short: tally.ran_out_of_time,
        interrupted: result.exit_code() == exit::INTERRUPTED,
        exit: result.exit_code(),
    };
    runner::json::to_json_line(&SummaryLineJson { summary })
}

fn failure_kinds_json(tally: &SweepTally) -> Vec<FailureKindJson<'_>> {
    let kinds = tally.failures_by_kind.iter().map(|(kind, same_kind)| FailureKindJson {
        class: &kind.class,
        check: &kind.check,
        code: &same_kind.kind.code,
        place: &kind.place,
        seeds: same_kind.seeds.len(),
        first_seed: same_kind.seeds[0],
        seen_before: tally.known_failure_kinds.contains(kind),
        more_frequent: tally.exceeded_frequency(kind).is_some(),
    });
    kinds.collect()
}

fn causes_json(tally: &SweepTally) -> Vec<CauseJson<'_>> {
    let causes = tally.failures_by_cause().into_iter().map(|failures| CauseJson {
        cause: failures.cause,
        seeds: failures.seeds.len(),
        example_seed: failures.example.failed_seed.seed,
        seen_before: failures.is_known,
        kinds: failures.kinds,
    });
    causes.collect()
}

fn metric_json<'a>(tally: &'a SweepTally, name: &str) -> Option<MetricSummaryJson<'a>> {
    let spread = tally.metric_summary(name)?;
    Some(MetricSummaryJson {
        unit: spread.unit,
        p50: spread.p50,
        max: spread.max,
        seeds_nonzero: spread.nonzero_seed_count,
        min: spread.min,
        p99: spread.p99,
        worst_seed: spread.worst_seed,
    })
}

fn coverage_json(coverage: &StateFaultCoverage) -> Option<CoverageJson<'_>> {
    let pairs = coverage.hits_by_pair.iter().map(|((state, fault), &(seeds, first_seed))| {
        StateFaultCoverageJson { state, fault, seeds, first_seed }
    });
    (coverage.seed_count > 0).then(|| CoverageJson {
        seeds: coverage.seed_count,
        growth: &coverage.growth_curve,
        pairs: pairs.collect(),
    })
}
