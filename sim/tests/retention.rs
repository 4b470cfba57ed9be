//! Tests log retention under faults. Only records past the retention limits are lost, a replica
//! that was down too long restarts from the leader's log start offset, and clock steps of several
//! days delete nothing.

use crate::planted::tripped_by_seed;
use crate::program::wavetank;

const FILE: &str = "sim/tests/brief_logs.toml";

#[test]
fn retained_records_are_intact() {
    let tripped = tripped_by_seed("retention", &format!("{FILE} --seeds 0..40"));
    assert!(tripped.is_empty(), "{tripped:?}");
}

/// Returns the trace lines in which a broker reports a new log start offset.
fn starts(line: &str) -> Vec<String> {
    let arguments = format!("run {FILE} --trace full {line}");
    let output = wavetank(&arguments.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{line}: {output:?}");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    text.lines().filter(|line| line.contains(" begins at ")).map(String::from).collect()
}

#[test]
fn clock_steps_delete_nothing() {
    let never = "--set cluster.config.retention=1h --set cluster.config.retention_bytes=0B";
    for seed in 0..6 {
        let none = starts(&format!("--seed {seed} {never}"));
        assert!(none.is_empty(), "seed {seed}: {none:?}");
    }
    assert!(starts("--seed 1").len() > 20, "records should be deleted once they expire");
}
