//! The durability check of each model: its verdict, its anomalies and its counts.
//! Registers are also compared with brute force, in `program_order`.

use judge::recorded::{Consistency, Report};

use super::shorthand::{judge_text, options_for_consistency};

/// Judges sequential operations, written as `f input -> output; ..`. A leading `!` marks one as
/// final, and `?` or `-` ends it with `info` or `fail`. The nth operation has the index n, from 0.
fn judge_shorthand(short: &str) -> Report {
    let mut text = String::new();
    for (i, op) in short.split("; ").enumerate() {
        let is_final = op.starts_with('!');
        let op = op.trim_start_matches('!');
        let end = [("?", "info"), ("-", "fail")].into_iter().find(|(mark, _)| op.starts_with(mark));
        let (f, values) = op.trim_start_matches(['?', '-']).split_once(' ').unwrap_or((op, "nil"));
        let (input, output) = values.split_once(" -> ").unwrap_or((values, values));
        let end = end.map_or("ok", |(_, end)| end);
        text += &format!("{{:index {i} :process {i} :type :invoke :f :{f} :value {input}}}\n");
        text +=
            &format!("{{:process {i} :type :{end} :f :{f} :value {output} :final? {is_final}}}\n");
    }
    judge_text(&text, &options_for_consistency(Some(Consistency::Durable)))
}

/// Checks `verdict anomalies.. acknowledged/read back/lost`.
#[track_caller]
fn assert_durability_summary(short: &str, expected: &str) {
    let Report { verdict, violation, counts, .. } = judge_shorthand(short);
    let names =
        [vec![verdict], violation.map(|found| found.anomalies).unwrap_or_default()].concat();
    let numbers = [counts.writes_acknowledged, counts.writes_read_back, counts.writes_lost];
    let numbers = numbers.map(|number| number.to_string()).join("/");
    assert_eq!(format!("{} {numbers}", names.join(" ")), expected, "{short}");
}

#[test]
fn registers() {
    assert_durability_summary("write 1; write 2; read nil -> 1; !read nil -> 2", "valid 2/2/0");
    assert_durability_summary("write 1; write 2; write 3; !read nil -> 1", "violated lost 3/1/2");
    assert_durability_summary(
        "write 1; !read nil -> 1; !read nil; !read nil",
        "violated lost 1/0/1",
    );
    assert_durability_summary("write 1; -write 2; !read nil -> 2", "violated unexpected 1/0/1");
    assert_durability_summary("?write 1; write 2; !read nil -> 1", "valid 1/1/0");
    assert_durability_summary("write 1; !read nil -> 1; !write 2", "valid 2/1/0");
    assert_durability_summary("write 1; !read nil -> 1; write 2", "unknown 2/1/0");
    assert_durability_summary("write 1; !?read nil", "unknown 1/0/0");
    assert_durability_summary("acquire; release", "valid 0/0/0");
}

#[test]
fn a_report_names_the_operations() {
    let lost = judge_shorthand("write 1; write 2; write 3; read nil -> 3; !read nil -> 1");
    assert_eq!(lost.counts.reads, 1);
    let around = lost.violation.expect("violated").around;
    let shown: Vec<(&str, bool)> =
        around.iter().map(|bar| (bar.id.as_str(), bar.failing)).collect();
    assert_eq!(shown, [("0", false), ("2", false), ("4", true)]);
    let unread = judge_shorthand("put [:a 1]; put [:b 1]; put [:c 1]; !get [:a nil] -> [:a 1]");
    assert_eq!(unread.counts.first_unread_write, Some(1));
    assert!(unread.notes.iter().any(|note| note.ends_with("no ok final read covers: 2")));
}

#[test]
fn transactions_and_ranges() {
    let write = "txn [[:w :x 0] [:w :x 1] [:w :y 1]]";
    assert_durability_summary(&format!("{write}; !txn [[:r :x 1] [:r :y 1]]"), "valid 1/1/0");
    assert_durability_summary(&format!("{write}; !txn [[:r :x 1]]"), "unknown 1/0/0");
    assert_durability_summary(
        &format!("{write}; !txn [[:r :x nil] [:r :y nil]]"),
        "violated lost 1/0/1",
    );
    assert_durability_summary(
        "put [1 5]; put [2 6]; !range [nil nil] -> [[1 5]]",
        "violated lost 2/1/1",
    );
    assert_durability_summary("put [1 5]; put [2 6]; !range [1 2] -> [[1 5]]", "unknown 2/1/0");
}

#[test]
fn collections() {
    assert_durability_summary("add 1; add 2; read nil -> []; !read nil -> [2 1]", "valid 2/2/0");
    assert_durability_summary("add 1; add 2; !read nil -> [2]", "violated lost 2/1/1");
    assert_durability_summary("add 1; -add 2; !read nil -> [1 2]", "violated unexpected 1/1/0");
    assert_durability_summary("append 1; append 1; !read nil -> [1]", "violated lost 2/1/1");
    assert_durability_summary(
        "txn [[:append :x 1]]; txn [[:append :x 2]]; !txn [[:r :x [1]]]",
        "violated lost 2/1/1",
    );
    let text = r#"append "a"; put "b"; append "c"; !get nil -> "#;
    assert_durability_summary(&format!(r#"{text}"bc""#), "valid 3/3/0");
    assert_durability_summary(&format!(r#"{text}"b""#), "violated lost 3/2/1");
    assert_durability_summary(&format!(r#"{text}"ac""#), "violated lost 3/2/1");
}

#[test]
fn counters() {
    assert_durability_summary("add 1; ?add 2; read nil -> 0; !read nil -> 3", "valid 1/1/0");
    assert_durability_summary(
        "add 1; add 1; add 1; !read nil -> 1",
        "violated out-of-bounds 3/1/2",
    );
    assert_durability_summary("add 1; !read nil -> 2", "violated out-of-bounds 1/1/0");
    assert_durability_summary("add 1; read nil -> 1", "unknown 1/0/0");
}

#[test]
fn queues_and_partitions() {
    assert_durability_summary(
        "enqueue 1; enqueue 2; dequeue nil -> 2; !drain nil -> [1]",
        "valid 2/2/0",
    );
    assert_durability_summary(
        "enqueue 1; enqueue 2; !dequeue nil -> 2; !dequeue nil",
        "violated lost 2/1/1",
    );
    assert_durability_summary("enqueue 1; enqueue 2; !dequeue nil -> 1", "unknown 2/1/0");
    assert_durability_summary("enqueue 1; ?dequeue nil; !drain nil -> []", "valid 1/0/0");
    assert_durability_summary(
        "enqueue 1; enqueue 2; ?drain nil; !drain nil -> []",
        "unknown 2/0/0",
    );
    assert_durability_summary("enqueue 1; !drain nil -> [1 7]", "violated unexpected 1/1/0");
    let sends =
        "send [[:send :k 5]] -> [[:send :k [0 5]]]; send [[:send :k 6]] -> [[:send :k [1 6]]]";
    assert_durability_summary(
        &format!("{sends}; !poll [[:poll {{:k [[0 5] [1 6]]}}]]"),
        "valid 2/2/0",
    );
    assert_durability_summary(
        &format!("{sends}; !poll [[:poll {{:k [[1 6]]}}]]"),
        "violated lost-write 2/1/1",
    );
    assert_durability_summary(
        &format!("{sends}; !poll [[:poll {{:k [[0 5]]}}]]"),
        "violated unseen 2/1/1",
    );
    assert_durability_summary(sends, "unknown 2/0/0");
}

#[test]
fn a_queue_may_deliver_at_least_once() {
    for (short, expected) in [
        ("enqueue 1; !drain nil -> [1 1]", "valid 1/1/0"),
        ("enqueue 1; dequeue nil -> 1; !drain nil -> [1]", "valid 1/1/0"),
        ("enqueue 1; !dequeue nil -> 1; !dequeue nil -> 1; !dequeue nil", "valid 1/1/0"),
        // A second delivery does not stand in for another value, or for an enqueue.
        ("enqueue 1; enqueue 2; !drain nil -> [1 1]", "violated lost 2/1/1"),
        ("enqueue 1; -enqueue 2; !drain nil -> [1 1 2]", "violated unexpected 1/1/0"),
    ] {
        assert_durability_summary(short, expected);
    }
}

#[test]
fn a_duplicate_is_shown_with_its_add_and_not_with_the_latest_operations() {
    let report = judge_shorthand("add 1; add 2; ?add 3; add 4; !read nil -> [1 1 2 4]");
    let violation = report.violation.expect("violated");
    let shown: Vec<_> = violation.around.iter().map(|bar| bar.id.as_str()).collect();
    assert_eq!((shown, violation.more), (vec!["0", "4"], 0));
}

#[test]
fn final_reads_have_no_duplicates_or_unwritten_values() {
    let send = "send [[:send :k 5]] -> [[:send :k [0 5]]]";
    for (short, anomaly) in [
        ("add 1; !read nil -> [1 1]", "duplicate"),
        ("append 1; !read nil -> [1 1]", "duplicate"),
        ("txn [[:append :x 1]]; !txn [[:r :x [1 1]]]", "duplicate"),
        (r#"append "a"; !get nil -> "aa""#, "duplicate"),
        (r#"append "a"; !get nil -> "ab""#, "unexpected"),
        ("put [1 5]; !range [nil nil] -> [[1 5] [1 5]]", "duplicate"),
        ("put [1 5]; !range [nil nil] -> [[1 5] [2 5]]", "unexpected"),
        (&format!("{send}; !poll [[:poll {{:k [[0 5] [1 5]]}}]]"), "duplicate"),
        (&format!("{send}; !poll [[:poll {{:k [[0 5] [1 6]]}}]]"), "unsent"),
    ] {
        assert_durability_summary(short, &format!("violated {anomaly} 1/1/0"));
    }
    assert_durability_summary(
        "put [1]; append 2; !get nil -> [1 2 3]",
        "violated unexpected 2/2/0",
    );
    assert_durability_summary("add 2; ?add 2; !read nil -> 3", "violated unexpected 1/1/0");
    assert_durability_summary("append 1; ?append 1; !read nil -> [1 1]", "valid 1/1/0");
}
