//! Decides whether failures of two kinds can be those of one bug.

use std::collections::BTreeSet;

use super::FailureKindKey;
use crate::root_cause::{Difference, FailureCause, difference};

/// How a bug shows.
#[derive(Clone, Copy)]
pub(crate) struct Symptom<'a> {
    /// The first violation.
    pub kind: &'a FailureKindKey,
    /// The checks that such runs violate later.
    pub also_violated: &'a BTreeSet<String>,
}

impl Symptom<'_> {
    /// Whether the kinds are the same, apart from their scenarios.
    pub fn is_same_kind(self, other: Symptom<'_>) -> bool {
        let [own, other] = [self, other].map(|it| (&it.kind.class, &it.kind.check, &it.kind.place));
        own == other
    }

    /// Whether this symptom with `cause`, and `other` with `other_cause`, look like one bug.
    pub fn is_one_bug(
        self,
        cause: &FailureCause,
        other: Symptom<'_>,
        other_cause: &FailureCause,
    ) -> bool {
        let is_linked = self.is_same_kind(other)
            || self.also_violated.contains(&other.kind.check)
            || other.also_violated.contains(&self.kind.check);
        let is_same = |own: &Option<String>, other: &Option<String>| own.is_some() && own == other;
        let is_in_same_place = is_same(&cause.dropped, &other_cause.dropped)
            || is_same(&cause.site, &other_cause.site);
        let is_related = is_linked || is_in_same_place && self.kind.class == other.kind.class;
        // A rule breaks in every run, and its harm shows only with faults.
        let is_harm =
            other_cause.needs_no_fault() && other.also_violated.contains(&self.kind.check);
        is_harm || is_related && difference(cause, other_cause) <= Some(Difference::Operation)
    }
}
