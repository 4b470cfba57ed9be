//! The linearizability search: Wing and Gong's algorithm with Lowe's linked list of calls and
//! returns, and Lowe's cache of visited configurations (the set of linearized operations and the
//! resulting state).
//!
//! At each node, the candidates are the operations invoked before the first remaining return. The
//! search prunes them as follows:
//! - A read that matches the state is linearized immediately, because it changes nothing.
//! - Among operations with the same effect, only the one that returns first is tried.
//! - A value is not overwritten while a remaining operation must observe it and none can write it
//!   again.
//! - If no remaining operation can use the overwritten value, or the new one once its readers are
//!   done, no alternative can do better and none is tried. If all written values are distinct, this
//!   avoids backtracking entirely.
//! - A value that is appended to must remain a prefix of what the next reads returned.
//!
//! An indeterminate operation has no return. It may take effect at any later time, or never.
//!
//! A compare-and-set that must not find a value *excludes* it. An unread write may then be needed
//! to overwrite that value, so such writes do not allow pruning until the last excluding operation
//! is linearized.
//!
//! The budget counts visits to list entries, so it is the same on every host. Sources: Wing and
//! Gong, Testing and Verifying Concurrent Objects (1993); Lowe, Testing for Linearizability (2017);
//! Gibbons and Korach, Testing Shared Memories (1997).

mod growth;
mod waiting;

use crate::datum::{HashedValue, ValueType, mix_hash};
use crate::plan::{SearchPlan, SearchTaskKind};
use crate::tried::VisitedSet;

/// How the search orders and prunes candidates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchStrategy {
    /// Tries candidates in order of their returns.
    EarliestReturn,
    /// First tries candidates that produce a pending read's result, or a prefix of it.
    ReadGuided,
    /// Prunes as if no operation excluded a value. Failing to find an order is therefore
    /// inconclusive.
    AggressivePruning,
}

/// The fixed cost of a node, on top of list visits. It bounds the size of the visited set.
const SEARCH_NODE_COST: u64 = 16;

/// The sentinel entry of the circular list.
const SENTINEL_ENTRY: u32 = 0;

struct SearchFrame {
    /// The number of tasks linearized before this node's task.
    trail_len_before: usize,
    /// The number of tasks linearized, including those that need no choice.
    trail_len_after: usize,
    state: HashedValue,
    value_class: u32,
    /// The next candidate to try. The range ends at `candidates_end`.
    next_candidate: usize,
    candidates_end: usize,
    first_remaining_read: usize,
    /// The index of the node's first candidate.
    candidates_start: usize,
}

enum SearchNodeOutcome {
    Solved,
    DeadEnd,
    Expanded,
}

pub(crate) struct LinearizationSearch<'a> {
    plan: &'a SearchPlan,
    next_entry: Vec<u32>,
    prev_entry: Vec<u32>,
    /// Per entry: its task, and whether it is a call.
    call_return_entries: Vec<(u32, bool)>,
    call_entry_by_task: Vec<u32>,
    return_entry_by_task: Vec<u32>,
    /// Per task: the call entries that join the list once it is done. Empty without program order.
    waiting_successors: Vec<Vec<u32>>,
    is_linearized: Vec<bool>,
    linearized_trail: Vec<u32>,
    linearized_hash: u128,
    needing_tasks_per_value: Vec<u32>,
    usable_by_counts: Vec<u32>,
    producing_tasks_per_value: Vec<u32>,
    excluding_tasks_per_value: Vec<u32>,
    /// The number of remaining tasks that exclude a value.
    tasks_excluding_a_value: usize,
    strategy: SearchStrategy,
    /// Per path (a read's result): the number of remaining writes that produce a prefix of it.
    prefix_writes_per_result: Vec<u32>,
    /// Per path: the number of remaining reads that returned it.
    reads_per_result: Vec<u32>,
    /// Per effect: the number of remaining tasks that have it.
    tasks_per_effect: Vec<u32>,
    /// Scratch space: which lengths of a value are reachable.
    reachable_lengths: Vec<bool>,
    /// The number of remaining required tasks whose response must be checked.
    responses_left_to_check: usize,
    /// The number of remaining reads and compare-and-sets.
    remaining_reads_and_cas: usize,
    /// All reads before this index are linearized.
    first_remaining_read: usize,
    candidates: Vec<u32>,
    /// Per effect: the last node that saw it, and its candidate index there.
    last_candidate_by_effect: Vec<(u64, usize)>,
    node_count: u64,
    /// List visits not yet charged to the budget.
    uncharged_cost: u64,
    visited: VisitedSet,
    /// All operations that returned before this position can be linearized.
    pub(crate) furthest_position: i64,
}

impl<'a> LinearizationSearch<'a> {
    pub(crate) fn new(plan: &'a SearchPlan, strategy: SearchStrategy) -> LinearizationSearch<'a> {
        let n = plan.tasks.len();
        let mut events: Vec<(i64, bool, u32)> = Vec::with_capacity(2 * n);
        for (i, task) in plan.tasks.iter().enumerate() {
            events.push((task.invoked_at, false, i as u32));
            if task.must_take_effect {
                events.push((task.returned_at, true, i as u32));
            }
        }
        events.sort_unstable();
        let count = events.len() as u32;
        let mut call_return_entries = vec![(u32::MAX, false)];
        let mut call_entry_by_task = vec![SENTINEL_ENTRY; n];
        let mut return_entry_by_task = vec![SENTINEL_ENTRY; n];
        for (at, (_, returns, task)) in (1..).zip(&events) {
            call_return_entries.push((*task, !returns));
            let entry_by_task =
                if *returns { &mut return_entry_by_task } else { &mut call_entry_by_task };
            entry_by_task[*task as usize] = at;
        }
        let mut search = LinearizationSearch {
            plan,
            next_entry: (1..=count).chain([SENTINEL_ENTRY]).collect(),
            prev_entry: [count].into_iter().chain(0..count).collect(),
            call_return_entries,
            call_entry_by_task,
            return_entry_by_task,
            waiting_successors: Vec::new(),
            is_linearized: vec![false; n],
            linearized_trail: Vec::with_capacity(n),
            linearized_hash: 0,
            needing_tasks_per_value: vec![0; plan.value_class_count],
            usable_by_counts: vec![0; plan.value_class_count],
            producing_tasks_per_value: vec![0; plan.value_class_count],
            excluding_tasks_per_value: vec![0; plan.value_class_count],
            tasks_excluding_a_value: 0,
            strategy,
            prefix_writes_per_result: vec![0; plan.read_result_paths.len()],
            reads_per_result: vec![0; plan.read_result_paths.len()],
            tasks_per_effect: vec![0; plan.distinct_effect_count],
            reachable_lengths: Vec::new(),
            responses_left_to_check: 0,
            remaining_reads_and_cas: 0,
            first_remaining_read: 0,
            candidates: Vec::new(),
            last_candidate_by_effect: vec![(0, 0); plan.distinct_effect_count + 1],
            node_count: 0,
            uncharged_cost: 0,
            visited: VisitedSet::default(),
            furthest_position: i64::MIN,
        };
        (0..n).for_each(|task| search.adjust_remaining_counts(task, 1));
        search.unlink_waiting_successors();
        search
    }

    /// Adds a task to the counters (`by` = 1) or removes it (`by` = -1).
    fn adjust_remaining_counts(&mut self, task: usize, by: i32) {
        let task = &self.plan.tasks[task];
        let add = |n: &mut u32| *n = n.wrapping_add_signed(by);
        task.needed_value_class
            .iter()
            .for_each(|c| add(&mut self.needing_tasks_per_value[*c as usize]));
        task.usable_value_class.iter().for_each(|c| add(&mut self.usable_by_counts[*c as usize]));
        task.produced_value_class
            .iter()
            .for_each(|c| add(&mut self.producing_tasks_per_value[*c as usize]));
        if let Some(c) = task.cas_expected_class {
            add(&mut self.excluding_tasks_per_value[c as usize]);
            self.tasks_excluding_a_value =
                self.tasks_excluding_a_value.wrapping_add_signed(by as isize);
        }
        task.prefix_of_read_paths
            .iter()
            .for_each(|p| add(&mut self.prefix_writes_per_result[*p as usize]));
        if self.plan.has_appends && matches!(task.kind, SearchTaskKind::Read(_)) {
            add(&mut self.reads_per_result[task.path_index as usize]);
        }
        add(&mut self.tasks_per_effect[task.effect_class as usize]);
        let one = by as isize;
        if task.has_result {
            self.responses_left_to_check = self.responses_left_to_check.wrapping_add_signed(one);
        }
        if matches!(task.kind, SearchTaskKind::Read(_) | SearchTaskKind::Cas { .. }) {
            self.remaining_reads_and_cas = self.remaining_reads_and_cas.wrapping_add_signed(one);
        }
    }

    fn unlink_entry(&mut self, entry: u32) {
        let prev = self.prev_entry[entry as usize];
        let next = self.next_entry[entry as usize];
        self.next_entry[prev as usize] = next;
        self.prev_entry[next as usize] = prev;
    }

    fn relink_entry(&mut self, entry: u32) {
        let prev = self.prev_entry[entry as usize];
        let next = self.next_entry[entry as usize];
        self.next_entry[prev as usize] = entry;
        self.prev_entry[next as usize] = entry;
    }

    /// Linearizes `task` next and removes it from the list.
    fn linearize_next(&mut self, task: u32) {
        let i = task as usize;
        self.release_successors(i);
        self.unlink_entry(self.call_entry_by_task[i]);
        if self.return_entry_by_task[i] != SENTINEL_ENTRY {
            self.unlink_entry(self.return_entry_by_task[i]);
        }
        self.is_linearized[i] = true;
        self.linearized_hash ^= self.plan.tasks[i].zobrist_key;
        self.linearized_trail.push(task);
        self.adjust_remaining_counts(i, -1);
    }

    /// Backtracks until only the first `len` tasks are linearized.
    fn backtrack_to(&mut self, len: usize) {
        while self.linearized_trail.len() > len {
            let task = self.linearized_trail.pop().expect("the trail is longer than `len`");
            let i = task as usize;
            if self.return_entry_by_task[i] != SENTINEL_ENTRY {
                self.relink_entry(self.return_entry_by_task[i]);
            }
            self.relink_entry(self.call_entry_by_task[i]);
            self.unrelease_successors(i);
            self.is_linearized[i] = false;
            self.linearized_hash ^= self.plan.tasks[i].zobrist_key;
            self.adjust_remaining_counts(i, 1);
        }
    }

    /// Returns whether a linearization exists, or `None` if the budget runs out.
    pub(crate) fn run(&mut self, budget: &mut u64) -> Option<bool> {
        let mut frames = Vec::new();
        match self.enter_node(
            &mut frames,
            0,
            (self.plan.init_state, self.plan.init_value_class),
            budget,
        )? {
            SearchNodeOutcome::Solved => return Some(true),
            SearchNodeOutcome::DeadEnd => return Some(false),
            SearchNodeOutcome::Expanded => {}
        }
        loop {
            let Some(frame) = frames.last_mut() else { return Some(false) };
            self.first_remaining_read = frame.first_remaining_read;
            if frame.next_candidate == frame.candidates_end {
                self.backtrack_to(frame.trail_len_before);
                self.candidates.truncate(frame.candidates_start);
                frames.pop();
                continue;
            }
            let task = self.candidates[frame.next_candidate];
            frame.next_candidate += 1;
            let after = frame.trail_len_after;
            let state = frame.state;
            let class = frame.value_class;
            self.backtrack_to(after);
            let next_state = self.state_after_task(task, state, class);
            self.linearize_next(task);
            if let SearchNodeOutcome::Solved =
                self.enter_node(&mut frames, after, next_state, budget)?
            {
                return Some(true);
            }
        }
    }

    /// Returns the state and value class after applying the candidate `task`.
    fn state_after_task(&self, task: u32, state: HashedValue, class: u32) -> (HashedValue, u32) {
        let task = &self.plan.tasks[task as usize];
        let made = task.produced_value_class.unwrap_or(class);
        match &task.kind {
            SearchTaskKind::Write(value) => (*value, made),
            SearchTaskKind::Append { item, hashed_item: own, .. } => {
                (state.appended(item, *own, self.plan.append_creates_list), class)
            }
            SearchTaskKind::Cas { old, new, succeeded: done }
                if *old == state && *done != Some(false) =>
            {
                (*new, made)
            }
            SearchTaskKind::Cas { .. } | SearchTaskKind::Read(_) => (state, class),
        }
    }

    /// Enters a node: linearizes the tasks that need no choice and collects the candidates.
    fn enter_node(
        &mut self,
        frames: &mut Vec<SearchFrame>,
        trail_len_before: usize,
        (state, value_class): (HashedValue, u32),
        budget: &mut u64,
    ) -> Option<SearchNodeOutcome> {
        let first_return = self.linearize_read_only(state);
        *budget =
            budget.checked_sub(SEARCH_NODE_COST + std::mem::take(&mut self.uncharged_cost))?;
        self.furthest_position = self.furthest_position.max(first_return);
        if self.responses_left_to_check == 0 {
            return Some(SearchNodeOutcome::Solved);
        }
        let wanted = self.is_value_wanted(state, value_class);
        // While a value is excluded, an unread write may still be needed to overwrite it later.
        if !wanted
            && (self.plan.has_appends
                || self.tasks_excluding_a_value == 0
                || self.strategy == SearchStrategy::AggressivePruning)
        {
            self.prune_alternatives(frames);
        }
        if self.plan.has_appends && !self.reads_are_satisfiable(state) {
            return Some(SearchNodeOutcome::DeadEnd);
        }
        if !self.visited.insert(self.linearized_hash ^ self.visited_key(state, wanted)) {
            return Some(SearchNodeOutcome::DeadEnd);
        }
        let candidates_start = self.candidates.len();
        self.collect_candidates(state, value_class);
        if self.candidates.len() == candidates_start {
            return Some(SearchNodeOutcome::DeadEnd);
        }
        let tasks = &self.plan.tasks;
        let mut candidates = std::mem::take(&mut self.candidates);
        if self.strategy == SearchStrategy::ReadGuided {
            let pending = self.pending_read_append_paths();
            self.uncharged_cost += (pending.len() * (candidates.len() - candidates_start)) as u64;
            candidates[candidates_start..].sort_by_cached_key(|t| {
                let next_state = self.state_after_task(*t, state, value_class).0;
                (
                    self.rank_by_pending_reads(&pending, next_state),
                    tasks[*t as usize].returned_at,
                    *t,
                )
            });
        } else {
            candidates[candidates_start..].sort_by_key(|t| (tasks[*t as usize].returned_at, *t));
        }
        self.candidates = candidates;
        let trail_len_after = self.linearized_trail.len();
        let candidates_end = self.candidates.len();
        let first = self.first_remaining_read;
        frames.push(SearchFrame {
            trail_len_before,
            trail_len_after,
            state,
            value_class,
            next_candidate: candidates_start,
            candidates_end,
            first_remaining_read: first,
            candidates_start,
        });
        Some(SearchNodeOutcome::Expanded)
    }

    /// Returns the state's key for the visited set. All unwanted states share one key. If no
    /// observers remain, only the length matters.
    fn visited_key(&self, state: HashedValue, wanted: bool) -> u128 {
        match wanted {
            false => 0,
            true if self.plan.has_appends && self.remaining_reads_and_cas == 0 => {
                mix_hash(0, state.len)
            }
            true => mix_hash(mix_hash(state.hash, state.len), 7),
        }
    }

    /// Whether a remaining task could use this value or an extension of it. Returns true if unsure.
    fn is_value_wanted(&mut self, state: HashedValue, class: u32) -> bool {
        if !self.plan.has_appends {
            return !self.is_value_class_unused(class);
        }
        if !self.plan.observing_paths_computed {
            return true;
        }
        self.uncharged_cost += 1 + self.plan.read_result_paths.len() as u64 / 2;
        let paths = self.plan.read_result_paths.iter().zip(&self.reads_per_result);
        paths.into_iter().any(|(path, readers)| *readers > 0 && path.is_reachable_from(state))
    }

    /// Whether no remaining task wants or excludes this value class.
    fn is_value_class_unused(&self, class: u32) -> bool {
        self.usable_by_counts[class as usize] == 0
            && self.excluding_tasks_per_value[class as usize] == 0
    }

    /// Whether no remaining task could use the value that `task` wrote.
    fn is_output_unused(&self, task: u32) -> bool {
        let task = &self.plan.tasks[task as usize];
        match self.plan.has_appends {
            false => task
                .produced_value_class
                .is_none_or(|made| self.usable_by_counts[made as usize] == 0),
            true => task
                .observing_read_paths
                .iter()
                .all(|path| self.reads_per_result[*path as usize] == 0),
        }
    }

    /// Prunes alternatives when the current value is unwanted. If an ancestor node's value and
    /// everything written since are also unwanted, the tasks since that node can come first in any
    /// valid order. The other choices of that node and its descendants can then do no better.
    fn prune_alternatives(&mut self, frames: &mut [SearchFrame]) {
        let mut top = self.linearized_trail.len();
        for i in (0..frames.len()).rev() {
            let SearchFrame { trail_len_after, state, value_class, .. } = frames[i];
            if !self.linearized_trail[trail_len_after..top]
                .iter()
                .all(|task| self.is_output_unused(*task))
            {
                return;
            }
            top = trail_len_after;
            self.uncharged_cost += 1;
            if !self.is_value_wanted(state, value_class) {
                let open = |frame: &SearchFrame| frame.next_candidate < frame.candidates_end;
                let above = frames[..i].last().is_some_and(open);
                frames[i..]
                    .iter_mut()
                    .for_each(|frame| frame.next_candidate = frame.candidates_end);
                if !above {
                    return;
                }
            }
        }
    }

    /// Linearizes all eligible tasks that leave the state unchanged. Returns the position of the
    /// first remaining return.
    fn linearize_read_only(&mut self, state: HashedValue) -> i64 {
        loop {
            let mut entry = self.next_entry[SENTINEL_ENTRY as usize];
            let before = self.linearized_trail.len();
            while entry != SENTINEL_ENTRY {
                let (task, calls) = self.call_return_entries[entry as usize];
                if !calls {
                    break;
                }
                let fits = match &self.plan.tasks[task as usize].kind {
                    SearchTaskKind::Read(found) => *found == state,
                    SearchTaskKind::Cas { old, new, succeeded: Some(true) } => {
                        *old == state && *new == state
                    }
                    SearchTaskKind::Cas { old, succeeded: Some(false), .. } => *old != state,
                    _ => false,
                };
                self.uncharged_cost += 1;
                // A lifted entry keeps its `next_entry` link.
                if fits && self.is_predecessor_done(task) {
                    self.linearize_next(task);
                }
                entry = self.next_entry[entry as usize];
            }
            if self.linearized_trail.len() == before {
                let (task, _) = self.call_return_entries[entry as usize];
                return self.plan.tasks.get(task as usize).map_or(i64::MAX, |t| t.returned_at);
            }
        }
    }

    /// Appends the tasks that can be linearized next to `candidates`.
    fn collect_candidates(&mut self, state: HashedValue, class: u32) {
        self.node_count += 1;
        let mut entry = self.next_entry[SENTINEL_ENTRY as usize];
        let mut spare = false;
        while entry != SENTINEL_ENTRY {
            let (task, calls) = self.call_return_entries[entry as usize];
            if !calls {
                break;
            }
            self.uncharged_cost += 1;
            entry = self.next_entry[entry as usize];
            if !self.is_predecessor_done(task) || !self.is_candidate(task, state, class) {
                continue;
            }
            let t = &self.plan.tasks[task as usize];
            // A task with successors is not interchangeable with another of the same effect.
            if t.has_successor {
                self.candidates.push(task);
                continue;
            }
            // Once no observers remain, indeterminate appends are interchangeable.
            let first = self.remaining_reads_and_cas == 0 && !t.must_take_effect;
            if first
                && matches!(t.kind, SearchTaskKind::Append { .. })
                && std::mem::replace(&mut spare, true)
            {
                continue;
            }
            // Writes of values that no task distinguishes count as one effect.
            let unobserved = !self.plan.has_appends
                && matches!(t.kind, SearchTaskKind::Write(_))
                && t.produced_value_class.is_some_and(|made| self.is_value_class_unused(made));
            let effect =
                if unobserved { self.plan.distinct_effect_count } else { t.effect_class as usize };
            let seen = &mut self.last_candidate_by_effect[effect];
            if seen.0 != self.node_count {
                *seen = (self.node_count, self.candidates.len());
                self.candidates.push(task);
            } else if t.returned_at < self.plan.tasks[self.candidates[seen.1] as usize].returned_at
            {
                self.candidates[seen.1] = task;
            }
        }
    }

    fn is_candidate(&self, task: u32, state: HashedValue, class: u32) -> bool {
        let t = &self.plan.tasks[task as usize];
        let changes_value = match &t.kind {
            SearchTaskKind::Read(_) => return false,
            SearchTaskKind::Write(value) => *value != state,
            SearchTaskKind::Append { returned_position, .. } => {
                let position_matches = match self.plan.appends_per_position.get(&state.len) {
                    Some(_) if *returned_position == Some(state.len) => true,
                    Some(_) => {
                        returned_position.is_none() && !self.is_append_position_reserved(state.len)
                    }
                    None => returned_position.is_none(),
                };
                return position_matches
                    && (state.value_type != ValueType::Scalar || returned_position.is_none());
            }
            SearchTaskKind::Cas { old, succeeded: Some(true), .. } if *old != state => {
                return false;
            }
            SearchTaskKind::Cas { succeeded: Some(false), .. } => return false,
            SearchTaskKind::Cas { old, new, .. } => *old == state && *new != state,
        };
        if !changes_value {
            return t.must_take_effect;
        }
        if self.plan.has_appends {
            return true;
        }
        let useless = !t.must_take_effect
            && self.excluding_tasks_per_value[class as usize] == 0
            && t.produced_value_class.is_some_and(|made| self.usable_by_counts[made as usize] == 0);
        let class = class as usize;
        let own = |of: Option<u32>| u32::from(of == Some(class as u32));
        let needed = self.needing_tasks_per_value[class] - own(t.needed_value_class);
        let made = self.producing_tasks_per_value[class] - own(t.produced_value_class);
        !useless && (needed == 0 || made > 0)
    }

    /// Whether a remaining append returned this position.
    fn is_append_position_reserved(&self, position: u64) -> bool {
        let position_matches = |kind: &SearchTaskKind| matches!(kind, SearchTaskKind::Append { returned_position: Some(at), .. } if *at == position);
        let tasks = self.plan.tasks.iter().zip(&self.is_linearized);
        tasks.into_iter().any(|(t, done)| !done && position_matches(&t.kind))
    }

    /// Returns a full linearization. Valid once no remaining response needs checking.
    pub(crate) fn full_linearization(&self) -> Vec<usize> {
        let tasks = &self.plan.tasks;
        let left =
            tasks.iter().zip(&self.is_linearized).filter(|(t, done)| t.must_take_effect && !*done);
        let mut left: Vec<(i64, usize)> = left.map(|(t, _)| (t.invoked_at, t.op_index)).collect();
        left.sort_unstable();
        let done = self.linearized_trail.iter().map(|t| tasks[*t as usize].op_index);
        done.chain(left.into_iter().map(|(_, source)| source)).collect()
    }
}
