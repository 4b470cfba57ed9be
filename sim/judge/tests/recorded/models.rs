//! Valid and invalid example histories for each non-transactional model, and the options that flip
//! a verdict. A growing history reports only permanent violations. `orders` tests the searches in
//! general.

use judge::recorded::{Consistency, Model, Options, parse_value};

use super::shorthand::{
    expand_shorthand, judge_text, options_for_consistency, parse_history, verdict_summary,
};

fn assert_verdicts(options: &Options, cases: &[(&str, &str)]) {
    for (short, expected) in cases {
        assert_eq!(verdict_summary(short, options), *expected, "{short}");
    }
}

#[test]
fn values_are_linearizable_or_not() {
    let two = "0 do txn [[:write :x 1] [:write :y 1]]; 1 do txn [[:read :x nil] [:read :y nil]]->";
    let keys = "0 do put [1 :a]; 0 do put [2 :b]; 0 do put [3 :c]; 0 do delete [1 nil]; 1 do range [nil 3]->";
    let cases = [
        ("0 do write [1 2]; 1 do read ->[1 2]", "register linearizable"),
        ("0 do write [1 2]; 1 do read [3 nil]", "register linearizable"),
        ("0 do write [1 2]; 1 do read [1 nil]", "register violated"),
        (
            "0 do cas [\"k\" [nil 1]]; 0 do write [\"k\" nil]; 1 do read [\"k\" nil]",
            "cas-register linearizable",
        ),
        ("0 do cas [nil 1]; 1 do cas [nil 2]", "cas-register violated"),
        ("0 invoke write 1; 0 info write; 1 do read; 1 do read ->1", "register linearizable"),
        ("0 do append 1; 0 do append 2; 1 do read ->[1 2]", "log linearizable"),
        ("0 do append 1; 0 do append 2; 1 do read ->[2 1]", "log violated"),
        (
            "0 do get [1 nil]->[1 \"\"]; 0 do append [1 \"a\"]; 1 do get [1 nil]->[1 \"a\"]",
            "kv linearizable",
        ),
        ("0 do acquire; 0 do release; 1 do acquire", "mutex linearizable"),
        ("0 do acquire; 1 do acquire", "mutex violated"),
        (&format!("{two}[[:read :x 1] [:read :y 1]]"), "multi-register linearizable"),
        (&format!("{two}[[:read :x 1] [:read :y nil]]"), "multi-register violated"),
        (&format!("{keys}{{2 :b}}"), "kv linearizable"),
        (&format!("{keys}[[1 :a] [2 :b]]"), "kv violated"),
    ];
    assert_verdicts(&Options::default(), &cases);
}

#[test]
fn options_flip_verdicts() {
    let verdicts = |short: &str, change: fn(&mut Options)| {
        let mut options = Options::default();
        change(&mut options);
        [Options::default(), options]
            .map(|options| verdict_summary(short, &options).contains("violated"))
    };
    let failed = "0 do write 1; 0 invoke cas [1 2]; 0 fail cas [1 2]";
    assert_eq!(verdicts(failed, |o| o.failed_cas_compared = true), [false, true]);
    assert_eq!(verdicts("0 do write 1; 0 do read", |o| o.nil_reads_any = true), [true, false]);
    assert_eq!(verdicts("0 do read ->0", |o| o.init = parse_value("0").ok()), [true, false]);
    assert_eq!(verdicts("0 do read ->0", |o| o.model = Some(Model::Counter)), [true, false]);
    let register = parse_history(&expand_shorthand("0 do write 1")).unwrap();
    assert!(
        register
            .judge(&options_for_consistency(Some(Consistency::Eventual)))
            .unwrap_err()
            .to_string()
            .contains("does not support the consistency level")
    );
}

#[test]
fn sets_counters_and_queues() {
    let stale = "0 do add 1; 1 do read ->#{}; 1 do read ->#{1}";
    let back = "0 invoke add 1; 1 do read ->1; 1 do read ->0";
    let swapped = "0 do enqueue 1; 0 do enqueue 2; 1 do dequeue ->2";
    let cases = [
        (stale, "set valid"),
        ("0 do add 1; 0 do add 2; 1 do read ->#{2}", "set violated lost"),
        ("0 invoke add 1; 0 fail add 1; 1 do read ->#{1}", "set violated unexpected"),
        (back, "counter valid"),
        // An add that begins during a read may be seen, whatever its sign.
        ("1 invoke read; 0 do add 1; 1 ok read 1", "counter valid"),
        ("0 do add 5; 1 invoke read; 0 do add -1; 1 ok read 4", "counter valid"),
        ("0 do add 2; 0 do add -1; 1 do read ->2", "counter violated out-of-bounds"),
        (
            "0 do enqueue 1; 0 do enqueue 2; 1 do dequeue ->1; 1 do drain ->[2]",
            "queue linearizable",
        ),
        (swapped, "queue violated reordered"),
        ("0 do enqueue 1; 1 do dequeue ->1; 1 do dequeue ->1", "queue violated duplicate"),
        ("0 do enqueue 1; 1 do drain ->[]", "queue violated lost"),
        ("0 do enqueue 1; 2 invoke dequeue; 1 do dequeue", "queue linearizable"),
    ];
    assert_verdicts(&Options::default(), &cases);
    assert_verdicts(
        &options_for_consistency(Some(Consistency::Linearizable)),
        &[(stale, "set violated stale"), (back, "counter violated")],
    );
    let late = "0 do add 2; 1 do read ->0; 1 do read ->2";
    assert_verdicts(
        &options_for_consistency(Some(Consistency::Eventual)),
        &[(swapped, "queue valid"), (late, "counter valid")],
    );
}

#[test]
fn maelstrom_counters_check_only_final_reads() {
    let op = |f: &str, value: u8, last: bool| {
        let map = |kind| format!("{{:type :{kind} :f :{f} :value {value} :final? {last}}}\n");
        map("invoke") + &map("ok")
    };
    for (found, verdict) in [(2, "valid"), (1, "violated")] {
        let text = op("add", 2, false) + &op("read", 0, false) + &op("read", found, true);
        assert_eq!(judge_text(&text, &Options::default()).verdict, verdict);
    }
}

#[test]
fn partitions() {
    let send = |n: u8| format!("0 do send [[:send \"k\" {n}]]->[[:send \"k\" [{n} {n}]]]");
    let poll = |records: &str| format!("1 do poll [[:poll]]->[[:poll {{\"k\" [{records}]}}]]");
    let both = format!("{}; {}; {}", send(0), send(1), poll("[0 0] [1 1]"));
    let cases = [
        (&*both, "kafka valid"),
        (&format!("{both}; 1 do assign []; {}", poll("[0 0]")), "kafka valid"),
        (&format!("{both}; {}", poll("[0 0]")), "kafka violated nonmonotonic-poll"),
        (&format!("{}; {}; {}", send(0), send(1), poll("[1 1]")), "kafka violated lost-write"),
    ];
    assert_verdicts(&Options::default(), &cases);
}

#[test]
fn growing_history_reports_only_permanent_violations() {
    for short in [
        "1 do read ->0; 0 do add 1; 1 do read ->1",
        "1 do read ->#{}; 0 do add 1; 1 do read ->#{}; 1 do read ->#{1}",
        "0 do send [[:send 1 5]]->[[:send 1 [0 5]]]; 1 do poll [[:poll]]->[[:poll {1 [[0 5]]}]]",
        "0 do txn [[:r 1 nil]]->[[:r 1 [1]]]; 1 do txn [[:append 1 1]]",
    ] {
        let text = expand_shorthand(short);
        let mut lines = text.split_inclusive('\n');
        let mut recording = parse_history(lines.next().unwrap()).unwrap();
        for line in lines {
            recording.line(line).unwrap();
            assert!(recording.watch(&Options::default()).unwrap().is_none(), "{short}: {line}");
        }
        assert!(recording.judge(&Options::default()).unwrap().violation.is_none(), "{short}");
    }
}

#[test]
fn watching_costs_less_than_three_full_checks() {
    let mut recording = parse_history(&expand_shorthand("0 do write 0")).unwrap();
    let mut work = 0;
    for line in expand_shorthand(&["0 do write 1"; 2_000].join(";")).split_inclusive('\n') {
        recording.line(line).unwrap();
        if recording.is_incremental_check_due() {
            work += recording.event_count();
            assert!(recording.watch(&Options::default()).unwrap().is_none());
        }
    }
    assert!((recording.event_count()..3 * recording.event_count()).contains(&work), "{work}");
}

#[test]
fn indeterminate_dequeue_explains_one_missing_value() {
    let gone =
        |enqueues: &str| format!("{enqueues}; 1 invoke dequeue; 1 info dequeue; 0 do drain ->[]");
    let one = gone("0 do enqueue 1");
    let two = gone("0 do enqueue 1; 0 do enqueue 2");
    assert_verdicts(
        &options_for_consistency(Some(Consistency::Eventual)),
        &[(&one, "queue valid"), (&two, "queue violated lost")],
    );
}

#[test]
fn write_with_misspelt_value_field_is_rejected() {
    let why = parse_history("{:process 0, :type :invoke, :f :write, :val 1}\n").err();
    assert_eq!(
        why.as_deref(),
        Some("a `write` without `:value`; its invocation needs one that is not nil")
    );
}
