//! Tests Ctrl-C during a long sweep. The sweep exits promptly with 130 and prints the finished
//! seeds. Running it again with a range that includes them runs only the missing seeds, and prints
//! the same as an uninterrupted sweep.
//!
//! To show that a finished seed is not run again, a test stores an impossible result with a valid
//! checksum, and checks that it survives the next sweep.
//!
//! A sweep that exceeds its time budget also stops early, but fails with exit code 8. A closed
//! stdout pipe ends any command without an error.

use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use record::digest::Digest;
use serde_json::Value;

use crate::program::{parse_json_lines, project_root, scratch_dir, wavetank_command};

fn sweep_command(out: &Path, seeds: &str) -> Command {
    let out = out.display().to_string();
    let fixed = ["sweep", "swarm", "--jobs", "2", "--format", "json"];
    wavetank_command(project_root(), &[&fixed[..], &["--seeds", seeds, "--out", &out]].concat())
}

/// Parses a sweep's output into the per-seed results and the summary.
fn parse_sweep_output(output: &Output) -> (Vec<Value>, Value) {
    let mut lines = parse_json_lines(&output.stdout);
    let mut last = lines.pop().unwrap_or_else(|| panic!("nothing was printed: {output:?}"));
    (lines, last["summary"].take())
}

fn seeds_of(lines: &[Value]) -> Vec<u64> {
    lines.iter().map(|line| line["seed"].as_u64().expect("a seed")).collect()
}

fn finished_seed_count(out: &Path) -> usize {
    fs::read_to_string(out.join("results.jsonl")).map_or(0, |text| text.lines().count())
}

/// Starts a sweep that would take hours, and sends it `signal` once some seeds have finished.
fn interrupt_sweep(out: &Path, signal: &str) -> Output {
    let mut sweep = sweep_command(out, "0..100000");
    let child =
        sweep.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the sweep starts");
    let started = Instant::now();
    while finished_seed_count(out) < 8 {
        assert!(started.elapsed() < Duration::from_secs(60), "too few seeds finished within 60 s");
        sleep(Duration::from_millis(20));
    }
    let sent = Instant::now();
    let kill = Command::new("kill").args([signal, &child.id().to_string()]).status();
    assert!(kill.expect("kill runs").success());
    let output = child.wait_with_output().expect("the sweep exits");
    // The documented limit is two seconds. Allow more for a busy machine.
    assert!(sent.elapsed() < Duration::from_secs(5), "{:?}", sent.elapsed());
    output
}

/// Replaces the first result in `out` with one that no run could produce. Returns its seed.
fn forge_first_result(out: &Path) -> u64 {
    let path = out.join("results.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    let (first, rest) = text.split_once('\n').expect("a line");
    let unclosed_json = first.rsplit_once(",\"sum\":\"").expect("a checksum").0;
    let mut line: Value = serde_json::from_str(&format!("{unclosed_json}}}")).unwrap();
    line["polls"] = 1.into();
    let line = line.to_string();
    let mut digest = Digest::default();
    digest.add(|b| b.extend_from_slice(line.as_bytes()));
    let unclosed_json = line.strip_suffix('}').unwrap();
    let sum = &digest.hex()[..16];
    fs::write(&path, format!("{unclosed_json},\"sum\":\"{sum}\"}}\n{rest}")).unwrap();
    serde_json::from_str::<Value>(&line).unwrap()["seed"].as_u64().unwrap()
}

#[test]
fn interrupted_sweep_reports_finished_seeds_and_resumes() {
    let interrupted_dir = scratch_dir("interrupt");
    let reference_dir = scratch_dir("interrupt-whole");
    let output = interrupt_sweep(&interrupted_dir, "-INT");
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    let (before, summary) = parse_sweep_output(&output);
    assert_eq!((&summary["exit"], &summary["seeds"]), (&130.into(), &before.len().into()));
    assert_eq!(summary["interrupted"], true);
    assert!(
        before.len() >= 8 && before.len() == finished_seed_count(&interrupted_dir),
        "{}",
        before.len()
    );
    let range = format!("0..{}", seeds_of(&before).last().unwrap() + 4);

    let output = sweep_command(&interrupted_dir, &range).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        stderr.contains(&format!("{} of ", before.len())) && stderr.contains("already"),
        "{stderr}"
    );
    let (after, summary) = parse_sweep_output(&output);
    assert_eq!(summary["interrupted"], false);
    assert!(before.iter().all(|line| after.contains(line)));

    let output = sweep_command(&reference_dir, &range).output().unwrap();
    let (uninterrupted, _) = parse_sweep_output(&output);
    assert_eq!(after, uninterrupted);
    let bytes = |out: &Path| fs::read(out.join("results.jsonl")).unwrap();
    assert!(
        bytes(&interrupted_dir) == bytes(&reference_dir),
        "the resumed and uninterrupted sweeps stored different results"
    );

    let forged = forge_first_result(&interrupted_dir);
    let output = sweep_command(&interrupted_dir, &range).output().unwrap();
    let (last, _) = parse_sweep_output(&output);
    let still_forged: Vec<u64> =
        seeds_of(&last.into_iter().filter(|l| l["polls"] == 1).collect::<Vec<_>>());
    assert_eq!(still_forged, [forged], "a finished seed was run again");
}

#[test]
#[ignore = "slow tier"]
fn sigterm_interrupts_a_sweep() {
    let out = scratch_dir("interrupt-term");
    let output = interrupt_sweep(&out, "-TERM");
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert_eq!(parse_sweep_output(&output).0.len(), finished_seed_count(&out));
}

#[test]
#[ignore = "slow tier"]
fn sweep_that_exceeds_its_time_budget_fails() {
    let run_with_budget = |dir: &str, more: &[&str]| {
        let mut command = sweep_command(&scratch_dir(dir), "0..100000");
        command.args(["--ci", "--set", "ci.seconds=1"]).args(more).output().unwrap()
    };
    let output = run_with_budget("interrupt-time", &[]);
    assert_eq!(output.status.code(), Some(8), "{output:?}");
    let (lines, summary) = parse_sweep_output(&output);
    assert_eq!((&summary["exit"], &summary["seeds"]), (&8.into(), &lines.len().into()));
    assert_eq!((&summary["cut_short"], &summary["interrupted"]), (&true.into(), &false.into()));

    // The scenario's own `ci.seeds` have finished, so missing the rest of the requested range is
    // not a failure.
    let summary =
        parse_sweep_output(&run_with_budget("interrupt-enough", &["--set", "ci.seeds=1"])).1;
    assert_eq!(summary["cut_short"], true);
    assert!(summary["exit"] != 8, "{summary}");
}

#[test]
fn interrupted_tour_prints_only_a_notice() {
    let dir = scratch_dir("interrupt-tour");
    let scenarios = dir.join("sim/scenarios");
    fs::create_dir_all(&scenarios).unwrap();
    for name in ["snapshot_starves_heartbeat.toml", "snapshot_spares_heartbeat.toml"] {
        let text = fs::read_to_string(project_root().join("sim/scenarios").join(name)).unwrap();
        let long = text.replace("count = 500", "count = 10000000").replace("60s", "24h");
        fs::write(scenarios.join(name), long.replace("1MB", "1KB")).unwrap();
    }
    let mut tour = wavetank_command::<&str>(&dir, &[]);
    let child =
        tour.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the tour starts");
    sleep(Duration::from_secs(1));
    let kill = Command::new("kill").args(["-INT", &child.id().to_string()]).status();
    assert!(kill.expect("kill runs").success());
    let output = child.wait_with_output().expect("the tour exits");
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert!(
        output.stdout.is_empty(),
        "an interrupted tour must not print partial output: {output:?}"
    );
    assert!(String::from_utf8_lossy(&output.stderr).contains("interrupted"), "{output:?}");
}

#[test]
#[ignore = "slow tier"]
fn closed_stdout_pipe_is_not_an_error() {
    for line in ["list", "run leader_crash --trace full"] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let arguments: Vec<&str> = line.split_whitespace().collect();
        let output = wavetank_command(project_root(), &arguments)
            .stdout(writer)
            .output()
            .expect("the program runs");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{line}: {stderr}");
        assert!(!stderr.contains("error"), "{line}: {stderr}");
    }
}
