//! Transformations that must not change a verdict: renaming values, clients and keys, stretching
//! positions, removing failed operations, and merging two single-key histories into one with two
//! keys.

use judge::{Judgement, Ruling};
use serde_json::{Value, json};

use crate::generate::{HistoryShape, Rng, generate_history, small_random_history};

fn judge_history(line: &Value) -> Judgement {
    let history = judge::parse(&line.to_string()).unwrap_or_else(|e| panic!("{e}: {line}"));
    history.judge(judge::BUDGET)
}

/// Returns the history with `change` applied to every operation.
fn with_each_op_changed(line: &Value, change: impl Fn(&mut Value)) -> Value {
    let mut line = line.clone();
    line["ops"].as_array_mut().unwrap().iter_mut().for_each(change);
    line
}

/// Renames a value in a way that preserves the meaning of appends.
fn rename_value(value: &Value) -> Value {
    let letter =
        |c: char| if c.is_ascii_lowercase() { (b'z' - (c as u8 - b'a')) as char } else { c };
    match value {
        Value::Number(n) => json!(1000 - n.as_i64().unwrap()),
        Value::String(text) => text.chars().map(letter).collect::<String>().into(),
        Value::Array(items) => items.iter().map(rename_value).collect(),
        other => other.clone(),
    }
}

fn sample_histories() -> impl Iterator<Item = Value> {
    (0..1_500).map(|seed| small_random_history(&mut Rng(1_000_000 + seed)))
}

#[test]
fn renaming_values_clients_and_keys_preserves_the_verdict() {
    for line in sample_histories() {
        let mut other = with_each_op_changed(&line, |op| {
            op["in"] = rename_value(&op["in"]);
            if op["f"] != "append" {
                op["out"] = rename_value(&op["out"]);
            }
            op["client"] = json!(format!("client of {}", op["client"]));
            op["key"] = json!(format!("the key {}", op["key"]));
        });
        other["init"] = rename_value(&line["init"]);
        assert_eq!(judge_history(&other).verdict, judge_history(&line).verdict, "{line}\n{other}");
        assert_eq!(
            judge_history(&other).prefix_events,
            judge_history(&line).prefix_events,
            "{line}\n{other}"
        );
    }
}

#[test]
fn only_the_order_of_positions_counts() {
    for line in sample_histories() {
        let stretch =
            |at: &Value| at.as_i64().map_or(Value::Null, |at| json!(at * at * 3 + at - 40));
        let mut other = with_each_op_changed(&line, |op| {
            op["call"] = stretch(&op["call"]);
            op["ret"] = stretch(&op["ret"]);
        });
        other["ops"].as_array_mut().unwrap().reverse();
        let a = judge_history(&line);
        let b = judge_history(&other);
        assert_eq!(
            (a.verdict, a.prefix_events, a.op),
            (b.verdict, b.prefix_events, b.op),
            "{line}"
        );
    }
}

#[test]
fn removing_failed_operations_preserves_the_verdict() {
    for line in sample_histories() {
        let mut other = line.clone();
        other["ops"].as_array_mut().unwrap().retain(|op| op["status"] != "fail");
        let a = judge_history(&line);
        let b = judge_history(&other);
        assert_eq!((a.verdict, a.op), (b.verdict, b.op), "{line}");
    }
}

#[test]
fn keys_are_independent() {
    let shape = |appends_strings| HistoryShape {
        model: "kv",
        op_count: 7,
        client_count: 3,
        key_count: 1,
        value_domain_size: 3,
        read_percent: 50,
        unknown_percent: 15,
        fail_percent: 5,
        responses_to_corrupt: 1,
        appends_strings,
        start_op_percent: 60,
    };
    let mut seen = [0; 3];
    for seed in 0..1_500 {
        let shape = shape(seed % 2 == 0);
        let a = generate_history(&shape, &mut Rng(seed));
        let b = generate_history(&shape, &mut Rng(seed + 70_000));
        let mut both = with_each_op_changed(&a, |op| {
            op["call"] = json!(op["call"].as_i64().unwrap() * 2);
            op["ret"] = op["ret"].as_i64().map_or(Value::Null, |at| json!(at * 2));
        });
        let other = with_each_op_changed(&b, |op| {
            op["key"] = json!("another");
            op["call"] = json!(op["call"].as_i64().unwrap() * 2 + 1);
            op["ret"] = op["ret"].as_i64().map_or(Value::Null, |at| json!(at * 2 + 1));
        });
        both["ops"].as_array_mut().unwrap().extend(other["ops"].as_array().unwrap().clone());
        // A history has only one `nil_read` setting.
        let mut a = a;
        let mut b = b;
        a["nil_read"] = json!("absent");
        b["nil_read"] = json!("absent");
        both["nil_read"] = json!("absent");
        let violated = |line: &Value| judge_history(line).verdict == Ruling::Violated;
        let count = usize::from(violated(&a)) + usize::from(violated(&b));
        seen[count] += 1;
        assert_eq!(violated(&both), count > 0, "{a}\n{b}");
    }
    assert!(seen.iter().all(|n| *n > 50), "all cases occur: {seen:?}");
}
