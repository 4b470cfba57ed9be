//! Translates Jepsen's and Maelstrom's kafka workload for `crate::kafka`. `[:send key value]`
//! completes as `[:send key [offset value]]`, and `[:poll]` as `[:poll {key [[offset value] ..]}]`.
//!
//! As in Jepsen, an `assign` keeps the position of each partition that stays assigned, unless it has
//! `:seek-to-beginning?`. In any other partition, and after a crash, the consumer may resume
//! anywhere. So it may at every poll after a `subscribe`, because a rebalance may happen at any
//! time, and if stale reads are allowed. After a poll that did not complete `ok`, the next may skip
//! records but not go back. Not checked: whether transactions are atomic.

use std::collections::{BTreeMap, BTreeSet};

use util::Invalid;

use crate::datum::Datum;
use crate::history::{Op, Status};
use crate::kafka::{Action, anomalies};
use crate::recorded::edn::{as_pair, collection_items, symbol_text, to_edn};
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// The positions that one process has in its partitions.
#[derive(Default)]
struct Consumer {
    is_subscribed: bool,
    /// For each partition with a position, the poll that established it. Partitions that share this
    /// poll count as one client of `crate::kafka`.
    first_polls: BTreeMap<String, usize>,
}

impl Consumer {
    /// Applies an `assign`, a `subscribe` or a `crash`.
    fn reassign(&mut self, view: &OpView<'_>) {
        match view.function_name() {
            "crash" => self.first_polls.clear(),
            _ if view.status == Status::Fail => {}
            f => {
                let keeps = f == "assign" && !self.is_subscribed && !view.op.seeks_to_beginning;
                let assigned: BTreeSet<String> =
                    collection_items(view.input).iter().map(partition_name).collect();
                self.first_polls.retain(|partition, _| keeps && assigned.contains(partition));
                self.is_subscribed = f == "subscribe";
            }
        }
    }

    /// Splits a poll by the first polls of its partitions.
    fn split_poll(&mut self, view: &OpView<'_>, records: Records) -> BTreeMap<usize, Records> {
        let mut parts = BTreeMap::from([(view.op_index, Vec::new())]);
        if view.status != Status::Ok {
            // The lost response may have had records of any partition.
            parts.extend(self.first_polls.values().map(|first| (*first, Vec::new())));
            return parts;
        }
        for record in records {
            let first = *self.first_polls.entry(record.0.clone()).or_insert(view.op_index);
            parts.entry(first).or_default().push(record);
        }
        parts
    }
}

/// The partition, offset and value of each record of a poll.
type Records = Vec<(String, i64, Datum)>;

/// Checks all partitions.
pub(super) fn check_kafka_partitions(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut consumers: BTreeMap<&str, Consumer> = BTreeMap::new();
    let mut ops = Vec::new();
    for view in views {
        let process = view.op.process.as_str();
        let consumer = consumers.entry(process).or_default();
        let actions = parse_kafka_actions(view)?;
        if matches!(view.function_name(), "assign" | "subscribe" | "crash") {
            consumer.reassign(view);
        } else if consumer.is_subscribed || history.allows_stale_reads() {
            consumer.first_polls.clear();
        }
        let mut push = |action: Action, status: Status, client: String| {
            let id = view.op.id.clone();
            ops.push(Op { id, status, client: Some(client), ..view.as_op(action) });
        };
        for action in actions {
            let Action::Poll(records) = action else {
                push(action, view.status, process.to_string());
                continue;
            };
            // A poll that failed may still have advanced the consumer's position.
            let status = if view.status == Status::Fail { Status::Unknown } else { view.status };
            for (first, records) in consumer.split_poll(view, records) {
                push(Action::Poll(records), status, format!("{process} {first}"));
            }
        }
    }
    for anomaly in anomalies(&ops) {
        let is_excused = anomaly.name == "unseen" && history.allows_stale_reads();
        if is_excused || outcome.findings.iter().any(|known| known.anomaly_name == anomaly.name) {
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
pub(super) fn parse_kafka_actions(view: &OpView<'_>) -> Result<Vec<Action>, Invalid> {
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
    let Datum::List(steps) = view.output.unwrap_or(view.input) else { return Err(wrong().into()) };
    steps
        .iter()
        .map(|step| {
            parse_kafka_action(step, view.status == Status::Ok).ok_or_else(|| wrong().into())
        })
        .collect()
}

fn partition_name(key: &Datum) -> String {
    symbol_text(key).map_or_else(|| to_edn(key), str::to_string)
}

fn parse_kafka_action(step: &Datum, is_ok: bool) -> Option<Action> {
    let (f, rest) = collection_items(step).split_first()?;
    Some(match (symbol_text(f)?, rest) {
        ("send", [key, value]) => match as_pair(value).filter(|_| is_ok) {
            Some((Datum::Int(offset @ 0..), value)) => {
                Action::Send(partition_name(key), value.clone(), Some(*offset))
            }
            Some((_, value)) => Action::Send(partition_name(key), value.clone(), None),
            None => Action::Send(partition_name(key), value.clone(), None),
        },
        ("poll", []) => Action::Poll(Vec::new()),
        ("poll", [polled]) => {
            let mut records = Vec::new();
            for partition in collection_items(polled) {
                let (key, polled_records) = as_pair(partition)?;
                for record in collection_items(polled_records) {
                    let (Datum::Int(offset @ 0..), value) = as_pair(record)? else { return None };
                    records.push((partition_name(key), *offset, value.clone()));
                }
            }
            Action::Poll(records)
        }
        _ => return None,
    })
}
