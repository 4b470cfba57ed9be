//! What transactions on lists and on registers share: their steps, `[f key value]`, the edges of real time,
//! and how a cycle is told. Both models infer who came before whom from the values alone, which needs each
//! value to be written to its key once; a key of which that is not so is left out, and the verdict is then
//! at best unknown. Left out: the order of a process's own transactions, and predicates.

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::cycle::{Edge, Kind, forbidden};
use crate::recorded::edn::{brief, items, word};
use crate::recorded::options::{Consistency, Model};
use crate::recorded::view::{Case, Finding, Outcome, View};

/// To how many writers of a key, whose order is not known, a reader that saw none of them gets an edge.
pub(super) const FAN: usize = 32;
/// The remark on a key that is left out.
pub(super) const REPEATED: &str =
    "keys that were left out because a value is written to them twice";
/// Edges of a cycle that are told.
const TOLD: usize = 24;

/// A step of a transaction.
#[derive(Clone, Copy)]
pub(super) struct Step<'a> {
    pub writes: bool,
    pub key: &'a Datum,
    pub value: &'a Datum,
}

/// The steps of a transaction; of one that was not answered only those that write.
pub(super) fn steps<'a>(view: &View<'a>, writing: &[&str]) -> Result<Vec<Step<'a>>, String> {
    let wrong =
        || view.op.wrong(&format!("steps are [:r key value] and [:{} key value]", writing[0]));
    let answer = view.output.filter(|output| **output != Datum::Absent);
    let Datum::List(all) = answer.unwrap_or(view.input) else { return Err(wrong()) };
    let mut steps = Vec::new();
    for step in all {
        let [f, key, value] = items(step) else { return Err(wrong()) };
        match word(f) {
            Some("r" | "read") if answer.is_none() => {}
            Some("r" | "read") => steps.push(Step { writes: false, key, value }),
            Some(f) if writing.contains(&f) => steps.push(Step { writes: true, key, value }),
            _ => return Err(wrong()),
        }
    }
    Ok(steps)
}

/// What is asked of the transactions.
pub(super) fn level(case: &Case<'_>) -> Consistency {
    case.options.consistency.unwrap_or(Consistency::Serializable)
}

/// What is checked, and what is not.
pub(super) fn promise(case: &Case<'_>) -> String {
    let (checked, not) = match level(case) {
        Consistency::Linearizable => ("strict serializability (G0 to G2, with real time)", None),
        Consistency::SnapshotIsolation => ("snapshot isolation (all but G2)", Some("real time")),
        Consistency::ReadCommitted => ("read committed (G0, G1a, G1b, G1c)", Some("real time")),
        _ => ("serializability (G0 to G2)", Some("real time")),
    };
    let blind = match level(case) {
        Consistency::Linearizable => "the order of concurrent blind writes",
        _ => "the order of blind writes",
    };
    let blind = (case.model == Model::RwRegister).then_some(blind);
    let not: Vec<&str> = not.into_iter().chain(blind).collect();
    if not.is_empty() {
        checked.to_string()
    } else {
        format!("{checked}; not checked: {}", not.join(", "))
    }
}

/// Of those that read the same of a key and then wrote to it, at most one can have seen what it wrote over.
/// That needs no cycle, and no order of their writes.
pub(super) fn lost_update(
    views: &[View<'_>],
    level: Consistency,
    (key, value): (&Datum, &Datum),
    updaters: impl Iterator<Item = usize>,
) -> Option<Finding> {
    let mut updaters: Vec<&View<'_>> = updaters.map(|by| &views[by]).collect();
    updaters.sort_by_key(|view| view.ret);
    updaters.dedup_by_key(|view| view.n);
    let [first, second, ..] = updaters[..] else { return None };
    let key = brief(key);
    let value = brief(value);
    let other = first.op.name();
    let text = format!("key {key}: both it and op {other} read {value}, and both changed it");
    let finding = Finding { others: vec![first.n], ..second.shows("lost-update", text) };
    (level != Consistency::ReadCommitted).then_some(finding)
}

/// From each transaction to those that began after it, without the edges that follow from others.
fn real_time(views: &[View<'_>], edges: &mut Vec<Edge<'_>>) {
    let happened = views.iter().enumerate().filter(|(_, view)| view.status != Status::Fail);
    let mut events: Vec<(i64, usize)> =
        happened.flat_map(|(i, view)| [(view.op.call, i), (view.end(), i)]).collect();
    events.sort_unstable();
    // Those that have returned, and after which none has begun that has returned too.
    let mut latest: Vec<usize> = Vec::new();
    for (at, to) in events.into_iter().filter(|(at, _)| *at != i64::MAX) {
        if at == views[to].op.call {
            let about = [&Datum::Absent; 3];
            let some = latest.iter().rev().take(8 * FAN);
            edges.extend(some.map(|from| Edge { from: *from, to, kind: Kind::Rt, about }));
        } else {
            let covered = latest.partition_point(|from| views[*from].end() < views[to].op.call);
            latest.drain(..covered);
            latest.push(to);
        }
    }
}

/// The name of an anomaly whose cycle depends on real time.
fn with_real_time(anomaly: &'static str) -> &'static str {
    match anomaly {
        "G0" => "G0-realtime",
        "G1c" => "G1c-realtime",
        "G-single" => "G-single-realtime",
        "G2" => "G2-realtime",
        "G-nonadjacent" | "long-fork" => "G-nonadjacent-realtime",
        already => already,
    }
}

/// Finds the forbidden cycles. Nodes beyond the views are writers that the history does not have.
/// `timed` are `ww` and `rw` edges that were inferred from real time; they are used only if the others form
/// no forbidden cycle.
pub(super) fn cycles<'a>(
    case: &Case<'_>,
    views: &[View<'_>],
    nodes: usize,
    mut edges: Vec<Edge<'a>>,
    timed: Vec<Edge<'a>>,
    outcome: &mut Outcome,
) {
    if level(case) == Consistency::Linearizable {
        real_time(views, &mut edges);
    }
    let name = |node: usize| {
        views.get(node).map_or("somebody".to_string(), |view| format!("op {}", view.op.name()))
    };
    let wrote = if case.model == Model::ListAppend { "appended" } else { "wrote" };
    let told = |edge: &Edge<'_>| {
        let a = name(edge.from);
        let b = name(edge.to);
        let [key, x, y] = edge.about.map(brief);
        match edge.kind {
            Kind::Ww => format!("ww  key {key}: {a} {wrote} {x} before {b} {wrote} {y}"),
            Kind::Wr => format!("wr  key {key}: {a} {wrote} {x} before {b} read {y}"),
            Kind::Rw => format!("rw  key {key}: {a} read {x} before {b} {wrote} {y}"),
            Kind::Rt => format!("rt  {a} returned before {b} was called"),
        }
    };
    let mut found = forbidden(nodes, &edges, level(case));
    if found.is_empty() && !timed.is_empty() {
        edges.extend(timed);
        found = forbidden(nodes, &edges, level(case));
        // A stale read orders two writes both ways. The cycle through the reader explains it better.
        if found.len() > 1 {
            found.retain(|(anomaly, _)| !anomaly.starts_with("G0"));
        }
        found.iter_mut().for_each(|(anomaly, _)| *anomaly = with_real_time(anomaly));
    }
    for (anomaly, cycle) in found {
        let members = || cycle.iter().filter_map(|edge| views.get(edge.from));
        let Some(last) = members().max_by_key(|view| view.ret) else { continue };
        let head = format!("a cycle of {} transactions, each before the next", cycle.len());
        let mut finding =
            Finding { others: members().map(|view| view.n).collect(), ..last.shows(anomaly, head) };
        finding.lines.extend(cycle.iter().take(TOLD).map(told));
        finding
            .lines
            .extend((cycle.len() > TOLD).then(|| format!("and {} more", cycle.len() - TOLD)));
        outcome.add(finding);
    }
}
