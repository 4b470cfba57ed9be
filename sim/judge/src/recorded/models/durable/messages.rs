//! Durability of queues and kafka partitions. Reading consumes messages, so a message that any `ok`
//! dequeue or poll delivered counts as read back. One that was never delivered is lost if the final
//! reads should have reached it. A later delivery would undo that, so these findings hold only at
//! the end of a history.

use std::collections::{BTreeMap, BTreeSet};

use super::DurabilityChecker;
use crate::datum::Datum;
use crate::history::Status;
use crate::kafka::Action;
use crate::recorded::edn::{abbreviated_edn, collection_items};
use crate::recorded::models::partitions;
use crate::recorded::view::Finding;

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
    fn collect_queue_ops(&self) -> Result<QueueOps<'a>, String> {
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
                    return Err(view.op.invalid_op_error("expected the drained values as a list"));
                }
                _ => return view.unsupported_op_error("enqueue, dequeue, drain"),
            }
        }
        Ok(log)
    }

    pub(super) fn check_queue(&mut self) -> Result<(), String> {
        let QueueOps {
            mut enqueues,
            deliveries,
            emptying_final_reads,
            max_indeterminate_taken,
            non_final_indeterminate,
        } = self.collect_queue_ops()?;
        let mut first_call = BTreeMap::new();
        for enqueue in enqueues.iter().map(|i| &self.views[*i]) {
            first_call.entry(enqueue.input).or_insert(enqueue.op.invoke_position);
        }
        let mut unclaimed: BTreeMap<&Datum, usize> = BTreeMap::new();
        for (i, value) in deliveries {
            *unclaimed.entry(value).or_default() += 1;
            let view = &self.views[i];
            if view.op.is_final
                && first_call.get(value).is_none_or(|call| *call > view.latest_effect_position())
            {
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

    pub(super) fn check_kafka(&mut self) -> Result<(), String> {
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
