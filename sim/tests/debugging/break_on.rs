//! Tests `run --break-on` under real gdb, including the session in `sim/docs/debugging.md`.

use std::fs;
use std::process::Command;

use crate::pages::code_blocks;
use crate::program::{assert_exits_with, project_root, run_scenario, scratch_dir};
use crate::programs::syscalls::require_tool;
use crate::seeds;

/// The arguments of `run` for a seed in which a node votes twice in one term.
fn failing_run() -> String {
    format!(
        "swarm --seed {} --plant vote_before_fsync --mute fsync_before_use",
        seeds::recorded_seed("forgotten_vote")
    )
}

/// Runs `wavetank` with the words of `line` under gdb, which executes `commands`. Returns stdout
/// and stderr.
fn run_under_gdb(line: &str, commands: &[&str]) -> (String, String) {
    let output = Command::new("gdb")
        .args(["-nx", "-batch", "-iex", "set debuginfod enabled off"])
        .args(commands.iter().flat_map(|command| ["-ex", command]))
        .args(["--args", env!("CARGO_BIN_EXE_wavetank")])
        .args(line.split_whitespace())
        .current_dir(project_root())
        .output()
        .unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Returns the stops that `stderr` reports, each as `TIME s: HOST TEXT`.
fn stops(stderr: &str) -> Vec<&str> {
    stderr.lines().filter_map(|line| line.strip_prefix("stopped at ")).collect()
}

#[test]
fn session_in_the_manual_stops_in_the_node() {
    require_tool(&["gdb", "--version"]);
    let page = fs::read_to_string(project_root().join("sim/docs/debugging.md")).unwrap();
    let blocks = code_blocks(&page, "text");
    let session = blocks.iter().find(|block| block.contains("--break-on")).expect("a session");
    let command = session.lines().next().unwrap();
    let (_, line) = command.split_once("gdb --args target/release/wavetank ").unwrap();
    let commands: Vec<&str> = session.lines().filter_map(|l| l.strip_prefix("(gdb) ")).collect();
    let (stdout, stderr) = run_under_gdb(line, &commands);
    assert!(stdout.contains("received signal SIGTRAP"), "{stdout}{stderr}");
    // Times and hosts depend on the seed, and frame numbers and addresses on the compiler.
    assert!(stops(&stderr)[0].contains(" votes for "), "{stderr}");
    let frames = session.lines().filter(|line| line.starts_with('#'));
    let functions: Vec<&str> = frames.filter_map(|line| line.split(' ').rfind(is_path)).collect();
    assert!(functions.iter().any(|name| name.starts_with("<raft_driver::")), "{functions:?}");
    // gdb prints a crate as `NAME[HASH]`.
    let stdout: String =
        stdout.split('[').map(|it| it.split_once(']').map_or(it, |(_, rest)| rest)).collect();
    for function in functions {
        assert!(stdout.contains(function), "no frame of {function}\n{stdout}");
    }
}

fn is_path(word: &&str) -> bool {
    word.contains("::")
}

#[test]
#[ignore = "slow tier"]
fn host_and_time_select_the_stops_and_the_run_is_unchanged() {
    require_tool(&["gdb", "--version"]);
    let run = failing_run();
    let outcome = run_scenario(&run);
    let report = scratch_dir("break-on").join("run.html");
    let stops_of = |breakpoint: &str| {
        let line = format!(
            "run {run} --format json --report {} --break-on {breakpoint}",
            report.display()
        );
        let commands = [&["run"], &["continue"; 50][..]].concat();
        let (stdout, stderr) = run_under_gdb(&line, &commands);
        assert!(stdout.contains(&format!("\"digest\":{}", outcome["digest"])), "{stdout}{stderr}");
        let stops: Vec<String> = stops(&stderr).into_iter().map(String::from).collect();
        assert_eq!(stdout.matches("received signal SIGTRAP").count(), stops.len(), "{stdout}");
        stops
    };
    let voter = outcome["violations"][0]["hosts"][0].as_str().unwrap();
    let all = stops_of("vote_granted");
    let mut on_voter = all.clone();
    on_voter.retain(|stop| stop.contains(&format!(" s: {voter} ")));
    assert!((2..all.len()).contains(&on_voter.len()), "{all:?}");
    assert_eq!(stops_of(&format!("vote_granted:{voter}")), on_voter);

    let second_vote = &on_voter[on_voter.len() - 1..];
    let at_ns = &outcome["violations"][0]["at_ns"];
    assert_eq!(stops_of(&format!("vote_granted:{voter}@{at_ns}ns")), second_vote);
    assert_eq!(stops_of("violation"), second_vote);
    assert!(fs::read_to_string(report).unwrap().contains("\"vote_granted\",\""));
}

#[test]
#[ignore = "slow tier"]
fn breakpoint_that_never_matches_is_explained() {
    require_tool(&["gdb", "--version"]);
    for (breakpoint, why) in [
        ("vote_grantd", "this run has no event `vote_grantd`; did you mean `vote_granted`?"),
        ("vote_granted:leader", "unknown host `leader`"),
        ("vote_granted@1h", "this run has no `vote_granted` that matches the host and time"),
    ] {
        let line = format!("run {} --break-on {breakpoint}", failing_run());
        let (_, stderr) = run_under_gdb(&line, &["run"]);
        assert!(stderr.contains(&format!("--break-on never stopped: {why}")), "{stderr}");
    }
}

#[test]
fn missing_debugger_and_malformed_breakpoints_are_usage_errors() {
    for (breakpoint, error) in [
        ("vote_granted", "--break-on needs a debugger"),
        ("vote_granted:", "expected EVENT[:HOST][@TIME]"),
        (":n1", "expected EVENT[:HOST][@TIME]"),
        ("vote_granted@3", "has no unit"),
    ] {
        assert_exits_with(&["run", "swarm", "--break-on", breakpoint], 64, error);
    }
}
