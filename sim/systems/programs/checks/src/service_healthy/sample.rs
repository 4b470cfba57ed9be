//! The share of a renewed load that a service got wrong.

use std::collections::BTreeMap;

use generic_checks::common::operation_log::{Ending, FinishedOperation};
use performance::series::OperationClass;

/// A difference must be this many standard errors, which chance gives in 1 of 4,000 runs.
const STANDARD_ERRORS_MIN: f64 = 3.5;
/// And the odds of a failure must have grown by this factor.
const ODDS_RATIO_MIN: f64 = 3.0;

/// The operations of one class from one client's host.
pub(super) type Stream = (usize, OperationClass);

/// The judged operations of a load.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    total: u64,
    /// The number of operations with each ending but `Answered`, and the first of them.
    failures: BTreeMap<Ending, (u64, FinishedOperation)>,
}

impl Sample {
    /// The first third is skipped, because clients start and circuit breakers close in it. So is a
    /// failure that no success of its stream follows: the client may be unable to start twice, or its
    /// host may have become a replica. Whether a service works at all is for `service_recovers` to say.
    pub fn of(operations: &[FinishedOperation]) -> Sample {
        let mut sample = Sample::default();
        let mut working_streams = Vec::new();
        for operation in operations[operations.len() / 3..].iter().rev() {
            let is_working = working_streams.iter().any(|stream| proves(*stream, operation));
            if operation.ending == Ending::Answered {
                working_streams.extend((!is_working).then_some((operation.host, operation.class)));
            } else if is_working {
                let count = sample.failures.get(&operation.ending).map_or(0, |it| it.0);
                sample.failures.insert(operation.ending, (count + 1, operation.clone()));
            } else {
                continue;
            }
            sample.total += 1;
        }
        sample
    }

    /// The number of operations that ended like `least` or worse.
    pub fn count(&self, least: Ending) -> u64 {
        self.failures.range(least..).map(|(_, (count, _))| count).sum()
    }

    /// The first operation with the most frequent of those endings.
    pub fn example(&self, least: Ending) -> Option<&FinishedOperation> {
        self.failures
            .range(least..)
            .max_by_key(|(_, (count, _))| *count)
            .map(|(_, (_, first))| first)
    }

    /// Says how many ended like `least` or worse.
    pub fn describe(&self, least: Ending) -> String {
        format!("{} of {} operations", self.count(least), self.total)
    }

    /// Whether their share is certainly above `allowed`. With none allowed, one is enough.
    pub fn exceeds(&self, least: Ending, allowed: f64) -> bool {
        let expected = allowed * self.total as f64;
        self.count(least) as f64
            > expected + STANDARD_ERRORS_MIN * (expected * (1.0 - allowed)).sqrt()
    }

    /// Whether their share is significantly higher than in `baseline`, by the test of two proportions.
    pub fn is_worse_than(&self, baseline: &Sample, least: Ending) -> bool {
        let [bad, base_bad] = [self, baseline].map(|it| it.count(least) as f64);
        let [total, base_total] = [self.total as f64, baseline.total as f64];
        let pooled = (bad + base_bad) / (total + base_total);
        let error = (pooled * (1.0 - pooled) * (1.0 / total + 1.0 / base_total)).sqrt();
        // With an empty sample these are not numbers, and the comparison is false.
        bad / total - base_bad / base_total > STANDARD_ERRORS_MIN * error
            && bad * (base_total - base_bad) >= ODDS_RATIO_MIN * base_bad * (total - bad)
    }
}

/// Whether a success in `stream` shows that `operation` could have succeeded. A replica serves reads but no
/// writes, whereas a host that serves writes has no excuse for a failed command, or for an error in a read.
pub(super) fn proves((host, class): Stream, operation: &FinishedOperation) -> bool {
    let is_covered_by_writes = match operation.class {
        OperationClass::Other => operation.ending != Ending::Answered,
        _ => operation.ending == Ending::Error,
    };
    host == operation.host
        && (class == operation.class || is_covered_by_writes && class == OperationClass::Write)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 300 writes of one client, of which `fails` selects those that end with an error.
    fn sample(fails: impl Fn(u64) -> bool) -> Sample {
        let operation = |n| FinishedOperation {
            host: 1,
            class: OperationClass::Write,
            connection: 0,
            invoked_ns: n,
            ended_ns: n,
            ending: if fails(n) { Ending::Error } else { Ending::Answered },
            cause: String::new(),
            replaced_key: None,
        };
        Sample::of(&(0..300).map(operation).collect::<Vec<_>>())
    }

    #[test]
    fn failures_count_only_after_the_start_and_before_a_success() {
        assert_eq!(sample(|n| n < 100).count(Ending::Error), 0);
        assert_eq!(sample(|n| n > 150).count(Ending::Error), 0);
        assert_eq!(sample(|n| n % 4 != 3).describe(Ending::Error), "150 of 200 operations");
    }

    #[test]
    fn only_a_clear_difference_is_worse() {
        let is_worse = |every: u64, baseline_every: u64| {
            sample(|n| n % every == 0)
                .is_worse_than(&sample(|n| n % baseline_every == 0), Ending::Error)
        };
        assert!(is_worse(10, 1_000) && is_worse(2, 10));
        assert!(!is_worse(50, 1_000) && !is_worse(2, 3) && !is_worse(2, 2));
        assert!(!sample(|n| n % 2 == 0).is_worse_than(&Sample::default(), Ending::Error));
    }

    #[test]
    fn an_allowed_share_has_room_for_chance() {
        assert!(sample(|n| n == 200).exceeds(Ending::Error, 0.0));
        assert!(!sample(|n| n % 8 == 0).exceeds(Ending::Error, 0.1));
        assert!(sample(|n| n % 4 == 0).exceeds(Ending::Error, 0.1));
    }
}
