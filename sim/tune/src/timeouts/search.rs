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
use super::trial::{Bench, Halt, Price};
use crate::machine::round_trip;
use crate::machine::shape::HALF;
use crate::systems::{Advice, Timing};

/// How many timeouts to evaluate on each side of the first stable one.
const AROUND: usize = 2;

/// The result of one round of the search.
pub struct Answer {
    /// The seeds that the round ran.
    pub seeds: Range<u64>,
    /// All settings that were evaluated, in ascending order of election timeout.
    pub prices: Vec<Price>,
    /// The user's current settings.
    pub today: Timing,
    /// The recommendation of the system's developers.
    pub advice: Advice,
    /// The sensitivity checks: each variant's description, and its first stable settings, if any.
    pub moves: Vec<(String, Option<Price>)>,
}

impl Answer {
    /// Returns the stable settings with the shortest time without a leader. If that time is not
    /// estimated for the system, returns those with the shortest timeout.
    pub fn best(&self) -> Option<&Price> {
        let holding = self.prices.iter().filter(|price| price.holds());
        holding.min_by(|a, b| waited_ms(a)[0].total_cmp(&waited_ms(b)[0]))
    }

    /// Returns the index of an evaluation of the best, current or advised settings that has not yet
    /// used all seeds.
    fn unconfirmed(&self) -> Option<usize> {
        let named = [self.best().map(|best| best.timing), Some(self.today), self.advice.timing];
        let all = (self.seeds.end - self.seeds.start) as usize;
        self.prices
            .iter()
            .position(|price| named.contains(&Some(price.timing)) && price.needless.seeds < all)
    }

    /// Returns the evaluation of `timing`. Panics if there is none; the current and advised
    /// settings always have one.
    pub fn price(&self, timing: Timing) -> &Price {
        self.prices
            .iter()
            .find(|price| price.timing == timing)
            .expect("these settings were evaluated")
    }

    /// Whether `evaluation` is on the Pareto front of recovery time and needless elections: no
    /// other settings are at least as good in both, and better in one.
    pub fn is_on_front(&self, price: &Price) -> bool {
        let both = |price: &Price| [waited_ms(price)[0], price.monthly()[0]];
        let own = both(price);
        !self
            .prices
            .iter()
            .map(both)
            .any(|other| other != own && other[0] <= own[0] && other[1] <= own[1])
    }
}

/// Returns the recovery time after a crash as `[mean, lower bound, upper bound]`. This is the time
/// without a leader, or the election timeout if that time is not estimated.
pub fn waited_ms(price: &Price) -> [f64; 3] {
    let timeout = [price.timing.election.min.as_secs_f64() * 1e3; 3];
    price.no_leader.as_ref().map_or(timeout, |s| [s.mean, s.ci[0], s.ci[1]])
}

/// Runs one round of the search.
pub fn answer(bench: &Bench<'_>, case: &Case, today: Timing) -> Result<Answer, Halt> {
    bench.prepare(case)?;
    bench.vet(case)?;
    let machine = &case.machine.hardware;
    let mut ladder = (case.system.candidates)();
    // Votes must arrive before the next election starts.
    ladder.retain(|timing| (case.system.ours)(*timing).election.min > round_trip(machine, HALF));
    let rungs: Vec<&[Timing]> = ladder.chunk_by(|a, b| a.election.min == b.election.min).collect();
    let first = climb(bench, case, &ladder)?;
    let at = first
        .and_then(|first| rungs.iter().position(|rung| rung.contains(&first)))
        .unwrap_or(rungs.len());
    let mut tried = rungs[at.saturating_sub(AROUND)..rungs.len().min(at + AROUND + 1)].concat();
    let advice = (case.system.advice)(machine);
    tried.extend([today].into_iter().chain(advice.timing));
    tried.sort_by_key(|t| (t.election.min, t.heartbeat, t.election.max, t.tick));
    tried.dedup();
    let prices = bench.rough().prices(case, &tried)?;
    let mut answer =
        Answer { seeds: bench.seeds.clone(), prices, today, advice, moves: Vec::new() };
    // With all seeds, the best settings may turn out unstable. The next best then need all seeds
    // too.
    while let Some(at) = answer.unconfirmed() {
        answer.prices[at] = bench.prices(case, &[answer.prices[at].timing])?.remove(0);
    }
    let Some(best) = answer.best().map(|price| price.timing) else { return Ok(answer) };
    ladder.retain(|timing| timing.election.min >= best.election.min && *timing != best);
    ladder.insert(0, best);
    for (word, change, case) in case.others() {
        let bench = Bench { dir: bench.dir.join(format!("other_{word}")), ..bench.part(4) };
        bench.prepare(&case)?;
        let price = match climb(&bench, &case, &ladder)? {
            Some(timing) => bench.rough().prices(&case, &[timing])?.pop(),
            None => None,
        };
        answer.moves.push((change, price));
    }
    Ok(answer)
}

/// Returns the first of `candidates` that is stable.
fn climb(bench: &Bench<'_>, case: &Case, ladder: &[Timing]) -> Result<Option<Timing>, Halt> {
    for timing in ladder {
        let holds = |seeds| bench.holds(case, *timing, seeds);
        if holds(2)? && holds(16)? && holds(u64::MAX)? {
            return Ok(Some(*timing));
        }
    }
    Ok(None)
}
