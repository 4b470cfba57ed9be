//! Sums up the notes of the seeds that did not fail.

use explain::result::SeedResult;
use record::evidence::{NoteKind, ViolationKind};
use seed::outcome::Verdict;

use super::{SurvivedCrashes, SweepTally};

/// The maximum number of different warnings and remarks that a sweep keeps.
const RECURRING_NOTES_MAX: usize = 10;

/// A note that seeds share, apart from its numbers and details.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct RecurringNote {
    /// The number of such seeds.
    pub seeds: u64,
    /// The lowest of them.
    pub first_seed: u64,
    /// The note of that seed.
    pub text: String,
}

impl SweepTally {
    /// The notes of the kind `Warning` or `Unchecked` in the seeds that did not fail.
    pub fn recurring_notes(&self, kind: NoteKind) -> impl Iterator<Item = &RecurringNote> {
        self.recurring_notes.iter().filter(move |(key, _)| key.0 == kind).map(|(_, note)| note)
    }

    pub(super) fn add_notes(&mut self, run: &SeedResult) {
        self.add_survived_crash(run);
        if run.verdict == Verdict::Fail || run.test_mistake().is_some() {
            return;
        }
        for kind in [NoteKind::Warning, NoteKind::Unchecked] {
            let mut seen = Vec::new();
            let is_unchecked = kind == NoteKind::Unchecked
                && run.details.as_ref().is_some_and(|it| it.watched == 0);
            let no_check = is_unchecked.then_some("anything, because no check is enabled");
            for text in run.notes(kind).chain(no_check) {
                let key = (kind, ViolationKind::default().with_message(text).place);
                let is_full = self.recurring_notes.len() >= RECURRING_NOTES_MAX;
                if seen.contains(&key) || (is_full && !self.recurring_notes.contains_key(&key)) {
                    continue;
                }
                seen.push(key.clone());
                let first =
                    RecurringNote { seeds: 0, first_seed: run.seed, text: text.to_string() };
                let note = self.recurring_notes.entry(key).or_insert_with(|| first.clone());
                if run.seed < note.first_seed {
                    *note = RecurringNote { seeds: note.seeds, ..first };
                }
                note.seeds += 1;
            }
        }
    }

    fn add_survived_crash(&mut self, run: &SeedResult) {
        let crash = run.notes(NoteKind::Crash).next().filter(|_| run.verdict != Verdict::Fail);
        let Some(text) = crash.and_then(|note| note.lines().next()) else { return };
        let earlier = self.survived_crashes.take();
        let seeds = earlier.as_ref().map_or(0, |crashes| crashes.seeds) + 1;
        self.survived_crashes =
            Some(match earlier.filter(|crashes| crashes.first_seed < run.seed) {
                Some(crashes) => SurvivedCrashes { seeds, ..crashes },
                None => SurvivedCrashes { seeds, first_seed: run.seed, text: text.to_string() },
            });
    }
}
