//! Tests that a saved plan still fails after edits, holds after its fix, and says when it tests nothing.
//! The stored plan is that of a store that empties its log before its snapshot is in place.

use std::fs;

use super::store::build_store;
use crate::program::project_root;
use crate::test_dir::TestDir;

const PLAN: &str = "faults/plans/store-acked_durable-1.toml";

fn project(test: &str, macros: &[&str]) -> TestDir {
    let dir = TestDir::new(&format!("anchors_{test}"));
    // The scenarios make it a project, with plans of its own.
    ["sim/scenarios", "faults/plans"]
        .iter()
        .for_each(|it| fs::create_dir_all(dir.0.join(it)).unwrap());
    fs::copy(project_root().join("sim/tests/released/plan_3.toml"), dir.0.join(PLAN)).unwrap();
    build_store(&dir, macros);
    dir
}

fn replay() -> String {
    format!("run store.toml --plan {PLAN} --log off")
}

#[test]
fn a_plan_whose_times_miss_after_an_edit_fails_at_its_anchors() {
    let dir = project("edit", &["TRUNCATE_FIRST", "EDIT=2"]);
    let text = fs::read_to_string(dir.0.join(PLAN)).unwrap();
    let is_exact = |paragraph: &&str| !paragraph.starts_with("[anchors");
    let exact = text.split("\n\n").filter(is_exact).flat_map(str::lines);
    let exact: Vec<_> = exact.filter(|line| !line.starts_with("anchor =")).collect();
    dir.write_file("exact.toml", &exact.join("\n"));
    dir.run_wavetank("run store.toml --plan exact.toml")
        .assert_exit_and_phrases(0, &["did not recur here"]);

    let found = dir.run_wavetank(&replay());
    found.assert_exit_and_phrases(1, &["of a search around its anchors fails", "acked_durable"]);
    // The printed command replays the run that was found, without a search.
    let rerun = found.raw_text.lines().find_map(|line| line.split_once("wavetank run ")).unwrap().1;
    let again = &dir.run_json(&format!("run {rerun} --format json --log off"))[0];
    assert!(again["verdict"] == "fail" && again["replay"]["search"].is_null(), "{again}");
}

#[test]
fn a_plan_follows_a_file_that_was_renamed() {
    project("renamed", &["TRUNCATE_FIRST", "EDIT=5"])
        .run_wavetank(&replay())
        .assert_exit_and_phrases(1, &["acked_durable"]);
}

#[test]
fn the_plan_of_a_fixed_bug_holds() {
    project("fixed", &[])
        .run_wavetank("sweep store.toml --seeds 0..1")
        .assert_exit_and_phrases(0, &["passes acked_durable", "reached the situation", "and held"]);
}

#[test]
fn a_plan_that_no_longer_reaches_its_situation_is_no_pass() {
    // The store never has enough records for a snapshot.
    let dir = project("unreached", &["TRUNCATE_FIRST"]);
    let scenario = fs::read_to_string(dir.0.join("store.toml")).unwrap();
    dir.write_file("store.toml", &scenario.replace("count = 80", "count = 10"));
    let phrases = ["no longer reaches its situation", "`truncate log`"];
    dir.run_wavetank(&replay()).assert_exit_and_phrases(6, &phrases);
    dir.run_wavetank("sweep store.toml --seeds 0..1 --markdown m.md")
        .assert_exit_and_phrases(6, &phrases);
    assert!(fs::read_to_string(dir.0.join("m.md")).unwrap().contains(phrases[0]));
}

#[test]
fn a_renamed_file_does_not_stand_in_for_a_step_that_never_occurs() {
    let dir = project("renamed_unreached", &["TRUNCATE_FIRST", "EDIT=5"]);
    let scenario = fs::read_to_string(dir.0.join("store.toml")).unwrap();
    dir.write_file("store.toml", &scenario.replace("count = 80", "count = 10"));
    dir.run_wavetank(&replay()).assert_exit_and_phrases(6, &["no longer reaches its situation"]);
}

#[test]
#[ignore = "slow tier"]
fn a_plan_without_a_required_site_still_needs_its_files() {
    let dir = project("files", &["SNAPSHOT_NOT_SYNCED"]);
    let calm = "run store.toml --plan calm.toml --final-fault power_loss";
    dir.write_file("calm.toml", "[plan]\nscenario = 'store'\nseed = 0\n");
    dir.run_wavetank(&format!("{calm} --keep-plan {PLAN}")).assert_exit_and_phrases(1, &[]);
    let scenario = fs::read_to_string(dir.0.join("store.toml")).unwrap();
    dir.write_file("store.toml", &scenario.replace("count = 80", "count = 10"));
    dir.run_wavetank(&replay()).assert_exit_and_phrases(6, &["changed `snapshot"]);
}

#[test]
fn a_plan_that_cannot_be_replayed_is_no_pass() {
    let dir = project("unreplayed", &[]);
    let plan = fs::read_to_string(dir.0.join(PLAN)).unwrap();
    dir.write_file(PLAN, &plan.replace("[expect]", "[expect]\nsets = [\"removed=1\"]"));
    dir.run_wavetank("sweep store.toml --seeds 0..1 --out a")
        .assert_exit_and_phrases(6, &["unreadable"]);

    dir.write_file(PLAN, &plan);
    build_store(&dir, &["TRUNCATE_FIRST"]);
    dir.run_wavetank("merge a --out b")
        .assert_exit_and_phrases(6, &["these results are of another build"]);
}

#[test]
#[ignore = "slow tier"]
fn a_known_bug_still_fails_its_own_plan_after_its_file_is_renamed() {
    let dir = project("known_renamed", &["LOG_NOT_SYNCED"]);
    fs::remove_file(dir.0.join(PLAN)).unwrap();
    dir.run_wavetank("sweep store.toml --seeds 0..8 --failed-seeds failed.txt")
        .assert_exit_and_phrases(1, &[]);
    let failed = fs::read_to_string(dir.0.join("failed.txt")).unwrap();
    dir.run_wavetank(&format!(
        "shrink store.toml --seed {} --runs 30 --keep",
        failed.lines().next().unwrap()
    ))
    .assert_exit_and_phrases(0, &[]);
    build_store(&dir, &["LOG_NOT_SYNCED", "EDIT=5"]);
    for mode in ["--remember", "--new-only"] {
        dir.run_wavetank(&format!(
            "sweep store.toml --seeds 0..8 --known known.jsonl --out a {mode}"
        ))
        .assert_exit_and_phrases(1, &["1 saved plan failed"]);
    }

    // A merge on another build cannot find causes. It neither excuses failures, nor forgets their causes.
    fs::remove_dir_all(dir.0.join("faults")).unwrap();
    build_store(&dir, &["LOG_NOT_SYNCED"]);
    let merge = "merge a --out b --known known.jsonl";
    dir.run_wavetank(&format!("{merge} --new-only"))
        .assert_exit_and_phrases(6, &["it may be a new one"]);
    dir.run_wavetank(&format!("{merge} --remember")).assert_exit_and_phrases(6, &[]);
    assert!(fs::read_to_string(dir.0.join("known.jsonl")).unwrap().contains("\"causes\""));
}

#[test]
#[ignore = "slow tier"]
fn a_fault_for_a_follower_never_fails_a_correct_system_on_its_leader() {
    let dir = TestDir::new("anchors_follower");
    let scenario = r#"
        title = "A follower that rejoins does not disturb the leader"
        profile = "ssd_lan"
        duration = "2s"
        cluster = { node = "store", hosts = 3, config = { heartbeat = "50ms", election_timeout = "150ms..300ms", pre_vote = "off" } }
        workload = [{ kind = "kv_write", clients = 1, value = "1KB", count = 80, think = "20ms..30ms" }]
        fault = [
            { kind = "network_partition", on = "follower", when = "500ms", lasts = "700ms" },
            { kind = "disk_slow", when = "100ms", lasts = "10ms", factor = "2" },
        ]
        check = { always = ["election_safety"], bounds = ["leader_changes <= 0"] }
        "#;
    dir.write_file("rejoin.toml", scenario);
    let fails = |seed: &u64| {
        let line = format!("run rejoin.toml --seed {seed} --keep-plan {seed}.toml --format json");
        dir.run_json(&line)[0]["verdict"] == "fail"
    };
    let seeds: Vec<u64> = (0..60).filter(fails).take(2).collect();
    assert_eq!(seeds.len(), 2);
    dir.write_file("rejoin.toml", &scenario.replace("\"off\"", "\"on\""));
    // Other boot times elect other leaders, also in the exact replay.
    for (seed, boot) in
        seeds.iter().flat_map(|seed| ["40ms", "150ms", "250ms"].map(|it| (seed, it)))
    {
        let line =
            format!("run rejoin.toml --plan {seed}.toml --set profile.boot_time.value=1ms..{boot}");
        dir.run_wavetank(&line).assert_exit_and_phrases(0, &["and held"]);
    }
}

#[test]
fn an_anchor_on_an_unknown_host_is_an_error() {
    let dir = project("invalid", &[]);
    let text = fs::read_to_string(dir.0.join(PLAN)).unwrap();
    dir.write_file(PLAN, &text.replace("on = \"n1\"", "on = \"n7\""));
    dir.run_wavetank(&replay()).assert_exit_and_phrases(65, &["anchor.on", "unknown host `n7`"]);
}

#[test]
#[ignore = "slow tier"]
fn a_shrunk_plan_survives_every_edit_and_only_its_own_bug_fails_it() {
    let dir = project("shrunk", &["TRUNCATE_FIRST"]);
    fs::remove_file(dir.0.join(PLAN)).unwrap();
    dir.run_wavetank("sweep store.toml --search --seeds 0..150 --failed-seeds failed.txt")
        .assert_exit_and_phrases(1, &[]);
    let failed = fs::read_to_string(dir.0.join("failed.txt")).unwrap();
    let seed = failed.lines().next().unwrap();
    dir.run_wavetank(&format!("shrink store.toml --seed {seed} --runs 100 --keep"))
        .assert_exit_and_phrases(0, &[]);
    for edit in 1..=5 {
        build_store(&dir, &["TRUNCATE_FIRST", &format!("EDIT={edit}")]);
        dir.run_wavetank("sweep store.toml --seeds 0..1")
            .assert_exit_and_phrases(1, &["1 saved plan failed"]);
    }
    // The search meets another loss, which is known.
    build_store(&dir, &["DELETE_NOT_LOGGED"]);
    let sweep = "sweep store.toml --seeds 0..60 --known known.jsonl";
    dir.run_wavetank(&format!("{sweep} --remember")).assert_exit_and_phrases(1, &[]);
    dir.run_wavetank(&format!("{sweep} --new-only")).assert_exit_and_phrases(0, &["and held"]);
}

/// Without the leader's role, the plan would crash a follower in most runs of the other timeouts.
#[test]
#[ignore = "slow tier"]
fn a_fault_on_the_leader_follows_the_role() {
    let dir = TestDir::new("anchors_role");
    dir.write_file(
        "slow.toml",
        r#"
        title = "The election after a crash is too slow"
        profile = "ssd_lan"
        duration = "1500ms"
        cluster = { node = "store", hosts = 5, config = { heartbeat = "50ms", election_timeout = "150ms..300ms" } }
        workload = [{ kind = "kv_write", clients = 1, value = "1KB", count = 50, think = "20ms..30ms" }]
        fault = [{ kind = "crash", on = "leader", when = "700ms", lasts = "700ms" }]
        check = { always = ["election_safety"], bounds = ["leader_changes <= 0"] }
        "#,
    );
    dir.run_wavetank("run slow.toml --keep-plan plan.toml").assert_exit_and_phrases(2, &[]);
    let mut searches = 0;
    for profile in ["1ms..40ms", "1ms..90ms", "1ms..150ms", "1ms..250ms"] {
        let line =
            format!("run slow.toml --plan plan.toml --set profile.boot_time.value={profile}");
        let run = &dir.run_json(&format!("{line} --format json"))[0];
        let search = &run["replay"]["search"];
        assert!(run["verdict"] == "fail" && (search.is_null() || search["runs"] == 1), "{run}");
        searches += u32::from(!search.is_null());
    }
    assert!(searches > 0, "another host should lead after one of the changes");
}

#[test]
#[ignore = "slow tier"]
fn a_plan_that_is_too_short_to_test_its_fix_holds_in_a_longer_run() {
    let dir = TestDir::new("anchors_short");
    let shrunk = dir.run_json(
        "shrink swarm --plant session_not_in_snapshot --seed 0 --runs 150 --jobs 2 --format json",
    );
    fs::copy(project_root().join(shrunk[0]["plan"].as_str().unwrap()), dir.0.join("p.toml"))
        .unwrap();
    dir.run_wavetank("run swarm --plan p.toml --faults-only")
        .assert_exit_and_phrases(0, &["and held"]);
}
