//! What a user sees of a test that fails. The ignored test is the subject.

use std::process::Command;

use crate::register::{Bug, client, server};
use crate::support::ms;

#[test]
#[ignore = "a fixture"]
fn fixture_failing() {
    server(Bug::NoDirectorySync).client(client).duration(ms(300)).run();
}

/// Runs the subject with the assignments in `variables`, and returns its output.
fn run(variables: &str) -> String {
    let line = format!("{variables} \"$0\" --ignored --exact replay::fixture_failing 2>&1");
    let test = std::env::current_exe().unwrap();
    let output = Command::new("sh").args(["-c", &line]).arg(test).output().unwrap();
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stdout).into()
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
