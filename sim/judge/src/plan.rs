//! Preprocesses a subhistory for the search. Values become hashed states, and each operation is
//! annotated with the values that it requires, may use and produces. Failed operations and reads
//! without a result are dropped.
//!
//! Four tables drive pruning. For each value they count the remaining operations that must observe
//! it (`needed_value_class`), could use it (`usable_value_class`), have a result that depends on
//! not observing it (`cas_expected_class`), and produce it (`produced_value_class`). The counts
//! are exact if nothing is appended. With appends, pruning uses the prefixes of read results and
//! the positions returned by appends. Operations with the same `effect_class` differ only in their
//! time intervals.

mod program_order;

use std::collections::BTreeMap;

use crate::datum::{Datum, HashedValue, ValueType, mix_hash};
use crate::history::{Action, Op, Status, Subhistory};

pub(crate) use program_order::ProgramOrder;

/// What an operation does to a state.
#[derive(Clone, Debug)]
pub(crate) enum SearchTaskKind {
    Read(HashedValue),
    Write(HashedValue),
    Append { item: Datum, hashed_item: HashedValue, returned_position: Option<u64> },
    Cas { old: HashedValue, new: HashedValue, succeeded: Option<bool> },
}

/// An operation to be linearized.
#[derive(Clone, Debug)]
pub(crate) struct LinearizationTask {
    pub kind: SearchTaskKind,
    /// Whether the operation definitely took effect. If not, a linearization may omit it.
    pub must_take_effect: bool,
    pub invoked_at: i64,
    /// `i64::MAX` if it may take effect at any later time.
    pub returned_at: i64,
    /// The task that must be done before it, in program order.
    pub predecessor: Option<u32>,
    /// Whether it is the `predecessor` of another task.
    pub has_successor: bool,
    /// Its index among the operations of the part.
    pub op_index: usize,
    /// The task's contribution to the hash of a set of operations.
    pub zobrist_key: u128,
    pub effect_class: u32,
    pub needed_value_class: Option<u32>,
    pub usable_value_class: Option<u32>,
    pub produced_value_class: Option<u32>,
    /// The expected value of a compare-and-set that failed or has no result. It is a no-op only if
    /// the current value differs.
    pub cas_expected_class: Option<u32>,
    /// Whether the operation has a result that constrains the order.
    pub has_result: bool,
    /// For a write or compare-and-set in a history with appends: the paths that its value is a
    /// prefix of.
    pub prefix_of_read_paths: Vec<u32>,
    /// For a write or append in a history with both: the paths that may contain its value.
    pub observing_read_paths: Vec<u32>,
    /// For a read in a history with appends: the index of its path.
    pub path_index: u32,
}

/// A read result in a history with appends, and the ways to build it.
pub(crate) struct ReadResultPath {
    pub read_result: HashedValue,
    pub prefix_hashes: Vec<u128>,
    /// Appends that may build the result, as (length before, effect, length after). Set only if the
    /// history also has writes.
    pub append_steps: Vec<(u32, u32, u32)>,
    /// The tasks that write a prefix of the result, as (task, prefix length).
    pub prefix_writing_tasks: Vec<(u32, u32)>,
}

impl ReadResultPath {
    /// Whether appends could turn `state` into this read result.
    pub(crate) fn is_reachable_from(&self, state: HashedValue) -> bool {
        let shape = state.value_type;
        let found = self.read_result;
        state == found
            || match found.value_type {
                ValueType::Text | ValueType::List if shape == ValueType::Absent => true,
                ValueType::List if shape == ValueType::Scalar => true,
                ValueType::List if shape == ValueType::Text && state.len > 0 => true,
                ValueType::Text | ValueType::List => {
                    let begin = self.prefix_hashes.get(state.len as usize);
                    shape == found.value_type && begin == Some(&state.hash)
                }
                _ => false,
            }
    }
}

/// A subhistory preprocessed for the search.
pub(crate) struct SearchPlan {
    pub tasks: Vec<LinearizationTask>,
    pub init_state: HashedValue,
    pub init_value_class: u32,
    pub value_class_count: usize,
    pub distinct_effect_count: usize,
    /// Whether anything is appended.
    pub has_appends: bool,
    /// Whether appending to an absent value gives a list even if the item is a string.
    pub append_creates_list: bool,
    /// Whether no result depends on two values being different.
    pub needs_no_inequality: bool,
    /// Whether each task's `prefix_of_read_paths` was computed.
    pub prefix_of_paths_computed: bool,
    /// Whether the history has both appends and writes, and each task's `observing_read_paths` was
    /// computed.
    pub observing_paths_computed: bool,
    pub read_result_paths: Vec<ReadResultPath>,
    /// The read tasks, in completion order.
    pub read_task_indices: Vec<u32>,
    /// The number of appends that returned each position.
    pub appends_per_position: BTreeMap<u64, u32>,
}

/// The maximum number of (read, write) pairs for which it is worth computing which writes are
/// prefixes of which reads.
const MAX_PREFIX_COMPARISONS: usize = 4_000_000;

impl SearchPlan {
    pub(crate) fn of(part: &Subhistory, order: &ProgramOrder) -> SearchPlan {
        let grows = part.ops.iter().any(is_unfailed_append);
        let mut plan = SearchPlan {
            tasks: Vec::new(),
            init_state: HashedValue::of(&part.init),
            init_value_class: 0,
            value_class_count: 0,
            distinct_effect_count: 0,
            has_appends: grows,
            append_creates_list: grows && uses_lists(part),
            needs_no_inequality: true,
            prefix_of_paths_computed: true,
            observing_paths_computed: false,
            read_result_paths: Vec::new(),
            read_task_indices: Vec::new(),
            appends_per_position: BTreeMap::new(),
        };
        for (source, op) in part.ops.iter().enumerate() {
            plan.tasks.extend(to_search_op(source, op));
        }
        plan.intern_values_and_effects();
        plan.drop_unobserved_writes();
        program_order::link_predecessors(&mut plan.tasks, order);
        if grows {
            plan.build_append_paths(part);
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
                *earliest = task.invoked_at.min(*earliest);
            }
        }
        let late = |class: u32, ret: i64| earliest[class as usize] > ret;
        let cannot_succeed = self
            .tasks
            .iter()
            .any(|t| t.needed_value_class.is_some_and(|class| late(class, t.returned_at)));
        cannot_succeed.then_some(i64::MIN)
    }

    /// Assigns numeric ids to values and effects.
    fn intern_values_and_effects(&mut self) {
        let mut classes = BTreeMap::from([(self.init_state.hash, 0_u32)]);
        let mut effects = BTreeMap::new();
        let mut class = |state: &HashedValue| {
            let next = classes.len() as u32;
            Some(*classes.entry(state.hash).or_insert(next))
        };
        for (i, task) in self.tasks.iter_mut().enumerate() {
            task.zobrist_key = mix_hash(mix_hash(0x000b_1750, i as u64), 1);
            let (tag, a, b) = match &task.kind {
                SearchTaskKind::Read(found) => {
                    (task.needed_value_class, task.usable_value_class) =
                        (class(found), class(found));
                    (0, found.hash, 0)
                }
                SearchTaskKind::Write(value) => {
                    task.produced_value_class = class(value);
                    (1, value.hash, 0)
                }
                SearchTaskKind::Append { hashed_item, returned_position, .. } => {
                    (2, hashed_item.hash, returned_position.map_or(0, |at| u128::from(at) + 1))
                }
                SearchTaskKind::Cas { old, new, succeeded } => {
                    if *succeeded != Some(false) {
                        (task.usable_value_class, task.produced_value_class) =
                            (class(old), class(new));
                    }
                    if *succeeded == Some(true) {
                        task.needed_value_class = class(old);
                    }
                    let open = task.must_take_effect && succeeded.is_none();
                    if open || *succeeded == Some(false) {
                        task.cas_expected_class = class(old);
                    }
                    self.needs_no_inequality &= !open && *succeeded != Some(false);
                    (if open { 4 } else { 3 }, old.hash, new.hash)
                }
            };
            let next = effects.len() as u32;
            task.effect_class = *effects.entry((tag, a, b)).or_insert(next);
        }
        (self.value_class_count, self.distinct_effect_count) = (classes.len(), effects.len());
    }

    /// Drops indeterminate writes whose value no operation could have used.
    fn drop_unobserved_writes(&mut self) {
        if self.has_appends || !self.needs_no_inequality {
            return;
        }
        let mut wanted = vec![false; self.value_class_count];
        // An optional compare-and-set wants its old value only if its new value is wanted.
        let optional = self.tasks.iter().filter(|t| !t.must_take_effect);
        let mut sources: Vec<(u32, u32)> =
            optional.filter_map(|t| t.produced_value_class.zip(t.usable_value_class)).collect();
        sources.sort_unstable();
        let required = self.tasks.iter().filter(|t| t.must_take_effect);
        let mut pending: Vec<u32> = required.filter_map(|t| t.usable_value_class).collect();
        while let Some(class) = pending.pop() {
            if !std::mem::replace(&mut wanted[class as usize], true) {
                let from = &sources[sources.partition_point(|(new, _)| *new < class)..];
                pending
                    .extend(from.iter().take_while(|(new, _)| *new == class).map(|(_, old)| old));
            }
        }
        let unwanted = |t: &LinearizationTask| matches!(t.produced_value_class, Some(class) if !wanted[class as usize]);
        self.tasks.retain(|t| t.must_take_effect || !unwanted(t));
    }

    /// Builds the paths and position counts for a history with appends.
    fn build_append_paths(&mut self, part: &Subhistory) {
        let reads = self
            .tasks
            .iter()
            .enumerate()
            .filter(|(_, t)| matches!(t.kind, SearchTaskKind::Read(_)));
        let mut reads: Vec<u32> = reads.map(|(i, _)| i as u32).collect();
        // Longest first: most other results are prefixes of the longest and need no path of their
        // own.
        reads.sort_by_key(|i| match self.tasks[*i as usize].kind {
            SearchTaskKind::Read(found) => std::cmp::Reverse(found.len),
            _ => unreachable!("the list contains only reads"),
        });
        let mut known: BTreeMap<u128, u32> = BTreeMap::new();
        for i in &reads {
            let task = &mut self.tasks[*i as usize];
            let SearchTaskKind::Read(read_result) = task.kind else { continue };
            task.path_index = *known.entry(read_result.hash).or_insert_with(|| {
                let Action::Read(Some(found)) = &part.ops[task.op_index].action else {
                    unreachable!("a read task always has a result")
                };
                let begins = HashedValue::prefix_hashes(found);
                self.read_result_paths.push(ReadResultPath {
                    read_result,
                    prefix_hashes: begins,
                    append_steps: Vec::new(),
                    prefix_writing_tasks: Vec::new(),
                });
                self.read_result_paths.len() as u32 - 1
            });
        }
        reads.sort_by_key(|i| self.tasks[*i as usize].returned_at);
        self.read_task_indices = reads;
        let producers = self.tasks.iter().filter(|t| t.produced_value_class.is_some()).count();
        self.prefix_of_paths_computed =
            producers * self.read_result_paths.len() <= MAX_PREFIX_COMPARISONS;
        for task in &mut self.tasks {
            if let SearchTaskKind::Append { returned_position: Some(at), .. } = task.kind {
                *self.appends_per_position.entry(at).or_insert(0) += 1;
            }
            let (SearchTaskKind::Write(made) | SearchTaskKind::Cas { new: made, .. }) = task.kind
            else {
                continue;
            };
            if self.prefix_of_paths_computed {
                let begins = self
                    .read_result_paths
                    .iter()
                    .enumerate()
                    .filter(|(_, p)| p.is_reachable_from(made));
                task.prefix_of_read_paths = begins.map(|(i, _)| i as u32).collect();
            }
        }
        self.observing_paths_computed = self.prefix_of_paths_computed
            && producers > 0
            && self.appends_per_position.is_empty()
            && self.needs_no_inequality;
        if self.observing_paths_computed {
            self.compute_observing_read_paths(part);
        }
    }

    /// Computes which paths may contain each written or appended value.
    fn compute_observing_read_paths(&mut self, part: &Subhistory) {
        let mut results = vec![&Datum::Absent; self.read_result_paths.len()];
        for i in &self.read_task_indices {
            let task = &self.tasks[*i as usize];
            if let Action::Read(Some(found)) = &part.ops[task.op_index].action {
                results[task.path_index as usize] = found;
            }
        }
        for (path, found) in self.read_result_paths.iter_mut().zip(&results) {
            path.append_steps = appends_leading_to(&self.tasks, found);
        }
        for (i, task) in self.tasks.iter_mut().enumerate() {
            if let SearchTaskKind::Write(value) = task.kind {
                for path in &task.prefix_of_read_paths {
                    self.read_result_paths[*path as usize]
                        .prefix_writing_tasks
                        .push((i as u32, value.len as u32));
                }
            }
            task.observing_read_paths = match &task.kind {
                SearchTaskKind::Append { item, .. } => {
                    let holds = |found: &&Datum| match (found, item) {
                        (Datum::Text(text), Datum::Text(item)) => text.contains(item.as_str()),
                        (Datum::List(items), item) => items.contains(item),
                        _ => false,
                    };
                    let used = results.iter().enumerate().filter(|(_, found)| holds(found));
                    used.map(|(i, _)| i as u32).collect()
                }
                _ => task.prefix_of_read_paths.clone(),
            };
        }
    }
}

/// Returns the appends that may lead to `found`, as (length before, effect, length after).
fn appends_leading_to(tasks: &[LinearizationTask], found: &Datum) -> Vec<(u32, u32, u32)> {
    let items: BTreeMap<u32, &Datum> = tasks
        .iter()
        .filter_map(|task| match &task.kind {
            SearchTaskKind::Append { item, .. } => Some((task.effect_class, item)),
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
fn to_search_op(op_index: usize, op: &Op) -> Option<LinearizationTask> {
    let must_take_effect = op.end().is_some();
    let kind = match (&op.action, op.status) {
        (_, Status::Fail) | (Action::Read(None), _) => return None,
        (Action::Read(Some(found)), _) if must_take_effect => {
            SearchTaskKind::Read(HashedValue::of(found))
        }
        (Action::Read(_), _) => return None,
        (Action::Write(value), _) => SearchTaskKind::Write(HashedValue::of(value)),
        (Action::Append(item, at), _) => {
            let returned_position = at.filter(|_| must_take_effect);
            let hashed_item = HashedValue::of(item);
            SearchTaskKind::Append { item: item.clone(), hashed_item, returned_position }
        }
        (Action::Cas(old, new, done), _) => {
            let succeeded = done.filter(|_| must_take_effect);
            SearchTaskKind::Cas { old: HashedValue::of(old), new: HashedValue::of(new), succeeded }
        }
    };
    let bound = match kind {
        SearchTaskKind::Read(_) => true,
        SearchTaskKind::Write(_) => false,
        SearchTaskKind::Append { returned_position, .. } => returned_position.is_some(),
        SearchTaskKind::Cas { succeeded, .. } => succeeded.is_some(),
    };
    Some(LinearizationTask {
        kind,
        must_take_effect,
        invoked_at: op.call,
        returned_at: op.end().unwrap_or(i64::MAX),
        predecessor: None,
        has_successor: false,
        op_index,
        zobrist_key: 0,
        effect_class: 0,
        needed_value_class: None,
        usable_value_class: None,
        produced_value_class: None,
        cas_expected_class: None,
        has_result: bound,
        prefix_of_read_paths: Vec::new(),
        observing_read_paths: Vec::new(),
        path_index: 0,
    })
}
