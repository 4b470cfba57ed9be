//! Hard histories are decided within the default budget: many concurrent clients, few keys,
//! repeated values and indeterminate operations. Run with `--nocapture` to see the timings.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::generate::{Rng, Shape, history};

const BASE: Shape = Shape {
    model: "kv",
    ops: 425,
    clients: 50,
    keys: 1,
    values: 0,
    reads: 50,
    unknown: 5,
    fail: 2,
    wrong: 0,
    texts: true,
    start_percent: 85,
};

/// Counts the verdicts on `seeds` histories of one shape.
fn verdicts(name: &str, shape: &Shape, seeds: u64) -> BTreeMap<&'static str, u64> {
    let mut verdicts = BTreeMap::new();
    let mut worst = 0;
    for seed in 0..seeds {
        let line = history(shape, &mut Rng(seed)).to_string();
        let began = Instant::now();
        let judged = judge::parse(&line).expect("a history").judge(judge::BUDGET);
        let took = began.elapsed().as_millis();
        worst = took.max(worst);
        *verdicts.entry(judged.verdict.word()).or_insert(0) += 1;
        assert_eq!(judged.verdict == judge::Ruling::Violated, judged.op.is_some());
    }
    println!("{name}: {verdicts:?}, the slowest in {worst} ms");
    verdicts
}

fn assert_all_decided(name: &str, shape: Shape) {
    for wrong in [0, 1, 40] {
        let shape = Shape { wrong, ..shape.clone() };
        let verdicts = verdicts(&format!("{name}, {wrong} responses corrupted"), &shape, 20);
        assert_eq!(verdicts.get("unknown"), None, "{name}");
        if wrong == 0 {
            assert_eq!(verdicts.get("violated"), None, "{name}");
        }
    }
}

#[test]
fn one_key_with_fifty_clients_is_decided() {
    assert_all_decided("puts and appends of distinct texts to one key", BASE);
}

#[test]
fn several_keys_with_fifty_clients_are_decided() {
    assert_all_decided("puts and appends to ten keys", Shape { keys: 10, ..BASE });
}

#[test]
fn repeated_values_are_decided() {
    assert_all_decided(
        "puts and appends of five texts to ten keys",
        Shape { keys: 10, values: 5, ..BASE },
    );
}

#[test]
fn registers_with_fifty_clients_are_decided() {
    let register = Shape { model: "register", ..BASE };
    assert_all_decided("distinct values", register.clone());
    assert_all_decided("three values", Shape { values: 3, ..register });
}

#[test]
fn logs_with_fifty_clients_are_decided() {
    let log = Shape { model: "log", ..BASE };
    assert_all_decided("distinct items", log.clone());
    assert_all_decided("three items", Shape { values: 3, ..log });
}

#[test]
fn cas_with_ten_clients_is_decided() {
    let cas = Shape { model: "cas-register", clients: 10, values: 5, reads: 40, ..BASE };
    assert_all_decided("five values", cas);
}

#[test]
fn cas_with_many_clients_is_decided() {
    let cas = Shape { model: "cas-register", values: 5, reads: 35, unknown: 20, ..BASE };
    let ten = Shape { clients: 10, ops: 400, ..cas.clone() };
    let fifty = Shape { unknown: 10, ..cas };
    for (name, shape) in [("ten clients", ten), ("fifty clients", fifty)] {
        assert_eq!(verdicts(name, &shape, 20).get("linearizable"), Some(&20), "{name}");
    }
}
