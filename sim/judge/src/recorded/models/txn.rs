//! Code shared by the `list-append` and `rw-register` models: micro-operations (`[f key value]`),
//! real-time edges and cycle reports.
//!
//! Both models infer dependencies from the values alone, so each value must be written to its key
//! only once. A key that breaks this rule is skipped, and the verdict is then at best unknown.
//!
//! Not checked: process order and predicates.

use util::Invalid;

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::cycle::{DependencyEdge, DependencyKind, find_forbidden_cycles};
use crate::recorded::edn::{abbreviated_edn, collection_items, symbol_text};
use crate::recorded::options::{Consistency, Model};
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// The maximum number of a key's unordered writers that get an edge from a reader that saw none of
/// them.
pub(super) const MAX_UNORDERED_WRITERS: usize = 32;
/// The maximum number of a cycle's edges to report.
const MAX_REPORTED_EDGES: usize = 24;

/// A micro-operation of a transaction.
#[derive(Clone, Copy)]
pub(super) struct MicroOp<'a> {
    pub is_write: bool,
    pub key: &'a Datum,
    pub value: &'a Datum,
}

/// Returns a transaction's micro-operations, or only its writes if it has no response.
pub(super) fn parse_micro_ops<'a>(
    view: &OpView<'a>,
    writing: &[&str],
) -> Result<Vec<MicroOp<'a>>, Invalid> {
    let wrong = || {
        view.op.invalid_op_error(&format!(
            "micro-operations must be [:r key value] or [:{} key value]",
            writing[0]
        ))
    };
    let response = view.output.filter(|output| **output != Datum::Absent);
    let Datum::List(all) = response.unwrap_or(view.input) else { return Err(wrong().into()) };
    let mut steps = Vec::new();
    for step in all {
        let [f, key, value] = collection_items(step) else { return Err(wrong().into()) };
        match symbol_text(f) {
            Some("r" | "read") if response.is_none() => {}
            Some("r" | "read") => steps.push(MicroOp { is_write: false, key, value }),
            Some(f) if writing.contains(&f) => steps.push(MicroOp { is_write: true, key, value }),
            _ => return Err(wrong().into()),
        }
    }
    Ok(steps)
}

/// Returns the isolation level to check.
pub(super) fn level_to_check(history: &ResolvedHistory<'_>) -> Consistency {
    match history.options.consistency {
        // Stale reads add only `rw` edges, which this level ignores.
        Some(Consistency::StaleReads) => Consistency::ReadCommitted,
        level => level.unwrap_or(Consistency::Serializable),
    }
}

/// Records that a key has no dependency edges, because a value was written to it twice.
pub(super) fn skip_key(history: &ResolvedHistory<'_>, outcome: &mut ConsistencyOutcome) {
    // With stale reads allowed, the key's reads are still compared with its writes.
    if !history.allows_stale_reads() {
        outcome.is_inconclusive = true;
        outcome.add_remark("keys skipped because the same value was written to them twice");
    }
}

/// Describes which properties are checked and which are not.
pub(super) fn describe_checked_properties(history: &ResolvedHistory<'_>) -> String {
    let (checked, not) = match level_to_check(history) {
        Consistency::Linearizable => ("strict serializability (G0 to G2, with real time)", None),
        Consistency::SnapshotIsolation => ("snapshot isolation (all but G2)", Some("real time")),
        Consistency::ReadCommitted => ("read committed (G0, G1a, G1b, G1c)", Some("real time")),
        _ => ("serializability (G0 to G2)", Some("real time")),
    };
    let blind = match level_to_check(history) {
        Consistency::Linearizable => "the order of concurrent blind writes",
        _ => "the order of blind writes",
    };
    let blind = (history.model == Model::RwRegister).then_some(blind);
    let not: Vec<&str> = not.into_iter().chain(blind).collect();
    if not.is_empty() {
        checked.to_string()
    } else {
        format!("{checked}; not checked: {}", not.join(", "))
    }
}

/// Detects a lost update: two transactions read the same value of a key and then both wrote to it.
/// This needs neither a cycle nor a version order.
pub(super) fn find_lost_update(
    views: &[OpView<'_>],
    level: Consistency,
    (key, value): (&Datum, &Datum),
    updaters: impl Iterator<Item = usize>,
) -> Option<Finding> {
    let mut updaters: Vec<&OpView<'_>> = updaters.map(|by| &views[by]).collect();
    updaters.sort_by_key(|view| view.return_position);
    updaters.dedup_by_key(|view| view.op_index);
    let [first, second, ..] = updaters[..] else { return None };
    let key = abbreviated_edn(key);
    let value = abbreviated_edn(value);
    let other = first.op.display_id();
    let text =
        format!("key {key}: this transaction and op {other} both read {value} and both updated it");
    let finding = second.make_finding("lost-update", text).involving([first.op_index]);
    (level != Consistency::ReadCommitted).then_some(finding)
}

/// Adds an edge from each transaction to those invoked after it completed, omitting transitive
/// edges.
fn add_real_time_edges(views: &[OpView<'_>], edges: &mut Vec<DependencyEdge<'_>>) {
    let happened = views.iter().enumerate().filter(|(_, view)| view.status != Status::Fail);
    let mut events: Vec<(i64, usize)> = happened
        .flat_map(|(i, view)| [(view.op.invoke_position, i), (view.latest_effect_position(), i)])
        .collect();
    events.sort_unstable();
    // The frontier: completed transactions that no other completed transaction follows in real
    // time.
    let mut latest: Vec<usize> = Vec::new();
    for (at, to) in events.into_iter().filter(|(at, _)| *at != i64::MAX) {
        if at == views[to].op.invoke_position {
            let key_and_values = [&Datum::Absent; 3];
            let some = latest.iter().rev().take(8 * MAX_UNORDERED_WRITERS);
            edges.extend(some.map(|from| DependencyEdge {
                from: *from,
                to,
                kind: DependencyKind::Rt,
                key_and_values,
            }));
        } else {
            let covered = latest.partition_point(|from| {
                views[*from].latest_effect_position() < views[to].op.invoke_position
            });
            latest.drain(..covered);
            latest.push(to);
        }
    }
}

/// The name of an anomaly whose cycle depends on real time.
fn realtime_anomaly_name(anomaly: &'static str) -> &'static str {
    match anomaly {
        "G0" => "G0-realtime",
        "G1c" => "G1c-realtime",
        "G-single" => "G-single-realtime",
        "G2" => "G2-realtime",
        "G-nonadjacent" | "long-fork" => "G-nonadjacent-realtime",
        already => already,
    }
}

/// Reports the forbidden cycles. Nodes past the end of `views` are writers missing from the
/// history. `timed` holds the `ww` and `rw` edges inferred from real time. They are used only if
/// the other edges form no forbidden cycle.
pub(super) fn report_cycles<'a>(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    nodes: usize,
    mut edges: Vec<DependencyEdge<'a>>,
    timed: Vec<DependencyEdge<'a>>,
    outcome: &mut ConsistencyOutcome,
) {
    if level_to_check(history) == Consistency::Linearizable {
        add_real_time_edges(views, &mut edges);
    }
    let name = |node: usize| {
        views
            .get(node)
            .map_or("an unknown writer".to_string(), |view| format!("op {}", view.op.display_id()))
    };
    let wrote = if history.model == Model::ListAppend { "appended" } else { "wrote" };
    let describe_edge = |edge: &DependencyEdge<'_>| {
        let a = name(edge.from);
        let b = name(edge.to);
        let [key, x, y] = edge.key_and_values.map(abbreviated_edn);
        match edge.kind {
            DependencyKind::Ww => format!("ww  key {key}: {a} {wrote} {x} before {b} {wrote} {y}"),
            DependencyKind::Wr => format!("wr  key {key}: {a} {wrote} {x} before {b} read {y}"),
            DependencyKind::Rw => format!("rw  key {key}: {a} read {x} before {b} {wrote} {y}"),
            DependencyKind::Rt => format!("rt  {a} returned before {b} was called"),
        }
    };
    let mut found = find_forbidden_cycles(nodes, &edges, level_to_check(history));
    if found.is_empty() && !timed.is_empty() {
        edges.extend(timed);
        found = find_forbidden_cycles(nodes, &edges, level_to_check(history));
        // A stale read orders two writes both ways. The cycle through the reader explains it
        // better.
        if found.len() > 1 {
            found.retain(|(anomaly, _)| !anomaly.starts_with("G0"));
        }
        found.iter_mut().for_each(|(anomaly, _)| *anomaly = realtime_anomaly_name(anomaly));
    }
    for (anomaly, cycle) in found {
        let members = || cycle.iter().filter_map(|edge| views.get(edge.from));
        let Some(last) = members().max_by_key(|view| view.return_position) else { continue };
        let head = format!("a cycle of {} transactions, each before the next", cycle.len());
        let mut finding =
            last.make_finding(anomaly, head).involving(members().map(|view| view.op_index));
        finding.message_lines.extend(cycle.iter().take(MAX_REPORTED_EDGES).map(describe_edge));
        finding.message_lines.extend(
            (cycle.len() > MAX_REPORTED_EDGES)
                .then(|| format!("and {} more", cycle.len() - MAX_REPORTED_EDGES)),
        );
        outcome.add_finding(finding);
    }
}
