//! Tests `sweep NODE` and `--budget`. Budgets are zero or ample, so that no result depends on timing.

use std::fs;

use crate::test_dir::TestDir;

const SWARM: &str = r#"
title = "The leader may crash"
about = "A cheap swarm."
profile = "ssd_lan"
duration = "2s"
cluster = { node = "store", hosts = 3, config = { heartbeat = "50ms", election_timeout = "150ms..300ms" } }
workload = [{ kind = "kv_mixed", clients = 1, count = 20, think = "90ms..110ms" }]
fault = [{ kind = "crash", on = "leader", when = "700ms", lasts = "800ms", chance = "100%" }]
check = { always = ["election_safety"], sometimes = ["leader_changed"] }
ci = { seeds = 5, weight = 1 }
"#;

/// A project whose store has the swarms `major` and `base`. `variant` sets no weight.
pub(super) fn project(test: &str) -> TestDir {
    let dir = TestDir::new(&format!("budget_{test}"));
    fs::create_dir_all(dir.0.join("sim/scenarios")).unwrap();
    dir.write_file("sim/scenarios/base.toml", SWARM);
    write_variant(&dir, "major", "ci.weight = 3");
    write_variant(&dir, "variant", "");
    dir
}

pub(super) fn write_variant(dir: &TestDir, name: &str, keys: &str) {
    let text = format!("title = 'A variant'\nabout = 'A variant.'\nlike = 'base'\n{keys}\n");
    dir.write_file(&format!("sim/scenarios/{name}.toml"), &text);
}

#[test]
fn every_swarm_runs_without_time_and_only_resume_adds_seeds() {
    let dir = project("rerun");
    for _ in 0..2 {
        dir.run_wavetank("sweep store --budget 0s")
            .assert_exit_and_phrases(0, &["result major 4", "2 of 2 swarms passed, 8 seeds"]);
    }
    dir.run_wavetank("sweep store --budget 0s --resume")
        .assert_exit_and_phrases(0, &["major seeds 0..8", "base seeds 0..8"]);
    write_variant(&dir, "variant", "ci.weight = 1");
    dir.run_wavetank("sweep variant --budget 0s").assert_exit_and_phrases(0, &["seeds 0..4"]);
    write_variant(&dir, "variant", "ci.weight = 1\nduration = '3s'");
    dir.run_wavetank("sweep store --budget 0s --resume")
        .assert_exit_and_phrases(0, &["starting over", "variant seeds 0..4", "base seeds 0..12"]);
}

#[test]
fn range_of_seeds_ends_the_sweep_before_its_budget() {
    project("range")
        .run_wavetank("sweep store --seeds 70..77 --budget 1h")
        .assert_exit_and_phrases(0, &["base seeds 70..77", "passed, 14 seeds"]);
}

#[test]
fn table_names_the_states_that_a_swarm_never_reached() {
    let dir = project("unreached");
    write_variant(&dir, "major", "ci.weight = 3\ncheck.sometimes = ['snapshot_installed']");
    dir.run_wavetank("sweep store --budget 0s")
        .assert_exit_and_phrases(0, &["(never reached: snapshot_installed)"]);
}

#[test]
fn misspelt_weight_is_an_error() {
    let dir = project("misspelt");
    write_variant(&dir, "major", "ci.wieght = 3");
    dir.run_wavetank("sweep store --budget 0s").assert_exit_and_phrases(65, &["wieght"]);
}

#[test]
fn failure_is_reported_with_its_swarm_and_the_others_still_run() {
    let dir = project("failure");
    write_variant(&dir, "major", "ci.weight = 3\ncheck.always = ['wal_bounded(1B)']");
    dir.run_wavetank("sweep store --budget 0s --failed-seeds failed.txt")
        .assert_exit_and_phrases(1, &["run major --seed 0", "store: 1 of 2 swarms passed"]);
    dir.run_wavetank("sweep store --seeds-from failed.txt")
        .assert_exit_and_phrases(1, &["store: 0 of 1 swarm passed, 4 seeds"]);
}

#[test]
fn sweep_that_tests_nothing_fails_however_short_its_budget() {
    let dir = project("untested");
    dir.run_wavetank("sweep base --budget 0s --set min_acks=1000")
        .assert_exit_and_phrases(6, &["seeds 0..10", "NOT TESTED"]);
    write_variant(
        &dir,
        "late",
        "without = ['check.sometimes']\nfault = [{ kind = 'crash', on = 'there', when = { event = 'leader_elected', nth = 99 } }]",
    );
    dir.run_wavetank("sweep late --budget 0s")
        .assert_exit_and_phrases(5, &["seeds 0..10", "no fault had an effect"]);
}

#[test]
fn check_that_is_missed_by_chance_gets_more_seeds() {
    let dir = project("chance");
    let sweep = "sweep base --set ci.seeds=1 --set fault.0.chance=50%";
    let passes = |seed: u64| {
        dir.run_wavetank(&format!("{sweep} --seeds {seed}..{}", seed + 1)).exit_code == 0
    };
    let unlucky = (0..40).find(|seed| !passes(*seed) && passes(seed + 1)).unwrap();
    dir.run_wavetank(&format!("{sweep} --seeds {unlucky}..99 --budget 0s"))
        .assert_exit_and_phrases(0, &["running 1 more", "0 of 2 failed"]);
}

#[test]
fn name_is_a_scenario_before_it_is_a_node() {
    let dir = project("names");
    dir.run_wavetank("list").assert_exit_and_phrases(0, &["(sweep NODE) store major, base events"]);
    dir.run_wavetank("sweep stroe").assert_exit_and_phrases(64, &["did you mean `store`?"]);
    dir.run_wavetank("sweep broker").assert_exit_and_phrases(64, &["no swarms", "ci.weight"]);
    write_variant(&dir, "major", "ci.weight = 'much'");
    dir.run_wavetank("sweep store").assert_exit_and_phrases(65, &["major.toml", "ci.weight"]);
    write_variant(&dir, "store", "");
    dir.run_wavetank("sweep store").assert_exit_and_phrases(0, &["store seeds 0..5"]);
}
