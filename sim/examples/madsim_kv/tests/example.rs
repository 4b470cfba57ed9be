//! Tests the statements in `sim/docs/madsim.md` about this example: it survives its faults, it is
//! deterministic, and its injected bug is caught.

use std::process::Command;

use serde_json::Value;

/// Runs the example with the arguments in `line`. Returns its exit code and its lines of JSON
/// output.
fn run_example_json(line: &str) -> (Option<i32>, Vec<Value>) {
    let output = Command::new(env!("CARGO_BIN_EXE_madsim-kv"))
        .args(line.split_whitespace())
        .args(["--format", "json"])
        .env("WAVETANK_STATE", env!("CARGO_TARGET_TMPDIR"))
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    (output.status.code(), text.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
}

#[test]
#[ignore = "slow tier"]
fn no_put_is_lost_under_crashes_and_pauses() {
    let (code, lines) = run_example_json("sweep shard_swarm --seeds 0..100");
    let summary = &lines.last().unwrap()["summary"];
    assert_eq!((code, &summary["seeds"]), (Some(0), &100.into()), "{summary}");
    for kind in ["crash", "pause", "power_loss", "stop"] {
        let faults = lines.iter().filter_map(|line| line["faults"].as_array()).flatten();
        let effective = faults.filter(|fault| fault["kind"] == kind && fault["effects"] != 0);
        assert!(effective.count() >= 10, "{kind}");
    }
}

#[test]
fn a_run_is_deterministic() {
    let (code, lines) = run_example_json("verify shard_swarm --seed 0");
    assert_eq!(code, Some(0), "{lines:?}");
}

#[test]
#[ignore = "slow tier"]
fn many_runs_are_deterministic() {
    let (code, lines) = run_example_json("verify shard_swarm --seeds 0..20");
    assert_eq!(code, Some(0), "{lines:?}");
}

#[test]
fn an_early_acknowledgement_is_caught() {
    // If this seed stops failing, `sweep` with the same options finds another.
    let (code, lines) = run_example_json("run shard_swarm --seed 0 --plant ack_before_fsync");
    assert_eq!(code, Some(1));
    assert_eq!(lines[0]["violations"][0]["check"], "acked_durable");
}
