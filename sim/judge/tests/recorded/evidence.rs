//! Histories that must not pass: nothing succeeded, no model fits, or an anomaly is easy to
//! overlook.

use judge::recorded::{Consistency, Line, parse_line};

use super::shorthand::{
    expand_shorthand, judge_text, options_for_consistency, parse_history, verdict_summary,
};

#[test]
fn a_history_in_which_nothing_succeeded_is_unknown() {
    let text = expand_shorthand("0 invoke write 1; 0 info write 1; 1 invoke read; 1 fail read");
    let report = judge_text(&text, &options_for_consistency(None));
    assert_eq!(report.verdict, "unknown");
    assert!(report.notes[0].contains("no operation succeeded"));
    assert!(
        parse_history(&text)
            .expect("a log")
            .watch(&options_for_consistency(None))
            .expect("a register")
            .is_none()
    );
    assert_eq!(
        verdict_summary(
            "0 do assign [:k]; 0 invoke poll [[:poll]]",
            &options_for_consistency(None)
        ),
        "kafka unknown"
    );
    let jsonl =
        r#"{"id":1,"model":"log","ops":[{"id":1,"f":"append","in":[1],"call":1,"status":"fail"}]}"#;
    let Ok(Line::Judged(_, report)) = parse_line(jsonl, &options_for_consistency(None)) else {
        panic!("not judged")
    };
    assert_eq!((report.model.as_str(), report.verdict), ("log", "unknown"));
}

#[test]
fn real_time_orders_blind_writes() {
    let strict = options_for_consistency(Some(Consistency::Linearizable));
    let stale = "0 do txn [[:w :x 1]]; 0 do txn [[:w :x 2]]; 0 do txn [[:r :x 1]]";
    assert_eq!(verdict_summary(stale, &strict), "rw-register violated G-single-realtime");
    assert_eq!(verdict_summary(stale, &options_for_consistency(None)), "rw-register valid");
    let concurrent = "0 invoke txn [[:w :x 1]]; 1 do txn [[:w :x 2]]; 0 ok txn [[:w :x 1]]";
    let reads = |first, second| {
        let short =
            format!("{concurrent}; 2 do txn [[:r :x {first}]]; 2 do txn [[:r :x {second}]]");
        judge_text(&expand_shorthand(&short), &strict).verdict
    };
    assert_eq!([reads(1, 1), reads(2, 2), reads(1, 2)], ["valid", "valid", "violated"]);
}

#[test]
fn a_missed_append_is_found_although_no_read_shows_it() {
    let slow = |kind: &str| -> String {
        (1..=40).map(|p| format!("{p} {kind} txn [[:append :x {p}]]; ")).collect()
    };
    let missed = "0 do txn [[:append :x 0]]; 0 do txn [[:r :x nil]]";
    let crowded = format!("{}{missed}; {}0 do txn [[:r :y nil]]", slow("invoke"), slow("ok"));
    for short in [missed, &crowded] {
        let strict = options_for_consistency(Some(Consistency::Linearizable));
        assert_eq!(verdict_summary(short, &strict), "list-append violated G-single-realtime");
    }
}

#[test]
fn duplicate_set_element_is_a_violation() {
    assert_eq!(
        verdict_summary("0 do add 1; 1 do read ->[1 1]", &options_for_consistency(None)),
        "set violated duplicate"
    );
}

#[test]
fn a_poll_goes_back_only_after_its_partition_was_unassigned() {
    let poll = "1 do poll [[:poll]]->[[:poll {:k [[0 5]]}]]";
    let verdict = |between: &str| {
        let send = "0 do send [[:send :k 5]]->[[:send :k [0 5]]]";
        verdict_summary(&format!("{send}; {poll}; {between}{poll}"), &options_for_consistency(None))
    };
    let failed_poll = "1 invoke poll [[:poll]]; 1 fail poll; ";
    for between in
        ["", failed_poll, "1 invoke assign [:j]; 1 fail assign; ", "1 do assign [:k :j]; "]
    {
        assert_eq!(verdict(between), "kafka violated nonmonotonic-poll", "{between}");
    }
    for between in
        ["1 do assign [:j]; 1 do assign [:k :j]; ", "1 do subscribe [:k]; ", "1 do crash; "]
    {
        assert_eq!(verdict(between), "kafka valid", "{between}");
    }
}

#[test]
fn assign_keeps_the_position_of_each_partition_unless_it_seeks() {
    let anomalies = |assign: &str, lost_poll: bool, records: &str| {
        let op = |process: u8, f: &str, input: &str, output: &str| {
            format!(
                "{{:process {process} :type :invoke :f :{f} :value {input}}}\n\
                 {{:process {process} :type :ok :f :{f} :value {output}}}\n"
            )
        };
        let poll = |process, records: &str| {
            op(process, "poll", "[[:poll]]", &format!("[[:poll {{{records}}}]]"))
        };
        let mut text = String::new();
        for (key, n) in [("x", 0), ("x", 1), ("x", 2), ("y", 0)] {
            text += &op(
                0,
                "send",
                &format!("[[:send :{key} {n}]]"),
                &format!("[[:send :{key} [{n} {n}]]]"),
            );
        }
        text += &poll(0, ":x [[0 0] [1 1] [2 2]]");
        text += &poll(1, ":x [[0 0]] :y [[0 0]]");
        text += &op(1, "assign", assign, "nil");
        if lost_poll {
            text += "{:process 1 :type :invoke :f :poll :value [[:poll]]}\n";
        }
        text += &poll(1, records);
        let violation = judge_text(&text, &options_for_consistency(None)).violation;
        violation.map(|violation| violation.anomalies).unwrap_or_default().join(" ")
    };
    assert_eq!(anomalies("[:x]", false, ":x [[1 1]] :y [[0 0]]"), "");
    assert_eq!(anomalies("[:x]", false, ":x [[0 0]]"), "nonmonotonic-poll");
    assert_eq!(anomalies("[:x]", false, ":x [[2 2]]"), "poll-skip");
    assert_eq!(anomalies("[:x]", true, ":x [[2 2]]"), "");
    assert_eq!(anomalies("[:x] :seek-to-beginning? true", false, ":x [[0 0]]"), "");
}

#[test]
fn workload_without_a_model_is_rejected() {
    let balances = "0 do read ->{0 5, 1 5}";
    for short in [
        balances,
        &format!("{balances}; 0 do transfer {{:from 0, :to 1, :amount 2}}"),
        "0 do add 1; 0 do read ->1; 0 invoke reset; 0 fail reset",
    ] {
        let error = parse_history(&expand_shorthand(short))
            .expect("a log")
            .judge(&options_for_consistency(None))
            .expect_err(short);
        assert!(error.to_string().contains("no model for this workload"), "{error}");
    }
}
