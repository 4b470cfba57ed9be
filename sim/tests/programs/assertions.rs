//! Tests assertions in the protocol of the Antithesis SDKs, written here by a shell. `.ci/suites`
//! runs the real SDKs.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use crate::programs::clusters::{assert_output, write_cluster};

fn record(assert_type: &str, must_hit: bool, hit: bool, condition: bool) -> String {
    let location = json!({"file": "bank.c", "begin_line": 7, "function": "pay"});
    let fields = json!({
        "assert_type": assert_type, "must_hit": must_hit, "hit": hit, "condition": condition,
        "message": "it adds up", "location": location, "details": {"total": 99},
    });
    json!({"antithesis_assert": fields}).to_string()
}

/// A scenario whose server writes `output` to the SDKs' file and exits.
fn server_that_writes(name: &str, output: &str) -> PathBuf {
    let directory = write_cluster(
        name,
        r#"cluster = { program = ['sh', '-c', 'cat $0 >> $ANTITHESIS_OUTPUT_DIR/sdk.jsonl; sleep 99', 'output'], hosts = 1 }
        ci.seeds = 3"#,
    );
    fs::write(directory.join("output"), output).unwrap();
    directory
}

#[test]
fn a_violated_always_is_a_safety_failure_with_its_message_and_location() {
    // The last line needs no newline.
    let directory = server_that_writes("assertion_always", &record("always", true, true, false));
    let expected = r#"n1 violates always "it adds up"; at bank.c:7 in pay; details {"total":99}"#;
    assert_output(&directory, "run s.toml", 1, &["FAIL", "safety", expected]);
    assert_output(&directory, "run s.toml --set ignored_assertions=^adds", 1, &[expected]);
    assert_output(&directory, "run s.toml --set ignored_assertions=adds", 0, &["PASS"]);
}

#[test]
fn a_sweep_fails_if_no_seed_satisfies_a_required_assertion() {
    let sweep = "sweep s.toml --seeds 0..3";
    for (unreached, name) in [
        (record("sometimes", true, true, false), "sometimes"),
        (record("reachability", true, false, true), "reachable"),
        (record("always", true, false, true), "always"),
    ] {
        let directory = server_that_writes("assertion_unreached", &(unreached + "\n"));
        let unmet = if name == "always" { "" } else { "0 of 1 `sometimes` met" };
        assert_output(&directory, "run s.toml", 0, &["0 assertions reached", unmet]);
        let expected = format!("{name} \"it adds up\" never: this fails the sweep");
        assert_output(&directory, sweep, 5, &[&expected]);
    }
    let optional =
        [record("always", false, false, true), record("reachability", false, false, false)];
    let output = format!("{}\n{}\n", optional.join("\n"), record("sometimes", true, true, true));
    let expected = "sometimes \"it adds up\" 3 times, in 3 seeds";
    assert_output(&server_that_writes("assertion_reached", &output), sweep, 0, &[expected]);
}

#[test]
fn an_invalid_line_is_never_a_pass() {
    let directory =
        server_that_writes("assertion_invalid", "{\"antithesis_assert\": {\"hit\": 1}}\n");
    assert_output(&directory, "run s.toml", 6, &["n1 wrote an assertion that cannot be checked"]);
}
