//! A grow-only set that is read whole, modelled on Jepsen's `set-full`.
//!
//! An element is known once its add is acknowledged or a read returns it. It is `lost` if the last
//! read to be invoked starts after that and lacks it, and no concurrent read has it. It is
//! `unexpected` if it was never added, or all its adds failed. Earlier reads that miss it are
//! stale. They are counted, but are violations only under linearizability, which also searches for
//! a linearization. A read that returns an element twice is a `duplicate`. With stale reads
//! allowed, a read may miss any element, because each may be stored under a separate key.
//!
//! Not modelled: removal.

use std::collections::{BTreeMap, BTreeSet};

use util::Invalid;

use crate::datum::Datum;
use crate::history::Status;
use crate::recorded::edn::{abbreviated_edn, collection_items};
use crate::recorded::options::Consistency;
use crate::recorded::order::{self, AtomicMapOp, ModelStep};
use crate::recorded::view::{ConsistencyOutcome, Finding, OpView, ResolvedHistory};

/// An index of the adds and reads of one set.
struct SetIndex<'a> {
    /// When each element's first add was invoked.
    first_add_invoked_at: BTreeMap<&'a Datum, i64>,
    /// When each element became known, and through which operation, earliest first.
    known_present_at: Vec<(i64, usize, &'a Datum)>,
    /// When the last read that returned each element completed.
    last_seen_at: BTreeMap<&'a Datum, i64>,
    reads: Vec<(&'a OpView<'a>, BTreeSet<&'a Datum>)>,
}

fn build_set_index<'a>(
    history: &ResolvedHistory<'_>,
    views: &'a [OpView<'a>],
) -> Result<SetIndex<'a>, Invalid> {
    let mut first_add_invoked_at = BTreeMap::new();
    let mut known: BTreeMap<&Datum, (i64, usize)> = BTreeMap::new();
    let mut last_seen_at: BTreeMap<&Datum, i64> = BTreeMap::new();
    let mut reads = Vec::new();
    for view in views {
        let elements = match (view.function_name(), view.output) {
            ("add" | "broadcast", _) if view.status == Status::Fail => continue,
            ("add" | "broadcast", _) => {
                first_add_invoked_at.entry(view.input).or_insert(view.op.invoke_position);
                std::slice::from_ref(view.input)
            }
            ("read", None) => continue,
            ("read", Some(Datum::Absent)) if history.options.nil_reads_any => continue,
            ("read", Some(found @ (Datum::List(_) | Datum::Absent))) => {
                reads.push((view, collection_items(found).iter().collect::<BTreeSet<&Datum>>()));
                for element in collection_items(found) {
                    let last = last_seen_at.entry(element).or_default();
                    *last = view.latest_effect_position().max(*last);
                }
                collection_items(found)
            }
            ("read", _) => {
                return Err(view.op.invalid_op_error("a set read must return a collection").into());
            }
            _ => return view.unsupported_op_error("add, read"),
        };
        for element in elements {
            let since =
                known.entry(element).or_insert((view.latest_effect_position(), view.op_index));
            *since = (view.latest_effect_position(), view.op_index).min(*since);
        }
    }
    let mut known_present_at: Vec<_> =
        known.into_iter().map(|(element, (at, by))| (at, by, element)).collect();
    known_present_at.sort();
    Ok(SetIndex { first_add_invoked_at, known_present_at, last_seen_at, reads })
}

/// Checks the history of one set.
pub(super) fn check_set(
    history: &ResolvedHistory<'_>,
    views: &[OpView<'_>],
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) -> Result<(), Invalid> {
    let linearizable = history.options.consistency == Some(Consistency::Linearizable);
    let SetIndex { first_add_invoked_at, known_present_at, last_seen_at, reads } =
        build_set_index(history, views)?;
    let before = outcome.findings.len();
    let mut has_duplicate = false;
    for (i, (view, found)) in reads.iter().enumerate() {
        if let Some(unexpected) = found.iter().find(|e| {
            first_add_invoked_at.get(**e).is_none_or(|at| *at > view.latest_effect_position())
        }) {
            outcome.add_finding(view.make_finding(
                "unexpected",
                format!("{} was read but never added", abbreviated_edn(unexpected)),
            ));
        }
        let mut seen = BTreeSet::new();
        let listed = view.output.map_or(&[][..], collection_items);
        if listed.len() > found.len()
            && let Some(twice) = listed.iter().find(|element| !seen.insert(*element))
        {
            let mut finding = view
                .make_finding("duplicate", format!("{} was read twice", abbreviated_edn(twice)));
            // Every later read may have the duplicate too, so only the first searches for its adds.
            if !std::mem::replace(&mut has_duplicate, true) {
                finding
                    .related_ops
                    .extend(views.iter().filter(|add| add.input == twice).map(|add| add.op_index));
            }
            outcome.add_finding(finding);
        }
        if history.allows_stale_reads() {
            continue;
        }
        let expected = known_present_at.iter().take_while(|(at, ..)| *at < view.op.invoke_position);
        let mut missing = expected.filter(|(.., element)| !found.contains(element));
        let Some((_, by, element)) = missing.clone().next() else { continue };
        let gone = |(.., element): &&(i64, usize, &Datum)| {
            last_seen_at.get(element) < Some(&view.op.invoke_position)
        };
        if linearizable {
            let text = format!(
                "stale read: {} was added before this read but is missing from it",
                abbreviated_edn(element)
            );
            outcome.add_finding(view.make_finding("stale", text).involving([*by]));
        } else if let Some((_, by, element)) =
            (i + 1 == reads.len()).then(|| missing.find(gone)).flatten()
        {
            let more = missing.filter(gone).count();
            let more = if more > 0 { format!(" (and {more} more)") } else { String::new() };
            let text = format!(
                "{} was in the set but is missing from the last read{more}",
                abbreviated_edn(element)
            );
            outcome.add_finding(Finding {
                related_ops: vec![*by],
                is_permanent: false,
                ..view.make_finding("lost", text)
            });
        } else {
            outcome.add_remark("stale reads, which `--consistency linearizable` forbids");
        }
    }
    if reads.is_empty() {
        outcome.add_remark("sets that were never read");
    } else if linearizable && outcome.findings.len() == before {
        order::check_linearizable(
            set_ops_to_map_tasks(views, &reads),
            (&BTreeMap::new(), &Datum::Absent),
            budget,
            outcome,
        );
    }
    Ok(())
}

fn set_ops_to_map_tasks<'a>(
    views: &[OpView<'a>],
    reads: &[(&OpView<'a>, BTreeSet<&Datum>)],
) -> Vec<AtomicMapOp<'a>> {
    let adds =
        views.iter().filter(|view| view.function_name() != "read" && view.status != Status::Fail);
    let adds = adds.map(|view| {
        AtomicMapOp::new(view, vec![ModelStep::Put(view.input.clone(), Datum::Bool(true))])
    });
    let reads = reads.iter().map(|(view, found)| {
        let found = found.iter().map(|element| ((*element).clone(), Datum::Bool(true)));
        AtomicMapOp::new(
            view,
            vec![ModelStep::ExpectRange(Datum::Absent, Datum::Absent, found.collect())],
        )
    });
    adds.chain(reads).collect()
}
