//! Single events: parsing JSON and EDN, printing EDN, and files of JSON events.

use judge::Datum;
use judge::recorded::{Dialect, JepsenEvent, JepsenEventType, Recording, Sniffer};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::shorthand::{expand_shorthand, judge_text, options_for_consistency, parse_history};

fn parse_event(line: &str) -> JepsenEvent {
    JepsenEvent::parse(line).expect(line).expect("not the nemesis")
}

#[test]
fn json_and_edn_mean_the_same() {
    let edn = concat!(
        r#"{:index 3, :time 9, :type :ok, :process 0, :f :txn, :key "k", "#,
        r#":value [[:r "x" nil] [:append "x" 1]], :final? true, :after 1}"#,
    );
    let json = json!({"type": "ok", "process": 0, "f": "txn", "key": "k", "index": 3, "time": 9,
        "value": [["r", "x", null], [":append", "x", 1]], "final?": true, "after": 1, "error": {}});
    assert_eq!(parse_event(&json.to_string()), parse_event(&format!("#jepsen.history.Op{edn}")));
    assert_eq!(parse_event(&json.to_string()).to_edn(), edn);
    let poll = parse_event(r#"{"type":"ok","f":"poll","value":[["poll",{"k":[[0,1]]}]]}"#);
    assert_eq!(poll.to_edn(), r#"{:type :ok, :f :poll, :value [[:poll {"k" [[0 1]]}]]}"#);
    assert_eq!(JepsenEvent::parse(r#"{"process":"nemesis","type":"info"}"#), Ok(None));
}

#[test]
fn errors_state_the_expected_input() {
    for (line, expected) in [
        (r#"{"type":"done","f":"read"}"#, "unknown type `done`"),
        (r#"{"f":"read"}"#, "without `:type`"),
        (r#"{"type":"ok","value":1}"#, "without `f`"),
        (r#"{"type":"invoke","f":"write","val":1}"#, "`write` without `:value`"),
        ("{:type :ok :f :get :val 1}", "`get` completed `ok` without `value`"),
        (r#"{"type":"ok","#, "not JSON"),
        ("hello", "not JSON or EDN"),
        ("{:type :ok :f :add} {:type :ok :f :add}", "expected one JSON object"),
    ] {
        let error = JepsenEvent::parse(line).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert_eq!(parse_event(r#"{"type":"ok","f":"get","value":null}"#).value, Datum::Absent);
}

#[test]
fn pushed_entries_are_named_by_their_index() {
    let mut recording = Recording::new(Dialect::Edn);
    let events = [(JepsenEventType::Invoke, "write", 1), (JepsenEventType::Ok, "write", 1)];
    let events = events
        .into_iter()
        .chain([(JepsenEventType::Invoke, "read", 0), (JepsenEventType::Ok, "read", 2)]);
    for (index, (kind, f, value)) in (10..).zip(events) {
        let mut entry = JepsenEvent::new(kind, f);
        entry.value = Datum::Int(value);
        entry.index = Some(index);
        recording.push_event(entry).expect("well formed");
    }
    let violation = recording
        .judge(&options_for_consistency(None))
        .expect("a register")
        .violation
        .expect("violated");
    assert_eq!(violation.op, json!(12));
    assert!(violation.around.iter().any(|bar| bar.failing && bar.id == "12"));
}

#[test]
fn counts_are_of_ok_operations() {
    let short = "0 do write 1; 0 do cas [1 2]; 0 invoke write 3; 0 fail write 3; 0 do read ->2";
    let counts = judge_text(&expand_shorthand(short), &options_for_consistency(None)).counts;
    assert_eq!([counts.writes_acknowledged, counts.reads], [2, 1]);
    let short = "0 do txn [[:w :x 1] [:w :y 1]]; 0 do txn [[:r :x nil]]->[[:r :x 1]]";
    let counts = judge_text(&expand_shorthand(short), &options_for_consistency(None)).counts;
    assert_eq!([counts.writes_acknowledged, counts.reads], [1, 1]);
}

#[test]
fn json_events_are_read_in_any_layout() {
    let events = json!([
        {"error": ["}"], "process": 0, "type": "invoke", "f": "write", "value": {"ops": "\"}"}},
        {"process": 0, "type": "ok", "f": "write"},
    ]);
    let lines = format!("{}\n{}\n", events[0], events[1]);
    for text in [events.to_string(), format!("{events:#}"), lines] {
        let recording = parse_history(&text).expect(&text);
        assert!(
            recording.has_no_open_form()
                && recording.is_outer_list_closed() == text.starts_with('['),
            "{text}"
        );
        assert_eq!(
            judge_text(&text, &options_for_consistency(None)).verdict,
            "linearizable",
            "{text}"
        );
    }
    assert!(!parse_history(&format!("[{}", events[0])).expect("a prefix").has_no_open_form());
    assert!(parse_history(&format!("[{}, 7]", events[0])).is_err());
    let history = json!({"id": 1, "init": {"type": 1}, "ops": [{"f": "read"}]});
    assert_eq!(Sniffer::default().feed_line(&history.to_string()), Some(Dialect::Jsonl));
}

fn arb_json_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "(?s).{0,6}|:?(r|w|poll)".prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 16, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((".{0,2}", inner), 0..3).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn printed_entries_read_back(
        value in arb_json_value(),
        key in arb_json_value(),
        process in "-?[0-9]{1,2}|(?s).{0,4}",
        f in "txn|poll|read|(?s).{0,4}",
        time in any::<u64>(),
    ) {
        let json =
            json!({"type": "ok", "process": process, "f": f, "key": key, "value": value, "time": time});
        let parsed = parse_event(&json.to_string());
        prop_assert!(!parsed.to_edn().contains(char::is_control));
        prop_assert_eq!(parse_event(&parsed.to_edn()), parsed);
    }

    #[test]
    fn parsers_never_panic(
        line in r##"\{?([\[\]{}:,#\\" é1]|"type":"ok"|"f":"txn"|:type :ok|:f :txn|:value ){0,12}\}?"##,
    ) {
        let _ = JepsenEvent::parse(&line);
        let _ = Sniffer::default().feed_line(&line);
        let _ = Recording::new(Dialect::Json).line(&line);
    }
}
