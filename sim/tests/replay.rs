//! A seed is one run: alone, again, in a sweep with one job or two, among other seeds, in another build, and
//! on another machine. A kept plan is the same storm: the same faults hit the same hosts at the same times.
//!
//! Two builds or machines cannot meet in one test, so `golden/digests.txt` stands between them: whichever
//! runs this test must find the digests that are written there. They change whenever behaviour does, and
//! are then renewed. Not compared here: toolchains, and perturbed surroundings (`verify` does that).

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use crate::program::{golden, json, root, run, scratch, wavetank};
use crate::seeds;

const SHOWN: &str = "snapshot_starves_heartbeat";

/// Seed -> the whole line, of a sweep.
fn sweep(scenario: &str, seeds: &str, jobs: u64) -> BTreeMap<u64, Value> {
    let out = scratch(&format!("replay-{scenario}-{jobs}"));
    let line = format!("sweep {scenario} --seeds {seeds} --jobs {jobs} --out {}", out.display());
    let mut lines = json(&line);
    let summary = lines.pop().expect("a summary");
    assert_eq!(summary["summary"]["seeds"], lines.len() as u64, "{summary}");
    let of = |line: Value| (line["seed"].as_u64().expect("a seed"), line);
    lines.into_iter().map(of).collect()
}

#[test]
fn a_seed_has_one_digest_alone_again_and_in_sweeps() {
    let alone = run(&format!("{SHOWN} --seed 7"));
    assert_eq!(run(&format!("{SHOWN} --seed 7")), alone);
    let one = sweep(SHOWN, "0..10", 1);
    let two = sweep(SHOWN, "0..10", 2);
    assert_eq!(one.len(), 10);
    assert_eq!(one, two);
    assert_eq!(one[&7], alone);
    let digests: Vec<&Value> = one.values().map(|line| &line["digest"]).collect();
    assert!(digests.iter().all(|d| digests.iter().filter(|e| *e == d).count() == 1), "{digests:?}");
}

/// Seeds of a swarm take very different times, so two jobs finish them out of order.
#[test]
fn a_seed_is_the_same_run_whatever_ran_before_it() {
    let swept = sweep("swarm", "20..32", 2);
    for seed in [31, 24, 20, 27] {
        assert_eq!(swept[&seed], run(&format!("swarm --seed {seed}")));
    }
}

/// The `n`th recorded seed in which one power loss hits several hosts.
fn multi_host_power_loss(n: u64) -> u64 {
    let plan = scratch("replay-power-loss").join("plan.toml");
    let candidates = n * 1000..(n + 1) * 1000;
    seeds::find(&format!("multi_host_power_loss_{n}"), candidates, |seed| {
        run(&format!("swarm --seed {seed} --keep-plan {}", plan.display()));
        let text = fs::read_to_string(&plan).expect("a plan");
        let mut losses = text.split("kind = \"power_loss\"\nhosts = [").skip(1);
        losses.any(|rest| rest.lines().next().is_some_and(|hosts| hosts.contains(',')))
    })
}

#[test]
fn a_kept_plan_is_the_same_storm_in_some_seeds() {
    let dir = scratch("replay-plan");
    let mut hits = 0;
    let several_hosts = [1, 2, 3].map(multi_host_power_loss);
    for seed in (0..8).chain(several_hosts) {
        let kept = dir.join("kept.toml");
        let again = dir.join("again.toml");
        let plan = kept.display();
        let keep = again.display();
        let drawn = run(&format!("swarm --seed {seed} --keep-plan {plan}"));
        // A plan knows its seed.
        let typed =
            if seed == several_hosts[1] { String::new() } else { format!("--seed {seed} ") };
        let replayed = run(&format!("swarm {typed}--plan {plan} --keep-plan {keep}"));
        let read = |path| fs::read_to_string(path).expect("a plan");
        let kept = read(kept);
        let again = read(again);
        assert_eq!(again, kept, "seed {seed}: other faults, hosts, times or survivors");
        hits += kept.matches("[[fired]]").count();
        for key in ["seed", "verdict", "class", "violations", "measures", "digest"] {
            assert_eq!(replayed[key], drawn[key], "seed {seed}: {key}");
        }
    }
    assert!(hits >= 10, "{hits}");
}

/// Scenarios of which CI sweeps few seeds take gigabytes or, in a debug build, a minute; the first 200
/// writes, 50,000 rows or 3 arrays of records will do. What the whole of them comes to stands in `results/`,
/// which CI compares as well.
fn shortened(scenario: &str) -> &str {
    let shown = wavetank(&["show", scenario]).stdout;
    let shown = String::from_utf8(shown).expect("UTF-8");
    let value =
        |key| shown.lines().find_map(|l| l.trim().strip_prefix(key)?.split_whitespace().next());
    match value("ci.seeds").expect("a budget").parse::<u64>().expect("a number") {
        5.. => "",
        _ if value("workload.0.kind") == Some("data_streamer") => " --set rows=50000",
        _ if value("workload.0.kind") == Some("kafka_worker_pool") => " --set workload.0.count=3",
        _ => " --set workload.0.count=200",
    }
}

#[test]
fn every_build_and_machine_has_the_golden_digests() {
    let folder = fs::read_dir(root().join("sim/scenarios")).unwrap();
    let mut names: Vec<String> = folder
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
        .map(|path| path.file_stem().unwrap().to_str().unwrap().to_string())
        .collect();
    names.sort();
    let mut text = String::from("# scenario, seed, digest; written by sim/regenerate\n");
    for name in names {
        let set = shortened(&name);
        let digest = &run(&format!("{name} --seed 7{set}"))["digest"];
        text += &format!("{name} 7 {}{set}\n", digest.as_str().expect("a digest"));
    }
    golden("digests.txt", &text);
}
