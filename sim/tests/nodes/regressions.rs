//! Regression tests for fixed bugs, each with a scenario that exposed the bug. They run whole
//! sweeps instead of single seeds, because any code change alters what a given seed does.
//!
//! Each scenario's `about` text describes what goes wrong without the fix. The comment on each test
//! gives the figures measured before the fix.

use serde_json::Value;

use crate::program::{run_json, run_scenario, run_wavetank, scratch_dir};

fn run_passing_sweep(scenario: &str, seeds: &str) -> Vec<Value> {
    let out = scratch_dir(&format!("regressions-{scenario}"));
    let line = format!(
        "sweep sim/tests/scenarios/{scenario}.toml --seeds {seeds} --out {}",
        out.display()
    );
    let mut lines = run_json(&line);
    let summary = lines.pop().expect("a summary");
    assert_eq!(summary["summary"]["failed"], 0, "{summary}");
    lines
}

/// Only a power loss within a millisecond turns an early removal into a node without a snapshot, so
/// `fsync_before_use` checks the order of the two steps in every run.
#[test]
fn data_replaced_by_a_snapshot_is_removed_only_after_its_marker_is_durable() {
    let line = "sim/tests/scenarios/removal_waits_for_mark.toml --seed 0";
    let run = run_scenario(line);
    assert_eq!(run["verdict"], "pass", "{run}");
    assert!(run["measures"]["snapshots_installed"].as_f64() > Some(0.0), "{run}");
    for bug in ["snapshot_record_not_awaited", "compact_before_snapshot_durable"] {
        let run = run_scenario(&format!("{line} --plant {bug}"));
        assert_eq!(run["violations"][0]["check"], "fsync_before_use", "{run}");
    }
}

/// Before the fix, the slowest write in every seed took the full 5 s for which the disk was full.
#[test]
#[ignore = "slow tier"]
fn leader_with_a_full_disk_steps_down() {
    for run in run_passing_sweep("leader_without_room", "0..5") {
        let slowest = run["measures"]["write_max"].as_f64().expect("writes");
        assert!(slowest < 1_000.0, "{slowest} ms in seed {}", run["seed"]);
        assert!(run["measures"]["leader_changes"].as_f64() >= Some(1.0), "seed {}", run["seed"]);
    }
}

/// Before the fix, a leader with a hung disk stayed leader, and the slowest write in every seed
/// took the full 5 s.
#[test]
#[ignore = "slow tier"]
fn leader_with_a_hung_disk_steps_down() {
    for run in run_passing_sweep("leader_disk_hangs", "0..10") {
        let slowest = run["measures"]["write_max"].as_f64().expect("writes");
        assert!(slowest < 2_500.0, "{slowest} ms in seed {}", run["seed"]);
        assert!(run["measures"]["leader_changes"].as_f64() >= Some(1.0), "seed {}", run["seed"]);
    }
}

#[test]
fn slow_disk_causes_no_leader_change() {
    for run in run_passing_sweep("slow_disks", "0..5 --set profile.disk_sync.value=100ms..110ms") {
        let changes = run["measures"]["leader_changes"].as_f64();
        assert_eq!(changes, Some(0.0), "seed {}", run["seed"]);
    }
}

/// Before the fix, a group's only voter could become leader while it was still writing the previous
/// leader's entries to disk, which makes raft-rs panic.
#[test]
#[ignore = "slow tier"]
fn single_voter_leads_only_once_its_log_is_durable() {
    let seeds = run_passing_sweep("one_voter", "0..100");
    let acks = |run: &Value| run["measures"]["acks"].as_f64().unwrap_or(0.0);
    assert!(seeds.iter().map(acks).sum::<f64>() > 0.0);
}

/// Before the fix, 4 seeds in 40 had a non-linearizable read: an operation was reported as failed,
/// but its duplicate was applied later.
#[test]
#[ignore = "slow tier"]
fn operation_with_a_duplicate_in_flight_is_not_reported_as_failed() {
    for run in run_passing_sweep("late_copies", "0..40") {
        assert!(
            run["faults"][0]["effects"].as_u64() > Some(0),
            "no request was duplicated in seed {}",
            run["seed"]
        );
    }
}

/// The sender of a small snapshot waits for the reply, and that of a large one for the window.
#[test]
fn snapshot_transfer_ends_when_its_receiver_has_restarted() {
    for value in ["100B", "200KB"] {
        let line = format!(
            "run sim/tests/scenarios/restarted_receiver.toml --trace full --set value={value}"
        );
        let output = run_wavetank(&line.split(' ').collect::<Vec<_>>());
        let trace = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{value}: {trace}");
        let (_, after_power_loss) = trace.split_once("n3 power lost").unwrap();
        assert!(
            after_power_loss.contains("did not reach n3"),
            "{value}: no transfer was interrupted"
        );
    }
}
