//! A history means the same in every dialect, and malformed text gives an error, never a panic. A
//! violation is reported with its shortest prefix and a diagram that escapes terminal control
//! characters. JSONL supports the additional models too.

use judge::recorded::{
    Dialect, Line, Options, Recording, Sniffer, parse_line, parse_value, render_diagram,
};
use proptest::prelude::*;

use super::shorthand::{expand_shorthand, judge_text, parse_history};

const STALE_READ_EVENTS: [(u8, &str, &str, &str); 6] = [
    (0, "invoke", "write", "1"),
    (0, "ok", "write", "1"),
    (1, "invoke", "read", "nil"),
    (1, "ok", "read", "nil"),
    (0, "invoke", "write", "2"),
    (0, "info", "write", ":timed-out"),
];

#[test]
fn all_dialects_give_the_same_result() {
    let render = |before: &str, form: &str, after: &str| {
        let event = |(p, kind, f, v): (u8, &str, &str, &str)| {
            form.replace("$p", &p.to_string()).replace("$t", kind).replace("$f", f).replace("$v", v)
        };
        format!("{before}{}{after}", STALE_READ_EVENTS.map(event).concat())
    };
    let map = "{:process $p, :type :$t, :f :$f, :value $v}";
    let nemesis = "{:process :nemesis, :type :info, :f :start, :value {\"n1\" #{\"n2\"}}}\n";
    let odd = "#jepsen.history.Op{:type :$t #_ #_ :f :no :f :$f\n :process $p :value $v\n\
               :error [\"a \\\" ]\nb\" \\] 1.5e3 ##Inf #inst \"2020\" #object[A 0x1 \"a\"]]} ; }\r\n";
    for text in [
        render(nemesis, &format!("{map}\n"), ""),
        render("; a comment\n[\n", &format!("{map},"), "]"),
        render("(", &format!("{map}\n"), ")\n"),
        render("", odd, ""),
        render("", "$p\t:$t\t:$f\t$v\n:nemesis\t:info\t:start\tnil\n", ""),
        render("", "INFO  jepsen.util - $p   :$t :$f $v\r\n", ""),
        render(
            "",
            "INFO [2021-02-26 11:42:48,806] jepsen worker 1 - jepsen.util $p\t:$t\t:$f\t$v\n",
            "",
        ),
        render(
            "2021-02-26 INFO jepsen.core: Running test:\n{:concurrency 2}\n{\"src\": 1}\n",
            "2021-02-26 11:42:48,806{GMT}\tINFO\t[jepsen worker 1] jepsen.util: $p\t:$t\t:$f\t$v\t[:e 1]\n",
            "Analysis invalid! 3 :ok :read 7\n",
        ),
    ] {
        let report = judge_text(&text, &Options::default());
        assert_eq!(
            (report.events, report.violation.map(|v| v.prefix_events)),
            (6, Some(4)),
            "{text}"
        );
    }
}

#[test]
fn jsonl_is_detected() {
    for text in [
        "{\"id\": 1}",
        "oops\n{\"id\": 1, \"ops\": []}",
        "{\n  \"id\": 1,\n  \"ops\": [",
        "[{\"id\": 1}]",
    ] {
        let mut sniffer = Sniffer::default();
        assert_eq!(
            text.lines().find_map(|line| sniffer.feed_line(line)),
            Some(Dialect::Jsonl),
            "{text}"
        );
    }
}

#[test]
fn malformed_input_is_rejected() {
    let deep = format!("{{:value {}", "[".repeat(100));
    for (text, why) in [
        (&*deep, "nested more than 64"),
        ("{:type :ok :f :read :process 1}", "has not invoked"),
        ("{:type :invoke :f :read} {:type :invoke :f :read}", "no `:process`"),
        ("{:type :invoke :f}", "a key without a value"),
        ("{:f :read}", "without `:type`"),
        ("{:type :invoke :f :read]", "unmatched `]`"),
        ("{:type :invoke :f :read} 7", "expected an operation map"),
        ("0 :invoke :echo 1", "no model supports"),
        ("0 :invoke :cas 1", "[old new]"),
    ] {
        let error = parse_history(text)
            .and_then(|read| read.judge(&Options::default()).map_err(|error| error.to_string()))
            .unwrap_err();
        assert!(error.contains(why), "{text}: {error}");
    }
    assert!(!parse_history("[{:type :invoke :f :read}\n").unwrap().has_no_open_form());
    assert!(parse_value("1 2").is_err() && parse_value("").is_err() && parse_value("\"\"").is_ok());
}

#[test]
fn violation_is_rendered_as_a_diagram() {
    let text = expand_shorthand("0 do write 1; 2 invoke write 3; 1 do read ->2; 1 do read ->1");
    let violation = judge_text(&text, &Options::default()).violation.unwrap();
    let lanes = [
        "  0  |-- write 1 --|",
        "! 1                                            |= read -> 2 =|",
        "  2                              |---------------- write 3 ---------------->",
    ];
    assert_eq!(render_diagram(&violation.around), lanes);
    assert_eq!(violation.lines, ["expected one of: read -> 1 | read -> 3"]);
    assert_eq!((violation.prefix_events, violation.line), (5, Some(5)));
}

#[test]
fn prefix_extends_to_the_failure_of_an_observed_write() {
    let text = expand_shorthand(
        "0 invoke write 1; 1 do read ->1; 1 do read ->1; 0 fail write 1; 1 do read ->1",
    );
    assert_eq!(judge_text(&text, &Options::default()).violation.unwrap().prefix_events, 6);
}

#[test]
fn terminal_control_characters_are_escaped() {
    let text = expand_shorthand("0 do read [:\u{1b}k nil]->[:\u{1b}k :\u{9b}2J\u{202e}]");
    let violation = judge_text(&text, &Options::default()).violation.unwrap();
    let labels = violation.around.iter().map(|bar| bar.label.clone()).collect();
    let all =
        [render_diagram(&violation.around), labels, violation.lines, vec![violation.key.unwrap()]];
    assert!(all.concat().concat().chars().all(|c| c.is_ascii() && !c.is_control()), "{all:?}");
}

#[test]
fn jsonl_supports_the_additional_models() {
    let verdict = |model: &str, init: &str, ops: [&str; 2]| {
        let op = |i: usize| {
            format!(r#"{{"id": {i}, {}, "call": {i}0, "ret": {i}5, "status": "ok"}}"#, ops[i - 1])
        };
        let text = format!(
            r#"{{"id": 1, "model": "{model}", "init": {init}, "ops": [{}, {}]}}"#,
            op(1),
            op(2)
        );
        match parse_line(&text, &Options::default()) {
            Ok(Line::Judged(_, report)) => report.verdict.to_string(),
            other => format!("{other:?}"),
        }
    };
    let add = r#""f": "add", "in": [2]"#;
    assert_eq!(verdict("counter", "1", [add, r#""f": "read", "out": 3"#]), "valid");
    assert_eq!(verdict("set", "null", [add, r#""f": "read", "out": []"#]), "violated");
    let put = r#""f": "put", "key": "b", "in": [2]"#;
    let range = r#""f": "range", "in": ["a", null], "out": [["a", 1], ["b", 2]]"#;
    assert_eq!(verdict("kv", r#"{"a": 1}"#, [put, range]), "linearizable");
    assert_eq!(verdict("kv", "null", [put, range]), "violated");
    let read = r#""f": "txn", "in": [["r", 7, null]], "out": [["r", 7, [1]]]"#;
    assert_eq!(
        verdict("list-append", "null", [r#""f": "txn", "in": [["append", 7, 1]]"#, read]),
        "valid"
    );
    assert_eq!(verdict("multi-register", r#"{"7": [1]}"#, [read, read]), "linearizable");
    let error = verdict("heap", "null", [add, add]);
    assert!(error.contains("kafka") && error.contains("multi-register"), "{error}");
}

fn arb_edn_form() -> impl Strategy<Value = String> {
    let leaf = "nil|0|1|-9223372036854775808|:r|:w|:append|:send|:poll|\"é\"";
    leaf.prop_recursive(4, 12, 3, |inner| {
        prop::collection::vec(inner, 0..4).prop_map(|items| format!("[{}]", items.join(" ")))
    })
}

proptest! {
    #[test]
    fn no_text_panics(text in r#"([\[\](){}#_"\\;, \né]|\\u|:type|:ok|:invoke|1|\PC){0,40}"#) {
        let _ = (parse_value(&text), parse_history(&text));
        for dialect in [Dialect::Edn, Dialect::Log] {
            let mut recording = Recording::new(dialect);
            text.split_inclusive('\n').for_each(|line| drop(recording.line(line)));
            let _ = recording.judge(&Options::default());
        }
    }

    #[test]
    fn no_values_panic(values in prop::collection::vec((any::<bool>(), arb_edn_form(), arb_edn_form()), 1..4)) {
        let names = "write cas append add enqueue drain txn send poll range put acquire";
        for f in names.split(' ') {
            let op = |(reads, asked, answer): &(bool, String, String)| {
                format!("0 do {} {asked}->{answer}", if *reads { "read" } else { f })
            };
            let text = expand_shorthand(&values.iter().map(op).collect::<Vec<_>>().join(";"));
            let report = parse_history(&text).and_then(|read| read.judge(&Options::default()).map_err(|error| error.to_string()));
            let _ = report.map(|report| report.violation.map(|v| render_diagram(&v.around)));
        }
    }
}
