//! Tests log retention under faults. Only records past the retention limits are lost, a replica
//! that was down too long restarts from the leader's log start offset, and clock steps of several
//! days delete nothing.

use crate::planted::failed_checks_by_seed;
use crate::program::{run_scenario, run_wavetank};

const SCENARIO_PATH: &str = "sim/tests/scenarios/brief_logs.toml";

#[test]
#[ignore = "slow tier"]
fn retained_records_are_intact() {
    let failed = failed_checks_by_seed("retention", &format!("{SCENARIO_PATH} --seeds 0..40"));
    assert!(failed.is_empty(), "{failed:?}");
}

/// Returns the trace lines in which a broker reports a new log start offset.
fn log_start_trace_lines(line: &str) -> Vec<String> {
    let arguments = format!("run {SCENARIO_PATH} --trace full {line}");
    let output = run_wavetank(&arguments.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{line}: {output:?}");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    text.lines().filter(|line| line.contains(" now starts at offset ")).map(String::from).collect()
}

#[test]
#[ignore = "slow tier"]
fn clock_steps_delete_nothing() {
    let long_retention =
        "--set cluster.config.retention=1h --set cluster.config.retention_bytes=0B";
    for seed in 0..6 {
        let changes = log_start_trace_lines(&format!("--seed {seed} {long_retention}"));
        assert!(changes.is_empty(), "seed {seed}: {changes:?}");
    }
    assert!(
        log_start_trace_lines("--seed 1").len() > 20,
        "records should be deleted once they expire"
    );
}

#[test]
fn retention_frees_full_disks_after_a_restart() {
    for (hosts, seed) in [(1, 0), (1, 1), (3, 0), (3, 1)] {
        let settings = format!("--set cluster.hosts={hosts} --set workload.0.replicas={hosts}");
        let outcome = run_scenario(&format!(
            "sim/tests/scenarios/broker_full_disk.toml --seed {seed} {settings}"
        ));
        assert_eq!(outcome["verdict"], "pass", "{outcome}");
        let metric = |name: &str| outcome["measures"][name].as_f64().unwrap();
        // 150 records fill the disk.
        assert!(metric("records_failed") > 0.0 && metric("records_acked") > 250.0, "{outcome}");
    }
}

/// The broker stops writing at its reserve, so no write fails.
#[test]
fn space_limit_has_an_effect_if_the_broker_runs_low() {
    let effects = |leaves: &str| {
        let settings = format!("--set fault.1.chance=0% --set fault.0.leaves={leaves}");
        let outcome =
            run_scenario(&format!("sim/tests/scenarios/broker_full_disk.toml --seed 1 {settings}"));
        outcome["faults"][0]["effects"].as_u64().unwrap()
    };
    assert!(effects("2MB") > 0);
    assert_eq!(effects("5GB"), 0);
}

#[test]
fn follower_with_a_full_disk_deletes_what_its_leader_deleted() {
    let line = "run sim/tests/scenarios/broker_full_disk.toml --seed 1 --trace full --set cluster.hosts=3 \
        workload.0.replicas=3 fault.0.on=n3 fault.1.chance=0% cluster.config.retention=4s \
        cluster.config.segment=200KB cluster.config.retention_check=500ms";
    let output = run_wavetank(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    let (while_limited, _) = text.split_once("disk_full ended").expect("the fault ends");
    assert!(while_limited.contains("n3 disk space available again"), "{while_limited}");
}

#[test]
fn retention_frees_full_followers_of_a_leader_with_space() {
    for mode in ["trusted", "distrusted"] {
        let outcome = run_scenario(&format!(
            "sim/tests/scenarios/full_followers.toml --seed 1 --set cluster.config.unclean_stop={mode}"
        ));
        assert_eq!(outcome["verdict"], "pass", "{outcome}");
        // 150 records fill the disks.
        assert!(outcome["measures"]["records_acked"].as_f64().unwrap() > 400.0, "{outcome}");
    }
}
