//! A number that is added to and read. As in Jepsen, a read must lie between the least and the most that it
//! could find: what was acknowledged before it began counts, and what else was asked for before it ended
//! counts or not, whichever widens the bounds. Maelstrom's counters only converge, so where reads are marked
//! `:final?` only those are judged. For a linearizable one an order is searched for too. Left out: whether
//! a number between the bounds is the sum of any choice of adds.

use std::collections::BTreeMap;

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::options::Consistency;
use crate::recorded::order::{self, Step, Task};
use crate::recorded::view::{Case, Finding, Outcome, View};

/// Whether only the final reads count.
pub(super) fn eventual(case: &Case<'_>) -> bool {
    match case.options.consistency {
        None => case.recording.calls.iter().any(|call| call.last),
        level => level == Some(Consistency::Eventual),
    }
}

/// Sums of amounts up to an event.
struct Sums(Vec<(i64, i128)>);

impl Sums {
    fn of(amounts: impl Iterator<Item = (i64, i64)>) -> Sums {
        let mut sums: Vec<(i64, i128)> = amounts.map(|(at, amount)| (at, amount.into())).collect();
        sums.sort_unstable();
        (1..sums.len()).for_each(|i| sums[i].1 += sums[i - 1].1);
        Sums(sums)
    }

    fn before(&self, event: i64) -> i128 {
        self.0[..self.0.partition_point(|(at, _)| *at < event)].last().map_or(0, |(_, sum)| *sum)
    }
}

/// Judges one counter.
pub(super) fn check(
    case: &Case<'_>,
    (views, eventual): (&[View<'_>], bool),
    budget: &mut u64,
    outcome: &mut Outcome,
) -> Result<(), String> {
    let init = match case.init(views[0].key) {
        Datum::Absent => 0,
        Datum::Int(init) => *init,
        _ => return Err("a counter begins as a whole number".to_string()),
    };
    let mut adds = Vec::new();
    let mut reads = Vec::new();
    for view in views.iter().filter(|view| view.status != Status::Fail) {
        match (view.f(), view.input, view.output) {
            ("add", Datum::Int(amount), _) => adds.push((view, *amount)),
            ("read", _, Some(Datum::Int(found))) => reads.push((view, *found)),
            ("read", _, Some(Datum::Absent)) if !case.options.nil_reads_any => {
                reads.push((view, 0))
            }
            ("read", _, None | Some(Datum::Absent)) => {}
            ("add" | "read", ..) => return Err(view.op.wrong("a counter has whole numbers")),
            _ => return view.alien("add, read"),
        }
    }
    if eventual {
        let marked = views.iter().any(|view| view.op.last);
        let last_add = adds.iter().map(|(view, _)| view.ret.unwrap_or(view.op.call)).max();
        let all = reads.len();
        keep_final(&mut reads, marked, last_add);
        outcome.skipped_reads += (all - reads.len()) as u64;
    }
    let linear = case.options.consistency == Some(Consistency::Linearizable);
    let [(asked_up, done_up), (asked_down, done_down)] = [1, -1].map(|sign| {
        let those = adds.iter().filter(|(_, amount)| amount.signum() == sign);
        let asked = Sums::of(those.clone().map(|(view, amount)| (view.op.call, *amount)));
        (asked, Sums::of(those.map(|(view, amount)| (view.end(), *amount))))
    });
    let mut within = true;
    for (view, found) in &reads {
        let least = i128::from(init) + done_up.before(view.op.call) + asked_down.before(view.end());
        let most = i128::from(init) + done_down.before(view.op.call) + asked_up.before(view.end());
        if !(least..=most).contains(&i128::from(*found)) {
            within = false;
            let text = format!("{found} was read; possible was {least} to {most}");
            // Unless somebody says what is promised, a later `:final?` could excuse it.
            outcome.add(Finding {
                lasts: linear || view.op.last,
                ..view.shows("out-of-bounds", text)
            });
        }
    }
    if reads.is_empty() {
        outcome.remark("counters without a read that counts");
    } else if linear && within {
        let key = || Datum::Absent;
        let adds =
            adds.iter().map(|(view, amount)| Task::new(view, vec![Step::Add(key(), *amount)]));
        let reads =
            reads.iter().map(|(view, n)| Task::new(view, vec![Step::Is(key(), Datum::Int(*n))]));
        order::check(
            adds.chain(reads).collect(),
            (&BTreeMap::new(), &Datum::Int(init)),
            budget,
            outcome,
        );
    }
    Ok(())
}

/// Keeps the reads that are marked as final, or if none is, each process's last after all adds.
fn keep_final(reads: &mut Vec<(&View<'_>, i64)>, marked: bool, last_add: Option<i64>) {
    if marked {
        return reads.retain(|(view, _)| view.op.last);
    }
    let last: BTreeMap<&str, usize> =
        reads.iter().map(|(view, _)| (&*view.op.process, view.n)).collect();
    reads.retain(|(view, _)| last[&*view.op.process] == view.n && Some(view.op.call) > last_add);
}
