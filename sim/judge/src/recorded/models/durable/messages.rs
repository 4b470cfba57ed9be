//! Durability of queues and kafka partitions. Reading consumes messages, so a message that any `ok` dequeue
//! or poll delivered counts as read back. One that was never delivered is lost if the final reads should
//! have reached it. A later delivery would undo that, so these findings hold only at the end of a history.

use std::collections::{BTreeMap, BTreeSet};

use super::Audit;
use crate::datum::Datum;
use crate::history::Status;
use crate::kafka::Action;
use crate::recorded::edn::{brief, items};
use crate::recorded::models::partitions;
use crate::recorded::view::Finding;

/// The operations on a queue. Failed operations are left out.
#[derive(Default)]
struct QueueLog<'a> {
    enqueues: Vec<usize>,
    /// Each value that was delivered, and by which operation.
    deliveries: Vec<(usize, &'a Datum)>,
    /// Final reads that left the queue empty.
    emptied: Vec<usize>,
    /// How many messages indeterminate dequeues and drains may have taken.
    indeterminate: usize,
    /// How many of those are single dequeues before the final reads, which any fault may interrupt.
    interrupted: usize,
}

impl<'a> Audit<'a> {
    fn queue_log(&self) -> Result<QueueLog<'a>, String> {
        let mut log = QueueLog::default();
        for (i, view) in self.views.iter().enumerate() {
            match (view.f(), view.output) {
                ("enqueue" | "dequeue" | "drain", _) if view.status == Status::Fail => {}
                ("enqueue", _) => log.enqueues.push(i),
                ("dequeue", None) => {
                    log.indeterminate = log.indeterminate.saturating_add(1);
                    log.interrupted += usize::from(!view.op.is_final);
                }
                ("drain", None) => log.indeterminate = usize::MAX,
                ("dequeue", Some(Datum::Absent)) => {
                    log.emptied.extend(view.op.is_final.then_some(i))
                }
                ("dequeue", Some(value)) => log.deliveries.push((i, value)),
                ("drain", Some(all @ (Datum::List(_) | Datum::Absent))) => {
                    log.deliveries.extend(items(all).iter().map(|value| (i, value)));
                    log.emptied.extend(view.op.is_final.then_some(i));
                }
                ("drain", _) => {
                    return Err(view.op.invalid_op_error("expected the drained values as a list"));
                }
                _ => return view.unsupported_op("enqueue, dequeue, drain"),
            }
        }
        Ok(log)
    }

    pub(super) fn queue(&mut self) -> Result<(), String> {
        let QueueLog { mut enqueues, deliveries, emptied, indeterminate, interrupted } =
            self.queue_log()?;
        let mut first_call = BTreeMap::new();
        for enqueue in enqueues.iter().map(|i| &self.views[*i]) {
            first_call.entry(enqueue.input).or_insert(enqueue.op.call);
        }
        let mut unclaimed: BTreeMap<&Datum, usize> = BTreeMap::new();
        for (i, value) in deliveries {
            *unclaimed.entry(value).or_default() += 1;
            let view = &self.views[i];
            if view.op.is_final && first_call.get(value).is_none_or(|call| *call > view.end()) {
                let text = format!("{} was dequeued and never enqueued", brief(value));
                self.outcome.add(view.finding("unexpected", text));
            }
        }
        enqueues.retain(|i| self.views[*i].status == Status::Ok);
        enqueues.sort_by_key(|i| self.order.end[*i]);
        let mut missing = Vec::new();
        let mut blamed = None;
        for enqueue in enqueues {
            if let Some(count @ 1..) = unclaimed.get_mut(self.views[enqueue].input) {
                *count -= 1;
                self.cover(enqueue, true);
                continue;
            }
            let read = emptied.iter().rfind(|read| self.order.precedes(enqueue, **read)).copied();
            self.cover(enqueue, read.is_some());
            missing.extend(read.map(|_| enqueue));
            blamed = blamed.max(read);
        }
        let (excused, lost) = missing.split_at(indeterminate.min(missing.len()));
        for enqueue in excused {
            self.outcome.write_statuses.remove(&self.views[*enqueue].n);
            self.outcome.remark("undelivered values that an indeterminate dequeue may have taken");
        }
        if excused.len() > interrupted {
            // One failed attempt at reading back would otherwise excuse the loss of the whole queue.
            self.outcome.unknown = true;
            self.outcome.remark(
                "queues with an indeterminate drain or final dequeue (`fail` if it was never sent)",
            );
        }
        if let Some(read) = blamed.filter(|_| !lost.is_empty()) {
            let text = "the final read found the queue empty".to_string();
            let finding = self.blame(read, "lost", text, lost);
            self.outcome.add(Finding { is_permanent: false, ..finding });
        }
        Ok(())
    }

    pub(super) fn kafka(&mut self) -> Result<(), String> {
        let mut sends = Vec::new();
        let mut final_polls = Vec::new();
        let mut polled = BTreeSet::new();
        let mut highest: BTreeMap<String, i64> = BTreeMap::new();
        for (i, view) in self.views.iter().enumerate() {
            let actions = partitions::actions(view)?;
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
                self.cover(send, true);
                continue;
            }
            let poll = final_polls.iter().rfind(|poll| self.order.precedes(send, **poll)).copied();
            self.cover(send, poll.is_some());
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
            let finding = self.blame(poll, name, text, &sends);
            self.outcome.add(Finding { is_permanent: false, ..finding });
        }
        Ok(())
    }
}
