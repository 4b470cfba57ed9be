//! The search for one row. It is pure: a [`Trials`] says whether a seed meets the requirements.
//!
//! Each setting has a *ladder* of values, whose rung 0 is the most desirable one, such as the
//! shortest timeout. A *point* has a rung for each setting.
//!
//! Most points are only *screened*: they run the few *witnesses*, which are the runs that have
//! rejected some point before, and stop at the first that fails. The search
//!
//! 1. *repairs* a point that fails, by the smallest move of one setting that satisfies the failing
//!    run, until the point holds;
//! 2. brackets and bisects each setting's *edge*, the last rung that holds with the others as they
//!    are, and moves the setting to its margin. It repeats that until no setting moves;
//! 3. runs all of the search's seeds at each edge;
//! 4. confirms the point on seeds that nothing has used.
//!
//! A run that fails in step 3 or 4 becomes a witness, and the search continues with step 1.
//!
//! Results need not be monotonic. A point that has failed once is never used again, and no edge is
//! beyond it. The search is local, though: it can miss a narrow region in which several settings
//! must change together.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The distances in rungs at which a repair looks for a value that helps. Positive ones lead away
/// from rung 0, which is where most requirements are met. Ten rungs are about a factor of ten.
const REPAIR_STEPS: [isize; 6] = [2, 5, 10, -2, -5, -10];
/// The last resort for a bound whose metric shows no progress, such as a count of elections. A run
/// with extreme values can be very slow, so a check that keeps failing does not get it.
const FAR_REPAIR_STEP: isize = 20;
/// The moves after which a repair gives up.
const REPAIR_MOVES_MAX: usize = 64;
/// A repair also gives up when a requirement has come back this often after another one. Two
/// requirements can otherwise push two settings further and further.
const RELAPSES_MAX: usize = 3;
/// The rounds of step 2 in which a setting may move towards rung 0. The later ones only add margin,
/// so that settings which depend on each other cannot oscillate.
const TIGHTENING_ROUNDS_MAX: usize = 8;
/// The rounds after which margins are reported as they are.
const ROUNDS_MAX: usize = 24;
/// The conditions that do not set an edge run one in this many of the search's seeds there.
const OTHER_CONDITIONS_DIVISOR: u64 = 3;
/// A confirmation has this many times the seeds of the search.
const CONFIRMATION_FACTOR: u64 = 2;
/// Requirements that fail on this many sets of new seeds fail at random, whatever the settings.
const CONFIRMATIONS_MAX: u64 = 5;

/// A rung for each setting.
pub type Point = Vec<usize>;

/// The values that a setting can have.
#[derive(Clone, Debug)]
pub struct Ladder {
    /// Positive and monotonic, the most desirable first.
    pub amounts: Vec<f64>,
    /// The user's limit in the desirable direction. The rungs before it only measure the margin.
    pub limit: Option<usize>,
}

impl Ladder {
    /// By how much the larger of two rungs exceeds the smaller, as a fraction.
    pub fn distance(&self, a: usize, b: usize) -> f64 {
        let ratio = self.amounts[a] / self.amounts[b];
        ratio.max(1.0 / ratio) - 1.0
    }

    /// The first rung that is at least `margin` from `edge`, or else the last one.
    fn rung_with_margin(&self, edge: usize, margin: f64) -> usize {
        let is_far_enough = |rung: &usize| has_margin(self.distance(edge, *rung), margin);
        (edge..self.amounts.len()).find(is_far_enough).unwrap_or(self.amounts.len() - 1)
    }

    /// The rungs that may be chosen.
    pub fn allowed(&self) -> Range<usize> {
        self.limit.unwrap_or(0)..self.amounts.len()
    }
}

/// Whether a [`Ladder::distance`] is at least `margin`, although 1.2 / 1 - 1 is slightly below 0.2.
pub(crate) fn has_margin(distance: f64, margin: f64) -> bool {
    distance >= margin - 1e-9
}

/// One seed under one condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub condition: usize,
    pub seed: u64,
}

/// What a run can fail to meet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requirement {
    /// The scenario accepts the values.
    Valid,
    /// The run tests what it should.
    Conclusive,
    /// The check with this name holds.
    Check(String),
    /// This bound holds.
    Bound(String),
}

/// A requirement that a run has not met.
#[derive(Clone, Debug, PartialEq)]
pub struct Breach {
    pub requirement: Requirement,
    /// Orders the breaches of one requirement: less is closer to meeting it.
    pub excess: f64,
    /// What happened, for the user.
    pub text: String,
}

/// A run that has failed.
#[derive(Clone, Debug, PartialEq)]
pub struct Rejection {
    pub point: Point,
    pub run: Run,
    /// Never empty. The first is the one to cure and to report.
    pub breaches: Vec<Breach>,
}

impl Rejection {
    pub(crate) fn main_breach(&self) -> &Breach {
        &self.breaches[0]
    }

    fn breach_of(&self, requirement: &Requirement) -> Option<&Breach> {
        self.breaches.iter().find(|breach| breach.requirement == *requirement)
    }
}

/// Runs seeds for a search.
pub trait Trials {
    type Error;

    /// Returns the first of `runs` that fails at `point`. The same run at the same point must give
    /// the same result again, and is expected to cost nothing then.
    fn first_rejection(
        &mut self,
        point: &Point,
        runs: &[Run],
    ) -> Result<Option<Rejection>, Self::Error>;
}

/// The inputs of a search.
#[derive(Clone, Debug)]
pub struct SearchPlan {
    /// One for each setting, in the order in which they are chosen.
    pub ladders: Vec<Ladder>,
    pub condition_count: usize,
    /// The seeds that find the edges. Confirmations use those that follow.
    pub seeds: Range<u64>,
    /// The wanted distance from each edge, as a fraction.
    pub margin: f64,
}

/// The last rung of a setting that holds.
#[derive(Clone, Debug, PartialEq)]
pub struct Edge {
    pub rung: usize,
    /// Why the rung before it does not, unless the ladder ends here.
    pub beyond: Option<Rejection>,
}

impl Edge {
    /// Whether a requirement fails beyond the edge. Otherwise the values have only run out.
    pub(crate) fn is_set_by_a_run(&self) -> bool {
        self.beyond.as_ref().is_some_and(|it| it.main_breach().requirement != Requirement::Valid)
    }
}

/// The result of a search.
#[derive(Clone, Debug, PartialEq)]
pub enum Finding {
    /// `point` holds under every condition in `seeds`, none of which was used to find it.
    Confirmed { point: Point, edges: Vec<Edge>, seeds: Range<u64> },
    /// No point was found. These are the closest misses of the requirements that were in the way.
    Infeasible(Vec<Rejection>),
    /// Every point that was found failed on new seeds, the last one like this.
    Unconfirmed(Rejection),
}

/// Searches from the point `start`.
pub fn search<T: Trials>(
    plan: &SearchPlan,
    start: Point,
    trials: &mut T,
) -> Result<Finding, T::Error> {
    assert!(!plan.seeds.is_empty() && plan.condition_count > 0);
    assert_eq!(start.len(), plan.ladders.len());
    assert!(plan.ladders.iter().zip(&start).all(|(ladder, rung)| ladder.allowed().contains(rung)));
    let mut state = Search {
        plan,
        trials,
        witnesses: plan.runs(plan.seeds.start..plan.seeds.start + 1),
        rejected: BTreeMap::new(),
        cured_by: BTreeMap::new(),
    };
    let seed_count = CONFIRMATION_FACTOR * (plan.seeds.end - plan.seeds.start);
    let mut point = start;
    let mut last_rejection = None;
    for attempt in 0..CONFIRMATIONS_MAX {
        let edges;
        (point, edges) = match state.settle(point)? {
            Ok(settled) => settled,
            Err(misses) => return Ok(Finding::Infeasible(misses)),
        };
        let first = plan.seeds.end + attempt * seed_count;
        let seeds = first..first + seed_count;
        last_rejection = state.test(&point, &plan.runs(seeds.clone()))?;
        if last_rejection.is_none() {
            return Ok(Finding::Confirmed { point, edges, seeds });
        }
    }
    Ok(Finding::Unconfirmed(last_rejection.expect("there was a confirmation")))
}

impl SearchPlan {
    /// Every condition of the first seed, then of the second, and so on.
    fn runs(&self, seeds: Range<u64>) -> Vec<Run> {
        let of_seed =
            |seed| (0..self.condition_count).map(move |condition| Run { condition, seed });
        seeds.flat_map(of_seed).collect()
    }
}

fn with_rung(point: &Point, setting: usize, rung: usize) -> Point {
    let mut moved = point.clone();
    moved[setting] = rung;
    moved
}

/// Success, or the closest misses of the requirements that were in the way.
type OrMisses<T> = Result<T, Vec<Rejection>>;

struct Search<'a, T> {
    plan: &'a SearchPlan,
    trials: &'a mut T,
    /// The one that failed last is first, because it is the most likely to fail next.
    witnesses: Vec<Run>,
    rejected: BTreeMap<Point, Rejection>,
    /// The setting that last helped with each requirement.
    cured_by: BTreeMap<Requirement, usize>,
}

impl<T: Trials> Search<'_, T> {
    /// Runs `runs` at `point`, unless it has already failed, and remembers a failure.
    fn test(&mut self, point: &Point, runs: &[Run]) -> Result<Option<Rejection>, T::Error> {
        if let Some(known) = self.rejected.get(point) {
            return Ok(Some(known.clone()));
        }
        let rejection = self.trials.first_rejection(point, runs)?;
        if let Some(rejection) = &rejection {
            self.witnesses.retain(|run| *run != rejection.run);
            self.witnesses.insert(0, rejection.run);
            self.rejected.insert(point.clone(), rejection.clone());
        }
        Ok(rejection)
    }

    fn screen(&mut self, point: &Point) -> Result<Option<Rejection>, T::Error> {
        self.test(point, &self.witnesses.clone())
    }

    /// Steps 1 to 3. It ends, because each repetition either counts as a round or rejects a point.
    fn settle(&mut self, mut point: Point) -> Result<OrMisses<(Point, Vec<Edge>)>, T::Error> {
        let settings = 0..point.len();
        let mut rounds = 0;
        loop {
            let rejected_before = self.rejected.len();
            let repaired = match self.repair(point, None)? {
                Ok(repaired) => repaired,
                Err(misses) => return Ok(Err(misses)),
            };
            point = repaired.clone();
            for setting in settings.clone().filter(|_| rounds < ROUNDS_MAX) {
                point = self.place(point, setting, rounds < TIGHTENING_ROUNDS_MAX)?;
            }
            if point != repaired {
                rounds += 1;
                continue;
            }
            let edges = settings.clone().map(|setting| self.find_edge(&point, setting));
            let edges = edges.collect::<Result<Vec<_>, _>>()?;
            // An edge that has only just been found may call for another margin.
            if self.rejected.len() == rejected_before && self.edges_hold(&point, &edges)? {
                return Ok(Ok((point, edges)));
            }
        }
    }

    /// Moves settings other than `frozen` until the point passes its screening.
    fn repair(
        &mut self,
        mut point: Point,
        frozen: Option<usize>,
    ) -> Result<OrMisses<Point>, T::Error> {
        let mut visited = BTreeSet::new();
        let mut misses = BTreeMap::new();
        // The requirements in the order in which they were in the way, without immediate repeats.
        let mut obstacles: Vec<Requirement> = Vec::new();
        while visited.len() < REPAIR_MOVES_MAX {
            let Some(rejection) = self.screen(&point)? else { return Ok(Ok(point)) };
            assert!(visited.insert(point), "a repair never returns to a point");
            let requirement = rejection.main_breach().requirement.clone();
            obstacles.push(requirement.clone());
            obstacles.dedup();
            if obstacles.iter().filter(|it| **it == requirement).count() > 1 + RELAPSES_MAX {
                break;
            }
            match self.cure(&rejection, frozen, &visited)? {
                Cure::Found(cured) => {
                    misses.insert(requirement, rejection);
                    point = cured;
                }
                Cure::OnlyVisited => {
                    misses.insert(requirement, rejection);
                    break;
                }
                // The other requirements are beside the point if this one cannot be met at all.
                Cure::Impossible { closest } => return Ok(Err(vec![closest])),
            }
        }
        Ok(Err(misses.into_values().collect()))
    }

    /// Finds the smallest move of one setting after which the run of `rejection` meets its
    /// requirement. Each attempt costs only that run.
    fn cure(
        &mut self,
        rejection: &Rejection,
        frozen: Option<usize>,
        visited: &BTreeSet<Point>,
    ) -> Result<Cure, T::Error> {
        let Rejection { point, .. } = rejection;
        let requirement = &rejection.main_breach().requirement;
        let usual = self.cured_by.get(requirement).copied();
        let mut settings: Vec<usize> = (0..point.len()).filter(|it| Some(*it) != frozen).collect();
        settings.sort_by_key(|setting| usual != Some(*setting));
        let mut closest = rejection.clone();
        let mut leads_back = false;
        let far_step = matches!(requirement, Requirement::Bound(_)).then_some(FAR_REPAIR_STEP);
        for step in REPAIR_STEPS.into_iter().chain(far_step) {
            for &setting in &settings {
                let allowed = self.plan.ladders[setting].allowed();
                let mut cured = point[setting]
                    .saturating_add_signed(step)
                    .clamp(allowed.start, allowed.end - 1);
                let mut uncured = point[setting];
                // A log stays small if an absurd timeout makes the writes fail. So once a setting
                // is known to help, the others must do so without breaking anything else.
                let only_breaks = usual.is_some_and(|usual| usual != setting).then_some(rejection);
                let mut cures =
                    |rung| self.cures(&with_rung(point, setting, rung), only_breaks, &mut closest);
                if cured == uncured || !cures(cured)? {
                    continue;
                }
                while cured.abs_diff(uncured) > 1 {
                    let middle = cured.midpoint(uncured);
                    if cures(middle)? {
                        cured = middle;
                    } else {
                        uncured = middle;
                    }
                }
                let cured = with_rung(point, setting, cured);
                if !visited.contains(&cured) {
                    self.cured_by.insert(requirement.clone(), setting);
                    return Ok(Cure::Found(cured));
                }
                leads_back = true;
            }
        }
        if leads_back {
            return Ok(Cure::OnlyVisited);
        }
        // If the metric was best at the end of the reach, the cure may be beyond it.
        let distance = closest.point.iter().zip(point).map(|(a, b)| a.abs_diff(*b)).max();
        let is_at_reach = REPAIR_STEPS.iter().all(|step| Some(step.unsigned_abs()) <= distance);
        if is_at_reach && !visited.contains(&closest.point) {
            return Ok(Cure::Found(closest.point));
        }
        Ok(Cure::Impossible { closest })
    }

    /// Whether the run of `closest` meets its main requirement at `point`. Updates `closest` if it
    /// does not, but misses it by less. With `only_breaks`, the run does not count if it breaks a
    /// requirement which that rejection has met.
    fn cures(
        &mut self,
        point: &Point,
        only_breaks: Option<&Rejection>,
        closest: &mut Rejection,
    ) -> Result<bool, T::Error> {
        let Some(rejection) = self.trials.first_rejection(point, &[closest.run])? else {
            return Ok(true);
        };
        self.rejected.entry(point.clone()).or_insert_with(|| rejection.clone());
        let is_new = |breach: &Breach| {
            only_breaks.is_some_and(|before| before.breach_of(&breach.requirement).is_none())
        };
        if rejection.breaches.iter().any(is_new) {
            return Ok(false);
        }
        let Some(breach) = rejection.breach_of(&closest.main_breach().requirement) else {
            // Values that cannot even be run meet nothing.
            return Ok(rejection.breach_of(&Requirement::Valid).is_none());
        };
        if breach.excess < closest.main_breach().excess {
            *closest = Rejection { breaches: vec![breach.clone()], ..rejection };
        }
        Ok(false)
    }

    /// Brackets and bisects the edge of `setting`, from a `point` that holds.
    fn find_edge(&mut self, point: &Point, setting: usize) -> Result<Edge, T::Error> {
        let at = |rung| with_rung(point, setting, rung);
        let mut holding = point[setting];
        let mut failing = (0..holding).rev().find(|rung| self.rejected.contains_key(&at(*rung)));
        let mut step = 1;
        while holding > failing.map_or(0, |rung| rung + 1) {
            let rung = failing.map_or(holding.saturating_sub(step), |rung| rung.midpoint(holding));
            step *= 2;
            match self.screen(&at(rung))? {
                Some(_) => failing = Some(rung),
                None => holding = rung,
            }
        }
        Ok(Edge { rung: holding, beyond: failing.map(|rung| self.rejected[&at(rung)].clone()) })
    }

    /// Moves `setting` to its margin, or as close to that as the requirements allow.
    fn place(
        &mut self,
        point: Point,
        setting: usize,
        may_tighten: bool,
    ) -> Result<Point, T::Error> {
        let ladder = &self.plan.ladders[setting];
        let current = point[setting];
        let edge = self.find_edge(&point, setting)?;
        // Nothing is known about such a setting, and an extreme value could distort the others.
        if !edge.is_set_by_a_run() && ladder.limit.is_none() {
            return Ok(point);
        }
        let target =
            ladder.rung_with_margin(edge.rung, self.plan.margin).max(ladder.allowed().start);
        for rung in (target..current).filter(|_| may_tighten) {
            let tighter = with_rung(&point, setting, rung);
            if self.screen(&tighter)?.is_none() {
                return Ok(tighter);
            }
        }
        // A longer election timeout, for one, may need a longer request timeout.
        for rung in (current + 1..=target).rev() {
            if let Ok(safer) = self.repair(with_rung(&point, setting, rung), Some(setting))? {
                return Ok(safer);
            }
        }
        Ok(point)
    }

    /// Step 3.
    fn edges_hold(&mut self, point: &Point, edges: &[Edge]) -> Result<bool, T::Error> {
        let seeds = self.plan.seeds.clone();
        let fewer_seeds_end =
            seeds.start + (seeds.end - seeds.start).div_ceil(OTHER_CONDITIONS_DIVISOR);
        for (setting, edge) in edges.iter().enumerate() {
            let sets_edge = |run: &Run| {
                edge.beyond.as_ref().is_some_and(|beyond| beyond.run.condition == run.condition)
            };
            let mut runs = self.plan.runs(seeds.clone());
            runs.retain(|run| sets_edge(run) || run.seed < fewer_seeds_end);
            runs.sort_by_key(|run| !sets_edge(run));
            if self.test(&with_rung(point, setting, edge.rung), &runs)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The result of looking for a move that meets one requirement in one run.
enum Cure {
    /// The run meets the requirement at this point, or at least comes closer to it.
    Found(Point),
    /// The moves that help lead to points that have failed another requirement.
    OnlyVisited,
    Impossible {
        closest: Rejection,
    },
}
