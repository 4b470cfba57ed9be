//! Injected bugs in handling disk faults: ignoring a failed fsync, ending the log at any unreadable
//! record, and accepting record bodies without verifying their checksums. `failing_disks.toml`
//! exposes the first two and `torn_everywhere.toml` the third, and a correct node passes both. If
//! hosts may silently lose fsynced data, even a correct node fails, because plain Raft does not
//! tolerate that. Scenarios must therefore opt in to such faults.

use std::collections::BTreeSet;

use crate::planted::{
    BugCase, DIVERGENCE_CHECKS, assert_all_caught, bug_case, failed_checks_in_sweep,
};

const FAILING_DISKS_SCENARIO: &str = "sim/tests/scenarios/failing_disks.toml";
const TORN_WRITES_SCENARIO: &str = "sim/tests/scenarios/torn_everywhere.toml";

/// Bugs that treat data as durable or intact when it is not.
pub const DISK_BUGS: &[BugCase] = &[
    bug_case("sync_error_ignored", "fsync_before_ack", FAILING_DISKS_SCENARIO, 40)
        .allow_node_failure(),
    // A node that continues with a truncated log may conflict with entries that it had committed,
    // and then stop.
    bug_case("bad_record_ends_log", "recoverable_or_refuse", FAILING_DISKS_SCENARIO, 60)
        .allow_failed_checks(DIVERGENCE_CHECKS)
        .allow_node_failure(),
    // A corrupt body that fails to decode is never applied. One that decodes yields a different
    // value.
    bug_case("torn_record_accepted", "converged", TORN_WRITES_SCENARIO, 60)
        .allow_failed_checks(DIVERGENCE_CHECKS)
        .allow_node_failure(),
    // A later power loss leaves a hole in the log, or garbage in what was durable; the node refuses
    // to start.
    bug_case("recovery_trusts_fsync", "kernel", FAILING_DISKS_SCENARIO, 200)
        .allow_failed_checks(DIVERGENCE_CHECKS),
    bug_case("recovery_rewrites_tail", "kernel", "swarm_busy", 200)
        .allow_failed_checks(&["promises_survive_restart"]),
];

#[test]
#[ignore = "slow tier"]
fn disk_bugs_are_caught() {
    assert_all_caught(DISK_BUGS);
}

#[test]
#[ignore = "slow tier"]
fn correct_node_passes_with_failing_disks_and_torn_writes() {
    for (name, scenario) in [("failing", FAILING_DISKS_SCENARIO), ("torn", TORN_WRITES_SCENARIO)] {
        assert_eq!(
            failed_checks_in_sweep(name, &format!("{scenario} --seeds 0..40")),
            BTreeSet::new()
        );
    }
}

#[test]
#[ignore = "slow tier"]
fn correct_node_fails_only_if_disks_may_lose_fsynced_data() {
    let args = "sim/tests/scenarios/forgetful_disks.toml --seeds 0..60";
    let spared = failed_checks_in_sweep("spared", &format!("{args} --set tolerates.forgets=0"));
    assert_eq!(spared, BTreeSet::new(), "with `forgets=0`, no host should lose fsynced data");
    let caught = failed_checks_in_sweep("forgot", args);
    assert!(!caught.is_empty(), "no check failed, although two of three voters lose fsynced data");
    assert!(
        !caught.contains("recoverable_or_refuse"),
        "a node cannot be required to detect a silent loss"
    );
}
