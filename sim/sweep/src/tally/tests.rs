//! Tests of aggregating failures, tolerances, branches and counts.
//!
//! The results here are synthetic. The sweep tests cover the results of real runs.

use host::unit::Ratio;
use serde_json::{Value, json};

use super::*;

/// Adds a result with the given fields, and defaults for the others.
fn add_result_with_fields(tally: &mut SweepTally, fields: &Value) {
    let mut line =
        json!(SeedResult { digest: "ab".into(), ..SeedResult::empty("swarm", 0, Verdict::Pass) });
    line.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    tally.add(&SeedResult::parse(&line.to_string()).unwrap());
}

fn result_json(seed: u64, verdict: &str, class: Option<&str>, ms: f64) -> Value {
    json!({
        "seed": seed, "verdict": verdict, "class": class,
        "violations": [{"check": "election_safety", "at_ns": 0, "hosts": [], "text": ""}],
        "sometimes": [{"name": "leader_changed", "count": seed}],
        "faults": [{"kind": "crash", "drawn": 2, "fired": 1, "effects": 9}],
        "measures": {"no_leader_max": ms}, "units": {"no_leader_max": "ms"},
    })
}

#[test]
fn results_are_aggregated() {
    let mut tally = SweepTally::default();
    add_result_with_fields(&mut tally, &result_json(0, "pass", None, 5.0));
    assert!((tally.failure_rate_bound().unwrap() - 0.95).abs() < 1e-9);
    add_result_with_fields(&mut tally, &result_json(1, "fail", Some("liveness"), 9.0));
    add_result_with_fields(&mut tally, &result_json(2, "not_shown", None, 7.0));
    assert_eq!((tally.seed_count, tally.failed_count, tally.failure_rate_bound()), (3, 1, None));
    assert_eq!(tally.listed_failures[0].class, "liveness");
    assert_eq!(tally.first_seeds_without_symptoms, [0, 1, 2]);
    assert_eq!(
        tally.sometimes_counts["leader_changed"],
        SometimesCounts { times_reached: 3, seed_count: 2 }
    );
    assert_eq!(tally.fault_counts["crash"], [6, 3, 27]);
    let summary = tally.metric_summary("no_leader_max").unwrap();
    assert_eq!((summary.p50, summary.max, summary.unit, summary.seed_count), (7.0, 9.0, "ms", 3));
    assert_eq!(summary.nonzero_seed_count, None);
    assert_eq!(worst_exit_code(tally.failure_exit_codes()), exit::LIVENESS);
}

#[test]
fn branch_totals_count_towards_their_seed() {
    let mut line = result_json(3, "pass", None, 5.0);
    line["branched"] = json!({
        "sometimes": [{"name": "leader_changed", "count": 7}, {"name": "lag", "count": 1}],
        "faults": [{"kind": "crash", "drawn": 6, "fired": 5, "effects": 4},
                   {"kind": "stop", "drawn": 1, "fired": 1, "effects": 1}],
    });
    let mut tally = SweepTally::default();
    add_result_with_fields(&mut tally, &line);
    assert_eq!(
        tally.sometimes_counts["leader_changed"],
        SometimesCounts { times_reached: 10, seed_count: 1 }
    );
    assert_eq!(tally.sometimes_counts["lag"], SometimesCounts { times_reached: 1, seed_count: 1 });
    assert_eq!(tally.fault_counts["crash"], [8, 6, 13]);
    assert_eq!(tally.fault_counts["stop"], [1, 1, 1]);
}

#[test]
fn unknown_seeds_are_tolerated_up_to_the_limit() {
    let undecided = |seed| json!({"seed": seed, "verdict": "unknown", "digest": "ab"});
    let mut tally = SweepTally::default();
    (0..99)
        .for_each(|seed| add_result_with_fields(&mut tally, &result_json(seed, "pass", None, 1.0)));
    add_result_with_fields(&mut tally, &undecided(99));
    assert_eq!(
        (tally.unknown_verdict_seeds.count, tally.failed_count, tally.too_many_unknown()),
        (1, 0, false)
    );
    let bound = tally.failure_rate_bound().unwrap();
    let bound_of_99 = 1.0 - 0.05f64.powf(1.0 / 99.0);
    assert!((bound - bound_of_99).abs() < 1e-12, "an unknown seed does not lower the bound");
    add_result_with_fields(&mut tally, &undecided(100));
    assert!(tally.too_many_unknown());
    tally.tolerance.unknown_ratio_max = Ratio(20_000);
    assert!(!tally.too_many_unknown());
    add_result_with_fields(&mut tally, &json!({"seed": 101, "verdict": "unknown", "digest": ""}));
    assert_eq!(
        (tally.unknown_verdict_seeds.count, tally.failed_count),
        (2, 1),
        "a seed that did not run is a failure"
    );
}

#[test]
fn vacuous_seeds_are_not_passes_and_are_tolerated_up_to_the_limit() {
    let vacuous = |seed| json!({"seed": seed, "verdict": "vacuous", "digest": "ab"});
    let mut tally = SweepTally::default();
    add_result_with_fields(&mut tally, &vacuous(0));
    assert!(tally.too_many_vacuous(), "no seed has tested anything");
    (1..5)
        .for_each(|seed| add_result_with_fields(&mut tally, &result_json(seed, "pass", None, 1.0)));
    assert_eq!((tally.passed_count(), tally.failed_count, tally.too_many_vacuous()), (4, 0, false));
    add_result_with_fields(&mut tally, &vacuous(5));
    assert!(tally.too_many_vacuous());
}

#[test]
fn one_seed_with_a_mistake_in_the_test_fails_a_large_sweep() {
    let mut tally = SweepTally::default();
    (0..999)
        .for_each(|seed| add_result_with_fields(&mut tally, &result_json(seed, "pass", None, 1.0)));
    let mistake = json!({"kind": "client_output", "text": "not JSON"});
    add_result_with_fields(
        &mut tally,
        &json!({"seed": 999, "verdict": "unknown", "digest": "ab", "mistake": mistake}),
    );
    assert_eq!(
        (worst_exit_code(tally.failure_exit_codes()), tally.first_test_mistake.as_deref()),
        (exit::VACUOUS, Some("not JSON"))
    );
}

#[test]
fn flaky_and_died_seeds_have_distinct_exit_codes() {
    for (verdict, class, expected) in
        [("flaky", "nondeterminism", exit::NONDETERMINISM), ("fail", "died", exit::LIMIT)]
    {
        let mut tally = SweepTally::default();
        add_result_with_fields(
            &mut tally,
            &json!({
                "seed": 4, "verdict": verdict, "class": class, "digest": "", "again": "differs",
                "violations": [{"check": "again", "at_ns": 0, "hosts": [], "text": "two digests"}],
            }),
        );
        assert_eq!(tally.failure_exit_codes().collect::<Vec<_>>(), [expected]);
        assert_eq!(tally.listed_failures[0].unreplayable_reason.as_deref(), Some("two digests"));
        assert_eq!(tally.rerun_count, 1);
    }
}

#[test]
fn cause_of_death_is_read_from_results_with_and_without_the_field() {
    use record::death::DeathCause::{Error, Exit, Panic, Signal};
    let cause_in = |class: &str, code: &str, place: &str, death: Value| {
        let mut fields = result_json(1, "fail", Some(class), 0.0);
        fields["kind"] = json!({"code": code, "place": place});
        if !death.is_null() {
            fields["death"] = death;
        }
        let mut tally = SweepTally::default();
        add_result_with_fields(&mut tally, &fields);
        let failures = tally.failures_by_kind.into_values().next().unwrap();
        failures.first_example.death.map(|death| death.cause)
    };
    let segv = |is_crash| Some(Signal { signal: "SIGSEGV".into(), is_crash });
    let death = json!({"host": "n2", "cause": "signal", "signal": "SIGSEGV", "is_crash": true, "last_line": ""});
    assert_eq!(cause_in("panic", "exit", "139/SIGSEGV", death), segv(true));
    assert_eq!(cause_in("panic", "exit", "139/SIGSEGV", Value::Null), segv(false));
    assert_eq!(cause_in("panic", "exit", "2 no a/b", Value::Null), Some(Exit { code: 2 }));
    assert_eq!(cause_in("panic", "error", "", Value::Null), Some(Error));
    assert_eq!(cause_in("panic", "panic", "src/a.rs", Value::Null), Some(Panic));
    assert_eq!(cause_in("safety", "exit", "1", Value::Null), None);
}

#[test]
fn count_metric_reports_its_nonzero_seeds() {
    let mut tally = SweepTally::default();
    for (seed, n) in [(0, 0), (1, 3), (2, 0), (3, 1)] {
        add_result_with_fields(
            &mut tally,
            &json!({
                "seed": seed, "verdict": "pass", "class": null,
                "measures": {"needless_elections": n}, "units": {"needless_elections": "count"},
            }),
        );
    }
    let summary = tally.metric_summary("needless_elections").unwrap();
    assert_eq!((summary.nonzero_seed_count, summary.seed_count, summary.max), (Some(2), 4, 3.0));
}

/// A sweep of 100 seeds with `--new-only`, of which `failed` violate `checks` at the end of the run.
fn sweep_with_known(known: &KnownFailures, failed: u64, checks: &[&str]) -> SweepTally {
    let mut tally = SweepTally {
        known_failure_kinds: known.kinds(),
        known_failures: known.clone(),
        fail_on_new_only: true,
        ..SweepTally::default()
    };
    for seed in 0..100 {
        let violation = |check| json!({"check": check, "at_ns": 0, "hosts": [], "text": format!("wording {seed}x")});
        let failure = json!({
            "seed": seed, "verdict": "fail", "class": "safety", "complete": true,
            "violations": checks.iter().map(violation).collect::<Vec<_>>(),
            "kind": {"code": "lost_write", "place": ""},
        });
        add_result_with_fields(
            &mut tally,
            &if seed < failed { failure } else { json!({"seed": seed}) },
        );
    }
    tally
}

#[test]
fn known_failure_is_excused_unless_it_is_much_more_frequent_or_has_company() {
    let usual = ["acked_durable", "linearizable"];
    let mut known = KnownFailures::default();
    sweep_with_known(&known, 5, &usual).remember_in(&mut known, "s", false);
    let code = |failed, checks: &[&str]| {
        worst_exit_code(sweep_with_known(&known, failed, checks).failure_exit_codes())
    };
    assert_eq!(code(12, &usual), exit::OK);
    assert_eq!(code(30, &usual), exit::SAFETY);
    assert_eq!(code(5, &["acked_durable", "service_recovers"]), exit::SAFETY);
}

#[test]
fn vacuous_seeds_do_not_make_up_for_those_that_a_known_failure_ends_early() {
    let mut tally = SweepTally { fail_on_new_only: true, ..SweepTally::default() };
    (0..8).for_each(|seed| {
        add_result_with_fields(&mut tally, &json!({"seed": seed, "verdict": "vacuous"}))
    });
    (8..10).for_each(|seed| add_result_with_fields(&mut tally, &json!({"seed": seed})));
    tally.hidden_by_known_count = 1;
    assert!(!tally.too_many_hidden());
    tally.hidden_by_known_count = 2;
    assert!(tally.too_many_hidden());
}
