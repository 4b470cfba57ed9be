//! Durability of registers, keys, sets and lists. Operations, including transactions and range
//! reads, are expanded into accesses to single keys. A final read must return a value that is not
//! definitely overwritten, extended by every acknowledged append or add that no overwrite can have
//! removed.

use std::collections::{BTreeMap, BTreeSet};

use util::Invalid;

use super::DurabilityChecker;
use super::overwrites::AckedWriteIndex;
use crate::datum::Datum;
use crate::history::{Action, Status};
use crate::recorded::counts;
use crate::recorded::edn::{abbreviated_edn, as_pair, collection_items};
use crate::recorded::models::written::{Overwrite, Unwritten, WrittenValues};
use crate::recorded::models::{map, registers, txn};
use crate::recorded::options::Model;

/// An operation, and the value that it wrote, appended or read.
type KeyAccess<'a> = (usize, &'a Datum);

/// The accesses to one key, in order of invocation. Failed operations are left out.
#[derive(Default)]
struct KeyAccesses<'a> {
    writes: Vec<KeyAccess<'a>>,
    appends: Vec<KeyAccess<'a>>,
    final_reads: Vec<KeyAccess<'a>>,
}

type AccessesByKey<'a> = BTreeMap<Option<&'a Datum>, KeyAccesses<'a>>;

/// A final read whose value is not that of any write that may still be current.
struct StaleRead {
    read_op: usize,
    /// The latest write of the value.
    source_write: Option<usize>,
}

impl<'a> DurabilityChecker<'a> {
    pub(super) fn check_keys(&mut self) -> Result<(), Invalid> {
        let mut keys = AccessesByKey::new();
        for (i, view) in self.views.iter().enumerate() {
            match self.history.model {
                Model::MultiRegister | Model::RwRegister | Model::ListAppend => {
                    self.collect_txn_accesses(i, &mut keys)?;
                }
                Model::Kv if view.is_range_read() => {}
                _ => self.collect_op_accesses(i, keys.entry(view.key).or_default())?,
            }
        }
        for (i, view) in self.views.iter().enumerate() {
            if view.is_range_read() && view.op.is_final {
                self.collect_range_accesses(i, &mut keys)?;
            }
        }
        for (key, accesses) in &keys {
            self.check_reads_of_writes(*key, accesses);
            self.check_reads_of_appends(*key, accesses);
            self.check_no_phantom_elements(*key, accesses);
        }
        Ok(())
    }

    fn collect_op_accesses(&self, i: usize, key: &mut KeyAccesses<'a>) -> Result<(), Invalid> {
        let view = &self.views[i];
        let action = match (self.history.model, view.function_name()) {
            (Model::Set, "add" | "broadcast") => Action::Append(Datum::Absent, None),
            (Model::Set, "read") => Action::Read(None),
            (Model::Set, _) => return view.unsupported_op_error("add, read"),
            _ => registers::to_register_op(self.history, view)?.action,
        };
        match action {
            _ if view.status == Status::Fail => {}
            Action::Read(_) if view.op.is_final && counts::is_read(self.history, view) => {
                let is_list = matches!(view.output, None | Some(Datum::List(_) | Datum::Absent));
                if self.history.model == Model::Set && !is_list {
                    return Err(view
                        .op
                        .invalid_op_error("expected the elements of the set as a list")
                        .into());
                }
                key.final_reads.extend(view.output.map(|found| (i, found)));
            }
            Action::Read(_) | Action::Cas(_, _, Some(false)) => {}
            Action::Write(_) if view.function_name() == "delete" => {
                key.writes.push((i, &Datum::Absent))
            }
            Action::Write(_) => key.writes.push((i, view.input)),
            Action::Cas(..) => key.writes.extend(as_pair(view.input).map(|(_, new)| (i, new))),
            Action::Append(..) => key.appends.push((i, view.input)),
        }
        Ok(())
    }

    fn collect_txn_accesses(&self, i: usize, keys: &mut AccessesByKey<'a>) -> Result<(), Invalid> {
        let view = &self.views[i];
        let appends = self.history.model == Model::ListAppend;
        let steps =
            txn::parse_micro_ops(view, if appends { &["append"] } else { &["w", "write"] })?;
        for step in steps.into_iter().filter(|_| view.status != Status::Fail) {
            let key = keys.entry(Some(step.key)).or_default();
            let wrote = key.writes.last().is_some_and(|(op, _)| *op == i);
            let is_wildcard = self.history.options.nil_reads_any && *step.value == Datum::Absent;
            if step.is_write && appends {
                key.appends.push((i, step.value));
            } else if step.is_write {
                // Only a transaction's last write to a key is ever visible.
                key.writes.truncate(key.writes.len() - usize::from(wrote));
                key.writes.push((i, step.value));
            } else if view.op.is_final && !wrote && !is_wildcard {
                key.final_reads.push((i, step.value));
            }
        }
        Ok(())
    }

    /// Whether `write` was invoked before `read` completed.
    fn may_be_visible_to(&self, write: usize, read: usize) -> bool {
        self.views[write].op.invoke_position < self.precedence.completed_at[read]
    }

    /// Each final read returns the value of a write that is not definitely overwritten.
    fn check_reads_of_writes(&mut self, key: Option<&Datum>, accesses: &KeyAccesses<'_>) {
        let KeyAccesses { writes, appends, final_reads } = accesses;
        let is_ok = |op: &usize| self.views[*op].status == Status::Ok;
        let acknowledged: BTreeSet<usize> =
            writes.iter().map(|(op, _)| *op).filter(is_ok).collect();
        let reads: Vec<usize> = final_reads.iter().map(|(op, _)| *op).collect();
        let index = AckedWriteIndex::new(&self.precedence, &acknowledged, &reads);
        let mut by_value: BTreeMap<&Datum, Vec<KeyAccess<'_>>> = BTreeMap::new();
        writes.iter().for_each(|write| by_value.entry(write.1).or_default().push(*write));
        let lists = matches!(self.history.model, Model::Set | Model::Log | Model::ListAppend);
        let has_appends = lists || !appends.is_empty();
        let mut covered = index.ancestor_writes(&reads);
        let mut stale = Vec::new();
        for &(read_op, found) in final_reads {
            let explains = |value: &Datum| value == found || has_appends && is_prefix(value, found);
            let pool = if has_appends { Some(writes) } else { by_value.get(found) };
            let pool = pool.map_or(&[][..], Vec::as_slice);
            let pool =
                &pool[..pool.partition_point(|(write, _)| self.may_be_visible_to(*write, read_op))];
            let sources =
                pool.iter().rev().filter(|(write, value)| *write != read_op && explains(value));
            let sources = sources.map(|(write, _)| *write);
            let horizon = index.preceding_writes(read_op);
            let initial = explains(self.history.initial_value(key));
            if let Some(write) = sources.clone().find(|op| !index.is_overwritten(*op, &horizon)) {
                covered.insert(write);
            } else if !initial || horizon.latest_start.is_some() {
                let source_write = sources.max_by_key(|write| self.precedence.completed_at[*write]);
                stale.push((StaleRead { read_op, source_write }, found, initial));
            }
        }
        let last_read = reads.iter().map(|read| self.precedence.effective_start[*read]).max();
        covered.extend(
            acknowledged.iter().filter(|op| Some(self.precedence.completed_at[**op]) < last_read),
        );
        self.record_read_back_of_each(acknowledged.iter().copied(), &covered);
        for (StaleRead { read_op, source_write }, found, initial) in stale {
            let follows =
                |write: usize| source_write.is_none_or(|op| self.precedence.precedes(op, write));
            let required =
                |write: &usize| follows(*write) && self.precedence.precedes(*write, read_op);
            let lost: Vec<usize> = acknowledged.iter().copied().filter(required).collect();
            let source = source_write.map(|write| &self.views[write]);
            let (name, why) = match source {
                Some(write) => {
                    ("lost", format!("the overwritten value of op {}", write.op.display_id()))
                }
                None if initial => ("lost", "the initial value".to_string()),
                None => ("unexpected", "which was never written, or only by a failed write".into()),
            };
            let text =
                format!("{} found {}, {why}", describe_final_read(key), abbreviated_edn(found));
            let mut finding = self.lost_writes_finding(read_op, name, text, &lost);
            finding.related_ops.extend(source.map(|write| write.op_index));
            self.outcome.add_finding(finding);
        }
    }

    /// Checks that each final read contains the appends that precede it.
    fn check_reads_of_appends(&mut self, key: Option<&Datum>, accesses: &KeyAccesses<'_>) {
        let KeyAccesses { writes, appends, final_reads } = accesses;
        let is_set = self.history.model == Model::Set;
        let mut covered = BTreeSet::new();
        for &(read, found) in final_reads {
            let mut overwrites: Vec<usize> = Vec::new();
            if !appends.is_empty() {
                overwrites.extend(writes.iter().map(|(op, _)| *op));
                overwrites.retain(|write| self.may_be_visible_to(*write, read));
                overwrites
                    .sort_by_key(|write| std::cmp::Reverse(self.precedence.completed_at[*write]));
            }
            let mut unclaimed: BTreeMap<&Datum, usize> = BTreeMap::new();
            collection_items(found)
                .iter()
                .for_each(|item| *unclaimed.entry(item).or_default() += 1);
            let mut lost = Vec::new();
            for &(append, value) in appends {
                let required = self.precedence.precedes(append, read);
                let present = match (found, value, unclaimed.get_mut(value)) {
                    (Datum::Text(text), Datum::Text(part), _) => text.contains(part.as_str()),
                    (.., Some(count @ 1..)) => {
                        // A list must hold a value as often as it was appended.
                        *count -= usize::from(required && !is_set && overwrites.is_empty());
                        true
                    }
                    _ => false,
                };
                covered.extend((required || present).then_some(append));
                if required
                    && !present
                    && overwrites.iter().all(|op| self.precedence.precedes(*op, append))
                {
                    lost.push(append);
                }
            }
            lost.dedup();
            if !lost.is_empty() {
                let text = format!("{} found {}", describe_final_read(key), abbreviated_edn(found));
                let finding = self.lost_writes_finding(read, "lost", text, &lost);
                self.outcome.add_finding(finding);
            }
        }
        self.record_read_back_of_each(appends.iter().map(|(op, _)| *op), &covered);
    }

    /// Each element that a final read found was written, and at least as often as it was found.
    fn check_no_phantom_elements(&mut self, key: Option<&'a Datum>, accesses: &KeyAccesses<'a>) {
        let is_list = matches!(self.history.model, Model::Set | Model::Log | Model::ListAppend);
        if !is_list && accesses.appends.is_empty() {
            return;
        }
        let views = self.views;
        let overwrite =
            |&(op, value): &KeyAccess<'a>| Overwrite { view: &views[op], value, expected: None };
        let overwrites: Vec<Overwrite<'a>> = accesses.writes.iter().map(overwrite).collect();
        let appends = accesses.appends.iter().map(|&(op, item)| (&views[op], item));
        let init = self.history.initial_value(key);
        let written = WrittenValues::new(init, is_list, &overwrites, appends);
        for &(read, found) in &accesses.final_reads {
            let why = match written.explain(found, &views[read]) {
                Ok(_) => continue,
                // `check_reads_of_writes` reports a value without any base.
                Err(Unwritten::Value(_)) if !matches!(found, Datum::Text(_)) => continue,
                Err(why) => why,
            };
            let text = format!("{} found {}", describe_final_read(key), why.describe());
            let appends = accesses.appends.iter().map(|&(op, item)| (views[op].op_index, item));
            let finding = views[read].make_finding(why.anomaly_name(), text);
            self.outcome.add_finding(finding.involving(why.related_ops(appends)));
        }
    }

    /// A final range read is a read of every key in its range.
    fn collect_range_accesses(
        &mut self,
        i: usize,
        keys: &mut AccessesByKey<'a>,
    ) -> Result<(), Invalid> {
        let view = &self.views[i];
        let Some(range) = map::parse_range_read(view)? else { return Ok(()) };
        if let Some((name, found)) = range.find_malformed_entry() {
            let text = format!("{} found {found}", describe_final_read(None));
            self.outcome.add_finding(view.make_finding(name, text));
        }
        let found: BTreeMap<&Datum, &Datum> = range.entries.iter().copied().collect();
        for key in found.keys() {
            keys.entry(Some(key)).or_default();
        }
        for (key, accesses) in keys.range_mut(Some(range.from)..) {
            let Some(key) = key.filter(|key| range.contains(key)) else { break };
            accesses.final_reads.push((i, found.get(key).copied().unwrap_or(&Datum::Absent)));
        }
        Ok(())
    }
}

/// Whether appending to `base` can produce `found`.
fn is_prefix(base: &Datum, found: &Datum) -> bool {
    match (base, found) {
        (Datum::Absent, Datum::Text(_) | Datum::List(_)) => true,
        (Datum::Text(base), Datum::Text(text)) => text.starts_with(base.as_str()),
        (Datum::List(base), Datum::List(list)) => list.starts_with(base),
        (Datum::List(base), Datum::Absent) => base.is_empty(),
        (Datum::Text(base), Datum::List(list)) => {
            matches!(list.first(), Some(Datum::Text(first)) if first.starts_with(base.as_str()))
        }
        (base, Datum::List(list)) => list.first() == Some(base),
        _ => false,
    }
}

fn describe_final_read(key: Option<&Datum>) -> String {
    key.map_or("the final read".to_string(), |key| {
        format!("the final read of key {}", abbreviated_edn(key))
    })
}
