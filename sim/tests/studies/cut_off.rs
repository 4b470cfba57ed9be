//! Tests that a study marks the metrics that the end of a run cut off, and bases no recommendation
//! on them. In each case the leader fails shortly before the load ends. The first cell recovers in
//! time. The second has a long election timeout, and looks as good only because it was cut off.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::program::{parse_json_lines, run_wavetank, scratch_dir};

const SCENARIO: &str = r#"
title = "The leader pauses, and later fails"
profile = "ssd_lan"
boot = "10s"
duration = "5500ms"
settle = "20s"

[cluster]
node = "store"
hosts = 3

[[workload]]
kind = "kv_write"
clients = 2
count = 100000
value = "100B"
think = "20ms"

[[fault]]
kind = "pause"
on = "leader"
when = "200ms"
lasts = "2500ms"

[[fault]]
kind = "crash"
on = "leader"
when = "3500ms"
"#;

/// Writes a study of `scenario` whose column `m` is `metric`, followed by the tables in `goals`.
fn write_study(name: &str, scenario: &str, metric: &str, goals: &str) -> PathBuf {
    let dir = scratch_dir(&format!("study-cut-off-{name}"));
    fs::write(dir.join("scenario.toml"), scenario).unwrap();
    let study = format!(
        r#"title = "T"
scenario = "scenario.toml"
seeds = "0..5"
[[param]]
name = "timeout"
keys = ["cluster.config.election_timeout"]
values = ["200ms..400ms", "4s..8s"]
[measures]
m = "{metric}"
syncs = "device_syncs"
{goals}"#
    );
    fs::write(dir.join("study.toml"), study).unwrap();
    dir
}

fn run_study(dir: &Path, options: &[&str]) -> String {
    let study = dir.join("study.toml").display().to_string();
    let out = dir.join("runs").display().to_string();
    let output = run_wavetank(&[&["study", &study, "--jobs=1", "--out", &out], options].concat());
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn run_as_json(dir: &Path) -> Value {
    parse_json_lines(run_study(dir, &["--format=json"]).as_bytes()).remove(0)
}

/// The cell with the long outage has the fewest fsyncs, and meets this constraint.
const LIMIT_M: &str = "[[constraint]]\nmean = 'm <= 3500ms'\n[recommend]\nminimise = 'syncs'\n";

#[test]
#[ignore = "slow tier"]
fn metric_that_was_cut_off_meets_no_limit() {
    let with_fault = |kind: &str| SCENARIO.replace("\"crash\"", &format!("\"{kind}\""));
    let with_leases = |scenario: String| {
        scenario.replace("hosts = 3", "hosts = 3\n[cluster.config]\nreads = \"lease\"")
    };
    // Without a liveness check, the run does not wait for a leader after the load.
    let without_settling = format!("{SCENARIO}[check]\nalways = ['election_safety']\n");
    let cases = [
        ("no_ack_max", with_fault("crash")),
        ("write_max", with_fault("crash")),
        ("write_p99", with_fault("crash")),
        ("write_mean", with_fault("crash")),
        ("no_leader_max", without_settling.clone()),
        ("no_leader_total", with_fault("pause")),
        ("election_won", without_settling.clone()),
        ("lease_gap_max", with_leases(with_fault("crash"))),
        ("lease_gap_total", with_leases(with_fault("pause"))),
    ];
    for (metric, scenario) in cases {
        let result = run_as_json(&write_study(metric, &scenario, metric, LIMIT_M));
        assert_eq!(result["lower_bounds"], json!([[], ["m"]]), "{metric}: {result}");
        assert_eq!(result["excluded"], json!([null, "`m` is only a lower bound"]), "{metric}");
        assert_eq!(result["recommended"][0]["cell"], 0, "{metric}: {result}");
        assert_eq!(result["recommended"][0]["as_good"], json!([]), "{metric}: {result}");
    }
}

#[test]
fn lower_bound_is_marked_in_every_format_and_is_not_on_the_pareto_front() {
    let goals = "[pareto]\nminimise = ['m', 'syncs']\n[turns]\nmean = 'm <= 3500ms'\n";
    let dir = write_study("formats", SCENARIO, "no_ack_max", goals);
    let result = run_as_json(&dir);
    assert_eq!(result["front"], json!([true, false]), "{result}");
    assert!(result["cells"][1]["measures"]["m"]["ci"].is_null(), "{result}");
    assert!(result["turns"].as_str().unwrap().contains("unknown in 1 cell"), "{result}");
    let page = dir.join("page.html");
    let text = run_study(&dir, &["--report", page.to_str().unwrap()]);
    assert!(text.lines().any(|line| line.contains("?  4s..8s") && line.contains(">=2")), "{text}");
    assert!(fs::read_to_string(page).unwrap().contains("&gt;=2"));
    let csv = run_study(&dir, &["--format=csv"]);
    assert_eq!(
        csv.lines().filter(|line| line.ends_with(",true,`m` is only a lower bound")).count(),
        1,
        "{csv}"
    );
}

#[test]
fn fault_just_before_the_end_cuts_off_an_outage_that_has_barely_begun() {
    let scenario = SCENARIO.replace("\"3500ms\"", "\"5499ms\"");
    let goals = "[recommend]\nminimise = 'm'\n";
    let result = run_as_json(&write_study("barely", &scenario, "no_ack_max", goals));
    assert_eq!(result["lower_bounds"], json!([["m"], ["m"]]), "{result}");
    assert!(result["recommended"][0]["cell"].is_null(), "{result}");
}

#[test]
#[ignore = "slow tier"]
fn outage_that_ends_within_the_recovery_is_not_a_lower_bound() {
    let scenario = SCENARIO.replace("settle =", "recovery = \"20s\"\nsettle =");
    let result = run_as_json(&write_study("recovery", &scenario, "no_ack_max", LIMIT_M));
    assert_eq!(result["lower_bounds"], json!([[], []]), "{result}");
    assert_eq!(result["broken"], json!([[], ["m <= 3500ms"]]), "{result}");
}

#[test]
fn fault_after_the_end_of_the_workload_gets_a_warning() {
    let scenario = SCENARIO.replace("100000", "40").replace("\"crash\"", "\"pause\"");
    let dir = write_study("late", &scenario, "no_ack_max", LIMIT_M);
    let warning = "in 10 of 10 runs, a `pause` fault was due after the workload had ended";
    assert!(run_as_json(&dir)["warnings"][0].as_str().unwrap().starts_with(warning));
    assert!(run_study(&dir, &[]).contains(warning));
}

#[test]
fn stall_of_the_leader_that_the_heal_ends_may_have_hidden_an_election() {
    let scenario = SCENARIO.replace("\"crash\"", "\"disk_stall\"");
    let goals = "[recommend]\nminimise = 'm'\n";
    let result = run_as_json(&write_study("stall", &scenario, "reelections", goals));
    assert_eq!(result["lower_bounds"][1], json!(["m"]), "{result}");
}
