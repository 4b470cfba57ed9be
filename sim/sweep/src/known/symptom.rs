//! Decides whether failures of two kinds can be those of one bug.

use std::collections::BTreeSet;

use explain::root_cause::{Difference, FailureCause, difference, has_same_window};

use super::FailureKindKey;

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
    pub(crate) fn is_same_kind(self, other: Symptom<'_>) -> bool {
        let [own, other] = [self, other].map(|it| (&it.kind.class, &it.kind.check, &it.kind.place));
        own == other
    }

    /// Whether this symptom with `cause`, and `other` with `other_cause`, look like one bug.
    pub(crate) fn is_one_bug(
        self,
        cause: &FailureCause,
        other: Symptom<'_>,
        other_cause: &FailureCause,
    ) -> bool {
        let is_related = self.is_linked(other) || self.is_in_same_place(cause, other, other_cause);
        self.is_harm_of(other, other_cause)
            || is_related && difference(cause, other_cause) <= Some(Difference::Operation)
    }

    /// Whether a known failure is surely the same bug. Most bugs of a cluster end in the same checks and
    /// have vague causes, so a link between the checks is enough only if the failure `is_isolated`:
    /// a known bug sometimes reaches a later check before the one that usually catches it.
    pub(crate) fn is_explained_by(
        self,
        cause: &FailureCause,
        known: Symptom<'_>,
        known_cause: &FailureCause,
        is_isolated: bool,
    ) -> bool {
        let has_evidence = self.is_harm_of(known, known_cause)
            || is_isolated && known.also_violated.contains(&self.kind.check)
            || is_same(&cause.lost, &known_cause.lost)
            || self.is_in_same_place(cause, known, known_cause);
        has_evidence && self.is_one_bug(cause, known, known_cause)
    }

    fn is_linked(self, other: Symptom<'_>) -> bool {
        self.is_same_kind(other)
            || self.also_violated.contains(&other.kind.check)
            || other.also_violated.contains(&self.kind.check)
    }

    fn is_in_same_place(
        self,
        cause: &FailureCause,
        other: Symptom<'_>,
        other_cause: &FailureCause,
    ) -> bool {
        self.kind.class == other.kind.class
            && (is_same(&cause.dropped, &other_cause.dropped)
                || has_same_window(cause, other_cause))
    }

    /// A rule may break in every run, while its harm shows only with faults.
    fn is_harm_of(self, rule: Symptom<'_>, cause_of_rule: &FailureCause) -> bool {
        cause_of_rule.needs_no_fault() && rule.also_violated.contains(&self.kind.check)
    }
}

fn is_same(one: &Option<String>, other: &Option<String>) -> bool {
    one.is_some() && one == other
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_check_explains_only_an_isolated_failure_whose_cause_fits() {
        let kind = |check: &str| FailureKindKey {
            scenario: "swarm".into(),
            class: "safety".into(),
            check: check.into(),
            place: String::new(),
        };
        let cause = |text: &str| serde_json::from_str::<FailureCause>(text).unwrap();
        let (rule, harm, none) = (kind("rule"), kind("harm"), BTreeSet::new());
        let rule = Symptom { kind: &rule, also_violated: &["harm".to_string()].into() };
        let harm = Symptom { kind: &harm, also_violated: &none };
        let vague = cause(r#"{"may_need": ["restart", "delay"]}"#);
        assert!(harm.is_explained_by(&vague, rule, &vague, true));
        assert!(!harm.is_explained_by(&vague, rule, &vague, false));
        assert!(!rule.is_explained_by(&vague, harm, &vague, true));
        let power = cause(r#"{"needs": ["power_loss", "restart"]}"#);
        assert!(!harm.is_explained_by(&power, rule, &vague, true));
    }
}
