//! Checks a FIFO queue. A dequeue that returns nil found the queue empty. A drain counts as one
//! dequeue per returned value plus one empty dequeue, in any order.
//!
//! If no value is enqueued twice, most anomalies are found without a search: `unexpected`,
//! `duplicate`, `reordered`, and `lost` for a value that was in the queue when it was found empty
//! (Henzinger, Sezgin and Vafeiadis, Aspect-Oriented Linearizability Proofs, 2013). If there are
//! none, the checker searches for a linearization, unless the consistency level is eventual.
//!
//! Finding the queue empty is the only result that just reads. With stale reads allowed, it is
//! ignored, and there is no search. Not supported: at-least-once queues.

use std::collections::BTreeMap;

use util::Invalid;

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::edn::{abbreviated_edn, collection_items};
use crate::recorded::options::Consistency;
use crate::recorded::order::{self, AtomicMapOp, ModelStep};
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// The operations on a queue, grouped by effect.
#[derive(Default)]
struct QueueHistory<'a> {
    enqueued: BTreeMap<&'a Datum, Vec<&'a OpView<'a>>>,
    dequeues_by_value: BTreeMap<&'a Datum, Vec<&'a OpView<'a>>>,
    empty_dequeues: Vec<&'a OpView<'a>>,
    /// Dequeues and drains of unknown outcome.
    indeterminate_dequeues: Vec<&'a OpView<'a>>,
}

/// Checks one queue.
pub(super) fn check_queue(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut queue = QueueHistory::default();
    for view in views.iter().filter(|view| view.status != Status::Fail) {
        match (view.function_name(), view.output) {
            ("enqueue", _) if *view.input == Datum::Absent => {
                return Err(view
                    .op
                    .invalid_op_error(
                        "cannot enqueue nil, because nil is the result of dequeuing from an empty \
                     queue",
                    )
                    .into());
            }
            ("enqueue", _) => queue.enqueued.entry(view.input).or_default().push(view),
            ("dequeue" | "drain", None) => queue.indeterminate_dequeues.push(view),
            ("dequeue", Some(Datum::Absent)) => queue.empty_dequeues.push(view),
            ("dequeue", Some(value)) => {
                queue.dequeues_by_value.entry(value).or_default().push(view)
            }
            ("drain", Some(all @ (Datum::List(_) | Datum::Absent))) => {
                collection_items(all)
                    .iter()
                    .for_each(|value| queue.dequeues_by_value.entry(value).or_default().push(view));
                queue.empty_dequeues.push(view);
            }
            ("drain", _) => {
                return Err(view.op.invalid_op_error("a drain must return a list").into());
            }
            _ => return view.unsupported_op_error("enqueue, dequeue, drain"),
        }
    }
    if history.allows_stale_reads() {
        let ignored = queue.empty_dequeues.drain(..);
        let is_empty =
            |view: &&OpView<'_>| view.output.map_or(&[][..], collection_items).is_empty();
        outcome.skipped_reads += ignored.filter(is_empty).count() as u64;
    }
    let ordered = history.options.consistency != Some(Consistency::Eventual);
    let mut found = queue.find_excess_dequeues();
    found.extend(queue.find_skipped_values(ordered));
    if !ordered && found.is_empty() {
        found.extend(
            queue.find_undrained_values().map(|finding| Finding { is_permanent: false, ..finding }),
        );
    }
    if ordered && found.is_empty() && !history.allows_stale_reads() {
        order::check_linearizable(
            queue.linearization_tasks(),
            (&BTreeMap::new(), &Datum::Absent),
            budget,
            outcome,
        );
    }
    found.into_iter().for_each(|finding| outcome.add_finding(finding));
    Ok(())
}

impl<'a> QueueHistory<'a> {
    /// Finds values that were dequeued more often than they had been enqueued.
    fn find_excess_dequeues(&self) -> Vec<Finding> {
        let wrong = |(value, dequeues): (&&Datum, &Vec<&OpView<'_>>)| {
            let enqueued = self.enqueued.get(value).map_or(&[][..], Vec::as_slice);
            let mut dequeues = dequeues.clone();
            dequeues.sort_by_key(|view| view.latest_effect_position());
            let short = |i: &usize| {
                enqueued
                    .get(*i)
                    .is_none_or(|by| by.op.invoke_position > dequeues[*i].latest_effect_position())
            };
            Some(match (0..dequeues.len()).find(short)? {
                0 => dequeues[0].make_finding(
                    "unexpected",
                    format!("{} was dequeued but had not been enqueued", abbreviated_edn(value)),
                ),
                i => {
                    let text = format!(
                        "{} was dequeued more often than it was enqueued",
                        abbreviated_edn(value)
                    );
                    dequeues[i]
                        .make_finding("duplicate", text)
                        .involving([dequeues[i - 1].op_index])
                }
            })
        };
        self.dequeues_by_value.iter().filter_map(wrong).collect()
    }

    /// Returns the earliest and latest positions at which `value` can leave the queue.
    fn dequeue_window(&self, value: &Datum) -> (i64, i64) {
        match (self.enqueued[value].len(), self.dequeues_by_value.get(value)) {
            (2.., _) => (i64::MIN, i64::MAX),
            (_, Some(dequeues)) => {
                (dequeues[0].op.invoke_position, dequeues[0].latest_effect_position())
            }
            (_, None) => (
                self.indeterminate_dequeues
                    .first()
                    .map_or(i64::MAX, |view| view.op.invoke_position),
                i64::MAX,
            ),
        }
    }

    /// Finds values that were still queued when a later value was dequeued or the queue was found
    /// empty.
    fn find_skipped_values(&self, ordered: bool) -> Vec<Finding> {
        let enqueued = self.enqueued.iter().map(|(value, by)| {
            (by[0].latest_effect_position(), self.dequeue_window(value).0, by[0])
        });
        let mut stays: Vec<(i64, i64, &OpView<'_>)> = enqueued.collect();
        stays.sort_by_key(|(enqueued, ..)| *enqueued);
        // Running maximum: each entry now holds the value that stays queued longest among those
        // enqueued by its position.
        for i in 1..stays.len() {
            if stays[i - 1].1 > stays[i].1 {
                stays[i] = (stays[i].0, stays[i - 1].1, stays[i - 1].2);
            }
        }
        let queued_throughout = |from: i64, to: i64| {
            let (_, until, by) = stays[..stays.partition_point(|(at, ..)| *at < from)].last()?;
            (*until > to).then_some(*by)
        };
        let mut found = Vec::new();
        for view in
            self.empty_dequeues.iter().filter(|view| ordered || view.function_name() == "drain")
        {
            let Some(by) = queued_throughout(
                view.op.invoke_position,
                if ordered { view.latest_effect_position() } else { i64::MAX - 1 },
            ) else {
                continue;
            };
            let text = format!(
                "{} was still in the queue when the queue was found empty",
                abbreviated_edn(by.input)
            );
            found.push(Finding {
                related_ops: vec![by.op_index],
                is_permanent: ordered,
                ..view.make_finding("lost", text)
            });
        }
        for (value, dequeues) in self.dequeues_by_value.iter().filter(|_| ordered) {
            let Some(own) = self.enqueued.get(value).map(|by| by[0]) else { continue };
            let Some(by) =
                queued_throughout(own.op.invoke_position, dequeues[0].latest_effect_position())
            else {
                continue;
            };
            let text = format!(
                "{} was dequeued while {} was ahead of it",
                abbreviated_edn(value),
                abbreviated_edn(by.input)
            );
            found.push(
                dequeues[0].make_finding("reordered", text).involving([by.op_index, own.op_index]),
            );
        }
        found
    }

    /// Reports a loss if more values enqueued before the last drain were never dequeued than
    /// indeterminate dequeues can explain.
    fn find_undrained_values(&self) -> Option<Finding> {
        let drain = self.empty_dequeues.iter().rfind(|view| view.function_name() == "drain")?;
        let stays = |(value, by): &(&&Datum, &Vec<&OpView<'_>>)| {
            !self.dequeues_by_value.contains_key(*value)
                && by.iter().any(|by| by.latest_effect_position() < drain.op.invoke_position)
        };
        let left = self.enqueued.iter().filter(stays).count();
        let indeterminate = self.indeterminate_dequeues.len();
        let text = format!(
            "{left} values were never dequeued, and only {indeterminate} dequeues were indeterminate"
        );
        let lost = left > indeterminate
            && self.indeterminate_dequeues.iter().all(|view| view.function_name() != "drain");
        lost.then(|| drain.make_finding("lost", text))
    }

    fn linearization_tasks(&self) -> Vec<AtomicMapOp<'a>> {
        let mut tasks = Vec::new();
        let mut left = 0;
        for (value, views) in &self.enqueued {
            let dequeued = self.dequeues_by_value.get(value).map_or(0, Vec::len);
            // An indeterminate enqueue whose value was never dequeued is treated as not having
            // happened.
            for (i, view) in
                views.iter().filter(|view| dequeued > 0 || view.status == Status::Ok).enumerate()
            {
                let task = AtomicMapOp::new(view, vec![ModelStep::Enqueue((*value).clone())]);
                tasks.push(AtomicMapOp { dequeued_between: self.dequeue_window(value), ..task });
                left += usize::from(i >= dequeued);
            }
        }
        for (value, views) in &self.dequeues_by_value {
            tasks.extend(views.iter().map(|view| {
                AtomicMapOp::new(view, vec![ModelStep::Dequeue(Some((*value).clone()))])
            }));
        }
        let nothing = || vec![ModelStep::ExpectRange(Datum::Absent, Datum::Absent, Vec::new())];
        tasks.extend(self.empty_dequeues.iter().map(|view| AtomicMapOp::new(view, nothing())));
        // The earliest indeterminate dequeues suffice, since they can take effect whenever later
        // ones can.
        let times = |view: &'_ &'a OpView<'a>| {
            std::iter::repeat_n(*view, if view.function_name() == "drain" { left } else { 1 })
        };
        let indeterminate = self.indeterminate_dequeues.iter().flat_map(times).take(left);
        tasks.extend(
            indeterminate.map(|view| AtomicMapOp::new(view, vec![ModelStep::Dequeue(None)])),
        );
        tasks
    }
}
