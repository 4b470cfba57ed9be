//! Mistakes that were found once and mended, each as the storm that brings it out: whole sweeps and not
//! single seeds, for a seed means something else after the next change of the code.
//!
//! The essay of each scenario says what goes wrong there without the remedy; figures of a node that lacked
//! it stand beside the bounds.

use serde_json::Value;

use crate::program::{json, scratch};

fn sweep(scenario: &str, seeds: &str) -> Vec<Value> {
    let out = scratch(&format!("regressions-{scenario}"));
    let line = format!("sweep sim/tests/{scenario}.toml --seeds {seeds} --out {}", out.display());
    let mut lines = json(&line);
    let summary = lines.pop().expect("a summary");
    assert_eq!(summary["summary"]["failed"], 0, "{summary}");
    lines
}

/// Without it 1 seed of 300 ended with a node that found no snapshot for its log, and in 1 a leader was
/// not taken for one because of a term that only a dead node had known.
#[test]
fn what_a_snapshot_replaces_goes_when_its_mark_is_durable() {
    let seeds = sweep("removal_waits_for_mark", "0..300");
    let installed = |run: &Value| run["measures"]["snapshots_installed"].as_f64().unwrap_or(0.0);
    assert!(seeds.iter().filter(|run| installed(run) > 0.0).count() > 200);
}

/// Without it the slowest write took the whole 5 s of the full disk in each seed.
#[test]
fn a_leader_without_room_lets_another_lead() {
    for run in sweep("leader_without_room", "0..5") {
        let slowest = run["measures"]["write_max"].as_f64().expect("writes");
        assert!(slowest < 1_000.0, "{slowest} ms in seed {}", run["seed"]);
        assert!(run["measures"]["leader_changes"].as_f64() >= Some(1.0), "seed {}", run["seed"]);
    }
}

/// Without it a leader whose disk hangs led on, and the slowest write took the whole 5 s in each seed.
#[test]
fn a_leader_whose_disk_hangs_lets_another_lead() {
    for run in sweep("leader_disk_hangs", "0..10") {
        let slowest = run["measures"]["write_max"].as_f64().expect("writes");
        assert!(slowest < 2_500.0, "{slowest} ms in seed {}", run["seed"]);
        assert!(run["measures"]["leader_changes"].as_f64() >= Some(1.0), "seed {}", run["seed"]);
    }
}

#[test]
fn a_disk_that_is_merely_slow_costs_nobody_the_lead() {
    for run in sweep("slow_disks", "0..5 --set profile.disk_sync.value=100ms..110ms") {
        let changes = run["measures"]["leader_changes"].as_f64();
        assert_eq!(changes, Some(0.0), "seed {}", run["seed"]);
    }
}

/// Without it the only voter of a group could lead while its disk still wrote what the last leader had sent,
/// which raft-rs answers with a panic.
#[test]
fn an_only_voter_leads_when_its_disk_has_its_log() {
    let seeds = sweep("one_voter", "0..100");
    let acks = |run: &Value| run["measures"]["acks"].as_f64().unwrap_or(0.0);
    assert!(seeds.iter().map(acks).sum::<f64>() > 0.0);
}

/// Without it 4 seeds of 40 had a read that no order of the operations explains: an operation counted as
/// failed, and its copy was done after all.
#[test]
fn an_operation_whose_copy_is_under_way_has_not_failed() {
    for run in sweep("late_copies", "0..40") {
        assert!(
            run["faults"][0]["effects"].as_u64() > Some(0),
            "no copies in seed {}",
            run["seed"]
        );
    }
}
