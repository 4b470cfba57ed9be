//! The output of `diff`: the first entry that differs, and then, for each host, the last entries
//! that both runs share and how each run continues. Of two seeds, also how their latencies differ.

use explain::diff::DiffResult;
use explain::trace_file::TraceLine;
use explain::verify::{DivergencePoint, HostDivergence};
use record::digest::DigestEntry;
use serde::Serialize;

use crate::run::labels::HostLabels;
use crate::run::why::changes::{LatencyChange, compare, render_changes};
use crate::table::{render_table, table_row};
use crate::text::{format_thousands, format_virtual_time};

/// The result as text. `a` and `b` name the two runs.
pub fn render_text([a, b]: [&str; 2], result: &DiffResult) -> String {
    let [total_a, total_b] = result.entry_counts.map(format_thousands);
    match &result.divergence {
        None => format!("A  {a}\nB  {b}\n  identical: all {total_a} entries match\n"),
        Some(divergence_point) => {
            format!(
                "A  {a}, {total_a} entries\nB  {b}, {total_b} entries\n{}{}",
                render_divergence(divergence_point),
                render_share_changes(result)
            )
        }
    }
}

fn share_changes(result: &DiffResult) -> Vec<LatencyChange> {
    let labels = HostLabels::default();
    result.breakdowns.as_ref().map_or(Vec::new(), |both| compare(both.each_ref(), &labels))
}

fn render_share_changes(result: &DiffResult) -> String {
    match render_changes(&share_changes(result), ["A", "B"]).as_str() {
        "" => String::new(),
        table => format!("\n  what the latencies consist of, where that differs\n{table}"),
    }
}

/// Renders the point at which two runs diverge.
pub(crate) fn render_divergence(divergence_point: &DivergencePoint) -> String {
    let [a, b] = &divergence_point.first;
    let number = a.as_ref().or(b.as_ref()).map_or(0, |e| e.number);
    let at = [a, b].into_iter().flatten().map(|e| e.at).min().unwrap_or(0);
    let mut text = format!(
        "  the runs diverge at entry {}, at {} s\n",
        format_thousands(number),
        format_instant_ns(at)
    );
    let line =
        |mark: &str, e: &DigestEntry| table_row([mark, &format_instant_ns(e.at), &e.host, &e.text]);
    let mut rows = Vec::new();
    for (mark, entry) in ["A", "B"].iter().zip([a, b]) {
        rows.push(match entry {
            Some(entry) => line(mark, entry),
            None => table_row([mark, "", "", "(run has ended)"]),
        });
    }
    text.push_str(&render_table(rows, 4, None));
    for host in &divergence_point.hosts {
        let mut rows: Vec<Vec<String>> = host.common.iter().map(|e| line(" ", e)).collect();
        for (mark, side) in ["A", "B"].iter().zip(&host.apart) {
            rows.extend(side.iter().map(|e| line(mark, e)));
        }
        text.push_str(&format!("\n  {}\n{}", host.host, render_table(rows, 4, None)));
    }
    text
}

/// Formats a time in seconds with nanosecond precision, because runs may differ by less than a
/// microsecond.
fn format_instant_ns(ns: u64) -> String {
    format!("{} {:03}", format_virtual_time(ns), ns % 1_000)
}

#[derive(Serialize)]
struct DiffJson<'a> {
    a: &'a str,
    b: &'a str,
    same: bool,
    first: Option<[Option<TraceLine>; 2]>,
    hosts: Option<Vec<HostDivergenceJson<'a>>>,
    latencies: Vec<LatencyChange>,
}

#[derive(Serialize)]
struct HostDivergenceJson<'a> {
    host: &'a str,
    common: Vec<TraceLine>,
    a: Vec<TraceLine>,
    b: Vec<TraceLine>,
}

fn host_divergence_json(divergence_point: &HostDivergence) -> HostDivergenceJson<'_> {
    let lines = |entries: &[DigestEntry]| entries.iter().map(TraceLine::from_entry).collect();
    let [a, b] = &divergence_point.apart;
    HostDivergenceJson {
        host: &divergence_point.host,
        common: lines(&divergence_point.common),
        a: lines(a),
        b: lines(b),
    }
}

/// The result as one line of JSON. `a` and `b` name the two runs.
pub fn render_json([a, b]: [&str; 2], result: &DiffResult) -> String {
    let divergence_point = result.divergence.as_ref();
    runner::json::to_json_line(&DiffJson {
        a,
        b,
        same: divergence_point.is_none(),
        latencies: share_changes(result),
        first: divergence_point
            .map(|p| p.first.each_ref().map(|entry| entry.as_ref().map(TraceLine::from_entry))),
        hosts: divergence_point.map(|p| p.hosts.iter().map(host_divergence_json).collect()),
    })
}
