//! Tests the strategy against fake judges with a known failure condition. The necessary faults and
//! operations must remain, all others must be dropped, and irrelevant values must be simplified. No
//! simulation runs here.

use proptest::prelude::*;
use seed::trigger::TriggerSource;

use super::*;

/// A predicate that decides whether a case fails, given the operations that it issues.
type FailurePredicate<'a> = &'a dyn Fn(&ShrinkCase, &BTreeSet<ClientOpId>) -> bool;

/// A judge that evaluates a predicate instead of running a simulation, and counts its runs.
struct FakeShrinkJudge<'a> {
    failure_predicate: FailurePredicate<'a>,
    concurrency: usize,
    run_count: usize,
    runs_max: usize,
}

impl<'a> FakeShrinkJudge<'a> {
    fn new(failure_predicate: FailurePredicate<'a>, concurrency: usize) -> FakeShrinkJudge<'a> {
        FakeShrinkJudge { failure_predicate, concurrency, run_count: 0, runs_max: 100_000 }
    }

    fn evaluate(&self, case: &ShrinkCase) -> Option<FailingCase> {
        let is_issued = |op: &ClientOpId| !case.plan.mask.skips(op.0, op.1);
        let issued_ops: BTreeSet<ClientOpId> =
            (0..200).map(|op| (op % 7, op)).filter(is_issued).collect();
        (self.failure_predicate)(case, &issued_ops).then(|| FailingCase {
            case: case.clone(),
            asked: issued_ops,
            load: case.plan.load.unwrap_or(1_000_000_000),
            virtual_ns: 2_000_000_000,
            digest: String::new(),
        })
    }

    /// Shrinks a plan that consists of these faults.
    fn shrink_faults(&mut self, exact: Vec<FiredFault>) -> FailingCase {
        let plan = Plan { exact, ..Plan::default() };
        let start = self.evaluate(&ShrinkCase { plan, weave: 0 }).expect("the original fails");
        shrink(start, self)
    }
}

impl ShrinkJudge for FakeShrinkJudge<'_> {
    fn width(&self) -> usize {
        self.concurrency
    }

    fn judge(&mut self, cases: &[ShrinkCase]) -> Option<Vec<Option<FailingCase>>> {
        self.run_count += cases.len();
        (self.run_count <= self.runs_max)
            .then(|| cases.iter().map(|case| self.evaluate(case)).collect())
    }

    /// Returns a trigger for each fault whose recorded trigger has not been cleared.
    fn events(&mut self, case: &ShrinkCase) -> Vec<(usize, Timing)> {
        let event = |line: &FiredFault| {
            let source = TriggerSource::Event(line.trigger.split_once(" #")?.0.to_string());
            let on = Some("n2".to_string());
            Some(Timing::Triggered { source, on, nth: 3, after: 1_234_567 })
        };
        let lines = case.plan.exact.iter().enumerate();
        lines.filter_map(|(i, line)| Some((i, event(line)?))).collect()
    }

    fn improved(&mut self, _: &'static str, _: &FailingCase) {}
}

fn crash_fault(n: u64) -> FiredFault {
    FiredFault {
        kind: "crash".into(),
        hosts: vec!["n1".into(), "n2".into()],
        at: 1_234_567_890,
        lasts: 765_432_100,
        origin: (n, 1),
        ..FiredFault::default()
    }
}

/// Returns the id (`origin.0`) of each fault in a case.
fn fault_ids(case: &ShrinkCase) -> Vec<u64> {
    case.plan.exact.iter().map(|line| line.origin.0).collect()
}

/// Whether a case contains all of these fault ids.
fn has_all_fault_ids(case: &ShrinkCase, all: &BTreeSet<u64>) -> bool {
    all.is_subset(&fault_ids(case).into_iter().collect())
}

proptest! {
    #[test]
    #[ignore = "slow tier"]
    fn only_necessary_parts_remain_at_any_concurrency(
        needs in prop::collection::btree_set(0u64..30, 0..6),
        chosen in prop::collection::btree_set(0u64..200, 0..9),
        width in 1usize..5,
    ) {
        let needed = chosen.iter().map(|op| (op % 7, *op)).collect::<BTreeSet<ClientOpId>>();
        let fails = |case: &ShrinkCase, issued_ops: &BTreeSet<ClientOpId>| has_all_fault_ids(case, &needs) && needed.is_subset(issued_ops);
        let [a, b] = [1, width].map(|n| FakeShrinkJudge::new(&fails, n).shrink_faults((0..30).map(crash_fault).collect()));
        prop_assert_eq!(fault_ids(&a.case), needs.iter().copied().collect::<Vec<_>>());
        prop_assert_eq!(&a.asked, &needed);
        prop_assert_eq!(&a.case.plan.exact, &b.case.plan.exact);
        prop_assert_eq!(&a.case.plan.mask, &b.case.plan.mask);
        prop_assert!(a.case.plan.exact.iter().all(|l| l.hosts.len() == 1 && l.lasts <= 1_000_000));
    }

    #[test]
    #[ignore = "slow tier"]
    fn result_still_fails_for_any_budget(runs_max in 0usize..300) {
        let needs = BTreeSet::from([3, 9]);
        let ops = BTreeSet::from([(5, 5), (0, 70)]);
        let fails = |case: &ShrinkCase, issued_ops: &BTreeSet<ClientOpId>| has_all_fault_ids(case, &needs) && ops.is_subset(issued_ops);
        let mut judge = FakeShrinkJudge { runs_max, ..FakeShrinkJudge::new(&fails, 2) };
        let best = judge.shrink_faults((0..30).map(crash_fault).collect());
        prop_assert!(judge.evaluate(&best.case).is_some());
    }
}

#[test]
fn event_triggers_are_tried_before_times_are_rounded() {
    // Under interleaving 0 the plan always fails. Under the others it fails only if an event
    // triggers its fault.
    let fails = |case: &ShrinkCase, _: &BTreeSet<ClientOpId>| match case.plan.exact.as_slice() {
        [line] => case.weave == 0 || line.when.is_some(),
        _ => false,
    };
    let trigger = "synced #3 + 1.234 ms (on n2)".to_string();
    let best = FakeShrinkJudge::new(&fails, 2)
        .shrink_faults(vec![FiredFault { trigger, ..crash_fault(0) }]);
    let source = TriggerSource::Event("synced".to_string());
    let on = Some("n2".to_string());
    let when = Timing::Triggered { source, on, nth: 3, after: 0 };
    assert_eq!(
        best.case.plan.exact[0].when,
        Some(when),
        "the fault gets an event trigger, and then its delay is rounded"
    );
}

#[test]
fn shrinking_escapes_a_local_minimum_under_another_interleaving() {
    let needs = BTreeSet::from([1, 5, 7]);
    // Fault 9 is also necessary, except under interleaving 3.
    let fails = |case: &ShrinkCase, _: &BTreeSet<ClientOpId>| {
        has_all_fault_ids(case, &needs) && (case.weave == 3 || fault_ids(case).contains(&9))
    };
    let best = FakeShrinkJudge::new(&fails, 1).shrink_faults((0..30).map(crash_fault).collect());
    assert_eq!((fault_ids(&best.case), best.asked.len()), (vec![1, 5, 7], 0));
    assert_eq!(best.case.weave, 3);
}

/// A judge whose workload issues one operation whatever the mask says.
struct UnskippableOpJudge<'a>(FakeShrinkJudge<'a>);

impl ShrinkJudge for UnskippableOpJudge<'_> {
    fn width(&self) -> usize {
        1
    }

    fn judge(&mut self, cases: &[ShrinkCase]) -> Option<Vec<Option<FailingCase>>> {
        let mut results = self.0.judge(cases)?;
        for failing in results.iter_mut().flatten() {
            failing.asked.insert((0, 1_000));
        }
        Some(results)
    }

    fn events(&mut self, case: &ShrinkCase) -> Vec<(usize, Timing)> {
        self.0.events(case)
    }

    fn improved(&mut self, _: &'static str, _: &FailingCase) {}
}

#[test]
fn search_ends_if_a_workload_ignores_the_mask() {
    let fails = |_: &ShrinkCase, issued_ops: &BTreeSet<ClientOpId>| issued_ops.contains(&(5, 5));
    let runs_max = 200;
    let mut judge =
        UnskippableOpJudge(FakeShrinkJudge { runs_max, ..FakeShrinkJudge::new(&fails, 1) });
    let start = judge.judge(&[ShrinkCase::default()]).unwrap().remove(0).unwrap();
    let best = shrink(start, &mut judge);
    assert_eq!(best.asked, BTreeSet::from([(0, 1_000), (5, 5)]));
    assert!(judge.0.run_count < runs_max, "{} runs", judge.0.run_count);
}

/// A judge that asks for the order of steps for slow runs.
struct SlowJudge<'a>(FakeShrinkJudge<'a>);

impl ShrinkJudge for SlowJudge<'_> {
    fn width(&self) -> usize {
        1
    }

    fn judge(&mut self, cases: &[ShrinkCase]) -> Option<Vec<Option<FailingCase>>> {
        self.0.judge(cases)
    }

    fn events(&mut self, case: &ShrinkCase) -> Vec<(usize, Timing)> {
        self.0.events(case)
    }

    fn improved(&mut self, _: &'static str, _: &FailingCase) {}

    fn has_slow_runs(&self) -> bool {
        true
    }
}

#[test]
fn slow_runs_find_an_early_instant_at_which_the_fault_hits() {
    // The fake load phase lasts from 1 s to 2 s. Fault 3 hits only in two narrow intervals.
    let fails = |case: &ShrinkCase, _: &BTreeSet<ClientOpId>| {
        let load_end = 1_000_000_000 + case.plan.load.unwrap_or(1_000_000_000);
        case.plan.exact.iter().any(|fault| {
            let hits = matches!(fault.at / 1_000_000, 1_042 | 1_900);
            fault.origin.0 == 3 && hits && fault.at < load_end
        })
    };
    let mut judge = SlowJudge(FakeShrinkJudge::new(&fails, 1));
    let exact = (0..6).map(|n| FiredFault { at: 1_900_000_000, ..crash_fault(n) }).collect();
    let case = ShrinkCase { plan: Plan { exact, ..Plan::default() }, weave: 0 };
    let start = judge.0.evaluate(&case).expect("the original fails");
    let best = shrink(start, &mut judge);
    assert_eq!(fault_ids(&best.case), [3]);
    assert_eq!(best.case.plan.exact[0].at, 1_042_000_000);
    assert!(best.load < 150_000_000, "{}", best.load);
}
