//! Hard histories are decided within the default budget: many concurrent clients, few keys,
//! repeated values and indeterminate operations. Run with `--nocapture` to see the timings.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::generate::{HistoryShape, Rng, generate_history};

const BASE_SHAPE: HistoryShape = HistoryShape {
    model: "kv",
    op_count: 425,
    client_count: 50,
    key_count: 1,
    value_domain_size: 0,
    read_percent: 50,
    unknown_percent: 5,
    fail_percent: 2,
    responses_to_corrupt: 0,
    appends_strings: true,
    start_op_percent: 85,
};

/// Counts the verdicts on `seeds` histories of one shape.
fn count_verdicts(name: &str, shape: &HistoryShape, seeds: u64) -> BTreeMap<&'static str, u64> {
    let mut verdicts = BTreeMap::new();
    let mut worst = 0;
    for seed in 0..seeds {
        let line = generate_history(shape, &mut Rng(seed)).to_string();
        let started_at = Instant::now();
        let judged = judge::parse(&line).expect("a history").judge(judge::BUDGET);
        let elapsed = started_at.elapsed().as_millis();
        worst = elapsed.max(worst);
        *verdicts.entry(judged.verdict.as_str()).or_insert(0) += 1;
        assert_eq!(judged.verdict == judge::Ruling::Violated, judged.op.is_some());
    }
    println!("{name}: {verdicts:?}, the slowest in {worst} ms");
    verdicts
}

fn assert_all_decided(name: &str, shape: HistoryShape) {
    for wrong in [0, 1, 40] {
        let shape = HistoryShape { responses_to_corrupt: wrong, ..shape.clone() };
        let verdicts = count_verdicts(&format!("{name}, {wrong} responses corrupted"), &shape, 20);
        assert_eq!(verdicts.get("unknown"), None, "{name}");
        if wrong == 0 {
            assert_eq!(verdicts.get("violated"), None, "{name}");
        }
    }
}

#[test]
fn one_key_with_fifty_clients_is_decided() {
    assert_all_decided("puts and appends of distinct texts to one key", BASE_SHAPE);
}

#[test]
fn several_keys_with_fifty_clients_are_decided() {
    assert_all_decided(
        "puts and appends to ten keys",
        HistoryShape { key_count: 10, ..BASE_SHAPE },
    );
}

#[test]
fn repeated_values_are_decided() {
    assert_all_decided(
        "puts and appends of five texts to ten keys",
        HistoryShape { key_count: 10, value_domain_size: 5, ..BASE_SHAPE },
    );
}

#[test]
fn registers_with_fifty_clients_are_decided() {
    let register = HistoryShape { model: "register", ..BASE_SHAPE };
    assert_all_decided("distinct values", register.clone());
    assert_all_decided("three values", HistoryShape { value_domain_size: 3, ..register });
}

#[test]
#[ignore = "slow tier"]
fn logs_with_fifty_clients_are_decided() {
    let log = HistoryShape { model: "log", ..BASE_SHAPE };
    assert_all_decided("distinct items", log.clone());
    assert_all_decided("three items", HistoryShape { value_domain_size: 3, ..log });
}

#[test]
fn cas_with_ten_clients_is_decided() {
    let cas = HistoryShape {
        model: "cas-register",
        client_count: 10,
        value_domain_size: 5,
        read_percent: 40,
        ..BASE_SHAPE
    };
    assert_all_decided("five values", cas);
}

#[test]
fn cas_with_many_clients_is_decided() {
    let cas = HistoryShape {
        model: "cas-register",
        value_domain_size: 5,
        read_percent: 35,
        unknown_percent: 20,
        ..BASE_SHAPE
    };
    let ten = HistoryShape { client_count: 10, op_count: 400, ..cas.clone() };
    let fifty = HistoryShape { unknown_percent: 10, ..cas };
    for (name, shape) in [("ten clients", ten), ("fifty clients", fifty)] {
        assert_eq!(count_verdicts(name, &shape, 20).get("linearizable"), Some(&20), "{name}");
    }
}
