//! The data of the curves in a run's HTML report. `run_curves.js` draws them.

use performance::series::RunSeries;
use seed::outcome::Outcome;
use serde::Serialize;

use crate::run::curves::{ChartChoice, PROMINENT_CHARTS, choose_charts};
use crate::run::faults::faults_with_end_times;
use crate::run::text::RunReport;

/// More faults than this would shade the whole plot.
const SHADED_FAULTS_MAX: usize = 400;

#[derive(Serialize)]
pub(super) struct CurvesData<'a> {
    charts: Vec<ChartData>,
    /// How many charts are shown at first.
    prominent: usize,
    /// The run, and then its fix.
    runs: Vec<RunData<'a>>,
}

#[derive(Serialize)]
struct ChartData {
    title: &'static str,
    unit: &'static str,
    holders: bool,
    latency: bool,
}

#[derive(Serialize)]
struct RunData<'a> {
    name: &'a str,
    bucket: u64,
    end: u64,
    elections: &'a [u64],
    faults: Vec<(u64, u64, &'a str)>,
    /// For each chart.
    lines: Vec<Vec<LineData>>,
}

#[derive(Serialize)]
struct LineData {
    label: String,
    /// Exact, unlike the values.
    peak: f64,
    values: Vec<Option<f32>>,
}

/// Three digits are more than a plot shows, and keep the file small.
fn rounded(value: f64) -> f32 {
    format!("{value:.2e}").parse().unwrap_or_default()
}

fn run_data<'a>(
    charts: &[ChartChoice],
    outcome: &'a Outcome,
    series: &'a RunSeries,
) -> RunData<'a> {
    let lines_of = |chart: &ChartChoice| {
        let lines = chart.lines(series).into_iter().map(|line| LineData {
            peak: line.peak(),
            values: line.values.iter().map(|value| value.map(rounded)).collect(),
            label: line.label,
        });
        lines.collect()
    };
    let faults = faults_with_end_times(outcome).take(SHADED_FAULTS_MAX);
    RunData {
        name: &outcome.scenario,
        bucket: series.bucket_ns,
        end: series.end_ns,
        elections: &series.elections_ns,
        faults: faults.map(|(fault, until)| (fault.at, until, fault.kind.as_str())).collect(),
        lines: charts.iter().map(lines_of).collect(),
    }
}

pub(super) fn build_curves_data<'a>(report: &RunReport<'a>) -> CurvesData<'a> {
    let charts = report.series.map_or(Vec::new(), |it| choose_charts(report.scenario, it));
    let own = report.series.map(|series| (report.outcome, series));
    let runs = own.into_iter().chain(report.fix_outcome.zip(report.fix_series));
    let describe = |chart: &ChartChoice| ChartData {
        title: chart.title,
        unit: chart.quantity.unit().as_str(),
        holders: chart.shows_holders(),
        latency: chart.is_latency(),
    };
    CurvesData {
        charts: charts.iter().map(describe).collect(),
        prominent: PROMINENT_CHARTS,
        runs: runs.map(|(outcome, series)| run_data(&charts, outcome, series)).collect(),
    }
}
