//! Checks a counter. As in Jepsen, each read must be within a lower and an upper bound. Adds
//! acknowledged before the read was invoked always count. Other adds invoked before it completed
//! count only where they widen the bounds. Maelstrom's counters are only eventually consistent, so
//! if some reads are marked `:final?`, only those are checked. For a linearizable counter, the
//! checker also searches for a linearization. With stale reads allowed, no add always counts.
//!
//! Not checked: whether a value within the bounds is the sum of some subset of the adds.

use std::collections::BTreeMap;

use util::Invalid;

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::options::Consistency;
use crate::recorded::order::{self, AtomicMapOp, ModelStep};
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// Whether only the final reads are checked.
pub(super) fn checks_final_reads_only(history: &ResolvedHistory<'_>) -> bool {
    match history.options.consistency {
        None => history.recording.ops.iter().any(|op| op.is_final),
        level => level == Some(Consistency::Eventual),
    }
}

/// Prefix sums of added amounts, by event position.
struct PrefixSums(Vec<(i64, i128)>);

impl PrefixSums {
    fn of(amounts: impl Iterator<Item = (i64, i64)>) -> PrefixSums {
        let mut sums: Vec<(i64, i128)> = amounts.map(|(at, amount)| (at, amount.into())).collect();
        sums.sort_unstable();
        (1..sums.len()).for_each(|i| sums[i].1 += sums[i - 1].1);
        PrefixSums(sums)
    }

    fn sum_before(&self, event: i64) -> i128 {
        self.0[..self.0.partition_point(|(at, _)| *at < event)].last().map_or(0, |(_, sum)| *sum)
    }
}

/// The greatest common divisor of the amounts invoked so far, by event position. It divides the sum
/// of any subset of them.
pub(super) struct CommonDivisors(Vec<(i64, i128)>);

impl CommonDivisors {
    /// Indexes adds that are in order of invocation.
    pub(super) fn of<'a>(adds: impl Iterator<Item = (&'a OpView<'a>, i64)>) -> CommonDivisors {
        let divisors = adds.scan(0, |divisor: &mut i128, (view, amount)| {
            let mut rest = i128::from(amount).abs();
            while rest != 0 {
                (*divisor, rest) = (rest, *divisor % rest);
            }
            Some((view.op.invoke_position, *divisor))
        });
        CommonDivisors(divisors.collect())
    }

    /// Returns a finding if the divisor shows that no adds lead from `init` to `found`.
    pub(super) fn check_read(&self, read: &OpView<'_>, found: i128, init: i64) -> Option<Finding> {
        let invoked = self.0.partition_point(|(at, _)| *at < read.latest_effect_position());
        let (_, divisor) = self.0[..invoked].last()?;
        ((found - i128::from(init)).checked_rem(*divisor)? != 0).then(|| {
            let text = format!(
                "read returned {found}, but the counter starts at {init} and every add is a \
                 multiple of {divisor}"
            );
            read.make_finding("unexpected", text)
        })
    }
}

/// Checks one counter.
pub(super) fn check_counter(
    history: &ResolvedHistory<'_>,
    (views, eventual): (&[OpView<'_>], bool),
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let init = match history.initial_value(views[0].key) {
        Datum::Absent => 0,
        Datum::Int(init) => *init,
        _ => return Err("the initial value of a counter must be an integer".into()),
    };
    let mut adds = Vec::new();
    let mut reads = Vec::new();
    for view in views.iter().filter(|view| view.status != Status::Fail) {
        match (view.function_name(), view.input, view.output) {
            ("add", Datum::Int(amount), _) => adds.push((view, *amount)),
            ("read", _, Some(Datum::Int(found))) => reads.push((view, *found)),
            ("read", _, Some(Datum::Absent)) if !history.options.nil_reads_any => {
                reads.push((view, 0))
            }
            ("read", _, None | Some(Datum::Absent)) => {}
            ("add" | "read", ..) => {
                return Err(view.op.invalid_op_error("counter values must be integers").into());
            }
            _ => return view.unsupported_op_error("add, read"),
        }
    }
    if eventual {
        let marked = views.iter().any(|view| view.op.is_final);
        let last_add = adds
            .iter()
            .map(|(view, _)| view.return_position.unwrap_or(view.op.invoke_position))
            .max();
        let all = reads.len();
        retain_final_reads(&mut reads, marked, last_add);
        outcome.skipped_reads += (all - reads.len()) as u64;
    }
    let linear = history.options.consistency == Some(Consistency::Linearizable);
    let [(invoked_up, done_up), (invoked_down, done_down)] = [1, -1].map(|sign| {
        let those = adds.iter().filter(|(_, amount)| amount.signum() == sign);
        let invoked =
            PrefixSums::of(those.clone().map(|(view, amount)| (view.op.invoke_position, *amount)));
        let done = those.filter(|_| !history.allows_stale_reads());
        (
            invoked,
            PrefixSums::of(done.map(|(view, amount)| (view.latest_effect_position(), *amount))),
        )
    });
    let mut within = true;
    for (view, found) in &reads {
        let min = i128::from(init)
            + done_up.sum_before(view.op.invoke_position)
            + invoked_down.sum_before(view.latest_effect_position());
        let max = i128::from(init)
            + done_down.sum_before(view.op.invoke_position)
            + invoked_up.sum_before(view.latest_effect_position());
        if !(min..=max).contains(&i128::from(*found)) {
            within = false;
            let text = format!("read returned {found}; expected {min} to {max}");
            // Without an explicit consistency level, a later `:final?` read could exempt this read
            // from the check.
            outcome.add_finding(Finding {
                is_permanent: linear || view.op.is_final || history.allows_stale_reads(),
                ..view.make_finding("out-of-bounds", text)
            });
        }
    }
    if history.allows_stale_reads() && within {
        let divisors = CommonDivisors::of(adds.iter().map(|(view, amount)| (*view, *amount)));
        for (view, found) in &reads {
            if let Some(finding) = divisors.check_read(view, (*found).into(), init) {
                outcome.add_finding(finding);
            }
        }
    }
    if reads.is_empty() {
        outcome.add_remark("counters with no read to check");
    } else if linear && within {
        let key = || Datum::Absent;
        let adds = adds
            .iter()
            .map(|(view, amount)| AtomicMapOp::new(view, vec![ModelStep::Add(key(), *amount)]));
        let reads = reads.iter().map(|(view, n)| {
            AtomicMapOp::new(view, vec![ModelStep::ExpectEqual(key(), Datum::Int(*n))])
        });
        order::check_linearizable(
            adds.chain(reads).collect(),
            (&BTreeMap::new(), &Datum::Int(init)),
            budget,
            outcome,
        );
    }
    Ok(())
}

/// Keeps the reads marked as final. If none is marked, keeps each process's last read, provided it
/// follows all adds.
fn retain_final_reads(reads: &mut Vec<(&OpView<'_>, i64)>, marked: bool, last_add: Option<i64>) {
    if marked {
        return reads.retain(|(view, _)| view.op.is_final);
    }
    let last: BTreeMap<&str, usize> =
        reads.iter().map(|(view, _)| (&*view.op.process, view.op_index)).collect();
    reads.retain(|(view, _)| {
        last[&*view.op.process] == view.op_index && Some(view.op.invoke_position) > last_add
    });
}
