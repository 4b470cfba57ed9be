//! Tests log retention under faults. Only records past the retention limits are lost, a replica
//! that was down too long restarts from the leader's log start offset, and clock steps of several
//! days delete nothing.

use crate::planted::failed_checks_by_seed;
use crate::program::run_wavetank;

const SCENARIO_PATH: &str = "sim/tests/brief_logs.toml";

#[test]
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
