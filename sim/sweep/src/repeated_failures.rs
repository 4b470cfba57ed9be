//! Decides which failing runs of a search get a second run. A bug that fails most runs would double
//! the time of a storm, so a failure gets none if an earlier run has reproduced the same kind.
//!
//! The decision must not depend on the number of workers or on interrupts. So a failure is held until an
//! earlier run has reproduced its kind, or all earlier ones have finished. Only fresh seeds count as
//! earlier, because only they are certain to have started.

use std::collections::{BTreeMap, BTreeSet};

use explain::result::{RerunComparison, SeedResult};
use seed::outcome::{FailureClass, Verdict};

use crate::signature::violation_signature;

/// The class, the check, and the code and place or else the message.
type Kind = (Option<FailureClass>, String, String);

fn kind_of(run: &SeedResult) -> Option<Kind> {
    let violation = run.violations.first().filter(|_| run.verdict == Verdict::Fail)?;
    let rule = match run.details.as_ref().and_then(|details| details.kind.as_ref()) {
        Some(kind) => format!("{} {}", kind.code, kind.place),
        None => violation_signature(&violation.text),
    };
    Some((run.class, violation.check.clone(), rule))
}

/// What becomes of a failure that was held.
#[derive(Debug, PartialEq)]
pub(super) enum Decision {
    /// It runs again, on another worker than the one with this id.
    Rerun(SeedResult, u64),
    /// Its first result is final.
    Final(SeedResult),
}

#[derive(Default)]
pub(super) struct RepeatedFailures {
    /// The fresh seeds that have started, and have no final result.
    unfinished: BTreeSet<u64>,
    /// The lowest fresh seed that has failed twice in each way.
    reproduced: Vec<(Kind, u64)>,
    /// First results by number, each with the id of its worker.
    held: BTreeMap<u64, (SeedResult, u64)>,
}

impl RepeatedFailures {
    pub(crate) fn on_fresh_start(&mut self, number: u64) {
        self.unfinished.insert(number);
    }

    /// Takes the final result of a fresh seed, which an earlier invocation may have stored.
    pub(crate) fn on_fresh_result(&mut self, run: &SeedResult) {
        self.unfinished.remove(&run.seed);
        let Some(kind) = kind_of(run).filter(|_| run.again == Some(RerunComparison::Same)) else {
            return;
        };
        match self.reproduced.iter_mut().find(|(other, _)| *other == kind) {
            Some((_, lowest)) => *lowest = run.seed.min(*lowest),
            None => self.reproduced.push((kind, run.seed)),
        }
    }

    pub fn hold(&mut self, run: SeedResult, worker: u64) {
        self.held.insert(run.seed, (run, worker));
    }

    /// Releases a held failure that can be decided.
    pub(crate) fn next_decision(&mut self) -> Option<Decision> {
        let is_repeat = |run: &SeedResult| {
            let kind = kind_of(run);
            self.reproduced
                .iter()
                .any(|(it, lowest)| Some(it) == kind.as_ref() && *lowest < run.seed)
        };
        let is_next = |run: &SeedResult| self.unfinished.first().is_none_or(|it| *it >= run.seed);
        let (run, _) = self.held.values().find(|(run, _)| is_repeat(run) || is_next(run))?;
        let is_final = is_repeat(run);
        let number = run.seed;
        let (run, worker) = self.held.remove(&number)?;
        Some(if is_final { Decision::Final(run) } else { Decision::Rerun(run, worker) })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn failure(number: u64, text: &str) -> SeedResult {
        SeedResult::not_run("", number, Verdict::Fail, Some(FailureClass::Safety), text)
    }

    proptest! {
        /// Run 0 is flaky, so run 1 is the first to reproduce `lost`.
        #[test]
        fn the_order_of_results_does_not_change_which_runs_are_repeated(
            order in Just(Vec::from_iter(0..6)).prop_shuffle(),
        ) {
            let texts = ["lost", "lost", "stale", "lost", "stale", "down"];
            let mut failures = RepeatedFailures::default();
            (0..6).for_each(|number| failures.on_fresh_start(number));
            let mut repeated = Vec::new();
            for number in order {
                failures.hold(failure(number, texts[number as usize]), 0);
                while let Some(decision) = failures.next_decision() {
                    let result = match decision {
                        Decision::Final(run) => run,
                        Decision::Rerun(run, _) => {
                            repeated.push(run.seed);
                            let again = if run.seed == 0 { RerunComparison::Differs } else { RerunComparison::Same };
                            SeedResult { again: Some(again), ..run }
                        }
                    };
                    failures.on_fresh_result(&result);
                }
            }
            prop_assert_eq!(repeated, [0, 1, 2, 5]);
            prop_assert!(failures.held.is_empty());
        }
    }
}
