//! Reduces a failing crash state to the operations that matter, by trying simpler states.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use util::minimise::minimise;

use super::enumerate::Candidate;
use super::explanation::{Call, Cause, Explanation, Milestone, describe_part};
use super::state::CrashState;
use crate::loss::{Loss, Remains};
use crate::operation::{Operation, OperationId};
use crate::ordering::{CrashModel, PersistenceModel};
use crate::recording::{CrashPoint, Label, Recording, Step};

/// The most characters of a printed line that an explanation quotes.
const QUOTED_CHARS_MAX: usize = 80;

/// Explains the failing crash states of one recording.
pub struct Reducer<'a> {
    recording: &'a Recording,
    model: PersistenceModel,
    /// Paths are shown relative to this directory.
    base: &'a Path,
    operations: BTreeMap<OperationId, (CrashPoint, &'a Operation, &'a Label)>,
}

impl<'a> Reducer<'a> {
    /// Paths below `base` are shown relative to it.
    pub fn new(recording: &'a Recording, model: PersistenceModel, base: &'a Path) -> Reducer<'a> {
        let operations = recording.operations().map(|entry| (entry.1.id, entry)).collect();
        Reducer { recording, model, base, operations }
    }

    /// Explains `failing` candidates until there are `limit` explanations, with one for each kind of
    /// failure. `fails` runs the check, which must accept the first and the last state. Each
    /// explanation comes with the state that it describes.
    pub fn explain_candidates(
        &self,
        failing: &[Candidate],
        limit: usize,
        mut fails: impl FnMut(&CrashState) -> bool,
    ) -> Vec<(Explanation, CrashState)> {
        let mut explained = Vec::new();
        let mut tried = BTreeSet::new();
        let mut signatures = BTreeSet::new();
        for candidate in failing {
            let first_lost = candidate.loss.0.iter().next();
            let shape = match first_lost {
                Some((id, remains)) => (Some(self.call(*id).shape), remains.is_torn()),
                None => (self.call_before(candidate.point).map(|call| call.shape), false),
            };
            let is_after_output = self.recording.steps[candidate.point - 1].is_output();
            if !tried.insert((shape, first_lost.is_some(), is_after_output)) {
                continue;
            }
            let (cause, Candidate { point, loss }) = self
                .reduce_candidate(candidate, &mut |point, loss| fails(&self.state(point, loss)));
            if signatures.insert(cause.signature()) {
                let explanation =
                    Explanation { cause, models: self.models_producing(point, &loss) };
                explained.push((explanation, self.state(point, &loss)));
            }
            if explained.len() == limit || tried.len() == 10 * limit {
                break;
            }
        }
        explained
    }

    fn reduce_candidate(
        &self,
        candidate: &Candidate,
        fails: &mut dyn FnMut(CrashPoint, &Loss) -> bool,
    ) -> (Cause, Candidate) {
        let no_loss = Loss::default();
        let mut point = candidate.point;
        if !candidate.loss.is_empty() && !fails(point, &no_loss) {
            // The cause may be an operation that is lost only because it requires another.
            let loss = self.recording.replay(self.model, point).complete(&candidate.loss);
            let loss = self.reduce_loss(&loss, &mut |loss| Some(fails(point, loss)));
            let (last_lost, remains) =
                loss.0.last_key_value().expect("a loss is not reduced to nothing");
            let earliest = self.operations[last_lost].0;
            point = bisect(earliest - 1, point, |point| fails(point, &loss));
            // Losing the last operation is the same as a power loss before it.
            if point == earliest && loss.0.len() == 1 && !remains.is_torn() {
                point -= 1;
            } else if !fails(point, &no_loss) {
                let later = (point > earliest).then(|| self.milestone(point));
                return (self.cause_of(&loss, later), Candidate { point, loss });
            }
        }
        let first = gallop(point, 0, |point| !fails(point, &no_loss)) + 1;
        let end = gallop(point, self.recording.end(), |point| !fails(point, &no_loss));
        let cause = Cause::NotAtomic { from: self.milestone(first), until: self.milestone(end) };
        (cause, Candidate { point: first, loss: no_loss })
    }

    /// Explains a power loss at the end of the recording. `fails` runs the rest of the simulation,
    /// which must pass if nothing is lost; it may return `None` to end the search. The result is `None`
    /// if the crash model does not allow `loss`.
    pub fn explain_final_loss(
        &self,
        loss: &Loss,
        mut try_loss: impl FnMut(&Loss) -> Option<bool>,
    ) -> Option<Explanation> {
        let end = self.recording.end();
        let persistence = self.recording.replay(self.model, end);
        let allowed = persistence.complete(loss);
        if persistence.state_after(&allowed).fingerprint()
            != persistence.state_after(loss).fingerprint()
        {
            return None;
        }
        let loss = self.reduce_loss(loss, &mut try_loss);
        let first_lost = *loss.0.keys().next()?;
        let complete = persistence.complete(&loss);
        let pending = persistence.pending().into_iter().map(|operation| operation.id);
        let later: Vec<OperationId> =
            pending.filter(|id| *id > first_lost && !complete.0.contains_key(id)).collect();
        // How many of the later operations must persist for the failure?
        let keeping = |count: usize| {
            let mut loss = loss.clone();
            loss.0.extend(Loss::of(later[count..].iter().copied()).0);
            loss
        };
        let count = if later.is_empty() || try_loss(&keeping(0)) != Some(false) {
            0
        } else {
            bisect(0, later.len(), |count| try_loss(&keeping(count)) == Some(true))
        };
        let persisted = count.checked_sub(1).map(|index| Milestone::Call(self.call(later[index])));
        let models = self.models_producing(end, &keeping(count));
        Some(Explanation { cause: self.cause_of(&loss, persisted), models })
    }

    /// Describes the first write that `loss` tears, as ``only bytes 0..512 of `write(..)` ``.
    pub fn describe_torn_write(&self, loss: &Loss) -> Option<String> {
        let Cause::Torn { write, part } = self.cause_of(loss, None) else { return None };
        Some(format!("{part} `{}`", write.text))
    }

    /// Finds a part of `loss` that still fails, and from which no operation can be removed.
    fn reduce_loss(&self, loss: &Loss, fails: &mut dyn FnMut(&Loss) -> Option<bool>) -> Loss {
        let lost: Vec<(OperationId, Remains)> = loss.0.clone().into_iter().collect();
        // The caller knows that the state without any loss passes.
        let mut fails_with = |lost: &[(OperationId, Remains)]| {
            if lost.is_empty() { Some(false) } else { fails(&Loss(lost.iter().cloned().collect())) }
        };
        // Later operations are kept for longest, since fewer others require them.
        let lost = minimise(&lost, &mut fails_with).items;
        // A write that need not be torn is simply lost.
        let whole = Loss::of(lost.iter().map(|(id, _)| *id));
        let suffices = !lost.iter().any(|(_, it)| it.is_torn()) || fails(&whole) == Some(true);
        if suffices { whole } else { Loss(lost.into_iter().collect()) }
    }

    /// `later` is the step after the lost operations without which the state does not fail.
    fn cause_of(&self, loss: &Loss, later: Option<Milestone>) -> Cause {
        let lost: Vec<Call> = loss.0.keys().map(|id| self.call(*id)).collect();
        let torn = loss.0.iter().find(|(_, remains)| remains.is_torn());
        match (later, torn) {
            (Some(Milestone::Call(persisted)), _) => Cause::Reordered { persisted, lost },
            (None, Some((id, remains))) => {
                let end = self.operations[id].1.as_write().map_or(1, |write| write.span().end);
                Cause::Torn { write: self.call(*id), part: describe_part(remains, end) }
            }
            (promise, _) => Cause::NotDurable { lost, promise },
        }
    }

    fn state(&self, point: CrashPoint, loss: &Loss) -> CrashState {
        let persistence = self.recording.replay(self.model, point);
        self.recording.state_with(persistence.state_after(&persistence.complete(loss)), point)
    }

    /// The Linux models under which a power loss at `point` can leave the same files as `loss` does.
    fn models_producing(&self, point: CrashPoint, loss: &Loss) -> Vec<CrashModel> {
        // The recording has no write-back or journal commit, which on Linux might have saved the data.
        if self.model.is_strict() {
            return Vec::new();
        }
        let loss = self.recording.replay(self.model, point).complete(loss);
        let files_under = |model: PersistenceModel| {
            let persistence = self.recording.replay(model, point);
            persistence.state_after(&persistence.complete(&loss)).fingerprint()
        };
        let files = files_under(self.model);
        CrashModel::ALL.into_iter().filter(|model| files_under((*model).into()) == files).collect()
    }

    fn call(&self, id: OperationId) -> Call {
        Call::new(id, self.operations[&id].2, self.base)
    }

    fn call_before(&self, point: CrashPoint) -> Option<Call> {
        if let Milestone::Call(call) = self.milestone(point) { Some(call) } else { None }
    }

    /// The last operation or output before `point`.
    fn milestone(&self, point: CrashPoint) -> Milestone {
        let milestone = |step: &Step| match step {
            Step::Operation(operation, _) => Some(Milestone::Call(self.call(operation.id))),
            Step::Printed { bytes, .. } => {
                let text = String::from_utf8_lossy(bytes);
                let line = text.trim_end().lines().next_back()?;
                Some(Milestone::Printed(line.chars().take(QUOTED_CHARS_MAX).collect()))
            }
            Step::Exited(code) => Some(Milestone::Exited(*code)),
            _ => None,
        };
        let found = self.recording.steps[..point].iter().rev().find_map(milestone);
        found.unwrap_or(Milestone::Printed(String::new()))
    }
}

/// Returns a number from `start` (exclusive) to `end` for which `holds` is true, and false for its
/// neighbour towards `start`. It is taken to be false for `start` and true for `end`.
fn bisect(mut start: usize, mut end: usize, mut holds: impl FnMut(usize) -> bool) -> usize {
    while start.abs_diff(end) > 1 {
        let middle = start.midpoint(end);
        *(if holds(middle) { &mut end } else { &mut start }) = middle;
    }
    end
}

/// Like [`bisect`], but prefers a number near `start`.
fn gallop(mut start: usize, end: usize, mut holds: impl FnMut(usize) -> bool) -> usize {
    let mut stride = 1;
    while start.abs_diff(end) > stride {
        let next = if start < end { start + stride } else { start - stride };
        if holds(next) {
            return bisect(start, next, holds);
        }
        start = next;
        stride *= 2;
    }
    bisect(start, end, holds)
}
