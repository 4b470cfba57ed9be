//! Detects anomalies in histories of sends and polls, named as in Jepsen's `jepsen.tests.kafka`.
//! The checks use only observed offsets: those returned by an acknowledged send or a poll, ordered
//! per partition. Unobserved offsets are not gaps, because brokers use some offsets internally.
//!
//! A resent value may be acknowledged with its original offset, as with an idempotent producer. It
//! counts as sent at its first invocation.
//!
//! - `inconsistent-offsets`: one offset held two values.
//! - `duplicate`: one value appeared at two offsets.
//! - `nonmonotonic-send`: a client's later send got the same or a lower offset.
//! - `nonmonotonic-poll`, `poll-skip`: offsets went backwards or repeated, or skipped an observed
//!   offset, within a poll or between a client's consecutive polls that return records of the
//!   partition. Skips are not reported across a poll by that client whose response was lost.
//! - `lost-write`: an acknowledged send was never polled, although a higher offset was.
//! - `unseen`: an acknowledged send is above every polled offset. A history should end with polls
//!   that drain its partitions.
//! - `unsent`: a poll returned a value that had not yet been sent to the partition, or whose sends
//!   all failed.
//! - `beyond-end`: a poll returned an offset that the log had not reached, since a later send got
//!   the same or a lower offset.
//!
//! An anomaly's position is that of the completion that confirms it: the later of two conflicting
//! observations, or the last completion for `unseen`. The result names the operation that completes
//! there. The cost is one sort and a few passes.
//!
//! Not supported: transactions, rebalancing, reads of aborted sends.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::datum::Datum;
use crate::history::{Op, Status};

/// A request to a partitioned log, with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A send: partition, value and acknowledged offset.
    Send(String, Datum, Option<i64>),
    /// A poll, with the partition, offset and value of each returned record.
    Poll(Vec<(String, i64, Datum)>),
}

impl Action {
    /// Returns the partitions that the action refers to.
    pub fn partitions(&self) -> impl Iterator<Item = &str> {
        let (sent, polled) = match self {
            Action::Send(partition, ..) => (Some(partition), &[][..]),
            Action::Poll(records) => (None, &records[..]),
        };
        sent.into_iter().chain(polled.iter().map(|(partition, ..)| partition)).map(String::as_str)
    }

    /// Prefixes each partition name with `topic/`.
    pub(crate) fn prefix_with_topic(&mut self, topic: &str) {
        let name = |partition: &mut String| partition.insert_str(0, &format!("{topic}/"));
        match self {
            Action::Send(partition, ..) => name(partition),
            Action::Poll(records) => records.iter_mut().for_each(|(partition, ..)| name(partition)),
        }
    }
}

/// One operation in a Kafka history.
pub type KafkaOp = Op<Action>;

/// An anomaly found in a Kafka history.
#[derive(Clone, Debug, PartialEq)]
pub struct Anomaly {
    /// The anomaly's type, such as `lost-write`.
    pub name: &'static str,
    /// The id of the operation that exhibits the anomaly.
    pub op: Value,
    /// The position of the event that confirms the anomaly.
    pub at: i64,
    /// A one-sentence description.
    pub text: String,
}

/// An observation of `value` at some offset, by operation `op_id`, which completed at position
/// `completed_at`.
struct OffsetObservation<'a> {
    value: &'a Datum,
    completed_at: i64,
    op_id: &'a Value,
}

/// The observed state of a partition.
#[derive(Default)]
struct ObservedPartition<'a> {
    /// The first observation of each offset.
    first_observations: BTreeMap<i64, OffsetObservation<'a>>,
    /// Each offset's index among the observed offsets.
    offset_ranks: BTreeMap<i64, usize>,
    /// The first offset at which each value was observed.
    first_offset_by_value: BTreeMap<&'a Datum, i64>,
    polled_values: BTreeMap<&'a Datum, ()>,
    /// The highest offset polled.
    max_polled_offset: Option<i64>,
}

/// Returns all anomalies, ordered by the position that confirms them, with one entry per type and
/// operation.
pub fn anomalies(ops: &[KafkaOp]) -> Vec<Anomaly> {
    let done = |op: &&KafkaOp| op.status == Status::Ok && op.ret.is_some();
    let mut done: Vec<&KafkaOp> = ops.iter().filter(done).collect();
    done.sort_by_key(|op| op.ret);
    let mut found = Vec::new();
    let mut partitions: BTreeMap<&str, ObservedPartition<'_>> = BTreeMap::new();
    for op in &done {
        match &op.action {
            Action::Send(name, value, Some(offset)) => {
                let partition = partitions.entry(name).or_default();
                partition.record_observation(name, *offset, value, op, &mut found);
            }
            Action::Send(name, ..) => {
                partitions.entry(name).or_default();
            }
            Action::Poll(records) => {
                for (name, offset, value) in records {
                    let partition = partitions.entry(name).or_default();
                    partition.record_observation(name, *offset, value, op, &mut found);
                    partition.polled_values.insert(value, ());
                    partition.max_polled_offset = partition.max_polled_offset.max(Some(*offset));
                }
            }
        }
    }
    for partition in partitions.values_mut() {
        partition.offset_ranks = partition.first_observations.keys().copied().zip(0..).collect();
    }
    let progress = poll_progress_by_partition(&done);
    report_never_polled(&done, &partitions, &progress, &mut found);
    let first_sends = first_send_positions(ops);
    report_never_sent(&first_sends, &done, &mut found);
    report_polls_beyond_end(&first_sends, &done, &progress, &mut found);
    report_out_of_order(ops, &first_sends, &partitions, &mut found);
    found.sort_by(|a, b| (a.at, a.name).cmp(&(b.at, b.name)));
    found.dedup_by(|a, b| (a.name, &a.op) == (b.name, &b.op));
    found
}

impl<'a> ObservedPartition<'a> {
    /// Records that `op` observed `value` at `offset`, and reports conflicts with earlier
    /// observations.
    fn record_observation(
        &mut self,
        name: &str,
        offset: i64,
        value: &'a Datum,
        op: &'a KafkaOp,
        found: &mut Vec<Anomaly>,
    ) {
        let at = op.ret.unwrap_or(i64::MAX);
        let mut report = |name, text| found.push(Anomaly { name, op: op.id.clone(), at, text });
        let observation = OffsetObservation { value, completed_at: at, op_id: &op.id };
        let known = self.first_observations.entry(offset).or_insert(observation);
        if known.value != value {
            let first = known.value;
            let by = known.op_id;
            let text = format!("{name}@{offset} is {value}; operation {by} observed {first}");
            report("inconsistent-offsets", text);
        }
        let known = *self.first_offset_by_value.entry(value).or_insert(offset);
        if known != offset {
            let text = format!("{value} appears at both {name}@{known} and {name}@{offset}");
            report("duplicate", text);
        }
    }

    /// Returns the first observed offset strictly between `a` and `b`.
    fn first_offset_between(&self, a: i64, b: i64) -> Option<(i64, &OffsetObservation<'a>)> {
        let after = self.first_observations.range(a.saturating_add(1)..b).next();
        after.map(|(offset, observation)| (*offset, observation))
    }
}

/// Reports acknowledged sends that no poll returned.
fn report_never_polled(
    done: &[&KafkaOp],
    partitions: &BTreeMap<&str, ObservedPartition<'_>>,
    progress: &AdvancingPollsByPartition<'_>,
    found: &mut Vec<Anomaly>,
) {
    let end = done.last().and_then(|op| op.ret).unwrap_or(i64::MAX);
    for op in done {
        let Action::Send(name, value, offset) = &op.action else { continue };
        let partition = &partitions[name.as_str()];
        if partition.polled_values.contains_key(value) {
            continue;
        }
        let acked = op.ret.unwrap_or(end);
        let below =
            offset.filter(|offset| partition.max_polled_offset.is_some_and(|top| *offset <= top));
        let Some(offset) = below else {
            let text = format!("{value} was acknowledged in {name} and never polled");
            found.push(Anomaly { name: "unseen", op: op.id.clone(), at: end, text });
            continue;
        };
        // The first poll that reached the offset or went beyond it.
        let progress = &progress[name.as_str()];
        let (_, passed, by) = &progress[progress.partition_point(|(top, ..)| *top < offset)];
        let (at, shows) = if *passed > acked { (*passed, *by) } else { (acked, &op.id) };
        let text = format!("{value} at {name}@{offset} was acknowledged, but polls skipped it");
        found.push(Anomaly { name: "lost-write", op: shows.clone(), at, text });
    }
}

/// For each partition, the polls that reached a new highest offset: (offset, completion position,
/// operation id).
type AdvancingPollsByPartition<'a> = BTreeMap<&'a str, Vec<(i64, i64, &'a Value)>>;

fn poll_progress_by_partition<'a>(done: &[&'a KafkaOp]) -> AdvancingPollsByPartition<'a> {
    let mut progress: AdvancingPollsByPartition<'a> = BTreeMap::new();
    for op in done {
        let Action::Poll(records) = &op.action else { continue };
        for (name, offset, _) in records {
            let steps = progress.entry(name).or_default();
            if steps.last().is_none_or(|(top, ..)| top < offset) {
                steps.push((*offset, op.ret.unwrap_or(i64::MAX), &op.id));
            }
        }
    }
    progress
}

/// The position of the first send invocation for each partition and value.
type FirstSendPositions<'a> = BTreeMap<(&'a str, &'a Datum), i64>;

fn first_send_positions(ops: &[KafkaOp]) -> FirstSendPositions<'_> {
    let mut first_sends = FirstSendPositions::new();
    // Failed sends never took effect.
    for op in ops.iter().filter(|op| op.status != Status::Fail) {
        let Action::Send(name, value, _) = &op.action else { continue };
        let first = first_sends.entry((name, value)).or_insert(op.call);
        *first = op.call.min(*first);
    }
    first_sends
}

/// Reports polled records that had not been sent.
fn report_never_sent(
    first_sends: &FirstSendPositions<'_>,
    done: &[&KafkaOp],
    found: &mut Vec<Anomaly>,
) {
    for op in done {
        let (Action::Poll(records), Some(at)) = (&op.action, op.ret) else { continue };
        for (name, offset, value) in records {
            let text = match first_sends.get(&(name.as_str(), value)) {
                Some(call) if *call <= at => continue,
                Some(_) => format!("{value} was polled at {name}@{offset} before it was sent"),
                None => format!(
                    "{value} was polled at {name}@{offset} but never sent to that partition"
                ),
            };
            found.push(Anomaly { name: "unsent", op: op.id.clone(), at, text });
        }
    }
}

/// Reports polls beyond the end of the log. A later send must be appended after every existing
/// record.
fn report_polls_beyond_end(
    first_sends: &FirstSendPositions<'_>,
    done: &[&KafkaOp],
    progress: &AdvancingPollsByPartition<'_>,
    found: &mut Vec<Anomaly>,
) {
    for op in done {
        let (Action::Send(name, value, Some(offset)), Some(at)) = (&op.action, op.ret) else {
            continue;
        };
        let steps = progress.get(name.as_str()).map_or(&[][..], Vec::as_slice);
        let first = first_sends[&(name.as_str(), value)];
        let before = steps.partition_point(|(_, polled, _)| *polled < first);
        let Some((top, _, by)) = steps[..before].last().filter(|(top, ..)| top >= offset) else {
            continue;
        };
        let text =
            format!("{name}@{top} was polled before {value} was sent and assigned {name}@{offset}");
        found.push(Anomaly { name: "beyond-end", op: (*by).clone(), at, text });
    }
}

/// Reports nonmonotonic sends, nonmonotonic polls and skips, taking each client's operations in
/// invocation order.
fn report_out_of_order(
    ops: &[KafkaOp],
    first_sends: &FirstSendPositions<'_>,
    partitions: &BTreeMap<&str, ObservedPartition<'_>>,
    found: &mut Vec<Anomaly>,
) {
    let mut ops: Vec<&KafkaOp> = ops.iter().filter(|op| op.status != Status::Fail).collect();
    ops.sort_by_key(|op| op.call);
    // For each client and partition: the last sent offset, and the last polled offset with the
    // number of poll responses that the client had lost by then.
    let mut sent: BTreeMap<(&str, &str), i64> = BTreeMap::new();
    let mut polled: BTreeMap<(&str, &str), (i64, usize)> = BTreeMap::new();
    let mut own: BTreeMap<&str, (i64, usize)> = BTreeMap::new();
    let mut lost: BTreeMap<&str, usize> = BTreeMap::new();
    for op in ops {
        let Some(at) = op.ret.filter(|_| op.status == Status::Ok) else {
            if let (Action::Poll(_), Some(client)) = (&op.action, &op.client) {
                *lost.entry(client).or_default() += 1;
            }
            continue;
        };
        let mut report = |name, at, text| found.push(Anomaly { name, op: op.id.clone(), at, text });
        match (&op.action, &op.client) {
            (Action::Send(name, value, Some(offset)), Some(client)) => {
                let last = sent.insert((client, name), *offset);
                let is_resend = first_sends[&(name.as_str(), value)] < op.call;
                if let Some(last) = last.filter(|last| last >= offset) {
                    if is_resend {
                        sent.insert((client, name), last);
                        continue;
                    }
                    let text = format!(
                        "{value} was assigned {name}@{offset} after the same client's send at \
                         {name}@{last}"
                    );
                    report("nonmonotonic-send", at, text);
                }
            }
            (Action::Poll(records), client) => {
                own.clear();
                let lost = client.as_ref().and_then(|client| lost.get(client.as_str()));
                let lost = lost.copied().unwrap_or(0);
                for (name, offset, _) in records {
                    let last = match client {
                        Some(client) => polled.insert((client, name), (*offset, lost)),
                        None => own.insert(name, (*offset, lost)),
                    };
                    let Some((last, before)) = last else { continue };
                    if *offset <= last {
                        let text = format!("{name}@{offset} was polled after {name}@{last}");
                        report("nonmonotonic-poll", at, text);
                    } else if before == lost
                        && let Some((skipped, observation)) =
                            partitions[name.as_str()].first_offset_between(last, *offset)
                    {
                        let text = format!(
                            "polls jumped from {name}@{last} to @{offset}, skipping @{skipped}"
                        );
                        report("poll-skip", at.max(observation.completed_at), text);
                    }
                }
            }
            _ => {}
        }
    }
}

/// All anomaly types, in output order.
pub(crate) const ANOMALIES: [&str; 9] = [
    "lost-write",
    "duplicate",
    "inconsistent-offsets",
    "poll-skip",
    "nonmonotonic-poll",
    "nonmonotonic-send",
    "unseen",
    "unsent",
    "beyond-end",
];

/// Returns the distinct types among `anomalies`.
pub fn anomaly_types(anomalies: &[Anomaly]) -> Vec<&'static str> {
    let present = |name: &&&str| anomalies.iter().any(|a| a.name == **name);
    ANOMALIES.iter().filter(present).copied().collect()
}
