//! Each transactional anomaly is named and is reported at exactly the levels that forbid it. On
//! small random histories there are no false positives, and for lists almost no false negatives.
//! The reported cycle is a shortest one.

use judge::recorded::{Consistency, Options};

use super::random::{
    Lcg, ObjectState, OpRequest, SequentialSpec, edn_list, generate_history, has_valid_order,
    last_value_edn,
};
use super::shorthand::{expand_shorthand, judge_text, options_for_consistency, verdict_summary};

/// Builds a serial history from `|`-separated transactions, each written as its response.
fn serial_history(txns: &str) -> String {
    txns.split('|')
        .map(|steps| format!("0 do txn [{}]", steps.trim()))
        .collect::<Vec<_>>()
        .join(";")
}

#[test]
fn anomalies_have_their_names_and_levels() {
    use Consistency::{Linearizable, ReadCommitted, Serializable, SnapshotIsolation};
    let levels = [ReadCommitted, SnapshotIsolation, Serializable, Linearizable];
    for (name, from, txns) in [
        (
            "G0",
            0,
            "[:append 1 1] [:append 2 1] | [:append 1 2] [:append 2 2] | [:r 1 [1 2]] [:r 2 [2 1]]",
        ),
        ("G1b", 0, "[:append 1 1] [:append 1 2] | [:r 1 [1]]"),
        ("G1c", 0, "[:append 1 1] [:r 2 [1]] | [:append 2 1] [:r 1 [1]]"),
        ("internal", 0, "[:append 1 1] [:r 1 []]"),
        ("duplicates", 0, "[:append 1 1] | [:r 1 [1 1]]"),
        ("unwritten", 0, "[:append 1 1] | [:r 1 [1 2]]"),
        ("incompatible-order", 0, "[:append 1 1] | [:append 1 2] | [:r 1 [1 2]] | [:r 1 [2]]"),
        ("G-single", 1, "[:append 1 1] [:append 2 1] | [:r 1 [1]] [:r 2 nil]"),
        (
            "long-fork",
            1,
            "[:append 1 1] | [:append 2 1] | [:r 1 [1]] [:r 2 []] | [:r 1 []] [:r 2 [1]]",
        ),
        ("G2", 2, "[:r 1 []] [:append 2 1] | [:r 2 []] [:append 1 1]"),
        ("G-single-realtime", 3, "[:append 1 1] | [:append 2 1] | [:r 1 []]"),
        ("G1b", 0, "[:w 1 1] [:w 1 2] | [:r 1 1]"),
        ("internal", 0, "[:w 1 1] [:r 1 2]"),
        ("long-fork", 1, "[:w 1 1] | [:w 2 1] | [:r 1 1] [:r 2 nil] | [:r 1 nil] [:r 2 1]"),
        ("G2", 2, "[:r 1 nil] [:w 2 1] | [:r 2 nil] [:w 1 1]"),
        ("lost-update", 1, "[:w 1 1] | [:r 1 1] [:w 1 2] | [:r 1 1] [:w 1 3]"),
        ("lost-update", 1, "[:r 1 []] [:append 1 2] | [:r 1 []] [:append 1 3]"),
    ] {
        for (i, level) in levels.into_iter().enumerate() {
            let summary =
                verdict_summary(&serial_history(txns), &options_for_consistency(Some(level)));
            let words: Vec<&str> = summary.split(' ').skip(1).collect();
            let fits = if i < from { words == ["valid"] } else { words.contains(&name) };
            assert!(fits, "{name} at {level:?}: {summary}");
        }
    }
}

#[test]
fn failed_write_must_not_be_read_but_indeterminate_write_may() {
    for (write, found) in [("[[:append 1 1]]", "[1]"), ("[[:w 1 1]]", "1")] {
        for (end, verdict) in [("fail", "violated G1a"), ("info", "valid")] {
            let short = format!("0 invoke txn {write}; 0 {end} txn; 1 do txn [[:r 1 {found}]]");
            assert!(verdict_summary(&short, &Options::default()).ends_with(verdict), "{short}");
        }
    }
    assert_eq!(
        verdict_summary(&serial_history("[:w 1 1] | [:w 1 1]"), &Options::default()),
        "rw-register unknown"
    );
}

#[test]
fn shortest_cycle_is_reported() {
    // A cycle of five, in which the last transaction also reads a value that the third overwrites.
    let txn = |i: u8| format!("[:r {i} []] [:append {} 1]", (i + 1) % 5);
    let txns = (0..5).map(txn).collect::<Vec<_>>().join("|") + " [:r 3 []] [:append 2 2]";
    let violation = judge_text(&expand_shorthand(&serial_history(&txns)), &Options::default())
        .violation
        .unwrap();
    assert!(violation.lines[0].contains("a cycle of 2 transactions"), "{:?}", violation.lines);
    assert_eq!((violation.lines.len(), violation.around.len()), (3, 2));
}

/// Generates up to three micro-operations on keys that advance with the history. The value 0 means
/// a read.
fn random_txn(rng: &mut Lcg, fresh: u64, f: &str) -> OpRequest {
    let step = |i: u64| [fresh / 30 + rng.below(3), rng.below(2) * (3 * fresh + i)];
    let numbers: Vec<u64> = (0..1 + fresh % 3).flat_map(step).collect();
    let text = |step: &[u64]| match step[1] {
        0 => format!("[:r {} nil]", step[0]),
        value => format!("[:{f} {} {value}]", step[0]),
    };
    OpRequest("txn", edn_list(numbers.chunks(2).map(text)), numbers)
}

fn apply_txn(state: &mut ObjectState, request: &OpRequest, f: &str) -> Option<String> {
    Some(edn_list(request.2.chunks(2).map(|step| match (step[0], step[1]) {
        (key, 0) if f == "w" => format!("[:r {key} {}]", last_value_edn(state, key)),
        (key, 0) => format!("[:r {key} {}]", edn_list(state.entry(key).or_default())),
        (key, value) => {
            state.entry(key).or_default().push(value);
            format!("[:{f} {key} {value}]")
        }
    })))
}

const LIST_APPEND_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| random_txn(rng, fresh, "append"),
    apply_request: |state, request| apply_txn(state, request, "append"),
};
const RW_REGISTER_SPEC: SequentialSpec = SequentialSpec {
    generate_request: |rng, fresh| random_txn(rng, fresh, "w"),
    apply_request: |state, request| apply_txn(state, request, "w"),
};

#[test]
fn valid_histories_are_never_reported() {
    for (object, percent) in [(LIST_APPEND_SPEC, 95), (RW_REGISTER_SPEC, 50)] {
        for level in [Consistency::Serializable, Consistency::Linearizable] {
            let mut bad = 0;
            let mut caught = 0;
            for seed in 0..1_000 {
                let (text, ops) = generate_history(object, seed, (6, 3), true);
                let timed = level == Consistency::Linearizable;
                let good = has_valid_order(
                    object,
                    &ObjectState::new(),
                    &ops.iter().collect::<Vec<_>>(),
                    timed,
                );
                let violation = judge_text(&text, &options_for_consistency(Some(level))).violation;
                assert!(!good || violation.is_none(), "{text}{violation:?}");
                bad += usize::from(!good);
                caught += usize::from(violation.is_some());
            }
            assert!(bad > 20 && 100 * caught >= percent * bad, "{level:?}: {caught} of {bad}");
        }
    }
}

#[test]
fn long_good_histories_are_valid() {
    for object in [LIST_APPEND_SPEC, RW_REGISTER_SPEC] {
        let (text, _) = generate_history(object, 1, (3_000, 10), false);
        assert_eq!(
            judge_text(&text, &options_for_consistency(Some(Consistency::Linearizable))).verdict,
            "valid"
        );
    }
}
