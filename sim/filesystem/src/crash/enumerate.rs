//! Enumerates the crash states of a recording. After each operation and each output, the candidates
//! are: nothing lost; everything pending lost; one pending operation lost, with those that require
//! it; and, after a write, that write torn.

use std::collections::BTreeSet;

use host::Rng;

use super::state::{CrashState, StateKey};
use crate::loss::Loss;
use crate::operation::Change;
use crate::ordering::{CrashModel, PersistenceModel};
use crate::persistence::Persistence;
use crate::recording::{CrashPoint, Recording, Step};
use crate::tears::tears_of;

/// A power loss that the crash model allows.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub(crate) point: CrashPoint,
    /// Without the operations that are lost because they require these.
    pub(crate) loss: Loss,
}

/// Candidates are sampled from two classes, so that the larger does not crowd out the other.
#[derive(Clone, Copy)]
enum Class {
    /// A few for each step.
    Basic,
    /// One for each pending operation at each step.
    Omission,
}

/// The distinct crash states of a recording, in order of time.
pub struct CrashStates<'a> {
    recording: &'a Recording,
    persistence: Persistence,
    point: CrashPoint,
    /// By class: the indices of the candidates to try, and the index of the first one after `point`.
    chosen: [(BTreeSet<u64>, u64); 2],
    /// The chosen candidates at `point` that are left, in reverse.
    queue: Vec<Loss>,
    seen: BTreeSet<StateKey>,
    candidate_count: u64,
    visited_count: u64,
}

impl<'a> CrashStates<'a> {
    /// Prepares to try all candidates, or a sample of `limit` if there are more.
    pub fn new(recording: &'a Recording, model: CrashModel, limit: u64, rng: &mut Rng) -> Self {
        let mut persistence = recording.replay(model, 0);
        let mut basic = 0;
        let mut omissions = 0;
        for (step, point) in recording.steps.iter().zip(1..) {
            step.replay(&mut persistence);
            if has_candidates(recording, point) {
                basic += 2 + tears(step, model.into()).len() as u64;
                omissions += persistence.pending_count() as u64;
            }
        }
        let basic_limit = limit.div_ceil(2).max(limit.saturating_sub(omissions)).min(basic);
        let chosen = [(basic, basic_limit), (omissions, limit - basic_limit)];
        let mut chosen = chosen.map(|(count, limit)| (rng.sample_distinct(count, limit), 0));
        // The last candidate finds most mistakes in durability: everything is lost after the exit.
        let (sample, _) = &mut chosen[Class::Basic as usize];
        if basic > 0 && sample.insert(basic - 1) {
            sample.pop_first();
        }
        CrashStates {
            recording,
            persistence: recording.replay(model, 0),
            point: 0,
            chosen,
            queue: Vec::new(),
            seen: BTreeSet::new(),
            candidate_count: basic + omissions,
            visited_count: 0,
        }
    }

    /// The number of candidates, including those that are not in the sample.
    pub fn candidate_count(&self) -> u64 {
        self.candidate_count
    }

    /// The number of candidates that are tried. Many of them leave equal states.
    pub fn sample_size(&self) -> u64 {
        self.chosen.iter().map(|(indices, _)| indices.len() as u64).sum()
    }

    /// The number of candidates that have been tried so far.
    pub fn visited_count(&self) -> u64 {
        self.visited_count
    }

    /// Takes the next `count` candidates of a class, and returns the chosen ones among them.
    fn take_chosen(&mut self, class: Class, count: usize) -> Vec<usize> {
        let (indices, next) = &mut self.chosen[class as usize];
        let first = std::mem::replace(next, *next + count as u64);
        indices.range(first..*next).map(|index| (index - first) as usize).collect()
    }

    /// Replays one more step, and queues its candidates.
    fn advance(&mut self) -> Option<()> {
        let step = self.recording.steps.get(self.point)?;
        step.replay(&mut self.persistence);
        self.point += 1;
        if !has_candidates(self.recording, self.point) {
            return Some(());
        }
        let tears = tears(step, self.persistence.model);
        let basic = self.take_chosen(Class::Basic, 2 + tears.len());
        let omitted = self.take_chosen(Class::Omission, self.persistence.pending_count());
        // The simplest candidate comes first, so that it stands for the equal ones.
        let mut losses = Vec::new();
        losses.extend(basic.contains(&0).then(Loss::default));
        if !omitted.is_empty() {
            let pending = self.persistence.pending();
            for operation in omitted.into_iter().rev().map(|index| pending[index]) {
                let has_effect = !matches!(operation.change, Change::CloseTruncated);
                losses.push(Loss::of(has_effect.then_some(operation.id)));
            }
        }
        losses.extend(basic.iter().filter_map(|index| tears.get(index.checked_sub(2)?)).cloned());
        losses.extend(basic.contains(&1).then(|| self.persistence.total_loss()));
        losses.reverse();
        self.queue = losses;
        Some(())
    }
}

impl Iterator for CrashStates<'_> {
    type Item = (Candidate, CrashState);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some(loss) = self.queue.pop() else {
                self.advance()?;
                continue;
            };
            self.visited_count += 1;
            let tree = self.persistence.state_after(&self.persistence.complete(&loss));
            let state = self.recording.state_with(tree, self.point);
            if self.seen.insert(state.key()) {
                return Some((Candidate { point: self.point, loss }, state));
            }
        }
    }
}

/// Whether new states can arise at `point`. A sync only rules states out. Of consecutive outputs,
/// the last promises the most.
fn has_candidates(recording: &Recording, point: CrashPoint) -> bool {
    match &recording.steps[point - 1] {
        Step::Operation(..) => true,
        step => step.is_output() && !recording.steps.get(point).is_some_and(Step::is_output),
    }
}

/// The ways in which the write of `step`, if it is one, is torn.
fn tears(step: &Step, model: PersistenceModel) -> Vec<Loss> {
    let Step::Operation(operation, _) = step else { return Vec::new() };
    tears_of(operation, model)
}
