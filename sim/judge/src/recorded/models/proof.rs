//! Describes the operations of each model to `crate::proof`, which selects those that prove a
//! violation of linearizability.

use std::collections::BTreeSet;

use util::Invalid;

use super::{check_object, map, registers, txn};
use crate::datum::Datum;
use crate::history::Status;
use crate::proof::{Access, Proof, ProofOp, Role, Selection, find_proof};
use crate::recorded::edn::collection_items;
use crate::recorded::options::Model;
use crate::recorded::view::{ConsistencyOutcome, OpView, ResolvedHistory};

/// Finds a proof among `views`, which are not linearizable. Operations are named by their position
/// in `views`.
pub(crate) fn prove_violation(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    failing: usize,
    context: &[usize],
) -> Result<Proof, Invalid> {
    let keys: BTreeSet<&Datum> = views.iter().filter_map(|view| view.key).collect();
    let mut ops = Vec::new();
    for view in views {
        let accesses = accesses_of(history, view, &keys)?;
        // A failed cas that counts as a comparison ends at its return.
        let end = view.return_position.filter(|_| view.status != Status::Unknown);
        ops.push(ProofOp { call: view.op.invoke_position, end: end.unwrap_or(i64::MAX), accesses });
    }
    let is_refuted = |selection: &Selection, budget: &mut u64| {
        let with_role = |(op, role): (&usize, &Role)| OpView {
            is_effect_only: *role == Role::EffectOnly,
            ..views[*op]
        };
        let selected: Vec<OpView<'_>> = selection.iter().map(with_role).collect();
        let mut outcome = ConsistencyOutcome { skips_details: true, ..Default::default() };
        check_object(history, (&selected, false), budget, &mut outcome).is_ok()
            && !outcome.findings.is_empty()
    };
    Ok(find_proof(&ops, failing, context, is_refuted))
}

/// `keys` are the keys of all single-key operations.
fn accesses_of(
    history: &ResolvedHistory<'_>,
    view: &OpView<'_>,
    keys: &BTreeSet<&Datum>,
) -> Result<Vec<Access>, Invalid> {
    let present = Datum::Bool(true);
    let items = view.output.map_or(&[][..], collection_items);
    Ok(match (history.model, view.function_name()) {
        (_, f) if view.status == Status::Fail && f != "cas" => Vec::new(),
        (Model::Set, "read") => {
            items.iter().map(|item| Access::Reads(item.clone(), present.clone())).collect()
        }
        (Model::Set, _) => vec![Access::Overwrites(view.input.clone(), present)],
        (Model::Counter, "read") => vec![Access::ReadsAll(Datum::Absent)],
        (Model::Counter, _) => vec![Access::Extends(Datum::Absent, view.input.clone())],
        // A queue stays linearizable without all operations on some value. Indeterminate dequeues,
        // which may take any value, form the group of nil.
        (Model::Queue, f) => {
            let groups = match (f, view.output) {
                ("enqueue", _) => std::slice::from_ref(view.input),
                (_, None) => &[Datum::Absent],
                ("dequeue", Some(Datum::Absent)) | ("drain", _) => items,
                (_, Some(value)) => std::slice::from_ref(value),
            };
            let member =
                |group: &Datum| [Access::Joins(group.clone()), Access::Needs(group.clone())];
            groups.iter().flat_map(member).chain([Access::Needs(Datum::Absent)]).collect()
        }
        (Model::MultiRegister, _) => {
            let access = |step: txn::MicroOp<'_>| {
                let access = if step.is_write { Access::Overwrites } else { Access::Reads };
                access(step.key.clone(), step.value.clone())
            };
            txn::parse_micro_ops(view, &["w", "write"])?.into_iter().map(access).collect()
        }
        _ if view.is_range_read() => {
            let Some(range) = map::parse_range_read(view)? else { return Ok(Vec::new()) };
            let read = |key: &&Datum| {
                let at = range.entries.binary_search_by_key(key, |entry| entry.0);
                Access::Reads(
                    (*key).clone(),
                    at.map_or(Datum::Absent, |at| range.entries[at].1.clone()),
                )
            };
            keys.range::<&Datum, _>(range.from..)
                .take_while(|key| range.contains(key))
                .map(read)
                .collect()
        }
        _ => match registers::to_register_op(history, view)? {
            op if op.status == Status::Fail => Vec::new(),
            op => Access::of_action(view.key.unwrap_or(&Datum::Absent), op.action),
        },
    })
}
