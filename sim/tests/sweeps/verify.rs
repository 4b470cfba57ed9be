//! Tests that `verify` detects each injected source of nondeterminism in an otherwise deterministic
//! node, and reports nothing without one. The node is an example program, so this also tests a
//! user's own binary with the standard command line.

use std::process::{Command, Output};

use crate::program::{build_example, project_root, run_wavetank};

fn run_verify_on_leaky_example(arguments: &[&str]) -> Output {
    Command::new(build_example("misbehaving"))
        .args(["verify", "sim/tests/sweeps/fixtures/leaky.toml", "--seed", "3"])
        .args(arguments)
        .current_dir(project_root())
        .output()
        .expect("the example was built")
}

#[test]
fn deterministic_node_verifies() {
    let output = run_verify_on_leaky_example(&[]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn every_source_of_nondeterminism_is_found() {
    for bug in ["leak_hashmap", "leak_address", "leak_static"] {
        let output = run_verify_on_leaky_example(&["--plant", bug]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(4), "{bug}: {output:?}");
        assert!(text.contains("NOT DETERMINISTIC"), "{bug}: {text}");
    }
}

/// Leases expire at a wall-clock time, so the perturbed process keeps the same wall clock.
/// Everything else is perturbed.
#[test]
#[ignore = "slow tier"]
fn node_that_records_wall_clock_time_verifies() {
    let output = run_wavetank(&["verify", "sim/tests/scenarios/grid.toml", "--seed", "1"]);
    assert!(output.status.success(), "{output:?}");
}
