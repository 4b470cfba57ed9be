//! Which settings are tried. A system's candidates are a ladder of election time-outs. It is climbed until
//! one holds, each rung first under two seeds, which is enough for most to fail; then the rungs around that
//! one get rough prices. All seeds go to the best of them, to today's settings, and to those that the
//! system's makers advise.
//!
//! What would move the answer is the same climb in a case that differs in one thing, from the recommended
//! rung on: each of those changes is for the worse. Five climbs would cost more than the answer, so they get
//! a quarter of the seeds.

use std::ops::Range;

use super::case::Case;
use super::trial::{Bench, Halt, Price};
use crate::machine::round_trip;
use crate::machine::shape::HALF;
use crate::systems::{Advice, Timing};

/// Rungs on either side of the first that holds.
const AROUND: usize = 2;

/// What a round of seeds came to.
pub struct Answer {
    /// Its seeds.
    pub seeds: Range<u64>,
    /// All settings that have a price, by their election time-out.
    pub prices: Vec<Price>,
    /// Today's settings.
    pub today: Timing,
    /// What the system's makers say.
    pub advice: Advice,
    /// Changes, each with the settings that hold then.
    pub moves: Vec<(String, Option<Price>)>,
}

impl Answer {
    /// Of the settings that hold, those with the least time without a leader; where that has no number, those
    /// with the shortest time-out.
    pub fn best(&self) -> Option<&Price> {
        let holding = self.prices.iter().filter(|price| price.holds());
        holding.min_by(|a, b| waited_ms(a)[0].total_cmp(&waited_ms(b)[0]))
    }

    /// The place of a price that is shown by name, and has not had all seeds.
    fn unconfirmed(&self) -> Option<usize> {
        let named = [self.best().map(|best| best.timing), Some(self.today), self.advice.timing];
        let all = (self.seeds.end - self.seeds.start) as usize;
        self.prices
            .iter()
            .position(|price| named.contains(&Some(price.timing)) && price.needless.seeds < all)
    }

    /// The price of today's or of advised settings.
    pub fn price(&self, timing: Timing) -> &Price {
        self.prices.iter().find(|price| price.timing == timing).expect("they were tried")
    }

    /// Whether no other settings are at least as good in both, and better in one.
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

/// What a crash costs, with its interval: the time without a leader, or else the time-out.
pub fn waited_ms(price: &Price) -> [f64; 3] {
    let timeout = [price.timing.election.min.as_secs_f64() * 1e3; 3];
    price.no_leader.as_ref().map_or(timeout, |s| [s.mean, s.ci[0], s.ci[1]])
}

/// One round.
pub fn answer(bench: &Bench<'_>, case: &Case, today: Timing) -> Result<Answer, Halt> {
    bench.prepare(case)?;
    bench.vet(case)?;
    let machine = &case.machine.hardware;
    let mut ladder = (case.system.candidates)();
    // Votes have to come back before the next election begins.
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
    // With all seeds the best may fail, and another one be the best.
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

/// The first of these settings that holds.
fn climb(bench: &Bench<'_>, case: &Case, ladder: &[Timing]) -> Result<Option<Timing>, Halt> {
    for timing in ladder {
        let holds = |seeds| bench.holds(case, *timing, seeds);
        if holds(2)? && holds(16)? && holds(u64::MAX)? {
            return Ok(Some(*timing));
        }
    }
    Ok(None)
}
