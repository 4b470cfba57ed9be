//! The evidence behind a verdict: how many writes were acknowledged, how many reads were judged, and, for a
//! durability check, how many writes the final reads covered. Every number counts operations, so a
//! transaction that writes several keys is one write.

use super::edn::{items, word};
use super::options::Model;
use super::view::{Case, Outcome, View, WriteStatus};
use crate::datum::Datum;
use crate::history::Status;

/// How much of a history was checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// `ok` operations that change state: write, put, delete, successful cas, add, append, enqueue, send,
    /// acquire, release, and transactions with a write.
    pub writes_acknowledged: u64,
    /// `ok` operations that observe state and were judged.
    pub reads: u64,
    /// `Durable` only: acknowledged writes that an `ok` final read shows as present or as legitimately
    /// overwritten.
    pub writes_read_back: u64,
    /// `Durable` only: acknowledged writes that a final read should reflect and does not.
    pub writes_lost: u64,
    /// `Durable` only: the `:index` (or else the line) of the first acknowledged write that no `ok` final
    /// read covers.
    pub first_unread: Option<i64>,
}

/// The names of an operation's micro-operations, or else its own name.
fn names<'a>(view: &View<'a>) -> Vec<&'a str> {
    let name = |step: &'a Datum| match items(step) {
        [first @ Datum::Other(_), ..] => word(first),
        [first, ..] if view.f() == "txn" => word(first),
        _ => None,
    };
    let steps: Vec<&str> = items(view.input).iter().filter_map(name).collect();
    if steps.is_empty() || !matches!(view.f(), "txn" | "read" | "write") {
        vec![view.f()]
    } else {
        steps
    }
}

/// Whether the operation changes state if it takes effect.
fn writes(view: &View<'_>) -> bool {
    names(view).into_iter().any(|name| match name {
        "cas" => view.output != Some(&Datum::Bool(false)),
        "w" | "write" | "put" | "delete" | "add" | "broadcast" | "append" => true,
        name => matches!(name, "enqueue" | "send" | "acquire" | "release"),
    })
}

/// Whether the operation's result is an observation of state.
pub(crate) fn reads(case: &Case<'_>, view: &View<'_>) -> bool {
    names(view).into_iter().any(|name| match name {
        "cas" => view.output == Some(&Datum::Bool(false)),
        "read" | "get" => !case.options.nil_reads_any || view.output != Some(&Datum::Absent),
        name => matches!(name, "r" | "range" | "scan" | "dequeue" | "drain" | "poll"),
    })
}

/// Counts the operations of a whole history.
pub(crate) fn count(case: &Case<'_>, outcome: &Outcome) -> Result<Counts, String> {
    let mut counts = Counts::default();
    if case.durable() && case.model == Model::Mutex {
        return Ok(counts);
    }
    for (n, call) in case.recording.calls.iter().enumerate() {
        if call.status != Status::Ok {
            continue;
        }
        let view = View::of(n, call, case.tupled, i64::MAX)?;
        counts.writes_acknowledged += u64::from(writes(&view));
        counts.reads += u64::from(reads(case, &view) && (call.is_final || !case.durable()));
        match outcome.write_statuses.get(&n) {
            Some(WriteStatus::ReadBack) => counts.writes_read_back += 1,
            Some(WriteStatus::Lost) => counts.writes_lost += 1,
            Some(WriteStatus::Unread) => {
                counts.first_unread = counts.first_unread.or(call.id.as_i64())
            }
            None => {}
        }
    }
    counts.reads = counts.reads.saturating_sub(outcome.skipped_reads);
    Ok(counts)
}
