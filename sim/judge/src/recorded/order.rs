//! Linearizability search for operations that touch several values: Wing and Gong's algorithm with
//! Lowe's cache of visited configurations. The state is an ordered map with an undo log. A set is
//! stored as its keys, a counter as one entry, and a queue as consecutive entries.
//!
//! Operations are tried in order of their returns, with indeterminate ones last. A read-only
//! operation that matches the state is linearized immediately. Only one of several identical
//! operations is tried. The pruning of `crate::search` is not implemented here, so many
//! indeterminate operations can exhaust the budget.

use std::collections::{BTreeMap, BTreeSet};

use super::view::{ConsistencyOutcome, NO_LINEARIZATION_TEXT, OpView};
use crate::datum::{Datum, HashedValue, mix_hash};
use crate::tried::VisitedSet;

/// The cost of a step, in visits to entries of the event list.
const ENTRY_VISITS_PER_STEP: u64 = 40;

/// A condition on the map, or a change to it, within an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ModelStep {
    ExpectEqual(Datum, Datum),
    ExpectNotEqual(Datum, Datum),
    /// The half-open key range holds exactly these entries. An absent bound means unbounded.
    ExpectRange(Datum, Datum, Vec<(Datum, Datum)>),
    Put(Datum, Datum),
    Append(Datum, Datum),
    Add(Datum, i64),
    Enqueue(Datum),
    /// Removes the head, which must equal the value if one is given.
    Dequeue(Option<Datum>),
}

/// An operation to linearize, as steps that take effect atomically.
pub(crate) struct AtomicMapOp<'a> {
    pub view: OpView<'a>,
    pub steps: Vec<ModelStep>,
    /// For an enqueue, the interval in which its value is dequeued. A value dequeued later cannot
    /// be enqueued first.
    pub dequeued_between: (i64, i64),
}

impl<'a> AtomicMapOp<'a> {
    pub(crate) fn new(view: &OpView<'a>, steps: Vec<ModelStep>) -> AtomicMapOp<'a> {
        AtomicMapOp { view: *view, steps, dequeued_between: (i64::MIN, i64::MAX) }
    }

    fn is_read_only(&self) -> bool {
        self.steps.iter().all(|step| {
            matches!(
                step,
                ModelStep::ExpectEqual(..)
                    | ModelStep::ExpectNotEqual(..)
                    | ModelStep::ExpectRange(..)
            )
        })
    }
}

/// The model state, with an undo log.
struct UndoableMap<'a> {
    entries: BTreeMap<Datum, Datum>,
    /// The value of keys without an entry.
    default_value: &'a Datum,
    hash: u128,
    undo_log: Vec<(Datum, Option<Datum>, u128)>,
    budget_spent: u64,
}

impl UndoableMap<'_> {
    fn get(&self, key: &Datum) -> &Datum {
        self.entries.get(key).unwrap_or(self.default_value)
    }

    fn put(&mut self, key: Datum, value: Datum) {
        let key_hash = HashedValue::of(&key).hash;
        let entry_hash = |value: &Datum| {
            let hash = HashedValue::of(value).hash;
            mix_hash(mix_hash(key_hash, hash as u64), (hash >> 64) as u64)
        };
        let hash = self.hash ^ entry_hash(self.get(&key)) ^ entry_hash(&value);
        let old = match value == *self.default_value {
            true => self.entries.remove(&key),
            false => self.entries.insert(key.clone(), value),
        };
        self.undo_log.push((key, old, std::mem::replace(&mut self.hash, hash)));
    }

    fn roll_back(&mut self, to: usize) {
        for (key, old, hash) in self.undo_log.drain(to..).rev() {
            self.hash = hash;
            match old {
                Some(old) => self.entries.insert(key, old),
                None => self.entries.remove(&key),
            };
        }
    }

    /// Applies the step. Returns false if its condition does not hold.
    fn apply_step(&mut self, step: &ModelStep) -> bool {
        self.budget_spent += ENTRY_VISITS_PER_STEP;
        match step {
            ModelStep::ExpectEqual(key, value) => return self.get(key) == value,
            ModelStep::ExpectNotEqual(key, value) => return self.get(key) != value,
            ModelStep::ExpectRange(from, to, found) => {
                self.budget_spent += found.len() as u64;
                let within = |(key, _): &(&Datum, &Datum)| *to == Datum::Absent || *key < to;
                let actual = self.entries.range(from..).take_while(within);
                return actual.eq(found.iter().map(|(key, value)| (key, value)));
            }
            ModelStep::Put(key, value) => self.put(key.clone(), value.clone()),
            ModelStep::Append(key, item) => {
                self.put(key.clone(), self.get(key).appended(item, false))
            }
            ModelStep::Add(key, more) => {
                let sum = if let Datum::Int(sum) = self.get(key) { *sum } else { 0 };
                self.put(key.clone(), Datum::Int(sum.wrapping_add(*more)));
            }
            ModelStep::Enqueue(value) => {
                let last = self.entries.keys().next_back();
                let position = if let Some(Datum::Int(last)) = last { last + 1 } else { 0 };
                self.put(Datum::Int(position), value.clone());
            }
            ModelStep::Dequeue(found) => match self.entries.first_key_value() {
                Some((key, head)) if found.as_ref().is_none_or(|found| found == head) => {
                    self.put(key.clone(), Datum::Absent);
                }
                _ => return false,
            },
        }
        true
    }
}

struct MapLinearizationSearch<'a> {
    tasks: &'a [AtomicMapOp<'a>],
    map: UndoableMap<'a>,
    /// The remaining tasks, ordered by call, by return, and by the end of their dequeue interval.
    unlinearized_tasks: [BTreeSet<(i64, usize)>; 3],
    linearized_hash: u128,
}

impl MapLinearizationSearch<'_> {
    /// Toggles a task between remaining and linearized.
    fn toggle_linearized(&mut self, i: usize) {
        let task = &self.tasks[i];
        self.linearized_hash ^= mix_hash(mix_hash(0x000b_1750, i as u64), 1);
        for (left, at) in self.unlinearized_tasks.iter_mut().zip([
            task.view.op.invoke_position,
            task.view.latest_effect_position(),
            task.dequeued_between.1,
        ]) {
            if at != i64::MAX && !left.remove(&(at, i)) {
                left.insert((at, i));
            }
        }
    }

    /// Returns the tasks that can be linearized before position `ret`, the most promising last.
    fn candidates(&mut self, ret: i64) -> Vec<usize> {
        let tasks = self.tasks;
        let first_dequeue_end = self.unlinearized_tasks[2].first().map_or(i64::MAX, |(at, _)| *at);
        let mut open: Vec<usize> =
            self.unlinearized_tasks[0].range(..(ret, 0)).map(|(_, i)| *i).collect();
        self.map.budget_spent += ENTRY_VISITS_PER_STEP + 4 * open.len() as u64;
        open.retain(|i| tasks[*i].dequeued_between.0 <= first_dequeue_end);
        open.sort_by_key(|i| tasks[*i].view.latest_effect_position());
        let mut mutating: Vec<usize> = Vec::new();
        for i in open {
            if !tasks[i].is_read_only() {
                self.map.budget_spent += mutating.len() as u64;
                if mutating.iter().all(|other| tasks[*other].steps != tasks[i].steps) {
                    mutating.push(i);
                }
            } else if tasks[i].steps.iter().all(|step| self.map.apply_step(step)) {
                return vec![i];
            }
        }
        mutating.reverse();
        mutating
    }

    /// Returns `None` if a linearization exists, or else the task whose return no order gets past.
    /// Fails if the budget is exhausted.
    fn run(&mut self, budget: u64) -> Result<Option<usize>, ()> {
        let Some(mut furthest) = self.unlinearized_tasks[1].first().copied() else {
            return Ok(None);
        };
        let mut tried = VisitedSet::default();
        // Per node: its remaining candidates, the task that led to it, and the undo log's length
        // before that task.
        let mut path = vec![(self.candidates(furthest.0), None, 0)];
        while let Some((candidates, by, before)) = path.last_mut() {
            if self.map.budget_spent > budget {
                return Err(());
            }
            let Some(i) = candidates.pop() else {
                self.map.roll_back(*before);
                by.iter().for_each(|i| self.toggle_linearized(*i));
                path.pop();
                continue;
            };
            let before = self.map.undo_log.len();
            if self.tasks[i].steps.iter().all(|step| self.map.apply_step(step)) {
                self.toggle_linearized(i);
                self.map.budget_spent += 2 * ENTRY_VISITS_PER_STEP;
                let Some(next) = self.unlinearized_tasks[1].first().copied() else {
                    return Ok(None);
                };
                if tried.insert(self.linearized_hash ^ self.map.hash) {
                    furthest = furthest.max(next);
                    path.push((self.candidates(next.0), Some(i), before));
                    continue;
                }
                self.toggle_linearized(i);
            }
            self.map.roll_back(before);
        }
        Ok(Some(furthest.1))
    }
}

/// Drops indeterminate writes that no read observed, if that cannot change the verdict.
fn drop_unobserved_writes(tasks: &mut Vec<AtomicMapOp<'_>>) {
    let mut seen = BTreeSet::new();
    for step in tasks.iter().flat_map(|task| &task.steps) {
        match step {
            ModelStep::ExpectEqual(key, value) => seen.extend([(key, value)]),
            ModelStep::ExpectRange(.., found) => {
                seen.extend(found.iter().map(|(key, value)| (key, value)))
            }
            ModelStep::Put(..) => {}
            _ => return,
        }
    }
    let unobserved = |step: &ModelStep| match step {
        ModelStep::Put(key, value) => *value != Datum::Absent && !seen.contains(&(key, value)),
        _ => true,
    };
    let keep = |task: &AtomicMapOp<'_>| {
        task.view.latest_effect_position() != i64::MAX || !task.steps.iter().all(unobserved)
    };
    let mut keep = tasks.iter().map(keep).collect::<Vec<bool>>().into_iter();
    tasks.retain(|_| keep.next().unwrap_or(true));
}

/// Searches for a linearization of `tasks`. The map starts with `entries`, and other keys hold
/// `init`.
pub(crate) fn check_linearizable(
    mut tasks: Vec<AtomicMapOp<'_>>,
    (entries, init): (&BTreeMap<Datum, Datum>, &Datum),
    budget: &mut u64,
    outcome: &mut ConsistencyOutcome,
) {
    drop_unobserved_writes(&mut tasks);
    let mut map = UndoableMap {
        entries: BTreeMap::new(),
        default_value: init,
        hash: 0,
        undo_log: Vec::new(),
        budget_spent: 0,
    };
    entries.iter().for_each(|(key, value)| map.put(key.clone(), value.clone()));
    map.undo_log.clear();
    let mut search = MapLinearizationSearch {
        tasks: &tasks,
        map,
        unlinearized_tasks: Default::default(),
        linearized_hash: 0,
    };
    (0..tasks.len()).for_each(|i| search.toggle_linearized(i));
    match search.run(*budget) {
        Ok(None) => {}
        Ok(Some(i)) => {
            outcome.add_finding(tasks[i].view.make_finding("", NO_LINEARIZATION_TEXT.to_string()))
        }
        Err(()) => outcome.budget_exhausted = true,
    }
    *budget = budget.saturating_sub(search.map.budget_spent);
}
