//! What a user sees of a test that fails. The ignored tests are the subjects.

use std::process::Command;

use crate::register::{Bug, client, server};
use crate::support::{ms, with_echo};

#[test]
#[ignore = "a fixture"]
fn fixture_failing() {
    server(Bug::NoDirectorySync).client(client).duration(ms(300)).run();
}

#[test]
#[ignore = "a fixture"]
fn fixture_passing() {
    with_echo(|_| async { Ok(()) }).seeds(0..1).run();
}

/// Runs a subject with the assignments in `variables`. Returns whether it passed, and its output.
fn run_fixture(subject: &str, variables: &str) -> (bool, String) {
    let line = format!("{variables} \"$0\" --ignored --exact replay::fixture_{subject} 2>&1");
    let test = std::env::current_exe().unwrap();
    let output = Command::new("sh").args(["-c", &line]).arg(test).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into())
}

fn run(variables: &str) -> String {
    let (has_passed, output) = run_fixture("failing", variables);
    assert!(!has_passed, "{output}");
    output
}

fn values<'a>(output: &'a str, label: &str) -> Vec<&'a str> {
    output.lines().filter_map(|line| line.trim().strip_prefix(label)).map(str::trim).collect()
}

#[test]
#[ignore = "slow tier"]
fn printed_commands_replay_the_failure() {
    let output = run("");
    assert!(output.contains("power loss on n1") && output.contains("rename"), "{output}");
    let log = || std::fs::read_to_string(values(&output, "output  ")[0]).unwrap();
    let first_log = log();
    assert!(first_log.contains("n1  stored 1\n") && !first_log.contains("running 1 test"));
    let [seed, plan] = values(&output, "rerun  ")[..] else { panic!("{output}") };
    assert!(!seed.contains("RUSTFLAGS"));
    let replay = |command: &str| run(command.split_once(" cargo test ").unwrap().0);
    std::fs::remove_file(values(&output, "output  ")[0]).unwrap();
    assert!(replay(seed).contains("acknowledged writes lost"));
    assert_eq!(log(), first_log);
    assert!(replay(plan).contains("power loss on n1"));
}

#[test]
fn missing_simulator_is_named() {
    let output = run("WAVETANK=/missing/wavetank");
    assert!(output.contains("could not run: /missing/wavetank"), "{output}");
}

#[test]
fn variable_that_the_hosts_would_miss_gets_a_warning() {
    // This line puts the name into the executable.
    let (has_passed, output) = run_fixture("passing", "STORE_BACKEND=memory");
    assert!(
        has_passed && output.contains("do not see the environment variable STORE_BACKEND"),
        "{output}"
    );
    assert!(!run_fixture("passing", "").1.contains("STORE_BACKEND"));
}
