//! Tests that verdicts are accurate, on small clusters where a verdict, metric or report could
//! easily understate or overstate what happened. Each scenario is the base scenario below with a
//! few lines changed. Each runs with several seeds, because the assertions hold for every seed.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::program::{run_json, run_wavetank, scratch_dir};

const BASE_SCENARIO_TOML: &str = r#"title = "A store of three"
profile = "ssd_lan"
duration = "4s"

[cluster]
node = "store"
hosts = 3

[cluster.config]
election_timeout = "150ms..300ms"

[[workload]]
kind = "kv_write"
clients = 2
value = "1KB"
count = 100000
think = "5ms..15ms"
within = "1s"

[ci]
seeds = 4
"#;

/// Writes the base scenario with `replacements` applied and `more` appended. Returns its path.
fn write_scenario(name: &str, replacements: &[(&str, &str)], more: &str) -> PathBuf {
    let mut text = BASE_SCENARIO_TOML.to_string();
    for (old, new) in replacements {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    let path = scratch_dir(&format!("verdicts-{name}")).join(format!("{name}.toml"));
    fs::write(&path, text + more).expect("a scratch file");
    path
}

/// Runs a sweep, and returns the per-seed results and the summary.
fn run_sweep(path: &Path, seeds: &str) -> (Vec<Value>, Value) {
    let out = path.with_file_name(format!("seeds-{}", seeds.replace("..", "-")));
    let mut lines =
        run_json(&format!("sweep {} --seeds {seeds} --out {}", path.display(), out.display()));
    let summary = lines.pop().expect("a summary")["summary"].clone();
    (lines, summary)
}

fn run_and_capture_stdout(path: &Path) -> String {
    let output = run_wavetank(&["run", &path.display().to_string()]);
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// A node that has lost data never converges, so the liveness violation is detected first.
#[test]
fn data_loss_is_a_safety_failure_even_after_a_liveness_violation() {
    let no_fsync = "election_timeout = \"150ms..300ms\"\nack_waits_flush = \"off\"\n\
                     flush_interval = \"2min\"";
    let sets = [("election_timeout = \"150ms..300ms\"", no_fsync), ("100000", "60")];
    let check = "[check]\nalways = [\"acked_durable\"]\neventually = [\"converged\"]\n";
    let (runs, summary) = run_sweep(&write_scenario("loss", &sets, check), "0..12");
    let failed: Vec<&Value> = runs.iter().filter(|run| run["verdict"] == "fail").collect();
    assert!(failed.len() > 2, "{summary}");
    for run in &failed {
        assert_eq!(run["class"], "safety", "{run}");
        assert_eq!(run["violations"][0]["check"], "acked_durable", "{run}");
    }
    let has_several_violations =
        |run: &&&Value| run["violations"].as_array().is_some_and(|all| all.len() > 1);
    assert!(
        failed.iter().filter(has_several_violations).count() > 0,
        "no seed also had a liveness violation"
    );
    assert_eq!(summary["exit"], 1);
}

#[test]
#[ignore = "slow tier"]
fn faults_without_effect_fail_a_sweep_with_a_reason() {
    let wiped = "[[fault]]\nkind = \"disk_wiped\"\non = \"n2\"\nwhen = \"500ms\"\nlasts = \"100ms\"\n\
                 [check]\nalways = [\"election_safety\"]\n";
    let spared = write_scenario("spared", &[], wiped);
    let text = run_and_capture_stdout(&spared);
    let why = "no fault had an effect: skipped n2: over the [tolerates] limit (forgets = 0)";
    assert!(text.contains(&format!("PASS\n  {why}\n  1 check held\n")), "{text}");
    assert!(
        text.contains("1 fired (1 with no effect)")
            && text.contains("no effect: skipped n2: over the [tolerates]"),
        "{text}"
    );
    let (runs, summary) = run_sweep(&spared, "0..4");
    for run in &runs {
        assert_eq!((&run["verdict"], &run["idle"][0]["why"]), (&"pass".into(), &"spared".into()));
        assert_eq!(run["faults"][0]["fired"], 1);
    }
    assert_eq!((&summary["exit"], &summary["idle"][0]["count"]), (&5.into(), &4.into()));
    assert_eq!(
        run_sweep(&spared, "0..3").1["exit"],
        0,
        "three seeds are too few to report ineffective faults"
    );
    let effective = write_scenario("struck", &[], &format!("{wiped}[tolerates]\nforgets = 1\n"));
    let (runs, summary) = run_sweep(&effective, "0..4");
    assert!(runs.iter().all(|run| run["idle"] == Value::Array(Vec::new())), "{summary}");
    assert_eq!(summary["exit"], 0);
}

#[test]
fn partitioned_candidate_does_not_count_as_leaderless_time() {
    let no_pre_vote = ("[cluster.config]", "[cluster.config]\npre_vote = \"off\"");
    let partition = |on: &str| {
        format!(
            "[[fault]]\nkind = \"network_partition\"\non = \"{on}\"\nwhen = \"500ms\"\n\
             [check]\nalways = [\"election_safety\"]\n"
        )
    };
    let total = |run: &Value| run["measures"]["no_leader_total"].as_f64().expect("a time");
    let (follower, _) =
        run_sweep(&write_scenario("follower", &[no_pre_vote], &partition("follower")), "0..8");
    for run in &follower {
        assert!(
            run["measures"]["elections"].as_f64() > Some(5.0),
            "the partitioned follower should campaign repeatedly"
        );
        // When the partition heals, the candidate's higher term deposes the leader and causes
        // another election.
        assert!(total(run) < 1_750.0, "{} ms of 3500 without a leader", total(run));
    }
    let (leader, _) =
        run_sweep(&write_scenario("leader", &[no_pre_vote], &partition("leader")), "0..4");
    assert!(
        leader.iter().all(|run| total(run) > 100.0),
        "a partitioned leader should count as no leader"
    );
}

#[test]
#[ignore = "slow tier"]
fn client_outage_is_measured_for_any_cause() {
    let outage = |kind: &str| {
        format!(
            "[[fault]]\nkind = \"{kind}\"\non = \"majority\"\nwhen = \"1s\"\nlasts = \"2s\"\n\
             [check]\nalways = [\"election_safety\"]\n"
        )
    };
    let longest = |run: &Value| run["measures"]["no_ack_max"].as_f64().expect("a time");
    for kind in ["crash", "pause", "disk_stall"] {
        let (runs, _) = run_sweep(&write_scenario(kind, &[], &outage(kind)), "0..4");
        assert!(runs.iter().all(|run| longest(run) > 1_950.0), "{kind}: {}", longest(&runs[0]));
    }
    let (fault_free, _) = run_sweep(&write_scenario("calm", &[], ""), "0..4");
    assert!(fault_free.iter().all(|run| longest(run) < 500.0), "{}", longest(&fault_free[0]));
}

#[test]
fn scenario_without_checks_gets_the_defaults_of_its_node() {
    let bare = write_scenario("bare", &[("4s", "1s")], "");
    let shown = run_wavetank(&["show", &bare.display().to_string()]);
    let shown = String::from_utf8(shown.stdout).expect("UTF-8");
    let defaults = shown.lines().filter(|line| line.ends_with("default of store"));
    let keys: Vec<&str> = defaults.filter_map(|line| line.split_whitespace().next()).collect();
    assert_eq!(keys, ["check.always", "check.eventually"], "{shown}");
    let text = run_and_capture_stdout(&bare);
    assert!(text.contains(" read back, 0 faults injected\n  7 checks held\n"), "{text}");
    let none = write_scenario("none", &[("4s", "1s")], "[check]\nalways = []\n");
    let text = run_and_capture_stdout(&none);
    assert!(
        text.contains("PASS\n  0 faults injected\n  no check is enabled, so nothing could fail"),
        "{text}"
    );
}

#[test]
fn records_lost_to_permitted_faults_are_counted() {
    let line = "run unclean_election_loses_acked --no-cure --set check.always=acked_never_lost";
    let run = &run_json(line)[0];
    assert_eq!(run["violations"], Value::Array(Vec::new()), "{run}");
    let excused = &run["excused"][0];
    assert_eq!(excused["check"], "acked_never_lost", "{run}");
    assert_eq!(run["measures"]["records_excused"], excused["count"].as_f64().expect("a count"));
    let text = excused["text"].as_str().expect("a sentence");
    assert!(text.contains("an out-of-sync replica became leader"), "{text}");
    let mut args: Vec<&str> = line.split(' ').collect();
    args.extend(["--set", "check.min_acks=1000000000"]);
    let stdout = String::from_utf8(run_wavetank(&args).stdout).expect("UTF-8");
    assert!(
        stdout.contains("VACUOUS\n  acked_never_lost: acknowledged records were not read back"),
        "{stdout}"
    );
}

#[test]
fn grid_is_not_required_to_finish_loading_within_the_duration() {
    let sets = [
        ("ssd_lan", "five_containers_one_device"),
        ("\"4s\"", "\"10s\"\nboot = \"5s\"\nscale = 20"),
        ("\"store\"", "\"grid\""),
        ("election_timeout = \"150ms..300ms\"", "partitions = 10"),
        ("kv_write\"\nclients = 2\nvalue = \"1KB\"", "data_streamer\"\npage = 100"),
        ("count = 100000\nthink = \"5ms..15ms\"\nwithin = \"1s\"", "rows = 1_000_000"),
    ];
    let run =
        run_json(&format!("run {}", write_scenario("unloaded", &sets, "").display())).remove(0);
    // The rows were not read back, so the run does not pass either.
    assert_eq!(
        (&run["verdict"], &run["violations"]),
        (&"vacuous".into(), &Value::Array(Vec::new()))
    );
}

#[test]
fn fix_may_avoid_the_only_fault_of_its_sweep() {
    let fault = "[[fault]]\nkind = \"crash\"\nwhen = \"1h\"\nlasts = \"1s\"\n";
    let shows = "[shows]\nsymptoms = [\"leader_changes >= 1\"]\ncure = \"fixed.toml\"\n";
    for (name, exit) in [("fixed.toml", 0), ("other.toml", 5)] {
        let failing = write_scenario("failing", &[("4s", "1s")], &format!("{fault}{shows}"));
        let variant = failing.with_file_name(name);
        fs::write(&variant, "title = \"A variant\"\nlike = \"failing.toml\"\n").unwrap();
        assert_eq!(run_sweep(&variant, "0..4").1["exit"], exit, "{name}");
    }
}
