//! Chooses which settings to try. A system's candidates are tried in ascending order of election
//! timeout until one is stable. Each is first run with two seeds, which rejects most unstable ones.
//! The candidates around the first stable one are then evaluated roughly, with a few seeds. Only
//! the best of them, the current settings and the advised settings are run with all seeds.
//!
//! The sensitivity checks repeat this search on variants with one input changed. Each change makes
//! conditions worse, so they start at the recommended timeout. Five more searches would cost more
//! than the main one, so they use a quarter of the seeds.

use std::ops::Range;

use super::case::Case;
use super::trial::{Evaluation, Halt, TrialRunner};
use crate::machine::round_trip;
use crate::machine::shape::P50;
use crate::systems::{Advice, Timing};

/// How many timeouts to evaluate on each side of the first stable one.
const NEIGHBOURS: usize = 2;

/// The result of one round of the search.
pub struct RoundResult {
    /// The seeds that the round ran.
    pub seeds: Range<u64>,
    /// All settings that were evaluated, in ascending order of election timeout.
    pub evaluations: Vec<Evaluation>,
    /// The user's current settings.
    pub current: Timing,
    /// The recommendation of the system's developers.
    pub advice: Advice,
    /// The sensitivity checks: each variant's description, and its first stable settings, if any.
    pub sensitivity: Vec<(String, Option<Evaluation>)>,
}

impl RoundResult {
    /// Returns the stable settings with the shortest time without a leader. If that time is not
    /// estimated for the system, returns those with the shortest timeout.
    pub fn best(&self) -> Option<&Evaluation> {
        let stable = self.evaluations.iter().filter(|evaluation| evaluation.is_stable());
        stable.min_by(|a, b| recovery_ms(a)[0].total_cmp(&recovery_ms(b)[0]))
    }

    /// Returns the index of an evaluation of the best, current or advised settings that has not yet
    /// used all seeds.
    fn unconfirmed(&self) -> Option<usize> {
        let named = [self.best().map(|best| best.timing), Some(self.current), self.advice.timing];
        let seed_count = (self.seeds.end - self.seeds.start) as usize;
        self.evaluations.iter().position(|evaluation| {
            named.contains(&Some(evaluation.timing)) && evaluation.needless.seeds < seed_count
        })
    }

    /// Returns the evaluation of `timing`. Panics if there is none; the current and advised
    /// settings always have one.
    pub fn evaluation(&self, timing: Timing) -> &Evaluation {
        self.evaluations
            .iter()
            .find(|evaluation| evaluation.timing == timing)
            .expect("these settings were evaluated")
    }

    /// Whether `evaluation` is on the Pareto front of recovery time and needless elections: no
    /// other settings are at least as good in both, and better in one.
    pub fn is_on_front(&self, evaluation: &Evaluation) -> bool {
        let objectives = |evaluation: &Evaluation| {
            [recovery_ms(evaluation)[0], evaluation.needless_per_month()[0]]
        };
        let own = objectives(evaluation);
        !self
            .evaluations
            .iter()
            .map(objectives)
            .any(|other| other != own && other[0] <= own[0] && other[1] <= own[1])
    }
}

/// Returns the recovery time after a crash as `[mean, lower bound, upper bound]`. This is the time
/// without a leader, or the election timeout if that time is not estimated.
pub fn recovery_ms(evaluation: &Evaluation) -> [f64; 3] {
    let timeout = [evaluation.timing.election.min.as_secs_f64() * 1e3; 3];
    evaluation.no_leader.as_ref().map_or(timeout, |s| [s.mean, s.ci[0], s.ci[1]])
}

/// Runs one round of the search.
pub fn run_round(
    runner: &TrialRunner<'_>,
    case: &Case,
    current: Timing,
) -> Result<RoundResult, Halt> {
    runner.prepare(case)?;
    runner.validate_disruptions(case)?;
    let machine = &case.machine.hardware;
    let mut candidates = (case.system.candidates)();
    // Votes must arrive before the next election starts.
    candidates.retain(|timing| {
        (case.system.store_timing)(*timing).election.min > round_trip(machine, P50)
    });
    let by_timeout: Vec<&[Timing]> =
        candidates.chunk_by(|a, b| a.election.min == b.election.min).collect();
    let first = first_stable(runner, case, &candidates)?;
    let index = first
        .and_then(|first| by_timeout.iter().position(|group| group.contains(&first)))
        .unwrap_or(by_timeout.len());
    let mut tried = by_timeout
        [index.saturating_sub(NEIGHBOURS)..by_timeout.len().min(index + NEIGHBOURS + 1)]
        .concat();
    let advice = (case.system.advice)(machine);
    tried.extend([current].into_iter().chain(advice.timing));
    tried.sort_by_key(|t| (t.election.min, t.heartbeat, t.election.max, t.tick));
    tried.dedup();
    let evaluations = runner.rough().evaluate(case, &tried)?;
    let mut result = RoundResult {
        seeds: runner.seeds.clone(),
        evaluations,
        current,
        advice,
        sensitivity: Vec::new(),
    };
    // With all seeds, the best settings may turn out unstable. The next best then need all seeds
    // too.
    while let Some(index) = result.unconfirmed() {
        result.evaluations[index] =
            runner.evaluate(case, &[result.evaluations[index].timing])?.remove(0);
    }
    let Some(best) = result.best().map(|evaluation| evaluation.timing) else { return Ok(result) };
    candidates.retain(|timing| timing.election.min >= best.election.min && *timing != best);
    candidates.insert(0, best);
    for (suffix, change, case) in case.variants() {
        let runner = TrialRunner {
            dir: runner.dir.join(format!("other_{suffix}")),
            ..runner.with_fewer_seeds(4)
        };
        runner.prepare(&case)?;
        let evaluation = match first_stable(&runner, &case, &candidates)? {
            Some(timing) => runner.rough().evaluate(&case, &[timing])?.pop(),
            None => None,
        };
        result.sensitivity.push((change, evaluation));
    }
    Ok(result)
}

/// Returns the first of `candidates` that is stable.
fn first_stable(
    runner: &TrialRunner<'_>,
    case: &Case,
    candidates: &[Timing],
) -> Result<Option<Timing>, Halt> {
    for timing in candidates {
        let is_stable = |seeds| runner.is_stable(case, *timing, seeds);
        if is_stable(2)? && is_stable(16)? && is_stable(u64::MAX)? {
            return Ok(Some(*timing));
        }
    }
    Ok(None)
}
