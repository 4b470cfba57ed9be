//! Short example histories: textbook cases, each model, malformed lines and Kafka anomalies.

use judge::{Judgement, parse};
use serde_json::{Value, json};

/// `id client f in out call..ret`, one operation per line; `?` for an unknown outcome.
fn parse_ops(text: &str) -> Value {
    let op = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [id, client, f, input, out, at] = words[..] else { panic!("{line}") };
        let value = |text: &str| serde_json::from_str::<Value>(text).expect(text);
        let (call, ret) = at.split_once("..").expect(at);
        let ret = ret.parse::<i64>().ok();
        let status = if ret.is_some() { "ok" } else { "unknown" };
        json!({
            "id": id, "client": client, "key": "k", "f": f, "in": value(input), "out": value(out),
            "call": call.parse::<i64>().unwrap(), "ret": ret, "status": status,
        })
    };
    text.trim().lines().map(op).collect()
}

fn judge_history(model: &str, init: Value, text: &str) -> Judgement {
    let line = json!({"id": 1, "model": model, "init": init, "nil_read": "absent", "ops": parse_ops(text)});
    parse(&line.to_string()).expect("a history").judge(judge::BUDGET)
}

/// Returns the verdict, or for a violation the offending operation and the prefix length.
fn verdict_summary(model: &str, init: Value, text: &str) -> String {
    let judged = judge_history(model, init, text);
    match (judged.prefix_events, judged.op) {
        (Some(events), Some(op)) => format!("{} {events}", op.as_str().unwrap()),
        _ => judged.verdict.as_str().to_string(),
    }
}

#[test]
fn registers() {
    // A write overlaps two reads by one client. The second read must not return the older value.
    let new_then_old = "w a write [1] null 0..9\nr b read [] 1 1..2\ns b read [] 0 3..4";
    assert_eq!(verdict_summary("register", json!(0), new_then_old), "s 5");
    let once = "w a write [1] null 0..9\nr b read [] 0 1..2\ns b read [] 1 3..4";
    assert_eq!(verdict_summary("register", json!(0), once), "linearizable");
    // An indeterminate write may take effect late, but only once.
    let late =
        "w a write [1] null 0..?\nx b write [2] null 1..2\nr b read [] 2 3..4\ns b read [] 1 5..6";
    assert_eq!(verdict_summary("register", json!(0), late), "linearizable");
    let twice = format!("{late}\ny b write [3] null 7..8\nt b read [] 1 9..10");
    assert_eq!(verdict_summary("register", json!(0), &twice), "t 11");
    assert_eq!(verdict_summary("register", Value::Null, "r a read [] null 0..1"), "linearizable");
    assert_eq!(verdict_summary("register", json!(1), "r a read [] null 0..1"), "r 2");
}

#[test]
fn compare_and_set() {
    let both = "x a cas [0,1] true 0..3\ny b cas [0,2] true 1..2";
    assert_eq!(verdict_summary("cas-register", json!(0), both), "x 4");
    let one = "x a cas [0,1] true 0..3\ny b cas [0,2] false 1..2";
    assert_eq!(verdict_summary("cas-register", json!(0), one), "linearizable");
    let chain = "x a cas [0,1] null 0..?\ny b cas [1,2] true 1..2\nr b read [] 2 3..4";
    assert_eq!(verdict_summary("cas-register", json!(0), chain), "linearizable");
    assert_eq!(verdict_summary("cas-register", json!(0), "x a cas [0,1] false 0..1"), "x 2");
}

#[test]
fn kv_appends() {
    let texts =
        "a a append [\"x\"] null 0..3\nb b append [\"y\"] null 1..2\ng a get [] \"yx\" 4..5";
    assert_eq!(verdict_summary("kv", Value::Null, texts), "linearizable");
    let lost = "a a append [\"x\"] null 0..1\nb b append [\"y\"] null 2..3\ng a get [] \"y\" 4..5";
    assert_eq!(verdict_summary("kv", json!(""), lost), "g 6");
    let lists = "a a append [\"x\"] null 0..1\nb b append [2] null 2..3\ng a get [] [\"x\",2] 4..5";
    assert_eq!(verdict_summary("kv", Value::Null, lists), "linearizable");
}

#[test]
fn logs() {
    let fork = "a a append [1] 0 0..3\nb b append [2] 1 1..2\nr a read [] [2,1] 4..5";
    assert_eq!(verdict_summary("log", Value::Null, fork), "r 6");
    let same = "a a append [1] 0 0..3\nb b append [2] 0 1..2";
    assert_eq!(verdict_summary("log", json!([]), same), "a 4");
    let gap = "a a append [1] 1 0..3\nu b append [2] null 1..?\nr a read [] [2,1] 4..5";
    assert_eq!(verdict_summary("log", Value::Null, gap), "linearizable");
}

/// Names of anomalies, and the first operation that shows one.
fn anomaly_summary(text: &str) -> String {
    let judged = judge_history("kafka", Value::Null, text);
    let names = judge::kafka::anomaly_types(&judged.anomalies).join(" ");
    let op = judged.op.map_or(String::new(), |op| format!(" by {}", op.as_str().unwrap()));
    let events = judged.prefix_events.map_or(String::new(), |n| format!(" at {n}"));
    names + &op + &events
}

const THREE_SENDS_HISTORY: &str =
    "a p send [0,10] 0 0..1\nb p send [0,11] 1 2..3\nc p send [0,12] 3 4..5\n";

#[test]
fn kafka_anomalies() {
    let polls = |text: &str| anomaly_summary(&format!("{THREE_SENDS_HISTORY}{text}"));
    assert_eq!(polls("x q poll [] [[0,0,10],[0,1,11],[0,3,12]] 6..7"), "");
    assert_eq!(polls("x q poll [] [[0,0,10],[0,1,11]] 6..7"), "unseen by x at 8");
    assert_eq!(polls("x q poll [] [[0,1,11],[0,3,12]] 6..7"), "lost-write by x at 8");
    let skip =
        "x q poll [] [[0,0,10]] 6..7\ny q poll [] [[0,3,12]] 8..9\nz r poll [] [[0,1,11]] 10..11";
    assert_eq!(polls(skip), "poll-skip by y at 10");
    let back = "x q poll [] [[0,0,10],[0,1,11]] 6..7\ny q poll [] [[0,1,11],[0,3,12]] 8..9";
    assert_eq!(polls(back), "nonmonotonic-poll by y at 10");
    let twice = "x q poll [] [[0,0,10],[0,1,11],[0,3,12],[0,4,10]] 6..7";
    assert_eq!(polls(twice), "duplicate by x at 8");
    let clash = "x q poll [] [[0,0,10],[0,1,11],[0,3,12]] 6..7\ny r poll [] [[0,1,99]] 8..9";
    assert_eq!(polls(clash), "inconsistent-offsets unsent by y at 10");
    let sends =
        "a p send [0,10] 1 0..1\nb p send [0,11] 0 2..3\nx q poll [] [[0,0,11],[0,1,10]] 4..5";
    assert_eq!(anomaly_summary(sends), "nonmonotonic-send by b at 4");
    assert_eq!(anomaly_summary("a p send [0,10] null 0..?"), "");
}

/// Records that an indeterminate poll may have returned do not count as skipped, but going
/// backwards is still an anomaly. If another client sees a skipped record later, the anomaly is
/// attributed to that poll.
#[test]
fn indeterminate_polls_and_late_evidence_of_skips() {
    // The sends are indeterminate, so they need not be seen.
    let sent = "a p send [0,10] null -9..?\nb p send [0,11] null -8..?\nc p send [0,12] null -7..?\n\
                d p send [0,13] null -6..?\ne p send [0,14] null -5..?";
    let late = "y r poll [] [[0,1,11]] 8..9";
    let poll = |text: &str| anomaly_summary(&format!("{sent}\n{text}\n{late}"));
    assert_eq!(
        poll("x q poll [] [[0,0,10]] 0..1\nz q poll [] [[0,2,12]] 4..5"),
        "poll-skip by y at 11"
    );
    let lost = "x q poll [] [[0,0,10]] 0..1\nu q poll [] null 2..?\n";
    assert_eq!(poll(&format!("{lost}z q poll [] [[0,2,12]] 4..5")), "");
    let again = format!(
        "{lost}z q poll [] [[0,2,12]] 4..5\nv q poll [] [[0,4,14]] 6..7\nw s poll [] [[0,3,13]] 10..11"
    );
    assert_eq!(poll(&again), "poll-skip by w at 16");
    assert_eq!(poll(&format!("{lost}z q poll [] [[0,0,10]] 4..5")), "nonmonotonic-poll by z at 10");
    let other = lost.replace("u q", "u p");
    assert_eq!(poll(&format!("{other}z q poll [] [[0,2,12]] 4..5")), "poll-skip by y at 12");
}

/// A log holds only records that were sent to it, and ends after the last of them.
#[test]
fn polling_unsent_or_beyond_end_records_is_an_anomaly() {
    let polls = |text: &str| anomaly_summary(&format!("{THREE_SENDS_HISTORY}{text}"));
    let all = "x q poll [] [[0,0,10],[0,1,11],[0,3,12]";
    assert_eq!(polls(&format!("{all},[0,4,13]] 6..7")), "unsent by x at 8");
    // Sent to another partition, sent later, or the send failed.
    assert_eq!(polls(&format!("{all},[1,0,10]] 6..7")), "unsent by x at 8");
    let later = format!("{all},[0,4,13]] 6..7\nd p send [0,13] 4 8..9");
    assert_eq!(polls(&later), "unsent beyond-end by x at 8");
    let overlaps = format!("{all},[0,4,13]] 6..9\nd p send [0,13] 4 8..10");
    assert_eq!(polls(&overlaps), "");
    let sent_ops = parse_ops(&format!("{THREE_SENDS_HISTORY}{all}] 6..7"));
    let mut failed = sent_ops.as_array().unwrap().clone();
    failed[1]["status"] = json!("fail");
    let line = json!({"id": 1, "model": "kafka", "ops": failed}).to_string();
    let judged = parse(&line).unwrap().judge(judge::BUDGET);
    assert_eq!(judge::kafka::anomaly_types(&judged.anomalies), ["unsent"]);
    // The log ended below the polled offset, because the next send got that offset or a lower one.
    let cut = format!("{all}] 6..7\nd p send [0,13] 2 8..9\ny r poll [] [[0,2,13]] 10..11");
    assert!(polls(&cut).contains("beyond-end"), "{}", polls(&cut));
}

/// The operations on the two objects would conflict if they were on one object.
#[test]
fn keys_separate_objects_in_every_model() {
    let of = |model: &str, init: Value, text: &str| {
        let mut ops = parse_ops(text);
        for op in ops.as_array_mut().unwrap() {
            let id = op["id"].as_str().unwrap().to_string();
            op["key"] = json!(id[..1]);
        }
        let line = json!({"id": 1, "model": model, "init": init, "ops": ops});
        parse(&line.to_string()).map(|history| history.judge(judge::BUDGET).verdict.as_str())
    };
    let writes = "a1 a write [1] null 0..1\nb1 a write [2] null 2..3\na2 a read [] 1 4..5";
    for model in ["register", "cas-register"] {
        assert_eq!(of(model, Value::Null, writes), Ok("linearizable"), "{model}");
        let stale = format!("{writes}\nb2 a read [] 1 6..7");
        assert_eq!(of(model, Value::Null, &stale), Ok("violated"), "{model}");
    }
    let begun = "a1 a read [] 1 0..1\nb1 a read [] null 2..3";
    assert_eq!(of("register", json!({"a": 1}), begun), Ok("linearizable"));
    let logs = "a1 a append [1] 0 0..1\nb1 a append [2] 0 2..3\na2 a read [] [1] 4..5";
    assert_eq!(of("log", Value::Null, logs), Ok("linearizable"));
    assert_eq!(of("log", json!({"b": [7]}), logs), Ok("violated"));
    let topics = "a1 p send [0,10] 0 0..1\nb1 p send [0,10] 0 2..3\n\
                  a2 q poll [] [[0,0,10]] 4..5\nb2 q poll [] [[0,0,10]] 6..7";
    assert_eq!(of("kafka", Value::Null, topics), Ok("linearizable"));
    assert_eq!(of("kafka", Value::Null, &topics.replace("b1", "a3")), Ok("violated"));
}

/// The key of a Kafka operation is its topic, unless an operation without a key uses the same
/// partition.
#[test]
fn polls_name_several_topics_and_records_may_have_keys() {
    let of = |text: &str, keys: &[(&str, &str)]| {
        let mut ops = parse_ops(text);
        for op in ops.as_array_mut().unwrap() {
            let key = keys.iter().find(|(id, _)| op["id"] == *id);
            op["key"] = json!(key.map(|(_, key)| key));
        }
        let line = json!({"id": 1, "model": "kafka", "ops": ops}).to_string();
        let judged = parse(&line).unwrap().judge(judge::BUDGET);
        judge::kafka::anomaly_types(&judged.anomalies).join(" ")
    };
    let sent = "a p send [0,10] 0 0..1\nb p send [0,11] 0 2..3\n";
    let both = format!("{sent}x q poll [] [[\"t/0\",0,10],[\"u/0\",0,11]] 4..5");
    assert_eq!(of(&both, &[("a", "t"), ("b", "u")]), "");
    assert_eq!(
        of(&both, &[("a", "t"), ("b", "t")]),
        "lost-write inconsistent-offsets nonmonotonic-send unsent"
    );
    let records = sent.replace("[0,11] 0", "[0,11] 1");
    let records = format!("{records}x q poll [] [[0,0,10],[0,1,11]] 4..5");
    assert_eq!(of(&records, &[("a", "t"), ("b", "u")]), "");
    assert_eq!(of(&records, &[("a", "t")]), "", "some records have no key");
}

/// Clients report a negative offset for sends with acks=0.
#[test]
fn negative_offset_means_no_offset() {
    for none in ["-1", "-1001", "null"] {
        let sends = format!("a p send [0,10] {none} 0..1\nb p send [0,11] {none} 2..3\n");
        assert_eq!(anomaly_summary(&format!("{sends}x q poll [] [[0,0,10],[0,1,11]] 4..5")), "");
    }
    let polled = parse_ops("x q poll [] [[0,-1,10]] 4..5");
    let line = json!({"id": 1, "model": "kafka", "ops": polled}).to_string();
    assert!(parse(&line).err().unwrap().contains("invalid offset -1;"));
}

/// An idempotent producer's retry returns the record's original offset.
#[test]
fn retried_send_may_keep_its_original_offset() {
    let first = "a p send [0,10] null 0..?\n";
    let polled = "x q poll [] [[0,0,10]] 1..2\nb p send [0,10] 0 3..4";
    assert_eq!(anomaly_summary(&format!("{first}{polled}")), "");
    assert_eq!(anomaly_summary(polled), "unsent beyond-end by x at 2");
    let between = "c p send [0,11] 1 1..2\nb p send [0,10] 0 3..4\n";
    let all = "x q poll [] [[0,0,10],[0,1,11]] 5..6";
    assert_eq!(anomaly_summary(&format!("{first}{between}{all}")), "");
    assert_eq!(anomaly_summary(&format!("{between}{all}")), "nonmonotonic-send by b at 4");
    let lower = "d p send [0,12] 1 5..6\nx q poll [] [[0,0,10],[0,1,12],[0,2,11]] 7..8";
    let sends = "c p send [0,11] 2 1..2\nb p send [0,10] 0 3..4\n";
    let later = format!("{first}{sends}{lower}");
    assert_eq!(anomaly_summary(&later), "nonmonotonic-send by d at 7");
}

#[test]
fn malformed_lines_give_specific_errors() {
    let op = |change: &str| {
        let op =
            json!({"id": 1, "f": "read", "in": [], "out": 1, "call": 0, "ret": 1, "status": "ok"});
        let mut op = op.as_object().unwrap().clone();
        let change: Value = serde_json::from_str(change).unwrap();
        op.extend(change.as_object().unwrap().clone());
        let line = json!({"id": 1, "model": "register", "init": 1, "ops": [op]});
        parse(&line.to_string()).err().map(String::from).unwrap_or_default()
    };
    assert_eq!(op("{}"), "");
    assert!(op(r#"{"ret": 0}"#).contains("op 1: `ret` (0) must be greater than `call` (0)"));
    assert!(op(r#"{"call": 0.5}"#).contains("expected an integer position"));
    assert!(
        op(r#"{"status": "good"}"#).contains("unknown status `good`; expected ok, fail or unknown")
    );
    assert!(
        op(r#"{"f": "get"}"#)
            .contains("unknown operation `get` for this model; expected one of read, write")
    );
    assert!(op(r#"{"f": "write"}"#).contains("`write` takes 1 values"));
    assert!(
        op(r#"{"kye": "a"}"#)
            .contains("op 1: unknown field `kye`; expected one of id, client, key,")
    );
    let parse_error = |line: &str| parse(line).err().map(String::from).unwrap_or_default();
    assert!(
        parse_error(r#"{"id": 1, "model": "stack", "ops": []}"#).contains("unknown model `stack`")
    );
    assert!(parse_error("[]").contains("not a JSON object"));
    let unknown = parse_error(r#"{"id": 1, "model": "kv", "nil": "any", "ops": []}"#);
    assert!(unknown.starts_with("unknown field `nil`; expected one of id, model"), "{unknown}");
    let future = parse_error(r#"{"id": 1, "format": 2, "model": "kv", "new": 1, "ops": []}"#);
    assert!(
        future.starts_with("the history has format 2, but this version reads format 1;"),
        "{future}"
    );
    assert_eq!(parse_error(r#"{"id": 1, "format": 1, "model": "kv", "ops": []}"#), "");
    let one = r#"{"id": 1, "f": "read", "out": 1, "call": 0, "ret": 1, "status": "ok"}"#;
    let two = one.replace("\"f\"", "\"key\": 1, \"f\"");
    let mixed = parse_error(&format!(r#"{{"id": 1, "model": "register", "ops": [{two}, {one}]}}"#));
    assert!(mixed.starts_with("op 2: `key` is missing"), "{mixed}");
    assert!(parse_error(&"[".repeat(100_000)).contains("not JSON"));
    assert_eq!(parse_error(r#"{"id": 1, "model": "kv", "ops": []}"#), "");
}

#[test]
fn exhausted_budget_gives_unknown_verdict() {
    let text = "w a write [1] null 0..9\nr b read [] 1 1..2\ns b read [] 0 3..4";
    let line = json!({"id": 1, "model": "register", "init": 0, "ops": parse_ops(text)});
    let judged = parse(&line.to_string()).unwrap().judge(1);
    assert_eq!((judged.verdict.as_str(), judged.prefix_events), ("unknown", None));
}
