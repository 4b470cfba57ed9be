//! The evidence behind a verdict: how many writes were acknowledged, how many reads were judged,
//! and, for a durability check, how many writes the final reads covered. Every number counts
//! operations, so a transaction that writes several keys is one write.

use util::Invalid;

use super::edn::{collection_items, symbol_text};
use super::options::Model;
use super::view::{ConsistencyOutcome, OpView, ResolvedHistory, WriteStatus};
use crate::datum::Datum;
use crate::history::Status;

/// How much of a history was checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedOpCounts {
    /// `ok` operations that change state: write, put, delete, successful cas, add, append, enqueue,
    /// send, acquire, release, and transactions with a write.
    pub writes_acknowledged: u64,
    /// `ok` operations that observe state and were judged.
    pub reads: u64,
    /// `Durable` only: acknowledged writes that an `ok` final read shows as present or as
    /// legitimately overwritten.
    pub writes_read_back: u64,
    /// `Durable` only: acknowledged writes that a final read should reflect and does not.
    pub writes_lost: u64,
    /// `Durable` only: the `:index` (or else the line) of the first acknowledged write that no `ok`
    /// final read covers.
    pub first_unread_write: Option<i64>,
}

/// The names of an operation's micro-operations, or else its own name.
fn micro_op_names<'a>(view: &OpView<'a>) -> Vec<&'a str> {
    let name = |step: &'a Datum| match collection_items(step) {
        [first @ Datum::Other(_), ..] => symbol_text(first),
        [first, ..] if view.function_name() == "txn" => symbol_text(first),
        _ => None,
    };
    let steps: Vec<&str> = collection_items(view.input).iter().filter_map(name).collect();
    if steps.is_empty() || !matches!(view.function_name(), "txn" | "read" | "write") {
        vec![view.function_name()]
    } else {
        steps
    }
}

/// Whether the operation changes state if it takes effect.
fn is_write(view: &OpView<'_>) -> bool {
    micro_op_names(view).into_iter().any(|name| match name {
        "cas" => view.output != Some(&Datum::Bool(false)),
        "w" | "write" | "put" | "delete" | "add" | "broadcast" | "append" => true,
        name => matches!(name, "enqueue" | "send" | "acquire" | "release"),
    })
}

/// Whether the operation's result is an observation of state.
pub(crate) fn is_read(history: &ResolvedHistory<'_>, view: &OpView<'_>) -> bool {
    micro_op_names(view).into_iter().any(|name| match name {
        "cas" => view.output == Some(&Datum::Bool(false)),
        "read" | "get" => !history.options.nil_reads_any || view.output != Some(&Datum::Absent),
        name => matches!(name, "r" | "range" | "scan" | "dequeue" | "drain" | "poll"),
    })
}

/// Counts the operations of a whole history.
pub(crate) fn count_ops(
    history: &ResolvedHistory<'_>,
    outcome: &ConsistencyOutcome,
) -> Result<CheckedOpCounts, Invalid> {
    let mut counts = CheckedOpCounts::default();
    if history.is_durability_only() && history.model == Model::Mutex {
        return Ok(counts);
    }
    for (n, op) in history.recording.ops.iter().enumerate() {
        if op.status != Status::Ok {
            continue;
        }
        let view = OpView::of(n, op, history.has_key_value_tuples, i64::MAX)?;
        counts.writes_acknowledged += u64::from(is_write(&view));
        counts.reads +=
            u64::from(is_read(history, &view) && (op.is_final || !history.is_durability_only()));
        match outcome.write_statuses.get(&n) {
            Some(WriteStatus::ReadBack) => counts.writes_read_back += 1,
            Some(WriteStatus::Lost) => counts.writes_lost += 1,
            Some(WriteStatus::Unverified) => {
                counts.first_unread_write = counts.first_unread_write.or(op.id.as_i64())
            }
            None => {}
        }
    }
    counts.reads = counts.reads.saturating_sub(outcome.skipped_reads);
    Ok(counts)
}
