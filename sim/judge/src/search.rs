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

use crate::datum::{Shape, State, mix};
use crate::plan::{Kind, Plan};
use crate::tried::VisitedSet;

/// How the search orders and prunes candidates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// Tries candidates in order of their returns.
    EarliestReturn,
    /// First tries candidates that produce a pending read's result, or a prefix of it.
    ReadGuided,
    /// Prunes as if no operation excluded a value. Failing to find an order is therefore
    /// inconclusive.
    Incomplete,
}

/// The fixed cost of a node, on top of list visits. It bounds the size of the visited set.
const NODE_COST: u64 = 16;

/// The sentinel entry of the circular list.
const HEAD: u32 = 0;

struct Frame {
    /// The number of tasks linearized before this node's task.
    before: usize,
    /// The number of tasks linearized, including those that need no choice.
    after: usize,
    state: State,
    class: u32,
    /// The next candidate to try. The range ends at `end`.
    next: usize,
    end: usize,
    first_read: usize,
    /// The index of the node's first candidate.
    begin: usize,
}

enum NodeOutcome {
    Done,
    DeadEnd,
    Node,
}

pub(crate) struct Search<'a> {
    plan: &'a Plan,
    next: Vec<u32>,
    prev: Vec<u32>,
    /// Per entry: its task, and whether it is a call.
    entries: Vec<(u32, bool)>,
    call: Vec<u32>,
    ret: Vec<u32>,
    /// Per task: the call entries that join the list once it is done. Empty without program order.
    waiting: Vec<Vec<u32>>,
    done: Vec<bool>,
    trail: Vec<u32>,
    linearized_hash: u128,
    need: Vec<u32>,
    want: Vec<u32>,
    make: Vec<u32>,
    excluded_by: Vec<u32>,
    /// The number of remaining tasks that exclude a value.
    excluding_tasks: usize,
    strategy: Strategy,
    /// Per path (a read's result): the number of remaining writes that produce a prefix of it.
    prefix_writes: Vec<u32>,
    /// Per path: the number of remaining reads that returned it.
    readers: Vec<u32>,
    /// Per effect: the number of remaining tasks that have it.
    supply: Vec<u32>,
    /// Scratch space: which lengths of a value are reachable.
    lengths: Vec<bool>,
    /// The number of remaining required tasks whose response must be checked.
    unchecked_responses: usize,
    /// The number of remaining reads and compare-and-sets.
    observers: usize,
    /// All reads before this index are linearized.
    first_read: usize,
    candidates: Vec<u32>,
    /// Per effect: the last node that saw it, and its candidate index there.
    seen_effect: Vec<(u64, usize)>,
    node: u64,
    /// List visits not yet charged to the budget.
    cost: u64,
    visited: VisitedSet,
    /// All operations that returned before this position can be linearized.
    pub(crate) reached: i64,
}

impl<'a> Search<'a> {
    pub(crate) fn new(plan: &'a Plan, strategy: Strategy) -> Search<'a> {
        let n = plan.tasks.len();
        let mut events: Vec<(i64, bool, u32)> = Vec::with_capacity(2 * n);
        for (i, task) in plan.tasks.iter().enumerate() {
            events.push((task.call, false, i as u32));
            if task.required {
                events.push((task.ret, true, i as u32));
            }
        }
        events.sort_unstable();
        let count = events.len() as u32;
        let mut entries = vec![(u32::MAX, false)];
        let mut call = vec![HEAD; n];
        let mut ret = vec![HEAD; n];
        for (at, (_, returns, task)) in (1..).zip(&events) {
            entries.push((*task, !returns));
            let place = if *returns { &mut ret } else { &mut call };
            place[*task as usize] = at;
        }
        let mut search = Search {
            plan,
            next: (1..=count).chain([HEAD]).collect(),
            prev: [count].into_iter().chain(0..count).collect(),
            entries,
            call,
            ret,
            waiting: Vec::new(),
            done: vec![false; n],
            trail: Vec::with_capacity(n),
            linearized_hash: 0,
            need: vec![0; plan.classes],
            want: vec![0; plan.classes],
            make: vec![0; plan.classes],
            excluded_by: vec![0; plan.classes],
            excluding_tasks: 0,
            strategy,
            prefix_writes: vec![0; plan.paths.len()],
            readers: vec![0; plan.paths.len()],
            supply: vec![0; plan.effects],
            lengths: Vec::new(),
            unchecked_responses: 0,
            observers: 0,
            first_read: 0,
            candidates: Vec::new(),
            seen_effect: vec![(0, 0); plan.effects + 1],
            node: 0,
            cost: 0,
            visited: VisitedSet::default(),
            reached: i64::MIN,
        };
        (0..n).for_each(|task| search.count(task, 1));
        search.hide_waiting();
        search
    }

    /// Adds a task to the counters (`by` = 1) or removes it (`by` = -1).
    fn count(&mut self, task: usize, by: i32) {
        let task = &self.plan.tasks[task];
        let add = |n: &mut u32| *n = n.wrapping_add_signed(by);
        task.needs.iter().for_each(|c| add(&mut self.need[*c as usize]));
        task.wants.iter().for_each(|c| add(&mut self.want[*c as usize]));
        task.produces.iter().for_each(|c| add(&mut self.make[*c as usize]));
        if let Some(c) = task.avoids {
            add(&mut self.excluded_by[c as usize]);
            self.excluding_tasks = self.excluding_tasks.wrapping_add_signed(by as isize);
        }
        task.prefix_of.iter().for_each(|p| add(&mut self.prefix_writes[*p as usize]));
        if self.plan.has_appends && matches!(task.kind, Kind::Read(_)) {
            add(&mut self.readers[task.path as usize]);
        }
        add(&mut self.supply[task.effect as usize]);
        let one = by as isize;
        if task.has_result {
            self.unchecked_responses = self.unchecked_responses.wrapping_add_signed(one);
        }
        if matches!(task.kind, Kind::Read(_) | Kind::Cas { .. }) {
            self.observers = self.observers.wrapping_add_signed(one);
        }
    }

    fn unlink(&mut self, entry: u32) {
        let prev = self.prev[entry as usize];
        let next = self.next[entry as usize];
        self.next[prev as usize] = next;
        self.prev[next as usize] = prev;
    }

    fn relink(&mut self, entry: u32) {
        let prev = self.prev[entry as usize];
        let next = self.next[entry as usize];
        self.next[prev as usize] = entry;
        self.prev[next as usize] = entry;
    }

    /// Linearizes `task` next and removes it from the list.
    fn lift(&mut self, task: u32) {
        let i = task as usize;
        self.release_waiting(i);
        self.unlink(self.call[i]);
        if self.ret[i] != HEAD {
            self.unlink(self.ret[i]);
        }
        self.done[i] = true;
        self.linearized_hash ^= self.plan.tasks[i].bits;
        self.trail.push(task);
        self.count(i, -1);
    }

    /// Backtracks until only the first `len` tasks are linearized.
    fn undo(&mut self, len: usize) {
        while self.trail.len() > len {
            let task = self.trail.pop().expect("the trail is longer than `len`");
            let i = task as usize;
            if self.ret[i] != HEAD {
                self.relink(self.ret[i]);
            }
            self.relink(self.call[i]);
            self.recall_waiting(i);
            self.done[i] = false;
            self.linearized_hash ^= self.plan.tasks[i].bits;
            self.count(i, 1);
        }
    }

    /// Returns whether a linearization exists, or `None` if the budget runs out.
    pub(crate) fn run(&mut self, budget: &mut u64) -> Option<bool> {
        let mut frames = Vec::new();
        match self.enter(&mut frames, 0, (self.plan.init, self.plan.init_class), budget)? {
            NodeOutcome::Done => return Some(true),
            NodeOutcome::DeadEnd => return Some(false),
            NodeOutcome::Node => {}
        }
        loop {
            let Some(frame) = frames.last_mut() else { return Some(false) };
            self.first_read = frame.first_read;
            if frame.next == frame.end {
                self.undo(frame.before);
                self.candidates.truncate(frame.begin);
                frames.pop();
                continue;
            }
            let task = self.candidates[frame.next];
            frame.next += 1;
            let after = frame.after;
            let state = frame.state;
            let class = frame.class;
            self.undo(after);
            let next_state = self.applied(task, state, class);
            self.lift(task);
            if let NodeOutcome::Done = self.enter(&mut frames, after, next_state, budget)? {
                return Some(true);
            }
        }
    }

    /// Returns the state and value class after applying the candidate `task`.
    fn applied(&self, task: u32, state: State, class: u32) -> (State, u32) {
        let task = &self.plan.tasks[task as usize];
        let made = task.produces.unwrap_or(class);
        match &task.kind {
            Kind::Write(value) => (*value, made),
            Kind::Append { item, state: own, .. } => {
                (state.with(item, *own, self.plan.lists), class)
            }
            Kind::Cas { old, new, done } if *old == state && *done != Some(false) => (*new, made),
            Kind::Cas { .. } | Kind::Read(_) => (state, class),
        }
    }

    /// Enters a node: linearizes the tasks that need no choice and collects the candidates.
    fn enter(
        &mut self,
        frames: &mut Vec<Frame>,
        before: usize,
        (state, class): (State, u32),
        budget: &mut u64,
    ) -> Option<NodeOutcome> {
        let first_return = self.linearize_read_only(state);
        *budget = budget.checked_sub(NODE_COST + std::mem::take(&mut self.cost))?;
        self.reached = self.reached.max(first_return);
        if self.unchecked_responses == 0 {
            return Some(NodeOutcome::Done);
        }
        let wanted = self.wanted(state, class);
        // While a value is excluded, an unread write may still be needed to overwrite it later.
        if !wanted
            && (self.plan.has_appends
                || self.excluding_tasks == 0
                || self.strategy == Strategy::Incomplete)
        {
            self.prune_alternatives(frames);
        }
        if self.plan.has_appends && !self.reads_are_satisfiable(state) {
            return Some(NodeOutcome::DeadEnd);
        }
        if !self.visited.add(self.linearized_hash ^ self.key(state, wanted)) {
            return Some(NodeOutcome::DeadEnd);
        }
        let begin = self.candidates.len();
        self.collect_candidates(state, class);
        if self.candidates.len() == begin {
            return Some(NodeOutcome::DeadEnd);
        }
        let tasks = &self.plan.tasks;
        let mut candidates = std::mem::take(&mut self.candidates);
        if self.strategy == Strategy::ReadGuided {
            let pending = self.pending();
            self.cost += (pending.len() * (candidates.len() - begin)) as u64;
            candidates[begin..].sort_by_cached_key(|t| {
                let next_state = self.applied(*t, state, class).0;
                (self.rank(&pending, next_state), tasks[*t as usize].ret, *t)
            });
        } else {
            candidates[begin..].sort_by_key(|t| (tasks[*t as usize].ret, *t));
        }
        self.candidates = candidates;
        let after = self.trail.len();
        let end = self.candidates.len();
        let first = self.first_read;
        frames.push(Frame {
            before,
            after,
            state,
            class,
            next: begin,
            end,
            first_read: first,
            begin,
        });
        Some(NodeOutcome::Node)
    }

    /// Returns the state's key for the visited set. All unwanted states share one key. If no
    /// observers remain, only the length matters.
    fn key(&self, state: State, wanted: bool) -> u128 {
        match wanted {
            false => 0,
            true if self.plan.has_appends && self.observers == 0 => mix(0, state.len),
            true => mix(mix(state.hash, state.len), 7),
        }
    }

    /// Whether a remaining task could use this value or an extension of it. Returns true if unsure.
    fn wanted(&mut self, state: State, class: u32) -> bool {
        if !self.plan.has_appends {
            return !self.is_unobserved(class);
        }
        if !self.plan.mixed {
            return true;
        }
        self.cost += 1 + self.plan.paths.len() as u64 / 2;
        let paths = self.plan.paths.iter().zip(&self.readers);
        paths.into_iter().any(|(path, readers)| *readers > 0 && path.is_reachable_from(state))
    }

    /// Whether no remaining task wants or excludes this value class.
    fn is_unobserved(&self, class: u32) -> bool {
        self.want[class as usize] == 0 && self.excluded_by[class as usize] == 0
    }

    /// Whether no remaining task could use the value that `task` wrote.
    fn is_output_unused(&self, task: u32) -> bool {
        let task = &self.plan.tasks[task as usize];
        match self.plan.has_appends {
            false => task.produces.is_none_or(|made| self.want[made as usize] == 0),
            true => task.used.iter().all(|path| self.readers[*path as usize] == 0),
        }
    }

    /// Prunes alternatives when the current value is unwanted. If an ancestor node's value and
    /// everything written since are also unwanted, the tasks since that node can come first in any
    /// valid order. The other choices of that node and its descendants can then do no better.
    fn prune_alternatives(&mut self, frames: &mut [Frame]) {
        let mut top = self.trail.len();
        for i in (0..frames.len()).rev() {
            let Frame { after, state, class, .. } = frames[i];
            if !self.trail[after..top].iter().all(|task| self.is_output_unused(*task)) {
                return;
            }
            top = after;
            self.cost += 1;
            if !self.wanted(state, class) {
                let open = |frame: &Frame| frame.next < frame.end;
                let above = frames[..i].last().is_some_and(open);
                frames[i..].iter_mut().for_each(|frame| frame.next = frame.end);
                if !above {
                    return;
                }
            }
        }
    }

    /// Linearizes all eligible tasks that leave the state unchanged. Returns the position of the
    /// first remaining return.
    fn linearize_read_only(&mut self, state: State) -> i64 {
        loop {
            let mut entry = self.next[HEAD as usize];
            let before = self.trail.len();
            while entry != HEAD {
                let (task, calls) = self.entries[entry as usize];
                if !calls {
                    break;
                }
                let fits = match &self.plan.tasks[task as usize].kind {
                    Kind::Read(found) => *found == state,
                    Kind::Cas { old, new, done: Some(true) } => *old == state && *new == state,
                    Kind::Cas { old, done: Some(false), .. } => *old != state,
                    _ => false,
                };
                self.cost += 1;
                // A lifted entry keeps its `next` link.
                if fits && self.is_ready(task) {
                    self.lift(task);
                }
                entry = self.next[entry as usize];
            }
            if self.trail.len() == before {
                let (task, _) = self.entries[entry as usize];
                return self.plan.tasks.get(task as usize).map_or(i64::MAX, |t| t.ret);
            }
        }
    }

    /// Appends the tasks that can be linearized next to `candidates`.
    fn collect_candidates(&mut self, state: State, class: u32) {
        self.node += 1;
        let mut entry = self.next[HEAD as usize];
        let mut spare = false;
        while entry != HEAD {
            let (task, calls) = self.entries[entry as usize];
            if !calls {
                break;
            }
            self.cost += 1;
            entry = self.next[entry as usize];
            if !self.is_ready(task) || !self.is_candidate(task, state, class) {
                continue;
            }
            let t = &self.plan.tasks[task as usize];
            // A task with successors is not interchangeable with another of the same effect.
            if t.precedes {
                self.candidates.push(task);
                continue;
            }
            // Once no observers remain, indeterminate appends are interchangeable.
            let first = self.observers == 0 && !t.required;
            if first && matches!(t.kind, Kind::Append { .. }) && std::mem::replace(&mut spare, true)
            {
                continue;
            }
            // Writes of values that no task distinguishes count as one effect.
            let unobserved = !self.plan.has_appends
                && matches!(t.kind, Kind::Write(_))
                && t.produces.is_some_and(|made| self.is_unobserved(made));
            let effect = if unobserved { self.plan.effects } else { t.effect as usize };
            let seen = &mut self.seen_effect[effect];
            if seen.0 != self.node {
                *seen = (self.node, self.candidates.len());
                self.candidates.push(task);
            } else if t.ret < self.plan.tasks[self.candidates[seen.1] as usize].ret {
                self.candidates[seen.1] = task;
            }
        }
    }

    fn is_candidate(&self, task: u32, state: State, class: u32) -> bool {
        let t = &self.plan.tasks[task as usize];
        let changes_value = match &t.kind {
            Kind::Read(_) => return false,
            Kind::Write(value) => *value != state,
            Kind::Append { at, .. } => {
                let position_matches = match self.plan.positions.get(&state.len) {
                    Some(_) if *at == Some(state.len) => true,
                    Some(_) => at.is_none() && !self.is_position_reserved(state.len),
                    None => at.is_none(),
                };
                return position_matches && (state.shape != Shape::Scalar || at.is_none());
            }
            Kind::Cas { old, done: Some(true), .. } if *old != state => return false,
            Kind::Cas { done: Some(false), .. } => return false,
            Kind::Cas { old, new, .. } => *old == state && *new != state,
        };
        if !changes_value {
            return t.required;
        }
        if self.plan.has_appends {
            return true;
        }
        let useless = !t.required
            && self.excluded_by[class as usize] == 0
            && t.produces.is_some_and(|made| self.want[made as usize] == 0);
        let class = class as usize;
        let own = |of: Option<u32>| u32::from(of == Some(class as u32));
        let needed = self.need[class] - own(t.needs);
        let made = self.make[class] - own(t.produces);
        !useless && (needed == 0 || made > 0)
    }

    /// Whether a remaining append returned this position.
    fn is_position_reserved(&self, position: u64) -> bool {
        let position_matches =
            |kind: &Kind| matches!(kind, Kind::Append { at: Some(at), .. } if *at == position);
        let tasks = self.plan.tasks.iter().zip(&self.done);
        tasks.into_iter().any(|(t, done)| !done && position_matches(&t.kind))
    }

    /// Returns a full linearization. Valid once no remaining response needs checking.
    pub(crate) fn order(&self) -> Vec<usize> {
        let tasks = &self.plan.tasks;
        let left = tasks.iter().zip(&self.done).filter(|(t, done)| t.required && !*done);
        let mut left: Vec<(i64, usize)> = left.map(|(t, _)| (t.call, t.source)).collect();
        left.sort_unstable();
        let done = self.trail.iter().map(|t| tasks[*t as usize].source);
        done.chain(left.into_iter().map(|(_, source)| source)).collect()
    }
}
