//! Explains a linearizability violation: the failing operation, the operations that prove the
//! violation, those around it, and the results it could legally have returned. Legal results are
//! found by rechecking the prefix with each candidate in place of the actual result, so they are
//! exact for values that occur in the history.

use crate::datum::Datum;
use crate::history::{Action, Op, Status, Subhistory, prefix};
use crate::judgement::Failure;
use crate::plan::ProgramOrder;
use crate::plan::uses_lists;
use crate::proof::{Access, ProofOp, Role, Selection, find_proof};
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
    /// The failing operation and others, in invocation order. They are not linearizable by
    /// themselves.
    pub around: Vec<&'a Op>,
    /// The number of operations omitted from `around` that are concurrent with the failing one, or
    /// that belong to a long proof.
    pub more: usize,
    /// The results that the failing operation could legally have returned.
    pub possible: Vec<String>,
}

/// Explains a violation in one object's history.
pub fn explain_violation<'a>(part: &'a Subhistory, failure: &Failure) -> ViolationDetails<'a> {
    let (around, more) = explaining_ops(part, failure);
    ViolationDetails { around, more, possible: legal_results(part, &ProgramOrder::new(), failure) }
}

/// Returns only [`ViolationDetails::around`] and [`ViolationDetails::more`], which cost less than
/// the legal results.
pub fn explaining_ops<'a>(part: &'a Subhistory, failure: &Failure) -> (Vec<&'a Op>, usize) {
    // `prefix` keeps the same operations, in the same order.
    let ops: Vec<&Op> = part.ops.iter().filter(|op| op.call <= failure.at).collect();
    let Some(failing) = ops.iter().position(|op| std::ptr::eq(*op, &part.ops[failure.op])) else {
        return (vec![&part.ops[failure.op]], 0);
    };
    let others = (0..ops.len()).filter(|i| *i != failing && ops[*i].status != Status::Fail);
    let has_ended = |i: &usize| ops[*i].end().is_some_and(|end| end < ops[failing].call);
    let (mut context, mut concurrent): (Vec<usize>, Vec<usize>) = others.partition(has_ended);
    context.sort_by_key(|i| std::cmp::Reverse(ops[*i].end()));
    context.truncate(MAX_PRECEDING_SHOWN);
    // The most recently invoked concurrent operations are the most informative.
    concurrent.sort_by_key(|i| std::cmp::Reverse(ops[*i].call));
    context.extend(concurrent.iter().take(MAX_CONCURRENT_SHOWN));

    let truncated = prefix(part, failure.at);
    let is_refuted = |selection: &Selection, budget: &mut u64| {
        let with_role = |(op, role): (&usize, &Role)| match role {
            Role::Exact => truncated.ops[*op].clone(),
            Role::EffectOnly => effect_of(&truncated.ops[*op]),
        };
        let ops = selection.iter().map(with_role).collect();
        let selected = Subhistory { key: None, init: part.init.clone(), ops };
        let found = search_linearization(&selected, &ProgramOrder::new(), budget);
        matches!(found, SearchResult::NotLinearizable { .. })
    };
    let described: Vec<ProofOp> = truncated.ops.iter().map(to_proof_op).collect();
    let proof = find_proof(&described, failing, &context, is_refuted);
    let mut around: Vec<&Op> = proof.shown.iter().map(|i| ops[*i]).collect();
    around.sort_by_key(|op| op.call);
    (around, proof.count_omitted(concurrent))
}

fn to_proof_op(op: &Op) -> ProofOp {
    // Without a result, an operation's action is all that is known of it.
    let action = match (op.status, op.action.clone()) {
        (Status::Fail, _) | (Status::Unknown, Action::Read(_)) => Action::Read(None),
        (Status::Unknown, Action::Append(item, _)) => Action::Append(item, None),
        (Status::Unknown, Action::Cas(old, new, _)) => Action::Cas(old, new, Some(true)),
        (_, action) => action,
    };
    let end = op.end().filter(|_| !matches!(action, Action::Cas(_, _, None)));
    let accesses = Access::of_action(&Datum::Absent, action);
    ProofOp { call: op.call, end: end.unwrap_or(i64::MAX), accesses }
}

/// Returns a write that does what `op` may have done, in any state.
fn effect_of(op: &Op) -> Op {
    let (action, status) = match op.action.clone() {
        Action::Cas(_, new, Some(true)) => (Action::Write(new), op.status),
        Action::Cas(_, new, _) => (Action::Write(new), Status::Unknown),
        Action::Append(item, _) => (Action::Append(item, None), op.status),
        action => (action, op.status),
    };
    Op { action, status, ..op.clone() }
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
