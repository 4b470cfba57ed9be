//! Tests shrinking and saved plans through the command line. A failing seed deterministically
//! shrinks to a smaller plan that fails in the same way. Sweeps of a scenario replay its saved
//! plans.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::program::{command, json, json_lines, root, run, scratch, wavetank};
use crate::seeds;

/// An injected bug that needs faults and one or two operations, and is found within a few seeds.
const PLANT: &str = "hardstate_without_sync";
/// An injected bug that fails its check in nearly every seed, before the workload starts.
const EASY: &str = "ack_before_fsync";

/// Runs a sweep and returns its first failing seed.
fn failing(test: &str, line: &str) -> u64 {
    let out = scratch(test);
    let seeds = json(&format!("sweep {line} --out {}", out.display()));
    let failed = seeds.iter().find(|o| o["verdict"] == "fail").expect("a seed that fails");
    failed["seed"].as_u64().expect("a seed")
}

fn shrunk(line: &str) -> Value {
    json(&format!("shrink {line} --budget 1h")).remove(0)
}

#[test]
fn there_is_a_failure_to_shrink_in_some_seed() {
    seeds::find("unsynced_hardstate", 0..1000, |seed| {
        let outcome = run(&format!("swarm --seed {seed} --plant {PLANT}"));
        outcome["violations"][0]["check"] == "one_vote_per_term"
    });
}

#[test]
fn shrunk_plan_fails_in_the_same_way() {
    let seed = seeds::get("unsynced_hardstate");
    let line = format!("swarm --seed {seed} --plant {PLANT} --runs 300");
    let one = shrunk(&format!("{line} --jobs 1"));
    let original = &one["original"];
    let smallest = &one["smallest"];
    let size = |of: &Value| of["faults"].as_u64().unwrap() + of["ops"].as_u64().unwrap();
    assert!(size(smallest) < size(original) / 2, "{one}");
    assert!(smallest["faults"].as_u64() <= original["faults"].as_u64(), "{one}");
    assert!(one["steps"].as_array().is_some_and(|steps| !steps.is_empty()), "{one}");

    let plan = one["plan"].as_str().expect("a file");
    let dir = scratch("shrink-replay");
    let again = dir.join("again.toml");
    let weave = smallest["weave"].as_u64().unwrap();
    let replay = |plan: &str| {
        let keep = again.display();
        run(&format!("swarm --plan {plan} --plant {PLANT} --weave {weave} --keep-plan {keep}"))
    };
    let first = replay(plan);
    assert_eq!(first["digest"], smallest["digest"]);
    assert_eq!(first["violations"][0]["check"], one["check"]);
    assert_eq!(first["class"], one["class"]);
    // A plan saved from a replay has the same jitter, workload, operations and events.
    let copy = dir.join("copy.toml");
    fs::copy(&again, &copy).unwrap();
    assert_eq!(replay(&copy.display().to_string())["digest"], first["digest"]);
    assert_eq!(fs::read_to_string(&copy).unwrap(), fs::read_to_string(&again).unwrap());
}

#[test]
fn shrunk_plan_still_shows_the_symptoms() {
    let one = shrunk("fast_path_loses_high_watermark --seed 1 --runs 100");
    assert!(
        one["smallest"]["ops"].as_u64().unwrap() < 100,
        "the plan should have fewer operations than `min_acks`: {one}"
    );
    let plan = one["plan"].as_str().expect("a file");
    let weave = one["smallest"]["weave"].as_u64().unwrap();
    let again = run(&format!("fast_path_loses_high_watermark --plan {plan} --weave {weave}"));
    assert_eq!(
        (&again["verdict"], &again["digest"]),
        (&"shown".into(), &one["smallest"]["digest"])
    );
}

#[test]
fn shrinking_is_deterministic() {
    let seed = seeds::get("unsynced_hardstate");
    let line = format!("swarm --seed {seed} --plant {PLANT} --runs 40");
    let [one, same] = [(), ()].map(|()| shrunk(&line));
    assert_eq!(one["smallest"], same["smallest"]);
    assert_eq!(one["steps"], same["steps"]);
}

#[test]
fn passing_seed_is_not_shrunk() {
    let output = wavetank(&["shrink", "leader_crash", "--seed", "0"]);
    let says = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(64), "{says}");
    assert!(says.contains("nothing to shrink"), "{says}");
}

/// Creates a scratch directory with a copy of the project's scenarios and profiles.
fn project(name: &str) -> PathBuf {
    let dir = scratch(name);
    for folder in ["sim/scenarios", "sim/profiles"] {
        fs::create_dir_all(dir.join(folder)).unwrap();
        let entries = fs::read_dir(root().join(folder)).unwrap().flatten();
        for entry in entries.filter(|entry| entry.path().is_file()) {
            fs::copy(entry.path(), dir.join(folder).join(entry.file_name())).unwrap();
        }
    }
    dir
}

/// Runs a command in `dir`. Returns its exit code, its last JSON line and its stderr.
fn in_folder(dir: &Path, line: &str) -> (i32, Value, String) {
    let arguments: Vec<&str> = line.split_whitespace().chain(["--format", "json"]).collect();
    let output = command(dir, &arguments).output().expect("the program runs");
    let last = json_lines(&output.stdout).pop().unwrap_or_default();
    let says = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code().expect("a code"), last, says)
}

#[test]
fn saved_plan_with_an_injected_bug_must_fail() {
    let dir = project("shrink-kept");
    let seed = seeds::get("unsynced_hardstate");
    let line = format!("shrink swarm --seed {seed} --plant {PLANT} --runs 10 --keep");
    let (code, object, says) = in_folder(&dir, &line);
    assert_eq!(code, 0, "{says}");
    let check = object["check"].as_str().unwrap();
    let file = format!("faults/plans/swarm-{check}-{seed}.toml");
    assert_eq!(object["plan"], file.as_str());
    let path = dir.join(&file);
    let plan = fs::read_to_string(&path).expect("the saved plan exists");

    let sweep = |scenario: &str| in_folder(&dir, &format!("sweep {scenario} --seeds 0..1"));
    let (code, last, says) = sweep("swarm");
    let kept = &last["summary"]["kept"][0];
    assert_eq!((code, &kept["status"]), (0, &"caught".into()), "{kept} {says}");
    assert_eq!(kept["stale"], Value::Array(Vec::new()));

    // With a stale envelope, the bug is still caught, and `--keep` updates the envelope.
    fs::write(&path, plan.replace("nodes = \"", "nodes = \"other")).unwrap();
    let (code, last, _) = sweep("swarm");
    let kept = &last["summary"]["kept"][0];
    assert_eq!((code, &kept["status"], &kept["stale"][0]), (0, &"caught".into(), &"nodes".into()));
    assert!(kept["renewed"] == false && fs::read_to_string(&path).unwrap() != plan);
    let (_, last, _) = in_folder(&dir, "sweep swarm --seeds 0..1 --keep");
    assert_eq!(last["summary"]["kept"][0]["renewed"], true);
    assert_eq!(fs::read_to_string(&path).unwrap(), plan);

    // A different bug does not fail the expected check. That is an error if the envelope is
    // current, and tolerated if it is stale.
    let other = plan.replace(PLANT, EASY);
    fs::write(&path, &other).unwrap();
    let (code, last, _) = sweep("swarm");
    let kept = &last["summary"]["kept"][0];
    assert_eq!((code, &kept["status"]), (4, &"escaped".into()), "{kept}");
    fs::write(&path, other.replace("nodes = \"", "nodes = \"other")).unwrap();
    let (code, last, _) = in_folder(&dir, "sweep swarm --seeds 0..1 --keep");
    let kept = &last["summary"]["kept"][0];
    assert_eq!((code, &kept["status"], &kept["renewed"]), (0, &"missed".into(), &false.into()));

    // A plan is validated as untrusted input, and does not affect other scenarios.
    fs::write(&path, plan.replace("class = \"", "class = \"un")).unwrap();
    let (code, _, says) = sweep("swarm");
    assert_eq!(code, 65);
    assert!(says.contains("expect.class: no class of failure `unsafety`"), "{says}");
    assert_eq!(sweep("leader_crash").0, 0);

    // A plan from another source version may not even parse. The sweep reports that and continues.
    let other = plan.replace("class = \"", "class = \"un").replace("nodes = \"", "nodes = \"other");
    fs::write(&path, other).unwrap();
    let (code, last, says) = sweep("swarm");
    let kept = &last["summary"]["kept"][0];
    assert_eq!((code, &kept["status"]), (0, &"unreadable".into()), "{kept} {says}");
    assert_eq!((&kept["stale"][0], &kept["check"]), (&"nodes".into(), &check.into()));
    assert!(kept["why"].as_str().is_some_and(|why| why.contains("unsafety")), "{kept}");
}

#[test]
fn saved_plan_that_still_fails_fails_the_sweep() {
    let dir = project("shrink-fails");
    let from = root().join("sim/tests/drifting_leader.toml");
    fs::copy(from, dir.join("sim/scenarios/drifting_leader.toml")).unwrap();
    let set = "--set lease_drift=0%";
    let test = "sim/tests/drifting_leader.toml";
    let seed = failing("shrink-fails-find", &format!("{test} --seeds 0..20 {set}"));
    let line = format!("shrink drifting_leader --seed {seed} {set} --runs 10 --keep");
    let (code, object, says) = in_folder(&dir, &line);
    assert_eq!(code, 0, "{says}");
    // The sweep uses the correct `lease_drift`, but the plan has its own value.
    let (code, last, _) = in_folder(&dir, "sweep drifting_leader --seeds 0..1");
    let kept = &last["summary"]["kept"][0];
    assert_eq!((code, &kept["status"]), (1, &"fails".into()), "{kept}");
    assert_eq!(last["summary"]["exit"], 1);
    let again = kept["again"].as_str().expect("a rerun command");
    assert!(again.contains("--set lease_drift=0% --plan faults/plans/drifting_leader-"), "{again}");
    assert_eq!(kept["check"], object["check"]);
}

#[test]
fn injected_bug_is_searched_for_in_twenty_seed_ranges() {
    let line = format!("plants {EASY} --seeds 0..200 --shrink-budget 0s");
    let object = json(&line).remove(0);
    let plant = &object["plants"][0];
    assert_eq!(plant["plant"], EASY);
    assert_eq!(plant["check"], "fsync_before_ack");
    let caught = plant["caught"].as_f64().unwrap();
    assert!(caught > 0.5 && caught <= 1.0, "{plant}");
    let number = |name: &str| plant[name].as_f64().unwrap();
    assert!(number("seeds_p50") >= 1.0 && number("seeds_p50") <= number("seeds_p95"));
    assert!(number("seeds_p95") <= 10.0 && plant["shrunk_faults"].is_null());
    let low = plant["rate_ci"][0].as_f64();
    let high = plant["rate_ci"][1].as_f64();
    assert!(low < Some(number("rate")) && Some(number("rate")) <= high, "{plant}");
    assert_eq!((&object["ranges"], &object["cut_short"]), (&20.into(), &false.into()));

    // A harmless change is never caught, so its detection time exceeds the two seeds in each range.
    let line = "plants neutral_heartbeat_twice --seeds 0..40 --shrink-budget 0s --format json";
    let output = wavetank(&line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(5));
    let plant = json_lines(&output.stdout).remove(0)["plants"][0].clone();
    assert_eq!((plant["caught"].as_f64(), plant["check"].is_null()), (Some(0.0), true), "{plant}");
    for name in ["seeds_p50", "seeds_p95", "cpu_s_p50"] {
        assert!(plant[name].is_null(), "{name}: {plant}");
    }

    let refused = |line: &str| {
        let arguments: Vec<&str> = line.split_whitespace().collect();
        let output = wavetank(&arguments);
        assert_eq!(output.status.code(), Some(64), "{line}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(refused("plants ack_befor_fsync").contains("did you mean `ack_before_fsync`?"));
    assert!(refused("plants --seeds 0..19").contains("20 ranges"));
}
