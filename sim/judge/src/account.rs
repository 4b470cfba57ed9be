//! Explains a linearizability violation: the failing operation, the operations around it, and the
//! results it could legally have returned. Legal results are found by rechecking the prefix with
//! each candidate in place of the actual result, so they are exact for values that occur in the
//! history. No proof is produced, because the shortest failing prefix is small enough to inspect.

use crate::datum::Datum;
use crate::history::{Action, Op, Status, Subhistory, prefix};
use crate::judgement::Failure;
use crate::plan::ProgramOrder;
use crate::plan::uses_lists;
use crate::ways::{SearchResult, search_linearization};

/// The maximum number of candidate results to try.
const MAX_CANDIDATE_RESULTS: usize = 64;
/// The search budget for each candidate result, in steps.
const STEPS_PER_CANDIDATE: u64 = 2_000_000;
/// The maximum number of operations shown that completed before the failing one was invoked.
const MAX_PRECEDING_SHOWN: usize = 4;
/// The maximum number of operations shown that are concurrent with the failing one.
const MAX_CONCURRENT_SHOWN: usize = 12;

/// The explanation of a linearizability violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViolationDetails<'a> {
    /// The failing operation and those around it, in invocation order.
    pub around: Vec<&'a Op>,
    /// The number of concurrent operations omitted from `around`.
    pub more: usize,
    /// The results that the failing operation could legally have returned.
    pub possible: Vec<String>,
}

/// Explains a violation in one object's history.
pub fn explain_violation<'a>(part: &'a Subhistory, failure: &Failure) -> ViolationDetails<'a> {
    let failing = &part.ops[failure.op];
    let happened = |op: &&Op| op.status != Status::Fail && op.call <= failure.at;
    let others = part.ops.iter().filter(|op| happened(op) && !std::ptr::eq(*op, failing));
    let ended = |op: &&Op| op.end().is_some_and(|end| end < failing.call);
    let (mut before, mut concurrent): (Vec<&Op>, Vec<&Op>) = others.partition(ended);
    before.sort_by_key(|op| std::cmp::Reverse(op.end()));
    before.truncate(MAX_PRECEDING_SHOWN);
    // The most recently invoked concurrent operations are the most informative.
    concurrent.sort_by_key(|op| std::cmp::Reverse(op.call));
    let more = concurrent.len().saturating_sub(MAX_CONCURRENT_SHOWN);
    concurrent.truncate(MAX_CONCURRENT_SHOWN);
    let mut around: Vec<&Op> = before.into_iter().chain(concurrent).chain([failing]).collect();
    around.sort_by_key(|op| op.call);
    ViolationDetails { around, more, possible: legal_results(part, &ProgramOrder::new(), failure) }
}

/// Returns the results that the failing operation could legally have returned.
pub(crate) fn legal_results(
    part: &Subhistory,
    order: &ProgramOrder,
    failure: &Failure,
) -> Vec<String> {
    let truncated = prefix(part, failure.at);
    let failing = &part.ops[failure.op];
    let Some(at) =
        truncated.ops.iter().position(|op| op.id == failing.id && op.call == failing.call)
    else {
        return Vec::new();
    };
    let with = |action: Action| {
        let mut part = truncated.clone();
        part.ops[at].action = action;
        part
    };
    let is_legal = |action: &Action| {
        matches!(
            search_linearization(&with(action.clone()), order, &mut STEPS_PER_CANDIDATE.clone()),
            SearchResult::Linearizable(_)
        )
    };
    let actions: Vec<Action> = match &failing.action {
        Action::Read(_) => {
            let values = candidate_read_values(&truncated, &with(Action::Read(None)), order);
            values.into_iter().map(|value| Action::Read(Some(value))).collect()
        }
        Action::Append(item, _) => (0..MAX_CANDIDATE_RESULTS as u64)
            .map(|at| Action::Append(item.clone(), Some(at)))
            .collect(),
        Action::Cas(old, new, _) => {
            [true, false].map(|done| Action::Cas(old.clone(), new.clone(), Some(done))).to_vec()
        }
        Action::Write(_) => Vec::new(),
    };
    actions.iter().filter(|action| is_legal(action)).map(Action::to_string).collect()
}

/// Returns candidate results for a read: the initial value, the final value of one linearization of
/// the other operations, and every value that they wrote or read.
fn candidate_read_values(
    truncated: &Subhistory,
    unconstrained: &Subhistory,
    program: &ProgramOrder,
) -> Vec<Datum> {
    let mut values = vec![truncated.init.clone()];
    if let SearchResult::Linearizable(order) =
        search_linearization(unconstrained, program, &mut STEPS_PER_CANDIDATE.clone())
    {
        let lists = uses_lists(truncated);
        let last = order
            .iter()
            .fold(truncated.init.clone(), |value, i| value_after_op(&value, truncated, *i, lists));
        values.push(last);
    }
    for op in truncated.ops.iter().filter(|op| op.status != Status::Fail) {
        match &op.action {
            Action::Read(Some(found)) => values.push(found.clone()),
            Action::Write(value) | Action::Cas(_, value, _) => values.push(value.clone()),
            _ => {}
        }
    }
    values.sort();
    values.dedup();
    values.truncate(MAX_CANDIDATE_RESULTS);
    values
}

fn value_after_op(value: &Datum, part: &Subhistory, op: usize, lists: bool) -> Datum {
    match &part.ops[op].action {
        Action::Read(_) => value.clone(),
        Action::Write(value) => value.clone(),
        Action::Append(item, _) => value.appended(item, lists),
        Action::Cas(old, new, _) if old == value => new.clone(),
        Action::Cas(..) => value.clone(),
    }
}
