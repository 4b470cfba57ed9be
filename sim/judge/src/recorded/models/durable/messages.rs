//! Durability of queues and kafka partitions. Reading consumes messages, so a message that any `ok`
//! dequeue or poll delivered counts as read back. One that was never delivered is lost if the final
//! reads should have reached it. A later delivery would undo that, so these findings hold only at
//! the end of a history.
//!
//! A queue may deliver a value again, as one with at-least-once delivery does after a restart. A
//! record at more offsets than it has sends is a duplicated append, which is a violation.

use std::collections::{BTreeMap, BTreeSet};

use util::Invalid;

use super::DurabilityChecker;
use crate::datum::Datum;
use crate::history::Status;
use crate::kafka::Action;
use crate::recorded::edn::{abbreviated_edn, collection_items};
use crate::recorded::models::partitions;
use crate::recorded::view::{Finding, OpView};

/// The operations on a queue. Failed operations are left out.
#[derive(Default)]
struct QueueOps<'a> {
    enqueues: Vec<usize>,
    /// Each value that was delivered, and by which operation.
    deliveries: Vec<(usize, &'a Datum)>,
    /// Final reads that left the queue empty.
    emptying_final_reads: Vec<usize>,
    /// How many messages indeterminate dequeues and drains may have taken.
    max_indeterminate_taken: usize,
    /// How many of those are single dequeues before the final reads, which any fault may interrupt.
    non_final_indeterminate: usize,
}

impl<'a> DurabilityChecker<'a> {
    fn collect_queue_ops(&self) -> Result<QueueOps<'a>, Invalid> {
        let mut log = QueueOps::default();
        for (i, view) in self.views.iter().enumerate() {
            match (view.function_name(), view.output) {
                ("enqueue" | "dequeue" | "drain", _) if view.status == Status::Fail => {}
                ("enqueue", _) => log.enqueues.push(i),
                ("dequeue", None) => {
                    log.max_indeterminate_taken = log.max_indeterminate_taken.saturating_add(1);
                    log.non_final_indeterminate += usize::from(!view.op.is_final);
                }
                ("drain", None) => log.max_indeterminate_taken = usize::MAX,
                ("dequeue", Some(Datum::Absent)) => {
                    log.emptying_final_reads.extend(view.op.is_final.then_some(i))
                }
                ("dequeue", Some(value)) => log.deliveries.push((i, value)),
                ("drain", Some(all @ (Datum::List(_) | Datum::Absent))) => {
                    log.deliveries.extend(collection_items(all).iter().map(|value| (i, value)));
                    log.emptying_final_reads.extend(view.op.is_final.then_some(i));
                }
                ("drain", _) => {
                    return Err(view
                        .op
                        .invalid_op_error("expected the drained values as a list")
                        .into());
                }
                _ => return view.unsupported_op_error("enqueue, dequeue, drain"),
            }
        }
        Ok(log)
    }

    pub(super) fn check_queue(&mut self) -> Result<(), Invalid> {
        let QueueOps {
            mut enqueues,
            deliveries,
            emptying_final_reads,
            max_indeterminate_taken,
            non_final_indeterminate,
        } = self.collect_queue_ops()?;
        let mut enqueued_at: BTreeMap<&Datum, Vec<i64>> = BTreeMap::new();
        for enqueue in enqueues.iter().map(|i| &self.views[*i]) {
            enqueued_at.entry(enqueue.input).or_default().push(enqueue.op.invoke_position);
        }
        let mut unclaimed: BTreeMap<&Datum, usize> = BTreeMap::new();
        for (i, value) in deliveries {
            *unclaimed.entry(value).or_default() += 1;
            let view = &self.views[i];
            if view.op.is_final && count_before(enqueued_at.get(value), view) == 0 {
                let text = format!("{} was dequeued and never enqueued", abbreviated_edn(value));
                self.outcome.add_finding(view.make_finding("unexpected", text));
            }
        }
        enqueues.retain(|i| self.views[*i].status == Status::Ok);
        enqueues.sort_by_key(|i| self.precedence.completed_at[*i]);
        let mut missing = Vec::new();
        let mut blamed = None;
        for enqueue in enqueues {
            if let Some(count @ 1..) = unclaimed.get_mut(self.views[enqueue].input) {
                *count -= 1;
                self.record_read_back(enqueue, true);
                continue;
            }
            let read = emptying_final_reads
                .iter()
                .rfind(|read| self.precedence.precedes(enqueue, **read))
                .copied();
            self.record_read_back(enqueue, read.is_some());
            missing.extend(read.map(|_| enqueue));
            blamed = blamed.max(read);
        }
        let (excused, lost) = missing.split_at(max_indeterminate_taken.min(missing.len()));
        for enqueue in excused {
            self.outcome.write_statuses.remove(&self.views[*enqueue].op_index);
            self.outcome
                .add_remark("undelivered values that an indeterminate dequeue may have taken");
        }
        if excused.len() > non_final_indeterminate {
            // One failed attempt at reading back would otherwise excuse the loss of the whole
            // queue.
            self.outcome.is_inconclusive = true;
            self.outcome.add_remark(
                "queues with an indeterminate drain or final dequeue (`fail` if it was never sent)",
            );
        }
        if let Some(read) = blamed.filter(|_| !lost.is_empty()) {
            let text = "the final read found the queue empty".to_string();
            let finding = self.lost_writes_finding(read, "lost", text, lost);
            self.outcome.add_finding(Finding { is_permanent: false, ..finding });
        }
        Ok(())
    }

    /// Each record of a final poll was sent, and at least as often as it has offsets.
    fn check_final_polls_were_sent(&mut self) -> Result<(), Invalid> {
        let mut sent_at: BTreeMap<(String, Datum), Vec<i64>> = BTreeMap::new();
        let mut polls = Vec::new();
        for view in self.views.iter().filter(|view| view.status != Status::Fail) {
            for action in partitions::parse_kafka_actions(view)? {
                match action {
                    Action::Send(partition, value, _) => {
                        sent_at.entry((partition, value)).or_default().push(view.op.invoke_position)
                    }
                    Action::Poll(records) if view.op.is_final && view.status == Status::Ok => {
                        polls.push((view, records));
                    }
                    Action::Poll(_) => {}
                }
            }
        }
        polls.sort_by_key(|(view, _)| view.return_position);
        let mut offsets: BTreeMap<(String, Datum), BTreeSet<i64>> = BTreeMap::new();
        for (view, records) in polls {
            for (partition, offset, value) in records {
                let record = (partition, value);
                let offsets = offsets.entry(record.clone()).or_default();
                offsets.insert(offset);
                let (name, why) = match count_before(sent_at.get(&record), view) {
                    0 => ("unsent", "but had not been sent"),
                    sent if sent < offsets.len() => {
                        ("duplicate", "and has more offsets than sends")
                    }
                    _ => continue,
                };
                let (partition, value) = record;
                let value = abbreviated_edn(&value);
                let text = format!("{value} was polled at {partition}@{offset} {why}");
                self.outcome.add_finding(view.make_finding(name, text));
            }
        }
        Ok(())
    }

    pub(super) fn check_kafka(&mut self) -> Result<(), Invalid> {
        self.check_final_polls_were_sent()?;
        let mut sends = Vec::new();
        let mut final_polls = Vec::new();
        let mut polled = BTreeSet::new();
        let mut highest: BTreeMap<String, i64> = BTreeMap::new();
        for (i, view) in self.views.iter().enumerate() {
            let actions = partitions::parse_kafka_actions(view)?;
            for action in actions.into_iter().filter(|_| view.status == Status::Ok) {
                match action {
                    Action::Send(partition, value, offset) => {
                        sends.push((i, (partition, value), offset));
                    }
                    Action::Poll(records) => {
                        final_polls.extend(view.op.is_final.then_some(i));
                        for (partition, offset, value) in records {
                            let known = highest.entry(partition.clone()).or_insert(offset);
                            *known = offset.max(*known);
                            polled.insert((partition, value));
                        }
                    }
                }
            }
        }
        let mut lost: BTreeMap<&'static str, (usize, Vec<usize>)> = BTreeMap::new();
        for (send, record, offset) in sends {
            if polled.contains(&record) {
                self.record_read_back(send, true);
                continue;
            }
            let poll =
                final_polls.iter().rfind(|poll| self.precedence.precedes(send, **poll)).copied();
            self.record_read_back(send, poll.is_some());
            let Some(poll) = poll else { continue };
            let skipped = offset.is_some_and(|offset| highest.get(&record.0) >= Some(&offset));
            let (blamed, sends) =
                lost.entry(if skipped { "lost-write" } else { "unseen" }).or_default();
            *blamed = poll.max(*blamed);
            sends.push(send);
        }
        for (name, (poll, mut sends)) in lost {
            sends.dedup();
            let text = "no poll up to this final one returned every acknowledged send".to_string();
            let finding = self.lost_writes_finding(poll, name, text, &sends);
            self.outcome.add_finding(Finding { is_permanent: false, ..finding });
        }
        Ok(())
    }
}

/// How many of the ascending `invocations` precede the return of `view`.
fn count_before(invocations: Option<&Vec<i64>>, view: &OpView<'_>) -> usize {
    invocations.map_or(0, |all| all.partition_point(|at| *at < view.latest_effect_position()))
}
