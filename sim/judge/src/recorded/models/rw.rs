//! Elle's rw-register checker, for transactions that read and write registers. A write destroys the
//! previous value, so the version order is only partly known: the initial value precedes all
//! others, and a value that a transaction read precedes the value it wrote. Only edges that follow
//! from these rules are added, so the check is sound but not complete. It detects aborted and
//! intermediate reads, lost updates, write skew and long forks. Under strict serializability, real
//! time also orders versions, as with Elle's `linearizable-keys?`.
//!
//! A value that no transaction in the history wrote is attributed to an unrecorded writer, as in
//! Elle and Jepsen's long-fork test. Such values are counted.

use std::collections::{BTreeMap, BTreeSet};

use util::Invalid;

use super::txn::{self, MAX_UNORDERED_WRITERS, MicroOp};
use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::cycle::{DependencyEdge, DependencyKind};
use crate::recorded::edn::abbreviated_edn;
use crate::recorded::options::Consistency;
use crate::recorded::view::{ConsistencyOutcome, OpView, ResolvedHistory};

const UNWRITTEN_VALUES_NOTE: &str =
    "values that were read but that no transaction wrote (not treated as anomalies)";

/// The transactions that wrote or read one value of a key.
#[derive(Default)]
struct VersionAccesses<'a> {
    /// Each writer, and whether this was its last write to the key.
    writers: Vec<(usize, bool)>,
    readers: Vec<usize>,
    /// Each transaction that read this value and then wrote the key, with the value it wrote.
    overwriters: Vec<(usize, &'a Datum)>,
}

type VersionsByValue<'a> = BTreeMap<&'a Datum, VersionAccesses<'a>>;

/// Checks rw-register transactions.
pub(super) fn check_rw_register(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut keys: BTreeMap<&Datum, VersionsByValue<'_>> = BTreeMap::new();
    for (by, view) in views.iter().enumerate() {
        let mut steps = txn::parse_micro_ops(view, &["w", "write"])?;
        steps.retain(|step| {
            step.is_write || *step.value != Datum::Absent || !history.options.nil_reads_any
        });
        steps.sort_by_key(|step| step.key);
        for steps in steps.chunk_by(|a, b| a.key == b.key) {
            if let Some(inconsistent) =
                record_micro_ops(history, by, steps, keys.entry(steps[0].key).or_default())
            {
                let key = abbreviated_edn(inconsistent.key);
                let value = abbreviated_edn(inconsistent.value);
                let text = format!(
                    "key {key}: the transaction read {value}, which contradicts its own operations"
                );
                outcome.add_finding(view.make_finding("internal", text).involving([view.op_index]));
            }
        }
    }
    let mut nodes = views.len();
    let mut edges = Vec::new();
    let mut timed = Vec::new();
    let not_failed = |(by, _): &&(usize, bool)| views[*by].status != Status::Fail;
    for (name, key) in &keys {
        let init = history.initial_value(Some(name));
        let times = |(value, version): (&&Datum, &VersionAccesses<'_>)| {
            version.writers.iter().filter(not_failed).count() + usize::from(*value == init)
        };
        if key.iter().map(times).any(|times| times > 1) {
            txn::skip_key(history, outcome);
            continue;
        }
        for (value, version) in key {
            let updaters = version.overwriters.iter().map(|(by, _)| *by);
            let lost =
                txn::find_lost_update(views, txn::level_to_check(history), (name, value), updaters);
            lost.into_iter().for_each(|finding| outcome.add_finding(finding));
        }
        let written =
            add_dependency_edges(views, (name, init), key, (&mut nodes, &mut edges), outcome);
        if txn::level_to_check(history) == Consistency::Linearizable {
            add_timed_version_edges(views, (name, init), key, &written, &mut timed);
        }
    }
    if history.allows_stale_reads() {
        // That level reports them.
        outcome.remark_counts.remove(UNWRITTEN_VALUES_NOTE);
    }
    txn::report_cycles(history, views, nodes, edges, timed, outcome);
    Ok(())
}

/// Records one transaction's micro-operations on one key. Returns the first internally inconsistent
/// read, if any.
fn record_micro_ops<'a>(
    history: &ResolvedHistory<'_>,
    by: usize,
    steps: &[MicroOp<'a>],
    key: &mut VersionsByValue<'a>,
) -> Option<MicroOp<'a>> {
    let last = steps.iter().rposition(|step| step.is_write);
    let mut wrote = false;
    let mut inconsistent = None;
    let mut known: Option<&Datum> = None;
    for (i, step) in steps.iter().enumerate() {
        let before = known.replace(step.value);
        let may_change = !wrote && txn::level_to_check(history) == Consistency::ReadCommitted;
        if step.is_write {
            wrote = true;
            key.entry(step.value).or_default().writers.push((by, last == Some(i)));
        } else if before.is_none() || may_change {
            let version = key.entry(step.value).or_default();
            version.readers.push(by);
            version.overwriters.extend(last.map(|last| (by, steps[last].value)));
        } else if before != known {
            inconsistent = inconsistent.or(Some(*step));
        }
    }
    inconsistent
}

/// Adds the dependency edges of a key whose initial value is `init`. Returns each installed value
/// with its writer.
fn add_dependency_edges<'a>(
    views: &[OpView<'_>],
    (name, init): (&'a Datum, &Datum),
    key: &VersionsByValue<'a>,
    (nodes, edges): (&mut usize, &mut Vec<DependencyEdge<'a>>),
    outcome: &mut ConsistencyOutcome,
) -> Vec<(usize, &'a Datum)> {
    let not_failed = |(by, _): &&(usize, bool)| views[*by].status != Status::Fail;
    let mut edge = |kind, (from, x), (to, y)| {
        edges.push(DependencyEdge { from, to, kind, key_and_values: [name, x, y] })
    };
    let mut written = Vec::new();
    for (&value, version) in key.iter().filter(|(value, _)| **value != init) {
        let mut report = |anomaly, reader: usize, by: usize, why: &str| {
            let text = format!(
                "key {}: the transaction read {}, {why}",
                abbreviated_edn(name),
                abbreviated_edn(value)
            );
            outcome.add_finding(
                views[reader].make_finding(anomaly, text).involving([views[by].op_index]),
            );
        };
        let writer = version.writers.iter().find(not_failed).or(version.writers.first());
        let by = match (writer, version.readers.first()) {
            (Some((by, true)), None) if views[*by].status == Status::Ok => *by,
            (_, None) => continue,
            (Some(&(by, last)), Some(&reader)) => {
                if views[by].status == Status::Fail {
                    report("G1a", reader, by, "which a failed transaction wrote");
                } else if version.readers.contains(&by) {
                    report("internal", by, by, "before writing it");
                } else if !last {
                    report("G1b", reader, by, "which its writer later overwrote");
                }
                if views[by].status == Status::Fail || !last {
                    continue;
                }
                by
            }
            (None, Some(_)) => {
                outcome.add_remark(UNWRITTEN_VALUES_NOTE);
                *nodes += 1;
                *nodes - 1
            }
        };
        written.push((by, value));
        version.overwriters.iter().for_each(|next| edge(DependencyKind::Ww, (by, value), *next));
        for reader in &version.readers {
            edge(DependencyKind::Wr, (by, value), (*reader, value));
            version
                .overwriters
                .iter()
                .take(MAX_UNORDERED_WRITERS)
                .for_each(|next| edge(DependencyKind::Rw, (*reader, value), *next));
        }
    }
    let Some((&init, first)) = key.get_key_value(init) else { return written };
    written.sort_unstable();
    for reader in &first.readers {
        written
            .iter()
            .take(MAX_UNORDERED_WRITERS)
            .for_each(|next| edge(DependencyKind::Rw, (*reader, init), *next));
    }
    written
}

/// Orders the values of a key by real time: `x` precedes `y` if a transaction that wrote or read
/// `x` completed before one that wrote or read `y` was invoked.
fn add_timed_version_edges<'a>(
    views: &[OpView<'_>],
    (name, init): (&'a Datum, &Datum),
    key: &VersionsByValue<'a>,
    written: &[(usize, &'a Datum)],
    edges: &mut Vec<DependencyEdge<'a>>,
) {
    // Per value: the first completion and the last invocation of the transactions that wrote or
    // read it.
    let span = |(by, value): &(usize, &Datum)| {
        let users = key[value].readers.iter().chain([by]).filter_map(|op| views.get(*op));
        let first_end = users.clone().map(OpView::latest_effect_position).min().unwrap_or(i64::MAX);
        (first_end, users.map(|view| view.op.invoke_position).max().unwrap_or(i64::MIN))
    };
    let spans: Vec<(i64, i64)> = written.iter().map(span).collect();
    let mut by_last_call: Vec<usize> = (0..written.len()).collect();
    by_last_call.sort_by_key(|i| spans[*i].1);
    let mut earlier: Vec<(i64, Option<usize>, &'a Datum)> =
        written.iter().zip(&spans).map(|((by, value), span)| (span.0, Some(*by), *value)).collect();
    earlier.extend(key.get_key_value(init).map(|(init, _)| (i64::MIN, None, *init)));
    earlier.sort_unstable();
    // The values that follow the current one, by their first completion.
    let mut later: BTreeSet<(i64, usize)> = BTreeSet::new();
    for (first_end, writer, x) in earlier.into_iter().rev() {
        while let Some(i) = by_last_call.pop_if(|i| spans[*i].1 > first_end) {
            later.insert((spans[i].0, i));
        }
        let mut next = later
            .iter()
            .map(|(_, i)| *i)
            .filter(|i| written[*i].1 != x)
            .take(MAX_UNORDERED_WRITERS);
        let Some(first) = next.next() else { continue };
        // A value that follows `first` is reached through it.
        for i in next.filter(|i| spans[*i].1 < spans[first].0).chain([first]) {
            let (to, y) = written[i];
            let edge = |kind, from| DependencyEdge { from, to, kind, key_and_values: [name, x, y] };
            edges.extend(writer.map(|from| edge(DependencyKind::Ww, from)));
            edges.extend(key[x].readers.iter().map(|from| edge(DependencyKind::Rw, *from)));
        }
    }
}
