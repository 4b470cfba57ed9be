//! The `stale-reads` level for registers, keys, logs and transactions. Each read may return a state
//! of any age, which may differ between keys and between requests, but the writes must be able to
//! produce that state. A compare-and-set may also compare with a state of any age. There is no
//! search.
//!
//! - `unexpected`: a value or element that no write had been invoked for, or only a failed one.
//! - `duplicate`: an element that appears more often than it was appended.
//! - `incompatible-order`: neither of two reads of a list is a prefix of the other.
//! - `gap`: a list lacks an append that completed before one of its elements was invoked.
//! - `internal`: a transaction does not see its own write.
//!
//! Not checked: the order of appends to a key that is also overwritten.

use std::collections::BTreeMap;

use util::Invalid;

use super::written::{Overwrite, WrittenValues};
use super::{map, registers, txn};
use crate::datum::Datum;
use crate::history::{Action, Status};
use crate::recorded::edn::{abbreviated_edn, as_pair, collection_items};
use crate::recorded::options::Model;
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// What an operation learned about a key.
enum Observation<'a> {
    Value(&'a Datum),
    /// A list, and its items without the reader's own appends.
    List(&'a Datum, &'a [Datum]),
    /// A compare-and-set found a value other than this one.
    Mismatch(&'a Datum),
}

/// The operations on one key that did not fail, in order of invocation.
#[derive(Default)]
struct KeyOps<'a> {
    overwrites: Vec<Overwrite<'a>>,
    appends: Vec<(&'a OpView<'a>, &'a Datum)>,
    observations: Vec<(&'a OpView<'a>, Observation<'a>)>,
}

struct StaleReadsChecker<'a, 'b> {
    history: &'a ResolvedHistory<'a>,
    keys: BTreeMap<Option<&'a Datum>, KeyOps<'a>>,
    outcome: &'b mut ConsistencyOutcome,
}

/// Checks that the writes to one object explain all of its reads.
pub(super) fn check_reads_are_explained(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut checker = StaleReadsChecker { history, keys: BTreeMap::new(), outcome };
    for view in views {
        match history.model {
            Model::MultiRegister | Model::RwRegister | Model::ListAppend => checker.add_txn(view),
            Model::Kv if view.is_range_read() => checker.add_range_read(view),
            _ => checker.add_op(view),
        }?;
    }
    for (key, ops) in std::mem::take(&mut checker.keys) {
        checker.check_key(key, ops);
    }
    Ok(())
}

impl<'a> StaleReadsChecker<'a, '_> {
    fn add_op(&mut self, view: &'a OpView<'a>) -> Result<(), Invalid> {
        let op = registers::to_register_op(self.history, view)?;
        let key = self.keys.entry(view.key).or_default();
        let mut observed = None;
        match (op.action, as_pair(view.input)) {
            _ if op.status == Status::Fail => {}
            (Action::Read(found), _) => observed = found.and(view.output).map(Observation::Value),
            (Action::Write(_), _) => {
                let is_delete = view.function_name() == "delete";
                let value = if is_delete { &Datum::Absent } else { view.input };
                key.overwrites.push(Overwrite { view, value, expected: None });
            }
            (Action::Append(..), _) => key.appends.push((view, view.input)),
            (Action::Cas(_, _, Some(false)), Some((old, _))) => {
                observed = Some(Observation::Mismatch(old));
            }
            (Action::Cas(..), Some((old, value))) => {
                key.overwrites.push(Overwrite { view, value, expected: Some(old) });
                observed = (op.status == Status::Ok).then_some(Observation::Value(old));
            }
            (Action::Cas(..), None) => unreachable!("only a lock has a cas without a pair"),
        }
        key.observations.extend(observed.map(|observed| (view, observed)));
        Ok(())
    }

    fn add_txn(&mut self, view: &'a OpView<'a>) -> Result<(), Invalid> {
        let is_list = self.history.model == Model::ListAppend;
        let mut steps =
            txn::parse_micro_ops(view, if is_list { &["append"] } else { &["w", "write"] })?;
        if view.status == Status::Fail {
            return Ok(());
        }
        steps.sort_by_key(|step| step.key);
        for steps in steps.chunk_by(|a, b| a.key == b.key) {
            let name = Some(steps[0].key);
            let key = self.keys.entry(name).or_default();
            let mut own: Vec<&Datum> = Vec::new();
            for step in steps {
                if step.is_write {
                    own.push(step.value);
                } else if is_list {
                    // The list-append checker has verified that the list ends with `own`.
                    let items = collection_items(step.value);
                    let foreign = &items[..items.len().saturating_sub(own.len())];
                    key.observations.push((view, Observation::List(step.value, foreign)));
                } else if self.history.options.nil_reads_any && *step.value == Datum::Absent {
                    continue;
                } else if own.is_empty() {
                    key.observations.push((view, Observation::Value(step.value)));
                } else if own.last() != Some(&step.value) {
                    let found = format!("{} instead of its own write", abbreviated_edn(step.value));
                    self.outcome.add_finding(make_finding(view, "internal", name, &found));
                }
            }
            if is_list {
                key.appends.extend(own.into_iter().map(|item| (view, item)));
            } else {
                // Only a transaction's last write to a key is ever visible.
                key.overwrites.extend(own.pop().map(|value| Overwrite {
                    view,
                    value,
                    expected: None,
                }));
            }
        }
        Ok(())
    }

    fn add_range_read(&mut self, view: &'a OpView<'a>) -> Result<(), Invalid> {
        let Some(range) = map::parse_range_read(view)? else { return Ok(()) };
        if let Some((name, found)) = range.find_malformed_entry() {
            self.outcome.add_finding(make_finding(view, name, None, &found));
        }
        // Any other key that the result lacks was absent at first.
        let initial = self.history.recording.initial_values.range(range.from..);
        let missing = (initial.map(|(key, _)| key).take_while(|key| range.contains(key)))
            .filter(|key| range.entries.binary_search_by_key(key, |entry| entry.0).is_err())
            .map(|key| (key, &Datum::Absent));
        for (key, value) in range.entries.iter().copied().chain(missing) {
            let key = self.keys.entry(Some(key)).or_default();
            key.observations.push((view, Observation::Value(value)));
        }
        Ok(())
    }

    fn check_key(&mut self, key: Option<&'a Datum>, mut ops: KeyOps<'a>) {
        let is_list = matches!(self.history.model, Model::Log | Model::ListAppend);
        let init = self.history.initial_value(key);
        let written =
            WrittenValues::new(init, is_list, &ops.overwrites, ops.appends.iter().copied());
        // The longest sequence of appends so far, each with the first operation that returned it.
        let mut order: Vec<(&Datum, &OpView<'_>)> = Vec::new();
        ops.observations.sort_by_key(|(view, _)| view.return_position);
        for &(view, ref observation) in &ops.observations {
            let explained = match *observation {
                Observation::Value(found) => written.explain(found, view),
                Observation::List(found, items) => written.explain_list(found, items, view),
                Observation::Mismatch(old) if written.can_differ_from(old, view) => continue,
                Observation::Mismatch(old) => {
                    let old = abbreviated_edn(old);
                    let found = format!("a value other than {old}, but no other had been written");
                    return self.outcome.add_finding(make_finding(view, "unexpected", key, &found));
                }
            };
            let items = match explained {
                Ok(Some(items)) if ops.overwrites.is_empty() => items,
                Ok(_) => continue,
                Err(why) => {
                    let finding = make_finding(view, why.anomaly_name(), key, &why.describe());
                    let appends = ops.appends.iter().map(|&(view, item)| (view.op_index, item));
                    return self.outcome.add_finding(finding.involving(why.related_ops(appends)));
                }
            };
            let conflict = items.iter().zip(&order).find(|(item, (known, _))| *item != known);
            if let Some((item, (known, other))) = conflict {
                let [item, known] = [*item, *known].map(abbreviated_edn);
                let found = format!("{item} where op {} found {known}", other.op.display_id());
                return self.outcome.add_finding(
                    make_finding(view, "incompatible-order", key, &found)
                        .involving([other.op_index]),
                );
            }
            let known = order.len();
            order.extend(items.into_iter().skip(known).map(|item| (item, view)));
        }
        if let Some(finding) = find_gap(key, &order, &ops.appends, &written) {
            self.outcome.add_finding(finding);
        }
    }
}

/// Finds an acknowledged append that real time puts before an element of `order`, but that is not
/// there.
fn find_gap(
    key: Option<&Datum>,
    order: &[(&Datum, &OpView<'_>)],
    appends: &[(&OpView<'_>, &Datum)],
    written: &WrittenValues<'_>,
) -> Option<Finding> {
    let leaves_trace = |item: &Datum| !matches!(item, Datum::Text(text) if text.is_empty());
    let mut acknowledged: Vec<_> = appends.iter().filter(|(_, item)| leaves_trace(item)).collect();
    acknowledged.sort_by_key(|(view, _)| view.latest_effect_position());
    let mut acknowledged = acknowledged.into_iter().peekable();
    let mut seen: BTreeMap<&Datum, usize> = BTreeMap::new();
    let mut required: BTreeMap<&Datum, usize> = BTreeMap::new();
    for &(item, reader) in order {
        // Of n appends of an item, one was invoked no earlier than its nth invocation.
        let invoked = written.append_invocations(item)[seen.get(item).copied().unwrap_or(0)];
        while let Some(&(append, earlier)) =
            acknowledged.next_if(|(view, _)| view.latest_effect_position() < invoked)
        {
            let count = required.entry(earlier).or_default();
            *count += 1;
            if seen.get(earlier).is_none_or(|seen| *seen < *count) {
                let [item, earlier] = [item, earlier].map(abbreviated_edn);
                let found = format!("{item} without {earlier} before it, which was appended first");
                return Some(make_finding(reader, "gap", key, &found).involving([append.op_index]));
            }
        }
        *seen.entry(item).or_default() += 1;
    }
    None
}

fn make_finding(
    view: &OpView<'_>,
    name: &'static str,
    key: Option<&Datum>,
    found: &str,
) -> Finding {
    let key = key.map_or(String::new(), |key| format!("key {}: ", abbreviated_edn(key)));
    view.make_finding(name, format!("{key}the operation found {found}"))
}
