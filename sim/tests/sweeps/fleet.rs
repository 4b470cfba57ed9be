//! Tests `merge` on what a fleet leaves: a node's swarms, budgets, storms and killed shards. Budgets are
//! zero, so that no result depends on timing.

use std::fs;

use super::budget::project;
use super::store::build_store;
use crate::test_dir::TestDir;

/// Types the command that a report gives for finishing a shard.
fn finish_shard(dir: &TestDir, report: &str) {
    let mut commands = report.lines().filter_map(|line| line.split_once("wavetank sweep "));
    let command = commands.next().expect("a command").1;
    assert_eq!(commands.count(), 0, "one command should finish the shard:\n{report}");
    dir.run_wavetank(&format!("sweep {command}")).assert_exit_and_phrases(0, &[]);
}

#[test]
fn the_shards_of_a_node_merge_to_the_bytes_of_one_sweep() {
    let dir = project("fleet_range");
    let sweep = |more: &str| {
        dir.run_wavetank(&format!("sweep store --seeds 0..4 {more}"))
            .assert_exit_and_phrases(0, &[]);
    };
    sweep("--out whole");
    sweep("--shard 1/2 --out s/1");
    let lacking = dir.run_wavetank("merge s/1 --out all");
    lacking.assert_exit_and_phrases(6, &["shard 2/2 is incomplete"]);
    finish_shard(&dir, &lacking.raw_text);
    dir.run_wavetank("merge s/1 s/2 --out all")
        .assert_exit_and_phrases(0, &["2 of 2 swarms passed, 8 seeds"]);
    for swarm in ["base", "major"] {
        let [merged, whole] =
            ["all", "whole"].map(|it| fs::read(dir.0.join(it).join(swarm).join("results.jsonl")));
        assert!(merged.unwrap() == whole.unwrap(), "{swarm}");
    }
    dir.run_wavetank("merge s/1 s/2 s/3 --out all").assert_exit_and_phrases(65, &["s/3"]);
    dir.run_wavetank("merge s/1 s/2/base --out other")
        .assert_exit_and_phrases(65, &["the sweep of one scenario"]);
}

#[test]
fn a_shard_that_was_killed_within_its_budget_is_no_pass() {
    let dir = project("fleet_budget");
    for shard in 1..=2 {
        dir.run_wavetank(&format!("sweep store --budget 0s --shard {shard}/2 --out s/{shard}"))
            .assert_exit_and_phrases(0, &[]);
    }
    let merge = "merge s/1 s/2 --out all --junit j.xml";
    dir.run_wavetank(merge).assert_exit_and_phrases(0, &["16 seeds"]);
    dir.run_wavetank("merge all --out again").assert_exit_and_phrases(0, &["16 seeds"]);

    // What a kill leaves: results that look like any others, and an envelope as it was at the start.
    let envelope = dir.0.join("s/2/base/envelope.json");
    let text = fs::read_to_string(&envelope).unwrap();
    fs::write(&envelope, text.replace("\"is_spent\":true", "\"is_spent\":false")).unwrap();
    let killed = dir.run_wavetank(merge);
    killed.assert_exit_and_phrases(6, &["shard 2/2 is incomplete"]);
    assert!(fs::read_to_string(dir.0.join("j.xml")).unwrap().contains("did not finish its budget"));
    dir.run_wavetank("merge all --out again").assert_exit_and_phrases(6, &[]);
    finish_shard(&dir, &killed.raw_text);
    dir.run_wavetank(merge).assert_exit_and_phrases(0, &[]);
}

#[test]
fn a_swarm_that_no_shard_has_reached_is_missed() {
    let dir = project("fleet_unreached");
    // The second swarm cannot start, as if the shard had been killed before it.
    fs::create_dir_all(dir.0.join("s/base/lock")).unwrap();
    dir.run_wavetank("sweep store --budget 0s --out s").assert_exit_and_phrases(74, &[]);
    dir.run_wavetank("merge s --out all").assert_exit_and_phrases(6, &["1 of 2 swarms passed"]);
}

#[test]
fn a_storm_is_merged_on_a_machine_that_lacks_its_scenario() {
    let dir = TestDir::new("fleet_storm");
    build_store(&dir, &[]);
    let storm = "storm --speaks redis --port 6379 --duration 200ms --seeds 0..2 --search=sites.txt --save gone.toml";
    for shard in 1..=2 {
        dir.run_wavetank(&format!("{storm} --shard {shard}/2 --out s/{shard} -- ./store"))
            .assert_exit_and_phrases(0, &[]);
    }
    fs::remove_file(dir.0.join("gone.toml")).unwrap();
    dir.run_wavetank("merge s/1 s/2 --out all --search=sites.txt")
        .assert_exit_and_phrases(0, &["2 seeds passed"]);
    assert!(dir.0.join("sites.txt").exists());
}

#[test]
fn resume_and_merge_give_another_build_no_verdict() {
    let dir = TestDir::new("fleet_resume");
    build_store(&dir, &[]);
    let sweep = "sweep store.toml --seeds 0..2 --out s --known known.jsonl --remember";
    dir.run_wavetank(sweep).assert_exit_and_phrases(0, &[]);
    let line = r#"{"check":"c","class":"safety","place":"p","scenario":"store"}"#;
    dir.write_file("known.jsonl", line);
    build_store(&dir, &["SNAPSHOT_NOT_SYNCED"]);
    dir.run_wavetank(&format!("{sweep} --resume"))
        .assert_exit_and_phrases(6, &["NOT TESTED; these results are of another build"]);
    dir.run_wavetank("merge s --out all --known known.jsonl --remember")
        .assert_exit_and_phrases(6, &["NOT TESTED; these results are of another build"]);
    assert_eq!(fs::read_to_string(dir.0.join("known.jsonl")).unwrap(), line);
    dir.run_wavetank("merge s --out all --same-build").assert_exit_and_phrases(6, &[]);
}

#[test]
#[ignore = "slow tier"]
fn only_a_complete_merge_writes_or_compares_the_baseline() {
    let dir = project("fleet_baseline");
    let shards = |out: &str, more: &str| {
        for shard in 1..=2 {
            let line = format!("sweep base --budget 0s --shard {shard}/2 --out {out}/{shard}");
            dir.run_wavetank(&format!("{line} --baseline b.jsonl {more}"))
                .assert_exit_and_phrases(0, &[]);
        }
    };
    shards("main", "--remember");
    dir.run_wavetank("merge main/1 --out main/all --baseline b.jsonl --remember")
        .assert_exit_and_phrases(6, &["not remembered"]);
    assert!(!dir.0.join("b.jsonl").exists());
    dir.run_wavetank("merge main/1 main/2 --out main/all --baseline b.jsonl --remember")
        .assert_exit_and_phrases(0, &["remembered in"]);
    shards("slow", "--set profile.disk_operation.value=3ms");
    dir.run_wavetank("merge slow/1 slow/2 --out slow/all --baseline b.jsonl")
        .assert_exit_and_phrases(2, &["WORSE"]);
}
