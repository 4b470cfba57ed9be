//! Translates operations on interdependent keys into steps for the search over a map. This covers
//! Knossos's multi-register, whose operations read and write several keys atomically, and range
//! reads. A range includes its start and excludes its end, and nil means unbounded. Not supported:
//! limits on the number of entries that a range returns.

use util::Invalid;

use super::{registers, txn};
use crate::datum::Datum;
use crate::history::{Action, Status};
use crate::recorded::edn::{abbreviated_edn, as_pair, collection_items};
use crate::recorded::order::{self, AtomicMapOp, ModelStep};
use crate::recorded::view::{ConsistencyOutcome, OpView, ResolvedHistory};

/// Checks multi-register transactions.
pub(super) fn check_multi_register(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut tasks = Vec::new();
    for view in views.iter().filter(|view| view.status != Status::Fail) {
        let step = |step: txn::MicroOp<'_>| match (step.is_write, step.value) {
            (true, value) => Some(ModelStep::Put(step.key.clone(), value.clone())),
            (false, _) if view.is_effect_only => None,
            (false, Datum::Absent) if history.options.nil_reads_any => None,
            (false, value) => Some(ModelStep::ExpectEqual(step.key.clone(), value.clone())),
        };
        let steps = txn::parse_micro_ops(view, &["w", "write"])?.into_iter().filter_map(step);
        tasks.push(AtomicMapOp::new(view, steps.collect()));
    }
    order::check_linearizable(
        tasks,
        (&history.recording.initial_values, &history.default_value),
        budget,
        outcome,
    );
    Ok(())
}

/// Checks a key-value history that has range reads.
pub(super) fn check_kv_with_ranges(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    if history.default_value != Datum::Absent {
        return Err("a history with range reads cannot have one initial value for all keys".into());
    }
    let mut tasks = Vec::new();
    for view in views {
        if view.is_range_read() {
            let range = parse_range_read(view)?;
            tasks.extend(range.map(|range| AtomicMapOp::new(view, vec![range.to_step()])));
            continue;
        }
        let key =
            view.key.ok_or_else(|| view.op.invalid_op_error("the operation has no key"))?.clone();
        let op = registers::to_register_op(history, view)?;
        let steps = match op.action {
            _ if op.status == Status::Fail => continue,
            Action::Read(None) => continue,
            Action::Read(Some(found)) => vec![ModelStep::ExpectEqual(key, found)],
            Action::Write(value) => vec![ModelStep::Put(key, value)],
            Action::Append(item, _) => vec![ModelStep::Append(key, item)],
            Action::Cas(old, _, Some(false)) => vec![ModelStep::ExpectNotEqual(key, old)],
            Action::Cas(old, new, _) => {
                vec![ModelStep::ExpectEqual(key.clone(), old), ModelStep::Put(key, new)]
            }
        };
        tasks.push(AtomicMapOp::new(&OpView { status: op.status, ..*view }, steps));
    }
    order::check_linearizable(
        tasks,
        (&history.recording.initial_values, &history.default_value),
        budget,
        outcome,
    );
    Ok(())
}

/// A range read that returned.
pub(super) struct RangeRead<'a> {
    pub from: &'a Datum,
    to: &'a Datum,
    /// The keys and values that it returned, sorted.
    pub entries: Vec<(&'a Datum, &'a Datum)>,
}

impl RangeRead<'_> {
    pub(super) fn contains(&self, key: &Datum) -> bool {
        key >= self.from && (*self.to == Datum::Absent || key < self.to)
    }

    /// Finds an entry that no state of the map gives. Returns the anomaly, and what was found.
    pub(super) fn find_malformed_entry(&self) -> Option<(&'static str, String)> {
        if let Some((key, _)) = self.entries.iter().find(|(key, _)| !self.contains(key)) {
            return Some(("unexpected", format!("key {} outside its range", abbreviated_edn(key))));
        }
        let twice = self.entries.windows(2).find(|pair| pair[0].0 == pair[1].0)?;
        Some(("duplicate", format!("key {} twice", abbreviated_edn(twice[0].0))))
    }

    fn to_step(&self) -> ModelStep {
        let entries = self.entries.iter().map(|&(key, value)| (key.clone(), value.clone()));
        ModelStep::ExpectRange(self.from.clone(), self.to.clone(), entries.collect())
    }
}

/// Parses a range read. Returns `None` if it has no result.
pub(super) fn parse_range_read<'a>(view: &OpView<'a>) -> Result<Option<RangeRead<'a>>, Invalid> {
    let wrong =
        || view.op.invalid_op_error("a range must take [from to] and return [[key value] ..]");
    let (from, to) = as_pair(view.input).ok_or_else(wrong)?;
    let Some(output) = view.output else { return Ok(None) };
    if !matches!(output, Datum::List(_) | Datum::Absent) {
        return Err(wrong().into());
    }
    let mut entries: Vec<_> =
        collection_items(output).iter().map(as_pair).collect::<Option<_>>().ok_or_else(wrong)?;
    entries.sort();
    Ok(Some(RangeRead { from, to, entries }))
}
