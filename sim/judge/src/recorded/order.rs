//! The search for an order of operations that touch more than one value: Wing and Gong's, with Lowe's
//! memory of what was tried, over an ordered map that is changed in place and changed back. A set is its
//! keys, a counter one entry, a queue the entries from its head on.
//!
//! Who must return first is tried first, and what may never have happened last. An operation that only
//! looks and finds what is there comes at once. Of operations that do the same, one is tried. Left out: the
//! pruning of `crate::search`, so many operations of unknown outcome can use up the budget.

use std::collections::{BTreeMap, BTreeSet};

use super::view::{NO_ORDER, Outcome, View};
use crate::datum::{Datum, State, mix};
use crate::tried::Tried;

/// What a step costs, in looks at a list of events.
const STEP: u64 = 40;

/// A part of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Is(Datum, Datum),
    IsNot(Datum, Datum),
    /// From a key up to another and without it, absent for no bound, there are just these entries.
    Range(Datum, Datum, Vec<(Datum, Datum)>),
    Put(Datum, Datum),
    Append(Datum, Datum),
    Add(Datum, i64),
    Enqueue(Datum),
    /// The head is taken, and is this if that is known.
    Dequeue(Option<Datum>),
}

/// Steps that happen at once.
pub(crate) struct Task<'a> {
    pub view: View<'a>,
    pub steps: Vec<Step>,
    /// For an enqueue, between when its value leaves the queue: one that leaves later cannot come first.
    pub leaves: (i64, i64),
}

impl<'a> Task<'a> {
    pub(crate) fn new(view: &View<'a>, steps: Vec<Step>) -> Task<'a> {
        Task { view: *view, steps, leaves: (i64::MIN, i64::MAX) }
    }

    fn only_looks(&self) -> bool {
        self.steps
            .iter()
            .all(|step| matches!(step, Step::Is(..) | Step::IsNot(..) | Step::Range(..)))
    }
}

/// The map, and how to change it back.
struct Map<'a> {
    entries: BTreeMap<Datum, Datum>,
    /// The value of keys without an entry.
    init: &'a Datum,
    hash: u128,
    undo: Vec<(Datum, Option<Datum>, u128)>,
    cost: u64,
}

impl Map<'_> {
    fn get(&self, key: &Datum) -> &Datum {
        self.entries.get(key).unwrap_or(self.init)
    }

    fn put(&mut self, key: Datum, value: Datum) {
        let named = State::of(&key).hash;
        let share = |value: &Datum| {
            let hash = State::of(value).hash;
            mix(mix(named, hash as u64), (hash >> 64) as u64)
        };
        let hash = self.hash ^ share(self.get(&key)) ^ share(&value);
        let old = match value == *self.init {
            true => self.entries.remove(&key),
            false => self.entries.insert(key.clone(), value),
        };
        self.undo.push((key, old, std::mem::replace(&mut self.hash, hash)));
    }

    fn back(&mut self, to: usize) {
        for (key, old, hash) in self.undo.drain(to..).rev() {
            self.hash = hash;
            match old {
                Some(old) => self.entries.insert(key, old),
                None => self.entries.remove(&key),
            };
        }
    }

    /// Whether the step can be taken.
    fn step(&mut self, step: &Step) -> bool {
        self.cost += STEP;
        match step {
            Step::Is(key, value) => return self.get(key) == value,
            Step::IsNot(key, value) => return self.get(key) != value,
            Step::Range(from, to, found) => {
                self.cost += found.len() as u64;
                let within = |(key, _): &(&Datum, &Datum)| *to == Datum::Absent || *key < to;
                let there = self.entries.range(from..).take_while(within);
                return there.eq(found.iter().map(|(key, value)| (key, value)));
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
    map: Map<'a>,
    /// The tasks that are left: by their calls, by their returns, by when their values have left.
    left: [BTreeSet<(i64, usize)>; 3],
    bits: u128,
}

impl Search<'_> {
    /// A task that was left is done, or the other way round.
    fn flip(&mut self, i: usize) {
        let task = &self.tasks[i];
        self.bits ^= mix(mix(0x000b_1750, i as u64), 1);
        for (left, at) in
            self.left.iter_mut().zip([task.view.op.call, task.view.end(), task.leaves.1])
        {
            if at != i64::MAX && !left.remove(&(at, i)) {
                left.insert((at, i));
            }
        }
    }

    /// What may come before a return, the most promising last.
    fn candidates(&mut self, ret: i64) -> Vec<usize> {
        let tasks = self.tasks;
        let gone = self.left[2].first().map_or(i64::MAX, |(at, _)| *at);
        let mut open: Vec<usize> = self.left[0].range(..(ret, 0)).map(|(_, i)| *i).collect();
        self.map.cost += STEP + 4 * open.len() as u64;
        open.retain(|i| tasks[*i].leaves.0 <= gone);
        open.sort_by_key(|i| tasks[*i].view.end());
        let mut changing: Vec<usize> = Vec::new();
        for i in open {
            if !tasks[i].only_looks() {
                self.map.cost += changing.len() as u64;
                if changing.iter().all(|other| tasks[*other].steps != tasks[i].steps) {
                    changing.push(i);
                }
            } else if tasks[i].steps.iter().all(|step| self.map.step(step)) {
                return vec![i];
            }
        }
        changing.reverse();
        changing
    }

    /// Nothing if there is an order, else the task whose return none gets beyond. An error if the budget
    /// is used up.
    fn run(&mut self, budget: u64) -> Result<Option<usize>, ()> {
        let Some(mut furthest) = self.left[1].first().copied() else { return Ok(None) };
        let mut tried = Tried::default();
        // Per node: the candidates left, the task that led to it, and how many changes were before that.
        let mut path = vec![(self.candidates(furthest.0), None, 0)];
        while let Some((candidates, by, before)) = path.last_mut() {
            if self.map.cost > budget {
                return Err(());
            }
            let Some(i) = candidates.pop() else {
                self.map.back(*before);
                by.iter().for_each(|i| self.flip(*i));
                path.pop();
                continue;
            };
            let before = self.map.undo.len();
            if self.tasks[i].steps.iter().all(|step| self.map.step(step)) {
                self.flip(i);
                self.map.cost += 2 * STEP;
                let Some(next) = self.left[1].first().copied() else { return Ok(None) };
                if tried.add(self.bits ^ self.map.hash) {
                    furthest = furthest.max(next);
                    path.push((self.candidates(next.0), Some(i), before));
                    continue;
                }
                self.flip(i);
            }
            self.map.back(before);
        }
        Ok(Some(furthest.1))
    }
}

/// Leaves out writes that may not have happened and that nobody found, where that can make no difference.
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
    let idle = |step: &Step| match step {
        Step::Put(key, value) => *value != Datum::Absent && !seen.contains(&(key, value)),
        _ => true,
    };
    let keep = |task: &Task<'_>| task.view.end() != i64::MAX || !task.steps.iter().all(idle);
    let mut keep = tasks.iter().map(keep).collect::<Vec<bool>>().into_iter();
    tasks.retain(|_| keep.next().unwrap_or(true));
}

/// Looks for an order of the tasks on a map that begins with these entries, and `init` for other keys.
pub(crate) fn check(
    mut tasks: Vec<Task<'_>>,
    (entries, init): (&BTreeMap<Datum, Datum>, &Datum),
    budget: &mut u64,
    outcome: &mut Outcome,
) {
    drop_unseen(&mut tasks);
    let mut map = Map { entries: BTreeMap::new(), init, hash: 0, undo: Vec::new(), cost: 0 };
    entries.iter().for_each(|(key, value)| map.put(key.clone(), value.clone()));
    map.undo.clear();
    let mut search = Search { tasks: &tasks, map, left: Default::default(), bits: 0 };
    (0..tasks.len()).for_each(|i| search.flip(i));
    match search.run(*budget) {
        Ok(None) => {}
        Ok(Some(i)) => outcome.add(tasks[i].view.shows("", NO_ORDER.to_string())),
        Err(()) => outcome.spent = true,
    }
    *budget = budget.saturating_sub(search.map.cost);
}
