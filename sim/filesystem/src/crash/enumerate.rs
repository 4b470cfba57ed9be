//! Enumerates the crash states of a recording. After each operation and each output, the candidates
//! are: nothing lost; one pending operation lost, with those that require it; after a write, that
//! write torn; and everything pending lost.
//!
//! If there are too many, those four classes get equal shares of the sample. Within a class the steps
//! share by their [keys](step_keys), and so do the operations that can be lost at a step.

use std::collections::BTreeMap;

use host::Rng;

use super::shares::share_evenly;
use super::state::CrashState;
use crate::inode::Timestamp;
use crate::loss::Loss;
use crate::operation::{OperationId, WriteKind};
use crate::ordering::CrashModel;
use crate::persistence::{Persistence, SyncScope};
use crate::recording::{CrashPoint, Recording, Step};
use crate::tears::tears_of;
use crate::tree::Tree;

/// How much of an output tells it from other outputs.
const OUTPUT_KEY_BYTES: usize = 32;

/// A power loss that the crash model allows.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub(crate) point: CrashPoint,
    /// Without the operations that are lost because they require these.
    pub(crate) loss: Loss,
}

/// A number of candidates for each class, in the order in which they are tried. The simplest comes
/// first, so that it stands for the equal ones.
type ByClass = [u64; 4];

/// The crash states of a recording, in order of time. Many of them are equal.
pub struct CrashStates<'a> {
    recording: &'a Recording,
    persistence: Persistence,
    point: CrashPoint,
    /// The output up to `point`, without files.
    output: CrashState,
    /// By step: how many of its candidates are tried.
    shares: Vec<ByClass>,
    /// By step: see [`step_keys`].
    keys: Vec<Vec<u8>>,
    /// By step: see [`find_commits`].
    meets_commit: Vec<bool>,
    step_of: BTreeMap<OperationId, usize>,
    rng: Rng,
    /// The chosen candidates at `point` that are left, in reverse.
    queue: Vec<Loss>,
    candidate_count: u64,
    visited_count: u64,
}

impl<'a> CrashStates<'a> {
    /// Prepares to try all candidates, or a sample of `limit` if there are more.
    pub fn new(recording: &'a Recording, model: CrashModel, limit: u64, mut rng: Rng) -> Self {
        let meets_commit = find_commits(recording);
        let mut persistence = recording.replay(model, 0);
        let mut shares: Vec<ByClass> = Vec::new();
        for (index, step) in recording.steps.iter().enumerate() {
            step.replay(&mut persistence);
            shares.push(if has_candidates(recording, index) {
                let tears = tears(step, &persistence, meets_commit[index]);
                [1, persistence.pending_count() as u64, tears.len() as u64, 1]
            } else {
                ByClass::default()
            });
        }
        let candidate_count = shares.iter().flatten().sum();

        let keys = step_keys(recording);
        let classes =
            [0, 1, 2, 3].map(|class| (&[0; 0][..], shares.iter().map(|it| it[class]).sum()));
        for (class, limit) in share_evenly(&classes, limit, &mut rng).into_iter().enumerate() {
            let steps: Vec<_> =
                keys.iter().zip(&shares).map(|(key, all)| (&key[..], all[class])).collect();
            for (step, share) in shares.iter_mut().zip(share_evenly(&steps, limit, &mut rng)) {
                step[class] = share;
            }
        }
        CrashStates {
            recording,
            persistence: recording.replay(model, 0),
            point: 0,
            output: recording.state_with(Tree::new(Timestamp::default()), 0),
            shares,
            keys,
            meets_commit,
            step_of: recording.operations().map(|(point, it, _)| (it.id, point - 1)).collect(),
            rng,
            queue: Vec::new(),
            candidate_count,
            visited_count: 0,
        }
    }

    /// The number of candidates, including those that are not in the sample.
    pub fn candidate_count(&self) -> u64 {
        self.candidate_count
    }

    /// The number of candidates that are tried.
    pub fn sample_size(&self) -> u64 {
        self.shares.iter().flatten().sum()
    }

    /// The number of candidates that have been tried so far.
    pub fn visited_count(&self) -> u64 {
        self.visited_count
    }

    /// Replays one more step, and queues its candidates.
    fn advance(&mut self) -> Option<()> {
        let index = self.point;
        let step = self.recording.steps.get(index)?;
        step.replay(&mut self.persistence);
        self.output.add_output(step);
        self.point += 1;
        let [no_loss, omissions, torn, total_loss] = self.shares[index];
        self.queue.extend((total_loss > 0).then(|| self.persistence.total_loss()));
        if torn > 0 {
            let tears = tears(step, &self.persistence, self.meets_commit[index]);
            let chosen = self.rng.sample_distinct(tears.len() as u64, torn);
            self.queue.extend(chosen.into_iter().rev().map(|index| tears[index as usize].clone()));
        }
        if omissions > 0 {
            let pending = self.persistence.pending();
            let keys: Vec<_> =
                pending.iter().map(|it| (&self.keys[self.step_of[&it.id]][..], 1)).collect();
            let shares = share_evenly(&keys, omissions, &mut self.rng);
            let chosen = pending.iter().zip(shares).filter(|(_, share)| *share > 0);
            self.queue.extend(chosen.map(|(operation, _)| Loss::of([operation.id])));
        }
        self.queue.extend((no_loss > 0).then(Loss::default));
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
            let state = CrashState { tree, ..self.output.clone() };
            return Some((Candidate { point: self.point, loss }, state));
        }
    }
}

/// Whether new states can arise after the step at `index`. A sync only rules states out. Of
/// consecutive outputs, the last promises the most.
fn has_candidates(recording: &Recording, index: usize) -> bool {
    match &recording.steps[index] {
        Step::Operation(..) => true,
        step => step.is_output() && !recording.steps.get(index + 1).is_some_and(Step::is_output),
    }
}

/// The ways in which the write of `step`, if it is one, is torn.
fn tears(step: &Step, persistence: &Persistence, meets_commit: bool) -> Vec<Loss> {
    let Step::Operation(operation, _) = step else { return Vec::new() };
    tears_of(operation, persistence, meets_commit)
}

/// For each step, whether the journal is committed before the step's file is synced: by the sync of
/// something else, or periodically after the program has ended.
fn find_commits(recording: &Recording) -> Vec<bool> {
    let mut meets_commit = vec![false; recording.steps.len()];
    let mut next_sync = &SyncScope::Metadata;
    for (step, meets_commit) in recording.steps.iter().zip(&mut meets_commit).rev() {
        match step {
            Step::Synced(request) => next_sync = &request.scope,
            Step::Operation(operation, _) => {
                *meets_commit = *next_sync != SyncScope::Everything
                    && next_sync.inode() != Some(operation.inode);
            }
            _ => {}
        }
    }
    meets_commit
}

/// Describes each step by what can set it apart from a frequent one, with the coarsest first: its
/// kind, whether its file is older than the command, the kinds of its neighbours, its paths or its
/// text, and the length and the offset of a write.
fn step_keys(recording: &Recording) -> Vec<Vec<u8>> {
    let mut numbers = BTreeMap::new();
    let number_of = |step| {
        let next = numbers.len() as u8 + 1;
        *numbers.entry(kind_of(step)).or_insert(next)
    };
    let kinds: Vec<u8> = recording.steps.iter().map(number_of).collect();
    let key_of = |(index, step): (usize, &Step)| {
        let is_old =
            matches!(step, Step::Operation(it, _) if recording.base.get(it.inode).is_some());
        let before = index.checked_sub(1).map_or(0, |index| kinds[index]);
        let after = kinds.get(index + 1).copied().unwrap_or(0);
        let mut key = vec![kinds[index], u8::from(is_old), before, after];
        match step {
            Step::Operation(operation, label) => {
                for path in &label.paths {
                    key.extend(path.as_os_str().as_encoded_bytes());
                    key.push(0);
                }
                if let Some(write) = operation.as_write() {
                    key.extend([write.len(), write.span().start].map(u64::to_be_bytes).concat());
                }
            }
            Step::Printed { bytes, .. } => key.extend(bytes.iter().take(OUTPUT_KEY_BYTES)),
            _ => {}
        }
        key
    };
    recording.steps.iter().enumerate().map(key_of).collect()
}

fn kind_of(step: &Step) -> &'static str {
    match step {
        Step::Operation(operation, label) => match operation.as_write().map(|write| write.kind) {
            Some(WriteKind::Append) => "append",
            _ => label.syscall,
        },
        Step::NewInode { .. } => "new inode",
        Step::Synced(request) if matches!(request.scope, SyncScope::Data { .. }) => "sync of data",
        Step::Synced(_) | Step::SyncFailed { .. } => "other sync",
        Step::Printed { .. } => "output",
        Step::Exited(_) => "exit",
    }
}
