//! Picks the failures that a sweep announces while it runs: the first of each kind that would fail it.
//! They come in the order in which runs end, so nothing that is stored may depend on them.

use std::collections::BTreeSet;
use std::sync::Arc;

use explain::result::SeedResult;

use super::known::FailureKindKey;
use super::outcome::SweepResult;

/// The summary lists no more either.
const KINDS_MAX: usize = 20;

pub(super) struct Announcements {
    /// The sweep's result before any seed.
    empty: SweepResult,
    announced: BTreeSet<FailureKindKey>,
}

impl Announcements {
    pub fn new(empty: SweepResult) -> Announcements {
        Announcements { empty, announced: BTreeSet::new() }
    }

    /// Returns the result of a sweep of only this run, if its failure is news.
    pub(crate) fn take_if_new(&mut self, run: &SeedResult) -> Option<SweepResult> {
        if self.announced.len() >= KINDS_MAX {
            return None;
        }
        let mut result = self.empty.clone();
        let tally = Arc::make_mut(&mut result.tally);
        tally.add(run);
        let kind = tally.failures_by_kind.keys().next()?;
        // Whether a known failure has become too frequent is decided at the end.
        let is_excused = tally.fail_on_new_only && tally.known_failure_kinds.contains(kind);
        (!is_excused && self.announced.insert(kind.clone())).then_some(result)
    }
}
