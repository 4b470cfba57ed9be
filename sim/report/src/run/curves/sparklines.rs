//! Draws charts in the terminal, one line each. A fix is drawn beside its run, on the same scales.

use std::ops::Range;

use host::human::{count_with_noun, format_percent};
use performance::series::{Quantity, RunSeries, SPARKLINE_LEVELS as LEVELS, SeriesUnit};
use seed::Time;
use seed::outcome::Outcome;

use super::{ChartChoice, format_millis, format_value, held_by_any, held_share};
use crate::glossary::checked_glossary_term;
use crate::run::faults::faults_with_end_times;
use crate::table::{render_table, truncate_line};

/// The columns that all runs share.
const COLUMNS: usize = 60;

const LABEL_CHARS_MAX: usize = 40;
/// Marks a column in which, for some time, no host holds what the chart shows.
const GAP: char = '·';

#[derive(Clone, Copy)]
pub struct SparklineRun<'a> {
    pub heading: &'a str,
    pub outcome: &'a Outcome,
    pub series: &'a RunSeries,
}

/// The time axis of a sparkline.
#[derive(Clone, Copy)]
struct Axis {
    columns: usize,
    end_ns: Time,
}

impl Axis {
    fn times(self) -> impl Iterator<Item = Range<Time>> {
        let start_of = move |column: usize| {
            (u128::from(self.end_ns) * column as u128 / self.columns as u128) as Time
        };
        (0..self.columns).map(move |column| start_of(column)..start_of(column + 1))
    }

    /// The buckets of each column. A column after the end of the run has none.
    fn buckets(self, run: &RunSeries) -> impl Iterator<Item = Range<usize>> {
        self.times().map(|time| {
            let first = (time.start / run.bucket_ns) as usize;
            let end = if time.end >= run.end_ns { run.end_ns + run.bucket_ns } else { time.end };
            let end = (first + 1).max((end / run.bucket_ns) as usize);
            if time.start > run.end_ns { 0..0 } else { first..end }
        })
    }
}

/// Renders a heading and one line for each chart, and one for the faults if there were any.
pub fn render_sparklines(charts: &[ChartChoice], runs: &[SparklineRun<'_>]) -> String {
    let end_ns = runs.iter().map(|run| run.series.end_ns).max().unwrap_or(0).max(1);
    let axis = Axis { columns: COLUMNS / runs.len(), end_ns };
    let span = format_millis(end_ns as f64 / 1e6);
    let mut heading = vec![format!("{}, 0 to {span}", const { checked_glossary_term("curves") })];
    for run in runs {
        heading.extend([truncate_line(run.heading, axis.columns), "peak".to_string()]);
    }
    let mut rows = vec![heading];
    for chart in charts {
        let label = match (&chart.main_line, chart.quantity) {
            (Some(kind), Quantity::FileBytes) => truncate_start(kind),
            (Some(line), _) => format!("{} {line}", chart.title),
            (None, _) => chart.title.to_string(),
        };
        let cells = if chart.shows_holders() {
            runs.iter().flat_map(|run| draw_holders(chart.quantity, run, axis)).collect()
        } else {
            draw_levels(chart, runs, axis)
        };
        rows.push([vec![format!("  {label}")], cells].concat());
    }
    if runs.iter().any(|run| faults_with_end_times(run.outcome).next().is_some()) {
        let cells = runs.iter().flat_map(|run| [draw_faults(run.outcome, axis), String::new()]);
        rows.push(std::iter::once("  faults".to_string()).chain(cells).collect());
    }
    render_table(rows, 2, None)
}

/// Keeps the end of a long path, which tells the most.
fn truncate_start(path: &str) -> String {
    let excess = path.chars().count().saturating_sub(LABEL_CHARS_MAX);
    if excess == 0 {
        return path.into();
    }
    let end: String = path.chars().skip(excess + 3).collect();
    format!("...{}", &end[end.find('/').unwrap_or(0)..])
}

fn draw_levels(chart: &ChartChoice, runs: &[SparklineRun<'_>], axis: Axis) -> Vec<String> {
    let unit = chart.quantity.unit();
    let is_mean =
        matches!(unit, SeriesUnit::PerSecond | SeriesUnit::BytesPerSecond | SeriesUnit::Fraction);
    let columns_of = |run: &SparklineRun<'_>| -> Vec<Option<f64>> {
        let values = chart.main_values(run.series);
        let summarise = |buckets: Range<usize>| {
            // A series that is zero throughout is left out of its run.
            let zero = (!buckets.is_empty() && !chart.is_latency()).then_some(0.0);
            let Some(part) = values.get(buckets) else { return zero };
            let known = part.iter().flatten().copied();
            if is_mean {
                known.reduce(|a, b| a + b).map(|sum| sum / part.len() as f64)
            } else {
                known.reduce(f64::max)
            }
        };
        axis.buckets(run.series).map(summarise).collect()
    };
    let all: Vec<_> = runs.iter().map(columns_of).collect();
    let peak = |columns: &[Option<f64>]| columns.iter().flatten().copied().reduce(f64::max);
    let top = peak(&all.concat()).unwrap_or(0.0).max(f64::MIN_POSITIVE);
    // A share of time is drawn against the whole, so that an idle disk does not look full.
    let top = if unit == SeriesUnit::Fraction { 1.0 } else { top };
    let level = |value: &Option<f64>| {
        value.map_or(' ', |value| LEVELS[((value / top * 8.0) as usize).min(LEVELS.len() - 1)])
    };
    let cells = |columns: &Vec<Option<f64>>| {
        [
            columns.iter().map(level).collect(),
            peak(columns).map_or("-".into(), |it| format_value(it, unit)),
        ]
    };
    all.iter().flat_map(cells).collect()
}

/// Each column has the number of the host that holds it longest.
fn draw_holders(quantity: Quantity, run: &SparklineRun<'_>, axis: Axis) -> [String; 2] {
    let series = run.series;
    let held = held_by_any(series, quantity);
    let mark = |buckets: Range<usize>| {
        let time = |it: &&performance::series::Series| {
            (it.values[buckets.clone()].iter().flatten().sum::<f64>() * 1e6) as u64
        };
        let Some(holder) = series.of(quantity).max_by_key(time).filter(|it| time(it) > 0) else {
            return if buckets.is_empty() { ' ' } else { GAP };
        };
        // A short time without a leader is normal in an election, which the new digit shows.
        let enough = if quantity == Quantity::Lease { 0.99 } else { 0.01 };
        if held[buckets].iter().any(|share| *share < enough) {
            return GAP;
        }
        let number = holder.host.trim_start_matches('n').parse().ok();
        number.and_then(|number| char::from_digit(number, 36)).unwrap_or('#')
    };
    let summary = if quantity == Quantity::Lease {
        format!("held {}", format_percent(held_share(series, quantity)))
    } else {
        let measured = run.outcome.measure("leader_changes");
        measured.map_or(String::new(), |changes| count_with_noun(changes.value, "changes"))
    };
    [axis.buckets(series).map(mark).collect(), summary]
}

fn draw_faults(outcome: &Outcome, axis: Axis) -> String {
    let faults: Vec<_> = faults_with_end_times(outcome).map(|(it, until)| (it.at, until)).collect();
    let mark = |time: Range<Time>| {
        if faults.iter().any(|(from, _)| time.contains(from)) {
            '!'
        } else if faults.iter().any(|(from, until)| *from < time.start && *until > time.start) {
            '-'
        } else {
            ' '
        }
    };
    axis.times().map(mark).collect()
}
