//! Decides whether two causes can be those of one bug. Only what replays have confirmed counts.

use std::collections::BTreeSet;

use seed::internal::{FailureCause, FaultFamily, site_stem};
use seed::outcome::OutcomeWithEvidence;

use crate::sweep::known::FailureKindKey;

/// How two causes differ, from the least certain sign of two bugs to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// In the operation that is lost or interrupted. One bug often shows in several.
    Operation,
    /// In the file.
    File,
    /// One needs a fault that the other does not.
    Faults,
}

/// Returns `None` if nothing tells the causes apart.
pub fn difference(one: &FailureCause, other: &FailureCause) -> Option<Difference> {
    if has_same_window(one, other) {
        return None;
    }
    if needs_more(one, other) || needs_more(other, one) {
        return Some(Difference::Faults);
    }
    let files = [one, other].map(|cause| {
        [&cause.dropped, &cause.site]
            .into_iter()
            .flatten()
            .map(|it| file_of(it))
            .collect::<Vec<_>>()
    });
    if files.iter().all(|it| !it.is_empty()) && !files[0].iter().any(|it| files[1].contains(it)) {
        return Some(Difference::File);
    }
    let differ = |a: &Option<String>, b: &Option<String>| a.is_some() && b.is_some() && a != b;
    let differs = differ(&one.dropped, &other.dropped)
        || differ(&one.lost, &other.lost)
        || one.site != other.site && one.may_need.is_empty() && other.may_need.is_empty();
    differs.then_some(Difference::Operation)
}

/// Whether the bug whose cause was `recorded` on another build may be the one with `cause` in `run`. In
/// doubt it is, because the alternative disarms a regression test.
pub(crate) fn may_have_become(
    recorded: &FailureCause,
    cause: &FailureCause,
    run: &OutcomeWithEvidence,
) -> bool {
    let has_file = |operation: &String| {
        run.sites.iter().flatten().any(|it| file_of(&site_stem(&it.name)) == file_of(operation))
    };
    let is_renamed = !recorded.dropped.iter().chain(&recorded.site).all(has_file);
    match difference(&FailureCause { lost: None, ..recorded.clone() }, cause) {
        None => true,
        Some(Difference::Operation | Difference::File) => is_renamed,
        Some(Difference::Faults) => false,
    }
}

/// Whether both follow the same rename, truncation or the like. Any fault that stops the program there
/// shows the bug of that window. Writes are too common to name one.
pub(super) fn has_same_window(one: &FailureCause, other: &FailureCause) -> bool {
    one.site == other.site && one.site.as_ref().is_some_and(|site| !site.starts_with("write "))
}

/// How a bug shows.
#[derive(Clone, Copy)]
pub struct Symptom<'a> {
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
        is_related && difference(cause, other_cause) <= Some(Difference::Operation)
    }
}

/// Whether `one` needs a family of faults without which `other` has failed.
fn needs_more(one: &FailureCause, other: &FailureCause) -> bool {
    let is_faultless = other.needs.is_empty() && other.may_need.is_empty();
    one.needs.iter().any(|family| match family {
        // Nearly every fault also delays something.
        FaultFamily::Delay | FaultFamily::Other => is_faultless,
        _ => !other.needs.contains(family) && !other.may_need.contains(family),
    })
}

/// The file of an operation such as `write wal/#.log`, or of a site in recovery.
pub(super) fn file_of(operation: &str) -> &str {
    operation.split(' ').nth(1).unwrap_or_default()
}
