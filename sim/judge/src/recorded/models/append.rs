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

use super::txn::{self, MAX_FAN_OUT, MicroOp};
use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::cycle::{Edge, Kind};
use crate::recorded::edn::{brief, items};
use crate::recorded::options::Consistency;
use crate::recorded::view::{Case, Finding, Outcome, View};

struct Append<'a> {
    by: usize,
    value: &'a Datum,
    /// The same transaction's previous append to the key. `last` marks its final append to the key.
    after: Option<&'a Datum>,
    last: bool,
}

struct Read<'a> {
    by: usize,
    list: &'a Datum,
    /// The number of values that precede the reader's own appends.
    foreign: usize,
    /// Whether the reader's first append to the key comes after this read.
    updates: bool,
}

#[derive(Default)]
struct Key<'a> {
    appends: Vec<Append<'a>>,
    reads: Vec<Read<'a>>,
}

struct ListAppendChecker<'a, 'b> {
    views: &'a [View<'a>],
    level: Consistency,
    edges: Vec<Edge<'a>>,
    outcome: &'b mut Outcome,
}

/// Checks list-append transactions.
pub(super) fn check(
    case: &Case<'_>,
    views: &[View<'_>],
    outcome: &mut Outcome,
) -> Result<(), String> {
    let mut lists =
        ListAppendChecker { views, level: txn::level(case), edges: Vec::new(), outcome };
    let mut keys: BTreeMap<&Datum, Key<'_>> = BTreeMap::new();
    for (by, view) in views.iter().enumerate() {
        let mut steps = txn::steps(view, &["append"])?;
        if steps.iter().any(|s| !s.writes && !matches!(s.value, Datum::List(_) | Datum::Absent)) {
            return Err(view.op.invalid_op_error("a read must return a list"));
        }
        steps.sort_by_key(|step| step.key);
        for steps in steps.chunk_by(|a, b| a.key == b.key) {
            lists.record_steps(by, steps, keys.entry(steps[0].key).or_default());
        }
    }
    keys.iter().for_each(|(name, key)| lists.check_key(name, key));
    txn::cycles(case, views, views.len(), lists.edges, Vec::new(), outcome);
    Ok(())
}

impl<'a> ListAppendChecker<'a, '_> {
    fn finding(&self, name: &'static str, key: &Datum, by: &[usize], text: &str) -> Finding {
        let others = by.iter().map(|by| self.views[*by].n).collect();
        Finding { others, ..self.views[by[0]].finding(name, format!("key {}: {text}", brief(key))) }
    }

    fn report(&mut self, name: &'static str, key: &Datum, by: &[usize], text: &str) {
        self.outcome.add(self.finding(name, key, by, text));
    }

    /// Records one transaction's micro-operations on one key, and checks their internal
    /// consistency.
    fn record_steps(&mut self, by: usize, steps: &[MicroOp<'a>], key: &mut Key<'a>) {
        let last = steps.iter().rposition(|step| step.writes);
        let mut own: Vec<&Datum> = Vec::new();
        let mut before: Option<&[Datum]> = None;
        for (i, MicroOp { writes, value, key: name }) in steps.iter().enumerate() {
            if *writes {
                key.appends.push(Append {
                    by,
                    value,
                    after: own.last().copied(),
                    last: last == Some(i),
                });
                own.push(value);
                continue;
            }
            let (foreign, end) =
                items(value).split_at(items(value).len().saturating_sub(own.len()));
            let moved = before.replace(foreign).is_some_and(|before| before != foreign);
            if !end.iter().eq(own.iter().copied())
                || moved && self.level != Consistency::ReadCommitted
            {
                let text = format!(
                    "the transaction read {}, which contradicts its own earlier operations",
                    brief(value)
                );
                self.report("internal", name, &[by], &text);
            } else {
                let updates = own.is_empty() && last.is_some();
                key.reads.push(Read { by, list: value, foreign: foreign.len(), updates });
            }
        }
    }

    fn check_key(&mut self, name: &'a Datum, key: &Key<'a>) {
        let failed = |append: &Append<'_>| self.views[append.by].status == Status::Fail;
        let mut writers: BTreeMap<&Datum, &Append<'a>> = BTreeMap::new();
        for append in &key.appends {
            let known = writers.entry(append.value).or_insert(append);
            if failed(known) {
                *known = append;
            } else if !std::ptr::eq(*known, append) && !failed(append) {
                self.outcome.unknown = true;
                return self.outcome.remark(txn::REPEATED);
            }
        }
        let Some(longest) = key.reads.iter().max_by_key(|read| items(read.list).len()) else {
            return;
        };
        let order = items(longest.list);
        if let Some(inconsistent) =
            key.reads.iter().find(|read| !order.starts_with(items(read.list)))
        {
            let other = self.views[longest.by].op.name();
            let text = format!(
                "the transaction read {}, but op {other} read {}",
                brief(inconsistent.list),
                brief(longest.list)
            );
            return self.report("incompatible-order", name, &[inconsistent.by, longest.by], &text);
        }
        let mut updates: Vec<&Read<'a>> = key.reads.iter().filter(|read| read.updates).collect();
        updates.sort_by_key(|read| read.foreign);
        for same in updates.chunk_by(|a, b| a.foreign == b.foreign) {
            let updaters = same.iter().map(|read| read.by);
            let lost = txn::lost_update(self.views, self.level, (name, same[0].list), updaters);
            lost.into_iter().for_each(|finding| self.outcome.add(finding));
        }
        let (order, seen) = self.version_order(name, key, order, &writers);
        let unread = |append: &&Append<'_>| {
            self.views[append.by].status == Status::Ok && !seen.contains(append.value)
        };
        let mut unread: Vec<&Append<'a>> = key.appends.iter().filter(unread).collect();
        // The earliest acknowledged are the ones that a later read must not miss.
        unread.sort_by_key(|append| self.views[append.by].ret);
        unread.truncate(MAX_FAN_OUT);
        self.link(name, key, &order, &unread);
    }

    /// Returns the valid append behind each value of the longest read, and the set of those values.
    /// Reports invalid values.
    fn version_order<'k>(
        &mut self,
        name: &Datum,
        key: &Key<'a>,
        values: &'a [Datum],
        writers: &BTreeMap<&Datum, &'k Append<'a>>,
    ) -> (Vec<Option<&'k Append<'a>>>, BTreeSet<&'a Datum>) {
        let mut order = Vec::new();
        let mut seen = BTreeSet::new();
        let mut reported = BTreeSet::new();
        for (at, value) in values.iter().enumerate() {
            let append = writers.get(value).copied();
            let wrong = match append {
                _ if !seen.insert(value) => Some(("duplicates", "twice")),
                None => Some(("unwritten", "which was never appended")),
                Some(append) if self.views[append.by].status == Status::Fail => {
                    Some(("G1a", "which a failed transaction appended"))
                }
                Some(Append { after: Some(after), .. }) if !seen.contains(after) => {
                    Some(("internal", "but not the preceding append of the same writer"))
                }
                Some(_) => None,
            };
            order.push(append.filter(|_| wrong.is_none()));
            let Some((anomaly, why)) = wrong.filter(|wrong| reported.insert(*wrong)) else {
                continue;
            };
            let readers = key.reads.iter().filter(|read| items(read.list).len() > at);
            let Some(first) = readers.min_by_key(|read| self.views[read.by].ret) else { continue };
            let by: Vec<usize> =
                [first.by].into_iter().chain(append.map(|append| append.by)).collect();
            let finding = self.finding(
                anomaly,
                name,
                &by,
                &format!("the transaction read {}, {why}", brief(value)),
            );
            // Without real-time order, the value may still be appended later in the history.
            let lasts = append.is_some() || self.level == Consistency::Linearizable;
            self.outcome.add(Finding { is_permanent: lasts, ..finding });
        }
        (order, seen)
    }

    fn link(
        &mut self,
        name: &'a Datum,
        key: &Key<'a>,
        order: &[Option<&Append<'a>>],
        unread: &[&Append<'a>],
    ) {
        let edge = |kind, (from, x), to: &Append<'a>| Edge {
            from,
            to: to.by,
            kind,
            about: [name, x, to.value],
        };
        let next = |at: usize| order.get(at).map_or(unread, Option::as_slice);
        for (at, append) in order.iter().enumerate() {
            let Some(append) = append else { continue };
            self.edges.extend(
                next(at + 1).iter().map(|to| edge(Kind::Ww, (append.by, append.value), to)),
            );
        }
        for read in &key.reads {
            match order[..read.foreign].last().copied().flatten() {
                Some(append) if append.by == read.by => {
                    let text =
                        format!("the transaction read {} before appending it", brief(append.value));
                    self.report("internal", name, &[read.by], &text);
                    continue;
                }
                Some(append) if !append.last => {
                    let text = format!(
                        "the transaction read {}, an intermediate state of another transaction",
                        brief(read.list)
                    );
                    self.report("G1b", name, &[read.by, append.by], &text);
                    continue;
                }
                Some(append) => {
                    let about = [name, append.value, read.list];
                    self.edges.push(Edge { from: append.by, to: read.by, kind: Kind::Wr, about });
                }
                None => {}
            }
            self.edges.extend(
                next(read.foreign).iter().map(|to| edge(Kind::Rw, (read.by, read.list), to)),
            );
        }
    }
}
