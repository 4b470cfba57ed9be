//! The output of `diff`: the first entry that differs, and then, for each host, the last entries that both
//! runs share and how each run continues.

use kernel::diff::DiffResult;
use kernel::digest::Entry;
use kernel::trace_file::TraceLine;
use kernel::verify::{HostParting, Parting};
use serde::Serialize;

use crate::table::{row, table};
use crate::text::{grouped, instant};

/// The result as text. `a` and `b` name the two runs.
pub fn text([a, b]: [&str; 2], result: &DiffResult) -> String {
    let [total_a, total_b] = result.totals.map(grouped);
    match &result.parting {
        None => format!("A  {a}\nB  {b}\n  identical: all {total_a} entries match\n"),
        Some(parting) => {
            format!("A  {a}, {total_a} entries\nB  {b}, {total_b} entries\n{}", divergence(parting))
        }
    }
}

/// Renders the point at which two runs diverge.
pub(crate) fn divergence(parting: &Parting) -> String {
    let [a, b] = &parting.first;
    let number = a.as_ref().or(b.as_ref()).map_or(0, |e| e.number);
    let at = [a, b].into_iter().flatten().map(|e| e.at).min().unwrap_or(0);
    let mut text =
        format!("  the runs diverge at entry {}, at {} s\n", grouped(number), exactly(at));
    let line = |mark: &str, e: &Entry| row([mark, &exactly(e.at), &e.host, &e.text]);
    let mut rows = Vec::new();
    for (mark, entry) in ["A", "B"].iter().zip([a, b]) {
        rows.push(match entry {
            Some(entry) => line(mark, entry),
            None => row([mark, "", "", "(run has ended)"]),
        });
    }
    text.push_str(&table(rows, 4, None));
    for host in &parting.hosts {
        let mut rows: Vec<Vec<String>> = host.common.iter().map(|e| line(" ", e)).collect();
        for (mark, side) in ["A", "B"].iter().zip(&host.apart) {
            rows.extend(side.iter().map(|e| line(mark, e)));
        }
        text.push_str(&format!("\n  {}\n{}", host.host, table(rows, 4, None)));
    }
    text
}

/// Formats a time in seconds with nanosecond precision, because runs may differ by less than a
/// microsecond.
fn exactly(ns: u64) -> String {
    format!("{} {:03}", instant(ns), ns % 1_000)
}

#[derive(Serialize)]
struct Line<'a> {
    a: &'a str,
    b: &'a str,
    same: bool,
    first: Option<[Option<TraceLine>; 2]>,
    hosts: Option<Vec<Host<'a>>>,
}

#[derive(Serialize)]
struct Host<'a> {
    host: &'a str,
    common: Vec<TraceLine>,
    a: Vec<TraceLine>,
    b: Vec<TraceLine>,
}

fn host(parting: &HostParting) -> Host<'_> {
    let lines = |entries: &[Entry]| entries.iter().map(TraceLine::of).collect();
    let [a, b] = &parting.apart;
    Host { host: &parting.host, common: lines(&parting.common), a: lines(a), b: lines(b) }
}

/// The result as one line of JSON. `a` and `b` name the two runs.
pub fn json([a, b]: [&str; 2], result: &DiffResult) -> String {
    let parting = result.parting.as_ref();
    kernel::json::line(&Line {
        a,
        b,
        same: parting.is_none(),
        first: parting.map(|p| p.first.each_ref().map(|entry| entry.as_ref().map(TraceLine::of))),
        hosts: parting.map(|p| p.hosts.iter().map(host).collect()),
    })
}
