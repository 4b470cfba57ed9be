//! Translates Jepsen's and Maelstrom's kafka workload for `crate::kafka`. `[:send key value]`
//! completes as `[:send key [offset value]]`, and `[:poll]` as `[:poll {key [[offset value] ..]}]`.
//! After an `assign` or a crash, a consumer may resume anywhere, so it counts as a new consumer.
//! After a `subscribe`, every poll counts as a new consumer, because a rebalance may happen at any
//! time. After a poll that did not complete `ok`, the next may skip records but not go back. Not
//! checked: whether transactions are atomic.

use std::collections::BTreeMap;

use crate::datum::Datum;
use crate::history::{Op, Status};
use crate::kafka::{Action, anomalies};
use crate::recorded::edn::{as_pair, collection_items, symbol_text, to_edn};
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// Checks all partitions.
pub(super) fn check_kafka_partitions(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    outcome: &mut ConsistencyOutcome,
) -> Result<(), String> {
    // For each process: the operation at which its current consumer started, and whether it uses
    // `subscribe`.
    let mut consumers: BTreeMap<&str, (usize, bool)> = BTreeMap::new();
    let mut ops = Vec::new();
    for view in views {
        let process = view.op.process.as_str();
        let consumer = consumers.entry(process).or_default();
        let actions = parse_kafka_actions(view)?;
        if matches!(view.function_name(), "assign" | "subscribe" | "crash") {
            if view.status != Status::Fail || view.function_name() == "crash" {
                *consumer = (
                    view.op_index,
                    view.function_name() == "subscribe"
                        || view.function_name() == "crash" && consumer.1,
                );
            }
            continue;
        }
        if consumer.1 {
            consumer.0 = view.op_index;
        }
        for action in actions {
            // A poll that failed may still have advanced the consumer's position.
            let advanced = view.status == Status::Fail && matches!(action, Action::Poll(_));
            let status = if advanced { Status::Unknown } else { view.status };
            let since = if matches!(action, Action::Poll(_)) { consumer.0 } else { 0 };
            let id = history.recording.ops[view.op_index].id.clone();
            ops.push(Op {
                id,
                status,
                client: Some(format!("{process} {since}")),
                ..view.as_op(action)
            });
        }
    }
    for anomaly in anomalies(&ops) {
        if outcome.findings.iter().any(|known| known.anomaly_name == anomaly.name) {
            continue;
        }
        let by = |view: &&OpView<'_>| {
            view.op.id == anomaly.op && view.return_position.is_some_and(|ret| ret <= anomaly.at)
        };
        let Some(view) = views.iter().rfind(by) else { continue };
        // A later poll may still return a missing record.
        let lasts = !matches!(anomaly.name, "unseen" | "lost-write");
        outcome.add_finding(Finding {
            estimated_onset_event: anomaly.at,
            is_permanent: lasts,
            ..view.make_finding(anomaly.name, anomaly.text)
        });
    }
    Ok(())
}

/// The sends and polls of an operation. One that only manages the consumer has none.
pub(super) fn parse_kafka_actions(view: &OpView<'_>) -> Result<Vec<Action>, String> {
    match view.function_name() {
        "send" | "poll" | "txn" => {}
        "assign" | "subscribe" | "crash" | "debug-topic-partitions" => return Ok(Vec::new()),
        _ => return view.unsupported_op_error("send, poll, txn, assign, subscribe, crash"),
    }
    let wrong = || {
        view.op.invalid_op_error(
            "expected micro-operations of the form [:send key value] or [:poll \
             {key [[offset value] ..]}]",
        )
    };
    let Datum::List(steps) = view.output.unwrap_or(view.input) else { return Err(wrong()) };
    steps
        .iter()
        .map(|step| parse_kafka_action(step, view.status == Status::Ok).ok_or_else(wrong))
        .collect()
}

fn parse_kafka_action(step: &Datum, is_ok: bool) -> Option<Action> {
    let name = |key: &Datum| symbol_text(key).map_or_else(|| to_edn(key), str::to_string);
    let (f, rest) = collection_items(step).split_first()?;
    Some(match (symbol_text(f)?, rest) {
        ("send", [key, value]) => match as_pair(value).filter(|_| is_ok) {
            Some((Datum::Int(offset @ 0..), value)) => {
                Action::Send(name(key), value.clone(), Some(*offset))
            }
            Some((_, value)) => Action::Send(name(key), value.clone(), None),
            None => Action::Send(name(key), value.clone(), None),
        },
        ("poll", []) => Action::Poll(Vec::new()),
        ("poll", [polled]) => {
            let mut records = Vec::new();
            for partition in collection_items(polled) {
                let (key, polled_records) = as_pair(partition)?;
                for record in collection_items(polled_records) {
                    let (Datum::Int(offset @ 0..), value) = as_pair(record)? else { return None };
                    records.push((name(key), *offset, value.clone()));
                }
            }
            Action::Poll(records)
        }
        _ => return None,
    })
}
