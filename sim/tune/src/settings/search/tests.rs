//! Searches in made-up systems whose feasible regions are known.

use std::convert::Infallible;

use proptest::prelude::*;

use super::*;

const RUNG_COUNT: usize = 60;
const SEEDS: Range<u64> = 0..10;
/// Two rungs of [`ladder`].
const MARGIN: f64 = 0.5;

fn ladder() -> Ladder {
    Ladder {
        amounts: (0..RUNG_COUNT).map(|rung| 1.25_f64.powi(rung as i32)).collect(),
        limit: None,
    }
}

fn plan(setting_count: usize) -> SearchPlan {
    SearchPlan {
        ladders: vec![ladder(); setting_count],
        condition_count: 2,
        seeds: SEEDS,
        margin: MARGIN,
    }
}

/// A system given by the excess of each requirement, which is met if that is not positive.
struct Model<F> {
    excesses: F,
    /// Each distinct run, in order.
    log: Vec<(Point, Run)>,
}

impl<F: Fn(&[i64], Run) -> Vec<i64>> Trials for Model<F> {
    type Error = Infallible;

    fn first_rejection(
        &mut self,
        point: &Point,
        runs: &[Run],
    ) -> Result<Option<Rejection>, Infallible> {
        let rungs: Vec<i64> = point.iter().map(|rung| *rung as i64).collect();
        for &run in runs {
            if !self.log.iter().any(|(at, logged)| *logged == run && at == point) {
                self.log.push((point.clone(), run));
            }
            let excesses = (self.excesses)(&rungs, run).into_iter().enumerate();
            let breach = |(index, excess): (usize, i64)| Breach {
                requirement: Requirement::Bound(index.to_string()),
                excess: excess as f64,
                text: String::new(),
            };
            let breaches: Vec<_> = excesses.filter(|(_, excess)| *excess > 0).map(breach).collect();
            if !breaches.is_empty() {
                return Ok(Some(Rejection { point: point.clone(), run, breaches }));
            }
        }
        Ok(None)
    }
}

fn solve(
    plan: &SearchPlan,
    start: &[usize],
    excesses: impl Fn(&[i64], Run) -> Vec<i64>,
) -> (Finding, Vec<(Point, Run)>) {
    let mut model = Model { excesses, log: Vec::new() };
    let Ok(finding) = search(plan, start.to_vec(), &mut model);
    (finding, model.log)
}

#[track_caller]
fn confirmed(finding: Finding) -> (Point, Vec<Edge>, Range<u64>) {
    let Finding::Confirmed { point, edges, seeds } = finding else { panic!("{finding:?}") };
    (point, edges, seeds)
}

/// A number from 0 to `limit` that depends on all of `inputs`.
fn noise(inputs: &[i64], limit: i64) -> i64 {
    let mix = |state: u64, input: &i64| {
        let product = (state ^ *input as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 29)
    };
    (inputs.iter().fold(0x1234_5678, mix) % (limit as u64 + 1)) as i64
}

proptest! {
    #[test]
    fn monotonic_edge_is_found_from_either_side_with_few_runs(edge in 1..40_i64, start in 0..RUNG_COUNT) {
        let (finding, log) = solve(&plan(1), &[start], |at, _| vec![edge - at[0]]);
        let (point, edges, _) = confirmed(finding);
        prop_assert_eq!((point[0] as i64, edges[0].rung as i64), (edge + 2, edge));
        prop_assert_eq!(&edges[0].beyond.as_ref().unwrap().point, &[edge as usize - 1]);
        let far_from_edge = log.iter().filter(|(at, _)| (at[0] as i64 - edge).abs() > 2).count();
        prop_assert!(far_from_edge <= 16 && log.len() <= 80, "{far_from_edge} of {}", log.len());
    }

    #[test]
    fn edge_is_that_of_the_worst_seed(salt: i64, start in 0..RUNG_COUNT) {
        let needs = |run: Run| if run.condition == 1 { 20 + noise(&[salt, run.seed as i64], 4) } else { 5 };
        let (finding, _) = solve(&plan(1), &[start], |at, run| vec![needs(run) - at[0]]);
        let (point, edges, _) = confirmed(finding);
        let worst = SEEDS.map(|seed| needs(Run { condition: 1, seed })).max().unwrap();
        prop_assert!((worst..=24).contains(&(edges[0].rung as i64)));
        prop_assert_eq!(point[0], edges[0].rung + 2);
    }

    /// Each run has its own threshold at each point, so a value can fail between two that hold.
    #[test]
    fn noisy_result_is_confirmed_on_unused_seeds(salt: i64, start in 0..RUNG_COUNT) {
        let excess = |at: &[i64], run: Run| {
            vec![20 + noise(&[salt, at[0], run.seed as i64, run.condition as i64], 5) - at[0]]
        };
        let (finding, log) = solve(&plan(1), &[start], excess);
        let (point, edges, seeds) = confirmed(finding);
        let confirmation: Vec<_> = log.iter().filter(|(_, run)| seeds.contains(&run.seed)).collect();
        prop_assert_eq!(confirmation.len(), 40);
        prop_assert!(confirmation.iter().all(|(at, _)| *at == point));
        for (at, run) in log.iter().filter(|(at, _)| (edges[0].rung..=point[0]).contains(&at[0])) {
            prop_assert!(excess(&[at[0] as i64], *run)[0] <= 0, "{at:?} is within the margin");
        }
        prop_assert!(point[0] <= 27);
    }

    #[test]
    fn narrow_window_is_found_and_limits_the_margin(
        low in 20..30_i64, width in 0..5_i64, start in 10..40_usize,
    ) {
        let (finding, _) = solve(&plan(1), &[start], |at, run| match run.condition {
            0 => vec![low - at[0], 0],
            _ => vec![0, at[0] - (low + width)],
        });
        let (point, edges, _) = confirmed(finding);
        prop_assert_eq!((point[0] as i64, edges[0].rung as i64), (low + width.min(2), low));
    }

    #[test]
    fn empty_window_names_both_requirements(low in 20..30_i64, gap in 1..6_i64, start in 10..34_usize) {
        let (finding, log) = solve(&plan(1), &[start], |at, _| vec![low - at[0], at[0] - (low - gap)]);
        let Finding::Infeasible(misses) = finding else { panic!("{finding:?}") };
        let missed: Vec<_> = misses.iter().map(|it| (it.point[0] as i64, it.main_breach().excess)).collect();
        prop_assert_eq!(missed, [(low - gap, gap as f64), (low, gap as f64)]);
        prop_assert!(log.len() <= 40, "{}", log.len());
    }

    /// Like an election timeout, a request timeout that must outlast it, and a snapshot interval.
    #[test]
    fn dependent_settings_all_get_their_margins(
        first in 5..25_i64, gap in 0..8_i64, third in 5..25_i64, start in [0..40_usize, 0..40, 0..40],
    ) {
        let excesses = |at: &[i64], _| vec![first - at[0], at[0] + gap - at[1], third - at[2]];
        let (point, edges, _) = confirmed(solve(&plan(3), &start, excesses).0);
        let expected = [first + 2, first + gap + 4, third + 2].map(|rung| rung as usize);
        prop_assert_eq!(&point, &expected);
        prop_assert!(edges.iter().zip(&point).all(|(edge, rung)| edge.rung + 2 == *rung));
    }

    #[test]
    fn search_ends_in_any_system_and_confirms_only_what_held(salt: i64, rarity in 1..200_i64) {
        let excesses = |at: &[i64], run: Run| {
            let fails = |which| noise(&[salt, which, at[0], at[1], run.seed as i64], rarity) == 0;
            vec![i64::from(fails(0)), i64::from(fails(1))]
        };
        if let (Finding::Confirmed { point, seeds, .. }, _) = solve(&plan(2), &[30, 30], excesses) {
            let at = [point[0] as i64, point[1] as i64];
            prop_assert!(plan(2).runs(seeds).into_iter().all(|run| excesses(&at, run) == [0, 0]));
        }
    }
}

#[test]
fn failed_confirmation_moves_the_value_and_uses_other_seeds() {
    let (finding, _) =
        solve(&plan(1), &[10], |at, run| vec![if run.seed == 17 { 30 } else { 20 } - at[0]]);
    let (point, edges, seeds) = confirmed(finding);
    assert_eq!((point[0], edges[0].rung, seeds), (32, 30, 30..50));
    assert_eq!(edges[0].beyond.as_ref().unwrap().run.seed, 17);
}

#[test]
fn value_that_keeps_failing_on_new_seeds_is_not_recommended() {
    let needs = |seed: u64| 5 * ((seed as i64 + 10) / 20);
    let (finding, _) = solve(&plan(1), &[10], |at, run| vec![1 + needs(run.seed) - at[0]]);
    assert!(matches!(&finding, Finding::Unconfirmed(it) if it.run.seed == 90), "{finding:?}");
}

#[test]
fn requirement_that_no_value_meets_is_reported_at_its_closest() {
    let (finding, _) = solve(&plan(1), &[30], |at, _| vec![3 + (at[0] - 35).abs()]);
    let Finding::Infeasible(misses) = finding else { panic!("{finding:?}") };
    let missed: Vec<_> = misses.iter().map(|it| (it.point[0], it.main_breach().excess)).collect();
    assert_eq!(missed, [(35, 3.0)]);
}

#[test]
fn setting_without_effect_has_no_edge_and_stays_at_its_start() {
    let (point, edges, _) = confirmed(solve(&plan(2), &[30, 30], |at, _| vec![10 - at[1]]).0);
    assert_eq!(point, [30, 12]);
    assert_eq!(edges.iter().map(Edge::is_set_by_a_run).collect::<Vec<_>>(), [false, true]);
}

#[test]
fn limit_is_chosen_only_if_it_has_the_margin() {
    let plan = SearchPlan { ladders: vec![Ladder { limit: Some(2), ..ladder() }], ..plan(1) };
    let chosen = |edge: i64| confirmed(solve(&plan, &[30], |at, _| vec![edge - at[0]]).0).0[0];
    assert_eq!([0, 1, 2].map(chosen), [2, 3, 4]);
}

/// Setting 0 meets the first requirement only by breaking the second, which setting 1 then undoes.
#[test]
fn requirements_that_chase_each_other_are_a_conflict() {
    let (finding, log) = solve(&plan(2), &[10, 10], |at, _| vec![1 + at[1] - at[0], at[0] - at[1]]);
    assert!(matches!(&finding, Finding::Infeasible(misses) if misses.len() == 2), "{finding:?}");
    let farthest = log.iter().flat_map(|(at, _)| at.clone()).max().unwrap();
    assert!(farthest <= 35, "{farthest}");
}

/// Setting 1 shrinks a log, but not enough in seed 1. Setting 0 empties it by failing the writes.
#[test]
fn requirement_is_not_cured_by_breaking_another_once_its_setting_is_known() {
    let (finding, _) = solve(&plan(2), &[10, 10], |at, run| {
        let writes_fail = at[0] >= 20;
        let log_size = (12 - at[1]).max(i64::from(run.seed == 1));
        vec![if writes_fail { 0 } else { log_size }, i64::from(writes_fail)]
    });
    let Finding::Infeasible(misses) = finding else { panic!("{finding:?}") };
    let missed: Vec<_> = misses.iter().map(|it| (it.point[0], it.run.seed)).collect();
    assert!(matches!(missed[..], [(..20, 1)]), "{missed:?}");
}
