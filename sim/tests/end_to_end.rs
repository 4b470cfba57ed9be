//! One short run of each feature whose thorough tests are in the slow tier.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use rustix::process::Signal;
use serde_json::Value;

use crate::program::{project_root, run_scenario, wavetank_command};
use crate::seeds;
use crate::studies::probe::signal_and_wait;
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
fn an_interrupted_shrink_replaces_no_plan() {
    let (dir, seed) = failing_scenario("interrupt");
    let line = format!("shrink s.toml --seed {seed} --jobs 1");
    let plan = &json_lines(&dir, &format!("{line} --runs 1"))[0]["plan"];
    let plan = project_root().join(plan.as_str().unwrap());
    let earlier = fs::read_to_string(&plan).unwrap() + "# earlier\n";

    let mut command = wavetank_command(&dir.0, &Vec::from_iter(line.split(' ')));
    command.env("WAVETANK_STATE", dir.0.join("state"));
    // On a busy machine, the search may end before the signal arrives.
    let was_interrupted = (0..10).any(|_| {
        fs::write(&plan, &earlier).unwrap();
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        // The table of steps begins once the handler is installed.
        assert!(lines.any(|line| line.trim_start().starts_with("original")));
        let code = signal_and_wait(child, Signal::INT);
        let was_interrupted = lines.any(|line| line.contains("the search was interrupted"));
        assert!(code == Some(130) || (code == Some(0) && !was_interrupted), "{code:?}");
        was_interrupted
    });
    assert!(was_interrupted);
    assert_eq!(fs::read_to_string(&plan).unwrap(), earlier);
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

    // A missing shard fails the sweep as a whole, which JUnit's count must include.
    dir.run_wavetank("merge 1 --out part --junit j.xml");
    let junit = fs::read_to_string(dir.0.join("j.xml")).unwrap();
    let count = format!("failures=\"{}\"", junit.matches("<failure ").count());
    assert!(junit.contains("type=\"sweep\"") && junit.contains(&count), "{junit}");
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
    let (curves, table) = output.raw_text.split_once("  result  ").unwrap();
    for result in ["  reproduced  ", "  fixed  "] {
        assert_eq!(table.matches(result).count(), 3, "{table}");
    }
    for curve in ["    leader  ", "    wal/*  ", "    lease  ", "▇█"] {
        assert!(curves.contains(curve), "{curves}");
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

#[test]
fn a_liveness_violation_lists_the_hosts_that_it_waits_for() {
    let dir = TestDir::new("end_to_end_awaited_hosts");
    dir.write_file(
        "s.toml",
        "title = 'n2 is still booting'\nprofile = 'ssd_lan'\nduration = '1s'\nsettle = '1ms'\n\
         [cluster]\nnode = 'store'\nhosts = 3\n[[workload]]\nkind = 'kv_write'\n\
         count = 100000\nthink = '20ms'\n\
         [[fault]]\nkind = 'power_loss'\non = 'n2'\nwhen = '500ms'\nlasts = '1h'\n\
         [check]\neventually = ['converged']\n",
    );
    let run = &json_lines(&dir, "run s.toml --seed 0")[0];
    assert_eq!(run["violations"][0]["check"], "converged", "{run}");
    assert_eq!(run["violations"][0]["hosts"], serde_json::json!(["n2"]));
}

/// A directory with `s.toml`, whose client enqueues 1 and finally drains the list `drained`.
fn queue_scenario(name: &str, drained: &str) -> TestDir {
    let dir = TestDir::new(&format!("end_to_end_{name}"));
    let client = r#"#!/bin/sh
say() { echo "{\"type\": \"$1\", \"process\": 0, \"f\": \"$2\", \"value\": $3}"; }
if [ "$WAVETANK_PHASE" = load ]; then say invoke enqueue 1; say ok enqueue 1
else say invoke drain null; say ok drain "$1"; fi
"#;
    let scenario = format!(
        "title = 'queue'\nprofile = 'ssd_lan'\nduration = '1s'\n[cluster]\nhosts = 1\n\
         program = 'sleep 1000'\n[[workload]]\nkind = 'program'\nrun = './client {drained}'\n\
         count = 1\n[check]\nalways = ['acked_durable', 'linearizable']\n"
    );
    dir.write_file("client", client).write_file("s.toml", &scenario);
    dir
}

#[test]
fn the_level_durable_accepts_a_redelivery_but_no_loss() {
    let durable = "run s.toml --consistency durable";
    let dir = queue_scenario("redelivery", "[1,1]");
    dir.run_wavetank("run s.toml").assert_exit_and_phrases(1, &["linearizable"]);
    dir.run_wavetank(durable).assert_exit_and_phrases(0, &[]);
    let dir = queue_scenario("loss", "[]");
    dir.run_wavetank(durable).assert_exit_and_phrases(1, &["acked_durable"]);
}

#[test]
fn a_second_violation_is_known_only_from_the_same_scenario() {
    let dir = queue_scenario("second_violation", "[]");
    let entry = |scenario: &str, check: &str| {
        let entry = serde_json::json!({
            "format": 2, "scenario": scenario, "class": "safety", "check": check, "code": "lost_write"
        });
        format!("{entry}\n")
    };
    for (scenario, code) in [("s", 0), ("other", 1)] {
        let known = entry("s", "acked_durable") + &entry(scenario, "linearizable");
        let sweep =
            format!("sweep s.toml --seeds 0..1 --known k.jsonl --new-only --out {scenario}");
        dir.write_file("k.jsonl", &known).run_wavetank(&sweep).assert_exit_and_phrases(code, &[]);
    }
}
