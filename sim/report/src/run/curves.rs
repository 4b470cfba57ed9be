//! Groups a run's series into charts, and orders those by how much they matter for this run: first
//! the ones of its symptoms and listed metrics, then the ones in which something stands out.

mod sparklines;

use std::collections::BTreeMap;

use host::human::{format_bytes, format_percent, format_significant, format_thousands};
use performance::series::{Quantity, RunSeries, Series, SeriesUnit};
use seed::scenario::Scenario;

use super::metrics::{listed_metrics, symptom_metrics};
pub use sparklines::{SparklineRun, render_sparklines};

/// How many charts are shown without being asked for.
pub(crate) const PROMINENT_CHARTS: usize = 3;
const LINES_PER_CHART_MAX: usize = 6;
/// Less than this is not worth a reader's attention, however much it has grown.
const NOTABLE_BYTES: f64 = 1e6;
const NOTABLE_COUNT: f64 = 24.0;

const ALL_FILES_INTEREST: u32 = 21;

/// Each quantity's title, and how much it matters if nothing stands out.
const QUANTITIES: [(Quantity, &str, u32); 21] = [
    (Quantity::WriteLatency, "write latency", 60),
    (Quantity::Errors, "errors", 50),
    (Quantity::Throughput, "throughput", 45),
    (Quantity::ReadLatency, "read latency", 40),
    (Quantity::OtherLatency, "command latency", 35),
    (Quantity::FileBytes, "files", 42),
    (Quantity::Leader, "leader", 25),
    (Quantity::Lease, "lease", 24),
    (Quantity::DiskUsed, "disk used", 20),
    (Quantity::DiskBusy, "disk busy", 19),
    (Quantity::DiskQueue, "disk queue", 18),
    (Quantity::CpuBusy, "cores busy", 17),
    (Quantity::CpuQueue, "core queue", 16),
    (Quantity::BytesSent, "bytes sent", 15),
    (Quantity::LinkBusy, "links busy", 14),
    (Quantity::LinkQueue, "link queue", 13),
    (Quantity::Connections, "connections", 12),
    (Quantity::FileCount, "file count", 10),
    (Quantity::OpenFiles, "open files", 11),
    (Quantity::Heap, "heap", 10),
    (Quantity::RealMemory, "memory (sampled)", 9),
];

/// The quantity that shows a metric whose name starts with one of the prefixes. The first match counts.
const METRIC_PREFIXES: [(&[&str], Quantity); 13] = [
    (&["lease"], Quantity::Lease),
    (&["election", "reelections", "needless_elections", "leader", "no_leader"], Quantity::Leader),
    (&["wal_", "table_", "disk_", "written", "write_amplification"], Quantity::FileBytes),
    (&["heap", "gc_", "oom_", "collections", "allocated"], Quantity::Heap),
    (&["fail", "unknowns", "writes_failed", "records_failed", "backpressure"], Quantity::Errors),
    (
        &["throughput", "goodput", "request_rate", "record_rate", "row_rate", "acks"],
        Quantity::Throughput,
    ),
    (&["write_", "record_", "no_ack"], Quantity::WriteLatency),
    (&["read_"], Quantity::ReadLatency),
    (&["open_files"], Quantity::OpenFiles),
    (&["files_max"], Quantity::FileCount),
    (&["connections"], Quantity::Connections),
    (&["device_syncs", "checkpoint"], Quantity::DiskBusy),
    (&["frame"], Quantity::BytesSent),
];

/// Names a chart, so that two runs can be drawn alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChartChoice {
    pub quantity: Quantity,
    pub title: &'static str,
    /// The line that stands for the chart where there is room for only one. Without it, the highest
    /// value of any line does.
    pub main_line: Option<String>,
    /// Whether the other lines are left out, because they might dwarf it.
    pub has_only_main_line: bool,
}

pub struct Line {
    pub label: String,
    pub values: Vec<Option<f64>>,
}

impl Line {
    pub fn peak(&self) -> f64 {
        self.values.iter().flatten().copied().fold(0.0, f64::max)
    }
}

impl ChartChoice {
    /// Whether the lines say which host holds something, instead of how much there is.
    pub(crate) fn shows_holders(&self) -> bool {
        matches!(self.quantity, Quantity::Leader | Quantity::Lease)
    }

    pub(crate) fn is_latency(&self) -> bool {
        is_latency(self.quantity)
    }

    /// The chart's lines in a run. A kind of file has one line, with its size on the fullest host.
    pub fn lines(&self, run: &RunSeries) -> Vec<Line> {
        let label = |series: &Series| match self.quantity {
            Quantity::FileBytes => series.detail.clone(),
            _ if self.is_latency() => series.detail.clone(),
            _ => format!("{} {}", series.host, series.detail).trim_end().to_string(),
        };
        let mut lines: Vec<Line> = Vec::new();
        for series in run.of(self.quantity) {
            let label = label(series);
            match lines.iter_mut().find(|line| line.label == label) {
                Some(line) => raise_to(&mut line.values, &series.values),
                None => lines.push(Line { label, values: series.values.clone() }),
            }
        }
        let is_crowded = lines.len() > LINES_PER_CHART_MAX && !self.shows_holders();
        if is_crowded || self.quantity == Quantity::FileBytes {
            let is_main = |line: &Line| self.main_line.as_ref() == Some(&line.label);
            lines.sort_by(|a, b| is_main(b).cmp(&is_main(a)).then(b.peak().total_cmp(&a.peak())));
            lines.truncate(LINES_PER_CHART_MAX);
            lines.retain(|line| is_main(line) || !self.has_only_main_line);
        }
        lines
    }

    /// The values of the main line. Empty if the run does not have it.
    pub(crate) fn main_values(&self, run: &RunSeries) -> Vec<Option<f64>> {
        let is_main = |line: &Line| self.main_line.as_ref().is_none_or(|it| *it == line.label);
        let mut values = Vec::new();
        for line in self.lines(run).into_iter().filter(is_main) {
            raise_to(&mut values, &line.values);
        }
        values
    }
}

fn is_latency(quantity: Quantity) -> bool {
    matches!(quantity, Quantity::WriteLatency | Quantity::ReadLatency | Quantity::OtherLatency)
}

fn raise_to(values: &mut Vec<Option<f64>>, others: &[Option<f64>]) {
    values.resize(others.len(), None);
    for (value, other) in values.iter_mut().zip(others) {
        *value = value.iter().chain(other).copied().reduce(f64::max);
    }
}

pub(crate) fn title_of(quantity: Quantity) -> &'static str {
    QUANTITIES.iter().find(|(of, ..)| *of == quantity).expect("every quantity has a title").1
}

pub(crate) fn quantity_of_metric(metric: &str) -> Option<Quantity> {
    let matches = |prefixes: &[&str]| prefixes.iter().any(|it| metric.starts_with(it));
    METRIC_PREFIXES.iter().find(|(prefixes, _)| matches(prefixes)).map(|(_, quantity)| *quantity)
}

/// The charts that `run` has data for, the most important first.
pub fn choose_charts(scenario: &Scenario, run: &RunSeries) -> Vec<ChartChoice> {
    let named: Vec<&str> = symptom_metrics(scenario).chain(listed_metrics(scenario)).collect();
    let mut ranked = BTreeMap::new();
    for (order, (quantity, title, usual)) in QUANTITIES.into_iter().enumerate() {
        if run.of(quantity).next().is_none() {
            continue;
        }
        let position = named.iter().position(|it| quantity_of_metric(it) == Some(quantity));
        let main_line = match quantity {
            Quantity::FileBytes => main_kind_of_file(run, position.map(|at| named[at])),
            _ => is_latency(quantity).then(|| "p99".to_string()),
        };
        let has_only_main_line = quantity == Quantity::FileBytes && position.is_some();
        if has_only_main_line {
            let main_line = main_kind_of_file(run, None);
            let all =
                ChartChoice { quantity, title: "all files", main_line, has_only_main_line: false };
            ranked.insert((usize::MAX, u32::MAX - ALL_FILES_INTEREST, order), all);
        }
        let chart = ChartChoice { quantity, title, main_line, has_only_main_line };
        let interest = interest(&chart, run).unwrap_or(usual);
        ranked.insert((position.unwrap_or(usize::MAX), u32::MAX - interest, order), chart);
    }
    ranked.into_values().collect()
}

/// The largest kind of file, among those in the directory after which `metric` is named if any is.
fn main_kind_of_file(run: &RunSeries, metric: Option<&str>) -> Option<String> {
    let directory = metric.and_then(|metric| metric.split('_').next());
    let is_named =
        |it: &Series| directory.is_some_and(|name| it.detail.split('/').any(|it| it == name));
    let largest = run
        .of(Quantity::FileBytes)
        .max_by(|a, b| is_named(a).cmp(&is_named(b)).then(a.peak().total_cmp(&b.peak())));
    largest.map(|series| series.detail.clone())
}

/// How much the chart matters, if something in it stands out.
fn interest(chart: &ChartChoice, run: &RunSeries) -> Option<u32> {
    let values = chart.main_values(run);
    let load: Vec<f64> = values[run.load_buckets()].iter().map(|it| it.unwrap_or(0.0)).collect();
    let peak = |part: &[f64]| part.iter().copied().fold(0.0, f64::max);
    let grown = 1.5 * peak(&load[..load.len().div_ceil(4)]);
    let has_grown = || peak(&load) >= NOTABLE_BYTES.max(grown);
    // A brief peak of descriptors is normal, as when a server forks.
    let keeps_growing = || {
        let least_of_late = load[load.len() * 3 / 4..].iter().copied().reduce(f64::min);
        least_of_late.is_some_and(|late| late >= NOTABLE_COUNT.max(grown))
    };
    let has_elections = run.elections_ns.iter().any(|at| run.load_ns.contains(at));
    match chart.quantity {
        Quantity::Leader => has_elections.then_some(70),
        Quantity::Lease => (held_share(run, Quantity::Lease) < 0.999).then_some(48),
        Quantity::ReadLatency | Quantity::OtherLatency => {
            run.of(Quantity::WriteLatency).next().is_none().then_some(60)
        }
        // Clients fail until the servers are up, and while they read back.
        Quantity::Errors => (peak(&load) == 0.0).then_some(8),
        Quantity::FileBytes | Quantity::Heap => has_grown().then_some(57),
        Quantity::OpenFiles | Quantity::Connections => keeps_growing().then_some(58),
        Quantity::DiskBusy | Quantity::CpuBusy | Quantity::LinkBusy => {
            (load.iter().sum::<f64>() >= 0.7 * load.len() as f64).then_some(55)
        }
        _ => None,
    }
}

/// For each bucket, the share of it in which any host holds the leadership or a lease.
fn held_by_any(run: &RunSeries, quantity: Quantity) -> Vec<f64> {
    let mut held = Vec::new();
    for series in run.of(quantity) {
        held.resize(series.values.len(), 0.0_f64);
        for (sum, value) in held.iter_mut().zip(&series.values) {
            *sum = (*sum + value.unwrap_or(0.0)).min(1.0);
        }
    }
    held
}

/// The share of the load, from the first holder on, in which there is one.
fn held_share(run: &RunSeries, quantity: Quantity) -> f64 {
    let held = held_by_any(run, quantity);
    let load = held.get(run.load_buckets()).unwrap_or_default();
    let since_first = &load[load.iter().position(|it| *it > 0.999).unwrap_or(0)..];
    since_first.iter().sum::<f64>() / since_first.len().max(1) as f64
}

/// Formats a time in milliseconds with three significant digits.
pub(crate) fn format_millis(ms: f64) -> String {
    match ms {
        1_000.0.. => format!("{} s", format_significant(ms / 1e3, 3)),
        0.1.. | 0.0 => format!("{} ms", format_significant(ms, 3)),
        _ => format!("{} us", format_significant(ms * 1e3, 3)),
    }
}

pub fn format_value(value: f64, unit: SeriesUnit) -> String {
    match unit {
        SeriesUnit::Millis => format_millis(value),
        SeriesUnit::Bytes => format_bytes(value as u64),
        SeriesUnit::Count => format_thousands(value as u64),
        SeriesUnit::PerSecond => format!("{}/s", format_thousands(format_significant(value, 3))),
        SeriesUnit::BytesPerSecond => format!("{}/s", format_bytes(value as u64)),
        SeriesUnit::Fraction => format_percent(value),
    }
}
