//! Linearizability search for operations that touch several values: Wing and Gong's algorithm with
//! Lowe's cache of visited configurations. The state is an ordered map with an undo log. A set is
//! stored as its keys, a counter as one entry, and a queue as consecutive entries.
//!
//! Operations are tried in order of their returns, with indeterminate ones last. A read-only
//! operation that matches the state is linearized immediately. Only one of several identical
//! operations is tried. The pruning of `crate::search` is not implemented here, so many
//! indeterminate operations can exhaust the budget.

use std::collections::{BTreeMap, BTreeSet};

use super::view::{NO_ORDER, Outcome, View};
use crate::datum::{Datum, State, mix};
use crate::tried::VisitedSet;

/// The cost of a step, in visits to entries of the event list.
const STEP_COST: u64 = 40;

/// A condition on the map, or a change to it, within an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Is(Datum, Datum),
    IsNot(Datum, Datum),
    /// The half-open key range holds exactly these entries. An absent bound means unbounded.
    Range(Datum, Datum, Vec<(Datum, Datum)>),
    Put(Datum, Datum),
    Append(Datum, Datum),
    Add(Datum, i64),
    Enqueue(Datum),
    /// Removes the head, which must equal the value if one is given.
    Dequeue(Option<Datum>),
}

/// An operation to linearize, as steps that take effect atomically.
pub(crate) struct Task<'a> {
    pub view: View<'a>,
    pub steps: Vec<Step>,
    /// For an enqueue, the interval in which its value is dequeued. A value dequeued later cannot
    /// be enqueued first.
    pub dequeue_interval: (i64, i64),
}

impl<'a> Task<'a> {
    pub(crate) fn new(view: &View<'a>, steps: Vec<Step>) -> Task<'a> {
        Task { view: *view, steps, dequeue_interval: (i64::MIN, i64::MAX) }
    }

    fn is_read_only(&self) -> bool {
        self.steps
            .iter()
            .all(|step| matches!(step, Step::Is(..) | Step::IsNot(..) | Step::Range(..)))
    }
}

/// The model state, with an undo log.
struct UndoableMap<'a> {
    entries: BTreeMap<Datum, Datum>,
    /// The value of keys without an entry.
    init: &'a Datum,
    hash: u128,
    undo: Vec<(Datum, Option<Datum>, u128)>,
    cost: u64,
}

impl UndoableMap<'_> {
    fn get(&self, key: &Datum) -> &Datum {
        self.entries.get(key).unwrap_or(self.init)
    }

    fn put(&mut self, key: Datum, value: Datum) {
        let key_hash = State::of(&key).hash;
        let entry_hash = |value: &Datum| {
            let hash = State::of(value).hash;
            mix(mix(key_hash, hash as u64), (hash >> 64) as u64)
        };
        let hash = self.hash ^ entry_hash(self.get(&key)) ^ entry_hash(&value);
        let old = match value == *self.init {
            true => self.entries.remove(&key),
            false => self.entries.insert(key.clone(), value),
        };
        self.undo.push((key, old, std::mem::replace(&mut self.hash, hash)));
    }

    fn roll_back(&mut self, to: usize) {
        for (key, old, hash) in self.undo.drain(to..).rev() {
            self.hash = hash;
            match old {
                Some(old) => self.entries.insert(key, old),
                None => self.entries.remove(&key),
            };
        }
    }

    /// Applies the step. Returns false if its condition does not hold.
    fn step(&mut self, step: &Step) -> bool {
        self.cost += STEP_COST;
        match step {
            Step::Is(key, value) => return self.get(key) == value,
            Step::IsNot(key, value) => return self.get(key) != value,
            Step::Range(from, to, found) => {
                self.cost += found.len() as u64;
                let within = |(key, _): &(&Datum, &Datum)| *to == Datum::Absent || *key < to;
                let actual = self.entries.range(from..).take_while(within);
                return actual.eq(found.iter().map(|(key, value)| (key, value)));
            }
            Step::Put(key, value) => self.put(key.clone(), value.clone()),
            Step::Append(key, item) => self.put(key.clone(), self.get(key).with(item, false)),
            Step::Add(key, more) => {
                let sum = if let Datum::Int(sum) = self.get(key) { *sum } else { 0 };
                self.put(key.clone(), Datum::Int(sum.wrapping_add(*more)));
            }
            Step::Enqueue(value) => {
                let last = self.entries.keys().next_back();
                let place = if let Some(Datum::Int(last)) = last { last + 1 } else { 0 };
                self.put(Datum::Int(place), value.clone());
            }
            Step::Dequeue(found) => match self.entries.first_key_value() {
                Some((key, head)) if found.as_ref().is_none_or(|found| found == head) => {
                    self.put(key.clone(), Datum::Absent);
                }
                _ => return false,
            },
        }
        true
    }
}

struct Search<'a> {
    tasks: &'a [Task<'a>],
    map: UndoableMap<'a>,
    /// The remaining tasks, ordered by call, by return, and by the end of their dequeue interval.
    remaining: [BTreeSet<(i64, usize)>; 3],
    linearized_hash: u128,
}

impl Search<'_> {
    /// Toggles a task between remaining and linearized.
    fn toggle(&mut self, i: usize) {
        let task = &self.tasks[i];
        self.linearized_hash ^= mix(mix(0x000b_1750, i as u64), 1);
        for (left, at) in self.remaining.iter_mut().zip([
            task.view.op.call,
            task.view.end(),
            task.dequeue_interval.1,
        ]) {
            if at != i64::MAX && !left.remove(&(at, i)) {
                left.insert((at, i));
            }
        }
    }

    /// Returns the tasks that can be linearized before position `ret`, the most promising last.
    fn candidates(&mut self, ret: i64) -> Vec<usize> {
        let tasks = self.tasks;
        let first_dequeue_end = self.remaining[2].first().map_or(i64::MAX, |(at, _)| *at);
        let mut open: Vec<usize> = self.remaining[0].range(..(ret, 0)).map(|(_, i)| *i).collect();
        self.map.cost += STEP_COST + 4 * open.len() as u64;
        open.retain(|i| tasks[*i].dequeue_interval.0 <= first_dequeue_end);
        open.sort_by_key(|i| tasks[*i].view.end());
        let mut mutating: Vec<usize> = Vec::new();
        for i in open {
            if !tasks[i].is_read_only() {
                self.map.cost += mutating.len() as u64;
                if mutating.iter().all(|other| tasks[*other].steps != tasks[i].steps) {
                    mutating.push(i);
                }
            } else if tasks[i].steps.iter().all(|step| self.map.step(step)) {
                return vec![i];
            }
        }
        mutating.reverse();
        mutating
    }

    /// Returns `None` if a linearization exists, or else the task whose return no order gets past.
    /// Fails if the budget is exhausted.
    fn run(&mut self, budget: u64) -> Result<Option<usize>, ()> {
        let Some(mut furthest) = self.remaining[1].first().copied() else { return Ok(None) };
        let mut tried = VisitedSet::default();
        // Per node: its remaining candidates, the task that led to it, and the undo log's length
        // before that task.
        let mut path = vec![(self.candidates(furthest.0), None, 0)];
        while let Some((candidates, by, before)) = path.last_mut() {
            if self.map.cost > budget {
                return Err(());
            }
            let Some(i) = candidates.pop() else {
                self.map.roll_back(*before);
                by.iter().for_each(|i| self.toggle(*i));
                path.pop();
                continue;
            };
            let before = self.map.undo.len();
            if self.tasks[i].steps.iter().all(|step| self.map.step(step)) {
                self.toggle(i);
                self.map.cost += 2 * STEP_COST;
                let Some(next) = self.remaining[1].first().copied() else { return Ok(None) };
                if tried.add(self.linearized_hash ^ self.map.hash) {
                    furthest = furthest.max(next);
                    path.push((self.candidates(next.0), Some(i), before));
                    continue;
                }
                self.toggle(i);
            }
            self.map.roll_back(before);
        }
        Ok(Some(furthest.1))
    }
}

/// Drops indeterminate writes that no read observed, if that cannot change the verdict.
fn drop_unseen(tasks: &mut Vec<Task<'_>>) {
    let mut seen = BTreeSet::new();
    for step in tasks.iter().flat_map(|task| &task.steps) {
        match step {
            Step::Is(key, value) => seen.extend([(key, value)]),
            Step::Range(.., found) => seen.extend(found.iter().map(|(key, value)| (key, value))),
            Step::Put(..) => {}
            _ => return,
        }
    }
    let unobserved = |step: &Step| match step {
        Step::Put(key, value) => *value != Datum::Absent && !seen.contains(&(key, value)),
        _ => true,
    };
    let keep = |task: &Task<'_>| task.view.end() != i64::MAX || !task.steps.iter().all(unobserved);
    let mut keep = tasks.iter().map(keep).collect::<Vec<bool>>().into_iter();
    tasks.retain(|_| keep.next().unwrap_or(true));
}

/// Searches for a linearization of `tasks`. The map starts with `entries`, and other keys hold
/// `init`.
pub(crate) fn check(
    mut tasks: Vec<Task<'_>>,
    (entries, init): (&BTreeMap<Datum, Datum>, &Datum),
    budget: &mut u64,
    outcome: &mut Outcome,
) {
    drop_unseen(&mut tasks);
    let mut map =
        UndoableMap { entries: BTreeMap::new(), init, hash: 0, undo: Vec::new(), cost: 0 };
    entries.iter().for_each(|(key, value)| map.put(key.clone(), value.clone()));
    map.undo.clear();
    let mut search =
        Search { tasks: &tasks, map, remaining: Default::default(), linearized_hash: 0 };
    (0..tasks.len()).for_each(|i| search.toggle(i));
    match search.run(*budget) {
        Ok(None) => {}
        Ok(Some(i)) => outcome.add(tasks[i].view.finding("", NO_ORDER.to_string())),
        Err(()) => outcome.budget_exhausted = true,
    }
    *budget = budget.saturating_sub(search.map.cost);
}
