//! Compares the search with brute force, which tries every order consistent with real time and
//! every subset of the indeterminate operations, without partitioning by key. The verdict, the
//! shortest failing prefix and the offending operation must match. Set `JUDGE_HISTORIES=100000` to
//! check 100,000 histories.

use serde_json::{Value, json};
use std::collections::BTreeMap;

use crate::generate::{Rng, apply_op, small_random_history};

type StatesByKey = BTreeMap<String, Value>;

/// Whether the events up to position `last` of a JSONL history are linearizable.
fn is_linearizable(line: &Value, last: i64) -> bool {
    let called = |op: &&Value| op["status"] != "fail" && op["call"].as_i64().unwrap() <= last;
    let ops: Vec<&Value> = line["ops"].as_array().unwrap().iter().filter(called).collect();
    has_valid_order(line, &ops, last, &mut vec![false; ops.len()], &StatesByKey::new())
}

/// Returns the position by which the operation must take effect, if any.
fn latest_effect_position(op: &Value, last: i64) -> Option<i64> {
    let ret = op["ret"].as_i64()?;
    (op["status"] == "ok" && ret <= last).then_some(ret)
}

fn has_valid_order(
    line: &Value,
    ops: &[&Value],
    last: i64,
    done: &mut [bool],
    states: &StatesByKey,
) -> bool {
    let left = |done: &[bool]| (0..ops.len()).filter(|i| !done[*i]).collect::<Vec<usize>>();
    let left = left(done);
    let due = left.iter().filter_map(|i| latest_effect_position(ops[*i], last)).min();
    let Some(due) = due else { return true };
    for i in left {
        if ops[i]["call"].as_i64().unwrap() > due {
            continue;
        }
        let model = line["model"].as_str().unwrap();
        let f = ops[i]["f"].as_str().unwrap();
        let key = if model == "kv" { ops[i]["key"].to_string() } else { String::new() };
        let mut state = states.get(&key).cloned().unwrap_or(match (model, &line["init"]) {
            ("log", Value::Null) => json!([]),
            (_, init) => init.clone(),
        });
        let response = apply_op(model, &mut state, f, ops[i]["in"].as_array().unwrap());
        let recorded = &ops[i]["out"];
        let unchecked = latest_effect_position(ops[i], last).is_none()
            || matches!(f, "write" | "put")
            || (f == "append" && model == "kv")
            || (recorded.is_null() && (line["nil_read"] == "any" || matches!(f, "append" | "cas")));
        let empty = model == "log" && f == "read" && recorded.is_null() && response == json!([]);
        if !unchecked && !empty && response != *recorded {
            continue;
        }
        let mut next_states = states.clone();
        next_states.insert(key, state);
        done[i] = true;
        let found = has_valid_order(line, ops, last, done, &next_states);
        done[i] = false;
        if found {
            return true;
        }
    }
    false
}

/// Maps each event position to the id of the operation that returns there, or null for a call.
fn op_ids_by_position(line: &Value) -> BTreeMap<i64, Value> {
    let mut events = BTreeMap::new();
    for op in line["ops"].as_array().unwrap() {
        events.insert(op["call"].as_i64().unwrap(), Value::Null);
        if let Some(ret) = op["ret"].as_i64() {
            events.insert(ret, op["id"].clone());
        }
    }
    events
}

#[test]
fn search_and_brute_force_agree() {
    let count = std::env::var("JUDGE_HISTORIES").ok().and_then(|n| n.parse().ok());
    let count: u64 = count.unwrap_or(4_000);
    let mut violated = BTreeMap::new();
    for seed in 0..count {
        let line = small_random_history(&mut Rng(seed));
        let history = judge::parse(&line.to_string()).unwrap_or_else(|e| panic!("{e}: {line}"));
        let judged = history.judge(judge::BUDGET);
        let actual = (judged.verdict.as_str(), judged.prefix_events, judged.op);
        let events = op_ids_by_position(&line);
        let expected = match is_linearizable(&line, i64::MAX) {
            true => ("linearizable", None, None),
            false => {
                let first =
                    events.iter().zip(1..).find(|((at, _), _)| !is_linearizable(&line, **at));
                let ((_, op), count) = first.expect("the full history is not linearizable");
                ("violated", Some(count), Some(op.clone()))
            }
        };
        assert_eq!(actual, expected, "seed {seed}: {line}");
        let bad = violated.entry(line["model"].to_string()).or_insert((0, 0));
        *bad = (bad.0 + 1, bad.1 + u64::from(actual.0 == "violated"));
    }
    println!("{count} histories, all the same; per model (histories, violated): {violated:?}");
    assert!(
        violated.values().all(|(all, bad)| bad * 5 > *all && bad * 5 < all * 4),
        "{violated:?}"
    );
}
