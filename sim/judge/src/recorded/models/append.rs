//! Elle's list-append checker, for transactions that append to lists and read whole lists. The
//! longest read of a key defines its version order, from which the dependency edges for `cycle` are
//! derived. Other anomalies:
//!
//! - `incompatible-order`: a read is not a prefix of the longest read.
//! - `duplicates`: a read contains a value twice.
//! - `unwritten`: a read contains a value that was never appended.
//! - G1a: a read contains a value that only a failed transaction appended.
//! - G1b: a read ends partway through another transaction's appends.
//! - `internal`: a transaction does not see its own appends in order, or sees other changes between
//!   its reads.
//!
//! Acknowledged appends that were never read follow all observed appends, in an unknown order. Only
//! the first 32 per key get edges. Source: Kingsbury and Alvaro, Elle (2020).

use std::collections::{BTreeMap, BTreeSet};

use util::Invalid;

use super::txn::{self, MAX_UNORDERED_WRITERS, MicroOp};
use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::cycle::{DependencyEdge, DependencyKind};
use crate::recorded::edn::{abbreviated_edn, collection_items};
use crate::recorded::options::Consistency;
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

struct TxnAppend<'a> {
    txn_index: usize,
    value: &'a Datum,
    /// The same transaction's previous append to the key. `is_last_in_txn` marks its final append
    /// to the key.
    previous_append: Option<&'a Datum>,
    is_last_in_txn: bool,
}

struct TxnRead<'a> {
    txn_index: usize,
    list: &'a Datum,
    /// The items that must be a prefix of the version order. A stale read ends with the reader's
    /// own appends at a position that they will not have.
    ordered_items: &'a [Datum],
    /// The number of values that precede the reader's own appends.
    len_before_own_appends: usize,
    /// Whether the reader's first append to the key comes after this read.
    precedes_own_appends: bool,
}

#[derive(Default)]
struct ListAccesses<'a> {
    appends: Vec<TxnAppend<'a>>,
    reads: Vec<TxnRead<'a>>,
}

struct ListAppendChecker<'a, 'b> {
    history: &'a ResolvedHistory<'a>,
    views: &'a [OpView<'a>],
    level: Consistency,
    edges: Vec<DependencyEdge<'a>>,
    outcome: &'b mut ConsistencyOutcome,
}

/// Checks list-append transactions.
pub(super) fn check_list_append(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut lists = ListAppendChecker {
        history,
        views,
        level: txn::level_to_check(history),
        edges: Vec::new(),
        outcome,
    };
    let mut keys: BTreeMap<&Datum, ListAccesses<'_>> = BTreeMap::new();
    for (by, view) in views.iter().enumerate() {
        let mut steps = txn::parse_micro_ops(view, &["append"])?;
        if steps.iter().any(|s| !s.is_write && !matches!(s.value, Datum::List(_) | Datum::Absent)) {
            return Err(view.op.invalid_op_error("a read must return a list").into());
        }
        steps.sort_by_key(|step| step.key);
        for steps in steps.chunk_by(|a, b| a.key == b.key) {
            lists.record_micro_ops(by, steps, keys.entry(steps[0].key).or_default());
        }
    }
    keys.iter().for_each(|(name, key)| lists.check_key(name, key));
    txn::report_cycles(history, views, views.len(), lists.edges, Vec::new(), outcome);
    Ok(())
}

impl<'a> ListAppendChecker<'a, '_> {
    fn make_finding(&self, name: &'static str, key: &Datum, by: &[usize], text: &str) -> Finding {
        let text = format!("key {}: {text}", abbreviated_edn(key));
        let related_ops = by.iter().map(|by| self.views[*by].op_index);
        self.views[by[0]].make_finding(name, text).involving(related_ops)
    }

    fn add_finding(&mut self, name: &'static str, key: &Datum, by: &[usize], text: &str) {
        self.outcome.add_finding(self.make_finding(name, key, by, text));
    }

    /// Records one transaction's micro-operations on one key, and checks their internal
    /// consistency.
    fn record_micro_ops(
        &mut self,
        txn_index: usize,
        steps: &[MicroOp<'a>],
        key: &mut ListAccesses<'a>,
    ) {
        let last = steps.iter().rposition(|step| step.is_write);
        let mut own: Vec<&Datum> = Vec::new();
        let mut before: Option<&[Datum]> = None;
        for (i, MicroOp { is_write: writes, value, key: name }) in steps.iter().enumerate() {
            if *writes {
                key.appends.push(TxnAppend {
                    txn_index,
                    value,
                    previous_append: own.last().copied(),
                    is_last_in_txn: last == Some(i),
                });
                own.push(value);
                continue;
            }
            let (foreign, end) = collection_items(value)
                .split_at(collection_items(value).len().saturating_sub(own.len()));
            let moved = before.replace(foreign).is_some_and(|before| before != foreign);
            if !end.iter().eq(own.iter().copied())
                || moved && self.level != Consistency::ReadCommitted
            {
                let text = format!(
                    "the transaction read {}, which contradicts its own earlier operations",
                    abbreviated_edn(value)
                );
                self.add_finding("internal", name, &[txn_index], &text);
            } else {
                let precedes_own_appends = own.is_empty() && last.is_some();
                let may_be_stale = self.history.allows_stale_reads();
                key.reads.push(TxnRead {
                    txn_index,
                    list: value,
                    ordered_items: if may_be_stale { foreign } else { collection_items(value) },
                    len_before_own_appends: foreign.len(),
                    precedes_own_appends,
                });
            }
        }
    }

    fn check_key(&mut self, name: &'a Datum, key: &ListAccesses<'a>) {
        let failed = |append: &TxnAppend<'_>| self.views[append.txn_index].status == Status::Fail;
        let mut writers: BTreeMap<&Datum, &TxnAppend<'a>> = BTreeMap::new();
        for append in &key.appends {
            let known = writers.entry(append.value).or_insert(append);
            if failed(known) {
                *known = append;
            } else if !std::ptr::eq(*known, append) && !failed(append) {
                return txn::skip_key(self.history, self.outcome);
            }
        }
        let Some(longest) = key.reads.iter().max_by_key(|read| read.ordered_items.len()) else {
            return;
        };
        let order = longest.ordered_items;
        if let Some(inconsistent) =
            key.reads.iter().find(|read| !order.starts_with(read.ordered_items))
        {
            let other = self.views[longest.txn_index].op.display_id();
            let text = format!(
                "the transaction read {}, but op {other} read {}",
                abbreviated_edn(inconsistent.list),
                abbreviated_edn(longest.list)
            );
            return self.add_finding(
                "incompatible-order",
                name,
                &[inconsistent.txn_index, longest.txn_index],
                &text,
            );
        }
        let mut updates: Vec<&TxnRead<'a>> =
            key.reads.iter().filter(|read| read.precedes_own_appends).collect();
        updates.sort_by_key(|read| read.len_before_own_appends);
        for same in updates.chunk_by(|a, b| a.len_before_own_appends == b.len_before_own_appends) {
            let updaters = same.iter().map(|read| read.txn_index);
            let lost =
                txn::find_lost_update(self.views, self.level, (name, same[0].list), updaters);
            lost.into_iter().for_each(|finding| self.outcome.add_finding(finding));
        }
        let (order, seen) = self.version_order(name, key, order, &writers);
        let unread = |append: &&TxnAppend<'_>| {
            self.views[append.txn_index].status == Status::Ok && !seen.contains(append.value)
        };
        let mut unread: Vec<&TxnAppend<'a>> = key.appends.iter().filter(unread).collect();
        // The earliest acknowledged are the ones that a later read must not miss.
        unread.sort_by_key(|append| self.views[append.txn_index].return_position);
        unread.truncate(MAX_UNORDERED_WRITERS);
        self.add_dependency_edges(name, key, &order, &unread);
    }

    /// Returns the valid append behind each value of the longest read, and the set of those values.
    /// Reports invalid values.
    fn version_order<'k>(
        &mut self,
        name: &Datum,
        key: &ListAccesses<'a>,
        values: &'a [Datum],
        writers: &BTreeMap<&Datum, &'k TxnAppend<'a>>,
    ) -> (Vec<Option<&'k TxnAppend<'a>>>, BTreeSet<&'a Datum>) {
        let mut order = Vec::new();
        let mut seen = BTreeSet::new();
        let mut reported = BTreeSet::new();
        for (at, value) in values.iter().enumerate() {
            let append = writers.get(value).copied();
            let wrong = match append {
                _ if !seen.insert(value) => Some(("duplicates", "twice")),
                None => Some(("unwritten", "which was never appended")),
                Some(append) if self.views[append.txn_index].status == Status::Fail => {
                    Some(("G1a", "which a failed transaction appended"))
                }
                Some(TxnAppend { previous_append: Some(after), .. }) if !seen.contains(after) => {
                    Some(("internal", "but not the preceding append of the same writer"))
                }
                Some(_) => None,
            };
            order.push(append.filter(|_| wrong.is_none()));
            let Some((anomaly, why)) = wrong.filter(|wrong| reported.insert(*wrong)) else {
                continue;
            };
            let readers = key.reads.iter().filter(|read| read.ordered_items.len() > at);
            let Some(first) = readers.min_by_key(|read| self.views[read.txn_index].return_position)
            else {
                continue;
            };
            let by: Vec<usize> = [first.txn_index]
                .into_iter()
                .chain(append.map(|append| append.txn_index))
                .collect();
            let finding = self.make_finding(
                anomaly,
                name,
                &by,
                &format!("the transaction read {}, {why}", abbreviated_edn(value)),
            );
            // Without real-time order, the value may still be appended later in the history.
            let lasts = append.is_some()
                || self.level == Consistency::Linearizable
                || self.history.allows_stale_reads();
            self.outcome.add_finding(Finding { is_permanent: lasts, ..finding });
        }
        (order, seen)
    }

    fn add_dependency_edges(
        &mut self,
        name: &'a Datum,
        key: &ListAccesses<'a>,
        order: &[Option<&TxnAppend<'a>>],
        unread: &[&TxnAppend<'a>],
    ) {
        let edge = |kind, (from, x), to: &TxnAppend<'a>| DependencyEdge {
            from,
            to: to.txn_index,
            kind,
            key_and_values: [name, x, to.value],
        };
        let next = |at: usize| order.get(at).map_or(unread, Option::as_slice);
        for (at, append) in order.iter().enumerate() {
            let Some(append) = append else { continue };
            self.edges.extend(
                next(at + 1)
                    .iter()
                    .map(|to| edge(DependencyKind::Ww, (append.txn_index, append.value), to)),
            );
        }
        for read in &key.reads {
            match order[..read.len_before_own_appends].last().copied().flatten() {
                Some(append) if append.txn_index == read.txn_index => {
                    let text = format!(
                        "the transaction read {} before appending it",
                        abbreviated_edn(append.value)
                    );
                    self.add_finding("internal", name, &[read.txn_index], &text);
                    continue;
                }
                Some(append) if !append.is_last_in_txn => {
                    let text = format!(
                        "the transaction read {}, an intermediate state of another transaction",
                        abbreviated_edn(read.list)
                    );
                    self.add_finding("G1b", name, &[read.txn_index, append.txn_index], &text);
                    continue;
                }
                Some(append) => {
                    let key_and_values = [name, append.value, read.list];
                    self.edges.push(DependencyEdge {
                        from: append.txn_index,
                        to: read.txn_index,
                        kind: DependencyKind::Wr,
                        key_and_values,
                    });
                }
                None => {}
            }
            self.edges.extend(
                next(read.len_before_own_appends)
                    .iter()
                    .map(|to| edge(DependencyKind::Rw, (read.txn_index, read.list), to)),
            );
        }
    }
}
