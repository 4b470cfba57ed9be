//! Tests shrinking and saved plans through the command line. A failing seed deterministically
//! shrinks to a smaller plan that fails in the same way. Sweeps of a scenario replay its saved
//! plans.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::program::{
    parse_json_lines, project_root, run_json, run_scenario, run_wavetank, scratch_dir,
    wavetank_command,
};
use crate::seeds;

/// An injected bug that needs faults and one or two operations, and is found within a few seeds.
const FAULT_DEPENDENT_BUG: &str = "hardstate_without_sync";
/// Turns off the check that catches that bug without any fault.
const UNTIL_HARM: &str = "--mute fsync_before_use";
/// An injected bug that fails its check in nearly every seed, before the workload starts.
const PRE_WORKLOAD_BUG: &str = "ack_before_fsync";

/// Runs a sweep and returns its first failing seed.
fn first_failing_seed(test: &str, line: &str) -> u64 {
    let out = scratch_dir(test);
    let seeds = run_json(&format!("sweep {line} --out {}", out.display()));
    let failed = seeds.iter().find(|o| o["verdict"] == "fail").expect("a seed that fails");
    failed["seed"].as_u64().expect("a seed")
}

fn run_shrink(line: &str) -> Value {
    run_json(&format!("shrink {line} --budget 1h")).remove(0)
}

#[test]
#[ignore = "slow tier"]
fn there_is_a_failure_to_shrink_in_some_seed() {
    seeds::seed_with_property("unsynced_hardstate", 0..1000, |seed| {
        let outcome = run_scenario(&format!(
            "swarm --seed {seed} --plant {FAULT_DEPENDENT_BUG} {UNTIL_HARM}"
        ));
        outcome["violations"][0]["check"] == "one_vote_per_term"
    });
}

#[test]
#[ignore = "slow tier"]
fn shrunk_plan_fails_in_the_same_way() {
    let seed = seeds::recorded_seed("unsynced_hardstate");
    let line = format!("swarm --seed {seed} --plant {FAULT_DEPENDENT_BUG} {UNTIL_HARM} --runs 300");
    let result = run_shrink(&format!("{line} --jobs 1"));
    let original = &result["original"];
    let smallest = &result["smallest"];
    let size = |stats: &Value| stats["faults"].as_u64().unwrap() + stats["ops"].as_u64().unwrap();
    assert!(size(smallest) < size(original) / 2, "{result}");
    assert!(smallest["faults"].as_u64() <= original["faults"].as_u64(), "{result}");
    assert!(result["steps"].as_array().is_some_and(|steps| !steps.is_empty()), "{result}");

    let plan = result["plan"].as_str().expect("a file");
    let dir = scratch_dir("shrink-replay");
    let again = dir.join("again.toml");
    let interleaving = smallest["weave"].as_u64().unwrap();
    let replay = |plan: &str| {
        let keep = again.display();
        run_scenario(&format!(
            "swarm --plan {plan} --plant {FAULT_DEPENDENT_BUG} {UNTIL_HARM} --interleaving {interleaving} --keep-plan {keep}"
        ))
    };
    let first = replay(plan);
    assert_eq!(first["digest"], smallest["digest"]);
    assert_eq!(first["violations"][0]["check"], result["check"]);
    assert_eq!(first["class"], result["class"]);
    // A plan saved from a replay has the same jitter, workload, operations and events.
    let copy = dir.join("copy.toml");
    fs::copy(&again, &copy).unwrap();
    assert_eq!(replay(&copy.display().to_string())["digest"], first["digest"]);
    assert_eq!(fs::read_to_string(&copy).unwrap(), fs::read_to_string(&again).unwrap());
}

#[test]
#[ignore = "slow tier"]
fn shrunk_plan_still_shows_the_symptoms() {
    let result = run_shrink("fast_path_loses_high_watermark --seed 1 --runs 100");
    assert!(
        result["smallest"]["ops"].as_u64().unwrap() < 100,
        "the plan should have fewer operations than `min_acks`: {result}"
    );
    let plan = result["plan"].as_str().expect("a file");
    let interleaving = result["smallest"]["weave"].as_u64().unwrap();
    let again = run_scenario(&format!(
        "fast_path_loses_high_watermark --plan {plan} --interleaving {interleaving}"
    ));
    assert_eq!(
        (&again["verdict"], &again["digest"]),
        (&"shown".into(), &result["smallest"]["digest"])
    );
}

#[test]
#[ignore = "slow tier"]
fn shrinking_is_deterministic() {
    let seed = seeds::recorded_seed("unsynced_hardstate");
    let line = format!("swarm --seed {seed} --plant {FAULT_DEPENDENT_BUG} {UNTIL_HARM} --runs 40");
    let [first, second] = [(), ()].map(|()| run_shrink(&line));
    assert_eq!(first["smallest"], second["smallest"]);
    assert_eq!(first["steps"], second["steps"]);
}

#[test]
fn passing_seed_is_not_shrunk() {
    let output = run_wavetank(&["shrink", "leader_crash", "--seed", "0"]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(64), "{stderr}");
    assert!(stderr.contains("nothing to shrink"), "{stderr}");
}

/// Creates a scratch directory with a copy of the project's scenarios and profiles.
fn scratch_project_copy(name: &str) -> PathBuf {
    let dir = scratch_dir(name);
    for subdir in ["sim/scenarios", "sim/profiles"] {
        fs::create_dir_all(dir.join(subdir)).unwrap();
        let entries = fs::read_dir(project_root().join(subdir)).unwrap().flatten();
        for entry in entries.filter(|entry| entry.path().is_file()) {
            fs::copy(entry.path(), dir.join(subdir).join(entry.file_name())).unwrap();
        }
    }
    dir
}

/// Runs a command in `dir`. Returns its exit code, its last JSON line and its stderr.
fn run_json_in_dir(dir: &Path, line: &str) -> (i32, Value, String) {
    let arguments: Vec<&str> = line.split_whitespace().chain(["--format", "json"]).collect();
    let output = wavetank_command(dir, &arguments).output().expect("the program runs");
    let last = parse_json_lines(&output.stdout).pop().unwrap_or_default();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code().expect("a code"), last, stderr)
}

#[test]
#[ignore = "slow tier"]
fn saved_plan_with_an_injected_bug_must_fail() {
    let dir = scratch_project_copy("shrink-kept");
    let seed = seeds::recorded_seed("unsynced_hardstate");
    let line = format!(
        "shrink swarm --seed {seed} --plant {FAULT_DEPENDENT_BUG} {UNTIL_HARM} --runs 10 --keep"
    );
    let (code, object, stderr) = run_json_in_dir(&dir, &line);
    assert_eq!(code, 0, "{stderr}");
    let check = object["check"].as_str().unwrap();
    let file = format!("faults/plans/swarm-{check}-{seed}.toml");
    assert_eq!(object["plan"], file.as_str());
    let path = dir.join(&file);
    let plan = fs::read_to_string(&path).expect("the saved plan exists");

    let sweep = |scenario: &str| run_json_in_dir(&dir, &format!("sweep {scenario} --seeds 0..1"));
    let (code, last, stderr) = sweep("swarm");
    let saved = &last["summary"]["kept"][0];
    assert_eq!((code, &saved["status"]), (0, &"caught".into()), "{saved} {stderr}");
    assert_eq!(saved["stale"], Value::Array(Vec::new()));

    // With a stale envelope, the bug is still caught, and `--keep` updates the envelope.
    fs::write(&path, plan.replace("nodes = \"", "nodes = \"other")).unwrap();
    let (code, last, _) = sweep("swarm");
    let saved = &last["summary"]["kept"][0];
    assert_eq!(
        (code, &saved["status"], &saved["stale"][0]),
        (0, &"caught".into(), &"nodes".into())
    );
    assert!(saved["renewed"] == false && fs::read_to_string(&path).unwrap() != plan);
    let (_, last, _) = run_json_in_dir(&dir, "sweep swarm --seeds 0..1 --keep");
    assert_eq!(last["summary"]["kept"][0]["renewed"], true);
    assert_eq!(fs::read_to_string(&path).unwrap(), plan);

    // A different bug does not fail the expected check. That is an error if the envelope is
    // current, and tolerated if it is stale.
    let other = plan.replace(FAULT_DEPENDENT_BUG, PRE_WORKLOAD_BUG);
    fs::write(&path, &other).unwrap();
    let (code, last, _) = sweep("swarm");
    let saved = &last["summary"]["kept"][0];
    assert_eq!((code, &saved["status"]), (4, &"escaped".into()), "{saved}");
    fs::write(&path, other.replace("nodes = \"", "nodes = \"other")).unwrap();
    let (code, last, _) = run_json_in_dir(&dir, "sweep swarm --seeds 0..1 --keep");
    let saved = &last["summary"]["kept"][0];
    assert_eq!((code, &saved["status"], &saved["renewed"]), (0, &"missed".into(), &false.into()));

    // A plan is validated as untrusted input, and does not affect other scenarios.
    fs::write(&path, plan.replace("class = \"", "class = \"un")).unwrap();
    let (code, _, stderr) = sweep("swarm");
    assert_eq!(code, 65);
    assert!(stderr.contains("expect.class: unknown failure class `unsafety`"), "{stderr}");
    assert_eq!(sweep("leader_crash").0, 0);

    // A plan from another source version may not even parse. The sweep reports that and continues.
    let other = plan.replace("class = \"", "class = \"un").replace("nodes = \"", "nodes = \"other");
    fs::write(&path, other).unwrap();
    let (code, last, stderr) = sweep("swarm");
    let saved = &last["summary"]["kept"][0];
    assert_eq!((code, &saved["status"]), (0, &"unreadable".into()), "{saved} {stderr}");
    assert_eq!((&saved["stale"][0], &saved["check"]), (&"nodes".into(), &check.into()));
    assert!(saved["why"].as_str().is_some_and(|why| why.contains("unsafety")), "{saved}");
}

#[test]
#[ignore = "slow tier"]
fn saved_plan_that_still_fails_fails_the_sweep() {
    let dir = scratch_project_copy("shrink-fails");
    let from = project_root().join("sim/tests/scenarios/drifting_leader.toml");
    fs::copy(from, dir.join("sim/scenarios/drifting_leader.toml")).unwrap();
    let set = "--set lease_drift=0%";
    let test = "sim/tests/scenarios/drifting_leader.toml";
    let seed = first_failing_seed("shrink-fails-find", &format!("{test} --seeds 0..20 {set}"));
    let line = format!("shrink drifting_leader --seed {seed} {set} --runs 10 --keep");
    let (code, object, stderr) = run_json_in_dir(&dir, &line);
    assert_eq!(code, 0, "{stderr}");
    // The sweep uses the correct `lease_drift`, but the plan has its own value.
    let (code, last, _) = run_json_in_dir(&dir, "sweep drifting_leader --seeds 0..1");
    let saved = &last["summary"]["kept"][0];
    assert_eq!((code, &saved["status"]), (1, &"fails".into()), "{saved}");
    assert_eq!(last["summary"]["exit"], 1);
    let again = saved["again"].as_str().expect("a rerun command");
    assert!(again.contains("--set lease_drift=0% --plan faults/plans/drifting_leader-"), "{again}");
    assert_eq!(saved["check"], object["check"]);
}

#[test]
#[ignore = "slow tier"]
fn injected_bug_is_searched_for_in_twenty_seed_ranges() {
    let line = format!("plants {PRE_WORKLOAD_BUG} --seeds 0..200 --shrink-budget 0s");
    let object = run_json(&line).remove(0);
    let bug = &object["plants"][0];
    assert_eq!(bug["plant"], PRE_WORKLOAD_BUG);
    assert_eq!(bug["check"], "fsync_before_ack");
    let caught = bug["caught"].as_f64().unwrap();
    assert!(caught > 0.5 && caught <= 1.0, "{bug}");
    let number = |name: &str| bug[name].as_f64().unwrap();
    assert!(number("seeds_p50") >= 1.0 && number("seeds_p50") <= number("seeds_p95"));
    assert!(number("seeds_p95") <= 10.0 && bug["shrunk_faults"].is_null());
    let low = bug["rate_ci"][0].as_f64();
    let high = bug["rate_ci"][1].as_f64();
    assert!(low < Some(number("rate")) && Some(number("rate")) <= high, "{bug}");
    assert_eq!((&object["ranges"], &object["cut_short"]), (&20.into(), &false.into()));

    // A harmless change is never caught, so its detection time exceeds the two seeds in each range.
    let line = "plants neutral_heartbeat_twice --seeds 0..40 --shrink-budget 0s --format json";
    let output = run_wavetank(&line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(5));
    let bug = parse_json_lines(&output.stdout).remove(0)["plants"][0].clone();
    assert_eq!((bug["caught"].as_f64(), bug["check"].is_null()), (Some(0.0), true), "{bug}");
    for name in ["seeds_p50", "seeds_p95", "cpu_s_p50"] {
        assert!(bug[name].is_null(), "{name}: {bug}");
    }

    let usage_error = |line: &str| {
        let arguments: Vec<&str> = line.split_whitespace().collect();
        let output = run_wavetank(&arguments);
        assert_eq!(output.status.code(), Some(64), "{line}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(usage_error("plants ack_befor_fsync").contains("did you mean `ack_before_fsync`?"));
    assert!(usage_error("plants --seeds 0..19").contains("20 ranges"));
}
