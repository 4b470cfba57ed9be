//! Durability: every acknowledged write is reflected by the `ok` reads marked `:final?`. Other
//! reads are not checked. A final read must reflect a write only if the write definitely precedes
//! it. There is no search: each read is checked on its own, because final reads may come from
//! different replicas.

mod keys;
mod messages;
mod overwrites;

use std::collections::BTreeSet;

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::counts;
use crate::recorded::options::Model;
use crate::recorded::precedence::Precedence;
use crate::recorded::view::{Case, Finding, Outcome, View, WriteStatus};

/// The durability check of one object. Operations are named by their position in `views`.
struct Audit<'a> {
    case: &'a Case<'a>,
    views: &'a [View<'a>],
    order: Precedence,
    outcome: &'a mut Outcome,
}

/// Checks the durability of one object.
pub(super) fn check(
    case: &Case<'_>,
    views: &[View<'_>],
    outcome: &mut Outcome,
) -> Result<(), String> {
    let mut audit = Audit { case, views, order: Precedence::of(case, views), outcome };
    match case.model {
        Model::Mutex => {
            return views.iter().try_for_each(|view| super::registers::op(case, view).map(drop));
        }
        Model::Counter => audit.counter(),
        Model::Queue => audit.queue(),
        Model::Kafka => audit.kafka(),
        _ => audit.keys(),
    }?;
    let unread =
        |view: &&View<'_>| outcome.write_statuses.get(&view.n) == Some(&WriteStatus::Unread);
    for _ in 0..views.iter().filter(unread).count() {
        outcome.unknown = true;
        outcome.remark("acknowledged writes that no ok final read covers");
    }
    Ok(())
}

impl Audit<'_> {
    /// Records whether a final read covers a write. Only acknowledged writes have a fate, and a final write
    /// need not be read back.
    fn cover(&mut self, write: usize, covered: bool) {
        if covered {
            self.record_fate(write, WriteStatus::ReadBack);
        } else if !self.views[write].op.is_final {
            self.record_fate(write, WriteStatus::Unread);
        }
    }

    fn record_fate(&mut self, write: usize, fate: WriteStatus) {
        if self.views[write].status == Status::Ok {
            let known = self.outcome.write_statuses.entry(self.views[write].n).or_insert(fate);
            *known = fate.max(*known);
        }
    }

    /// Marks the `lost` writes, and returns a finding that blames `read` and shows the last of them.
    fn blame(&mut self, read: usize, name: &'static str, text: String, lost: &[usize]) -> Finding {
        lost.iter().for_each(|write| self.record_fate(*write, WriteStatus::Lost));
        let last = lost.iter().max_by_key(|write| self.order.end[**write]);
        let mut finding = self.views[read].finding(name, text);
        if let Some(last) = last.map(|write| &self.views[*write]) {
            finding.others.push(last.n);
            let op = format!("op {}, {}", last.op.name(), last.label());
            finding.lines.push(match lost.len() {
                1 => format!("1 acknowledged write is missing: {op}"),
                count => format!("{count} acknowledged writes are missing; the last is {op}"),
            });
        }
        finding
    }

    /// Each final read of a counter is within the bounds that the adds allow.
    fn counter(&mut self) -> Result<(), String> {
        let init = match self.case.init(self.views[0].key) {
            Datum::Absent => 0,
            Datum::Int(init) => *init,
            _ => return Err("the initial value of a counter must be an integer".to_string()),
        };
        let mut adds = Vec::new();
        let mut reads = Vec::new();
        for (i, view) in self.views.iter().enumerate() {
            match (view.f(), view.input, view.output) {
                ("add", ..) if view.status == Status::Fail => {}
                ("add", Datum::Int(amount), _) => adds.push((i, i128::from(*amount))),
                ("read", ..) if !view.op.is_final || !counts::reads(self.case, view) => {}
                ("read", _, Some(Datum::Int(found))) => reads.push((i, i128::from(*found))),
                ("read", _, Some(Datum::Absent)) => reads.push((i, 0)),
                ("read", _, None) => {}
                ("add" | "read", ..) => {
                    return Err(view.op.invalid_op_error("expected an integer"));
                }
                _ => return view.unsupported_op("add, read"),
            }
        }
        for &(add, _) in &adds {
            self.cover(add, reads.iter().any(|(read, _)| self.order.precedes(add, *read)));
        }
        for (read, found) in reads {
            self.counter_read(read, found - i128::from(init), init, &adds);
        }
        Ok(())
    }

    /// Checks a read that returned `init + sum`.
    fn counter_read(&mut self, read: usize, sum: i128, init: i64, adds: &[(usize, i128)]) {
        let invoked =
            adds.iter().filter(|(add, _)| self.views[*add].op.call < self.order.end[read]);
        let (required, optional): (Vec<&(usize, i128)>, Vec<_>) =
            invoked.partition(|(add, _)| self.order.precedes(*add, read));
        let certain: i128 = required.iter().map(|(_, amount)| amount).sum();
        let min = certain + optional.iter().map(|(_, amount)| *amount.min(&0)).sum::<i128>();
        let max = certain + optional.iter().map(|(_, amount)| *amount.max(&0)).sum::<i128>();
        let mut deficit = sum.clamp(min, max) - sum;
        if deficit == 0 {
            return;
        }
        // A sum does not say which adds are missing. The latest ones that explain the deficit are blamed.
        let sign = deficit.signum();
        let mut lost = Vec::new();
        for (add, amount) in required.into_iter().rev() {
            if deficit.signum() == sign && amount.signum() == sign {
                deficit -= amount;
                lost.push(*add);
            }
        }
        let [found, min, max] = [sum, min, max].map(|sum| sum + i128::from(init));
        let text = format!("the final read found {found}; expected {min} to {max}");
        let finding = self.blame(read, "out-of-bounds", text, &lost);
        self.outcome.add(finding);
    }

    /// Records a fate for each of `writes`, given those that are covered.
    fn cover_all(&mut self, writes: impl Iterator<Item = usize>, covered: &BTreeSet<usize>) {
        writes.for_each(|write| self.cover(write, covered.contains(&write)));
    }
}
