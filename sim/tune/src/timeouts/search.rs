//! Chooses which settings to try. A system's candidates are tried in ascending order of election
//! timeout until one is stable. Each is first run with two seeds, which rejects most unstable ones.
//! The candidates around the first stable one are then evaluated roughly, with a few seeds. Only
//! the best of them, the current settings and the advised settings are run with all seeds.
//!
//! The sensitivity checks repeat this search on variants with one input changed. Each change makes
//! conditions worse, so they start at the recommended timeout. Five more searches would cost more
//! than the main one, so they use a quarter of the seeds.

use std::ops::Range;

use super::case::ClusterToTune;
use super::trial::{TimingEvaluation, TimingEvaluator, TuningAbortReason};
use crate::machine::round_trip_at_quantile;
use crate::machine::shape::P50_PPM;
use crate::systems::{RaftTiming, VendorAdvice};

/// How many timeouts to evaluate on each side of the first stable one.
const NEIGHBOURS_PER_SIDE: usize = 2;

/// The result of one round of the search.
pub struct SearchRoundResult {
    /// The seeds that the round ran.
    pub seed_range: Range<u64>,
    /// All settings that were evaluated, in ascending order of election timeout.
    pub evaluations: Vec<TimingEvaluation>,
    /// The user's current settings.
    pub current_timing: RaftTiming,
    /// The recommendation of the system's developers.
    pub vendor_advice: VendorAdvice,
    /// The number of seeds in which the settings of a sensitivity check are stable.
    pub sensitivity_seed_count: u64,
    /// The sensitivity checks: each variant's description, and its first stable settings, if any.
    pub sensitivity_checks: Vec<(String, Option<TimingEvaluation>)>,
}

impl SearchRoundResult {
    /// Returns the stable settings with the shortest time without a leader. If that time is not
    /// estimated for the system, returns those with the shortest timeout. Settings whose time is
    /// only a lower bound are never the best.
    pub fn best(&self) -> Option<&TimingEvaluation> {
        let stable = self.evaluations.iter().filter(|evaluation| evaluation.is_stable());
        stable
            .filter(|evaluation| !evaluation.is_recovery_cut_off())
            .min_by(|a, b| recovery_ms_with_bounds(a)[0].total_cmp(&recovery_ms_with_bounds(b)[0]))
    }

    /// The evaluation of the user's current settings.
    pub fn current(&self) -> &TimingEvaluation {
        self.evaluation_of(self.current_timing)
    }

    /// The evaluation of the settings that the system's developers advise, if they give any.
    pub fn advised(&self) -> Option<&TimingEvaluation> {
        self.vendor_advice.shortest_timing.map(|timing| self.evaluation_of(timing))
    }

    pub fn seed_count(&self) -> u64 {
        self.seed_range.end - self.seed_range.start
    }

    /// Returns the index of an evaluation of the best, current or advised settings that has not yet
    /// used all seeds.
    fn index_needing_more_seeds(&self) -> Option<usize> {
        let named = [
            self.best().map(|best| best.timing),
            Some(self.current_timing),
            self.vendor_advice.shortest_timing,
        ];
        let seed_count = self.seed_count() as usize;
        self.evaluations.iter().position(|evaluation| {
            named.contains(&Some(evaluation.timing)) && evaluation.seed_count() < seed_count
        })
    }

    /// Returns the evaluation of `timing`. Panics if there is none; the current and advised
    /// settings always have one.
    fn evaluation_of(&self, timing: RaftTiming) -> &TimingEvaluation {
        self.evaluations
            .iter()
            .find(|evaluation| evaluation.timing == timing)
            .expect("these settings were evaluated")
    }

    /// Whether `evaluation` is on the Pareto front of recovery time and needless elections: no
    /// other settings are at least as good in both, and better in one.
    pub(crate) fn is_on_pareto_front(&self, evaluation: &TimingEvaluation) -> bool {
        let objectives = |evaluation: &TimingEvaluation| {
            [recovery_ms_with_bounds(evaluation)[0], evaluation.monthly_needless_elections()]
        };
        let own = objectives(evaluation);
        !evaluation.is_recovery_cut_off()
            && !self
                .evaluations
                .iter()
                .filter(|other| !other.is_recovery_cut_off())
                .map(objectives)
                .any(|other| other != own && other[0] <= own[0] && other[1] <= own[1])
    }
}

/// Returns the recovery time after a crash as `[mean, lower bound, upper bound]`. This is the time
/// without a leader, or the election timeout if that time is not estimated.
pub(crate) fn recovery_ms_with_bounds(evaluation: &TimingEvaluation) -> [f64; 3] {
    let timeout = [evaluation.timing.election_timeout.min.as_secs_f64() * 1e3; 3];
    evaluation.no_leader_ms.as_ref().map_or(timeout, |outage| {
        let mean = outage.summary.mean;
        let [low, high] = outage.interval().unwrap_or([mean; 2]);
        [mean, low, high]
    })
}

/// Runs one round of the search, on the input files that `runner` has written.
pub(crate) fn run_search_round(
    runner: &TimingEvaluator<'_>,
    cluster: &ClusterToTune,
    current_timing: RaftTiming,
) -> Result<SearchRoundResult, TuningAbortReason> {
    let machine = &cluster.host_profile.hardware;
    let mut candidates = (cluster.system.timings_to_try)();
    // Votes must arrive before the next election starts.
    candidates.retain(|timing| {
        (cluster.system.to_store_timing)(*timing).election_timeout.min
            > round_trip_at_quantile(machine, P50_PPM)
    });
    let by_timeout: Vec<&[RaftTiming]> =
        candidates.chunk_by(|a, b| a.election_timeout.min == b.election_timeout.min).collect();
    let first = first_stable_timing(runner, cluster, &candidates)?;
    let index = first
        .and_then(|first| by_timeout.iter().position(|group| group.contains(&first)))
        .unwrap_or(by_timeout.len());
    let mut tried = by_timeout[index.saturating_sub(NEIGHBOURS_PER_SIDE)
        ..by_timeout.len().min(index + NEIGHBOURS_PER_SIDE + 1)]
        .concat();
    let vendor_advice = (cluster.system.vendor_advice)(machine);
    tried.extend([current_timing].into_iter().chain(vendor_advice.shortest_timing));
    tried.sort_by_key(|t| (t.election_timeout.min, t.heartbeat, t.election_timeout.max, t.tick));
    tried.dedup();
    let evaluations = runner.for_rough_estimate().evaluate(cluster, &tried)?;
    let sensitivity_runner = runner.with_fewer_seeds(4);
    let mut result = SearchRoundResult {
        sensitivity_seed_count: sensitivity_runner.seed_range.end
            - sensitivity_runner.seed_range.start,
        seed_range: runner.seed_range.clone(),
        evaluations,
        current_timing,
        vendor_advice,
        sensitivity_checks: Vec::new(),
    };
    // With all seeds, the best settings may turn out unstable. The next best then need all seeds
    // too.
    while let Some(index) = result.index_needing_more_seeds() {
        result.evaluations[index] =
            runner.evaluate(cluster, &[result.evaluations[index].timing])?.remove(0);
    }
    let Some(best) = result.best().map(|evaluation| evaluation.timing) else { return Ok(result) };
    candidates.retain(|timing| {
        timing.election_timeout.min >= best.election_timeout.min && *timing != best
    });
    candidates.insert(0, best);
    for (suffix, change, cluster) in cluster.sensitivity_variants() {
        let runner = TimingEvaluator {
            dir: runner.dir.join(format!("other_{suffix}")),
            ..sensitivity_runner.clone()
        };
        runner.write_input_files(&cluster)?;
        let evaluation = match first_stable_timing(&runner, &cluster, &candidates)? {
            Some(timing) => runner.for_rough_estimate().evaluate(&cluster, &[timing])?.pop(),
            None => None,
        };
        result.sensitivity_checks.push((change, evaluation));
    }
    Ok(result)
}

/// Returns the first of `candidates` that is stable.
fn first_stable_timing(
    runner: &TimingEvaluator<'_>,
    cluster: &ClusterToTune,
    candidates: &[RaftTiming],
) -> Result<Option<RaftTiming>, TuningAbortReason> {
    for timing in candidates {
        let is_stable = |seeds| runner.keeps_leader_stable(cluster, *timing, seeds);
        if is_stable(2)? && is_stable(16)? && is_stable(u64::MAX)? {
            return Ok(Some(*timing));
        }
    }
    Ok(None)
}
