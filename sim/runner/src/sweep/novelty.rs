//! Decides whether some failures of a known kind have a new cause.
//!
//! One bug has variants, and the sample of the known failures may have missed a rare one. So each
//! confirmed trait of a cause is compared by itself, with the samples in which it was determined too.
//! A trait that none of those has is new if it is seen often enough for how certain it is.

use seed::internal::{FailureCause, FaultFamily};

use super::frequency::Frequency;
use crate::root_cause::{file_of, has_same_window, needs_more, window_of};

/// One failure suffices against this many known ones that all agree.
const UNANIMOUS_COUNT_MIN: u64 = 8;
/// Two suffice against this many.
const KNOWN_COUNT_MIN: u64 = 3;
/// One suffices against this many if each side needs a fault that the other does not.
const OTHER_FAULTS_COUNT_MIN: u64 = 2;
/// Otherwise the trait must be too common to have been missed, at this level.
const SIGNIFICANCE: f64 = 0.05;
/// The level for a trait of which the known failures have several values, or one bug often has.
const VARIED_SIGNIFICANCE: f64 = 0.01;

/// Something that replays have determined about a cause.
#[derive(Clone, Copy)]
enum Trait {
    Needs(FaultFamily),
    NeedsAnyFault,
    /// A bug that needs no fault also has runs that only fail with theirs, so only `true` can be new.
    FailsWithoutFaults,
    DroppedFile,
    DroppedOperation,
    Site,
    LostOperation,
}

#[derive(PartialEq)]
enum Value<'a> {
    Flag(bool),
    Name(&'a str),
}

impl Trait {
    /// Delays and other faults are left out, because nearly every fault can stand in for them.
    const ALL: [Trait; 10] = [
        Trait::Needs(FaultFamily::PowerLoss),
        Trait::Needs(FaultFamily::Restart),
        Trait::Needs(FaultFamily::DiskError),
        Trait::Needs(FaultFamily::Clock),
        Trait::NeedsAnyFault,
        Trait::FailsWithoutFaults,
        Trait::DroppedFile,
        Trait::DroppedOperation,
        Trait::Site,
        Trait::LostOperation,
    ];

    /// `None` if the replays left it open.
    fn of(self, cause: &FailureCause) -> Option<Value<'_>> {
        match self {
            Trait::Needs(family) => (!cause.may_need.contains(&family))
                .then(|| Value::Flag(cause.needs.contains(&family))),
            Trait::NeedsAnyFault => (cause.may_need.is_empty() || !cause.needs.is_empty())
                .then_some(Value::Flag(!cause.needs.is_empty())),
            Trait::FailsWithoutFaults => Some(Value::Flag(cause.needs_no_fault())),
            Trait::DroppedFile => cause.dropped.as_deref().map(file_of).map(Value::Name),
            Trait::DroppedOperation => cause.dropped.as_deref().map(Value::Name),
            Trait::Site => (cause.needs.contains(&FaultFamily::Restart))
                .then(|| Value::Name(window_of(cause).unwrap_or_default())),
            Trait::LostOperation => cause.lost.as_deref().map(Value::Name),
        }
    }

    /// Whether one bug seldom has several values.
    fn is_strong(self) -> bool {
        matches!(
            self,
            Trait::Needs(_) | Trait::NeedsAnyFault | Trait::FailsWithoutFaults | Trait::DroppedFile
        )
    }
}

fn needs_other_faults(one: &FailureCause, other: &FailureCause) -> bool {
    needs_more(one, other) && needs_more(other, one)
}

/// How many seeds one examined failure stands for, in the earlier sweep and in this one.
#[derive(Clone, Copy, Default)]
pub(crate) struct SeedsPerFailure {
    pub before: f64,
    pub now: f64,
}

/// Whether `cause`, one of the examined causes `now`, is unlike the `known` ones, each with its count.
pub(crate) fn is_novel(
    cause: &FailureCause,
    now: &[&FailureCause],
    known: &[(&FailureCause, u64)],
    seeds: SeedsPerFailure,
) -> bool {
    let is_new_trait = |tested: Trait| {
        let Some(value) = tested.of(cause) else { return false };
        if matches!(tested, Trait::FailsWithoutFaults) && !cause.needs_no_fault() {
            return false;
        }
        let earlier: Vec<_> =
            known.iter().filter_map(|(it, count)| Some((tested.of(it)?, *count))).collect();
        if earlier.is_empty() || earlier.iter().any(|(it, _)| *it == value) {
            return false;
        }
        let before = Frequency { failed: 0, seeds: earlier.iter().map(|(_, count)| count).sum() };
        let values = now.iter().filter_map(|it| tested.of(it));
        let frequency = Frequency {
            failed: values.clone().filter(|it| *it == value).count() as u64,
            seeds: values.count() as u64,
        };
        // A bug that has shown several values may have more, as with a file for each key.
        let is_unanimous = earlier.iter().all(|(it, _)| *it == earlier[0].0);
        let count_min = match frequency.failed {
            _ if known.iter().all(|(it, _)| needs_other_faults(cause, it)) => {
                OTHER_FAULTS_COUNT_MIN
            }
            0 | 1 => UNANIMOUS_COUNT_MIN,
            _ => KNOWN_COUNT_MIN,
        };
        // A rare known bug has few examples, but all the seeds that passed lacked the trait too.
        let of_seeds = |it: Frequency, factor: f64| Frequency {
            seeds: (it.seeds as f64 * factor.max(1.0)) as u64,
            ..it
        };
        let p_value_of_seeds =
            of_seeds(frequency, seeds.now).p_value(of_seeds(before, seeds.before));
        tested.is_strong()
            && is_unanimous
            && (before.seeds >= count_min || p_value_of_seeds <= SIGNIFICANCE)
            || is_unanimous && p_value_of_seeds <= VARIED_SIGNIFICANCE
            || frequency.p_value(before)
                <= if is_unanimous { SIGNIFICANCE } else { VARIED_SIGNIFICANCE }
    };
    // As with the file of a panic, one example is enough.
    let functions: Vec<_> = known.iter().filter_map(|(it, _)| it.crashed_in.as_ref()).collect();
    let crashes_elsewhere = cause
        .crashed_in
        .as_ref()
        .is_some_and(|it| !functions.is_empty() && !functions.contains(&it));
    crashes_elsewhere
        || !known.iter().any(|(it, _)| has_same_window(it, cause))
            && Trait::ALL.into_iter().any(is_new_trait)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(text: &str) -> FailureCause {
        serde_json::from_str(text).unwrap()
    }

    fn is_novel(
        cause: &FailureCause,
        now: &[&FailureCause],
        known: &[(&FailureCause, u64)],
    ) -> bool {
        super::is_novel(cause, now, known, SeedsPerFailure::default())
    }

    #[test]
    fn a_rare_and_vague_known_failure_does_not_excuse_a_common_one_without_faults() {
        let vague = cause(r#"{"may_need": ["power_loss", "restart"]}"#);
        let calm = cause("{}");
        let now = [&calm, &calm, &calm, &calm, &calm, &vague, &vague];
        let seeds = SeedsPerFailure { before: 70.0, now: 10.0 };
        assert!(super::is_novel(&calm, &now, &[(&vague, 1)], seeds));
        assert!(!is_novel(&vague, &now, &[(&calm, 30)]));
    }

    #[test]
    fn a_confirmed_difference_is_new_only_against_enough_known_failures() {
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let power = cause(r#"{"needs": ["power_loss", "restart"], "dropped": "write log"}"#);
        assert!(is_novel(&power, &[&restart, &power], &[(&restart, 8)]));
        assert!(!is_novel(&power, &[&restart, &power], &[(&restart, 7)]));
        assert!(is_novel(&power, &[&restart, &power, &power], &[(&restart, 3)]));
        assert!(!is_novel(&power, &[&power, &power], &[(&restart, 30), (&power, 1)]));
    }

    #[test]
    fn what_was_not_confirmed_neither_blames_nor_excuses() {
        let restart = cause(r#"{"needs": ["restart"]}"#);
        let vague = cause(r#"{"may_need": ["power_loss", "restart", "disk_error"]}"#);
        let power = cause(r#"{"needs": ["power_loss", "restart"]}"#);
        assert!(!is_novel(&vague, &[&vague; 9], &[(&restart, 30)]));
        assert!(is_novel(&power, &[&power], &[(&restart, 30), (&vague, 5)]));
    }

    #[test]
    fn a_bug_with_a_file_for_each_key_is_not_new_in_each() {
        let of =
            |file| cause(&format!(r#"{{"needs": ["power_loss"], "dropped": "write {file}"}}"#));
        let [ann, bob, cy] = ["ann", "bob", "cy"].map(of);
        assert!(!is_novel(&cy, &[&ann, &cy, &cy], &[(&ann, 5), (&bob, 5)]));
        assert!(is_novel(&cy, &[&ann, &cy, &cy], &[(&ann, 10)]));
    }
}
