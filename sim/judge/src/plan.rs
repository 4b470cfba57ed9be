//! Preprocesses a subhistory for the search. Values become hashed states, and each operation is
//! annotated with the values that it requires, may use and produces. Failed operations and reads
//! without a result are dropped.
//!
//! Four tables drive pruning. For each value they count the remaining operations that must observe
//! it (`needs`), could use it (`wants`), have a result that depends on not observing it (`avoids`),
//! and produce it (`produces`). The counts are exact if nothing is appended. With appends, pruning
//! uses the prefixes of read results and the positions returned by appends. Operations with the
//! same `effect` differ only in their time intervals.

mod program_order;

use std::collections::BTreeMap;

use crate::datum::{Datum, Shape, State, mix};
use crate::history::{Action, Op, Part, Status};

pub(crate) use program_order::ProgramOrder;

/// What an operation does to a state.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Read(State),
    Write(State),
    Append { item: Datum, state: State, at: Option<u64> },
    Cas { old: State, new: State, done: Option<bool> },
}

/// An operation to be linearized.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub kind: Kind,
    /// Whether the operation definitely took effect. If not, a linearization may omit it.
    pub required: bool,
    pub call: i64,
    /// `i64::MAX` if it may take effect at any later time.
    pub ret: i64,
    /// The task that must be done before it, in program order.
    pub after: Option<u32>,
    /// Whether it is the `after` of another task.
    pub precedes: bool,
    /// Its index among the operations of the part.
    pub source: usize,
    /// The task's contribution to the hash of a set of operations.
    pub bits: u128,
    pub effect: u32,
    pub needs: Option<u32>,
    pub wants: Option<u32>,
    pub produces: Option<u32>,
    /// The expected value of a compare-and-set that failed or has no result. It is a no-op only if
    /// the current value differs.
    pub avoids: Option<u32>,
    /// Whether the operation has a result that constrains the order.
    pub has_result: bool,
    /// For a write or compare-and-set in a history with appends: the paths that its value is a
    /// prefix of.
    pub prefix_of: Vec<u32>,
    /// For a write or append in a history with both: the paths that may contain its value.
    pub used: Vec<u32>,
    /// For a read in a history with appends: the index of its path.
    pub path: u32,
}

/// A read result in a history with appends, and the ways to build it.
pub(crate) struct Path {
    pub state: State,
    pub prefix_hashes: Vec<u128>,
    /// Appends that may build the result, as (length before, effect, length after). Set only if the
    /// history also has writes.
    pub steps: Vec<(u32, u32, u32)>,
    /// The tasks that write a prefix of the result, as (task, prefix length).
    pub starts: Vec<(u32, u32)>,
}

impl Path {
    /// Whether appends could turn `state` into this read result.
    pub(crate) fn is_reachable_from(&self, state: State) -> bool {
        let shape = state.shape;
        let found = self.state;
        state == found
            || match found.shape {
                Shape::Text | Shape::List if shape == Shape::Absent => true,
                Shape::List if shape == Shape::Scalar => true,
                Shape::List if shape == Shape::Text && state.len > 0 => true,
                Shape::Text | Shape::List => {
                    let begin = self.prefix_hashes.get(state.len as usize);
                    shape == found.shape && begin == Some(&state.hash)
                }
                _ => false,
            }
    }
}

/// A subhistory preprocessed for the search.
pub(crate) struct Plan {
    pub tasks: Vec<Task>,
    pub init: State,
    pub init_class: u32,
    pub classes: usize,
    pub effects: usize,
    /// Whether anything is appended.
    pub has_appends: bool,
    /// Whether appending to an absent value gives a list even if the item is a string.
    pub lists: bool,
    /// Whether no result depends on two values being different.
    pub equality_only: bool,
    /// Whether each task's `prefix_of` was computed.
    pub has_prefixes: bool,
    /// Whether the history has both appends and writes, and each task's `used` was computed.
    pub mixed: bool,
    pub paths: Vec<Path>,
    /// The read tasks, in completion order.
    pub reads: Vec<u32>,
    /// The number of appends that returned each position.
    pub positions: BTreeMap<u64, u32>,
}

/// The maximum number of (read, write) pairs for which it is worth computing which writes are
/// prefixes of which reads.
const MAX_PREFIX_PAIRS: usize = 4_000_000;

impl Plan {
    pub(crate) fn of(part: &Part, order: &ProgramOrder) -> Plan {
        let grows = part.ops.iter().any(appends);
        let mut plan = Plan {
            tasks: Vec::new(),
            init: State::of(&part.init),
            init_class: 0,
            classes: 0,
            effects: 0,
            has_appends: grows,
            lists: grows && uses_lists(part),
            equality_only: true,
            has_prefixes: true,
            mixed: false,
            paths: Vec::new(),
            reads: Vec::new(),
            positions: BTreeMap::new(),
        };
        for (source, op) in part.ops.iter().enumerate() {
            plan.tasks.extend(task(source, op));
        }
        plan.assign_ids();
        plan.drop_unwanted();
        program_order::link(&mut plan.tasks, order);
        if grows {
            plan.build_paths(part);
        }
        plan
    }

    /// Builds a relaxed plan in which no result depends on two values being different. Mismatched
    /// compare-and-sets are dropped, and those without a result become optional. If the relaxed
    /// plan is not linearizable, neither is the original.
    pub(crate) fn relaxed(part: &Part, order: &ProgramOrder) -> Plan {
        let mut part = part.clone();
        for op in &mut part.ops {
            match (&op.action, op.end()) {
                (Action::Cas(_, _, Some(false)), Some(_)) => op.status = Status::Fail,
                (Action::Cas(_, _, None), Some(_)) => op.status = Status::Unknown,
                _ => {}
            }
        }
        Plan::of(&part, order)
    }

    /// Detects results that no order can explain: a required value is not produced in time, or two
    /// appends returned the same position.
    pub(crate) fn trivial_violation(&self) -> Option<i64> {
        if self.positions.values().any(|count| *count > 1) {
            return Some(i64::MIN);
        }
        if self.has_appends {
            return None;
        }
        let mut earliest = vec![i64::MAX; self.classes];
        earliest[self.init_class as usize] = i64::MIN;
        for task in &self.tasks {
            if let Some(class) = task.produces {
                let earliest = &mut earliest[class as usize];
                *earliest = task.call.min(*earliest);
            }
        }
        let late = |class: u32, ret: i64| earliest[class as usize] > ret;
        let hopeless = self.tasks.iter().any(|t| t.needs.is_some_and(|class| late(class, t.ret)));
        hopeless.then_some(i64::MIN)
    }

    /// Assigns numeric ids to values and effects.
    fn assign_ids(&mut self) {
        let mut classes = BTreeMap::from([(self.init.hash, 0_u32)]);
        let mut effects = BTreeMap::new();
        let mut class = |state: &State| {
            let next = classes.len() as u32;
            Some(*classes.entry(state.hash).or_insert(next))
        };
        for (i, task) in self.tasks.iter_mut().enumerate() {
            task.bits = mix(mix(0x000b_1750, i as u64), 1);
            let (tag, a, b) = match &task.kind {
                Kind::Read(found) => {
                    (task.needs, task.wants) = (class(found), class(found));
                    (0, found.hash, 0)
                }
                Kind::Write(value) => {
                    task.produces = class(value);
                    (1, value.hash, 0)
                }
                Kind::Append { state, at, .. } => {
                    (2, state.hash, at.map_or(0, |at| u128::from(at) + 1))
                }
                Kind::Cas { old, new, done } => {
                    if *done != Some(false) {
                        (task.wants, task.produces) = (class(old), class(new));
                    }
                    if *done == Some(true) {
                        task.needs = class(old);
                    }
                    let open = task.required && done.is_none();
                    if open || *done == Some(false) {
                        task.avoids = class(old);
                    }
                    self.equality_only &= !open && *done != Some(false);
                    (if open { 4 } else { 3 }, old.hash, new.hash)
                }
            };
            let next = effects.len() as u32;
            task.effect = *effects.entry((tag, a, b)).or_insert(next);
        }
        (self.classes, self.effects) = (classes.len(), effects.len());
    }

    /// Drops indeterminate writes whose value no operation could have used.
    fn drop_unwanted(&mut self) {
        if self.has_appends || !self.equality_only {
            return;
        }
        let mut wanted = vec![false; self.classes];
        // An optional compare-and-set wants its old value only if its new value is wanted.
        let optional = self.tasks.iter().filter(|t| !t.required);
        let mut sources: Vec<(u32, u32)> =
            optional.filter_map(|t| t.produces.zip(t.wants)).collect();
        sources.sort_unstable();
        let required = self.tasks.iter().filter(|t| t.required);
        let mut pending: Vec<u32> = required.filter_map(|t| t.wants).collect();
        while let Some(class) = pending.pop() {
            if !std::mem::replace(&mut wanted[class as usize], true) {
                let from = &sources[sources.partition_point(|(new, _)| *new < class)..];
                pending
                    .extend(from.iter().take_while(|(new, _)| *new == class).map(|(_, old)| old));
            }
        }
        let unwanted = |t: &Task| matches!(t.produces, Some(class) if !wanted[class as usize]);
        self.tasks.retain(|t| t.required || !unwanted(t));
    }

    /// Builds the paths and position counts for a history with appends.
    fn build_paths(&mut self, part: &Part) {
        let reads = self.tasks.iter().enumerate().filter(|(_, t)| matches!(t.kind, Kind::Read(_)));
        let mut reads: Vec<u32> = reads.map(|(i, _)| i as u32).collect();
        // Longest first: most other results are prefixes of the longest and need no path of their
        // own.
        reads.sort_by_key(|i| match self.tasks[*i as usize].kind {
            Kind::Read(found) => std::cmp::Reverse(found.len),
            _ => unreachable!("the list contains only reads"),
        });
        let mut known: BTreeMap<u128, u32> = BTreeMap::new();
        for i in &reads {
            let task = &mut self.tasks[*i as usize];
            let Kind::Read(state) = task.kind else { continue };
            task.path = *known.entry(state.hash).or_insert_with(|| {
                let Action::Read(Some(found)) = &part.ops[task.source].action else {
                    unreachable!("a read task always has a result")
                };
                let begins = State::prefix_hashes(found);
                self.paths.push(Path {
                    state,
                    prefix_hashes: begins,
                    steps: Vec::new(),
                    starts: Vec::new(),
                });
                self.paths.len() as u32 - 1
            });
        }
        reads.sort_by_key(|i| self.tasks[*i as usize].ret);
        self.reads = reads;
        let producers = self.tasks.iter().filter(|t| t.produces.is_some()).count();
        self.has_prefixes = producers * self.paths.len() <= MAX_PREFIX_PAIRS;
        for task in &mut self.tasks {
            if let Kind::Append { at: Some(at), .. } = task.kind {
                *self.positions.entry(at).or_insert(0) += 1;
            }
            let (Kind::Write(made) | Kind::Cas { new: made, .. }) = task.kind else { continue };
            if self.has_prefixes {
                let begins =
                    self.paths.iter().enumerate().filter(|(_, p)| p.is_reachable_from(made));
                task.prefix_of = begins.map(|(i, _)| i as u32).collect();
            }
        }
        self.mixed =
            self.has_prefixes && producers > 0 && self.positions.is_empty() && self.equality_only;
        if self.mixed {
            self.compute_uses(part);
        }
    }

    /// Computes which paths may contain each written or appended value.
    fn compute_uses(&mut self, part: &Part) {
        let mut results = vec![&Datum::Absent; self.paths.len()];
        for i in &self.reads {
            let task = &self.tasks[*i as usize];
            if let Action::Read(Some(found)) = &part.ops[task.source].action {
                results[task.path as usize] = found;
            }
        }
        for (path, found) in self.paths.iter_mut().zip(&results) {
            path.steps = steps(&self.tasks, found);
        }
        for (i, task) in self.tasks.iter_mut().enumerate() {
            if let Kind::Write(value) = task.kind {
                for path in &task.prefix_of {
                    self.paths[*path as usize].starts.push((i as u32, value.len as u32));
                }
            }
            task.used = match &task.kind {
                Kind::Append { item, .. } => {
                    let holds = |found: &&Datum| match (found, item) {
                        (Datum::Text(text), Datum::Text(item)) => text.contains(item.as_str()),
                        (Datum::List(items), item) => items.contains(item),
                        _ => false,
                    };
                    let used = results.iter().enumerate().filter(|(_, found)| holds(found));
                    used.map(|(i, _)| i as u32).collect()
                }
                _ => task.prefix_of.clone(),
            };
        }
    }
}

/// Returns the appends that may lead to `found`, as (length before, effect, length after).
fn steps(tasks: &[Task], found: &Datum) -> Vec<(u32, u32, u32)> {
    let items: BTreeMap<u32, &Datum> = tasks
        .iter()
        .filter_map(|task| match &task.kind {
            Kind::Append { item, .. } => Some((task.effect, item)),
            _ => None,
        })
        .collect();
    let end = State::of(found).len as usize;
    let mut from_here = vec![false; end + 1];
    from_here[end] = true;
    let mut steps = Vec::new();
    for to in (1..=end).rev().filter(|_| matches!(found, Datum::Text(_) | Datum::List(_))) {
        if !from_here[to] {
            continue;
        }
        for (effect, item) in &items {
            let len = match (found, item) {
                (Datum::Text(text), Datum::Text(item)) if !item.is_empty() => {
                    text.as_bytes()[..to].ends_with(item.as_bytes()).then_some(item.len())
                }
                (Datum::List(items), item) => (items[to - 1] == **item).then_some(1),
                _ => None,
            };
            if let Some(len) = len {
                from_here[to - len] = true;
                steps.push(((to - len) as u32, *effect, to as u32));
            }
        }
    }
    steps.sort_unstable();
    steps
}

fn appends(op: &Op) -> bool {
    op.status != Status::Fail && matches!(op.action, Action::Append(..))
}

/// Whether the history uses lists, so that an absent value acts as the empty list.
pub(crate) fn uses_lists(part: &Part) -> bool {
    let list = |datum: &Datum| matches!(datum, Datum::List(_));
    let ops = part.ops.iter().filter(|op| op.status != Status::Fail);
    list(&part.init)
        || ops.into_iter().any(|op| match &op.action {
            Action::Read(Some(found)) => list(found),
            Action::Write(value) => list(value),
            Action::Append(_, at) => at.is_some(),
            _ => false,
        })
}

/// Converts an operation to a task. Returns `None` for a failed operation or a read without a
/// result.
fn task(source: usize, op: &Op) -> Option<Task> {
    let required = op.end().is_some();
    let kind = match (&op.action, op.status) {
        (_, Status::Fail) | (Action::Read(None), _) => return None,
        (Action::Read(Some(found)), _) if required => Kind::Read(State::of(found)),
        (Action::Read(_), _) => return None,
        (Action::Write(value), _) => Kind::Write(State::of(value)),
        (Action::Append(item, at), _) => {
            let at = at.filter(|_| required);
            let state = State::of(item);
            Kind::Append { item: item.clone(), state, at }
        }
        (Action::Cas(old, new, done), _) => {
            let done = done.filter(|_| required);
            Kind::Cas { old: State::of(old), new: State::of(new), done }
        }
    };
    let bound = match kind {
        Kind::Read(_) => true,
        Kind::Write(_) => false,
        Kind::Append { at, .. } => at.is_some(),
        Kind::Cas { done, .. } => done.is_some(),
    };
    Some(Task {
        kind,
        required,
        call: op.call,
        ret: op.end().unwrap_or(i64::MAX),
        after: None,
        precedes: false,
        source,
        bits: 0,
        effect: 0,
        needs: None,
        wants: None,
        produces: None,
        avoids: None,
        has_result: bound,
        prefix_of: Vec::new(),
        used: Vec::new(),
        path: 0,
    })
}
