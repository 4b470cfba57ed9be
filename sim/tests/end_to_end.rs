//! One short run of each feature whose thorough tests are in the slow tier.

use std::fs;

use serde_json::Value;

use crate::program::{project_root, run_scenario};
use crate::seeds;
use crate::test_dir::TestDir;

/// A directory with `s.toml`, and a seed in which that scenario loses a write.
fn failing_scenario(name: &str) -> (TestDir, u64) {
    let dir = TestDir::new(&format!("end_to_end_{name}"));
    let scenario = project_root().join("sim/tests/scenarios/lying_disk.toml");
    dir.write_file("s.toml", &fs::read_to_string(scenario).unwrap());
    let runs = json_lines(&dir, "sweep s.toml --seeds 0..10 --jobs 1 --out whole");
    let failure = runs.iter().find(|run| run["verdict"] == "fail").expect("a failing seed");
    assert_eq!(failure["violations"][0]["check"], "acked_durable");
    let seed = failure["seed"].as_u64().unwrap();
    (dir, seed)
}

fn json_lines(dir: &TestDir, line: &str) -> Vec<Value> {
    let output = dir.run_wavetank(&format!("{line} --format json"));
    let lines = output.raw_text.lines().filter(|line| line.starts_with('{'));
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_failure_shrinks_to_a_plan_that_replays() {
    let (dir, seed) = failing_scenario("shrink");
    let shrunk = json_lines(&dir, &format!("shrink s.toml --seed {seed} --jobs 1 --budget 1h"));
    let shrunk = &shrunk[0];
    assert_eq!(shrunk["original"]["faults"], 3, "{shrunk}");
    assert!(shrunk["smallest"]["faults"].as_u64() < Some(3), "{shrunk}");
    let plan = project_root().join(shrunk["plan"].as_str().unwrap());
    dir.run_with_arguments(&["run", "s.toml", "--plan", plan.to_str().unwrap()])
        .assert_exit_and_phrases(1, &["acked_durable", "sync_lies"]);
}

#[test]
fn a_failure_is_explained() {
    let (dir, seed) = failing_scenario("explain");
    let output = dir.run_wavetank(&format!("run s.toml --seed {seed} --why --report run.html"));
    output.assert_exit_and_phrases(1, &["is missing", "sync_lies", "power_loss"]);
    let (_, why) = output.raw_text.split_once("\nwhy\n").expect("a section `why`");
    // At the violation itself, every branch has failed.
    assert!(why.contains("acked_durable is violated at") && why.contains("20 of 20"), "{why}");
    assert!(fs::read_to_string(dir.0.join("run.html")).unwrap().contains("is missing"));
    dir.run_wavetank(&format!("cause s.toml --seed {seed} --branches 8 --rungs 4 --rounds 1"))
        .assert_exit_and_phrases(0, &["acked_durable"]);
    dir.run_wavetank(&format!("verify s.toml --seed {seed}")).assert_exit_and_phrases(0, &[]);
}

#[test]
fn shards_merge_into_the_whole_sweep() {
    let (dir, _) = failing_scenario("shards");
    for shard in 1..=2 {
        dir.run_wavetank(&format!("sweep s.toml --seeds 0..10 --shard {shard}/2 --out {shard}"));
    }
    dir.run_wavetank("merge 1 2 --out merged").assert_exit_and_phrases(1, &["acked_durable"]);
    let results = |name: &str| fs::read_to_string(dir.0.join(name).join("results.jsonl")).unwrap();
    assert_eq!(results("merged"), results("whole"));
}

#[test]
fn a_known_failure_is_not_new() {
    let (dir, _) = failing_scenario("known");
    // A known failure may end at most half of the seeds.
    let sweep = "sweep s.toml --seeds 0..40 --jobs 1 --set fault.1.chance=30% --known known.jsonl";
    dir.run_wavetank(&format!("{sweep} --new-only --out a")).assert_exit_and_phrases(1, &[]);
    dir.run_wavetank(&format!("{sweep} --remember --out b"));
    dir.run_wavetank(&format!("{sweep} --new-only --out c")).assert_exit_and_phrases(0, &["known"]);
}

#[test]
fn the_tour_reproduces_and_fixes_each_failure() {
    let output = TestDir::new("end_to_end_tour").run_wavetank("tour");
    output.assert_exit_and_phrases(0, &[]);
    for result in ["  reproduced  ", "  fixed  "] {
        assert_eq!(output.raw_text.matches(result).count(), 3, "{}", output.raw_text);
    }
}

#[test]
fn tune_recommends_timeouts() {
    TestDir::new("end_to_end_tune")
        .run_wavetank("tune --for etcd --rtt 10ms --rate 1/s --seeds 0..1 --jobs 1")
        .assert_exit_and_phrases(0, &["recommended", "--election-timeout="]);
}

#[test]
fn a_bug_of_the_broker_and_one_of_the_grid_are_caught() {
    for (scenario, bug, check) in [
        ("broker_power", "acked_at_write", "acked_never_lost"),
        ("grid", "batch_lost_at_checkpoint", "rows_readable"),
    ] {
        let seed = seeds::recorded_seed(&format!("plant/{bug}/{check}/{scenario}"));
        let line = format!("sim/tests/scenarios/{scenario}.toml --seed {seed} --log off");
        assert_eq!(run_scenario(&line)["verdict"], "pass", "{scenario}");
        assert_eq!(run_scenario(&format!("{line} --plant {bug}"))["class"], "safety", "{bug}");
    }
}
