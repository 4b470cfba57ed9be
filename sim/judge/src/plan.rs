//! Preprocesses a subhistory for the search. Values become hashed states, and each operation is
//! annotated with the values that it requires, may use and produces. Failed operations and reads
//! without a result are dropped.
//!
//! Four tables drive pruning. For each value they count the remaining operations that must observe
//! it (`needed_value_class`), could use it (`wanted_value_class`), have a result that depends on
//! not observing it (`excluded_value_class`), and produce it (`produced_value_class`). The counts
//! are exact if nothing is appended. With appends, pruning uses the prefixes of read results and
//! the positions returned by appends. Operations with the same `effect_id` differ only in their
//! time intervals.

mod program_order;

use std::collections::BTreeMap;

use crate::datum::{Datum, HashedValue, ValueShape, mix_hash};
use crate::history::{Action, Op, Status, Subhistory};

pub(crate) use program_order::ProgramOrder;

/// What an operation does to a state.
#[derive(Clone, Debug)]
pub(crate) enum TaskKind {
    Read(HashedValue),
    Write(HashedValue),
    Append { item: Datum, item_state: HashedValue, returned_position: Option<u64> },
    Cas { old: HashedValue, new: HashedValue, succeeded: Option<bool> },
}

/// An operation to be linearized.
#[derive(Clone, Debug)]
pub(crate) struct SearchTask {
    pub kind: TaskKind,
    /// Whether the operation definitely took effect. If not, a linearization may omit it.
    pub is_required: bool,
    pub call: i64,
    /// `i64::MAX` if it may take effect at any later time.
    pub ret: i64,
    /// The task that must be done before it, in program order.
    pub predecessor: Option<u32>,
    /// Whether it is the `predecessor` of another task.
    pub has_successor: bool,
    /// Its index among the operations of the part.
    pub op_index: usize,
    /// The task's contribution to the hash of a set of operations.
    pub zobrist_key: u128,
    pub effect_id: u32,
    pub needed_value_class: Option<u32>,
    pub wanted_value_class: Option<u32>,
    pub produced_value_class: Option<u32>,
    /// The expected value of a compare-and-set that failed or has no result. It is a no-op only if
    /// the current value differs.
    pub excluded_value_class: Option<u32>,
    /// Whether the operation has a result that constrains the order.
    pub has_result: bool,
    /// For a write or compare-and-set in a history with appends: the paths that its value is a
    /// prefix of.
    pub prefix_of_paths: Vec<u32>,
    /// For a write or append in a history with both: the paths that may contain its value.
    pub observing_paths: Vec<u32>,
    /// For a read in a history with appends: the index of its path.
    pub path_index: u32,
}

/// A read result in a history with appends, and the ways to build it.
pub(crate) struct AppendPath {
    pub read_result: HashedValue,
    pub prefix_hashes: Vec<u128>,
    /// Appends that may build the result, as (length before, effect, length after). Set only if the
    /// history also has writes.
    pub append_steps: Vec<(u32, u32, u32)>,
    /// The tasks that write a prefix of the result, as (task, prefix length).
    pub prefix_writes: Vec<(u32, u32)>,
}

impl AppendPath {
    /// Whether appends could turn `state` into this read result.
    pub(crate) fn is_reachable_from(&self, state: HashedValue) -> bool {
        let shape = state.shape;
        let found = self.read_result;
        state == found
            || match found.shape {
                ValueShape::Text | ValueShape::List if shape == ValueShape::Absent => true,
                ValueShape::List if shape == ValueShape::Scalar => true,
                ValueShape::List if shape == ValueShape::Text && state.len > 0 => true,
                ValueShape::Text | ValueShape::List => {
                    let begin = self.prefix_hashes.get(state.len as usize);
                    shape == found.shape && begin == Some(&state.hash)
                }
                _ => false,
            }
    }
}

/// A subhistory preprocessed for the search.
pub(crate) struct SearchPlan {
    pub tasks: Vec<SearchTask>,
    pub init_state: HashedValue,
    pub init_value_class: u32,
    pub value_class_count: usize,
    pub effect_count: usize,
    /// Whether anything is appended.
    pub has_appends: bool,
    /// Whether appending to an absent value gives a list even if the item is a string.
    pub uses_lists: bool,
    /// Whether no result depends on two values being different.
    pub equality_only: bool,
    /// Whether each task's `prefix_of_paths` was computed.
    pub has_prefix_paths: bool,
    /// Whether the history has both appends and writes, and each task's `observing_paths` was
    /// computed.
    pub has_observing_paths: bool,
    pub append_paths: Vec<AppendPath>,
    /// The read tasks, in completion order.
    pub read_tasks: Vec<u32>,
    /// The number of appends that returned each position.
    pub appends_per_position: BTreeMap<u64, u32>,
}

/// The maximum number of (read, write) pairs for which it is worth computing which writes are
/// prefixes of which reads.
const MAX_PREFIX_PAIRS: usize = 4_000_000;

impl SearchPlan {
    pub(crate) fn of(part: &Subhistory, order: &ProgramOrder) -> SearchPlan {
        let grows = part.ops.iter().any(is_unfailed_append);
        let mut plan = SearchPlan {
            tasks: Vec::new(),
            init_state: HashedValue::of(&part.init),
            init_value_class: 0,
            value_class_count: 0,
            effect_count: 0,
            has_appends: grows,
            uses_lists: grows && uses_lists(part),
            equality_only: true,
            has_prefix_paths: true,
            has_observing_paths: false,
            append_paths: Vec::new(),
            read_tasks: Vec::new(),
            appends_per_position: BTreeMap::new(),
        };
        for (source, op) in part.ops.iter().enumerate() {
            plan.tasks.extend(op_to_task(source, op));
        }
        plan.assign_ids();
        plan.drop_unobserved_writes();
        program_order::link_predecessors(&mut plan.tasks, order);
        if grows {
            plan.build_paths(part);
        }
        plan
    }

    /// Builds a relaxed plan in which no result depends on two values being different. Mismatched
    /// compare-and-sets are dropped, and those without a result become optional. If the relaxed
    /// plan is not linearizable, neither is the original.
    pub(crate) fn relaxed(part: &Subhistory, order: &ProgramOrder) -> SearchPlan {
        let mut part = part.clone();
        for op in &mut part.ops {
            match (&op.action, op.end()) {
                (Action::Cas(_, _, Some(false)), Some(_)) => op.status = Status::Fail,
                (Action::Cas(_, _, None), Some(_)) => op.status = Status::Unknown,
                _ => {}
            }
        }
        SearchPlan::of(&part, order)
    }

    /// Detects results that no order can explain: a required value is not produced in time, or two
    /// appends returned the same position.
    pub(crate) fn trivial_violation(&self) -> Option<i64> {
        if self.appends_per_position.values().any(|count| *count > 1) {
            return Some(i64::MIN);
        }
        if self.has_appends {
            return None;
        }
        let mut earliest = vec![i64::MAX; self.value_class_count];
        earliest[self.init_value_class as usize] = i64::MIN;
        for task in &self.tasks {
            if let Some(class) = task.produced_value_class {
                let earliest = &mut earliest[class as usize];
                *earliest = task.call.min(*earliest);
            }
        }
        let late = |class: u32, ret: i64| earliest[class as usize] > ret;
        let hopeless =
            self.tasks.iter().any(|t| t.needed_value_class.is_some_and(|class| late(class, t.ret)));
        hopeless.then_some(i64::MIN)
    }

    /// Assigns numeric ids to values and effects.
    fn assign_ids(&mut self) {
        let mut classes = BTreeMap::from([(self.init_state.hash, 0_u32)]);
        let mut effects = BTreeMap::new();
        let mut class = |state: &HashedValue| {
            let next = classes.len() as u32;
            Some(*classes.entry(state.hash).or_insert(next))
        };
        for (i, task) in self.tasks.iter_mut().enumerate() {
            task.zobrist_key = mix_hash(mix_hash(0x000b_1750, i as u64), 1);
            let (tag, a, b) = match &task.kind {
                TaskKind::Read(found) => {
                    (task.needed_value_class, task.wanted_value_class) =
                        (class(found), class(found));
                    (0, found.hash, 0)
                }
                TaskKind::Write(value) => {
                    task.produced_value_class = class(value);
                    (1, value.hash, 0)
                }
                TaskKind::Append { item_state, returned_position, .. } => {
                    (2, item_state.hash, returned_position.map_or(0, |at| u128::from(at) + 1))
                }
                TaskKind::Cas { old, new, succeeded } => {
                    if *succeeded != Some(false) {
                        (task.wanted_value_class, task.produced_value_class) =
                            (class(old), class(new));
                    }
                    if *succeeded == Some(true) {
                        task.needed_value_class = class(old);
                    }
                    let open = task.is_required && succeeded.is_none();
                    if open || *succeeded == Some(false) {
                        task.excluded_value_class = class(old);
                    }
                    self.equality_only &= !open && *succeeded != Some(false);
                    (if open { 4 } else { 3 }, old.hash, new.hash)
                }
            };
            let next = effects.len() as u32;
            task.effect_id = *effects.entry((tag, a, b)).or_insert(next);
        }
        (self.value_class_count, self.effect_count) = (classes.len(), effects.len());
    }

    /// Drops indeterminate writes whose value no operation could have used.
    fn drop_unobserved_writes(&mut self) {
        if self.has_appends || !self.equality_only {
            return;
        }
        let mut wanted = vec![false; self.value_class_count];
        // An optional compare-and-set wants its old value only if its new value is wanted.
        let optional = self.tasks.iter().filter(|t| !t.is_required);
        let mut sources: Vec<(u32, u32)> =
            optional.filter_map(|t| t.produced_value_class.zip(t.wanted_value_class)).collect();
        sources.sort_unstable();
        let required = self.tasks.iter().filter(|t| t.is_required);
        let mut pending: Vec<u32> = required.filter_map(|t| t.wanted_value_class).collect();
        while let Some(class) = pending.pop() {
            if !std::mem::replace(&mut wanted[class as usize], true) {
                let from = &sources[sources.partition_point(|(new, _)| *new < class)..];
                pending
                    .extend(from.iter().take_while(|(new, _)| *new == class).map(|(_, old)| old));
            }
        }
        let unwanted = |t: &SearchTask| matches!(t.produced_value_class, Some(class) if !wanted[class as usize]);
        self.tasks.retain(|t| t.is_required || !unwanted(t));
    }

    /// Builds the paths and position counts for a history with appends.
    fn build_paths(&mut self, part: &Subhistory) {
        let reads =
            self.tasks.iter().enumerate().filter(|(_, t)| matches!(t.kind, TaskKind::Read(_)));
        let mut reads: Vec<u32> = reads.map(|(i, _)| i as u32).collect();
        // Longest first: most other results are prefixes of the longest and need no path of their
        // own.
        reads.sort_by_key(|i| match self.tasks[*i as usize].kind {
            TaskKind::Read(found) => std::cmp::Reverse(found.len),
            _ => unreachable!("the list contains only reads"),
        });
        let mut known: BTreeMap<u128, u32> = BTreeMap::new();
        for i in &reads {
            let task = &mut self.tasks[*i as usize];
            let TaskKind::Read(read_result) = task.kind else { continue };
            task.path_index = *known.entry(read_result.hash).or_insert_with(|| {
                let Action::Read(Some(found)) = &part.ops[task.op_index].action else {
                    unreachable!("a read task always has a result")
                };
                let begins = HashedValue::prefix_hashes(found);
                self.append_paths.push(AppendPath {
                    read_result,
                    prefix_hashes: begins,
                    append_steps: Vec::new(),
                    prefix_writes: Vec::new(),
                });
                self.append_paths.len() as u32 - 1
            });
        }
        reads.sort_by_key(|i| self.tasks[*i as usize].ret);
        self.read_tasks = reads;
        let producers = self.tasks.iter().filter(|t| t.produced_value_class.is_some()).count();
        self.has_prefix_paths = producers * self.append_paths.len() <= MAX_PREFIX_PAIRS;
        for task in &mut self.tasks {
            if let TaskKind::Append { returned_position: Some(at), .. } = task.kind {
                *self.appends_per_position.entry(at).or_insert(0) += 1;
            }
            let (TaskKind::Write(made) | TaskKind::Cas { new: made, .. }) = task.kind else {
                continue;
            };
            if self.has_prefix_paths {
                let begins =
                    self.append_paths.iter().enumerate().filter(|(_, p)| p.is_reachable_from(made));
                task.prefix_of_paths = begins.map(|(i, _)| i as u32).collect();
            }
        }
        self.has_observing_paths = self.has_prefix_paths
            && producers > 0
            && self.appends_per_position.is_empty()
            && self.equality_only;
        if self.has_observing_paths {
            self.compute_observing_paths(part);
        }
    }

    /// Computes which paths may contain each written or appended value.
    fn compute_observing_paths(&mut self, part: &Subhistory) {
        let mut results = vec![&Datum::Absent; self.append_paths.len()];
        for i in &self.read_tasks {
            let task = &self.tasks[*i as usize];
            if let Action::Read(Some(found)) = &part.ops[task.op_index].action {
                results[task.path_index as usize] = found;
            }
        }
        for (path, found) in self.append_paths.iter_mut().zip(&results) {
            path.append_steps = appends_leading_to(&self.tasks, found);
        }
        for (i, task) in self.tasks.iter_mut().enumerate() {
            if let TaskKind::Write(value) = task.kind {
                for path in &task.prefix_of_paths {
                    self.append_paths[*path as usize]
                        .prefix_writes
                        .push((i as u32, value.len as u32));
                }
            }
            task.observing_paths = match &task.kind {
                TaskKind::Append { item, .. } => {
                    let holds = |found: &&Datum| match (found, item) {
                        (Datum::Text(text), Datum::Text(item)) => text.contains(item.as_str()),
                        (Datum::List(items), item) => items.contains(item),
                        _ => false,
                    };
                    let used = results.iter().enumerate().filter(|(_, found)| holds(found));
                    used.map(|(i, _)| i as u32).collect()
                }
                _ => task.prefix_of_paths.clone(),
            };
        }
    }
}

/// Returns the appends that may lead to `found`, as (length before, effect, length after).
fn appends_leading_to(tasks: &[SearchTask], found: &Datum) -> Vec<(u32, u32, u32)> {
    let items: BTreeMap<u32, &Datum> = tasks
        .iter()
        .filter_map(|task| match &task.kind {
            TaskKind::Append { item, .. } => Some((task.effect_id, item)),
            _ => None,
        })
        .collect();
    let end = HashedValue::of(found).len as usize;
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

fn is_unfailed_append(op: &Op) -> bool {
    op.status != Status::Fail && matches!(op.action, Action::Append(..))
}

/// Whether the history uses lists, so that an absent value acts as the empty list.
pub(crate) fn uses_lists(part: &Subhistory) -> bool {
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
fn op_to_task(op_index: usize, op: &Op) -> Option<SearchTask> {
    let is_required = op.end().is_some();
    let kind = match (&op.action, op.status) {
        (_, Status::Fail) | (Action::Read(None), _) => return None,
        (Action::Read(Some(found)), _) if is_required => TaskKind::Read(HashedValue::of(found)),
        (Action::Read(_), _) => return None,
        (Action::Write(value), _) => TaskKind::Write(HashedValue::of(value)),
        (Action::Append(item, at), _) => {
            let returned_position = at.filter(|_| is_required);
            let item_state = HashedValue::of(item);
            TaskKind::Append { item: item.clone(), item_state, returned_position }
        }
        (Action::Cas(old, new, done), _) => {
            let succeeded = done.filter(|_| is_required);
            TaskKind::Cas { old: HashedValue::of(old), new: HashedValue::of(new), succeeded }
        }
    };
    let bound = match kind {
        TaskKind::Read(_) => true,
        TaskKind::Write(_) => false,
        TaskKind::Append { returned_position, .. } => returned_position.is_some(),
        TaskKind::Cas { succeeded, .. } => succeeded.is_some(),
    };
    Some(SearchTask {
        kind,
        is_required,
        call: op.call,
        ret: op.end().unwrap_or(i64::MAX),
        predecessor: None,
        has_successor: false,
        op_index,
        zobrist_key: 0,
        effect_id: 0,
        needed_value_class: None,
        wanted_value_class: None,
        produced_value_class: None,
        excluded_value_class: None,
        has_result: bound,
        prefix_of_paths: Vec::new(),
        observing_paths: Vec::new(),
        path_index: 0,
    })
}
