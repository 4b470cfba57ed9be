//! Tests a sweep's output for CI jobs: report files, GitHub workflow commands, known failures,
//! failed seeds to rerun, missing shards and coverage. `.ci/shards` checks that other programs can
//! read the same output.

use std::fs;
use std::path::Path;
use std::process::Output;

use crate::program::{project_root, run_json, run_scenario, scratch_dir, wavetank_command};
use crate::seeds;

/// Returns the command line for a sweep of three seeds, of which the second fails.
fn vote_bug_sweep_args() -> String {
    let seed = seeds::recorded_seed("forgotten_vote");
    format!(
        "sweep swarm --seeds {}..{} --plant vote_before_fsync --mute fsync_before_use",
        seed - 1,
        seed + 2
    )
}

/// Returns the command line for a sweep of four seeds starting at `first`, with an injected bug
/// that a different check catches.
fn restamp_bug_sweep_args(first: u64) -> String {
    format!("sweep swarm --seeds {first}..{} --plant old_entries_restamped", first + 4)
}

/// Runs a command line in which `@` stands for `dir`, which is also the state directory. Returns
/// the exit code, stdout and stderr.
fn run_with_state_dir(dir: &Path, line: &str, github: bool) -> (i32, String, String) {
    let line = line.replace('@', &dir.display().to_string());
    let mut command =
        wavetank_command(project_root(), &line.split_whitespace().collect::<Vec<_>>());
    command.env("WAVETANK_STATE", dir);
    if github {
        command.env("GITHUB_ACTIONS", "true").env("GITHUB_STEP_SUMMARY", dir.join("summary.md"));
    }
    let Output { status, stdout, stderr } = command.output().unwrap();
    (status.code().unwrap(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
fn failure_is_reported_in_every_format_and_reruns_from_the_seed_file() {
    let dir = scratch_dir("findings_forms");
    let read = |name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let files = "--junit @/j.xml --markdown @/page.md --failed-seeds @/failed";
    let (code, _, stderr) =
        run_with_state_dir(&dir, &format!("{} {files}", vote_bug_sweep_args()), true);
    let seed = seeds::recorded_seed("forgotten_vote");
    let failing = format!("swarm --seed {seed} --plant vote_before_fsync --mute fsync_before_use");
    let rerun_command = &format!("cargo wavetank run {failing}");
    assert_eq!((code, read("failed")), (1, format!("{seed}\n")));
    assert!(
        stderr.contains("::error file=sim/scenarios/swarm.toml,title=swarm%3A one_vote_per_term"),
        "{stderr}"
    );
    let outcome = run_scenario(&failing);
    let message = outcome["violations"][0]["text"].as_str().unwrap();
    let (first_vote, _) = message.split_once(" and, after").unwrap();
    assert!(read("page.md").contains(rerun_command) && read("page.md").contains(first_vote));
    assert_eq!(read("summary.md"), read("page.md"));
    assert!(
        read("j.xml").contains(r#"tests="2" skipped="0" errors="0" failures="1""#)
            && read("j.xml").contains(rerun_command)
    );

    let rerun_sweep = "sweep swarm --seeds-from @/failed --failed-seeds @/failed";
    let (code, stdout, stderr) = run_with_state_dir(
        &dir,
        &format!("{rerun_sweep} --plant vote_before_fsync --mute fsync_before_use"),
        false,
    );
    assert!(
        code == 1 && stdout.contains("1 of 1 failed") && !stderr.contains("::error"),
        "{stdout}{stderr}"
    );
    assert_eq!((run_with_state_dir(&dir, rerun_sweep, false).0, read("failed").as_str()), (0, ""));
    let (code, _, stderr) = run_with_state_dir(&dir, rerun_sweep, false);
    assert!(code == 0 && stderr.contains("no seed to run"), "{stderr}");
}

/// The test below needs two adjacent ranges that have the same single kind of failure.
#[test]
#[ignore = "slow tier"]
fn two_sweeps_have_the_same_failure_in_some_seed() {
    let dir = scratch_dir("findings_alike");
    let kinds = |first: u64| {
        run_with_state_dir(
            &dir,
            &format!("{} --known @/{first}.jsonl --remember", restamp_bug_sweep_args(first)),
            false,
        );
        sweep::known::KnownFailures::read(&dir.join(format!("{first}.jsonl"))).unwrap().kinds()
    };
    seeds::seed_with_property("restamped_entries", (0..400).step_by(8), |first| {
        let found = kinds(first);
        found.len() == 1 && found == kinds(first + 4)
    });
}

#[test]
#[ignore = "slow tier"]
fn only_failures_missing_from_the_known_file_are_new() {
    let votes = vote_bug_sweep_args();
    let first = seeds::recorded_seed("restamped_entries");
    let dir = scratch_dir("findings_known");
    let known = "--known @/known.jsonl";
    assert_eq!(
        run_with_state_dir(&dir, &format!("{votes} {known} --new-only"), false).0,
        1,
        "no failure is known yet"
    );
    assert_eq!(
        run_with_state_dir(
            &dir,
            &format!("{} {known} --remember", restamp_bug_sweep_args(first)),
            false
        )
        .0,
        1
    );
    // Different seeds with the same kind of failure, which ends all of them early.
    let later = format!("{} {known} --vacuous-max 100%", restamp_bug_sweep_args(first + 4));
    let (code, stdout, _) =
        run_with_state_dir(&dir, &format!("{later} --new-only --junit @/j.xml"), false);
    assert!(code == 0 && stdout.contains("seen before") && !stdout.contains("FAIL"), "{stdout}");
    let junit = fs::read_to_string(dir.join("j.xml")).unwrap();
    assert!(junit.contains(r#"skipped="1" errors="0" failures="0""#), "{junit}");
    assert_eq!(
        run_with_state_dir(&dir, &later, false).0,
        1,
        "a known failure still fails without `--new-only`"
    );
    assert_eq!(run_with_state_dir(&dir, &format!("{votes} {known} --new-only"), false).0, 1);
    assert_eq!(
        run_with_state_dir(
            &dir,
            &format!("sweep swarm --seeds 0..2 --shard 1/2 {known} --remember"),
            false
        )
        .0,
        0
    );
    assert_eq!(
        run_with_state_dir(&dir, &format!("{later} --new-only"), false).0,
        0,
        "a shard must not remove known failures"
    );
    // Once a full sweep no longer has a failure, that failure counts as new again.
    assert_eq!(
        run_with_state_dir(&dir, &format!("sweep swarm --seeds 0..2 {known} --remember"), false).0,
        0
    );
    assert_eq!(run_with_state_dir(&dir, &format!("{later} --new-only"), false).0, 1);
}

/// Reads the sample file of format `known 1`.
#[test]
fn known_failures_from_an_earlier_version_are_recognised() {
    let line =
        format!("{} --known sim/tests/released/known_1.jsonl --new-only", vote_bug_sweep_args());
    assert_eq!(run_with_state_dir(&scratch_dir("findings_sample"), &line, false).0, 0);
}

/// Reads the sample file of format `known 2`.
#[test]
fn known_failures_with_codes_are_recognised() {
    let line =
        format!("{} --known sim/tests/released/known_2.jsonl --new-only", vote_bug_sweep_args());
    assert_eq!(run_with_state_dir(&scratch_dir("findings_sample_2"), &line, false).0, 0);
}

#[test]
fn known_failure_that_ends_most_seeds_early_fails_the_sweep() {
    let dir = scratch_dir("findings_hidden");
    let sweep =
        "sweep swarm_elections --seeds 0..4 --plant vote_not_persisted --known @/known.jsonl";
    assert_eq!(run_with_state_dir(&dir, &format!("{sweep} --remember"), false).0, 1);
    let (code, stdout, _) = run_with_state_dir(&dir, &format!("{sweep} --new-only"), false);
    assert!(
        code == 6 && stdout.contains("4 of 4 seeds ended early on a known failure"),
        "{stdout}"
    );
}

#[test]
fn kind_of_a_panic_is_its_file_within_its_crate_in_some_seed() {
    let dir = scratch_dir("findings_panic");
    let seed = seeds::seed_with_property("panic_in_a_dependency", 0..500, |seed| {
        let outcome =
            run_scenario(&format!("swarm_three --plant uncommitted_applied --seed {seed}"));
        outcome["class"] == "panic"
            && outcome["violations"][0]["text"].to_string().contains("raft-0.")
    });
    let sweep =
        format!("sweep swarm_three --seeds {seed}..{} --plant uncommitted_applied", seed + 1);
    assert_eq!(
        run_with_state_dir(&dir, &format!("{sweep} --known @/known.jsonl --remember"), false).0,
        3
    );
    let known = fs::read_to_string(dir.join("known.jsonl")).unwrap();
    assert!(known.contains(r#""place":"raft/src/raft.rs""#), "{known}");
}

#[test]
fn missing_shard_is_reported_with_the_command_that_runs_it() {
    let dir = scratch_dir("findings_shards");
    for shard in [1, 3] {
        let line =
            format!("sweep cold_start_elects --seeds 0..7 --shard {shard}/3 --out @/part{shard}");
        assert_eq!(run_with_state_dir(&dir, &line, false).0, 0);
    }
    let merge = "merge @/part1 @/part2 @/part3 --out @/whole --junit @/j.xml";
    let (code, stdout, _) = run_with_state_dir(&dir, merge, false);
    let line = stdout
        .lines()
        .find_map(|line| line.strip_prefix("  shard 2/3 has 0 of 2 seeds:  cargo wavetank"));
    assert_eq!(code, 65);
    assert!(
        fs::read_to_string(dir.join("j.xml")).unwrap().contains(r#"<failure message="2 seeds"#)
    );
    assert_eq!(run_with_state_dir(&dir, line.unwrap_or_else(|| panic!("{stdout}")), false).0, 0);
    assert_eq!(run_with_state_dir(&dir, merge, false).0, 0);
    // A missing directory is an error even if the other seeds have no gap.
    assert_eq!(run_with_state_dir(&dir, "merge @/whole @/later --out @/all", false).0, 65);
}

#[test]
#[ignore = "slow tier"]
fn coverage_records_fault_targets_without_changing_the_run() {
    let out = |name| scratch_dir(name).display().to_string();
    let sweep = "sweep leader_crash --seeds 0..3 --out";
    let plain = run_json(&format!("{sweep} {}", out("coverage_plain")));
    let covered = run_json(&format!("{sweep} {} --coverage", out("coverage_counted")));
    assert!((0..3).all(|seed| plain[seed]["digest"] == covered[seed]["digest"]));
    let pairs = covered[3]["summary"]["coverage"]["pairs"].as_array().unwrap();
    assert!(pairs.iter().any(|pair| pair["state"] == "leader" && pair["seeds"] == 3), "{pairs:?}");
    assert!(
        pairs.iter().all(|pair| pair["state"].as_str().unwrap().starts_with("leader")),
        "{pairs:?}"
    );
}
