//! Estimates the instant from which a failure is inevitable.
//!
//! A failing run is replayed up to an instant and continued with fresh randomness, many times. The
//! fraction of these branches that fail in the same way shows how far the failure was already
//! decided. A series of such instants is a *ladder*, and each instant is a *rung*. Along the
//! ladder, the fraction rises from the failure rate of an arbitrary seed to 1. The steepest rise,
//! the *knee*, contains the deciding events. A rise counts only if the confidence intervals of its
//! two rungs do not overlap. A smaller one may be noise, and then there is no knee.
//!
//! The ladder is refined between the two rungs of the knee, until they are close together or no
//! rounds remain.
//!
//! Not supported: locating causes in the seed's configuration or before the load phase. They appear
//! as a fraction that is high from the first rung.
//!
//! Sources: statistical fault localisation; Antithesis' bug likelihood.

use std::sync::Arc;

use runner::branch::Branch;
use runner::parallel::{ShouldStopFn, parallel_map, run_until};
use seed::Time;
use seed::registry::Registry;
use seed::run::{Options, RunError};
use seed::scenario::Scenario;
use statistics::proportion::wilson;
use util::Invalid;

use crate::shrink::FailureIdentity;

/// The search ends once the two rungs of the knee are closer than this.
const SEARCH_RESOLUTION_NS: Time = 500_000;

/// A failing run to explain.
pub struct FailureToExplain {
    /// The scenario of the failing run.
    pub scenario: Arc<Scenario>,
    /// The available nodes, workloads, faults and checks.
    pub registry: &'static Registry,
    /// The options of the failing run.
    pub options: Options,
    /// The failure that a branch must reproduce to count as failed.
    pub kind: FailureIdentity,
    /// The number of branches to run from each instant.
    pub branches: u64,
    /// The number of concurrent runs.
    pub jobs: usize,
}

/// An instant of a failing run, and how many of the branches that start there fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BranchPoint {
    /// The virtual time from which the branches use fresh randomness.
    pub at: Time,
    /// The number of branches that failed in the same way as the original run.
    pub failed: u64,
    /// The total number of branches.
    pub runs: u64,
}

impl BranchPoint {
    /// Returns the fraction of branches that failed, and the lower and upper bounds of its 95%
    /// Wilson score interval.
    pub fn failure_rate(&self) -> (f64, f64, f64) {
        let (low, high) = wilson(self.failed, self.runs);
        (self.failed as f64 / self.runs.max(1) as f64, low, high)
    }
}

/// Returns the indices of the two rungs between which the failure became inevitable.
///
/// Among adjacent rungs with disjoint confidence intervals, this is the pair with the greatest
/// rise. If there are none because the rise is gradual, it is the closest pair of any rungs with
/// disjoint intervals.
pub fn knee(points: &[BranchPoint]) -> Option<(usize, usize)> {
    let step = |(i, j): (usize, usize)| {
        let failure_ppm = |r: &BranchPoint| r.failed * 1_000_000 / r.runs.max(1);
        failure_ppm(&points[j]).saturating_sub(failure_ppm(&points[i]))
    };
    let is_significant =
        |(i, j): &(usize, usize)| points[*i].failure_rate().2 < points[*j].failure_rate().1;
    // Ties go to the last rise, because the earlier ones had not made the failure inevitable.
    let neighbours = (1..points.len()).map(|j| (j - 1, j)).filter(is_significant);
    let steepest = neighbours.max_by_key(|pair| (step(*pair), *pair));
    let pairs = (0..points.len()).flat_map(|i| (i + 1..points.len()).map(move |j| (i, j)));
    let length = |(i, j): (usize, usize)| points[j].at - points[i].at;
    let closest = || {
        let wide = pairs.filter(is_significant);
        wide.min_by_key(|pair| (length(*pair), u64::MAX - step(*pair), usize::MAX - pair.0))
    };
    steepest.or_else(closest)
}

/// The result of [`search_until`].
pub struct KneeSearchResult {
    /// The instants that were measured.
    pub measured_instants: Vec<BranchPoint>,
    /// False if `stop` ended the search while instants were left to measure.
    pub is_complete: bool,
}

/// Measures evenly spaced instants across `span`, then repeats between the two rungs of the knee.
/// `size` is the number of rungs per round and the number of rounds. Calls `on_rung` for each rung.
pub(super) fn search_until(
    failure: &FailureToExplain,
    (from, to): (Time, Time),
    (rungs, rounds): (u64, u64),
    stop: ShouldStopFn<'_>,
    on_rung: &mut dyn FnMut(&BranchPoint),
) -> Result<KneeSearchResult, Invalid> {
    let mut measured_instants: Vec<BranchPoint> = Vec::new();
    let mut low = from;
    let mut high = to;
    for round in 0..rounds {
        let inner = u64::from(round > 0);
        let steps = rungs - 1 + 2 * inner;
        for i in inner..=steps - inner {
            let at = low + (high - low) / steps.max(1) * i;
            if measured_instants.iter().any(|point| point.at == at) {
                continue;
            }
            let Some(point) = run_branches_at(failure, at, stop).map_err(|it| it.to_string())?
            else {
                return Ok(KneeSearchResult { measured_instants, is_complete: false });
            };
            on_rung(&point);
            measured_instants.push(point);
            // Shrinking often leaves a plan that always fails. Its rate cannot rise.
            if failure.options.plan.is_some() && at == from && point.failed == point.runs {
                return Ok(KneeSearchResult { measured_instants, is_complete: true });
            }
        }
        measured_instants.sort_by_key(|point| point.at);
        let Some((i, j)) = knee(&measured_instants) else { break };
        (low, high) = (measured_instants[i].at, measured_instants[j].at);
        if high - low < SEARCH_RESOLUTION_NS {
            break;
        }
    }
    Ok(KneeSearchResult { measured_instants, is_complete: true })
}

/// Returns `None` if `stop` has cancelled a branch.
fn run_branches_at(
    failure: &FailureToExplain,
    at: Time,
    stop: ShouldStopFn<'_>,
) -> Result<Option<BranchPoint>, RunError> {
    // A branch of a seed replaces the faults that have not fired. A plan has no others, so it drops them.
    let plan = failure.options.plan.as_ref().map(|original| {
        let mut plan = original.clone();
        plan.exact.retain(|fault| fault.at < at);
        plan
    });
    let fails_alike = |index: usize| -> Result<Option<bool>, RunError> {
        let branch = Some(Branch { at, number: index as u64 + 1 });
        let options = Options { branch, plan: plan.clone(), ..failure.options.clone() };
        let run = run_until(&failure.scenario, failure.registry, &options, stop)?;
        Ok(run
            .map(|it| FailureIdentity::of(&it, &failure.scenario).as_ref() == Some(&failure.kind)))
    };
    let mut failed = 0;
    for has_failed in parallel_map(failure.branches as usize, failure.jobs, fails_alike) {
        let Some(has_failed) = has_failed? else { return Ok(None) };
        failed += u64::from(has_failed);
    }
    Ok(Some(BranchPoint { at, failed, runs: failure.branches }))
}

#[cfg(test)]
mod tests {

    use super::*;

    fn rungs_from_failure_counts(failed: &[u64]) -> Vec<BranchPoint> {
        let to_point =
            |(i, failed): (usize, &u64)| BranchPoint { at: i as u64, failed: *failed, runs: 10 };
        failed.iter().enumerate().map(to_point).collect()
    }

    #[test]
    fn knee_is_the_steepest_rise_and_ties_go_to_the_last() {
        assert_eq!(knee(&rungs_from_failure_counts(&[0, 1, 9, 10])), Some((1, 2)));
        assert_eq!(knee(&rungs_from_failure_counts(&[0, 10, 0, 10])), Some((2, 3)));
        assert_eq!(knee(&rungs_from_failure_counts(&[3, 3, 3])), None);
        assert_eq!(knee(&[]), None);
    }

    #[test]
    fn insignificant_rise_is_not_a_knee() {
        assert_eq!(knee(&rungs_from_failure_counts(&[0, 1])), None);
        assert_eq!(knee(&rungs_from_failure_counts(&[0, 0, 3, 2, 4])), None);
        assert_eq!(
            knee(&rungs_from_failure_counts(&[10, 0])),
            None,
            "a falling failure rate is not a knee"
        );
        // No adjacent rungs have disjoint intervals, so the closest disjoint pair is chosen.
        assert_eq!(knee(&rungs_from_failure_counts(&[0, 0, 4, 8, 10])), Some((1, 3)));
    }
}
