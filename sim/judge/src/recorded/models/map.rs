//! Translates operations on interdependent keys into steps for the search over a map. This covers
//! Knossos's multi-register, whose operations read and write several keys atomically, and range
//! reads. A range includes its start and excludes its end, and nil means unbounded. Not supported:
//! limits on the number of entries that a range returns.

use super::{registers, txn};
use crate::datum::Datum;
use crate::history::{Action, Status};
use crate::recorded::edn::{items, pair};
use crate::recorded::order::{self, Step, Task};
use crate::recorded::view::{Case, Outcome, View};

/// Checks multi-register transactions.
pub(super) fn registers(
    case: &Case<'_>,
    views: &[View<'_>],
    budget: &mut u64,
    outcome: &mut Outcome,
) -> Result<(), String> {
    let mut tasks = Vec::new();
    for view in views.iter().filter(|view| view.status != Status::Fail) {
        let step = |step: txn::MicroOp<'_>| match (step.writes, step.value) {
            (true, value) => Some(Step::Put(step.key.clone(), value.clone())),
            (false, Datum::Absent) if case.options.nil_reads_any => None,
            (false, value) => Some(Step::Is(step.key.clone(), value.clone())),
        };
        let steps = txn::steps(view, &["w", "write"])?.into_iter().filter_map(step);
        tasks.push(Task::new(view, steps.collect()));
    }
    order::check(tasks, (&case.recording.inits, &case.init), budget, outcome);
    Ok(())
}

/// Checks a key-value history that has range reads.
pub(super) fn ranges(
    case: &Case<'_>,
    views: &[View<'_>],
    budget: &mut u64,
    outcome: &mut Outcome,
) -> Result<(), String> {
    if case.init != Datum::Absent {
        return Err(
            "a history with range reads cannot have one initial value for all keys".to_string()
        );
    }
    let mut tasks = Vec::new();
    for view in views {
        if view.ranges() {
            tasks.extend(range(view)?.map(|step| Task::new(view, vec![step])));
            continue;
        }
        let key =
            view.key.ok_or_else(|| view.op.invalid_op_error("the operation has no key"))?.clone();
        let op = registers::op(case, view)?;
        let steps = match op.action {
            _ if op.status == Status::Fail => continue,
            Action::Read(None) => continue,
            Action::Read(Some(found)) => vec![Step::Is(key, found)],
            Action::Write(value) => vec![Step::Put(key, value)],
            Action::Append(item, _) => vec![Step::Append(key, item)],
            Action::Cas(old, _, Some(false)) => vec![Step::IsNot(key, old)],
            Action::Cas(old, new, _) => vec![Step::Is(key.clone(), old), Step::Put(key, new)],
        };
        tasks.push(Task::new(&View { status: op.status, ..*view }, steps));
    }
    order::check(tasks, (&case.recording.inits, &case.init), budget, outcome);
    Ok(())
}

fn range(view: &View<'_>) -> Result<Option<Step>, String> {
    let wrong =
        || view.op.invalid_op_error("a range must take [from to] and return [[key value] ..]");
    let (from, to) = pair(view.input).ok_or_else(wrong)?;
    let Some(output) = view.output else { return Ok(None) };
    if !matches!(output, Datum::List(_) | Datum::Absent) {
        return Err(wrong());
    }
    let entry = |entry| pair(entry).map(|(key, value)| (key.clone(), value.clone()));
    let mut found: Vec<_> =
        items(output).iter().map(entry).collect::<Option<_>>().ok_or_else(wrong)?;
    found.sort();
    Ok(Some(Step::Range(from.clone(), to.clone(), found)))
}
