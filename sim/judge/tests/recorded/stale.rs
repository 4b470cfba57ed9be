//! The `stale-reads` level accepts reads of any age in every model, and nothing else.

use judge::recorded::{Consistency, Line, Model, Options, parse_line};

use super::random::{Lcg, edn_list};
use super::shorthand::{expand_shorthand, judge_text, options_for_consistency, verdict_summary};

fn stale_options() -> Options {
    options_for_consistency(Some(Consistency::StaleReads))
}

/// Checks sequential operations of one process, written as `f input->output; ..`. A leading `-` or
/// `?` ends one with `fail` or `info`.
#[track_caller]
fn assert_verdict(ops: &str, expected: &str) {
    let event = |op: &str| match op.split_at(1) {
        ("-", op) => format!("0 invoke {op}; 0 fail {op}"),
        ("?", op) => format!("0 invoke {op}; 0 info {op}"),
        _ => format!("0 do {op}"),
    };
    let short = ops.split("; ").map(event).collect::<Vec<_>>().join("; ");
    assert_eq!(verdict_summary(&short, &stale_options()), expected, "{ops}");
}

#[test]
fn every_model_supports_the_level() {
    for (name, model) in Model::ALL {
        let mut options = stale_options();
        options.model = Some(*model);
        let empty = judge::recorded::Recording::new(judge::recorded::Dialect::Edn);
        assert!(empty.judge(&options).is_ok(), "{name}");
    }
}

#[test]
fn registers() {
    assert_verdict("write 1; write 2; read ->2; read ->1; read ->nil", "register valid");
    assert_verdict("?write 1; write 2; read ->1", "register valid");
    for ops in ["write 1; read ->2", "write 1; -write 2; read ->2", "read ->1; write 1"] {
        assert_verdict(ops, "register violated unexpected");
    }
    assert_verdict("write 1; write 2; cas [1 3]; read ->3", "cas-register valid");
    for ops in ["write 1; cas [2 2]", "write 1; ?cas [2 3]; ?cas [3 2]; read ->3"] {
        assert_verdict(ops, "cas-register violated unexpected");
    }
    assert_verdict("?cas [1 2]; write 1; read ->2", "cas-register valid");
    assert_verdict("cas [nil 1]->false", "cas-register violated unexpected");
}

#[test]
fn keys_and_ranges() {
    let puts = "put [1 5]; put [2 6]; put [1 7]";
    assert_verdict(&format!("{puts}; range [nil nil]->[[1 7]]"), "kv valid");
    assert_verdict(&format!("{puts}; range [nil nil]->[[2 5]]"), "kv violated unexpected");
    assert_verdict(&format!("{puts}; range [2 3]->[[1 5]]"), "kv violated unexpected");
    assert_verdict(&format!("{puts}; range [nil nil]->[[1 5] [1 7]]"), "kv violated duplicate");
    let text = r#"put "p"; append "a"; append "bc"; get ->"#;
    assert_verdict(&format!(r#"{text}"pa""#), "kv valid");
    assert_verdict(&format!(r#"{text}"pabcbc""#), "kv violated duplicate");
    assert_verdict(&format!(r#"{text}"pab""#), "kv violated unexpected");
}

#[test]
fn collections() {
    assert_verdict("add 1; add 2; read ->[1 2]; read ->[2]; read ->[]", "set valid");
    assert_verdict("add 1; add 2; read ->[1 1 2 2]", "set violated duplicate");
    assert_verdict("add 1; -add 2; read ->[2]", "set violated unexpected");
    assert_verdict("append 1; append 1; read ->[1 1]; read ->[1]; read ->nil", "log valid");
    assert_verdict("append 1; read ->[1 1]", "log violated duplicate");
    assert_verdict("append 1; read ->[1 2]; append 2", "log violated unexpected");
    assert_verdict(
        "?append 1; ?append 2; read ->[1]; read ->[2]",
        "log violated incompatible-order",
    );
    assert_verdict("append 1; append 2; read ->[2]", "log violated gap");
}

#[test]
fn counters() {
    assert_verdict("add 2; add 2; add -2; read ->4; read ->0", "counter valid");
    assert_verdict("add 2; -add 2; read ->4", "counter violated out-of-bounds");
    assert_verdict("add 2; add 2; read ->3", "counter violated unexpected");
}

#[test]
fn queues_and_locks() {
    assert_verdict("enqueue 1; dequeue ->nil; drain ->[]; dequeue ->1", "queue valid");
    assert_verdict("enqueue 1; dequeue ->1; dequeue ->1", "queue violated duplicate");
    assert_verdict("enqueue 1; enqueue 2; dequeue ->2", "queue violated reordered");
    assert_verdict("acquire; release; acquire", "mutex linearizable");
    assert_verdict("acquire; acquire", "mutex violated");
}

#[test]
fn partitions() {
    let sends = "send [[:send :k 5]]->[[:send :k [0 5]]]; send [[:send :k 6]]->[[:send :k [1 6]]]";
    let polls = |all: &[&str]| {
        let poll = |records| format!("; poll [[:poll]]->[[:poll {{:k [{records}]}}]]");
        sends.to_string() + &all.iter().map(poll).collect::<String>()
    };
    assert_verdict(&polls(&["[0 5]", "", "[0 5]"]), "kafka valid");
    assert_verdict(&polls(&["[0 5] [1 6] [2 6]"]), "kafka violated duplicate");
    assert_verdict(&polls(&["[0 5] [1 6] [2 7]"]), "kafka violated unsent");
    assert_verdict(&polls(&["[1 6]"]), "kafka violated lost-write");
}

#[test]
fn transactions() {
    let append = "txn [[:append :x 1] [:append :x 2]]; txn [[:append :x 3]]";
    for (rest, expected) in [
        ("txn [[:append :x 4] [:r :x [4]]]; txn [[:r :x [1 2 3 4]]]", "valid"),
        ("txn [[:r :x [1]]]", "violated G1b"),
        ("txn [[:r :x [1 2 3 3]]]", "violated duplicates"),
        ("-txn [[:append :x 4]]; txn [[:r :x [1 2 3 4]]]", "violated G1a"),
        ("txn [[:r :x [1 2 3 4]]]; txn [[:append :x 4]]", "violated unwritten unexpected"),
        ("txn [[:append :x 3]]; txn [[:r :x [1 2 3 3]]]", "valid"),
    ] {
        assert_verdict(&format!("{append}; {rest}"), &format!("list-append {expected}"));
    }
    let write = "txn [[:w :x 1] [:w :x 2] [:w :y 2]]";
    assert_verdict(&format!("{write}; txn [[:r :x 2] [:r :y nil]]"), "rw-register valid");
    assert_verdict(&format!("{write}; txn [[:r :x 1]]"), "rw-register violated G1b");
    assert_verdict(&format!("{write}; txn [[:r :x 3]]"), "rw-register violated unexpected");
    assert_verdict("txn [[:write :x 1] [:read :x nil]]", "multi-register violated internal");
    assert_verdict("txn [[:read :x 1] [:write :x 1]]", "multi-register violated unexpected");
}

#[test]
fn jsonl_histories_use_the_level() {
    let verdict = |model: &str, ops: [&str; 2]| {
        let [first, second] = ops;
        let line = format!(
            r#"{{"id": 1, "model": "{model}", "ops": [
                {{"id": 1, {first}, "call": 1, "ret": 2, "status": "ok"}},
                {{"id": 2, {second}, "call": 3, "ret": 4, "status": "ok"}}]}}"#
        );
        match parse_line(&line, &stale_options()) {
            Ok(Line::Judged(_, report)) => report.verdict,
            other => panic!("{other:?}"),
        }
    };
    let put = r#""f": "put", "key": "k", "in": [1]"#;
    assert_eq!(verdict("kv", [put, r#""f": "get", "key": "k", "out": null"#]), "valid");
    assert_eq!(verdict("kv", [put, r#""f": "get", "key": "k", "out": 2"#]), "violated");
    let send = r#""f": "send", "in": ["p", 1], "out": 0"#;
    assert_eq!(verdict("kafka", [send, r#""f": "poll", "out": []"#]), "valid");
    assert_eq!(verdict("kafka", [send, r#""f": "poll", "out": [["p", 0, 2]]"#]), "violated");
}

/// A correct system whose reads return a random earlier state of each key.
fn history_with_old_reads(model: Model, seed: u64, count: u64) -> String {
    let mut rng = Lcg(seed);
    let mut written: [Vec<u64>; 2] = Default::default();
    let mut events = Vec::new();
    for fresh in 0..count {
        let key = rng.below(2) as usize;
        let old =
            written.clone().map(|all| all[..rng.below(all.len() as u64 + 1) as usize].to_vec());
        let last = |key: usize| old[key].last().map_or("nil".to_string(), u64::to_string);
        // Half of the seeds repeat values.
        let value = if seed.is_multiple_of(2) || model == Model::Set { fresh } else { fresh % 3 };
        let own = edn_list(old[key].iter().chain([&value]));
        let (write, read) = match model {
            Model::CasRegister if fresh % 2 == 0 => (
                format!("write [{key} {value}]"),
                format!("read [{key} nil]->[{key} {}]", last(key)),
            ),
            Model::CasRegister => {
                (format!("cas [{key} [{} {value}]]", last(key)), format!("read [{key} nil]"))
            }
            Model::Kv => {
                let text: String = old[key].iter().map(|item| format!("{item},")).collect();
                (
                    format!("append [{key} \"{value},\"]"),
                    format!("get [{key} nil]->[{key} \"{text}\"]"),
                )
            }
            Model::Log | Model::Set => {
                let f = if model == Model::Log { "append" } else { "add" };
                (
                    format!("{f} [{key} {value}]"),
                    format!("read [{key} nil]->[{key} {}]", edn_list(&old[key])),
                )
            }
            Model::Counter => {
                let sum: u64 = old[key].iter().sum();
                (format!("add [{key} {value}]"), format!("read [{key} nil]->[{key} {sum}]"))
            }
            Model::ListAppend => (
                format!("txn [[:append {key} {value}] [:r {key} {own}]]"),
                format!("txn [[:r 0 {}] [:r 1 {}]]", edn_list(&old[0]), edn_list(&old[1])),
            ),
            _ => (
                format!("txn [[:r 0 {}] [:w {key} {value}]]", last(0)),
                format!("txn [[:r 0 {}] [:r 1 {}]]", last(0), last(1)),
            ),
        };
        events.push(match rng.below(5) {
            0 | 1 => format!("{fresh} do {read}"),
            2 => format!("{fresh} invoke {write}; {fresh} fail {write}"),
            outcome => {
                written[key].push(value);
                format!("{fresh} {} {write}", if outcome == 3 { "do" } else { "invoke" })
            }
        });
    }
    expand_shorthand(&events.join("; "))
}

#[test]
fn old_reads_are_never_a_violation() {
    use Model::{CasRegister, Counter, Kv, ListAppend, Log, MultiRegister, RwRegister, Set};
    for model in [CasRegister, Kv, Log, Set, Counter, ListAppend, RwRegister, MultiRegister] {
        let mut stale_count = 0;
        for seed in 0..200 {
            let text = history_with_old_reads(model, seed, 30);
            let mut options = stale_options();
            options.model = Some(model);
            let report = judge_text(&text, &options);
            assert_eq!(report.verdict, "valid", "{model:?}: {:?}\n{text}", report.violation);
            options.consistency = Some(Consistency::Linearizable);
            stale_count +=
                usize::from(seed < 20 && judge_text(&text, &options).violation.is_some());
        }
        assert!(stale_count >= 5, "{model:?}: only {stale_count} histories have a stale read");
    }
}
