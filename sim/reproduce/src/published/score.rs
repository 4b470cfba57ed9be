//! Scores a row of a published report against simulated runs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use runner::claims::accept::{ClaimAgreement, Spread, compare_ordering, compare_with_published};
use runner::claims::audit::constants_affecting_claim;
use runner::claims::figure::{PrintedFigure, PublishedValue};
use runner::claims::{ClaimRow, SimulatedQuantity};
use runner::error::Error;
use seed::run::POLL_OVERHEAD_MAX_PPM;
use seed::scenario::Scenario;
use sweep::batch::{MetricValues, ScenarioRuns};

pub(crate) type RunsByScenario = BTreeMap<String, Arc<ScenarioRuns>>;

/// Scored rows and the runs that they are based on.
pub(crate) struct ClaimScores {
    pub runs_by_scenario: RunsByScenario,
    /// The rows, in the order in which they appear in their reports.
    pub rows: Vec<ScoredRow>,
    /// The worst exit code of all runs.
    pub exit_code: i32,
}

/// The simulated counterpart of a published figure.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SimulatedValue {
    /// The distribution of a metric over all seeds, and its unit.
    Spread(Spread, String),
    /// The medians of the metrics whose order is claimed, and their unit.
    Medians(Vec<f64>, String),
    /// The effective value of a setting.
    SettingValue(String),
    /// The metric is missing from some seeds. Holds the number of seeds that have it, and the
    /// number that ran.
    MissingInSomeSeeds(usize, usize),
}

/// A row of a report with its simulated value and verdict.
pub(crate) struct ScoredRow {
    /// The scenario that claims the row.
    pub scenario: Arc<Scenario>,
    pub row: ClaimRow,
    pub simulated: SimulatedValue,
    pub verdict: ClaimAgreement,
    /// The profile constants on which the row depends.
    pub profile_constants: Vec<String>,
}

impl ScoredRow {
    /// Scores a row using the runs of its scenario and of any other scenarios that it refers to.
    pub fn new(
        scenario: &Arc<Scenario>,
        row: &ClaimRow,
        batch: &RunsByScenario,
        seeds: &Range<u64>,
    ) -> Result<ScoredRow, Error> {
        let (simulated, mut verdict) = score_row(scenario, row, batch, seeds)?;
        if batch
            .get(&scenario.name)
            .is_some_and(|runs| max_poll_overhead_ppm(runs) > POLL_OVERHEAD_MAX_PPM)
        {
            verdict = ClaimAgreement::Nothing;
        }
        let charged =
            batch.get(&scenario.name).map(|runs| runs.charged_work_kinds()).unwrap_or_default();
        let constants =
            constants_affecting_claim(scenario, row, &charged).into_iter().map(|c| c.name.clone());
        let scenario = scenario.clone();
        let row = row.clone();
        let profile_constants = constants.collect();
        Ok(ScoredRow { scenario, row, simulated, verdict, profile_constants })
    }

    /// Formats the simulated value and its p5..p95 interval like the published figure.
    pub(crate) fn format_value_and_interval(&self) -> (String, String) {
        match (&self.simulated, &self.row.simulated) {
            (SimulatedValue::Spread(spread, _), SimulatedQuantity::Measure(_, printed)) => {
                let show = |value| printed.figure_for_formatting().format_in_same_unit(value);
                (show(spread.p50), format!("{}..{}", show(spread.p5), show(spread.p95)))
            }
            (
                SimulatedValue::Medians(medians, _),
                SimulatedQuantity::Order(_, PublishedValue::Order(figures)),
            ) => {
                let show = |(f, m): (&PrintedFigure, &f64)| f.format_in_same_unit(*m);
                let total: Vec<String> = figures.iter().zip(medians).map(show).collect();
                (total.join(" -> "), "-".to_string())
            }
            (SimulatedValue::SettingValue(value), _) => (value.clone(), "-".to_string()),
            (SimulatedValue::MissingInSomeSeeds(present, total), _) => {
                (format!("in {present} of {total} seeds"), "-".to_string())
            }
            _ => ("-".to_string(), "-".to_string()),
        }
    }

    /// Returns the row as one number: its median or, for an order, the last median divided by the
    /// first.
    pub fn scalar_value(&self) -> Option<f64> {
        match &self.simulated {
            SimulatedValue::Spread(spread, _) => Some(spread.p50),
            SimulatedValue::Medians(medians, _) => Some(medians.last()? / medians.first()?),
            _ => None,
        }
    }
}

/// Returns the largest fraction of virtual time that any run spent on task polls, in parts per
/// million.
pub(super) fn max_poll_overhead_ppm(runs: &ScenarioRuns) -> u64 {
    runs.results
        .values()
        .map(|run| seed::run::poll_overhead_ppm(run.polls, run.virtual_ns))
        .max()
        .unwrap_or_default()
}

fn score_row(
    scenario: &Scenario,
    row: &ClaimRow,
    batch: &RunsByScenario,
    seeds: &Range<u64>,
) -> Result<(SimulatedValue, ClaimAgreement), Error> {
    let measured = |source: &str, name: &str, figure: &PrintedFigure| {
        let runs = batch.get(source).cloned().unwrap_or_default();
        let measured = runs.metric_values(name, seeds);
        if let MetricValues::Complete(_, unit) = &measured
            && !figure.dimension.matches_unit(unit)
        {
            let location = &row.place;
            let value = &row.value;
            let text = format!(
                "{location}: claim.value: `{value}` does not match the unit of `{name}`, which \
                 is {unit}"
            );
            return Err(Error::invalid_data(text));
        }
        Ok(measured)
    };
    let missing = |present, total| {
        (SimulatedValue::MissingInSomeSeeds(present, total), ClaimAgreement::Nothing)
    };
    match &row.simulated {
        SimulatedQuantity::Setting(key) => {
            let value = scenario.effective.iter().find(|e| e.key == *key).map(|e| e.value.clone());
            Ok((SimulatedValue::SettingValue(value.unwrap_or_default()), ClaimAgreement::Nothing))
        }
        SimulatedQuantity::Measure(name, printed) => {
            match measured(&scenario.name, name, printed.figure_for_formatting())? {
                MetricValues::Partial(present, total) => Ok(missing(present, total)),
                MetricValues::Complete(spread, unit) => {
                    let scale = if row.sized { scenario.head.scale as f64 } else { 1.0 };
                    let spread = spread.times(scale);
                    Ok((
                        SimulatedValue::Spread(spread, unit),
                        compare_with_published(printed, &spread),
                    ))
                }
            }
        }
        SimulatedQuantity::Order(source, printed) => {
            let mut spreads = Vec::new();
            let mut order_unit = String::new();
            for (other, name) in source {
                let other = other.as_deref().unwrap_or(&scenario.name);
                match measured(other, name, printed.figure_for_formatting())? {
                    MetricValues::Partial(present, total) => return Ok(missing(present, total)),
                    MetricValues::Complete(spread, unit) => {
                        spreads.push(spread);
                        order_unit = unit;
                    }
                }
            }
            let PublishedValue::Order(figures) = printed else {
                unreachable!("the value of an order is parsed as an order")
            };
            let printed: Vec<f64> = figures.iter().map(PrintedFigure::value).collect();
            let verdict = compare_ordering(&printed, &spreads);
            let medians = spreads.iter().map(|spread| spread.p50).collect();
            Ok((SimulatedValue::Medians(medians, order_unit), verdict))
        }
    }
}
