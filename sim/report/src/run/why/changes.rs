//! Says which shares of a latency differ between two runs.

use performance::critical_path::{Queue, Share, Shares, TimeBreakdown, Wait};
use performance::series::OperationClass;
use serde::Serialize;

use super::format_ns;
use super::wording::{class_name, describe_share};
use crate::run::curves::format_millis;
use crate::run::labels::HostLabels;
use crate::table::{render_table, table_row};

const CHANGES_MAX: usize = 5;
/// A smaller change, as a part of the longer latency, is not listed.
const CHANGE_MIN: f64 = 0.02;

/// The shares of one latency in two runs.
#[derive(Serialize)]
pub(crate) struct LatencyChange {
    class: OperationClass,
    /// `typical` or `slowest`.
    operations: &'static str,
    latency_ns: [u64; 2],
    /// The largest change first.
    shares: Vec<ShareChange>,
}

#[derive(Serialize)]
struct ShareChange {
    wait: Wait,
    subject: String,
    thread: String,
    queue: Option<Queue>,
    text: String,
    ns: [f64; 2],
}

impl ShareChange {
    fn change_ns(&self) -> f64 {
        self.ns[1] - self.ns[0]
    }

    /// Hosts do not count, because the two runs may have different leaders.
    fn is_of(&self, share: &Share) -> bool {
        let queue = |it: &Option<Queue>| it.as_ref().map(|it| (it.is_lock, it.thread.clone()));
        self.wait == share.wait
            && self.subject == share.subject
            && self.thread == share.thread
            && queue(&self.queue) == queue(&share.queue)
    }
}

fn compare_shares(sides: [&Shares; 2], labels: &HostLabels) -> Vec<ShareChange> {
    let mut changes: Vec<ShareChange> = Vec::new();
    for (side, Shares { latency_ns, shares, .. }) in sides.into_iter().enumerate() {
        for share in shares {
            let index = changes.iter().position(|it| it.is_of(share)).unwrap_or_else(|| {
                changes.push(ShareChange {
                    wait: share.wait,
                    subject: share.subject.clone(),
                    thread: share.thread.clone(),
                    queue: share.queue.clone(),
                    text: String::new(),
                    ns: [0.0; 2],
                });
                changes.len() - 1
            });
            let change = &mut changes[index];
            let ns = share.fraction * *latency_ns as f64;
            // The hosts are those of the run in which the share is larger.
            if change.ns.iter().all(|known| *known <= ns) {
                change.text = describe_share(share, labels);
            }
            change.ns[side] += ns;
        }
    }
    changes.sort_by(|a, b| b.change_ns().abs().total_cmp(&a.change_ns().abs()));
    changes
}

/// Compares the classes of operations that both runs have.
pub fn compare([a, b]: [&TimeBreakdown; 2], labels: &HostLabels) -> Vec<LatencyChange> {
    let mut changes = Vec::new();
    for first in &a.operations {
        let Some(second) = b.operations.iter().find(|it| it.class == first.class) else { continue };
        for (operations, sides) in [
            ("typical", [&first.typical, &second.typical]),
            ("slowest", [&first.slowest, &second.slowest]),
        ] {
            changes.push(LatencyChange {
                class: first.class,
                operations,
                latency_ns: sides.map(|side| side.latency_ns),
                shares: compare_shares(sides, labels),
            });
        }
    }
    changes
}

/// A table of the changes, with a column for each run. Empty if there is nothing to compare.
pub(crate) fn render_changes(changes: &[LatencyChange], [a, b]: [&str; 2]) -> String {
    let signed =
        |ns: f64| format!("{}{}", if ns < 0.0 { '-' } else { '+' }, format_millis(ns.abs() / 1e6));
    let mut rows = vec![table_row([a, b, "change"])];
    let mut texts = vec![String::new()];
    for LatencyChange { class, operations, latency_ns: [before, after], shares } in changes {
        let which = if *operations == "typical" { "p50" } else { "slowest 1%" };
        let change = signed(*after as f64 - *before as f64);
        rows.push(vec![format_ns(*before), format_ns(*after), change]);
        texts.push(format!("{} {which}", class_name(*class)));
        let least_ns = CHANGE_MIN * *before.max(after) as f64;
        for share in shares.iter().take(CHANGES_MAX).filter(|it| it.change_ns().abs() >= least_ns) {
            let [before, after] = share.ns.map(|ns| format_millis(ns / 1e6));
            rows.push(vec![before, after, signed(share.change_ns())]);
            texts.push(format!("  {}", share.text));
        }
    }
    if changes.is_empty() {
        return String::new();
    }
    let line = |(numbers, text): (&str, String)| {
        format!("{numbers}  {text}").trim_end().to_string() + "\n"
    };
    render_table(rows, 2, Some(0)).lines().zip(texts).map(line).collect()
}
