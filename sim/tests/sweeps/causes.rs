//! Tests that known failures and reports tell bugs apart by their cause.

use std::fs;

use super::budget::{project, write_variant};
use super::store::build_store;
use crate::test_dir::TestDir;

/// Both bugs are `lost_write`. The first needs a power loss, and the second only a restart.
#[test]
#[ignore = "slow tier"]
fn a_known_loss_does_not_excuse_one_with_another_cause() {
    let dir = TestDir::new("causes_pair");
    let sweep = |seeds: &str, mode: &str| {
        dir.run_wavetank(&format!("sweep store.toml --seeds {seeds} --known known.jsonl {mode}"))
    };
    build_store(&dir, &["LOG_NOT_SYNCED"]);
    sweep("160..240", "--remember")
        .assert_exit_and_phrases(1, &["needs a power loss", "the disk loses `write log`"]);
    // The log now has another name.
    build_store(&dir, &["LOG_NOT_SYNCED", "EDIT=5"]);
    sweep("80..160", "--new-only").assert_exit_and_phrases(0, &["seen before"]);

    build_store(&dir, &["LOG_NOT_SYNCED", "DELETE_NOT_LOGGED"]);
    sweep("80..160", "--new-only --junit j.xml")
        .assert_exit_and_phrases(1, &["with a new cause: it needs a restart", "seen before"]);
    let junit = fs::read_to_string(dir.0.join("j.xml")).unwrap();
    assert!(junit.contains("failures=\"1\"") && junit.contains("(cause 2)"), "{junit}");

    // A line of an earlier release stands for every cause.
    let line = r#"{"format":2,"scenario":"store","class":"safety","check":"acked_durable","code":"lost_write"}"#;
    dir.write_file("known.jsonl", line);
    sweep("80..160", "--new-only").assert_exit_and_phrases(0, &["seen before"]);
}

#[test]
fn one_bug_is_one_finding_and_is_known_in_every_swarm() {
    let dir = project("causes_swarms");
    write_variant(&dir, "major", "ci.weight = 3\nduration = '1500ms'");
    let options = "--seeds 0..3 --set check.always=fsync_before_use --plant vote_before_fsync";
    let report = dir.run_wavetank(&format!("sweep store {options}"));
    report.assert_exit_and_phrases(1, &["it needs no fault", "6 seeds of base, major"]);
    assert_eq!(report.raw_text.matches("it needs no fault").count(), 1, "{}", report.raw_text);

    let known = format!("{options} --known known.jsonl --vacuous-max 100%");
    dir.run_wavetank(&format!("sweep base {known} --remember")).assert_exit_and_phrases(1, &[]);
    dir.run_wavetank(&format!("sweep major {known} --new-only"))
        .assert_exit_and_phrases(0, &["seen before"]);
    // A scenario that is no swarm may have settings under which other failures are expected.
    dir.run_wavetank(&format!("sweep variant {known} --new-only")).assert_exit_and_phrases(1, &[]);
}

#[test]
fn a_failure_of_one_swarm_is_new_if_common_in_another_that_has_passed() {
    let dir = project("causes_siblings");
    write_variant(&dir, "major", "ci.weight = 3\nduration = '1500ms'");
    let options = "--set check.always=fsync_before_use --known known.jsonl --vacuous-max 100%";
    let line = r#"{"format":3,"scenario":"base","swarm_of":"store","class":"safety","check":"fsync_before_use","code":"vote_not_durable"}"#;
    dir.write_file("known.jsonl", line);
    let with_bug =
        format!("sweep major {options} --seeds 0..3 --plant vote_before_fsync --new-only");
    dir.run_wavetank(&with_bug).assert_exit_and_phrases(0, &["seen before"]);
    dir.run_wavetank(&format!("sweep major {options} --seeds 0..8 --remember"))
        .assert_exit_and_phrases(0, &[]);
    dir.run_wavetank(&with_bug).assert_exit_and_phrases(1, &["3 of 3 seeds, against 0 of 8"]);
}

/// The rule ends the run before the harm, so main never sees the second check fail first.
#[test]
#[ignore = "slow tier"]
fn a_known_bug_is_not_new_through_a_later_check() {
    let dir = TestDir::new("causes_checks");
    let sweep = "sweep swarm --seeds 0..12 --plant quorum_too_small --known known.jsonl";
    let kinds_of = |options: &str| {
        let summary = dir.run_json(&format!("{sweep} {options} --format json")).pop().unwrap();
        let is_known = |it: &serde_json::Value| it["seen_before"] == true;
        ["kinds", "causes"].map(|key| {
            summary["summary"][key].as_array().unwrap().iter().filter(|it| is_known(it)).count()
        })
    };
    assert_eq!(kinds_of("--remember"), [0, 0]);
    let text = fs::read_to_string(dir.0.join("known.jsonl")).unwrap();
    let rule = text.lines().filter(|line| line.contains("\"check\":\"quorum_backed\""));
    dir.write_file("known.jsonl", &rule.collect::<Vec<_>>().join("\n"));
    let [kinds, causes] = kinds_of("--new-only --mute quorum_backed");
    assert!(kinds == 0 && causes > 0, "{kinds} kinds and {causes} causes are known");
}

#[test]
fn a_budget_forgets_a_failure_only_if_its_seeds_would_have_shown_it() {
    let dir = project("causes_forget");
    let sweep =
        "sweep base --set check.always=fsync_before_use --known known.jsonl --remember --budget 1h";
    let known = || fs::read_to_string(dir.0.join("known.jsonl")).unwrap();
    dir.run_wavetank(&format!("{sweep} --seeds 0..2 --plant vote_before_fsync"))
        .assert_exit_and_phrases(1, &[]);
    dir.run_wavetank(&format!("{sweep} --seeds 0..4")).assert_exit_and_phrases(0, &[]);
    assert!(known().contains("fsync_before_use"));
    dir.run_wavetank(&format!("{sweep} --seeds 4..8")).assert_exit_and_phrases(0, &[]);
    assert_eq!(known(), "");
}

#[test]
#[ignore = "slow tier"]
fn a_known_crash_does_not_excuse_one_in_another_function() {
    let dir = TestDir::new("causes_crash");
    let sweep = "sweep store.toml --seeds 0..16 --known known.jsonl --vacuous-max 100%";
    build_store(&dir, &["CRASH_IN_GET"]);
    dir.run_wavetank(&format!("{sweep} --remember"))
        .assert_exit_and_phrases(3, &["crashes in `get`"]);
    build_store(&dir, &["CRASH_IN_GET", "CRASH_IN_SET"]);
    dir.run_wavetank(&format!("{sweep} --new-only"))
        .assert_exit_and_phrases(3, &["with a new cause", "crashes in `set`"]);
}

#[test]
fn a_build_that_always_crashes_does_not_forget_other_failures() {
    let dir = TestDir::new("causes_broken");
    let line = r#"{"format":2,"scenario":"store","class":"safety","check":"acked_durable","code":"lost_write"}"#;
    dir.write_file("known.jsonl", line);
    build_store(&dir, &["CRASH_IN_SET"]);
    dir.run_wavetank("sweep store.toml --seeds 0..1 --known known.jsonl --remember")
        .assert_exit_and_phrases(3, &[]);
    assert!(fs::read_to_string(dir.0.join("known.jsonl")).unwrap().contains("lost_write"));
}

/// Both bugs end in diverged states, so the checks that their runs violate later are the same.
#[test]
#[ignore = "slow tier"]
fn a_vague_known_failure_does_not_excuse_a_common_new_kind() {
    let dir = TestDir::new("causes_common");
    let line = r#"{"format":3,"scenario":"swarm","class":"safety","check":"leader_completeness","code":"lacks_committed_entry","also":["quorum_backed"],"frequency":{"failed":1,"seeds":100},"causes":[{"needs":[],"may_need":["power_loss","restart","disk_error","clock","delay"],"count":1}]}"#;
    dir.write_file("known.jsonl", line);
    let sweep = "sweep swarm --seeds 0..8 --plant vote_for_stale_log --known known.jsonl --new-only --vacuous-max 100%";
    dir.run_wavetank(sweep).assert_exit_and_phrases(1, &["FAIL safety quorum_backed"]);
}
