//! Tests the tools for debugging a seed: `diff`, `state`, `cause` and branches. A branch matches
//! its seed's run up to the branch point and then diverges. A trace file can replace the run that
//! wrote it. For an injected bug that needs a power loss, `cause` identifies that power loss as the
//! point where the failure becomes certain.

use serde_json::Value;

use crate::{program, seeds};

fn run_json_first_line(line: &str) -> Value {
    program::run_json(line).into_iter().next().expect("the command prints a JSON object")
}

/// Runs a command that is expected to be rejected. Returns its exit code and stderr.
fn run_expecting_rejection(line: &str) -> (Option<i32>, String) {
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let output = program::run_wavetank(&arguments);
    (output.status.code(), String::from_utf8_lossy(&output.stderr).to_string())
}

#[test]
fn branch_matches_its_seed_until_the_branch_point() {
    let diff = run_json_first_line("diff swarm@3 swarm@3 --branch 2.5s:1");
    assert_eq!(diff["same"], false);
    for side in diff["first"].as_array().expect("an array with one event per run") {
        assert!(side["at_ns"].as_u64().expect("a time") >= 2_500_000_000, "{side}");
    }
    let other = run_json_first_line("diff swarm@3 --branch 2.5s:1 swarm@3 --branch 2.5s:2");
    assert_eq!(other["same"], false, "different branches should be different runs");
    let again = run_json_first_line("diff swarm@3 --branch 2.5s:1 swarm@3 --branch 2.5s:1");
    assert_eq!(again["same"], true, "a branch is reproducible");
}

#[test]
fn branch_saved_as_a_plan_replays() {
    let dir = program::scratch_dir("branches_plan");
    let plan = dir.join("plan.toml");
    let line = format!("run swarm --seed 3 --branch 2.5s:1 --keep-plan {}", plan.display());
    let first = run_json_first_line(&line);
    let line = format!("run swarm --plan {}", plan.display());
    assert_eq!(first["digest"], run_json_first_line(&line)["digest"]);
}

#[test]
fn diff_accepts_a_trace_file_instead_of_a_run() {
    let dir = program::scratch_dir("branches_trace");
    let file = dir.join("trace.jsonl");
    run_json_first_line(&format!("run leader_crash --seed 4 --keep-trace {}", file.display()));
    let line = format!("diff {} leader_crash@4", file.display());
    assert_eq!(run_json_first_line(&line)["same"], true);
    let diff = run_json_first_line(&format!("{line} --set cluster.config.heartbeat=20ms"));
    assert_eq!(diff["same"], false);
    assert!(!diff["hosts"].as_array().expect("a list").is_empty());
    std::fs::write(&file, "{}\n").expect("the trace file is writable");
    let (code, err) = run_expecting_rejection(&line);
    assert_eq!(code, Some(65), "{err}");
    assert!(err.contains("trace.jsonl:1"), "{err}");
}

#[test]
fn state_reports_hosts_without_changing_the_run() {
    let state = run_json_first_line("state leader_crash --seed 4 --at 1.5s --host n1");
    let hosts = state["hosts"].as_array().expect("a list");
    assert_eq!((hosts.len(), hosts[0]["host"].as_str()), (1, Some("n1")));
    let files = hosts[0]["files"].as_array().expect("a list");
    let log = files.iter().find(|f| f["path"].as_str().is_some_and(|p| p.starts_with("wal/")));
    let log = log.expect("a log segment");
    assert!(log["durable_bytes"].as_u64() <= log["bytes"].as_u64(), "{log}");
    let reported = hosts[0]["said"].as_array().expect("a list");
    assert!(reported.iter().any(|s| s["field"] == "term" && s["source"] == "raft"), "{reported:?}");
    let tasks = hosts[0]["tasks"].as_array().expect("a list");
    assert!(tasks.iter().any(|t| t["waits_for"] == "an incoming connection"), "{tasks:?}");
    // `--at` accepts seconds as the timeline prints them, and `end` for the last instant.
    let us = |ns: &Value| ns.as_u64().expect("a time") / 1_000;
    assert_eq!(
        us(&run_json_first_line("state leader_crash --seed 4 --at 1.967")["at_ns"]),
        1_967_000
    );
    let run = program::run_scenario("leader_crash --seed 4");
    let end = run_json_first_line("state leader_crash --seed 4 --at end");
    assert_eq!(us(&end["at_ns"]), us(&run["virtual_ns"]));
    let (code, err) = run_expecting_rejection("state leader_crash --seed 4 --at 1h");
    assert!(code == Some(64) && err.contains("before the time given with --at"), "{code:?} {err}");
    let (code, err) = run_expecting_rejection("state leader_crash --seed 4 --at 1s --host n9");
    assert!(code == Some(64) && err.contains("n9"), "{code:?} {err}");
}

/// Returns whether `cause` finds that the failure went from unlikely to certain at a power loss.
fn is_caused_by_power_loss(failing: &str) -> bool {
    let cause = run_json_first_line(&format!("cause {failing} --branches 12"));
    assert_eq!(cause["check"], "one_vote_per_term");
    let interval =
        cause["knee"].as_array().expect("the interval in which the failure becomes certain");
    let interval: Vec<u64> = interval.iter().flat_map(Value::as_u64).collect();
    let branch_points = cause["ladder"].as_array().expect("an array of branch points");
    let failure_rate = |r: &Value| r["share"].as_f64().expect("a failure rate");
    let first = failure_rate(&branch_points[0]);
    let last = failure_rate(branch_points.last().expect("at least one branch point"));
    let dir = program::scratch_dir("branches_cause");
    let plan = dir.join("plan.toml");
    run_json_first_line(&format!("run {failing} --keep-plan {}", plan.display()));
    let plan_text = std::fs::read_to_string(&plan).expect("a plan");
    let mut faults_in_interval = Vec::new();
    let mut kind = String::new();
    for line in plan_text.lines() {
        if let Some(name) = line.strip_prefix("kind = ") {
            kind = name.trim_matches('"').to_string();
        }
        if let Some(at) = line.strip_prefix("at = ") {
            let at = host::unit::parse_duration(at.trim_matches('"')).expect("a time");
            if (interval[0]..=interval[1]).contains(&(at.as_nanos() as u64)) {
                faults_in_interval.push(kind.clone());
            }
        }
    }
    println!(
        "{failing}: failure rate rises from {first} to {last}; faults {faults_in_interval:?} fire within \
         {interval:?}"
    );
    first < 0.5 && last > 0.9 && faults_in_interval.contains(&"power_loss".to_string())
}

#[test]
#[ignore = "slow tier"]
fn cause_of_a_forgotten_vote_is_the_power_loss_in_some_seed() {
    let line =
        |seed| format!("swarm --seed {seed} --plant vote_before_fsync --mute fsync_before_use");
    let fails = |seed: &u64| {
        program::run_scenario(&line(*seed))["violations"][0]["check"] == "one_vote_per_term"
    };
    // In some failing seeds a later fault decides whether the host votes again, but not in five
    // consecutive ones.
    let failing = (0..5000).filter(fails).take(5);
    seeds::seed_with_property("decided_by_power_loss", failing, |seed| {
        fails(&seed) && is_caused_by_power_loss(&line(seed))
    });
    let (code, err) = run_expecting_rejection("cause leader_crash --seed 4");
    assert!(code == Some(64) && err.contains("`cause` needs a failing seed"), "{code:?} {err}");
}

/// An expected symptom is not a failure. If a seed also fails another check, `cause` explains that
/// check.
#[test]
#[ignore = "slow tier"]
fn cause_explains_the_unexpected_violation() {
    let dir = program::scratch_dir("branches_expected");
    let file = dir.join("expected.toml");
    let text = std::fs::read_to_string(
        program::project_root().join("sim/tests/scenarios/drifting_leader.toml"),
    );
    let mut text = text.expect("a scenario");
    let shows_table = "[shows]\nsymptoms = [\"violates(fsync_before_ack)\"]\n\n[measure]";
    for (from, to) in [
        ("lease_drift = \"50%\"", "lease_drift = \"0%\""),
        ("always = [", "always = [\"fsync_before_ack\", "),
        ("[measure]", shows_table),
    ] {
        assert!(text.contains(from), "{from}");
        text = text.replace(from, to);
    }
    std::fs::write(&file, text).expect("the scenario file is writable");
    let args = format!("{} --plant ack_before_fsync", file.display());
    let seeds =
        program::run_json(&format!("sweep {args} --seeds 0..20 --out {}/out", dir.display()));
    let checks = |seed: &Value| -> Vec<String> {
        let all = seed["violations"].as_array().into_iter().flatten();
        all.filter_map(|v| v["check"].as_str()).map(str::to_string).collect()
    };
    let expected = "fsync_before_ack".to_string();
    let both = |seed: &&Value| checks(seed).len() > 1 && checks(seed).contains(&expected);
    let seed =
        seeds.iter().find(both).expect("a seed that fails both the expected check and another one");
    let line = format!("cause {args} --seed {} --branches 2 --rungs 2 --rounds 1", seed["seed"]);
    let other = checks(seed).into_iter().find(|check| *check != expected);
    assert_eq!(run_json_first_line(&line)["check"].as_str(), other.as_deref(), "{seed}");
}

#[test]
#[ignore = "slow tier"]
fn sweep_branches_from_seeds_that_reach_a_rare_state() {
    let dir = program::scratch_dir("branches_at");
    let line = "sweep swarm --seeds 0..12 --branch-at snapshot_installed --branches 3";
    let seeds = program::run_json(&format!("{line} --out {}", dir.display()));
    let (summary, seeds) = seeds.split_last().expect("a summary");
    let reached = seeds.iter().filter(|o| {
        let sometimes_checks = o["sometimes"].as_array().expect("a list");
        sometimes_checks.iter().any(|w| w["name"] == "snapshot_installed" && w["count"] != 0)
    });
    let branched: Vec<&Value> =
        seeds.iter().filter(|o| o["branches"].as_array().is_some_and(|b| b.len() == 3)).collect();
    assert_eq!(
        branched.len(),
        reached.count(),
        "exactly the seeds that reach the state should branch"
    );
    assert!(!branched.is_empty());
    assert_eq!(summary["summary"]["branches"], 3 * branched.len());
    // The summary also counts the faults of branches, whose plans start like their seed's plan.
    for kind in summary["summary"]["faults"].as_array().expect("a list") {
        let planned_count = |part: &Value| {
            let all = part["faults"].as_array().into_iter().flatten();
            all.filter(|f| f["kind"] == kind["kind"])
                .filter_map(|f| f["drawn"].as_u64())
                .sum::<u64>()
        };
        let all: u64 =
            seeds.iter().map(|line| planned_count(line) + planned_count(&line["branched"])).sum();
        assert_eq!(kind["drawn"], all, "{kind}");
    }
    for line in branched {
        assert!(line["branched"]["faults"].as_array().is_some_and(|f| !f.is_empty()), "{line}");
        let branches = line["branches"].as_array().expect("a list");
        let digests: std::collections::BTreeSet<&str> =
            branches.iter().map(|b| b["digest"].as_str().expect("text")).collect();
        assert_eq!(digests.len(), 3, "three branches should be three different runs: {line}");
        let args = format!("swarm --seed {} --branch {}", line["seed"], {
            branches[1]["branch"].as_str().expect("text")
        });
        assert_eq!(program::run_scenario(&args)["digest"], branches[1]["digest"], "{args}");
    }
    // Shards of a branching sweep merge like any other shards.
    let shards = [1, 2].map(|n| {
        let out = program::scratch_dir(&format!("branches_shard{n}")).display().to_string();
        program::run_json(&format!("{line} --shard {n}/2 --out {out}"));
        out
    });
    let merged = program::scratch_dir("branches_merged");
    let merge = format!("merge {} --out {}", shards.join(" "), merged.display());
    let merge_output = program::run_json(&merge);
    let lines = merge_output.split_last().expect("a summary").1;
    assert_eq!(lines, seeds, "the merged shards should equal the full sweep");
    let (code, err) =
        run_expecting_rejection("sweep swarm --seeds 0..1 --branch-at snapshot_instaled");
    assert!(code == Some(64) && err.contains("`snapshot_installed`?"), "{code:?} {err}");
}
