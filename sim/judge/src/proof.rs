//! Reduces a history that is not linearizable to a few operations that prove it.
//!
//! Omitting operations does not give a proof in general: a read is "impossible" once the write that
//! it saw is omitted. A *core* of operations is therefore always checked together with its
//! *support*, the writes that any linearization could place as the sources of its results. The
//! results of the support are ignored, so it needs no support of its own. Any linearization of the
//! whole history, restricted to a core and its support, is a linearization of those. If they have
//! none, no omitted operation can change that.
//!
//! The core grows by doubling until it is refuted, and then shrinks by deleting chunks. If the
//! budget runs out, the proof is longer but still valid.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::datum::Datum;
use crate::history::Action;

/// The budget for finding a proof, in search steps. Abbreviating it gets the same again.
const PROOF_STEPS: u64 = 20_000_000;
/// The cost of preparing one operation for a search, in search steps.
const STEPS_PER_OP: u64 = 100;
/// A proof with more operations than this is abbreviated, if part of it is refuted by itself.
const SHOWN_OPS_TARGET: usize = 32;

/// How an operation depends on others. The first field is a key.
pub(crate) enum Access {
    /// It finds this value.
    Reads(Datum, Datum),
    /// Its result may depend on every write to the key.
    ReadsAll(Datum),
    Overwrites(Datum, Datum),
    /// It appends or adds this item.
    Extends(Datum, Datum),
    /// It is a member of a group whose operations only make sense together.
    Joins(Datum),
    /// It needs every member of a group, with their results.
    Needs(Datum),
}

impl Access {
    /// The accesses of an operation on a register, key or log.
    pub(crate) fn of_action(key: &Datum, action: Action) -> Vec<Access> {
        let key = || key.clone();
        match action {
            Action::Read(found) => found.map(|it| Access::Reads(key(), it)).into_iter().collect(),
            Action::Write(value) => vec![Access::Overwrites(key(), value)],
            Action::Append(item, None) => vec![Access::Extends(key(), item)],
            Action::Append(item, _) => vec![Access::ReadsAll(key()), Access::Extends(key(), item)],
            Action::Cas(old, new, Some(true)) => {
                vec![Access::Reads(key(), old), Access::Overwrites(key(), new)]
            }
            Action::Cas(_, _, Some(false)) => vec![Access::ReadsAll(key())],
            Action::Cas(_, new, None) => {
                vec![Access::ReadsAll(key()), Access::Overwrites(key(), new)]
            }
        }
    }
}

/// An operation of the failing prefix. One that failed has no accesses.
pub(crate) struct ProofOp {
    pub call: i64,
    /// The position by which it has certainly taken effect, or `i64::MAX`.
    pub end: i64,
    pub accesses: Vec<Access>,
}

/// How an operation takes part in a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Exact,
    /// It writes regardless of what it finds.
    EffectOnly,
}

/// Some operations, by their index.
pub(crate) type Selection = BTreeMap<usize, Role>;

/// The operations to show for a violation.
pub(crate) struct Proof {
    /// These are not linearizable by themselves.
    pub shown: BTreeSet<usize>,
    /// The rest of a long proof, such as the older adds of a counter.
    abbreviated: Vec<usize>,
}

impl Proof {
    /// Counts the operations of the proof and of `concurrent` that are not shown.
    pub(crate) fn count_omitted(&self, concurrent: Vec<usize>) -> usize {
        let all: BTreeSet<usize> = self.abbreviated.iter().copied().chain(concurrent).collect();
        all.difference(&self.shown).count()
    }
}

/// Finds a proof in `ops`, which are not linearizable. It has `failing`, and shows `context` too.
/// `is_refuted` returns whether a search within a budget finds that a selection has no
/// linearization.
pub(crate) fn find_proof(
    ops: &[ProofOp],
    failing: usize,
    context: &[usize],
    mut is_refuted: impl FnMut(&Selection, &mut u64) -> bool,
) -> Proof {
    let mut is_refuted = |selection: &Selection, budget: &mut u64| {
        *budget = budget.saturating_sub(STEPS_PER_OP * selection.len() as u64);
        *budget > 0 && is_refuted(selection, budget)
    };
    let mut index = SupportIndex::of(ops);
    let ranked = rank_by_relevance(ops, failing);
    let mut budget = PROOF_STEPS;
    let mut core = ranked.clone();
    let mut proof: Selection = ranked.iter().map(|op| (*op, Role::Exact)).collect();
    let mut try_core = |core: &[usize], budget: &mut u64| {
        index.with_support(core, budget).filter(|selection| is_refuted(selection, budget))
    };
    let doubled = |len: &usize| (*len < ranked.len()).then(|| ranked.len().min(2 * len));
    for len in std::iter::successors(Some(1), doubled) {
        if let Some(selection) = try_core(&ranked[..len], &mut budget) {
            core.truncate(len);
            proof = selection;
            break;
        }
    }
    let mut chunk = core.len() / 2;
    while chunk > 0 && budget > 0 {
        // The failing operation is first, and stays.
        let mut end = core.len();
        while end > 1 && budget > 0 {
            let start = end.saturating_sub(chunk).max(1);
            let smaller = [&core[..start], &core[end..]].concat();
            if let Some(selection) = try_core(&smaller, &mut budget) {
                core = smaller;
                proof = selection;
            }
            end = start;
        }
        chunk /= 2;
    }

    let in_core: BTreeSet<usize> = core.into_iter().collect();
    let mut needed: Vec<usize> = ranked.into_iter().filter(|op| proof.contains_key(op)).collect();
    needed.sort_by_key(|op| !in_core.contains(op));
    let mut budget = PROOF_STEPS;
    let mut len = SHOWN_OPS_TARGET;
    while len < needed.len() {
        let shown = needed[..len].iter().chain(context).map(|op| (*op, Role::Exact));
        if is_refuted(&shown.collect(), &mut budget) {
            break;
        }
        len *= 2;
    }
    let abbreviated = needed.split_off(len.min(needed.len()));
    Proof { shown: needed.into_iter().chain(context.iter().copied()).collect(), abbreviated }
}

/// Returns `failing`, then the operations that read or wrote a value that it read, then the others.
/// Later operations come first.
fn rank_by_relevance(ops: &[ProofOp], failing: usize) -> Vec<usize> {
    let found: BTreeSet<(&Datum, &Datum)> = (ops[failing].accesses.iter())
        .filter_map(|access| match access {
            Access::Reads(key, value) => Some((key, value)),
            _ => None,
        })
        .collect();
    let is_related = |access: &Access| match access {
        Access::Reads(key, value) | Access::Overwrites(key, value) => found.contains(&(key, value)),
        _ => false,
    };
    let mut ranked: Vec<usize> = (0..ops.len()).collect();
    ranked.sort_by_cached_key(|i| {
        let op = &ops[*i];
        Reverse((*i == failing, op.accesses.iter().any(is_related), op.end, op.call))
    });
    ranked
}

/// The writes to one key.
#[derive(Default)]
struct KeyWrites<'a> {
    overwrites_by_value: BTreeMap<&'a Datum, Vec<usize>>,
    extensions: Vec<(usize, &'a Datum)>,
    /// The ends of the overwrites, ascending, each with the last to be invoked of those up to it.
    last_overwrite_by_end: Vec<(i64, usize)>,
}

/// Finds the support of operations.
struct SupportIndex<'a> {
    ops: &'a [ProofOp],
    keys: BTreeMap<&'a Datum, KeyWrites<'a>>,
    groups: BTreeMap<&'a Datum, Vec<usize>>,
    known_sources: BTreeMap<usize, Vec<usize>>,
}

impl<'a> SupportIndex<'a> {
    fn of(ops: &'a [ProofOp]) -> SupportIndex<'a> {
        let mut keys: BTreeMap<&Datum, KeyWrites<'_>> = BTreeMap::new();
        let mut groups: BTreeMap<&Datum, Vec<usize>> = BTreeMap::new();
        for (i, op) in ops.iter().enumerate() {
            for access in &op.accesses {
                match access {
                    Access::Overwrites(key, value) => {
                        let writes = keys.entry(key).or_default();
                        writes.overwrites_by_value.entry(value).or_default().push(i);
                        writes.last_overwrite_by_end.push((op.end, i));
                    }
                    Access::Extends(key, item) => {
                        keys.entry(key).or_default().extensions.push((i, item));
                    }
                    Access::Joins(group) => groups.entry(group).or_default().push(i),
                    Access::Reads(..) | Access::ReadsAll(_) | Access::Needs(_) => {}
                }
            }
        }
        for KeyWrites { last_overwrite_by_end: by_end, .. } in keys.values_mut() {
            by_end.sort_unstable();
            for i in 1..by_end.len() {
                if ops[by_end[i - 1].1].call > ops[by_end[i].1].call {
                    by_end[i].1 = by_end[i - 1].1;
                }
            }
        }
        SupportIndex { ops, keys, groups, known_sources: BTreeMap::new() }
    }

    /// Returns `core` and its support, or `None` if the budget runs out.
    fn with_support(&mut self, core: &[usize], budget: &mut u64) -> Option<Selection> {
        let mut selection = Selection::new();
        let mut needed_groups = BTreeSet::new();
        let mut pending = core.to_vec();
        while let Some(op) = pending.pop() {
            if selection.insert(op, Role::Exact) == Some(Role::Exact) {
                continue;
            }
            for access in &self.ops[op].accesses {
                if let Access::Needs(group) = access
                    && needed_groups.insert(group)
                {
                    pending.extend(self.groups.get(group).into_iter().flatten());
                }
            }
            if !self.known_sources.contains_key(&op) {
                let sources = self.find_sources(op, budget);
                self.known_sources.insert(op, sources);
            }
            for source in &self.known_sources[&op] {
                selection.entry(*source).or_insert(Role::EffectOnly);
            }
            let cost = self.ops[op].accesses.len() + self.known_sources[&op].len();
            *budget = budget.saturating_sub(1 + cost as u64);
            if *budget == 0 {
                return None;
            }
        }
        Some(selection)
    }

    /// Returns the writes that may have produced the results of `reader`, and for each key that it
    /// read, the overwrite that rules out all older writes.
    fn find_sources(&self, reader: usize, budget: &mut u64) -> Vec<usize> {
        let ProofOp { call, end, accesses } = &self.ops[reader];
        let mut sources = Vec::new();
        for access in accesses {
            let (key, found) = match access {
                Access::Reads(key, found) => (key, Some(found)),
                Access::ReadsAll(key) => (key, None),
                _ => continue,
            };
            let Some(writes) = self.keys.get(key) else { continue };
            let by_end = &writes.last_overwrite_by_end;
            let barrier = by_end[..by_end.partition_point(|(at, _)| at < call)].last();
            let barrier = barrier.map(|(_, op)| *op);
            let horizon = barrier.map_or(i64::MIN, |op| self.ops[op].call);
            let is_visible =
                |op: &usize| self.ops[*op].call <= *end && self.ops[*op].end >= horizon;
            sources.extend(barrier);
            if let Some(found) = found.filter(|_| writes.extensions.is_empty()) {
                let same = writes.overwrites_by_value.get(found).map_or(&[][..], Vec::as_slice);
                sources.extend(same.iter().copied().filter(is_visible));
                if !same.iter().any(is_visible) {
                    // The reader of the proof will ask where the value came from.
                    let older = same.iter().filter(|op| self.ops[**op].end < horizon);
                    sources.extend(older.max_by_key(|op| self.ops[**op].end));
                }
                *budget = budget.saturating_sub(same.len() as u64);
                continue;
            }
            let overwrites = writes.overwrites_by_value.values().flatten();
            sources.extend(overwrites.copied().filter(is_visible));
            let parts = found.map(ValueParts::of);
            let extensions = writes.extensions.iter().filter(|(op, _)| is_visible(op));
            let contained =
                extensions.filter(|(_, item)| parts.as_ref().is_none_or(|p| p.has(item)));
            sources.extend(contained.map(|(op, _)| *op));
            *budget = budget.saturating_sub(10 * (by_end.len() + writes.extensions.len()) as u64);
        }
        sources
    }
}

/// The pieces of a value that appends may have contributed.
struct ValueParts<'a> {
    /// The value if it is a string, or else its first item if that is one.
    text: &'a str,
    items: BTreeSet<&'a Datum>,
}

impl<'a> ValueParts<'a> {
    fn of(value: &'a Datum) -> ValueParts<'a> {
        let items = if let Datum::List(items) = value { items.as_slice() } else { &[] };
        let text = if let Datum::Text(text) = items.first().unwrap_or(value) { text } else { "" };
        ValueParts { text, items: items.iter().collect() }
    }

    fn has(&self, item: &Datum) -> bool {
        self.items.contains(item)
            || matches!(item, Datum::Text(part) if self.text.contains(part.as_str()))
    }
}
