//! Tests that a seed always gives the same run: alone, repeated, in a sweep with one or two jobs,
//! among other seeds, in another build, and on another machine. A saved plan injects the same
//! faults into the same hosts at the same times.
//!
//! One test cannot span two builds or machines, so each is compared with `golden/digests.txt`. The
//! digests change whenever behaviour changes, and must then be regenerated. Not compared here:
//! toolchains, and perturbed environments (`verify` does that).

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use crate::program::{
    assert_golden, project_root, run_json, run_scenario, run_wavetank, scratch_dir,
};
use crate::seeds;

const SCENARIO_NAME: &str = "snapshot_starves_heartbeat";

/// Runs a sweep and returns the JSON result of each seed.
fn sweep_results(scenario: &str, seeds: &str, jobs: u64) -> BTreeMap<u64, Value> {
    let out = scratch_dir(&format!("replay-{scenario}-{jobs}"));
    let line = format!("sweep {scenario} --seeds {seeds} --jobs {jobs} --out {}", out.display());
    let mut lines = run_json(&line);
    let summary = lines.pop().expect("a summary");
    assert_eq!(summary["summary"]["seeds"], lines.len() as u64, "{summary}");
    let with_seed = |line: Value| (line["seed"].as_u64().expect("a seed"), line);
    lines.into_iter().map(with_seed).collect()
}

#[test]
#[ignore = "slow tier"]
fn seed_has_the_same_digest_alone_repeated_and_in_sweeps() {
    let alone = run_scenario(&format!("{SCENARIO_NAME} --seed 7"));
    assert_eq!(run_scenario(&format!("{SCENARIO_NAME} --seed 7")), alone);
    let one = sweep_results(SCENARIO_NAME, "0..10", 1);
    let two = sweep_results(SCENARIO_NAME, "0..10", 2);
    assert_eq!(one.len(), 10);
    assert_eq!(one, two);
    assert_eq!(one[&7], alone);
    let digests: Vec<&Value> = one.values().map(|line| &line["digest"]).collect();
    assert!(digests.iter().all(|d| digests.iter().filter(|e| *e == d).count() == 1), "{digests:?}");
}

/// The run times of a swarm's seeds vary widely, so two jobs finish them out of order.
#[test]
fn seed_is_independent_of_earlier_runs() {
    let swept = sweep_results("swarm", "20..32", 2);
    for seed in [31, 24, 20, 27] {
        assert_eq!(swept[&seed], run_scenario(&format!("swarm --seed {seed}")));
    }
}

/// Returns the `n`th recorded seed in which one power loss hits several hosts.
fn multi_host_power_loss_seed(n: u64) -> u64 {
    let plan = scratch_dir("replay-power-loss").join("plan.toml");
    let candidates = n * 1000..(n + 1) * 1000;
    seeds::seed_with_property(&format!("multi_host_power_loss_{n}"), candidates, |seed| {
        run_scenario(&format!("swarm --seed {seed} --keep-plan {}", plan.display()));
        let text = fs::read_to_string(&plan).expect("a plan");
        let mut losses = text.split("kind = \"power_loss\"\nhosts = [").skip(1);
        losses.any(|rest| rest.lines().next().is_some_and(|hosts| hosts.contains(',')))
    })
}

#[test]
#[ignore = "slow tier"]
fn saved_plan_replays_the_same_faults_in_some_seeds() {
    let dir = scratch_dir("replay-plan");
    let mut fired_count = 0;
    let several_hosts = [1, 2, 3].map(multi_host_power_loss_seed);
    for seed in (0..8).chain(several_hosts) {
        let saved = dir.join("kept.toml");
        let again = dir.join("again.toml");
        let plan = saved.display();
        let keep = again.display();
        let original = run_scenario(&format!("swarm --seed {seed} --keep-plan {plan}"));
        // A plan records its seed, so omit `--seed` once.
        let seed_flag =
            if seed == several_hosts[1] { String::new() } else { format!("--seed {seed} ") };
        let replayed = run_scenario(&format!("swarm {seed_flag}--plan {plan} --keep-plan {keep}"));
        let read = |path| fs::read_to_string(path).expect("a plan");
        let saved = read(saved);
        let again = read(again);
        assert_eq!(
            again, saved,
            "seed {seed}: the replay has different faults, hosts, times or surviving data"
        );
        fired_count += saved.matches("[[fired]]").count();
        for key in ["seed", "verdict", "class", "violations", "measures", "digest"] {
            assert_eq!(replayed[key], original[key], "seed {seed}: {key}");
        }
    }
    assert!(fired_count >= 10, "{fired_count}");
}

/// Returns options that shorten a scenario with few CI seeds to its first 200 writes, 50,000 rows
/// or 3 arrays of records. In full, such a scenario takes gigabytes, or a minute in a debug build.
/// The full results are in `results/`, which CI also compares.
fn shortening_options(scenario: &str) -> &str {
    let shown = run_wavetank(&["show", scenario]).stdout;
    let shown = String::from_utf8(shown).expect("UTF-8");
    let value =
        |key| shown.lines().find_map(|l| l.trim().strip_prefix(key)?.split_whitespace().next());
    match value("ci.seeds").expect("`show` prints `ci.seeds`").parse::<u64>().expect("a number") {
        5.. => "",
        _ if value("workload.0.kind") == Some("data_streamer") => " --set rows=50000",
        _ if value("workload.0.kind") == Some("kafka_worker_pool") => " --set workload.0.count=3",
        _ => " --set workload.0.count=200",
    }
}

/// The test below runs in the release profile, and this one in the dev profile too.
#[test]
fn a_scenario_of_each_node_has_its_stored_digest() {
    let stored = fs::read_to_string(project_root().join("sim/tests/golden/digests.txt")).unwrap();
    for name in ["swarm_three", "swarm_groups", "stream_1000x1_original"] {
        let line =
            stored.lines().find_map(|line| line.strip_prefix(&format!("{name} 7 "))).unwrap();
        let (digest, set) = line.split_once(' ').unwrap_or((line, ""));
        assert_eq!(run_scenario(&format!("{name} --seed 7 {set}"))["digest"], digest, "{name}");
    }
}

#[test]
#[ignore = "slow tier"]
fn every_build_and_machine_has_the_golden_digests() {
    let entries = fs::read_dir(project_root().join("sim/scenarios")).unwrap();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
        .map(|path| path.file_stem().unwrap().to_str().unwrap().to_string())
        .collect();
    names.sort();
    let mut text = String::from("# scenario, seed, digest; written by sim/regenerate\n");
    for name in names {
        let set = shortening_options(&name);
        let digest = &run_scenario(&format!("{name} --seed 7{set}"))["digest"];
        text += &format!("{name} 7 {}{set}\n", digest.as_str().expect("a digest"));
    }
    assert_golden("digests.txt", &text);
}
