//! Tests that a new host which starts from another host's snapshot reaches the same state. In
//! `fresh_host.toml`, the fifth host is down until all others have compacted the log entries that
//! it needs. It must install a snapshot, catch up, and recover from that data after the final power
//! loss.
//!
//! `state_machine_safety` (same hash at the same index) and `converged` (all hosts at the end of
//! the log) verify that the states are equal. These tests ensure that the run exercises both
//! checks.

use crate::program::{run_scenario, run_wavetank};

const SCENARIO_PATH: &str = "sim/tests/scenarios/fresh_host.toml";

#[test]
fn fresh_host_installs_a_snapshot_and_reaches_the_same_state() {
    for seed in 0..5 {
        let run = run_scenario(&format!("{SCENARIO_PATH} --seed {seed}"));
        assert_eq!(run["verdict"], "pass", "seed {seed}: {}", run["violations"]);
        assert!(run["measures"]["snapshots_installed"].as_f64() >= Some(1.0), "seed {seed}: {run}");
        assert_eq!(run["faults"][0]["fired"], 1, "seed {seed}");
    }
}

/// Returns the Raft events of host `n5`, in order.
fn raft_events_of_n5(seed: u64) -> Vec<String> {
    let seed = seed.to_string();
    let output = run_wavetank(&["run", SCENARIO_PATH, "--seed", &seed, "--trace", "full"]);
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    // The trace follows the rerun command that ends every report.
    let (_, trace) =
        text.rsplit_once("cargo wavetank run").expect("the report ends with a rerun command");
    let parse_event = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let at = words.windows(2).position(|pair| pair == ["raft", "n5"])?;
        Some(words[at + 2..].join(" "))
    };
    trace.lines().filter_map(parse_event).collect()
}

#[test]
fn fresh_host_has_no_entries_before_the_snapshot() {
    for seed in 0..2 {
        let events = raft_events_of_n5(seed);
        let first = events.iter().find(|e| !e.starts_with("starts Raft")).expect("n5 starts");
        assert!(
            first.starts_with("recovered") && first.ends_with("term 0, last index 0, snapshot 0")
        );
        let find = |prefix: &str, substring: &str| {
            events
                .iter()
                .position(|t| t.starts_with(prefix) && t.contains(substring))
                .expect("the event is in the trace")
        };
        let installed = find("snapshot", "installed");
        assert!(
            installed < find("appends", "to") && installed < find("applied", "to"),
            "{events:?}"
        );
    }
}
