//! Tests of aggregating failures, tolerances, branches and counts.
//!
//! The results here are synthetic. The sweep tests cover the results of real runs.

use host::unit::Ratio;
use serde_json::{Value, json};

use super::*;

/// Adds a result with the given fields, and defaults for the others.
fn add(tally: &mut Tally, fields: &Value) {
    let mut line =
        json!(SeedResult { digest: "ab".into(), ..SeedResult::empty("swarm", 0, Verdict::Pass) });
    line.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    tally.add(&SeedResult::parse(&line.to_string()).unwrap());
}

fn run(seed: u64, verdict: &str, class: Option<&str>, ms: f64) -> Value {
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
    let mut tally = Tally::default();
    add(&mut tally, &run(0, "pass", None, 5.0));
    assert!((tally.failure_rate_bound().unwrap() - 0.95).abs() < 1e-9);
    add(&mut tally, &run(1, "fail", Some("liveness"), 9.0));
    add(&mut tally, &run(2, "not_shown", None, 7.0));
    assert_eq!((tally.seeds, tally.failed, tally.failure_rate_bound()), (3, 1, None));
    assert_eq!(tally.failures[0].class, "liveness");
    assert_eq!(tally.not_shown, [0, 1, 2]);
    assert_eq!(tally.sometimes["leader_changed"], ReachCounts { count: 3, seeds: 2 });
    assert_eq!(tally.faults["crash"], [6, 3, 27]);
    let summary = tally.metric("no_leader_max").unwrap();
    assert_eq!((summary.p50, summary.max, summary.unit, summary.seeds), (7.0, 9.0, "ms", 3));
    assert_eq!(summary.seeds_nonzero, None);
    assert_eq!(worst(tally.failure_exit_codes()), exit::LIVENESS);
}

#[test]
fn branch_totals_count_towards_their_seed() {
    let mut line = run(3, "pass", None, 5.0);
    line["branched"] = json!({
        "sometimes": [{"name": "leader_changed", "count": 7}, {"name": "lag", "count": 1}],
        "faults": [{"kind": "crash", "drawn": 6, "fired": 5, "effects": 4},
                   {"kind": "stop", "drawn": 1, "fired": 1, "effects": 1}],
    });
    let mut tally = Tally::default();
    add(&mut tally, &line);
    assert_eq!(tally.sometimes["leader_changed"], ReachCounts { count: 10, seeds: 1 });
    assert_eq!(tally.sometimes["lag"], ReachCounts { count: 1, seeds: 1 });
    assert_eq!(tally.faults["crash"], [8, 6, 13]);
    assert_eq!(tally.faults["stop"], [1, 1, 1]);
}

#[test]
fn unknown_seeds_are_tolerated_up_to_the_limit() {
    let undecided = |seed| json!({"seed": seed, "verdict": "unknown", "digest": "ab"});
    let mut tally = Tally::default();
    (0..99).for_each(|seed| add(&mut tally, &run(seed, "pass", None, 1.0)));
    add(&mut tally, &undecided(99));
    assert_eq!((tally.unknown.seeds, tally.failed, tally.too_many_unknown()), (1, 0, false));
    let bound = tally.failure_rate_bound().unwrap();
    let bound_of_99 = 1.0 - 0.05f64.powf(1.0 / 99.0);
    assert!((bound - bound_of_99).abs() < 1e-12, "an unknown seed does not lower the bound");
    add(&mut tally, &undecided(100));
    assert!(tally.too_many_unknown());
    tally.tolerance.unknown_max = Ratio(20_000);
    assert!(!tally.too_many_unknown());
    add(&mut tally, &json!({"seed": 101, "verdict": "unknown", "digest": ""}));
    assert_eq!((tally.unknown.seeds, tally.failed), (2, 1), "a seed that did not run is a failure");
}

#[test]
fn vacuous_seeds_are_not_passes_and_are_tolerated_up_to_the_limit() {
    let vacuous = |seed| json!({"seed": seed, "verdict": "vacuous", "digest": "ab"});
    let mut tally = Tally::default();
    add(&mut tally, &vacuous(0));
    assert!(tally.too_many_vacuous(), "no seed has tested anything");
    (1..5).for_each(|seed| add(&mut tally, &run(seed, "pass", None, 1.0)));
    assert_eq!((tally.passed(), tally.failed, tally.too_many_vacuous()), (4, 0, false));
    add(&mut tally, &vacuous(5));
    assert!(tally.too_many_vacuous());
}

#[test]
fn one_seed_with_a_mistake_in_the_test_fails_a_large_sweep() {
    let mut tally = Tally::default();
    (0..999).for_each(|seed| add(&mut tally, &run(seed, "pass", None, 1.0)));
    let mistake = json!({"kind": "client_output", "text": "not JSON"});
    add(
        &mut tally,
        &json!({"seed": 999, "verdict": "unknown", "digest": "ab", "mistake": mistake}),
    );
    assert_eq!(
        (worst(tally.failure_exit_codes()), tally.mistake.as_deref()),
        (exit::VACUOUS, Some("not JSON"))
    );
}

#[test]
fn flaky_and_died_seeds_have_distinct_exit_codes() {
    for (verdict, class, expected) in
        [("flaky", "nondeterminism", exit::NONDETERMINISM), ("fail", "died", exit::LIMIT)]
    {
        let mut tally = Tally::default();
        add(
            &mut tally,
            &json!({
                "seed": 4, "verdict": verdict, "class": class, "digest": "", "again": "differs",
                "violations": [{"check": "again", "at_ns": 0, "hosts": [], "text": "two digests"}],
            }),
        );
        assert_eq!(tally.failure_exit_codes().collect::<Vec<_>>(), [expected]);
        assert_eq!(tally.failures[0].text.as_deref(), Some("two digests"));
        assert_eq!(tally.reruns, 1);
    }
}

#[test]
fn count_metric_reports_its_nonzero_seeds() {
    let mut tally = Tally::default();
    for (seed, n) in [(0, 0), (1, 3), (2, 0), (3, 1)] {
        add(
            &mut tally,
            &json!({
                "seed": seed, "verdict": "pass", "class": null,
                "measures": {"needless_elections": n}, "units": {"needless_elections": "count"},
            }),
        );
    }
    let summary = tally.metric("needless_elections").unwrap();
    assert_eq!((summary.seeds_nonzero, summary.seeds, summary.max), (Some(2), 4, 3.0));
}
