//! Tests that files stored by released versions are still fully readable. `released/` has a small
//! sample of each format, written by the version that used it: a plan from `run --keep-plan`, a
//! plan from `shrink --keep`, a sweep directory, and histories as `judge --help` described them.
//! The samples are never regenerated. A new format gets new samples.

use std::fs;
use std::path::{Path, PathBuf};

use seed::plan::Plan;
use serde_json::Value;

use crate::program::{
    parse_json_lines, project_root, run_json, run_scenario, run_wavetank, scratch_dir,
    wavetank_command,
};
use crate::seeds;

fn released_sample_path(name: &str) -> PathBuf {
    project_root().join("sim/tests/released").join(name)
}

/// Returns a plan's faults, without the data that survived power losses, which depends on the code.
fn read_plan_faults(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap();
    let lines = text.split("[[fired]]\n").skip(1);
    lines.map(|l| l.split("[[").next().expect("a line").trim().to_string()).collect()
}

#[test]
fn plans_replay_fault_by_fault() {
    let plan = released_sample_path("plan.toml");
    let replay_path = scratch_dir("released").join("again.toml");
    let plan = plan.display();
    let keep_arg = replay_path.display();
    run_json(&format!("run swarm --plan {plan} --no-cure --keep-plan {keep_arg}"));
    let expected = read_plan_faults(&released_sample_path("plan.toml"));
    let replayed = read_plan_faults(&replay_path);
    assert!(expected.len() == 8 && replayed == expected, "{replayed:#?}");
}

/// The sample specifies three faults. Whether they expose its injected bug depends on the seed's
/// other random choices.
#[test]
fn released_shrunk_plan_fails_in_some_seed() {
    let line = format!(
        "swarm --plan {} --plant candidate_votes_again",
        released_sample_path("kept.toml").display()
    );
    assert_eq!(run_scenario(&line)["seed"], 1, "the plan should supply the seed");
    seeds::seed_with_property("released_plan_fails", 0..3000, |seed| {
        let outcome = run_scenario(&format!("{line} --seed {seed}"));
        outcome["class"] == "safety" && outcome["violations"][0]["check"] == "one_vote_per_term"
    });
}

/// Results from another build are read and summarised, but never mixed with this build's results.
#[test]
fn released_sweep_is_fully_summarised() {
    let dir = scratch_dir("released-sweep");
    let old = dir.join("old");
    let new = dir.join("new");
    fs::create_dir(&old).unwrap();
    for file in ["envelope.json", "results.jsonl"] {
        fs::copy(released_sample_path("sweep").join(file), old.join(file)).unwrap();
    }
    let written = fs::read(old.join("results.jsonl")).unwrap();
    let [from, to] = [&old, &new].map(|dir| dir.display().to_string());
    let output = run_wavetank(&["merge", &from, "--out", &to, "--format", "json"]);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        output.status.code() == Some(6) && stderr.contains("another build of this program"),
        "{stderr}"
    );
    let mut lines = parse_json_lines(&output.stdout);
    let summary = lines.pop().expect("a summary");
    assert_eq!(
        (&summary["summary"]["seeds"], &summary["summary"]["failed"]),
        (&3.into(), &0.into())
    );
    let seeds: Vec<&Value> = lines.iter().map(|line| &line["seed"]).collect();
    assert_eq!(seeds, [0, 1, 2]);
    assert!(lines.iter().all(|line| line["measures"]["acks"] == 2000.0));
    assert_eq!(fs::read(new.join("results.jsonl")).unwrap(), written);

    assert_eq!(summary["summary"]["other_build"], true);

    let resume = |seeds: &str| {
        let line = ["sweep", "leader_crash", "--seeds", seeds, "--resume", "--out", &from];
        run_wavetank(&[&line[..], &["--format", "json"]].concat())
    };
    let output = resume("0..3");
    let mut resumed = parse_json_lines(&output.stdout);
    let summary = resumed.pop().expect("a summary");
    // They open, but this build has tested nothing.
    assert!(output.status.code() == Some(6) && resumed == lines, "{summary}");
    assert_eq!(summary["summary"]["other_build"], true);
    let output = resume("0..6");
    let stderr = String::from_utf8(output.stderr).unwrap();
    let merge = format!("merge {from} --out {from}-merged\n");
    let rest = format!("sweep leader_crash --seeds 3..6 --out {from}-rest\n");
    assert_eq!(output.status.code(), Some(65), "{stderr}");
    assert!(stderr.contains(&merge) && stderr.contains(&rest), "{stderr}");
    assert_eq!(
        fs::read(old.join("results.jsonl")).unwrap(),
        written,
        "the stored results must be unchanged"
    );
}

#[test]
fn released_histories_keep_their_verdicts() {
    let lines = run_json(&format!("judge {}", released_sample_path("histories.jsonl").display()));
    let verdicts: Vec<&Value> = lines.iter().map(|line| &line["verdict"]).collect();
    let [good, bad] = ["linearizable", "violated"];
    assert_eq!(verdicts, [bad, good, good, bad, good, good, good]);
}

/// The sample has a sampled power loss, and the record of a final one.
#[test]
fn plan_of_format_2_opens_whole() {
    let text = fs::read_to_string(released_sample_path("plan_2.toml")).unwrap();
    let plan = Plan::parse("plan_2.toml", &text, &crate::tank::builtin_registry(), 1).unwrap();
    let written = plan.to_toml();
    let is_value = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let values = |text: &str| text.lines().filter(is_value).map(String::from).collect::<Vec<_>>();
    // The first `tool` is the version that writes the file.
    let text =
        text.replacen("0.1.0", env!("CARGO_PKG_VERSION"), 1).replace("format = 2", "format = 3");
    assert_eq!(values(&written), values(&text));
    assert!(text.contains("survivors = \"sampled\"") && text.contains("[[final_survivors]]"));
}

#[test]
fn a_stored_setting_gets_the_new_name_of_its_table() {
    let text = "[expect]\ncheck = 'converged'\nclass = 'liveness'\nsets = ['atlas.forgets=1']";
    let plan = Plan::parse("plan.toml", text, &crate::tank::builtin_registry(), 1).unwrap();
    assert_eq!(plan.expect.unwrap().sets, ["tolerates.forgets=1"]);
}

#[test]
fn plan_of_format_3_opens_whole() {
    let text = fs::read_to_string(released_sample_path("plan_3.toml")).unwrap();
    let registry = crate::tank::builtin_registry();
    let plan = Plan::parse("plan_3.toml", &text, &registry, 1).unwrap();
    assert!(plan.anchors.as_ref().is_some_and(|it| it.cause.is_some() && !it.by_fault.is_empty()));
    let text = text.replacen("0.2.0", env!("CARGO_PKG_VERSION"), 1);
    assert_eq!(plan.to_toml(), text);
}

#[test]
fn known_failures_of_format_3_open_whole() {
    let path = released_sample_path("known_3.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains("\"causes\"") && text.contains("\"swarm_of\""));
    assert_eq!(sweep::known::KnownFailures::read(&path).unwrap().to_text(), text);
}

#[test]
fn stored_search_and_its_sites_open_whole() {
    let dir = scratch_dir("released-search");
    let sites = dir.join("sites.txt");
    let stored_sites = fs::read_to_string(released_sample_path("sites_1.txt")).unwrap();
    fs::write(&sites, &stored_sites).unwrap();
    let mut lines = run_json(&format!(
        "merge {} --out {} --search={}",
        released_sample_path("search").display(),
        dir.join("merged").display(),
        sites.display()
    ));
    let summary = &lines.pop().unwrap()["summary"];
    assert_eq!((&summary["seeds"], &summary["aimed"]), (&4.into(), &1.into()));
    assert!(lines[3]["replay_seed"].as_str().unwrap().contains("/3:"));
    assert_eq!(fs::read_to_string(sites).unwrap(), stored_sites);
}

/// `study/` has a study, its scenario and its profile, what the release stored for it, and the JSON
/// that the release printed. The runs are found by a hash of each cell's settings, so this also
/// fails if a change alters that hash.
#[test]
fn stored_study_opens_whole() {
    let sample = released_sample_path("study");
    let dir = scratch_dir("released-study");
    let files = ["envelope.json", "results.jsonl"];
    for file in files {
        fs::copy(sample.join(file), dir.join(file)).unwrap();
    }
    let study = |seeds: &str| {
        let line = ["study", "study.toml", "--seeds", seeds, "--format", "json", "--out"];
        let output = wavetank_command(&sample, &line).arg(&dir).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(65) && stderr.contains("different build"), "{stderr}");
        parse_json_lines(&output.stdout)
    };
    let printed = parse_json_lines(&fs::read(sample.join("printed.json")).unwrap()).remove(0);
    let opened = study("0..3").remove(0);
    for (field, value) in printed.as_object().unwrap() {
        assert_eq!(&opened[field], value, "{field}");
    }
    assert_eq!(study("0..4"), [] as [Value; 0], "a table must not have missing runs");
    for file in files {
        assert_eq!(fs::read(dir.join(file)).unwrap(), fs::read(sample.join(file)).unwrap());
    }
}
