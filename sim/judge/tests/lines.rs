//! History files are untrusted. Any line must parse to a history or a one-sentence error, and any
//! parsed history can be checked.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::generate::{Rng, small_random_history};

/// Parses and checks a line. Returns the parse error, if any.
fn parse_and_check(line: &str) -> Result<(), String> {
    let history = judge::parse(line)?;
    let judgement = history.judge(20_000);
    let events = history.events.len();
    assert!(judgement.prefix_events.is_none_or(|prefix| prefix <= events), "{line}");
    Ok(())
}

/// The format's field names and keywords.
const KEYWORDS: [&str; 31] = [
    "id",
    "model",
    "init",
    "nil_read",
    "ops",
    "client",
    "key",
    "f",
    "in",
    "out",
    "call",
    "ret",
    "status",
    "ok",
    "fail",
    "unknown",
    "register",
    "cas-register",
    "kv",
    "log",
    "kafka",
    "read",
    "write",
    "cas",
    "get",
    "put",
    "append",
    "send",
    "poll",
    "absent",
    "any",
];

/// Generates the format's keywords and some arbitrary strings.
fn arb_keyword() -> impl Strategy<Value = String> {
    prop_oneof![4 => prop::sample::select(&KEYWORDS[..]).prop_map(str::to_string), 1 => any::<String>()]
}

/// Generates arbitrary JSON from those strings.
fn arb_json_value() -> impl Strategy<Value = Value> {
    let number = prop_oneof![(0_i64..6).prop_map(Value::from), any::<i64>().prop_map(Value::from)];
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        number,
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        arb_keyword().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 24, 5, |inner| {
        let object = prop::collection::vec((arb_keyword(), inner.clone()), 0..5);
        prop_oneof![
            prop::collection::vec(inner, 0..5).prop_map(Value::from),
            object.prop_map(|fields| Value::from(serde_json::Map::from_iter(fields))),
        ]
    })
}

/// Generates a well-formed history with some fields replaced.
fn arb_mutated_history() -> impl Strategy<Value = Value> {
    let place = (any::<prop::sample::Index>(), arb_keyword(), arb_json_value());
    (any::<u64>(), prop::collection::vec(place, 0..4)).prop_map(|(seed, changes)| {
        let mut line = small_random_history(&mut Rng(seed));
        for (at, word, value) in changes {
            let ops = line["ops"].as_array().map_or(0, Vec::len);
            let place = match at.index(ops + 1).checked_sub(1) {
                Some(op) => &mut line["ops"][op],
                None => &mut line,
            };
            // An earlier mutation may have replaced the operation with a non-object.
            if let Value::Object(fields) = place {
                fields.insert(word, value);
            }
        }
        line
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn arbitrary_text_does_not_panic(line in any::<String>()) {
        let _ = parse_and_check(&line);
    }

    #[test]
    fn arbitrary_json_does_not_panic(value in arb_json_value(), ops in prop::collection::vec(arb_json_value(), 0..4)) {
        let _ = parse_and_check(&value.to_string());
        let line = json!({"id": 1, "model": value, "ops": ops});
        let _ = parse_and_check(&line.to_string());
    }

    #[test]
    fn mutated_fields_do_not_panic(line in arb_mutated_history()) {
        let _ = parse_and_check(&line.to_string());
    }

    #[test]
    fn spliced_history_does_not_panic(
        seed: u64, cut in any::<prop::sample::Index>(), patch: String, skip in 0_usize..4,
    ) {
        let line = small_random_history(&mut Rng(seed)).to_string();
        prop_assert!(parse_and_check(&line).is_ok(), "{line}");
        let chars: Vec<char> = line.chars().collect();
        let at = cut.index(chars.len());
        let after = chars[at..].iter().skip(skip);
        let bad: String = chars[..at].iter().copied().chain(patch.chars()).chain(after.copied()).collect();
        let _ = parse_and_check(&bad);
    }
}

#[test]
fn deep_nesting_is_rejected_and_extreme_positions_are_accepted() {
    let deep = format!("{{\"id\": 1, \"x\": {}{}}}", "[".repeat(10_000), "]".repeat(10_000));
    assert!(parse_and_check(&deep).unwrap_err().starts_with("not JSON"));
    for call in [i64::MIN, i64::MAX - 1] {
        let op =
            json!({"id": 1, "f": "read", "in": [], "call": call, "ret": i64::MAX, "status": "ok"});
        let line = json!({"id": 1, "model": "register", "ops": [op]});
        parse_and_check(&line.to_string()).expect("extreme i64 values are valid positions");
    }
}
