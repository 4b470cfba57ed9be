//! Durability: every acknowledged write is reflected by the `ok` reads marked `:final?`. Other
//! reads are not checked. A final read must reflect a write only if the write definitely precedes
//! it. There is no search: each read is checked on its own, because final reads may come from
//! different replicas.

mod keys;
mod messages;
mod overwrites;

use std::collections::BTreeSet;

use util::Invalid;

use super::counter::CommonDivisors;
use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::counts;
use crate::recorded::options::Model;
use crate::recorded::precedence::PrecedenceIndex;
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory, WriteStatus};

/// The durability check of one object. Operations are named by their position in `views`.
struct DurabilityChecker<'a> {
    history: &'a ResolvedHistory<'a>,
    views: &'a [OpView<'a>],
    precedence: PrecedenceIndex,
    outcome: &'a mut ConsistencyOutcome,
}

/// Checks the durability of one object.
pub(super) fn check_durability(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let mut checker = DurabilityChecker {
        history,
        views,
        precedence: PrecedenceIndex::of(history, views),
        outcome,
    };
    match history.model {
        Model::Mutex => {
            return views
                .iter()
                .try_for_each(|view| super::registers::to_register_op(history, view).map(drop));
        }
        Model::Counter => checker.check_counter(),
        Model::Queue => checker.check_queue(),
        Model::Kafka => checker.check_kafka(),
        _ => checker.check_keys(),
    }?;
    let unread = |view: &&OpView<'_>| {
        outcome.write_statuses.get(&view.op_index) == Some(&WriteStatus::Unverified)
    };
    for _ in 0..views.iter().filter(unread).count() {
        outcome.is_inconclusive = true;
        outcome.add_remark("acknowledged writes that no ok final read covers");
    }
    Ok(())
}

impl DurabilityChecker<'_> {
    /// Records whether a final read covers a write. Only acknowledged writes have a fate, and a
    /// final write need not be read back.
    fn record_read_back(&mut self, write: usize, covered: bool) {
        if covered {
            self.record_write_status(write, WriteStatus::ReadBack);
        } else if !self.views[write].op.is_final {
            self.record_write_status(write, WriteStatus::Unverified);
        }
    }

    fn record_write_status(&mut self, write: usize, status: WriteStatus) {
        if self.views[write].status == Status::Ok {
            let known =
                self.outcome.write_statuses.entry(self.views[write].op_index).or_insert(status);
            *known = status.max(*known);
        }
    }

    /// Marks the `lost` writes, and returns a finding that blames `read` and shows the last of
    /// them.
    fn lost_writes_finding(
        &mut self,
        read: usize,
        name: &'static str,
        text: String,
        lost: &[usize],
    ) -> Finding {
        lost.iter().for_each(|write| self.record_write_status(*write, WriteStatus::Lost));
        let last = lost.iter().max_by_key(|write| self.precedence.completed_at[**write]);
        let mut finding = self.views[read].make_finding(name, text);
        if let Some(last) = last.map(|write| &self.views[*write]) {
            finding.related_ops.push(last.op_index);
            let op = format!("op {}, {}", last.op.display_id(), last.label());
            finding.message_lines.push(match lost.len() {
                1 => format!("1 acknowledged write is missing: {op}"),
                count => format!("{count} acknowledged writes are missing; the last is {op}"),
            });
        }
        finding
    }

    /// Each final read of a counter is within the bounds that the adds allow.
    fn check_counter(&mut self) -> Result<(), Invalid> {
        let init = match self.history.initial_value(self.views[0].key) {
            Datum::Absent => 0,
            Datum::Int(init) => *init,
            _ => return Err("the initial value of a counter must be an integer".into()),
        };
        let mut adds = Vec::new();
        let mut reads = Vec::new();
        for (i, view) in self.views.iter().enumerate() {
            match (view.function_name(), view.input, view.output) {
                ("add", ..) if view.status == Status::Fail => {}
                ("add", Datum::Int(amount), _) => adds.push((i, i128::from(*amount))),
                ("read", ..) if !view.op.is_final || !counts::is_read(self.history, view) => {}
                ("read", _, Some(Datum::Int(found))) => reads.push((i, i128::from(*found))),
                ("read", _, Some(Datum::Absent)) => reads.push((i, 0)),
                ("read", _, None) => {}
                ("add" | "read", ..) => {
                    return Err(view.op.invalid_op_error("expected an integer").into());
                }
                _ => return view.unsupported_op_error("add, read"),
            }
        }
        for &(add, _) in &adds {
            self.record_read_back(
                add,
                reads.iter().any(|(read, _)| self.precedence.precedes(add, *read)),
            );
        }
        let views = self.views;
        let divisors =
            CommonDivisors::of(adds.iter().map(|&(add, amount)| (&views[add], amount as i64)));
        for (read, found) in reads {
            if let Some(finding) = divisors.check_read(&views[read], found, init) {
                self.outcome.add_finding(finding);
            }
            self.check_counter_read(read, found - i128::from(init), init, &adds);
        }
        Ok(())
    }

    /// Checks a read that returned `init + sum`.
    fn check_counter_read(&mut self, read: usize, sum: i128, init: i64, adds: &[(usize, i128)]) {
        let invoked = adds.iter().filter(|(add, _)| {
            self.views[*add].op.invoke_position < self.precedence.completed_at[read]
        });
        let (required, optional): (Vec<&(usize, i128)>, Vec<_>) =
            invoked.partition(|(add, _)| self.precedence.precedes(*add, read));
        let certain: i128 = required.iter().map(|(_, amount)| amount).sum();
        let min = certain + optional.iter().map(|(_, amount)| *amount.min(&0)).sum::<i128>();
        let max = certain + optional.iter().map(|(_, amount)| *amount.max(&0)).sum::<i128>();
        let mut deficit = sum.clamp(min, max) - sum;
        if deficit == 0 {
            return;
        }
        // A sum does not say which adds are missing. The latest ones that explain the deficit are
        // blamed.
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
        let finding = self.lost_writes_finding(read, "out-of-bounds", text, &lost);
        self.outcome.add_finding(finding);
    }

    /// Records a fate for each of `writes`, given those that are covered.
    fn record_read_back_of_each(
        &mut self,
        writes: impl Iterator<Item = usize>,
        covered: &BTreeSet<usize>,
    ) {
        writes.for_each(|write| self.record_read_back(write, covered.contains(&write)));
    }
}
